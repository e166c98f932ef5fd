//! Planned restarts and healthy rollouts open no incident, but those that go wrong do.

use super::*;

/// What clients and `predis ops` can notice while partitions move.
const DISTURBANCE: [(&str, f64); 7] = [
    ("errors", 80.0),
    ("cluster_errors", 80.0),
    ("latency_us", 400.0),
    ("answer_ms/node-2", 3000.0),
    ("calls", 200.0),
    ("connections", 300.0),
    ("tenant_evictions/shop", 100.0),
];

fn disturb(cluster: &mut Cluster, polls: usize) {
    DISTURBANCE.iter().for_each(|(series, value)| cluster.set(series, *value));
    cluster.poll(polls);
    cluster.values = Cluster::new().values;
}

#[test]
fn a_rolling_restart_opens_no_incident() {
    for mode in ["active", "draining"] {
        // With no poll in between, only the new incarnation shows that there was a restart.
        for polls_away in [0, 1, 19] {
            let mut cluster = Cluster::trained();
            for id in [2, 3, 2] {
                cluster.node(id).mode = mode.to_owned();
                cluster.stop(id);
                disturb(&mut cluster, polls_away.min(4));
                cluster.poll(polls_away);
                cluster.start(id);
                disturb(&mut cluster, 4);
                cluster.poll(1);
            }
            cluster.poll(30);
            assert_eq!(cluster.log(), [""; 0], "{mode}, {polls_away} polls");
        }
    }
}

#[test]
fn a_stop_that_was_seen_counts_although_the_cluster_forgets_it() {
    let mut cluster = Cluster::trained();
    cluster.node(2).last_clean_stop = Some(1);
    cluster.poll(1);
    cluster.start(2);
    cluster.node(2).last_clean_stop = Some(0);
    cluster.poll(30);
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn a_stopped_node_that_stays_away_opens_an_incident_which_survives_a_restart_of_ops() {
    let mut cluster = Cluster::trained();
    cluster.stop(2);
    cluster.poll(24);
    assert_eq!(cluster.diagnoses(), []);
    cluster.poll(1);
    assert_eq!(cluster.log(), ["node-2 is down: it was stopped, and has not returned within 120 s"]);

    cluster.restart_ops();
    cluster.poll(30);
    assert_eq!(cluster.log(), [""; 0]);
    cluster.start(2);
    cluster.poll(8);
    assert_eq!(cluster.log(), ["resolved"]);
}

#[test]
fn a_crash_opens_an_incident_even_after_an_earlier_clean_stop_or_a_drain() {
    let mut cluster = Cluster::trained();
    cluster.stop(2);
    cluster.start(2);
    cluster.node(3).mode = "draining".to_owned();
    cluster.poll(1);
    cluster.kill(2);
    cluster.start(2);
    cluster.kill(3);
    cluster.poll(1);
    let expected = [
        "node-2 has restarted",
        "node-3 is down: its lease expired, and its partitions fail over to other nodes",
    ];
    assert_eq!(cluster.log(), expected);
}

#[test]
fn with_an_older_release_only_a_drained_node_counts_as_stopped() {
    let mut cluster = Cluster::new();
    (1..=3).for_each(|id| cluster.node(id).last_clean_stop = None);
    cluster.node(2).mode = "draining".to_owned();
    cluster.poll(30);
    cluster.stop(2);
    cluster.stop(3);
    cluster.poll(5);
    cluster.start(2);
    cluster.poll(5);
    assert_eq!(cluster.diagnoses(), [Cause::NodeDown.of("node-3")]);
}

#[test]
fn a_restart_of_the_whole_cluster_opens_an_incident_only_if_it_loses_data() {
    for (lost, expected) in [(0, vec![]), (30, vec![Cause::DataLost.of_cluster()])] {
        let mut cluster = Cluster::trained();
        cluster.error = Some("connection refused");
        cluster.poll(2);
        cluster.error = None;
        (1..=3).for_each(|id| cluster.start(id));
        cluster.status.partitions_lost = lost;
        cluster.poll(5);
        assert_eq!(cluster.diagnoses(), expected);
    }
}

#[test]
fn a_member_that_starts_for_the_first_time_opens_no_incident() {
    let mut cluster = Cluster::new();
    cluster.kill(3);
    cluster.node(3).incarnation = 0;
    cluster.poll(30);
    cluster.start(3);
    cluster.poll(5);
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn errors_that_last_during_a_planned_stop_are_attributed_to_the_node() {
    let mut cluster = Cluster::trained();
    cluster.stop(2);
    cluster.set("errors", 300.0);
    cluster.set("cluster_errors", 300.0);
    cluster.poll(6);
    assert_eq!(cluster.diagnoses(), []);
    cluster.poll(1);
    assert_eq!(cluster.diagnoses(), [Cause::NodeDown.of("node-2")]);
}

#[test]
fn a_healthy_rollout_and_its_reversal_by_an_operator_open_no_incident() {
    for (phase, reason) in [("done", ""), ("returning", "requested by an operator")] {
        let mut cluster = Cluster::trained();
        cluster.set_rollout("running", "");
        for _ in 0..4 {
            disturb(&mut cluster, 4);
            cluster.poll(2);
        }
        cluster.set_rollout(phase, reason);
        disturb(&mut cluster, 4);
        cluster.poll(30);
        assert_eq!(cluster.log(), [""; 0], "{phase}");
    }
}

#[test]
fn a_rollout_that_harms_clients_for_long_opens_an_incident() {
    let mut cluster = Cluster::trained();
    cluster.set_rollout("running", "");
    cluster.set("latency_us", 400.0);
    cluster.poll(7);
    assert_eq!(cluster.diagnoses(), [Cause::Rollout.of_cluster()]);
}

#[test]
fn a_rollback_by_the_health_gate_opens_an_incident_until_it_is_complete() {
    let mut cluster = Cluster::new();
    cluster.set_rollout("returning", "green: too many errors");
    cluster.poll(30);
    assert_eq!(cluster.log(), ["rollout 1 is rolling back: green: too many errors"]);
    cluster.set_rollout("returned", "green: too many errors");
    cluster.poll(14);
    assert_eq!(cluster.log(), ["resolved"]);
}

#[test]
fn an_ordered_rollback_opens_an_incident_if_it_is_stuck() {
    let mut cluster = Cluster::new();
    cluster.set_rollout("returning", "requested by an operator");
    cluster.rollout.as_mut().unwrap().is_stuck = true;
    cluster.poll(1);
    assert_eq!(cluster.diagnoses(), [Cause::Rollout.of_cluster()]);
}

#[test]
fn a_drain_is_tolerated_while_partitions_move_and_no_longer() {
    let mut cluster = Cluster::trained();
    cluster.node(2).mode = "draining".to_owned();
    cluster.status.partitions_in_place = Some(20);
    cluster.poll(40);
    disturb(&mut cluster, 4);
    cluster.status.partitions_in_place = Some(30);
    cluster.poll(10);
    assert_eq!(cluster.diagnoses(), []);
    cluster.set("errors", 80.0);
    cluster.poll(3);
    assert_eq!(cluster.diagnoses(), [Cause::ClientErrors.of_cluster()]);
}
