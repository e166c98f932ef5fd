//! The leader's part in a rollout: when to take the next step, and when to go back.
//!
//! What the gate has seen is known to one leader alone. So one that finds partitions on trial sends them back.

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

    /// Ends a window of the gate, by the monotonic and the wall clock; what is to be agreed on. `copies_due` are not in sync yet.
    pub fn decide(
        &mut self,
        state: &ClusterState,
        now: Rollout,
        copies_due: usize,
        (now_ms, at_ms): (u64, u64),
    ) -> Option<Action> {
        let (moved, wanted, terms) = (now.moved(state), now.on_trial(state), now.terms.clone());
        if self.progress.0 != (now.share, moved, copies_due) {
            self.progress = ((now.share, moved, copies_due), now_ms);
        }
        let has_waited = now_ms - self.progress.1 > terms.patience_ms;
        if now.phase == Phase::Returning {
            return match moved {
                0 => Some(Rollout { phase: Phase::Returned, is_stuck: false, ..now }.agree(
                    state,
                    at_ms,
                    "is rolled back",
                )),
                _ if has_waited && !now.is_stuck => {
                    let words = format!("is stuck: {moved} partitions have not come back to {}", terms.from);
                    Some(Rollout { is_stuck: true, ..now }.agree(state, at_ms, &words))
                }
                _ => None,
            };
        }
        if self.is_inherited {
            return (!planted::active(Bug::RolloutAbandoned))
                .then(|| now.go_back(state, at_ms, "the Raft leader that was driving it is gone"));
        }
        let is_in_place = moved == wanted && copies_due == 0;
        let stuck = || {
            format!(
                "no progress: it is the primary of {moved} of {wanted} partitions, and {copies_due} replicas are not in sync"
            )
        };
        let failure = self
            .casualty(state, &now)
            .or(self.gate.end_window(terms.health))
            .or((has_waited && !is_in_place).then(stuck));
        let back = |now: Rollout, why| Some(now.go_back(state, at_ms, &format!("{}: {why}", terms.to)));
        if let Some(why) = failure {
            return back(now, why);
        }
        self.arrived = self
            .arrived
            .filter(|(share, _)| *share == now.share)
            .or(is_in_place.then_some((now.share, now_ms)));
        let watched_ms = if now.share == 0 { terms.every_ms.min(BASELINE_MS) } else { terms.every_ms };
        if now_ms - self.arrived?.1 < watched_ms
            || now.phase == Phase::Paused
            || !is_in_place
            || self.gate.has_doubts()
        {
            return None;
        }
        if let Some(why) = self.gate.end_step(terms.health) {
            return back(now, why);
        }
        let next = (now.share + terms.step).min(terms.until);
        let (phase, words) = match now.share {
            100 => (Phase::Done, format!("is done: {} holds every partition", terms.to)),
            share if share == next => (Phase::Paused, format!("pauses at its limit of {share}%")),
            _ => (Phase::Running, format!("moves {next}% to {}", terms.to)),
        };
        Some(Rollout { phase, share: next, ..now }.agree(state, at_ms, &words))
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

/// Those of the new group that are up.
fn lives(state: &ClusterState, rollout: &Rollout) -> impl Iterator<Item = (NodeId, Replica)> {
    let up = members_of(state, &rollout.terms.to).into_iter().filter(|member| member.is_up());
    up.map(|member| (member.id, Replica { node: member.id, incarnation: member.incarnation }))
}
