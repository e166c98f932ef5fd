//! `predis ctl cluster wait`: waits until every partition is on its intended nodes with all replicas in sync, and the
//! cluster has the voters that it should have.
//!
//! The result comes from the cluster metadata, which does not yet reflect a node that has just died or fallen silent.
//! Asynchronous replicas are never in an in-sync set. They count as in sync once they have every write from before the wait.

use super::{answer::Answer, bar::Steps, blocked, follow::Follow, session::Session, time::parse_duration};
use anyhow::anyhow;
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_client::Metrics;
use predis_proto::admin::{Node, StatusReply};
use serde_json::json;
use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

/// The arguments of `cluster wait`.
#[derive(Debug, Args)]
pub(crate) struct WaitArgs {
    /// Fail after waiting this long, such as 30s, 10m or 1h [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

/// Waits until the cluster has settled, the timeout expires or a signal arrives.
pub(crate) async fn run(session: &Session, args: &WaitArgs) -> Result<Answer, Failure> {
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let began = Instant::now();
    let status = session.status(false).await?;
    let addrs = status.up_nodes().map(|node| node.grpc_addr.clone());
    let mut follow = Follow::new(session, addrs.collect(), true);
    let mut progress = Progress::of(&status)?;
    let template = "{bar:30} {msg}";
    let mut steps = Steps::new(progress.partitions.into(), template, session.json);
    let limit = args.timeout.unwrap_or(Duration::MAX);
    let waiting = async {
        while !progress.is_settled() {
            let status = follow.poll().await?;
            progress = Progress::of(&status)?;
            if progress.remote_due > 0 {
                let waited = began.elapsed();
                progress.remote_due = count_remote_due(&status, &follow.metrics().await, waited);
            }
            steps.show(progress.in_place.into(), progress.to_string());
            if !progress.is_settled() {
                follow.change().await;
            }
        }
        Ok::<(), Failure>(())
    };
    let why = tokio::select! {
        waited = tokio::time::timeout(limit, waiting) => match waited {
            Ok(waited) => waited.map(|()| None)?,
            Err(_) => Some(format!("timed out after {limit:?}")),
        },
        signal = signals.next() => Some(signal.to_owned()),
    };
    steps.end();
    if let Some(why) = why {
        return Err(Failure::failed(anyhow!("{why}: {progress}")));
    }
    let json = json!({
        "partitions": progress.partitions, "partitions_in_place": progress.in_place,
        "copies_due": progress.copies_due, "remote_nodes_down": progress.remote_down,
    });
    let mut text = match progress.partitions {
        1 => "the partition is in place, ".to_owned(),
        count => format!("all {count} partitions are in place, "),
    };
    if progress.remote_down.is_empty() {
        text += "with every replica in sync";
    } else {
        text += &format!("but the asynchronous replicas on {} are down", progress.remote_down.join(", "));
    }
    Ok(Answer::new(text, json))
}

/// Counts the replicas on running remote nodes that may lack a write from before the wait, which began `waited` ago.
fn count_remote_due(status: &StatusReply, metrics: &BTreeMap<u64, Metrics>, waited: Duration) -> u32 {
    let current = |node: &Node| {
        let metrics = metrics.get(&node.id)?;
        metrics.sum("predis_replica_staleness_seconds").filter(|stale_s| *stale_s <= waited.as_secs_f64())?;
        Some(
            metrics.named("predis_replica_copies").find(|sample| sample.label("readable") == "yes")?.value
                as u32,
        )
    };
    let remote = status.up_nodes().filter(|node| status.is_remote(node));
    remote.map(|node| node.seats.saturating_sub(current(node).unwrap_or(0))).sum()
}

/// The progress of rebalancing.
#[derive(Clone, Debug, Default, PartialEq)]
struct Progress {
    partitions: u32,
    in_place: u32,
    copies_due: u32,
    /// The number of asynchronous replicas that are not known to have caught up.
    remote_due: u32,
    /// The names of the nodes that have asynchronous replicas, and are not waited for because they are down.
    remote_down: Vec<String>,
    /// The number of running full syncs, and the sum of their completed fractions.
    copying: (usize, f64),
    /// Descriptions of whatever blocks progress.
    obstacles: Vec<String>,
    voters_changing: bool,
}

impl Progress {
    fn of(status: &StatusReply) -> Result<Progress, Failure> {
        let in_place = status.partitions_in_place.ok_or_else(|| {
            let node = status.answered_by;
            Failure::failed(anyhow!(
                "node {node} runs an older version that does not report rebalancing progress"
            ))
        })?;
        let copying = status.partitions.iter().flat_map(|partition| &partition.copying);
        let copying = copying
            .filter(|copying| !copying.no_room)
            .fold((0, 0.0), |(count, there), copy| (count + 1, there + copy.share));
        let (partitions, copies_due) = (status.partition_count, status.copies_due);
        let waits =
            status.waits.iter().map(|wait| format!("waiting: {}", blocked::wait(status, wait).join("; ")));
        let obstacles = waits.chain(blocked::moves(status).map(|lines| lines.join("; "))).collect();
        let remote_due = count_remote_due(status, &BTreeMap::new(), Duration::ZERO);
        let absent =
            status.nodes.iter().filter(|node| status.is_remote(node) && node.is_down() && node.seats > 0);
        let remote_down = absent.map(|node| node.name.clone()).collect();
        Ok(Progress {
            partitions,
            in_place,
            copies_due,
            remote_due,
            remote_down,
            copying,
            obstacles,
            voters_changing: status.voters_changing,
        })
    }

    fn is_settled(&self) -> bool {
        self.in_place == self.partitions && self.remote_due == 0 && !self.voters_changing
    }
}

impl fmt::Display for Progress {
    /// Formats as `12 of 16 partitions in place, 4 replicas to sync, 2 syncing (31% done)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Progress {
            partitions, in_place, copies_due, remote_due, copying: (count, there), obstacles, ..
        } = self;
        write!(f, "{in_place} of {partitions} partitions in place, {copies_due} replicas to sync")?;
        if *remote_due > 0 {
            write!(f, ", {remote_due} asynchronous replicas to catch up")?;
        }
        if *count > 0 {
            write!(f, ", {count} syncing ({:.0}% done)", 100.0 * there / *count as f64)?;
        }
        if self.voters_changing {
            write!(f, ", the voters are changing")?;
        }
        obstacles.iter().try_for_each(|obstacle| write!(f, "; {obstacle}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::{Copying, Partition};

    #[test]
    fn remote_replicas_must_be_complete_and_have_the_writes_from_before_the_wait() {
        let standby = Node { id: 2, region: "us".into(), status: "up".into(), seats: 16, ..Node::default() };
        let status = StatusReply { home_region: "eu".into(), nodes: vec![standby], ..StatusReply::default() };
        for (readable, stale_s, due) in [(16, 1, 0), (10, 1, 6), (16, 3, 16)] {
            let page = format!(
                "predis_replica_copies{{readable=\"yes\"}} {readable}\npredis_replica_staleness_seconds {stale_s}"
            );
            assert_eq!(
                count_remote_due(&status, &[(2, Metrics::parse(&page))].into(), Duration::from_secs(2)),
                due
            );
        }
        assert_eq!(count_remote_due(&status, &BTreeMap::new(), Duration::MAX), 16, "the node does not reply");
    }

    #[test]
    fn a_cluster_says_how_far_it_is() {
        let copying = |share| Partition {
            copying: vec![Copying { node_id: 3, share, no_room: false }],
            ..Partition::default()
        };
        let mut status = StatusReply {
            partition_count: 16,
            partitions_in_place: Some(12),
            copies_due: 4,
            partitions: vec![copying(0.5), Partition::default(), copying(0.25)],
            ..StatusReply::default()
        };
        let progress = Progress::of(&status).unwrap();
        let words = "12 of 16 partitions in place, 4 replicas to sync, 2 syncing (38% done)";
        assert_eq!((progress.to_string().as_str(), progress.is_settled()), (words, false));
        status.partitions_in_place = Some(16);
        assert!(Progress::of(&status).unwrap().is_settled());
        status.voters_changing = true;
        assert!(!Progress::of(&status).unwrap().is_settled());
        status.partitions_in_place = None;
        assert!(Progress::of(&status).unwrap_err().to_string().contains("older version"));
    }
}
