//! Whether the cluster is healthy, and why not.

use crate::{
    incident::{Cause, IncidentSummary},
    markers::Tone,
    series::{Metric, UnixSeconds},
    snapshot::Snapshot,
    watch::Poll,
    web::{Console, access::Viewer},
};
use axum::{Json, extract::State};
use predis_proto::admin::{Mode, Node, StatusReply, WaitReason};
use predis_types::lock;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Health {
    Healthy,
    /// Every key can be reached, but something needs attention.
    Degraded,
    /// Some keys cannot be reached.
    Unavailable,
    /// No node could be queried.
    Unknown,
}

/// Something about the cluster that an operator should know.
#[derive(Debug, PartialEq, Serialize)]
struct Finding {
    tone: Tone,
    text: String,
    link: Option<String>,
}

#[derive(Serialize)]
pub(super) struct SummaryView {
    cluster: String,
    /// The name that `predis ops` was given for the cluster.
    cluster_name: Option<String>,
    /// When the cluster last replied.
    at: Option<UnixSeconds>,
    health: Health,
    findings: Vec<Finding>,
    open_incidents: usize,
    poll_error: Option<String>,
    storage_error: Option<String>,
    nodes: usize,
    nodes_up: usize,
    partitions: u32,
    partitions_served: u32,
    replication_factor: u32,
    has_device: bool,
    /// The latest values of the cluster-wide series.
    signals: BTreeMap<String, f64>,
}

/// `GET /api/summary`
pub(super) async fn summary(State(console): State<Console>, _: Viewer) -> Json<SummaryView> {
    let poll = console.ops.latest();
    let status = &poll.snapshot.status;
    let incidents = lock(&console.ops.incidents).open_summaries();
    let (health, findings) = assess(&poll, &incidents);
    let signals =
        poll.signals.iter().filter(|(id, _)| id.subject.is_empty() || id.metric == Metric::ShadowHitRatio);
    Json(SummaryView {
        cluster: status.cluster.clone(),
        cluster_name: console.ops.cluster.name.clone(),
        at: Some(poll.snapshot.at).filter(|at| *at > 0.0),
        health,
        findings,
        open_incidents: incidents.len(),
        poll_error: poll.error.clone(),
        storage_error: console.ops.store.error(),
        nodes: status.nodes.len(),
        nodes_up: live_nodes(&poll.snapshot).count(),
        partitions: status.partition_count,
        partitions_served: status.partitions_served,
        replication_factor: status.copies,
        has_device: poll.snapshot.sum("predis_device_capacity_bytes").is_some(),
        signals: signals.map(|(id, sample)| (id.to_string(), sample.value)).collect(),
    })
}

/// Returns the cluster's health and the reasons for it, the most serious first.
fn assess(poll: &Poll, incidents: &[IncidentSummary]) -> (Health, Vec<Finding>) {
    let status = &poll.snapshot.status;
    let mut findings: Vec<Finding> =
        incidents.iter().map(|incident| incident_finding(poll, incident)).collect();
    if poll.error.is_some() || poll.snapshot.at == 0.0 {
        return (Health::Unknown, findings);
    }

    let unserved = status.partition_count.saturating_sub(status.partitions_served);
    let outage = if !poll.snapshot.has_lease() {
        Some(
            "No node that replies is in touch with a majority of the Raft voters, so none serves requests."
                .to_owned(),
        )
    } else {
        (unserved > 0)
            .then(|| format!("{unserved} of {} partitions have no primary.", status.partition_count))
    };
    let is_unavailable = outage.is_some();
    findings
        .splice(0..0, outage.map(|text| Finding { tone: Tone::Bad, text, link: Some("/nodes".to_owned()) }));
    findings.extend(recovery_findings(&poll.snapshot));
    findings.extend(critical_regions_finding(status));
    findings.extend(node_findings(status, incidents));
    findings.extend(replica_finding(status));
    findings.extend(blocked_finding(&poll.snapshot));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.tone));

    let health = if is_unavailable {
        Health::Unavailable
    } else if findings.iter().any(|finding| finding.tone >= Tone::Warn) {
        Health::Degraded
    } else {
        Health::Healthy
    };
    (health, findings)
}

/// Returns the nodes that are up. Without a majority nobody can mark a node as down, so then they must also have replied.
fn live_nodes(snapshot: &Snapshot) -> impl Iterator<Item = &Node> {
    let has_lease = snapshot.has_lease();
    snapshot.status.up_nodes().filter(move |node| has_lease || snapshot.metrics.contains_key(&node.id))
}

/// Describes an open incident. That of a node stays open for some polls after its return, when its summary is no longer true.
fn incident_finding(poll: &Poll, incident: &IncidentSummary) -> Finding {
    let has_returned = incident.cause == Cause::NodeDown
        && poll.error.is_none()
        && live_nodes(&poll.snapshot).any(|node| node.name == incident.subject);
    let (tone, text) = if has_returned {
        (
            Tone::Warn,
            format!("{} is up again. Its incident ends when the cluster has recovered.", incident.subject),
        )
    } else {
        (Tone::Bad, incident.summary.clone())
    };
    Finding { tone, text, link: Some(format!("/incidents/{}", incident.id)) }
}

/// Says how to continue in another region when the home region is gone.
fn recovery_findings(snapshot: &Snapshot) -> Vec<Finding> {
    let status = &snapshot.status;
    let waits = status.waits.iter().filter(|wait| wait.reason() == WaitReason::Recovery);
    let mut texts: BTreeSet<String> = waits
        .map(|wait| {
            format!("Partitions have only asynchronous replicas left: {}.", status.recovery_advice(wait))
        })
        .collect();
    let mut at_home = status.nodes.iter().filter(|node| !status.is_remote(node));
    let is_home_silent =
        !status.home_region.is_empty() && at_home.all(|node| !snapshot.metrics.contains_key(&node.id));
    if is_home_silent && !snapshot.has_lease() {
        texts.insert(format!(
            "If the home region {} is gone for good, run `predis ctl cluster recover-majority` and then \
             `predis ctl cluster recover`.",
            status.home_region
        ));
    }
    texts.into_iter().map(|text| Finding { tone: Tone::Bad, text, link: Some("/nodes".to_owned()) }).collect()
}

/// Names the regions without which a cluster in several regions would have no Raft majority.
fn critical_regions_finding(status: &StatusReply) -> Option<Finding> {
    let regions = status.regions();
    let critical: Vec<&str> =
        regions.iter().filter(|region| region.is_critical).map(|region| region.name).collect();
    (regions.len() > 1 && !critical.is_empty()).then(|| Finding {
        tone: Tone::Info,
        text: format!(
            "The loss of region {} would stop the cluster, because no majority of the Raft voters would be left.",
            critical.join(" or ")
        ),
        link: Some("/nodes".to_owned()),
    })
}

/// Describes the nodes that are down or draining, unless an incident names them already.
fn node_findings(status: &StatusReply, incidents: &[IncidentSummary]) -> Vec<Finding> {
    let unreported =
        status.nodes.iter().filter(|node| incidents.iter().all(|incident| incident.subject != node.name));
    unreported
        .filter_map(|node| {
            let (tone, state) = match node.mode() {
                _ if node.is_down() && node.incarnation == 0 => (Tone::Info, "is joining"),
                _ if node.is_down() && node.last_clean_stop == Some(node.incarnation) => {
                    (Tone::Warn, "has been stopped")
                }
                _ if node.is_down() => (Tone::Warn, "is down"),
                Mode::Draining if node.seats == 0 => (Tone::Info, "is drained, and holds no keys"),
                Mode::Draining => (Tone::Info, "is draining"),
                Mode::Leaving => (Tone::Info, "is leaving"),
                _ => return None,
            };
            Some(Finding {
                tone,
                text: format!("{} {state}.", node.name),
                link: Some(format!("/nodes/{}", node.name)),
            })
        })
        .collect()
}

/// Describes the partitions that have fewer in-sync replicas than they could, or that are moving.
fn replica_finding(status: &StatusReply) -> Option<Finding> {
    let served = status.partitions.iter().filter(|partition| partition.primary != 0);
    let pending = served.filter(|partition| status.pending_replicas(partition) > 0);
    let short = pending.clone().filter(|partition| partition.in_sync.len() < status.copies as usize).count();
    let moving = pending.count();
    let count = status.partition_count;
    let (tone, text) = match (short, moving) {
        (0, 0) => return None,
        (0, _) => (Tone::Info, format!("{moving} of {count} partitions are moving to other nodes.")),
        _ => (Tone::Warn, format!("{short} of {count} partitions have a replica that is not in sync yet.")),
    };
    Some(Finding { tone, text, link: Some("/nodes".to_owned()) })
}

/// Describes the partitions that cannot get a new replica for lack of memory, as in the drain of a full cache.
fn blocked_finding(snapshot: &Snapshot) -> Option<Finding> {
    let blocked = &snapshot.blocked_moves;
    let full_nodes =
        snapshot.status.nodes.iter().filter(|node| blocked.iter().any(|ids| ids.contains(&node.id)));
    let names: Vec<&str> = full_nodes.map(|node| node.name.as_str()).collect();
    let text = format!(
        "{} of {} partitions cannot move, because there is not enough free memory on {}. Add memory or a node, or allow \
         eviction with `predis ctl config set evict-for-moves yes`.",
        blocked.len(),
        snapshot.status.partition_count,
        names.join(", ")
    );
    (!blocked.is_empty()).then(|| Finding { tone: Tone::Warn, text, link: Some("/nodes".to_owned()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::{NodeMetrics, Partition, Wait};

    /// Assesses a healthy cluster of two nodes and one partition after `change` has been applied to it.
    fn assess_after(change: impl FnOnce(&mut Snapshot)) -> (Health, Vec<String>) {
        let node = |id| Node {
            id,
            name: format!("node-{id}"),
            status: "up".into(),
            incarnation: 1,
            seats: 1,
            ..Node::default()
        };
        let status = StatusReply {
            answered_by: 1,
            copies: 2,
            partition_count: 1,
            partitions_served: 1,
            nodes: vec![node(1), node(2)],
            partitions: vec![Partition {
                primary: 1,
                replicas: vec![1, 2],
                in_sync: vec![1, 2],
                ..Partition::default()
            }],
            ..StatusReply::default()
        };
        let mut snapshot = Snapshot { at: 1.0, status, ..Snapshot::default() };
        snapshot.add_metrics(&NodeMetrics { node_id: 1, page: "predis_lease_valid 1".into(), took_us: 0 });
        change(&mut snapshot);
        let (health, findings) = assess(&Poll { snapshot: snapshot.into(), ..Poll::default() }, &[]);
        (health, findings.into_iter().map(|finding| finding.text).collect())
    }

    #[test]
    fn planned_changes_are_reported_and_leave_the_cluster_healthy() {
        assert_eq!(assess_after(|_| {}), (Health::Healthy, vec![]));
        let (health, findings) = assess_after(|snapshot| {
            snapshot.status.nodes[1].mode = "draining".into();
            snapshot.status.partitions[0].replicas.push(3);
        });
        assert_eq!(health, Health::Healthy);
        assert_eq!(findings, ["node-2 is draining.", "1 of 1 partitions are moving to other nodes."]);
    }

    #[test]
    fn lost_redundancy_degrades_the_cluster() {
        let (health, findings) = assess_after(|snapshot| {
            snapshot.status.nodes[1].status = "down".into();
            snapshot.status.partitions[0].in_sync.pop();
        });
        assert_eq!(health, Health::Degraded);
        assert_eq!(
            findings,
            ["node-2 is down.", "1 of 1 partitions have a replica that is not in sync yet."]
        );
    }

    #[test]
    fn a_move_that_lacks_memory_is_explained() {
        let (health, findings) = assess_after(|snapshot| snapshot.blocked_moves.push(vec![2]));
        assert_eq!(health, Health::Degraded);
        assert!(findings[0].contains("not enough free memory on node-2. Add memory"), "{findings:?}");
    }

    fn spread_over_regions(snapshot: &mut Snapshot) {
        let status = &mut snapshot.status;
        status.home_region = "eu".into();
        status.nodes[0].region = "us".into();
        status.nodes[1].region = "eu".into();
        status.nodes[1].role = "leader".into();
        status.partitions[0] =
            Partition { primary: 2, replicas: vec![2, 1], in_sync: vec![2], ..Partition::default() };
    }

    #[test]
    fn an_asynchronous_replica_is_healthy_and_a_critical_region_is_named() {
        let (health, findings) = assess_after(spread_over_regions);
        assert_eq!((health, findings.len()), (Health::Healthy, 1));
        assert!(findings[0].starts_with("The loss of region eu would stop the cluster"), "{findings:?}");
    }

    #[test]
    fn the_loss_of_the_home_region_comes_with_the_command_that_recovers() {
        let (_, findings) = assess_after(|snapshot| {
            spread_over_regions(snapshot);
            snapshot.status.nodes[1].status = "down".into();
            snapshot.status.partitions[0].in_sync.clear();
            snapshot.status.waits.push(Wait { reason: "recovery".into(), nodes: vec![1], ..Wait::default() });
        });
        assert!(findings[0].contains("`predis ctl cluster recover us --lost node-2`"), "{findings:?}");
    }

    #[test]
    fn keys_that_cannot_be_reached_make_the_cluster_unavailable() {
        assert_eq!(assess_after(|snapshot| snapshot.status.partitions_served = 0).0, Health::Unavailable);
        assert_eq!(assess_after(|snapshot| snapshot.metrics.clear()).0, Health::Unavailable);
    }

    #[test]
    fn a_cluster_that_has_not_replied_is_not_called_healthy() {
        assert_eq!(assess(&Poll::default(), &[]).0, Health::Unknown);
    }
}
