//! The configurations in which the lease model is checked, and the defects that the checker must find.

use super::{Bounds, Cluster, Mutation};
use crate::explore::{Explored, Step, World, explore};
use predis_types::planted::{Bug, plant};

const MAX_STATES: usize = 3_000_000;

/// The slowest holder and the fastest leaders that the drift bound allows.
const WORST_CLOCKS: (u64, [u64; 2]) = (2, [3, 3]);

/// Every assignment of slow and fast clocks within the bound.
fn clocks() -> impl Iterator<Item = (u64, [u64; 2])> {
    let pairs = [[2, 2], [2, 3], [3, 2], [3, 3]];
    [2, 3].into_iter().flat_map(move |a| pairs.map(|leaders| (a, leaders)))
}

fn bounds((rate_a, rate_leaders): (u64, [u64; 2]), mutation: Mutation) -> Bounds {
    // A slow holder's lease of 4 lasts two ticks of real time, exactly as long as a fast leader waits for it.
    let lease_us = if mutation == Mutation::DriftBeyondBound { 6 } else { 4 };
    // The second leader still has the old, shorter duration, while the first one granted the longer.
    let later_us = if mutation == Mutation::OwnLengthOnly { lease_us / 2 } else { lease_us };
    let leases_us = [lease_us, later_us];
    Bounds { rate_a, rate_leaders, leases_us, ticks: 4, renewals: 1, duplicates: 0, crashes: 0, mutation }
}

/// Returns the shortest counterexample for the first clock rates that have one. Panics if none has.
fn must_be_found(mutation: Mutation) -> Vec<String> {
    let run = |clocks| explore(Cluster::new(bounds(clocks, mutation)), MAX_STATES);
    let found = clocks().find_map(|clocks| run(clocks).counterexample);
    found.unwrap_or_else(|| panic!("{mutation:?}: no counterexample"))
}

#[test]
fn two_nodes_never_serve_at_once() {
    for clocks in clocks() {
        let Explored { states, counterexample } =
            explore(Cluster::new(bounds(clocks, Mutation::None)), MAX_STATES);
        println!("{clocks:?}: {states} states");
        assert_eq!(counterexample, None, "{clocks:?}");
        assert!(states > 1000, "the world has become too small to prove anything");
    }
}

#[test]
fn a_second_renewal_is_safe() {
    let bounds = Bounds { renewals: 2, ..bounds(WORST_CLOCKS, Mutation::None) };
    let explored = explore(Cluster::new(bounds), MAX_STATES);
    println!("{} states", explored.states);
    assert_eq!(explored.counterexample, None);
}

#[test]
fn leases_of_different_durations_are_safe() {
    for (clocks, leases_us) in
        clocks().flat_map(|clocks| [[4, 2], [2, 4]].map(|leases_us| (clocks, leases_us)))
    {
        let bounds = Bounds { leases_us, ..bounds(clocks, Mutation::None) };
        let explored = explore(Cluster::new(bounds), MAX_STATES);
        println!("{clocks:?}, {leases_us:?}: {} states", explored.states);
        assert_eq!(explored.counterexample, None, "{bounds:?}");
    }
}

#[test]
fn duplicates_and_crashes_are_safe() {
    let worst = bounds(WORST_CLOCKS, Mutation::None);
    for bounds in [Bounds { duplicates: 2, ..worst }, Bounds { crashes: 1, ..worst }] {
        let explored = explore(Cluster::new(bounds), MAX_STATES);
        println!("{} states", explored.states);
        assert_eq!(explored.counterexample, None, "{bounds:?}");
    }
}

#[test]
fn the_exploration_reaches_both_nodes_serving_in_turn() {
    #[derive(Clone, Hash)]
    struct Reaches(Cluster);
    impl World for Reaches {
        fn steps(&self) -> Vec<(Step, Self)> {
            self.0.steps().into_iter().map(|(name, next)| (name, Reaches(next))).collect()
        }
        fn violation(&self) -> Option<String> {
            self.0.b.serves(&self.0.log, true).then(|| "B serves".into())
        }
    }
    let start = Cluster::new(bounds((3, [3, 3]), Mutation::None));
    let trace = explore(Reaches(start), MAX_STATES).counterexample.unwrap();
    assert!(trace.contains(&"NodeDown is committed by leader 1".to_string()), "{trace:?}");
}

#[test]
fn planted_bugs_are_found() {
    for bug in [Bug::LeaseFromReceipt, Bug::LeaseIgnored] {
        plant(Some(bug));
        let trace = must_be_found(Mutation::None);
        plant(None);
        println!("{bug:?}: {trace:#?}");
        assert!(trace.iter().any(|step| step.starts_with("a grant arrives")), "{bug:?}: {trace:?}");
    }
}

#[test]
fn each_rule_is_needed() {
    for mutation in [
        Mutation::DriftBeyondBound,
        Mutation::NoWaitingTime,
        Mutation::NoMajorityRound,
        Mutation::GrantedAfterDeath,
        Mutation::OwnLengthOnly,
    ] {
        println!("{mutation:?}: {:#?}", must_be_found(mutation));
    }
}
