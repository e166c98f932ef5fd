//! The one rollout of a cluster as it is agreed on, and what operators may do with it.
//!
//! ```text
//!   running <--> paused          running --> done          running, paused --> returning --> returned
//! ```

use crate::labels::{members_of, serving_group};
use predis_meta::{Action, ClusterState, Mode, limits};
use predis_types::{
    NodeId,
    planted::{self, Bug},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, VecDeque},
    fmt,
};

/// The entry that has the last rollout.
pub const ROLLOUT: &str = "rollout";

/// The longest step and patience: a week, in milliseconds.
const LONGEST_MS: u64 = 7 * 86_400_000;

/// What was asked for. Shares are percent of the partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Terms {
    /// The group that has the partitions.
    pub from: String,
    /// The one that is to have them.
    pub to: String,
    /// The share of each step.
    pub step: u32,
    /// The share at which it pauses by itself, as a canary; 100: none.
    pub until: u32,
    /// For how long each step is watched.
    pub every_ms: u64,
    /// How long partitions may stand still on their way.
    pub patience_ms: u64,
    /// The share of calls that must go as well as on `from`.
    pub health: f64,
}

/// How far a rollout is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// It goes on step by step.
    Running,
    /// It keeps its share; the gate still watches.
    Paused,
    /// Partitions are on their way back.
    Returning,
    /// They are back.
    Returned,
    /// The new group has them all.
    Done,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// What an operator says to a rollout that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Keep the share.
    Pause,
    /// Go on, also beyond a canary's bound that is reached.
    Resume,
    /// Go back.
    Back,
}

/// The last rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    /// Counts the cluster's rollouts.
    pub number: u64,
    /// What was asked for.
    pub terms: Terms,
    /// How far it is.
    pub phase: Phase,
    /// The percent of the partitions whose primaries are to be on `to`.
    pub share: u32,
    /// Why it goes back.
    pub reason: String,
    /// Whether partitions do not come back.
    pub is_stuck: bool,
    /// The latest changes, also of earlier rollouts: when, in milliseconds since the Unix epoch, and in words.
    pub history: VecDeque<(u64, String)>,
}

impl Terms {
    /// The rule that they break, whatever the cluster.
    pub fn broken_rule(&self) -> Option<String> {
        let names = [("from", &self.from), ("to", &self.to)]
            .map(|(field, name)| limits::name(field, name).err().map(|error| error.to_string()));
        let shares = [("step", self.step), ("until", self.until)].map(|(field, share)| {
            (!(1..=100).contains(&share)).then(|| format!("{field}: must be 1% to 100%, got {share}%"))
        });
        let times = [("every", self.every_ms), ("stall timeout", self.patience_ms)].map(|(field, ms)| {
            (!(1_000..=LONGEST_MS).contains(&ms)).then(|| format!("{field}: must be 1s to 7d, got {ms}ms"))
        });
        let others = [
            (!(0.0..1.0).contains(&self.health))
                .then(|| format!("health: must be at least 0 and less than 1, got {}", self.health)),
            (self.from == self.to)
                .then(|| format!("to: must be a different group than from, got {}", self.to)),
        ];
        [names, shares, times, others].into_iter().flatten().flatten().next()
    }
}

impl Rollout {
    /// As agreed.
    pub fn of(state: &ClusterState) -> Option<Rollout> {
        serde_json::from_str(state.config().get(ROLLOUT)?).ok()
    }

    /// What starts one.
    ///
    /// # Errors
    /// What is in its way.
    pub fn start(state: &ClusterState, terms: Terms, at_ms: u64) -> Result<Action, String> {
        let (last, serving) = (Rollout::of(state), serving_group(state));
        if let Some(last) =
            last.as_ref().filter(|last| !last.is_over() && !planted::active(Bug::SecondRollout))
        {
            return Err(format!(
                "rollout {} is {}: only one rollout can be active at a time",
                last.number, last.phase
            ));
        }
        if terms.from != serving {
            return Err(format!(
                "from: must be {serving}, the group that holds the partitions, got {}",
                terms.from
            ));
        }
        let fit = |group| {
            members_of(state, group).into_iter().filter(|one| one.is_up() && one.mode == Mode::Active)
        };
        let copies = state.cluster().map_or(1, |cluster| usize::from(cluster.copies));
        for region in fit(&terms.from).map(|member| &member.region).collect::<BTreeSet<_>>() {
            let [old, new] =
                [&terms.from, &terms.to].map(|group| fit(group).filter(|one| one.region == *region).count());
            if new < old.min(copies) {
                let place = if region.is_empty() { String::new() } else { format!(" in {region}") };
                let (to, least) = (&terms.to, old.min(copies));
                return Err(format!(
                    "to: {least} nodes with --group {to} must be up and active{place}, got {new}"
                ));
            }
        }
        let (number, history) = last.map(|last| (last.number, last.history)).unwrap_or_default();
        let words = format!("starts from {} to {}", terms.from, terms.to);
        let next = Rollout {
            number: number + 1,
            terms,
            phase: Phase::Running,
            share: 0,
            reason: String::new(),
            is_stuck: false,
            history,
        };
        Ok(next.agree(state, at_ms, &words))
    }

    /// What carries out an operator's order; `None` if it is carried out.
    ///
    /// # Errors
    /// What is in its way.
    pub fn order(state: &ClusterState, order: Order, at_ms: u64) -> Result<Option<Action>, String> {
        let mut now = Rollout::of(state).ok_or("there has been no rollout")?;
        Ok(match (order, now.phase) {
            (Order::Pause, Phase::Paused)
            | (Order::Resume, Phase::Running)
            | (Order::Back, Phase::Returning | Phase::Returned) => None,
            (Order::Pause, Phase::Running) => {
                Some(Rollout { phase: Phase::Paused, ..now }.agree(state, at_ms, "pauses"))
            }
            (Order::Resume, Phase::Paused) => {
                if now.share >= now.terms.until {
                    now.terms.until = 100;
                }
                Some(Rollout { phase: Phase::Running, ..now }.agree(state, at_ms, "resumes"))
            }
            (Order::Back, Phase::Running | Phase::Paused) => {
                Some(now.go_back(state, at_ms, "requested by an operator"))
            }
            (_, phase) => {
                return Err(format!(
                    "rollout {} is {phase}: start a new rollout to move partitions again",
                    now.number
                ));
            }
        })
    }

    /// Whether nothing more comes of it.
    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Done | Phase::Returned)
    }

    /// How many partitions, the first ones, are on trial: led by `to`, while `from` keeps its copies in sync.
    pub fn on_trial(&self, state: &ClusterState) -> usize {
        if self.is_over() { 0 } else { (state.partitions().len() * self.share as usize).div_ceil(100) }
    }

    /// How many partitions `to` leads.
    pub fn moved(&self, state: &ClusterState) -> usize {
        let new: BTreeSet<NodeId> =
            members_of(state, &self.terms.to).iter().map(|member| member.id).collect();
        state
            .partitions()
            .iter()
            .filter(|one| one.primary.is_some_and(|primary| new.contains(&primary.node)))
            .count()
    }

    pub(crate) fn go_back(self, state: &ClusterState, at_ms: u64, reason: &str) -> Action {
        let words = format!("rolls back from {}%: {reason}", self.share);
        Rollout { phase: Phase::Returning, share: 0, reason: reason.to_owned(), ..self }
            .agree(state, at_ms, &words)
    }

    /// What puts this in place of the state's.
    pub(crate) fn agree(mut self, state: &ClusterState, at_ms: u64, words: &str) -> Action {
        self.history.push_back((at_ms, format!("rollout {} {words}", self.number)));
        loop {
            let text = serde_json::to_string(&self).unwrap_or_default();
            if text.len() <= limits::MAX_CONFIG_VALUE_BYTES || self.history.pop_front().is_none() {
                return crate::replace(state, ROLLOUT.to_owned(), Some(text));
            }
        }
    }
}
