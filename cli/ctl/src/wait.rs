//! `predis ctl cluster wait`: until every partition is where it should be, with all its copies in sync.
//!
//! What is agreed on says so; a node that has just died is missed after a second.

use super::{answer::Answer, bar::Steps, blocked, follow::Follow, session::Session, time::parse_duration};
use anyhow::anyhow;
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_proto::admin::StatusReply;
use serde_json::json;
use std::{fmt, time::Duration};

/// How long to wait.
#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Fail when it takes longer, as 30s, 10m or 1h [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

/// Waits.
pub(super) async fn run(session: &Session, args: &WaitArgs) -> Result<Answer, Failure> {
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let status = session.status(false).await?;
    let addrs = status.nodes.iter().filter(|node| node.status == "up").map(|node| node.grpc_addr.clone());
    let mut follow = Follow::new(session, addrs.collect(), true);
    let mut standing = Standing::of(&status)?;
    let template = "{bar:30} {msg}";
    let mut steps = Steps::new(standing.partitions.into(), template, session.json);
    let limit = args.timeout.unwrap_or(Duration::MAX);
    let waiting = async {
        while !standing.is_settled() {
            standing = Standing::of(&follow.look().await?)?;
            steps.show(standing.in_place.into(), standing.to_string());
            if !standing.is_settled() {
                follow.change().await;
            }
        }
        Ok::<(), Failure>(())
    };
    let why = tokio::select! {
        waited = tokio::time::timeout(limit, waiting) => match waited {
            Ok(waited) => waited.map(|()| None)?,
            Err(_) => Some(format!("not within {limit:?}")),
        },
        signal = signals.next() => Some(signal.to_owned()),
    };
    steps.end();
    if let Some(why) = why {
        return Err(Failure::failed(anyhow!("{why}: {standing}")));
    }
    let json = json!({
        "partitions": standing.partitions, "partitions_in_place": standing.in_place,
        "copies_due": standing.copies_due,
    });
    let text = format!("all {} partitions are in place, with every copy in sync", standing.partitions);
    Ok(Answer::new(text, json))
}

/// How far a cluster is.
#[derive(Clone, Debug, Default, PartialEq)]
struct Standing {
    partitions: u32,
    in_place: u32,
    copies_due: u32,
    /// How many copies are being made, and how many that comes to by what there is of them.
    copying: (usize, f64),
    /// What is in the way.
    obstacles: Vec<String>,
}

impl Standing {
    fn of(status: &StatusReply) -> Result<Standing, Failure> {
        let in_place = status.partitions_in_place.ok_or_else(|| {
            let node = status.answered_by;
            Failure::failed(anyhow!(
                "node {node} does not say where partitions should be: it is of an older version"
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
        Ok(Standing { partitions, in_place, copies_due, copying, obstacles })
    }

    fn is_settled(&self) -> bool {
        self.in_place == self.partitions
    }
}

impl fmt::Display for Standing {
    /// As `12 of 16 partitions in place, 4 copies to go, 2 of them being made (31% there)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Standing { partitions, in_place, copies_due, copying: (count, there), obstacles } = self;
        write!(f, "{in_place} of {partitions} partitions in place, {copies_due} copies to go")?;
        if *count > 0 {
            write!(f, ", {count} being made ({:.0}% there)", 100.0 * there / *count as f64)?;
        }
        obstacles.iter().try_for_each(|obstacle| write!(f, "; {obstacle}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::{Copying, Partition};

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
        let standing = Standing::of(&status).unwrap();
        let words = "12 of 16 partitions in place, 4 copies to go, 2 being made (38% there)";
        assert_eq!((standing.to_string().as_str(), standing.is_settled()), (words, false));
        status.partitions_in_place = Some(16);
        assert!(Standing::of(&status).unwrap().is_settled());
        status.partitions_in_place = None;
        assert!(Standing::of(&status).unwrap_err().to_string().contains("older version"));
    }
}
