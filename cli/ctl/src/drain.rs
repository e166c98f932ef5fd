//! `predis ctl cluster drain`, `leave` and `shrink`: sets the node's mode, then waits until its partitions have moved.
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

/// The same for a leave, for which a full cache begins to evict after ten seconds.
const LEAVE_BLOCKED_LIMIT: Duration = Duration::from_secs(20);

/// The arguments of `drain` and `leave`.
#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// The node's name or ID.
    node: String,
    /// Return at once instead of waiting for the partitions to move.
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
    #[command(flatten)]
    limits: Limits,
}

/// The arguments of `shrink`.
#[derive(Debug, Args)]
pub(crate) struct ShrinkArgs {
    /// The names of the nodes that stay.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', required = true, value_parser = trimmed)]
    keep: Vec<String>,
    /// Accept names in --keep that no member has, such as those of nodes that have yet to start.
    #[arg(long)]
    allow_absent: bool,
    /// Remove only nodes of this group.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Remove only nodes of this region.
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Succeed if no node can be reached, as before a first installation.
    #[arg(long)]
    pub(crate) skip_if_unreachable: bool,
    #[command(flatten)]
    limits: Limits,
}

fn trimmed(name: &str) -> Result<String, !> {
    Ok(name.trim().to_owned())
}

#[derive(Debug, Args)]
struct Limits {
    /// Proceed even if fewer active nodes than the replication factor would remain, or if the keys do not fit on them.
    #[arg(long)]
    force: bool,
    /// Fail after waiting this long, such as 30s, 10m or 1h. The partitions keep moving [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
}

impl Limits {
    fn deadline(&self) -> Option<Instant> {
        Instant::now().checked_add(self.timeout?)
    }
}

/// Puts a node into `mode`, which is `Draining` or `Leaving`, and waits for the result.
pub(crate) async fn run(session: &Session, args: &DrainArgs, mode: Mode) -> Result<Answer, Failure> {
    let (node, status) = session.node(&args.node).await?;
    // Handle Ctrl-C from here on, so that the command can report that the drain continues.
    let mut signals = Signals::install().map_err(Failure::failed)?;
    set_mode(session, node.id, mode, args.limits.force).await?;
    if args.no_wait {
        let json = json!({ "node": node.id, "name": node.name, "mode": mode.as_str() });
        return Ok(Answer::new(format!("node {} {} is {mode}", node.id, node.name), json));
    }
    Draining::new(session, &node, mode, &status)
        .wait(&args.limits, args.limits.deadline(), &mut signals)
        .await?;
    let is_member = mode == Mode::Draining;
    let json = json!({
        "node": node.id, "name": node.name, "mode": mode.as_str(), "primaries": 0, "seats": 0, "member": is_member,
    });
    let text = if is_member { "is drained: it has no partitions" } else { "has left the cluster" };
    Ok(Answer::new(format!("node {} {} {text}", node.id, node.name), json))
}

/// Lets all nodes leave that `args` select and do not keep. If the cluster refuses one of them, none leaves.
pub(crate) async fn shrink(session: &Session, args: &ShrinkArgs) -> Result<Answer, Failure> {
    let status = session.status(false).await?;
    let is_in_region = |node: &&Node| args.region.as_ref().is_none_or(|region| *region == node.region);
    let (kept, mut leaving): (Vec<&Node>, Vec<&Node>) =
        status.nodes.iter().filter(is_in_region).partition(|node| args.keep.contains(&node.name));
    leaving.retain(|node| args.group.as_ref().is_none_or(|group| *group == node.group));
    if let Some(node) = leaving.first().filter(|_| kept.is_empty()) {
        return Err(Failure::usage(anyhow!("--keep names none of the nodes, such as {}", node.name)));
    }
    // A leave cannot be undone, so a misspelt name must not cause one.
    let is_absent = |name: &&String| status.nodes.iter().all(|node| node.name != **name);
    if let Some(name) = args.keep.iter().find(is_absent).filter(|_| !leaving.is_empty() && !args.allow_absent)
    {
        return Err(Failure::usage(anyhow!(
            "--keep: no node is called {name:?}; correct the name, or pass --allow-absent"
        )));
    }
    let mut signals = Signals::install().map_err(Failure::failed)?;
    for (count, node) in leaving.iter().enumerate() {
        if let Err(failure) = set_mode(session, node.id, Mode::Leaving, args.limits.force).await {
            for earlier in leaving[..count].iter().filter(|earlier| earlier.mode() != Mode::Leaving) {
                // A node without partitions may have left already, and the refusal is the error to report.
                let _ = set_mode(session, earlier.id, earlier.mode(), true).await;
            }
            return Err(failure);
        }
    }
    let deadline = args.limits.deadline();
    for node in &leaving {
        Draining::new(session, node, Mode::Leaving, &status)
            .wait(&args.limits, deadline, &mut signals)
            .await?;
    }
    Ok(shrunk(&leaving.iter().map(|node| node.name.as_str()).collect::<Vec<_>>()))
}

/// Returns the answer of `shrink` after the nodes with these names have left.
pub(crate) fn shrunk(names: &[&str]) -> Answer {
    let text = if names.is_empty() {
        "no node has to leave".to_owned()
    } else {
        format!("left the cluster: {}", names.join(", "))
    };
    Answer::new(text, json!({ "left": names }))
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

    /// Waits until the node is drained or has left, the deadline has passed, or a signal arrives.
    async fn wait(
        mut self,
        limits: &Limits,
        deadline: Option<Instant>,
        signals: &mut Signals,
    ) -> Result<(), Failure> {
        let time_left =
            deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()));
        tokio::select! {
            done = tokio::time::timeout(time_left, self.until_done()) => match done {
                Ok(done) => done?,
                Err(_) => return Err(self.unfinished(&format!("timed out after {:?}", limits.timeout.unwrap_or_default()))),
            },
            signal = signals.next() => return Err(self.unfinished(signal)),
        }
        self.bar.finish_and_clear();
        Ok(())
    }

    /// Polls the cluster until the node is drained or has left.
    async fn until_done(&mut self) -> Result<(), Failure> {
        let blocked_limit = if self.mode == Mode::Leaving { LEAVE_BLOCKED_LIMIT } else { BLOCKED_LIMIT };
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
                Some([what, remedy]) if progressed.elapsed() >= blocked_limit => {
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
