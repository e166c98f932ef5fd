//! The scenarios in which the replication model is checked, and the defects that the checker must find.

use super::node::Mutation;
use super::world::{ACK_TIMEOUT, Budget, RETRY, Setting, World};
use crate::explore::{Explored, explore};
use predis_replica::StreamConfig;
use predis_types::planted::{Bug, plant};

const MAX_STATES: usize = 200_000;

/// Keeps no backlog, so a replica that falls behind needs a full sync.
const STREAM: StreamConfig = StreamConfig {
    keep_bytes: 0,
    max_bytes: 100,
    awaited_factor: 8,
    ack_timeout_us: ACK_TIMEOUT,
    retry_us: RETRY,
    page_bytes: 0,
};

/// Returns a cluster in which only the primary has the keys, so every replica needs a full sync.
fn alone(nodes: usize, keys: u64, mutation: Mutation) -> World {
    let message_sizes = vec![(100, 100)];
    let setting = Setting {
        stream: STREAM,
        keys: 1,
        message_sizes,
        settles: false,
        first_async_key: u64::MAX,
        mutation,
    };
    let mut world = World::new(nodes, setting);
    (0..keys).for_each(|key| world.nodes[0].append(key, Some(0), false, mutation));
    world.acknowledge();
    world
}

/// Returns a cluster in which every replica is in sync.
fn in_sync(nodes: usize, mutation: Mutation) -> World {
    let mut world = alone(nodes, 1, Mutation::None);
    assert_eq!(world.settle(), Ok(()));
    world.setting.mutation = mutation;
    world
}

/// Returns a cluster that is in sync before its first write, so no replica has needed a full sync.
fn from_the_start(nodes: usize) -> World {
    let mut world = alone(nodes, 0, Mutation::None);
    assert_eq!(world.settle(), Ok(()));
    world
}

/// Returns a cluster whose last node is an asynchronous replica. If `restarted`, that node has no data yet.
fn with_asynchronous(nodes: usize, restarted: bool, mutation: Mutation) -> World {
    let mut world = in_sync(nodes, Mutation::None);
    let mut state = world.state().clone();
    state.first_asynchronous = nodes - 1;
    world.commit(Some(state));
    (0..nodes).for_each(|node| world.apply(node, world.metadata.len() - 1));
    assert_eq!(world.settle(), Ok(()));
    if restarted {
        world.boot(nodes - 1);
        (0..nodes - 1).for_each(|node| world.apply(node, world.metadata.len() - 1));
        world.compact_metadata();
    }
    world.setting.mutation = mutation;
    world
}

/// Returns a cluster whose full sync takes several pages, with boundaries that vary between attempts.
fn in_pages(keys: u64, mutation: Mutation) -> World {
    let mut world = alone(2, keys, mutation);
    world.setting.message_sizes = vec![(100, 1), (100, 2)];
    world.setting.keys = keys - 1;
    world
}

/// Returns a cluster whose log holds only one entry, even if a replica needs more.
fn tiny_log(mutation: Mutation) -> World {
    let mut world = in_sync(2, mutation);
    world.setting.stream.max_bytes = 1;
    world.setting.stream.awaited_factor = 1;
    // The new limits take effect when the nodes restart.
    (0..2).for_each(|node| world.boot(node));
    assert_eq!(world.settle(), Ok(()));
    world
}

fn within(mut world: World, budget: Budget) -> Explored {
    world.budget = budget;
    explore(world, MAX_STATES)
}

fn holds(name: &str, world: World, budget: Budget) {
    let explored = within(world, budget);
    println!("{name}: {} states", explored.states);
    assert_eq!(explored.counterexample, None, "{name}");
    assert!(explored.states > 500, "{name}: the world has become too small to prove anything");
}

/// Like [`holds`], but also checks that the cluster converges from every state.
fn holds_and_settles(name: &str, mut world: World, budget: Budget) {
    world.setting.settles = true;
    holds(name, world, budget);
}

/// Returns the violation of the shortest counterexample, or an empty string if there is none.
fn found(world: World, budget: Budget) -> String {
    let trace = within(world, budget).counterexample.unwrap_or_default();
    println!("{trace:?}");
    trace.last().cloned().unwrap_or_default()
}

const NONE: Budget = Budget {
    appends: 0,
    removals: 0,
    failures: 0,
    late: 0,
    ack_timeouts: 0,
    unknown: 0,
    downs: 0,
    boots: 0,
    reassignments: 0,
    switchovers: 0,
    step_downs: 0,
    recoveries: 0,
};
const PAGES: Budget = Budget { appends: 1, failures: 1, late: 1, ..NONE };
const REASSIGNMENTS: Budget = Budget { appends: 2, reassignments: 2, failures: 1, ..NONE };
const JOINING: Budget = Budget { appends: 1, failures: 1, downs: 1, unknown: 1, ..NONE };
const BOOTS: Budget = Budget { appends: 2, boots: 2, ..NONE };
const SETS: Budget = Budget { appends: 1, ack_timeouts: 1, unknown: 1, downs: 1, ..NONE };

#[test]
fn full_syncs_produce_complete_and_equal_replicas() {
    holds("pages", in_pages(4, Mutation::None), PAGES);
    holds("removals", in_pages(3, Mutation::None), Budget { appends: 0, removals: 1, ..PAGES });
    holds_and_settles("joining", alone(2, 1, Mutation::None), JOINING);
}

#[test]
fn acknowledged_writes_survive_a_failover() {
    holds("three", in_sync(3, Mutation::None), Budget { appends: 2, downs: 1, ..NONE });
    let failing = Budget { appends: 1, downs: 1, failures: 1, ..NONE };
    holds("three, failing", in_sync(3, Mutation::None), failing);
    holds_and_settles("boots", in_sync(2, Mutation::None), BOOTS);
    holds("three, one comes back", from_the_start(3), Budget { appends: 1, boots: 1, ..NONE });
}

#[test]
fn in_sync_sets_change_only_through_the_metadata() {
    holds("sets", alone(2, 0, Mutation::None), SETS);
    holds_and_settles("reassignments", in_sync(2, Mutation::None), REASSIGNMENTS);
    holds("reassignments, late", in_sync(2, Mutation::None), Budget { appends: 1, late: 1, ..REASSIGNMENTS });
    let tiny_log_budget = Budget { appends: 3, failures: 1, ..NONE };
    holds_and_settles("crowded", tiny_log(Mutation::None), tiny_log_budget);
}

#[test]
fn a_switchover_loses_no_writes() {
    let twice = Budget { appends: 1, switchovers: 2, unknown: 1, failures: 1, ..NONE };
    holds_and_settles("switchover", in_sync(2, Mutation::None), twice);
    let once = Budget { appends: 1, switchovers: 1, ..NONE };
    holds("switchover of three", in_sync(3, Mutation::None), once);
}

/// Returns an in-sync cluster in which writes to the second key are acknowledged before they are committed.
fn stepping_down(mutation: Mutation) -> World {
    let mut world = in_sync(3, mutation);
    world.setting.keys = 2;
    world.setting.first_async_key = 1;
    world
}

#[test]
fn a_primary_that_steps_down_loses_no_acknowledged_write() {
    let once = Budget { appends: 1, step_downs: 1, ..NONE };
    holds("step-down", stepping_down(Mutation::None), Budget { appends: 2, ..once });
    holds("step-down, unknown", stepping_down(Mutation::None), Budget { unknown: 1, ..once });
    holds("step-down, failures", stepping_down(Mutation::None), Budget { failures: 1, ..once });
    holds("step-down, seats", in_sync(3, Mutation::None), Budget { reassignments: 1, ..once });
    holds("step-down, down", in_sync(3, Mutation::None), Budget { downs: 1, ..once });
}

#[test]
fn an_asynchronous_replica_keeps_its_data_and_is_never_promoted() {
    let losing = Budget { appends: 1, downs: 1, ..NONE };
    holds_and_settles(
        "asynchronous",
        with_asynchronous(2, false, Mutation::None),
        Budget { appends: 2, boots: 2, failures: 1, ..NONE },
    );
    holds("asynchronous, anew", with_asynchronous(3, true, Mutation::None), losing);
    holds(
        "asynchronous, failing",
        with_asynchronous(3, false, Mutation::None),
        Budget { failures: 1, ..losing },
    );
    holds(
        "asynchronous, given away",
        with_asynchronous(3, false, Mutation::None),
        Budget { appends: 1, switchovers: 1, ..NONE },
    );
}

#[test]
fn recovery_from_one_replica_discards_the_others() {
    let budget = Budget { appends: 2, downs: 1, recoveries: 1, ..NONE };
    holds_and_settles(
        "recovered",
        with_asynchronous(2, false, Mutation::None),
        Budget { failures: 1, ..budget },
    );
    let mut two = with_asynchronous(3, false, Mutation::None);
    // Both replicas become asynchronous, which leaves only the primary in sync.
    let mut state = two.state().clone();
    state.first_asynchronous = 1;
    state.version += 1;
    state.in_sync.retain(|identity| identity.node.0 == 0);
    two.commit(Some(state));
    (0..3).for_each(|node| two.apply(node, two.metadata.len() - 1));
    assert_eq!(two.settle(), Ok(()));
    holds("recovered of two", two.clone(), Budget { appends: 1, ..budget });
    two.setting.mutation = Mutation::AllRecovered;
    let found = found(two, Budget { appends: 1, ..budget });
    assert!(found.contains("a replica has diverged from its primary"), "{found}");
}

#[test]
fn planted_bugs_are_found() {
    let cases: [(Bug, World, Budget, &str); 5] = [
        (
            Bug::AckBeforeInSync,
            in_sync(2, Mutation::None),
            REASSIGNMENTS,
            "is in sync without what was acknowledged",
        ),
        (
            Bug::ShrinkWithoutCommit,
            in_sync(2, Mutation::None),
            Budget { appends: 2, ..SETS },
            "is in sync without what was acknowledged",
        ),
        (
            Bug::EpochIgnored,
            in_sync(3, Mutation::None),
            Budget { appends: 2, downs: 1, ..NONE },
            "is in sync without what was acknowledged",
        ),
        (
            Bug::LogGapIgnored,
            in_sync(2, Mutation::None),
            REASSIGNMENTS,
            "a replica has diverged from its primary",
        ),
        (Bug::SnapshotWithoutTail, in_pages(3, Mutation::None), PAGES, "data does not match its history"),
    ];
    for (bug, world, budget, violation) in cases {
        plant(Some(bug));
        let found = found(world, budget);
        plant(None);
        assert!(found.contains(violation), "{bug:?}: {found}");
    }
}

#[test]
fn protocol_mutations_are_found() {
    let once = Budget { appends: 1, step_downs: 1, ..NONE };
    let acknowledges = "of before the partition was lost acknowledges";
    let cases: [(Mutation, World, Budget, &str); 10] = [
        (
            Mutation::RepliesDuringStepDown,
            in_sync(3, Mutation::RepliesDuringStepDown),
            Budget { downs: 1, ..once },
            acknowledges,
        ),
        (
            Mutation::ExposedIgnored,
            stepping_down(Mutation::ExposedIgnored),
            once,
            "acknowledged write is discarded",
        ),
        (
            Mutation::WritesDuringStepDown,
            stepping_down(Mutation::WritesDuringStepDown),
            Budget { appends: 2, ..once },
            "acknowledged write is discarded",
        ),
        (Mutation::LostIgnored, alone(2, 1, Mutation::LostIgnored), JOINING, "what was lost comes back"),
        (
            Mutation::KeptOnlyIfKnownInSync,
            alone(2, 1, Mutation::KeptOnlyIfKnownInSync),
            JOINING,
            "in sync without what was ack",
        ),
        (
            Mutation::StaleAckAccepted,
            in_sync(2, Mutation::StaleAckAccepted),
            REASSIGNMENTS,
            "in sync without what was ack",
        ),
        (
            Mutation::MetadataLagIgnored,
            in_sync(2, Mutation::MetadataLagIgnored),
            REASSIGNMENTS,
            "in sync without what was ack",
        ),
        (
            Mutation::StalePartAccepted,
            in_pages(4, Mutation::StalePartAccepted),
            PAGES,
            "does not match its history",
        ),
        (
            Mutation::UncommittedKept,
            with_asynchronous(3, true, Mutation::UncommittedKept),
            Budget { appends: 1, downs: 1, ..NONE },
            "has diverged",
        ),
        (
            Mutation::OutcomeNotReported,
            settling(alone(2, 1, Mutation::OutcomeNotReported)),
            JOINING,
            "1 in sync",
        ),
    ];
    for (mutation, world, budget, violation) in cases {
        let found = found(world, budget);
        assert!(found.contains(violation), "{mutation:?}: {found}");
    }
}

fn settling(mut world: World) -> World {
    world.setting.settles = true;
    world
}
