//! Tests when a leader declares nodes dead, suspends failure detection, or steps down.

use super::*;
use crate::failure_detector::{FailureDetector, denial_to_send};
use predis_replica::{LeaseConfig, LeaseDenial, Renewal};

const LEASE_US: u64 = 1_000_000;

/// Returns three nodes, and the detector of a leader that was elected at time 0.
fn elected() -> (Fixture, FailureDetector) {
    let fixture = Fixture::new(2, &["", "", ""]);
    let mut detector =
        FailureDetector::new(LeaseConfig { lease_us: LEASE_US, drift_ppm: 0, ..LeaseConfig::default() });
    detector.set_term(Some(1), 0);
    detector.observe(&fixture.state, LEASE_US, 0);
    (fixture, detector)
}

fn all_nodes() -> BTreeSet<NodeId> {
    [1, 2, 3].map(NodeId).into()
}

fn renewal(node: u64) -> Renewal {
    Renewal { node: NodeId(node), incarnation: Incarnation(1), seq: 1 }
}

fn renew(detector: &mut FailureDetector, node: u64, now: u64) {
    let grantor = detector.grantor.as_mut().unwrap();
    let ticket = grantor.renewal_arrived(renewal(node), now).unwrap();
    grantor.majority_confirmed(ticket);
}

/// Returns true if node 1 steps down when the leases of both other voters have expired.
fn steps_down(fixture: &Fixture, detector: &mut FailureDetector, now: u64) -> bool {
    detector.decide_step_down(&fixture.state, NodeId(1), &all_nodes(), [2, 3].map(NodeId).into(), now)
}

#[test]
fn a_suspect_can_renew_until_it_is_declared_dead() {
    let (_, mut detector) = elected();
    renew(&mut detector, 1, LEASE_US / 2);
    assert!(detector.suspects(LEASE_US - 1).is_empty());
    assert_eq!(detector.suspects(LEASE_US), BTreeSet::from([2, 3].map(NodeId)));
    renew(&mut detector, 2, LEASE_US);
    assert_eq!(
        detector.declare_dead(&all_nodes(), &BTreeSet::new(), LEASE_US),
        [(NodeId(3), Incarnation(1))]
    );
}

/// Returns the nodes that are declared dead although none has closed a connection.
fn dead(detector: &mut FailureDetector, now: u64) -> Vec<u64> {
    detector
        .declare_dead(&BTreeSet::new(), &BTreeSet::new(), now)
        .into_iter()
        .map(|(node, _)| node.0)
        .collect()
}

#[test]
fn a_crashed_node_gets_its_lease_and_a_silent_one_gets_the_node_timeout() {
    let (_, mut detector) = elected();
    detector.record_refusal(NodeId(2), 10);
    detector.record_starting(NodeId(3), 10);
    assert!(dead(&mut detector, LEASE_US - 1).is_empty());
    assert_eq!(dead(&mut detector, LEASE_US), [2, 3]);
    assert_eq!(dead(&mut detector, 5_499_999), [2, 3]);
    assert_eq!(dead(&mut detector, 5_500_000), [1, 2, 3]);
}

#[test]
fn a_restarted_replica_with_a_log_is_not_declared_dead_before_its_silent_primary() {
    let (_, mut detector) = elected();
    detector.record_starting(NodeId(2), 10);
    let mut dead_at = |now| detector.declare_dead(&BTreeSet::new(), &[NodeId(3)].into(), now).len();
    assert_eq!([dead_at(5_499_999), dead_at(5_500_000)], [0, 3]);
}

#[test]
fn a_restarted_previous_leader_with_a_log_is_not_declared_dead_before_its_silent_primary() {
    let (fixture, mut detector) = elected();
    detector.set_term(Some(2), 60_000_000);
    detector.observe(&fixture.state, LEASE_US, 60_000_000);
    detector.record_predecessor(NodeId(2), 50_000_000, 60_000_000);
    detector.record_starting(NodeId(2), 60_000_010);
    let mut dead_at = |now| detector.declare_dead(&BTreeSet::new(), &[NodeId(3)].into(), now).len();
    assert_eq!([dead_at(65_499_999), dead_at(65_500_000)], [0, 3]);
}

#[test]
fn a_renewal_cancels_a_refusal_and_the_node_timeout_can_change() {
    let (mut fixture, mut detector) = elected();
    detector.record_refusal(NodeId(2), 10);
    renew(&mut detector, 2, 20);
    assert!(dead(&mut detector, 3_000_000).is_empty());
    fixture.set("node-timeout", "2s");
    detector.observe(&fixture.state, LEASE_US, 3_000_000);
    assert_eq!(dead(&mut detector, 3_000_000), [1, 2, 3]);
}

#[test]
fn a_pause_of_the_leader_is_deducted_from_the_silence_of_others_once() {
    let (_, mut detector) = elected();
    detector.record_awake(200_000);
    detector.record_awake(9_200_000);
    detector.record_confirmation(9_200_000, 9_200_000);
    assert!(dead(&mut detector, 14_499_999).is_empty());
    assert_eq!(dead(&mut detector, 14_500_000), [1, 2, 3]);
}

#[test]
fn an_election_counts_towards_the_timeout_of_the_previous_leader() {
    for (silent_us, dead_at) in [(1_500_000, 64_000_000), (50_000_000, 63_500_000)] {
        let (fixture, mut detector) = elected();
        detector.set_term(Some(2), 60_000_000);
        detector.observe(&fixture.state, LEASE_US, 60_000_000);
        detector.record_predecessor(NodeId(3), silent_us, 60_000_000);
        assert!(dead(&mut detector, dead_at - 1).is_empty());
        assert_eq!(dead(&mut detector, dead_at), [3]);
    }
}

#[test]
fn a_dead_node_stays_dead_for_the_whole_term() {
    let (fixture, mut detector) = elected();
    detector.declare_dead(&all_nodes(), &BTreeSet::new(), LEASE_US);
    detector.set_term(Some(1), LEASE_US);
    detector.observe(&fixture.state, LEASE_US, LEASE_US);
    assert_eq!(dead(&mut detector, LEASE_US), [1, 2, 3]);
    assert_eq!(
        detector.grantor.unwrap().renewal_arrived(renewal(2), LEASE_US),
        Err(LeaseDenial::DeclaredDead)
    );
}

#[test]
fn a_node_counts_as_alive_for_half_a_lease() {
    let (_, mut detector) = elected();
    renew(&mut detector, 2, 100_000);
    assert!(detector.alive(NodeId(2), 600_000).is_some());
    assert!(detector.alive(NodeId(2), 600_001).is_none());
}

#[test]
fn a_pause_suspends_detection_for_one_lease() {
    let (_, mut detector) = elected();
    assert_eq!(detector.record_awake(250_000), None);
    assert_eq!(detector.record_awake(2_000_000), Some(1_750_000));
    assert!(detector.declare_dead(&all_nodes(), &BTreeSet::new(), 2_999_999).is_empty());
    assert_eq!(detector.declare_dead(&all_nodes(), &BTreeSet::new(), 3_000_000).len(), 3);
    detector.set_term(None, 3_000_000);
    assert_eq!(detector.record_awake(9_000_000), None, "a follower has nothing to suspend");
}

#[test]
fn a_gap_is_no_pause_for_a_sole_member_that_has_renewed_its_lease() {
    let (three_nodes, mut detector) = elected();
    detector.observe(&Fixture::new(1, &[""]).state, LEASE_US, 0);
    renew(&mut detector, 1, 900_000);
    assert_eq!(detector.record_awake(1_000_000), None);
    assert_eq!(detector.record_awake(3_000_000), Some(2_000_000));
    assert!(detector.declare_dead(&all_nodes(), &BTreeSet::new(), 3_000_000).is_empty());
    renew(&mut detector, 1, 3_900_000);
    detector.observe(&three_nodes.state, LEASE_US, 3_900_000);
    assert_eq!(detector.record_awake(4_000_000), Some(1_000_000));
}

#[test]
fn lost_contact_with_the_majority_suspends_detection_for_one_lease() {
    let (_, mut detector) = elected();
    assert!(!detector.needs_confirmation(125_000) && detector.needs_confirmation(125_001));
    assert_eq!(detector.record_confirmation(250_000, 300_000), None);
    assert_eq!(detector.record_confirmation(900_000, 950_000), Some(650_000));
    assert!(!detector.is_detecting(1_949_999) && detector.is_detecting(1_950_000));
}

#[test]
fn attempts_to_step_down_are_counted_across_terms_until_another_member_leads() {
    let (fixture, mut detector) = elected();
    for (term, expected) in [(2, true), (3, true), (4, false)] {
        detector.set_term(Some(term), 0);
        assert_eq!(steps_down(&fixture, &mut detector, LEASE_US), expected);
    }
    detector.record_other_leader();
    assert!(steps_down(&fixture, &mut detector, LEASE_US));
}

#[test]
fn a_starting_voter_shows_that_the_leader_is_reachable() {
    let (fixture, mut detector) = elected();
    detector.record_starting(NodeId(2), LEASE_US);
    assert!(!steps_down(&fixture, &mut detector, 2 * LEASE_US - 1));
    assert!(steps_down(&fixture, &mut detector, 2 * LEASE_US));
}

#[test]
fn a_denial_is_final_only_once_the_failure_is_committed() {
    let (mut fixture, _) = elected();
    assert_eq!(denial_to_send(LeaseDenial::DeclaredDead, renewal(3), &fixture.state), LeaseDenial::Unknown);
    fixture.down(3);
    assert_eq!(
        denial_to_send(LeaseDenial::DeclaredDead, renewal(3), &fixture.state),
        LeaseDenial::DeclaredDead
    );
}

#[test]
fn a_leader_at_home_does_not_step_down_for_remote_regions() {
    for (home, expected) in [("a", false), ("b", true)] {
        let (_, mut detector) = elected();
        let mut fixture = Fixture::new(2, &["a", "b", "c"]);
        fixture.set(HOME_REGION.name, home);
        assert_eq!(steps_down(&fixture, &mut detector, LEASE_US), expected);
    }
}
