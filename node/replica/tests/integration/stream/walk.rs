//! Random walks, which cover longer traces and larger clusters than the exhaustive search can.

use super::node::{LocalReplica, Mutation};
use super::steps::named;
use super::world::{ACK_TIMEOUT, Action, Budget, RETRY, Setting, World};
use predis_replica::StreamConfig;
use predis_types::planted::{Bug, plant};
use predis_types::{Rng, SplitMix64};
use std::collections::BTreeMap;

/// The number of random steps between two convergence checks.
const STEPS: usize = 120;

const PLENTY: Budget = Budget {
    appends: 30,
    removals: 8,
    failures: 30,
    late: 20,
    ack_timeouts: 3,
    unknown: 3,
    downs: 1,
    boots: 1,
    reassignments: 2,
    switchovers: 3,
    step_downs: 2,
    recoveries: 2,
};

/// Creates a cluster with a random size, random limits and a random number of asynchronous replicas.
fn world(rng: &mut SplitMix64) -> World {
    let nodes = 2 + rng.below(3) as usize;
    let stream = StreamConfig {
        keep_bytes: rng.below(3) as usize,
        max_bytes: [3, 100][rng.below(2) as usize],
        awaited_factor: 1,
        ack_timeout_us: [0, ACK_TIMEOUT][rng.below(2) as usize],
        retry_us: RETRY,
        page_bytes: 0,
    };
    let mut world = World::new(
        nodes,
        Setting {
            stream,
            keys: 5,
            message_sizes: vec![(1, 1), (2, 2), (100, 3)],
            settles: false,
            first_async_key: rng.below(6),
            mutation: Mutation::None,
        },
    );
    world.metadata[0].first_asynchronous = 1 + rng.below(nodes as u64) as usize;
    (0..nodes).for_each(|node| world.apply(node, 0));
    world
}

/// Returns an action's category. The category is drawn first, so that actions with many variants do not dominate.
fn kind(action: Action) -> usize {
    match action {
        Action::TimeOut(..) | Action::NoReply(_) | Action::Late(_) | Action::LateReply(_) => 0,
        Action::SwitchOver(..) | Action::StepDown(_) => 5,
        Action::Propose(_, false)
        | Action::LeaseExpires(_)
        | Action::Down(_)
        | Action::Boot(_)
        | Action::ToggleAssignment(_)
        | Action::Recover(_) => 1,
        Action::Append(..) | Action::Remove(..) => 2,
        Action::Apply(..) | Action::Propose(_, true) | Action::Arrive(_) | Action::Elect(_) => 3,
        Action::Send(..) | Action::Deliver(..) | Action::Reply(..) => 4,
    }
}

/// Draws a weight for each category, so that some walks have more faults than others.
fn weights(rng: &mut SplitMix64) -> [u64; 6] {
    [rng.below(16), 1 + rng.below(4), 5 + rng.below(20), 25, 50, rng.below(4)]
}

fn draw(rng: &mut SplitMix64, weights: &[u64]) -> usize {
    let mut left = rng.below(weights.iter().sum());
    let drawn = weights.iter().position(|weights| {
        let here = left < *weights;
        left = left.saturating_sub(*weights);
        here
    });
    drawn.unwrap_or(0)
}

/// How often the walks have reached each situation of interest.
type Coverage = BTreeMap<&'static str, u32>;

/// Counts the situations that a step has reached.
fn record_coverage(before: &World, after: &World, coverage: &mut Coverage) {
    let mut count = |what, reached: bool| *coverage.entry(what).or_default() += u32::from(reached);
    count("the partition is lost", after.state().lost > before.state().lost);
    for (was, is) in before.nodes.iter().zip(&after.nodes).filter(|(was, is)| was.identity == is.identity) {
        let Some((was, is)) =
            was.replica.as_ref().zip(is.replica.as_ref()).filter(|(was, is)| was.lost == is.lost)
        else {
            continue;
        };
        let [follows, followed] = [is, was].map(LocalReplica::as_replica);
        if let Some((was, is)) = followed.zip(follows) {
            count("a full sync begins", was.is_complete() && !is.is_complete());
            count(
                "a full sync of several pages goes on",
                was.ack().full_sync < is.ack().full_sync && !was.is_complete(),
            );
            count("a full sync completes", !was.is_complete() && is.is_complete());
            count("entries are replaced", is.last() < was.last());
        }
        let is_primary = is.primary().is_some();
        let was_primary = was.primary().is_some();
        count(
            "one that has more than it applied is elected",
            is_primary && is.history.len() > was.history.len(),
        );
        count(
            "a primary becomes a replica, with what it has",
            was_primary && !is_primary && !is.history.is_empty(),
        );
        count("a primary goes on in another epoch", was_primary && is_primary && was.epoch() < is.epoch());
    }
}

/// Alternates random steps with convergence checks. Returns the first violation, with the steps since the last check.
fn walk(seed: u64, phases: usize, coverage: &mut Coverage) -> Option<String> {
    let mut rng = SplitMix64::new(seed);
    let mut world = world(&mut rng);
    let mut trace = Vec::new();
    for _ in 0..phases {
        world.budget = PLENTY;
        let weights = weights(&mut rng);
        for _ in 0..STEPS {
            let drawn = draw(&mut rng, &weights);
            let mut actions = world.actions();
            actions.retain(|action| kind(*action) == drawn);
            let Some(&action) = actions.get(rng.below(actions.len() as u64) as usize) else { continue };
            let before = world.clone();
            if !world.take(action) {
                continue;
            }
            if matches!(action, Action::Deliver(..) | Action::Apply(..) | Action::Elect(_)) {
                record_coverage(&before, &world, coverage);
            }
            trace.push(format!("{} {}", named(action).0, named(action).1));
            if let Some(violated_invariant) = world.violated_invariant() {
                return Some(format!("seed {seed}: {}: {violated_invariant}", trace.join(", ")));
            }
        }
        if let Err(violation) = world.settle() {
            return Some(format!("seed {seed}: {}: then {violation}", trace.join(", ")));
        }
        trace.clear();
    }
    None
}

#[test]
fn random_walks_lose_no_writes_and_converge() {
    let mut coverage = Coverage::new();
    for seed in 0..200 {
        assert_eq!(walk(seed, 6, &mut coverage), None);
    }
    println!("{coverage:#?}");
    for (what, times) in coverage {
        assert!(times > 20, "{what}: only {times} times");
    }
}

#[test]
fn random_walks_find_planted_bugs() {
    for bug in [Bug::AckBeforeInSync, Bug::LogGapIgnored, Bug::ShrinkWithoutCommit, Bug::SnapshotWithoutTail]
    {
        plant(Some(bug));
        let found = (0..150).find_map(|seed| walk(seed, 6, &mut Coverage::new()));
        plant(None);
        assert!(found.is_some(), "{bug:?} is not met");
    }
}
