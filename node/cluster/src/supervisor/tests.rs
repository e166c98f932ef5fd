//! Tests that the leader's constants and settings agree with those of Raft and the server.

use super::{LOST_AFTER, leader_settings, step_down_timeout};
use crate::Profile;
use predis_leader::Settings;
use predis_meta::{Action, Addresses, ClusterState, MetaCommand, NewMember, VERSION};
use predis_settings::MAX_ROUND_TRIP_MS;
use predis_types::{ClusterId, NodeId, PartitionCount};
use std::time::Duration;

pub(crate) fn cluster_with(config: &[(&str, &str)]) -> ClusterState {
    let partitions = PartitionCount::new(16).unwrap();
    let founder = NewMember {
        id: NodeId(1),
        name: "node-1".into(),
        addrs: Addresses { resp: "h:1".into(), grpc: "h:2".into(), metrics: "h:3".into() },
        zone: "z".into(),
        region: String::new(),
        weight: 100,
        metadata_version: VERSION,
    };
    let mut action = Action::create_test_cluster(ClusterId(1), partitions, 1, founder);
    if let Action::CreateCluster { config: initial, .. } = &mut action {
        initial.extend(config.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
    }
    let mut state = ClusterState::new();
    state.apply(1, &MetaCommand { at_ms: 1, actor: "test".into(), action }).unwrap();
    state
}

#[test]
fn the_leaders_settings_come_from_the_metadata() {
    assert_eq!(leader_settings(&cluster_with(&[])), Settings::default());
    let config = [("save", "no"), ("appendonly", "yes"), ("appendfsync", "always"), (LOST_AFTER.name, "2m")];
    let lost_after = Duration::from_secs(120);
    let expected = Settings { may_save: false, is_log_enabled: true, syncs_before_commit: true, lost_after };
    assert_eq!(leader_settings(&cluster_with(&config)), expected);
}

#[test]
fn the_leader_knows_the_setting_that_a_majority_recovery_changes() {
    assert_eq!(predis_leader::regions::GENERATION, predis_raft::GENERATION);
}

#[test]
fn stepping_down_outlasts_an_election() {
    for ms in [0, 50, 200, MAX_ROUND_TRIP_MS.into()] {
        let Profile { raft, round_trip, .. } = Profile::lan().with_round_trip(Duration::from_millis(ms));
        // Voters reject candidates for one election timeout. A candidate waits one more, connects and requests votes.
        let elected = 2 * raft.election_max + raft.connect + round_trip;
        assert!(
            step_down_timeout(round_trip) > elected,
            "{ms} ms: {:?}, {elected:?}",
            step_down_timeout(round_trip)
        );
    }
}
