//! `predis ctl cluster drain` and `leave`: asked for, and followed until nothing is left.
//!
//! ```text
//! SetMode -> Status, again after each agreed change (Watch) or a moment -> no seats left | not a member any more
//! ```
//! Following changes nothing: whoever stops following leaves the draining going.

use super::{
    answer::Answer, bar::bar, blocked, cluster::set_mode, follow::Follow, session::Session,
    time::parse_duration,
};
use anyhow::anyhow;
use clap::Args;
use indicatif::ProgressBar;
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_proto::admin::{Node, StatusReply};
use serde_json::json;
use std::time::{Duration, Instant};

/// A drain is given up when only moves that do not fit have been left for this long. Others may free memory as they finish.
const BLOCKED_LIMIT: Duration = Duration::from_secs(3);

/// Whom, and how long to follow.
#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// A member's name or id.
    node: String,
    /// Do it although partitions will have fewer copies than the cluster was founded for.
    #[arg(long)]
    force: bool,
    /// Only ask for it.
    #[arg(long)]
    no_wait: bool,
    /// Fail when it takes longer, as 30s, 10m or 1h; it goes on all the same [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "no_wait")]
    timeout: Option<Duration>,
}

/// Has a member drained or leave.
pub(super) async fn run(session: &Session, args: &DrainArgs, mode: &str) -> Result<Answer, Failure> {
    let (node, status) = session.node(&args.node).await?;
    // From here on Ctrl-C is not to end in the middle of a sentence.
    let mut signals = Signals::install().map_err(Failure::failed)?;
    set_mode(session, node.id, mode, args.force).await?;
    if args.no_wait {
        let json = json!({ "node": node.id, "name": node.name, "mode": mode });
        return Ok(Answer::new(format!("node {} {} is {mode}", node.id, node.name), json));
    }
    let mut draining = Draining::new(session, &node, mode, &status);
    let limit = args.timeout.unwrap_or(Duration::MAX);
    tokio::select! {
        done = tokio::time::timeout(limit, draining.until_done()) => match done {
            Ok(done) => done?,
            Err(_) => return Err(draining.unfinished(&format!("not within {limit:?}"))),
        },
        signal = signals.next() => return Err(draining.unfinished(signal)),
    }
    draining.bar.finish_and_clear();
    let is_member = mode == "draining";
    let json = json!({
        "node": node.id, "name": node.name, "mode": mode, "primaries": 0, "seats": 0, "member": is_member,
    });
    let text = if is_member { "is drained: it has no partitions" } else { "has left the cluster" };
    Ok(Answer::new(format!("node {} {} {text}", node.id, node.name), json))
}

struct Draining<'a> {
    follow: Follow<'a>,
    node: Node,
    mode: &'a str,
    left: u32,
    bar: ProgressBar,
}

impl<'a> Draining<'a> {
    fn new(session: &'a Session, node: &Node, mode: &'a str, status: &StatusReply) -> Draining<'a> {
        // The node that is asked may be the one that leaves.
        let others = status.nodes.iter().filter(|other| other.id != node.id && other.status == "up");
        let addrs = others.map(|other| other.grpc_addr.clone()).collect();
        let template = "{prefix} {bar:30} {pos}/{len} seats given up, {msg}";
        let bar = bar(u64::from(node.seats), template, format!("node {} {}", node.id, node.name));
        Draining {
            follow: Follow::new(session, addrs, true),
            node: node.clone(),
            mode,
            left: node.seats,
            bar,
        }
    }

    /// Looks until nothing is left to do.
    async fn until_done(&mut self) -> Result<(), Failure> {
        let mut progressed = Instant::now();
        loop {
            let looked = self.follow.look().await;
            let status = looked.map_err(|failure| {
                failure.say(|words| format!("{words}; node {} goes on {}", self.node.id, self.mode))
            })?;
            let Some(node) = status.nodes.iter().find(|node| node.id == self.node.id) else { return Ok(()) };
            if node.mode != self.mode {
                let words = format!("node {} is {}: it was called off", node.id, node.mode);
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
                    return Err(self.unfinished(&what).say(|words| format!("{words}; to go on, {remedy}")));
                }
                Some(_) => {}
                None => progressed = Instant::now(),
            }
            self.bar.set_length(self.bar.length().unwrap_or(0).max(u64::from(node.seats)));
            self.bar.set_position(self.bar.length().unwrap_or(0) - u64::from(node.seats));
            self.bar.set_message(format!("{} partitions left that it serves", node.primaries));
            if self.mode == "draining" && node.seats == 0 {
                return Ok(());
            }
            self.follow.change().await;
        }
    }

    /// What to say when it is not followed any more.
    fn unfinished(&self, why: &str) -> Failure {
        self.bar.abandon();
        let Node { id, name, .. } = &self.node;
        let seats = if self.left == 1 { "a seat".to_owned() } else { format!("{} seats", self.left) };
        Failure::failed(anyhow!(
            "{why}: node {id} {name} still has {seats} and goes on {}; `predis ctl cluster activate {name}` calls \
             it off",
            self.mode,
        ))
    }
}
