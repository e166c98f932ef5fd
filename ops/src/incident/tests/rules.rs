//! When rules run, and when incidents are escalated.

use super::*;
use crate::incident::{
    record::{EventState, IncidentId, State},
    rules::Action,
    tracker::AcknowledgeError,
};

const FORGET: &str = "[[rule]]\nwhen = 'node-down'\naction = 'forget'\n";

/// Returns a cluster in which node 2 went down at the latest poll.
fn with_node_down(rules: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.rules = parse_rules(rules);
    cluster.kill(2);
    cluster.poll(1);
    cluster
}

fn due_now(cluster: &mut Cluster, may_act: bool) -> Vec<Action> {
    cluster
        .incidents
        .take_due_rules(cluster.at, &cluster.rules, may_act)
        .iter()
        .map(|due| due.action)
        .collect()
}

/// Polls for a time, and returns the seconds from now at which a rule was due.
fn run_times(cluster: &mut Cluster, seconds: f64) -> Vec<f64> {
    let start = cluster.at;
    let mut times = Vec::new();
    while cluster.at - start < seconds {
        times.extend(due_now(cluster, true).iter().map(|_| cluster.at - start));
        cluster.poll(1);
    }
    times
}

#[test]
fn a_rule_keeps_its_delay_cool_down_and_hourly_limit_and_a_dry_run_logs_at_the_same_times() {
    for dry_run in [false, true] {
        let mut cluster = with_node_down(&format!("{FORGET}after_s = 60\ndry_run = {dry_run}"));
        assert_eq!(run_times(&mut cluster, 4500.0), [60.0, 360.0, 660.0, 3660.0, 3960.0, 4260.0]);
    }
    let mut cluster = with_node_down(&format!("{FORGET}cooldown_s = 20\nmost_per_hour = 2"));
    assert_eq!(run_times(&mut cluster, 100.0), [0.0, 20.0]);
}

#[test]
fn dry_runs_spend_neither_the_cool_down_nor_the_hourly_limit() {
    let mut cluster = with_node_down(FORGET);
    assert_eq!(run_times(&mut cluster, 610.0), [0.0, 300.0, 600.0]);
    cluster.rules = parse_rules(&format!("{FORGET}dry_run = false"));
    cluster.restart_ops();
    cluster.poll(1);
    assert_eq!(run_times(&mut cluster, 1000.0), [0.0, 300.0, 600.0]);
}

#[test]
fn a_cool_down_survives_a_restart_with_the_rules_in_another_order() {
    let forget = format!("{FORGET}dry_run = false\n");
    let mut cluster = with_node_down(&forget);
    assert_eq!(run_times(&mut cluster, 95.0), [0.0]);
    cluster.rules = parse_rules(&format!("[[rule]]\nwhen = 'slow-node'\naction = 'drain'\n{forget}"));
    cluster.restart_ops();
    cluster.poll(1);
    assert_eq!(run_times(&mut cluster, 300.0), [200.0]);
}

#[test]
fn a_cool_down_may_be_longer_than_a_day() {
    let mut cluster = with_node_down(&format!("{FORGET}cooldown_s = 200000"));
    assert_eq!(due_now(&mut cluster, true), [Action::Forget]);
    for expected in [vec![], vec![Action::Forget]] {
        cluster.at += 100_000.0;
        cluster.poll(1);
        assert_eq!(due_now(&mut cluster, true), expected);
    }
    assert_eq!(cluster.incidents.journal().runs().count(), 1);
}

#[test]
fn one_rule_runs_for_each_poll_and_similar_rules_have_their_own_cool_downs() {
    let mut cluster = with_node_down(&format!("{FORGET}{FORGET}{FORGET}after_s = 50"));
    assert_eq!(run_times(&mut cluster, 100.0), [0.0, 5.0, 50.0]);
}

#[test]
fn a_rule_needs_an_action_and_the_right_cause_and_subject() {
    let others = format!(
        "[[rule]]\nwhen = 'node-down'\n[[rule]]\nwhen = 'slow-node'\naction = 'drain'\n{FORGET}subject = 'node-3'\ndry_run = false"
    );
    let mut cluster = with_node_down(&others);
    assert_eq!(due_now(&mut cluster, true), []);
    assert!(!cluster.incidents.needs_lease(&cluster.rules));
    cluster.kill(3);
    cluster.poll(1);
    assert!(cluster.incidents.needs_lease(&cluster.rules));
    assert_eq!(due_now(&mut cluster, true), [Action::Forget]);
}

#[test]
fn without_the_lease_a_rule_waits_but_a_dry_run_does_not() {
    let mut cluster =
        with_node_down(&format!("{FORGET}dry_run = false\n[[rule]]\nwhen = 'node-down'\naction = 'drain'"));
    assert_eq!(due_now(&mut cluster, false), [Action::Drain]);
    assert_eq!(due_now(&mut cluster, false), []);
    assert_eq!(due_now(&mut cluster, true), [Action::Forget]);
}

#[test]
fn no_rule_runs_once_the_fault_is_gone() {
    let mut cluster = with_node_down(&format!("{FORGET}after_s = 15"));
    cluster.start(2);
    cluster.poll(3);
    assert_eq!(cluster.incidents.open_count(), 1);
    assert_eq!(due_now(&mut cluster, true), []);
}

#[test]
fn no_rule_runs_while_its_symptom_cannot_be_measured() {
    let mut cluster = Cluster::trained();
    cluster.rules = parse_rules("[[rule]]\nwhen = 'tenant-burst'\naction = 'throttle'");
    cluster.set("tenant_reads/shop", 4000.0);
    cluster.poll(3);
    cluster.values.retain(|series, _| series.metric == Metric::AnswerMs);
    cluster.poll(20);
    assert_eq!(cluster.incidents.open_count(), 1);
    assert_eq!(due_now(&mut cluster, true), []);
}

#[test]
fn invalid_rules_are_rejected_with_the_reason() {
    let error = |toml: &str| Config::parse(toml).err().unwrap();
    assert!(error(&format!("{FORGET}factor = 0.5")).contains("factor must be 1 to 100, got 0.5"));
    assert!(error(&format!("{FORGET}factor = nan")).contains("factor must be 1 to 100"));
    assert!(error(&format!("{FORGET}cooldown = 1")).contains("unknown field `cooldown`"));
    assert!(error("[[rule]]\nwhen = 'fire'").contains("unknown variant `fire`"));
    let misfit = error("[[rule]]\nwhen = 'slow-node'\naction = 'forget'");
    assert!(misfit.contains("the possible actions are: drain, lower-weight, roll-back-rollout"), "{misfit}");
}

#[test]
fn the_default_rules_are_dry_runs() {
    let rules = parse_rules(Config::DEFAULT);
    assert_eq!(rules.len(), 6);
    assert!(rules.iter().all(|rule| rule.action.is_some() && rule.dry_run));
}

#[test]
fn an_incident_is_escalated_at_the_earliest_configured_time_and_then_hourly() {
    let two_rules =
        format!("{FORGET}escalate_after_s = 600\n[[rule]]\nwhen = 'node-down'\nescalate_after_s = 20");
    for (rules, expected) in [("", [300, 3900]), (two_rules.as_str(), [20, 3620])] {
        let mut cluster = with_node_down(rules);
        cluster.poll(800);
        let events = cluster.incidents.take_events();
        let states: Vec<EventState> = events.iter().map(|event| event.state).collect();
        assert_eq!(states, [EventState::Open, EventState::Escalated, EventState::Escalated]);
        assert_eq!(
            [&events[1].text, &events[2].text],
            expected.map(|s| format!("escalated: open for {s} s")).each_ref()
        );
        assert_eq!(cluster.all()[0].state(), State::Escalated);
    }
}

#[test]
fn acknowledging_stops_the_escalations_of_that_incident_but_not_its_rules() {
    let id = IncidentId(1);
    let mut cluster = with_node_down(FORGET);
    let acknowledge = |cluster: &mut Cluster, id| {
        cluster.incidents.acknowledge(id, cluster.at, "ana".to_owned(), Some("new disk ordered".to_owned()))
    };
    assert_eq!(acknowledge(&mut cluster, id), Ok(()));
    assert_eq!(cluster.log()[1], "acknowledged by ana: new disk ordered");
    assert_eq!(
        acknowledge(&mut cluster, id),
        Err(AcknowledgeError::Acknowledged { id, by: "ana".to_owned() })
    );
    assert_eq!(acknowledge(&mut cluster, IncidentId(2)), Err(AcknowledgeError::NotFound(IncidentId(2))));

    cluster.restart_ops();
    cluster.poll(800);
    assert_eq!(cluster.log(), [""; 0]);
    assert_eq!(cluster.all()[0].state(), State::Acknowledged);
    assert_eq!(due_now(&mut cluster, true), [Action::Forget]);

    cluster.start(2);
    cluster.poll(10);
    assert_eq!(acknowledge(&mut cluster, id), Err(AcknowledgeError::Resolved(id)));
    cluster.kill(2);
    cluster.poll(61);
    assert_eq!(
        Vec::from_iter(cluster.all().iter().map(Incident::state)),
        [State::Resolved, State::Escalated]
    );
}
