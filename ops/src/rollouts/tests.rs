//! Feeds [`Rollouts`] with what a cluster reports during rollouts.

use super::{
    gate::{MAX_WINDOWS, Measure, RECENT_WINDOWS, Verdict},
    record::Phase,
    *,
};
use crate::markers::Tone;
use predis_proto::admin::{Event, GateCheck, GateEvaluation, Node, RolloutTerms};

fn status(cluster: &str) -> StatusReply {
    let node = |id, group: &str| Node { id, group: group.into(), status: "up".into(), ..Node::default() };
    let nodes = vec![node(1, "blue"), node(2, "green"), node(3, "spare")];
    StatusReply { cluster: cluster.into(), nodes, ..StatusReply::default() }
}

/// Returns a rollout from blue to green, whose history is given as seconds and subjects.
fn rollout(number: u64, phase: &str, history: &[(u64, &str)]) -> admin::Rollout {
    let event = |(at, subject): &(u64, &str)| Event {
        at_ms: at * 1000,
        subject: subject.to_string(),
        ..Event::default()
    };
    admin::Rollout {
        number,
        phase: phase.into(),
        terms: Some(RolloutTerms { from: "blue".into(), to: "green".into(), ..RolloutTerms::default() }),
        history: history.iter().map(event).collect(),
        ..admin::Rollout::default()
    }
}

fn window(at_s: u64, is_exceeded: bool) -> GateEvaluation {
    let checks = vec![GateCheck { name: "errors".into(), is_exceeded, ..GateCheck::default() }];
    GateEvaluation { at_ms: at_s * 1000, verdict: "observing".into(), checks, ..GateEvaluation::default() }
}

fn gate(number: u64, evaluations: Vec<GateEvaluation>) -> GateReply {
    GateReply { number, evaluations, strikes_to_fail: 3, windows: 5 }
}

const START: (u64, &str) = (10, "rollout 1 starts from blue to green");
const MOVE: (u64, &str) = (20, "rollout 1 moves 10% to green");

/// Returns the rollouts of a cluster whose first rollout is running.
fn running(store: &Store) -> Rollouts {
    let rollouts = Rollouts::open(store);
    rollouts.update(&status("a"), Some(&rollout(1, "running", &[START, MOVE])));
    rollouts
}

#[test]
fn a_rollout_survives_a_restart_the_next_rollout_and_a_truncated_history() {
    let store = Store::in_memory();
    let rollouts = running(&store);
    rollouts.add_evaluations(&rollouts.get(1).unwrap(), Ok(gate(1, vec![window(22, false)])));
    let done = (30, "rollout 1 is done: green holds every partition");
    rollouts.update(&status("a"), Some(&rollout(1, "done", &[done])));
    rollouts.update(
        &status("a"),
        Some(&rollout(2, "running", &[done, (40, "rollout 2 starts from green to blue")])),
    );

    let reopened = Rollouts::open(&store);
    let [second, first] = &reopened.list()[..] else { panic!("{:?}", reopened.list()) };
    assert_eq!(
        (first.phase, first.began(), first.ended(), first.history.len()),
        (Phase::Done, 10.0, Some(30.0), 3)
    );
    assert_eq!((second.phase, second.began(), second.ended()), (Phase::Running, 40.0, None));
    assert_eq!(first.members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2]);
    let evaluation = &reopened.evaluations(first)[0];
    assert_eq!((evaluation.verdict, evaluation.checks[0].name), (Verdict::Observing, Measure::Errors));
    assert_eq!(reopened.evaluations(second), []);
}

#[test]
fn a_rollout_whose_end_was_missed_does_not_run_forever() {
    let rollouts = running(&Store::in_memory());
    rollouts
        .update(&status("a"), Some(&rollout(2, "running", &[(90, "rollout 2 starts from blue to green")])));
    let first = rollouts.get(1).unwrap();
    assert_eq!((first.phase, first.ended()), (Phase::Unknown, Some(20.0)));
}

#[test]
fn an_outdated_poll_does_not_undo_an_action() {
    let rollouts = running(&Store::in_memory());
    rollouts.update(&status("a"), Some(&rollout(1, "paused", &[START, MOVE, (25, "rollout 1 pauses")])));
    rollouts.update(&status("a"), Some(&rollout(1, "running", &[START, MOVE])));
    assert_eq!(rollouts.get(1).unwrap().phase, Phase::Paused);
}

#[test]
fn another_cluster_has_its_own_rollouts() {
    let rollouts = running(&Store::in_memory());
    rollouts.update(&status("b"), None);
    assert_eq!(rollouts.list(), []);
    rollouts
        .update(&status("b"), Some(&rollout(1, "paused", &[(50, "rollout 1 starts from blue to green")])));
    assert_eq!(rollouts.list().iter().map(Record::began).collect::<Vec<_>>(), [50.0]);
}

#[test]
fn markers_show_the_span_and_the_reversal() {
    let rollouts = running(&Store::in_memory());
    let history = [START, MOVE, (30, "rollout 1 rolls back from 10%: green: node 2 went down")];
    let reason = "green: node 2 went down".to_owned();
    rollouts.update(&status("a"), Some(&admin::Rollout { reason, ..rollout(1, "returning", &history) }));
    let markers = |from, to| -> Vec<_> {
        let markers = rollouts.markers(TimeRange { from, to }, 50.0);
        markers.into_iter().map(|marker| (marker.at, marker.until, marker.tone)).collect()
    };
    assert_eq!(markers(0.0, 60.0), [(10.0, Some(50.0), Tone::Info), (30.0, None, Tone::Warn)]);
    assert_eq!(markers(40.0, 60.0), [(10.0, Some(50.0), Tone::Info)]);
    assert_eq!(markers(0.0, 5.0), []);
}

#[test]
fn a_long_rollout_keeps_its_steps_its_end_its_strikes_and_an_even_spread_of_the_rest() {
    let rollouts = running(&Store::in_memory());
    let record = rollouts.get(1).unwrap();
    let step = GateEvaluation { is_step: true, ..window(0, false) };
    rollouts.add_evaluations(&record, Ok(gate(1, vec![step])));
    for poll in 0..20 {
        let windows = (50 * poll..50 * poll + 50).map(|number| window(2 * number, number == 333)).collect();
        rollouts.add_evaluations(&record, Ok(gate(1, windows)));
    }
    let (steps, windows): (Vec<_>, Vec<_>) =
        rollouts.evaluations(&record).into_iter().partition(|kept| kept.is_step);
    assert_eq!((steps.len(), windows.len()), (1, MAX_WINDOWS));
    assert!(windows.iter().any(|kept| kept.at == 666.0));
    let gaps: Vec<f64> = windows.windows(2).map(|pair| pair[1].at - pair[0].at).collect();
    assert!(gaps.iter().all(|gap| *gap <= 20.0), "{gaps:?}");
    assert!(gaps.iter().rev().take(RECENT_WINDOWS - 1).all(|gap| *gap == 2.0), "{gaps:?}");
}

#[test]
fn figures_are_fetched_until_one_reply_has_followed_the_end() {
    let rollouts = running(&Store::in_memory());
    let asked_while_running = rollouts.get(1).unwrap();
    rollouts.update(&status("a"), Some(&rollout(1, "done", &[(30, "rollout 1 is done")])));
    rollouts.add_evaluations(&asked_while_running, Ok(gate(1, Vec::new())));
    rollouts.add_evaluations(&rollouts.get(1).unwrap(), Err(Status::unimplemented("")));
    let record = rollouts.get(1).unwrap();
    assert!(!record.has_final_evaluations && record.gate_error.as_ref().unwrap().contains("older release"));
    // A new leader has the figures of no rollout, or of an earlier one.
    rollouts.add_evaluations(&record, Ok(gate(0, vec![window(5, true)])));
    let record = rollouts.get(1).unwrap();
    assert!(record.has_final_evaluations && record.gate_error.is_none());
    assert_eq!(rollouts.evaluations(&record), []);
}

#[test]
fn the_oldest_rollouts_are_dropped_with_their_figures() {
    let store = Store::in_memory();
    let rollouts = running(&store);
    let first = rollouts.get(1).unwrap();
    rollouts.add_evaluations(&first, Ok(gate(1, vec![window(22, false)])));
    for number in 2..=MAX_ROLLOUTS as u64 + 1 {
        let subject = format!("rollout {number} is done");
        rollouts.update(&status("a"), Some(&rollout(number, "done", &[(100 * number, &subject)])));
    }
    let reopened = Rollouts::open(&store);
    assert_eq!((reopened.list().len(), reopened.get(1)), (MAX_ROLLOUTS, None));
    assert_eq!(reopened.evaluations(&first), []);
}
