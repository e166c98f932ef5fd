//! The problems that a snapshot shows directly, without statistics.

use super::{
    cause::{Cause, Diagnosis},
    planned::{PlannedChanges, Presence, RESTART_GRACE_S},
};
use crate::snapshot::Snapshot;
use predis_proto::admin::{Node, RolloutPhase};
use std::collections::BTreeSet;

/// A certificate opens an incident when it has fewer days left.
pub(super) const CERTIFICATE_WARNING_DAYS: f64 = 14.0;

/// A rollback can finish between two polls, so it counts for this long after its last change.
const RECENT_ROLLBACK_S: f64 = 30.0;

/// The reason that a node records when a rollback was ordered, and not caused by the health gate.
const ORDERED_ROLLBACK: &str = "requested by an operator";

pub(super) struct Fact {
    pub(super) diagnosis: Diagnosis,
    pub(super) evidence: String,
    /// Whether the fact is harmless by itself, and only keeps an incident open that has been opened for another reason.
    pub(super) only_prolongs: bool,
}

impl Fact {
    pub(super) fn new(diagnosis: Diagnosis, evidence: String) -> Fact {
        Fact { diagnosis, evidence, only_prolongs: false }
    }
}

/// Returns the facts of a successful poll. `planned` has already observed it.
pub(super) fn of(now: &Snapshot, previous: &Snapshot, planned: &PlannedChanges) -> Vec<Fact> {
    let mut facts = Vec::new();
    facts.extend(no_majority(now));
    facts.extend(data_lost(now, previous));
    for node in &now.status.nodes {
        facts.extend(node_down(now, node, planned.presence(node)));
        facts.extend(disk_failing(node));
        facts.extend(certificate(now, node));
    }
    facts.extend(rollback(now));
    facts.extend(sync_evictions(now, previous));
    facts
}

fn no_majority(now: &Snapshot) -> Option<Fact> {
    (!now.has_lease()).then(|| {
        let evidence = format!(
            "{} of {} nodes respond, and none of the queried nodes holds a valid lease to serve requests",
            now.metrics.len(),
            now.status.nodes.len()
        );
        Fact::new(Cause::NoMajority.of_cluster(), evidence)
    })
}

fn data_lost(now: &Snapshot, previous: &Snapshot) -> Option<Fact> {
    let lost = now.status.partitions_lost.saturating_sub(previous.status.partitions_lost);
    // The count covers the life of the cluster, so the first poll says nothing about the present.
    (lost > 0 && previous.at > 0.0).then(|| {
        Fact::new(
            Cause::DataLost.of_cluster(),
            format!("{lost} partitions restarted empty or from out-of-date data"),
        )
    })
}

fn node_down(now: &Snapshot, node: &Node, presence: Presence) -> Option<Fact> {
    let name = &node.name;
    let fact = |evidence| Fact::new(Cause::NodeDown.of(name), evidence);
    match presence {
        Presence::Normal | Presence::Returned => None,
        Presence::Failed => Some(fact(format!(
            "{name} is down: its lease expired, and its partitions fail over to other nodes"
        ))),
        Presence::RestartedAfterFailure => Some(fact(format!("{name} has restarted"))),
        Presence::Stopped { .. } => Some(Fact {
            only_prolongs: presence.is_within_grace(now.at),
            ..fact(format!("{name} is down: it was stopped, and has not returned within {RESTART_GRACE_S} s"))
        }),
    }
}

fn disk_failing(node: &Node) -> Option<Fact> {
    (node.disk_failing && !node.is_down()).then(|| {
        Fact::new(Cause::DiskFailing.of(&node.name), format!("{} cannot write to its disk", node.name))
    })
}

fn sync_evictions(now: &Snapshot, previous: &Snapshot) -> Vec<Fact> {
    const SYNCS: &str = "predis_evicting_syncs_total";
    let mut tenants = BTreeSet::new();
    for (node, metrics) in &now.metrics {
        // The counts cover the life of a process, so a node's first poll says nothing about the present.
        let Some(before) = previous.metrics.get(node) else { continue };
        for sample in metrics.named(SYNCS).filter(|sample| sample.value > 0.0) {
            let earlier = before.named(SYNCS).find(|earlier| earlier.labels == sample.labels);
            if earlier.is_some_and(|earlier| earlier.value < sample.value) {
                tenants.insert(sample.label("tenant"));
            }
        }
    }
    let fact = |tenant| {
        let evidence = format!("keys of tenant {tenant} are evicted to make room for new replicas");
        Fact::new(Cause::SyncEviction.of(tenant), evidence)
    };
    tenants.into_iter().map(fact).collect()
}

fn certificate(now: &Snapshot, node: &Node) -> Option<Fact> {
    let expires_at = now.node_sum(node.id, "predis_tls_certificate_expires_timestamp_seconds")?;
    let days = (expires_at - now.at) / 86_400.0;
    let evidence = if days < 0.0 {
        "the node's TLS certificate has expired".to_owned()
    } else {
        format!("the node's TLS certificate expires in {days:.0} days")
    };
    (days < CERTIFICATE_WARNING_DAYS).then(|| Fact::new(Cause::Certificate.of(&node.name), evidence))
}

fn rollback(now: &Snapshot) -> Option<Fact> {
    let rollout = now.rollout.as_ref().filter(|rollout| !rollout.reason.is_empty())?;
    let is_recent =
        rollout.history.last().is_some_and(|event| now.at - event.at_ms as f64 / 1e3 < RECENT_ROLLBACK_S);
    let evidence = format!("rollout {} is rolling back: {}", rollout.number, rollout.reason);
    (rollout.phase() == RolloutPhase::Returning || is_recent).then(|| Fact {
        only_prolongs: rollout.reason == ORDERED_ROLLBACK && !rollout.is_stuck,
        ..Fact::new(Cause::Rollout.of_cluster(), evidence)
    })
}
