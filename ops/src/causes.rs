//! Why something is wrong: what a snapshot says outright, and what probably lies behind an anomaly.

use crate::{history::History, signals::parts, snapshot::Snapshot};
use predis_proto::admin::{ModelStatus, RolloutPhase};
use serde::{Deserialize, Serialize};
use std::fmt;

/// An event explains what begins within so many seconds.
const RECENT: f64 = 30.0;

/// Of an incident. An earlier one explains more: see [`probable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    Unreachable,
    NoMajority,
    DataLost,
    NodeDown,
    Certificate,
    Rollout,
    SlowNode,
    Flush,
    Deletes,
    MemoryFull,
    MassExpiry,
    AuthFailures,
    Quota,
    ConnectionFlood,
    ClientErrors,
    HotKey,
    TenantBurst,
    Model,
    Move,
    SlowCommands,
    NewKeys,
    TrafficDrop,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A cause, and the node or tenant that it is about, if any.
pub(crate) type Reason = (Cause, String);

/// What needs no statistics, with words.
pub(crate) fn facts(now: &Snapshot, before: &Snapshot) -> Vec<(Reason, String)> {
    let lost_before = if before.at > 0.0 { before.status.partitions_lost } else { u64::MAX };
    let (status, mut facts) = (&now.status, Vec::new());
    let mut say = |cause, subject: &str, words: String| facts.push(((cause, subject.to_owned()), words));
    if !now.has_lease() {
        say(
            Cause::NoMajority,
            "",
            format!(
                "{} of {} nodes respond, and none of the queried nodes holds a valid lease to serve requests",
                now.metrics.len(),
                status.nodes.len()
            ),
        );
    }
    if status.partitions_lost > lost_before {
        say(
            Cause::DataLost,
            "",
            format!(
                "{} partitions lost their data and restarted empty",
                status.partitions_lost - lost_before
            ),
        );
    }
    for node in &status.nodes {
        let expires = now
            .metrics
            .get(&node.id)
            .and_then(|node| node.sum("predis_tls_certificate_expires_timestamp_seconds"));
        if node.is_down() && node.incarnation > 0 {
            say(
                Cause::NodeDown,
                &node.name,
                format!(
                    "{} is down: its lease expired, and its partitions fail over to other nodes",
                    node.name
                ),
            );
        } else if before
            .status
            .nodes
            .iter()
            .any(|then| then.id == node.id && (1..node.incarnation).contains(&then.incarnation))
        {
            say(Cause::NodeDown, &node.name, format!("{} has restarted", node.name));
        } else if let Some(days) = expires.map(|at| (at - now.at) / 86_400.0).filter(|days| *days < 14.0) {
            say(
                Cause::Certificate,
                &node.name,
                format!("the node's TLS certificate expires in {days:.0} days"),
            );
        }
    }
    if let Some(last) = &now.rollout
        && !last.reason.is_empty()
        && (last.is_stuck
            || last.history.last().is_some_and(|event| now.at - event.at_ms as f64 / 1e3 < RECENT))
    {
        say(Cause::Rollout, "", format!("rollout {} is rolling back: {}", last.number, last.reason));
    }
    facts
}

/// The cause of an anomaly of a series, by the others that are `odd`, the incidents that began lately, and the cluster's events.
pub(crate) fn probable(
    series: &str,
    odd: &[&str],
    fresh: &[Reason],
    now: &Snapshot,
    history: &History,
) -> Reason {
    use Cause::*;
    let of = |kind: &str| {
        [series]
            .iter()
            .chain(odd)
            .map(|series| parts(series))
            .find(|(odd, _)| *odd == kind)
            .map(|(_, subject)| subject.to_owned())
    };
    let by = |kind: &str, cause| of(kind).map(|subject| (cause, subject));
    let when = |holds: bool, cause| holds.then(|| (cause, String::new()));
    let full = || {
        by("tenant_evictions", MemoryFull).or_else(|| of("oom_errors").map(|_| (MemoryFull, fullest(now))))
    };
    let gone = || of("keys").map(|_| why_keys_went(now, history)).or_else(full);
    let burst = || by("hottest_key_share", HotKey).or(by("tenant_reads", TenantBurst));
    let refused = || by("auth_failures", AuthFailures).or(by("quota_refusals", Quota));
    let rollout = when(
        now.rollout.as_ref().is_some_and(|last| last.moved > 0 && last.phase() == RolloutPhase::Running),
        Rollout,
    );
    let moving =
        when(now.status.partitions_in_place.is_some_and(|count| count < now.status.partition_count), Move);
    let swapped = now.models.iter().find(|model| {
        model.status() == ModelStatus::Production
            && lately(history, "hits_beyond_lru") < 0.0
            && now.at - model.changed_at_ms as f64 / 1e3 < 20.0 * RECENT
    });
    let outage = fresh.iter().filter(|(cause, _)| *cause <= NodeDown || *cause == Rollout).min().cloned();
    let (cause, otherwise) = match parts(series).0 {
        "auth_failures" => (None, AuthFailures),
        "quota_refusals" => (None, Quota),
        "connections" => (outage, ConnectionFlood),
        "answer_ms" => (rollout.or(by("answer_ms", SlowNode)), SlowNode),
        "tenant_evictions" | "oom_errors" => (outage.or(rollout).or_else(full), MemoryFull),
        "errors" if 2.0 * lately(history, "cluster_errors") > lately(history, "errors") => {
            (outage.or(rollout).or(by("answer_ms", SlowNode)).or(moving), NoMajority)
        }
        "errors" => {
            (refused().or(outage).or(rollout).or_else(full).or(by("answer_ms", SlowNode)), ClientErrors)
        }
        "latency_us" => (
            outage.or(rollout).or(by("answer_ms", SlowNode)).or_else(burst).or_else(full).or(moving),
            SlowCommands,
        ),
        "keys" => (outage.or(rollout).or_else(gone), Deletes),
        "hit_ratio" => (
            outage
                .or(rollout)
                .or_else(gone)
                .or_else(burst)
                .or(swapped.map(|model| (Model, model.tenant.clone()))),
            NewKeys,
        ),
        "calls" => (
            outage.or(by("answer_ms", SlowNode)).or_else(refused).or(by("latency_us", SlowCommands)),
            TrafficDrop,
        ),
        _ => (burst(), TenantBurst),
    };
    cause.unwrap_or((otherwise, String::new()))
}

/// The sum of the last looks.
fn lately(history: &History, series: &str) -> f64 {
    history.points(series, false).iter().rev().take(8).map(|(_, value)| value).sum()
}

fn why_keys_went(now: &Snapshot, history: &History) -> Reason {
    match ["flushes", "evictions", "expirations"].map(|series| lately(history, series)) {
        [flushes, ..] if flushes > 0.0 => (Cause::Flush, String::new()),
        [_, evicted, expired] if evicted.max(expired) < 50.0 => (Cause::Deletes, String::new()),
        [_, evicted, expired] if evicted > expired => (Cause::MemoryFull, fullest(now)),
        _ => (Cause::MassExpiry, String::new()),
    }
}

/// The tenant that has used most of its budget on some node.
fn fullest(now: &Snapshot) -> String {
    let shares = now.metrics.values().flat_map(|node| {
        node.named("predis_memory_limit_bytes").filter_map(|limit| {
            Some((
                node.named("predis_memory_used_bytes").find(|used| used.labels == limit.labels)?.value
                    / limit.value,
                limit.label("tenant"),
            ))
        })
    });
    shares.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, tenant)| tenant.to_owned()).unwrap_or_default()
}
