//! The leader's part in a rollout: when to take the next step, and when to go back.
//!
//! What the gate has seen is known to one leader alone. So one that finds partitions on trial sends them back.

use crate::evaluation::{Check, Evaluation, Period, Verdict};
use crate::gate::{Gate, Side};
use crate::labels::members_of;
use crate::rollout::{Phase, Rollout};
use predis_meta::{Action, ClusterState};
use predis_types::{
    NodeId, Replica,
    planted::{self, Bug},
};
use std::collections::BTreeMap;

/// For how long the old group is watched before the first step, at most, in milliseconds.
const BASELINE_MS: u64 = 10_000;

/// The present time, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The time of the monotonic clock.
    pub mono_ms: u64,
    /// The time since the Unix epoch.
    pub at_ms: u64,
}

/// What the leader concludes at the end of a window.
#[derive(Debug, Default)]
pub struct Decision {
    /// The change to propose, if there is one.
    pub action: Option<Action>,
    /// The evaluation of the window, and of the step if that ends too. A rollback is not evaluated.
    pub evaluations: Vec<Evaluation>,
}

/// Steers one rollout for as long as its node leads.
pub struct Steering {
    /// Which rollout.
    pub number: u64,
    /// To be told what nodes say.
    pub gate: Gate,
    is_inherited: bool,
    /// The lives of the new group that were seen.
    new: BTreeMap<NodeId, Replica>,
    /// The share, partitions moved and copies due, and since when they have been so, in milliseconds.
    progress: ((u32, usize, usize), u64),
    /// Which share has been in place since when.
    arrived: Option<(u32, u64)>,
}

impl Steering {
    /// Begins at a time of the monotonic clock, in milliseconds.
    pub fn new(state: &ClusterState, rollout: &Rollout, now_ms: u64) -> Steering {
        Steering {
            number: rollout.number,
            gate: Gate::default(),
            is_inherited: rollout.share > 0,
            new: lives(state, rollout).collect(),
            progress: (Default::default(), now_ms),
            arrived: None,
        }
    }

    /// The nodes that the gate is to hear of.
    pub fn watched(state: &ClusterState, rollout: &Rollout) -> Vec<(NodeId, Side)> {
        let up = |(group, side)| {
            members_of(state, group).into_iter().filter(|one| one.is_up()).map(move |one| (one.id, side))
        };
        [(&*rollout.terms.from, Side::Old), (&rollout.terms.to, Side::New)].into_iter().flat_map(up).collect()
    }

    /// Ends a window of the gate, and decides how the rollout continues. `copies_due` replicas are not in sync yet.
    pub fn decide(
        &mut self,
        state: &ClusterState,
        rollout: Rollout,
        copies_due: usize,
        now: Now,
    ) -> Decision {
        let moved = rollout.moved(state);
        if self.progress.0 != (rollout.share, moved, copies_due) {
            self.progress = ((rollout.share, moved, copies_due), now.mono_ms);
        }
        let has_stalled = now.mono_ms - self.progress.1 > rollout.terms.patience_ms;
        if rollout.phase == Phase::Returning {
            let action = continue_rollback(state, rollout, has_stalled, now.at_ms);
            return Decision { action, evaluations: Vec::new() };
        }
        if self.is_inherited && planted::active(Bug::RolloutAbandoned) {
            return Decision::default();
        }

        let mut evaluations = vec![self.evaluate_window(state, &rollout, copies_due, has_stalled, now)];
        if evaluations[0].verdict == Verdict::Passed {
            evaluations.push(self.evaluate_step(&rollout, now));
        }
        let action = evaluations.last().and_then(|last| match last.verdict {
            Verdict::Failed => Some(rollout.go_back(state, now.at_ms, &last.reason)),
            Verdict::Passed => Some(next_step(state, rollout, now.at_ms)),
            _ => None,
        });
        Decision { action, evaluations }
    }

    /// Evaluates the window that ends now. The verdict is [`Verdict::Passed`] if the step may end with it.
    fn evaluate_window(
        &mut self,
        state: &ClusterState,
        rollout: &Rollout,
        copies_due: usize,
        has_stalled: bool,
        now: Now,
    ) -> Evaluation {
        let terms = &rollout.terms;
        let (moved, wanted) = (rollout.moved(state), rollout.on_trial(state));
        let is_in_place = moved == wanted && copies_due == 0;
        let placement = format!(
            "the primary of {moved} of {wanted} partitions, and {copies_due} replicas are not in sync"
        );
        let window = self.gate.end_window(terms.health);
        let failure = self
            .casualty(state, rollout)
            .or(window.failure.map(|check| check.to_string()))
            .or((has_stalled && !is_in_place).then(|| format!("no progress: it is {placement}")));

        self.arrived = self
            .arrived
            .filter(|(share, _)| *share == rollout.share)
            .or(is_in_place.then_some((rollout.share, now.mono_ms)));
        let needed_ms = if rollout.share == 0 { terms.every_ms.min(BASELINE_MS) } else { terms.every_ms };
        let observed_ms = self.arrived.map_or(0, |(_, since_ms)| now.mono_ms - since_ms);
        let observed = format!("{} s of {} s", observed_ms.min(needed_ms) / 1000, needed_ms / 1000);

        let (verdict, reason) = if self.is_inherited {
            (Verdict::Failed, "the Raft leader that was driving it is gone".to_owned())
        } else if let Some(failure) = failure {
            (Verdict::Failed, format!("{}: {failure}", terms.to))
        } else if let Some(check) = self.gate.doubt() {
            (Verdict::Doubtful, format!("{}: {check}", terms.to))
        } else if !is_in_place {
            (Verdict::Moving, format!("{} is {placement}", terms.to))
        } else if rollout.phase == Phase::Paused {
            (Verdict::Paused, "no limit is exceeded".to_owned())
        } else if observed_ms >= needed_ms {
            (Verdict::Passed, format!("observed for {observed}"))
        } else if rollout.share == 0 {
            (Verdict::Baseline, format!("measured {} for {observed}", terms.from))
        } else {
            (Verdict::Observing, format!("observed for {observed}"))
        };
        self.evaluation(Period::Window, rollout, now, verdict, reason, window.checks)
    }

    /// Evaluates the sums of the step that ends now.
    fn evaluate_step(&mut self, rollout: &Rollout, now: Now) -> Evaluation {
        let step = self.gate.end_step(rollout.terms.health);
        let (verdict, reason) = match step.failure {
            Some(check) => (Verdict::Failed, format!("{}: {check}", rollout.terms.to)),
            None if rollout.share == 0 => (Verdict::Passed, format!("measured {}", rollout.terms.from)),
            None if step.checks.is_empty() => {
                (Verdict::Passed, format!("{} had no traffic to compare", rollout.terms.to))
            }
            None => (Verdict::Passed, format!("{} stayed within the limits", rollout.terms.to)),
        };
        self.evaluation(Period::Step, rollout, now, verdict, reason, step.checks)
    }

    fn evaluation(
        &self,
        period: Period,
        rollout: &Rollout,
        now: Now,
        verdict: Verdict,
        reason: String,
        checks: Vec<Check>,
    ) -> Evaluation {
        let strikes = self.gate.strikes();
        Evaluation { at_ms: now.at_ms, period, share: rollout.share, verdict, reason, strikes, checks }
    }

    /// A node of the new group that has ended since it was first seen.
    fn casualty(&mut self, state: &ClusterState, rollout: &Rollout) -> Option<String> {
        lives(state, rollout).for_each(|(node, life)| _ = self.new.entry(node).or_insert(life));
        let ended = self.new.values().find(|life| !state.is_live(**life));
        ended
            .map(|life| format!("node {} went down", life.node))
            .or(self.new.is_empty().then(|| "no node is up".to_owned()))
    }
}

/// Ends a rollback whose partitions are all back, or marks it as stuck.
fn continue_rollback(
    state: &ClusterState,
    rollout: Rollout,
    has_stalled: bool,
    at_ms: u64,
) -> Option<Action> {
    match rollout.moved(state) {
        0 => {
            let returned = Rollout { phase: Phase::Returned, is_stuck: false, ..rollout };
            Some(returned.agree(state, at_ms, "is rolled back"))
        }
        moved if has_stalled && !rollout.is_stuck => {
            let words = format!("is stuck: {moved} partitions have not come back to {}", rollout.terms.from);
            Some(Rollout { is_stuck: true, ..rollout }.agree(state, at_ms, &words))
        }
        _ => None,
    }
}

/// Continues a rollout after a step has passed: it moves more partitions, pauses at its limit, or is done.
fn next_step(state: &ClusterState, rollout: Rollout, at_ms: u64) -> Action {
    let terms = &rollout.terms;
    let next = (rollout.share + terms.step).min(terms.until);
    let (phase, words) = match rollout.share {
        100 => (Phase::Done, format!("is done: {} holds every partition", terms.to)),
        share if share == next => (Phase::Paused, format!("pauses at its limit of {share}%")),
        _ => (Phase::Running, format!("moves {next}% to {}", terms.to)),
    };
    Rollout { phase, share: next, ..rollout }.agree(state, at_ms, &words)
}

/// Those of the new group that are up.
fn lives(state: &ClusterState, rollout: &Rollout) -> impl Iterator<Item = (NodeId, Replica)> {
    let up = members_of(state, &rollout.terms.to).into_iter().filter(|member| member.is_up());
    up.map(|member| (member.id, Replica { node: member.id, incarnation: member.incarnation }))
}
