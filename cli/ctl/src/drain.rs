//! `predis ctl cluster drain` and `leave`: sets the node's mode, then waits until its partitions have moved.
//!
//! ```text
//! SetMode -> Status, after each metadata change (Watch) or each second -> no replicas left | no longer a member
//! ```
//! The cluster does the work, so the drain continues if this command is interrupted.

use super::{
    answer::Answer, bar::bar, blocked, cluster::set_mode, follow::Follow, session::Session,
    time::parse_duration,
};
use anyhow::anyhow;
use clap::Args;
use indicatif::ProgressBar;
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_proto::admin::{Mode, Node, StatusReply};
use serde_json::json;
use std::time::{Duration, Instant};

/// The command fails when every remaining move has lacked memory for this long. Moves that finish may free memory first.
const BLOCKED_LIMIT: Duration = Duration::from_secs(3);

/// The arguments of `drain` and `leave`.
#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// The node's name or ID.
    node: String,
    /// Proceed even if fewer active nodes than the replication factor would remain.
    #[arg(long)]
    force: bool,
    /// Return at once instead of waiting for the partitions to move.
    #[arg(long)]
    no_wait: bool,
    /// Fail after waiting this long, such as 30s, 10m or 1h. The partitions keep moving [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "no_wait")]
    timeout: Option<Duration>,
}

/// Puts a node into `mode`, which is `Draining` or `Leaving`, and waits for the result.
pub(crate) async fn run(session: &Session, args: &DrainArgs, mode: Mode) -> Result<Answer, Failure> {
    let (node, status) = session.node(&args.node).await?;
    // Handle Ctrl-C from here on, so that the command can report that the drain continues.
    let mut signals = Signals::install().map_err(Failure::failed)?;
    set_mode(session, node.id, mode, args.force).await?;
    if args.no_wait {
        let json = json!({ "node": node.id, "name": node.name, "mode": mode.as_str() });
        return Ok(Answer::new(format!("node {} {} is {mode}", node.id, node.name), json));
    }
    let mut draining = Draining::new(session, &node, mode, &status);
    let limit = args.timeout.unwrap_or(Duration::MAX);
    tokio::select! {
        done = tokio::time::timeout(limit, draining.until_done()) => match done {
            Ok(done) => done?,
            Err(_) => return Err(draining.unfinished(&format!("timed out after {limit:?}"))),
        },
        signal = signals.next() => return Err(draining.unfinished(signal)),
    }
    draining.bar.finish_and_clear();
    let is_member = mode == Mode::Draining;
    let json = json!({
        "node": node.id, "name": node.name, "mode": mode.as_str(), "primaries": 0, "seats": 0, "member": is_member,
    });
    let text = if is_member { "is drained: it has no partitions" } else { "has left the cluster" };
    Ok(Answer::new(format!("node {} {} {text}", node.id, node.name), json))
}

struct Draining<'a> {
    follow: Follow<'a>,
    node: Node,
    mode: Mode,
    left: u32,
    bar: ProgressBar,
}

impl<'a> Draining<'a> {
    fn new(session: &'a Session, node: &Node, mode: Mode, status: &StatusReply) -> Draining<'a> {
        // The contacted node may be the one that leaves, so keep the other nodes' addresses.
        let others = status.up_nodes().filter(|other| other.id != node.id);
        let addrs = others.map(|other| other.grpc_addr.clone()).collect();
        let template = "{prefix} {bar:30} {pos}/{len} replicas moved, {msg}";
        let bar = bar(u64::from(node.seats), template, format!("node {} {}", node.id, node.name));
        Draining {
            follow: Follow::new(session, addrs, true),
            node: node.clone(),
            mode,
            left: node.seats,
            bar,
        }
    }

    /// Polls the cluster until the node is drained or has left.
    async fn until_done(&mut self) -> Result<(), Failure> {
        let mut progressed = Instant::now();
        loop {
            let looked = self.follow.poll().await;
            let status = looked.map_err(|failure| {
                failure.map_message(|words| format!("{words}; node {} is still {}", self.node.id, self.mode))
            })?;
            let Some(node) = status.nodes.iter().find(|node| node.id == self.node.id) else { return Ok(()) };
            if node.mode() != self.mode {
                let words = format!("cancelled: node {} is now {}", node.id, node.mode);
                return Err(Failure::failed(anyhow!(words)));
            }
            let is_syncing = status
                .partitions
                .iter()
                .flat_map(|partition| &partition.copying)
                .any(|copying| !copying.no_room);
            let has_shrunk = std::mem::replace(&mut self.left, node.seats) != node.seats;
            match blocked::moves(&status).filter(|_| !is_syncing && !has_shrunk && node.seats > 0) {
                Some([what, remedy]) if progressed.elapsed() >= BLOCKED_LIMIT => {
                    return Err(self
                        .unfinished(&what)
                        .map_message(|words| format!("{words}; to continue, {remedy}")));
                }
                Some(_) => {}
                None => progressed = Instant::now(),
            }
            self.bar.set_length(self.bar.length().unwrap_or(0).max(u64::from(node.seats)));
            self.bar.set_position(self.bar.length().unwrap_or(0) - u64::from(node.seats));
            self.bar.set_message(format!("still the primary of {} partitions", node.primaries));
            if self.mode == Mode::Draining && node.seats == 0 {
                return Ok(());
            }
            self.follow.change().await;
        }
    }

    /// Returns the error for when the command stops waiting before the drain is complete.
    fn unfinished(&self, why: &str) -> Failure {
        self.bar.abandon();
        let Node { id, name, .. } = &self.node;
        let replicas =
            if self.left == 1 { "1 replica".to_owned() } else { format!("{} replicas", self.left) };
        Failure::failed(anyhow!(
            "{why}: node {id} {name} still has {replicas} and is still {}; cancel with \
             `predis ctl cluster activate {name}`",
            self.mode,
        ))
    }
}
