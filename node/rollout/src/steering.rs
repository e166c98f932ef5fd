//! The leader's part in a rollout: when to take the next step, when to roll back, and when there is nothing left to roll back to.
//!
//! Only one leader has the gate's measurements. So a new leader that finds partitions on the new group rolls them back.

use crate::evaluation::{Check, Evaluation, Period, Verdict};
use crate::gate::{Gate, Health, Outcome, Primary, Side};
use crate::labels::{Labels, members_of};
use crate::rollout::{Phase, Rollout};
use predis_meta::{Action, ClusterState, Member};
use predis_types::{
    NodeId, Replica,
    planted::{self, Bug},
};
use std::collections::{BTreeMap, BTreeSet};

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

/// Steers one rollout for as long as its node is the Raft leader. All times are milliseconds of the monotonic clock.
pub struct Steering {
    /// The number of the rollout.
    pub number: u64,
    /// The gate, to which the caller passes its measurements.
    pub gate: Gate,
    /// Whether another leader has moved partitions, so that the gate lacks their past.
    is_inherited: bool,
    has_passed_step: bool,
    /// The first incarnation that was seen of each new node.
    new: BTreeMap<NodeId, Replica>,
    /// The share, the moved partitions and the pending replicas, and since when they have been unchanged.
    progress: ((u32, usize, usize), u64),
    /// The share that the gate is observing.
    share: u32,
    /// Since when that share has been in place.
    arrived_ms: Option<u64>,
    /// Since when the next step has been due, but held up by the gate.
    overdue_ms: Option<u64>,
    window_began_ms: u64,
}

impl Steering {
    /// Begins to steer a rollout at the time `now_ms`.
    pub fn new(state: &ClusterState, rollout: &Rollout, now_ms: u64) -> Steering {
        Steering {
            number: rollout.number,
            gate: Gate::new(state.partitions().len(), rollout.terms.health, rollout.terms.every_ms),
            is_inherited: rollout.share > 0,
            has_passed_step: false,
            new: incarnations(state, rollout).collect(),
            progress: (Default::default(), now_ms),
            share: rollout.share,
            arrived_ms: None,
            overdue_ms: None,
            window_began_ms: now_ms,
        }
    }

    /// Returns the nodes whose counters the gate needs. These are all that are up, because any node may be a client's proxy.
    pub fn watched(state: &ClusterState, rollout: &Rollout) -> Vec<(NodeId, Side)> {
        let new = new_nodes(state, rollout);
        let up = state.nodes().values().filter(|member| member.is_up());
        up.map(|member| (member.id, if new.contains(&member.id) { Side::New } else { Side::Old })).collect()
    }

    /// Returns the nodes whose client addresses the leader `me` should probe in this window.
    pub fn addresses_to_probe<'s>(
        &self,
        state: &'s ClusterState,
        rollout: &Rollout,
        me: NodeId,
    ) -> Vec<(&'s Member, Side)> {
        let up = |group| members_of(state, group).into_iter().filter(|member| member.is_up());
        // A node in a container may reach its own mapped address and no other, so it is the last choice for the comparison.
        let is_comparable = |member: &&Member| {
            member.id != me
                || Labels::of(state, me).inner_resp.is_none()
                    && up(&rollout.terms.from).all(|other| other.id == me || other.region != member.region)
        };
        let old = up(&rollout.terms.from).filter(is_comparable).map(|member| (member, Side::Old));
        let all = old.chain(up(&rollout.terms.to).map(|member| (member, Side::New)));
        all.filter(|(member, side)| self.gate.needs_address_probe(*side, &member.region)).collect()
    }

    /// Ends a window of the gate, and decides how the rollout continues. `pending_replicas` are not in sync yet.
    pub fn decide(
        &mut self,
        state: &ClusterState,
        rollout: Rollout,
        pending_replicas: usize,
        now: Now,
    ) -> Decision {
        if rollout.has_lost_old_group(state) && !planted::active(Bug::RollbackWithoutOldGroup) {
            let cause = format!("{} has no nodes left", rollout.terms.from);
            return Decision {
                action: Some(rollout.finish(state, now.at_ms, &cause)),
                evaluations: Vec::new(),
            };
        }
        let moved = rollout.moved(state);
        if self.progress.0 != (rollout.share, moved, pending_replicas) {
            self.progress = ((rollout.share, moved, pending_replicas), now.mono_ms);
        }
        let has_stalled = now.mono_ms - self.progress.1 > rollout.terms.patience_ms;
        if rollout.phase == Phase::Returning {
            let action = continue_rollback(state, rollout, has_stalled, now.at_ms);
            return Decision { action, evaluations: Vec::new() };
        }
        if self.is_inherited && planted::active(Bug::RolloutAbandoned) {
            return Decision::default();
        }

        let evaluations = self.evaluate(state, &rollout, pending_replicas, has_stalled, now);
        self.has_passed_step |= evaluations.last().is_some_and(|last| last.verdict == Verdict::Passed);
        let action = evaluations.last().and_then(|last| match last.verdict {
            Verdict::Failed => Some(rollout.go_back(state, now.at_ms, &last.reason)),
            Verdict::Passed => Some(self.next_step(state, rollout, now.at_ms)),
            _ => None,
        });
        Decision { action, evaluations }
    }

    /// Evaluates the window that ends now, and also the step if it passes or fails with it.
    fn evaluate(
        &mut self,
        state: &ClusterState,
        rollout: &Rollout,
        pending_replicas: usize,
        has_stalled: bool,
        now: Now,
    ) -> Vec<Evaluation> {
        let terms = &rollout.terms;
        if std::mem::replace(&mut self.share, rollout.share) != rollout.share {
            // The previous leader's last proposal may be committed after this one has taken over.
            self.is_inherited |= !self.has_passed_step;
            self.gate.begin_step();
            self.arrived_ms = None;
            self.overdue_ms = None;
        }
        let primaries = primaries(state, rollout);
        let window_ms = now.mono_ms - std::mem::replace(&mut self.window_began_ms, now.mono_ms);
        let window = self.gate.end_window(&primaries, window_ms);

        let (moved, wanted) = (rollout.moved(state), rollout.on_trial(state));
        let is_in_place = moved == wanted && pending_replicas == 0;
        let placement = format!(
            "the primary of {moved} of {wanted} partitions, and {pending_replicas} replicas are not in sync"
        );
        self.arrived_ms = self.arrived_ms.or(is_in_place.then_some(now.mono_ms));
        let needed_ms = if rollout.share == 0 { terms.every_ms.min(BASELINE_MS) } else { terms.every_ms };
        let observed_ms = self.arrived_ms.map_or(0, |since_ms| now.mono_ms - since_ms);
        let observed = format!("{} s of {} s", observed_ms.min(needed_ms) / 1000, needed_ms / 1000);
        let step = (is_in_place && observed_ms >= needed_ms).then(|| self.gate.evaluate_step(&primaries));

        let is_due = step.is_some() && rollout.phase == Phase::Running;
        self.overdue_ms = is_due.then(|| self.overdue_ms.unwrap_or(now.mono_ms));
        let waited_ms = self.overdue_ms.map_or(0, |since_ms| now.mono_ms - since_ms);
        let health = match (window.health, step.as_ref().map(|step| &step.health)) {
            (Health::Good, Some(doubt @ Health::Doubtful(_))) => doubt.clone(),
            (health, _) => health,
        };
        let against_new = |reason: &str| format!("{}: {reason}", terms.to);
        let (verdict, reason) = match (self.casualty(state, rollout), health) {
            _ if self.is_inherited => {
                (Verdict::Failed, "the Raft leader that was driving it is gone".to_owned())
            }
            (Some(reason), _) | (_, Health::Failed(reason)) => (Verdict::Failed, against_new(&reason)),
            _ if has_stalled && !is_in_place => {
                (Verdict::Failed, against_new(&format!("no progress: it is {placement}")))
            }
            (_, Health::Doubtful(reason)) if waited_ms > terms.patience_ms => {
                (Verdict::Failed, against_new(&format!("no verdict for {} s: {reason}", waited_ms / 1000)))
            }
            (_, Health::Doubtful(reason)) => (Verdict::Doubtful, against_new(&reason)),
            _ if !is_in_place => (Verdict::Moving, format!("{} is {placement}", terms.to)),
            _ if rollout.phase == Phase::Paused => (Verdict::Paused, "no limit is exceeded".to_owned()),
            _ if is_due => (Verdict::Passed, format!("observed for {observed}")),
            _ if rollout.share == 0 => (Verdict::Baseline, format!("measured {} for {observed}", terms.from)),
            _ => (Verdict::Observing, format!("observed for {observed}")),
        };
        let mut evaluations = vec![self.evaluation(Period::Window, now, verdict, reason, window.checks)];
        if verdict != Verdict::Failed {
            evaluations.extend(step.and_then(|step| self.end_step(rollout, step, verdict, now)));
        }
        evaluations
    }

    /// Returns the evaluation of the step if it ends with a window that has the verdict `window`.
    fn end_step(&self, rollout: &Rollout, step: Outcome, window: Verdict, now: Now) -> Option<Evaluation> {
        let to = &rollout.terms.to;
        let (verdict, reason) = match step.health {
            Health::Failed(reason) => (Verdict::Failed, format!("{to}: {reason}")),
            _ if window != Verdict::Passed => return None,
            _ if rollout.share == 0 => (Verdict::Passed, format!("measured {}", rollout.terms.from)),
            _ if step.checks.is_empty() => (Verdict::Passed, format!("{to} had no traffic to compare")),
            _ => (Verdict::Passed, format!("{to} stayed within the limits")),
        };
        Some(self.evaluation(Period::Step, now, verdict, reason, step.checks))
    }

    fn evaluation(
        &self,
        period: Period,
        now: Now,
        verdict: Verdict,
        reason: String,
        checks: Vec<Check>,
    ) -> Evaluation {
        let strikes = self.gate.strikes();
        Evaluation { at_ms: now.at_ms, period, share: self.share, verdict, reason, strikes, checks }
    }

    /// Returns the reason for a rollback if a new node has gone down since it was first seen.
    fn casualty(&mut self, state: &ClusterState, rollout: &Rollout) -> Option<String> {
        incarnations(state, rollout).for_each(|(node, first)| _ = self.new.entry(node).or_insert(first));
        let ended = self.new.values().find(|first| !state.is_live(**first));
        ended
            .map(|first| format!("node {} went down", first.node))
            .or(self.new.is_empty().then(|| "no node is up".to_owned()))
    }

    /// Continues a rollout after a step has passed: it moves more partitions, pauses at its limit, or is done. The history
    /// also records what the gate could not check.
    fn next_step(&self, state: &ClusterState, rollout: Rollout, at_ms: u64) -> Action {
        let terms = &rollout.terms;
        let next = (rollout.share + terms.step).min(terms.until);
        let (phase, mut event) = match rollout.share {
            100 => (Phase::Done, format!("is done: {} holds every partition", terms.to)),
            share if share == next => (Phase::Paused, format!("pauses at its limit of {share}%")),
            _ => (Phase::Running, format!("moves {next}% to {}", terms.to)),
        };
        if rollout.share == 0 && self.gate.has_skipped_addresses() {
            event += &format!(
                "; client addresses are not checked, because the leader cannot reach {}'s either",
                terms.from
            );
        }
        if rollout.share == 0 && self.gate.is_approximate() {
            event += "; the gate compares whole nodes, because some run an older release";
        }
        if phase != Phase::Running && !self.gate.has_seen_traffic() {
            event += "; the gate saw no traffic";
        }
        Rollout { phase, share: next, ..rollout }.agree(state, at_ms, &event)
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
            let event = format!("is stuck: {moved} partitions have not come back to {}", rollout.terms.from);
            Some(Rollout { is_stuck: true, ..rollout }.agree(state, at_ms, &event))
        }
        _ => rollout.newest_member.is_none().then(|| rollout.store(state)),
    }
}

fn new_nodes(state: &ClusterState, rollout: &Rollout) -> BTreeSet<NodeId> {
    members_of(state, &rollout.terms.to).iter().map(|member| member.id).collect()
}

fn primaries(state: &ClusterState, rollout: &Rollout) -> Vec<Option<Primary>> {
    let new = new_nodes(state, rollout);
    let primary = |Replica { node, .. }| Primary {
        node,
        side: if new.contains(&node) { Side::New } else { Side::Old },
    };
    state.partitions().iter().map(|partition| partition.primary.map(primary)).collect()
}

/// Returns the current incarnation of each new node that is up.
fn incarnations(state: &ClusterState, rollout: &Rollout) -> impl Iterator<Item = (NodeId, Replica)> {
    let up = members_of(state, &rollout.terms.to).into_iter().filter(|member| member.is_up());
    up.map(|member| (member.id, Replica { node: member.id, incarnation: member.incarnation }))
}
