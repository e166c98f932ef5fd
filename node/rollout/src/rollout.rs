//! A cluster's latest rollout as the metadata stores it, and what operators may do with it.
//!
//! ```text
//!   running <--> paused          running --> done          running, paused --> returning --> returned
//!   running, paused, returning --> done, if an operator finishes it or the old group is gone
//! ```

use crate::labels::{in_sync_counts, members_of, serving_group};
use predis_meta::{Action, ClusterState, Member, Mode, limits};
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
    /// Leave all partitions to the new group, without waiting for the gate.
    Finish,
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
    /// The highest node id when it started, which tells the old group's nodes from those that join it later. An older release
    /// drops the field, and the next leader that knows it sets it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_member: Option<NodeId>,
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
                "rollout {} is {}: only one rollout can be active at a time; {}",
                last.number,
                last.phase,
                last.advice(state)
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
            newest_member: None,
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
            | (Order::Back, Phase::Returning | Phase::Returned)
            | (Order::Finish, Phase::Done) => None,
            (Order::Finish, Phase::Running | Phase::Paused | Phase::Returning) => {
                if !in_sync_counts(state).contains_key(&now.terms.to) {
                    return Err(format!(
                        "{} has no replica in sync, so it cannot keep the partitions: use `predis ctl rollouts back`",
                        now.terms.to
                    ));
                }
                now.reason.clear();
                Some(now.finish(state, at_ms, "an operator has finished it"))
            }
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
            (_, Phase::Returning) => {
                return Err(format!("rollout {} is returning: {}", now.number, now.advice(state)));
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

    /// Returns the commands that end the rollout from its present state, as a sentence. It is empty once the rollout is over.
    pub fn advice(&self, state: &ClusterState) -> String {
        let Terms { from, to, .. } = &self.terms;
        let keep_new = format!("to keep {to}, run `predis ctl rollouts finish`");
        match self.phase {
            Phase::Done | Phase::Returned => String::new(),
            _ if !self.can_return(state) => {
                format!(
                    "{from} has too few active nodes for a rollback: start or activate its nodes, or {keep_new}"
                )
            }
            Phase::Running => "to abandon it, run `predis ctl rollouts back`".to_owned(),
            Phase::Paused => {
                "to continue, run `predis ctl rollouts resume`; to abandon it, run `predis ctl rollouts back`"
                    .to_owned()
            }
            Phase::Returning if self.is_stuck => {
                format!("`predis ctl cluster status` shows what blocks {from}; {keep_new}")
            }
            Phase::Returning => format!("it ends when {from} has the partitions again; {keep_new}"),
        }
    }

    /// Returns true if the old group can take the partitions back. Once it has lost its replicas, that needs enough of its own
    /// nodes for the replication factor. A newcomer, or the first node to return, would take all partitions from a healthy group.
    pub(crate) fn can_return(&self, state: &ClusterState) -> bool {
        let is_usable = |member: &&Member| member.is_up() && member.mode == Mode::Active;
        let mut members = members_of(state, &self.terms.from);
        if in_sync_counts(state).contains_key(&self.terms.from) {
            return members.iter().any(is_usable);
        }
        members.retain(|member| self.was_member(member));
        let replication_factor = state.cluster().map_or(1, |cluster| usize::from(cluster.copies));
        members.iter().copied().filter(is_usable).count() >= members.len().clamp(1, replication_factor)
    }

    /// Returns true if the old group is gone for good, and the new one has taken over.
    pub(crate) fn has_lost_old_group(&self, state: &ClusterState) -> bool {
        let holders = in_sync_counts(state);
        holders.contains_key(&self.terms.to)
            && !holders.contains_key(&self.terms.from)
            && !members_of(state, &self.terms.from).into_iter().any(|member| self.was_member(member))
    }

    fn was_member(&self, member: &Member) -> bool {
        self.newest_member.is_none_or(|newest| member.id <= newest)
    }

    /// Ends the rollout with the new group as the serving one, whatever the gate has seen.
    pub(crate) fn finish(self, state: &ClusterState, at_ms: u64, cause: &str) -> Action {
        let event = format!("is done without the gate's verdict, because {cause}");
        Rollout { phase: Phase::Done, share: 100, is_stuck: false, ..self }.agree(state, at_ms, &event)
    }

    pub(crate) fn go_back(self, state: &ClusterState, at_ms: u64, reason: &str) -> Action {
        let words = format!("rolls back from {}%: {reason}", self.share);
        Rollout { phase: Phase::Returning, share: 0, reason: reason.to_owned(), ..self }
            .agree(state, at_ms, &words)
    }

    /// What puts this in place of the state's.
    pub(crate) fn agree(mut self, state: &ClusterState, at_ms: u64, words: &str) -> Action {
        self.history.push_back((at_ms, format!("rollout {} {words}", self.number)));
        self.store(state)
    }

    /// Returns the change that stores the rollout, with as much of its history as fits.
    pub(crate) fn store(mut self, state: &ClusterState) -> Action {
        self.newest_member = self.newest_member.or(state.nodes().keys().next_back().copied());
        loop {
            let text = serde_json::to_string(&self).unwrap_or_default();
            if text.len() <= limits::MAX_CONFIG_VALUE_BYTES || self.history.pop_front().is_none() {
                return state.plan_config_change(ROLLOUT, Some(text));
            }
        }
    }
}
