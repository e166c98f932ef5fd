//! What is known about one rollout, apart from the gate's evaluations.

use crate::{
    markers::{Marker, Source, Tone},
    series::UnixSeconds,
};
use predis_proto::admin::{self, RolloutPhase, StatusReply};
use serde::{Deserialize, Serialize};

/// How far a rollout is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    Running,
    Paused,
    RollingBack,
    /// The rollback makes no progress.
    Stuck,
    RolledBack,
    Done,
    /// A later rollout began before the end of this one was seen.
    #[default]
    Unknown,
}

impl Phase {
    fn of(rollout: &admin::Rollout) -> Phase {
        match rollout.phase() {
            _ if rollout.is_stuck => Phase::Stuck,
            RolloutPhase::Running => Phase::Running,
            RolloutPhase::Paused => Phase::Paused,
            RolloutPhase::Returning => Phase::RollingBack,
            RolloutPhase::Returned => Phase::RolledBack,
            RolloutPhase::Done => Phase::Done,
            _ => Phase::Unknown,
        }
    }

    pub(super) fn is_over(self) -> bool {
        matches!(self, Phase::RolledBack | Phase::Done | Phase::Unknown)
    }
}

/// The parameters of a rollout. Shares are percentages of the partitions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Terms {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) step: u32,
    pub(super) until: u32,
    pub(super) every_s: f64,
    pub(super) stall_timeout_s: f64,
    pub(super) health: f64,
}

/// One change of a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) at: UnixSeconds,
    /// What the rollout did, such as "moves 20% to green".
    pub(super) text: String,
}

/// A node and its group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) group: String,
    pub(super) is_up: bool,
    pub(super) primaries: u32,
    /// The assigned replicas, not counting the primaries.
    pub(super) replicas: u32,
}

impl Member {
    pub(super) fn all_of(status: &StatusReply) -> Vec<Member> {
        let members = status.nodes.iter().map(|node| Member {
            id: node.id,
            name: node.name.clone(),
            group: node.group.clone(),
            is_up: node.is_up(),
            primaries: node.primaries,
            replicas: node.seats.saturating_sub(node.primaries),
        });
        members.collect()
    }
}

/// The gate fails when `strikes` of the latest `windows` windows have exceeded a limit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StrikeRule {
    pub(super) strikes: u32,
    pub(super) windows: u32,
}

/// One rollout, as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub(super) cluster: String,
    pub(super) number: u64,
    pub(super) terms: Terms,
    pub(super) phase: Phase,
    /// The percentage of the partitions that the new group should serve.
    pub(super) share: u32,
    /// The number of partitions that it does serve.
    pub(super) moved: u32,
    pub(super) partitions: u32,
    /// Why the rollout was reversed. Empty if it was not.
    pub(super) reason: String,
    /// Oldest first.
    pub(super) history: Vec<Change>,
    /// The nodes of both groups, as they were when the rollout ended if it has.
    pub(super) members: Vec<Member>,
    pub(super) strike_rule: Option<StrikeRule>,
    /// Why the gate's figures could not be fetched at the last poll.
    pub(super) gate_error: Option<String>,
    /// The time of the latest stored evaluation, by the leader's clock.
    pub(super) evaluated_until_ms: u64,
    /// Whether the evaluations have been fetched since the rollout ended.
    pub(super) has_final_evaluations: bool,
}

impl Record {
    pub(super) fn new(cluster: &str, number: u64) -> Record {
        Record { cluster: cluster.to_owned(), number, ..Record::default() }
    }

    /// Returns the key in the store.
    pub(super) fn key(&self) -> String {
        format!("{}/{}", self.cluster, self.number)
    }

    pub(super) fn began(&self) -> UnixSeconds {
        self.history.first().map_or(0.0, |change| change.at)
    }

    pub(super) fn ended(&self) -> Option<UnixSeconds> {
        self.history.last().filter(|_| self.phase.is_over()).map(|change| change.at)
    }

    /// Takes over what the cluster reports about its `latest` rollout, which may be a later one than this.
    pub(super) fn update(&mut self, latest: &admin::Rollout, status: &StatusReply) {
        // The cluster's history is bounded in size, and also has changes of earlier rollouts.
        let prefix = format!("rollout {} ", self.number);
        let reported = latest.history.iter().filter_map(|event| {
            let text = event.subject.strip_prefix(&prefix)?.to_owned();
            Some(Change { at: event.at_ms as f64 / 1000.0, text })
        });
        let reported: Vec<Change> = reported.collect();
        // A poll that began before a viewer's action can finish after it.
        let is_outdated = latest.number < self.number
            || reported
                .last()
                .is_some_and(|last| self.history.iter().rev().skip(1).any(|earlier| earlier == last));
        if is_outdated {
            return;
        }
        for change in reported {
            if !self.history.contains(&change) {
                self.history.push(change);
            }
        }
        if latest.number > self.number {
            self.phase = if self.phase.is_over() { self.phase } else { Phase::Unknown };
            return;
        }
        // Partitions and nodes go on changing after the end, but no longer because of this rollout.
        if matches!(self.phase, Phase::Done | Phase::RolledBack) {
            return;
        }
        let terms = latest.terms.clone().unwrap_or_default();
        self.members = Member::all_of(status);
        self.members.retain(|member| member.group == terms.from || member.group == terms.to);
        self.terms = Terms {
            from: terms.from,
            to: terms.to,
            step: terms.step,
            until: terms.until,
            every_s: terms.every_ms as f64 / 1000.0,
            stall_timeout_s: terms.patience_ms as f64 / 1000.0,
            health: terms.health,
        };
        self.phase = Phase::of(latest);
        self.share = latest.share;
        self.moved = latest.moved;
        self.partitions = latest.partitions;
        self.reason.clone_from(&latest.reason);
    }

    /// Returns a marker for the whole rollout, and one for its outcome.
    pub(super) fn markers(&self, now: UnixSeconds) -> Vec<Marker> {
        let Record { number, terms: Terms { from, to, .. }, reason, .. } = self;
        let marker = |at, until, tone: Tone, text| Marker {
            source: Source::Rollout,
            at,
            until,
            kind: if tone == Tone::Info { "Rollout" } else { "End of a rollout" },
            text,
            tone,
            link: Some(format!("/rollouts/{number}")),
        };
        let until = self.ended().unwrap_or(now);
        let whole =
            marker(self.began(), Some(until), Tone::Info, format!("Rollout {number} from {from} to {to}"));
        let outcome = if self.phase == Phase::Done {
            Some(marker(until, None, Tone::Good, format!("Rollout {number} is done")))
        } else {
            let reversal =
                self.history.iter().find(|change| !reason.is_empty() && change.text.ends_with(reason));
            reversal.map(|change| {
                marker(change.at, None, Tone::Warn, format!("Rollout {number} {}", change.text))
            })
        };
        std::iter::once(whole).chain(outcome).collect()
    }
}
