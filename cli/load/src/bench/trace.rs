//! `predis bench --trace`: replays traces against a server as a cache-aside application would, with a SET after each miss.
//!
//! Requests are sent in windows of two round trips. The first reads each distinct key of the window. The second stores the keys
//! that missed, and then reads the repeated ones, so that a repeat hits as it would without pipelining.

use super::BenchArgs;
use crate::wire::{Dialer, SlotMap, Wire, WireError, is_passing};
use anyhow::{Context, anyhow, bail};
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use predis_resp::{Reply, encode_command};
use predis_trace::{Request, Trace};
use predis_types::{key_slot, limits::MAX_BULK_BYTES};
use serde::Serialize;
use std::{
    collections::{BTreeMap, HashSet},
    fmt,
    path::Path,
    time::{Duration, Instant},
};

/// The most requests in a window. It is small beside any cache, so the reordering within a window hardly changes the hits.
const MAX_WINDOW: usize = 256;

/// With `--rate`, windows are made small enough that at least this many are sent each second.
const MIN_WINDOWS_PER_S: u64 = 20;

/// How long a node may take to reply to a pipeline.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long commands are retried. It is longer than a failover takes.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The results of replaying one trace.
#[derive(Debug, Default, Serialize)]
struct TraceReport {
    trace: String,
    requests: u64,
    hits: u64,
    hit_ratio: f64,
    /// The number of values that the server had no memory for.
    rejected_writes: u64,
    seconds: f64,
}

/// The results of all traces, in the order in which they were replayed.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    traces: Vec<TraceReport>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.traces.iter().map(|one| one.trace.chars().count()).fold("trace".len(), usize::max);
        writeln!(f, "{:width$}    requests  hit ratio   seconds  requests/s", "trace")?;
        for TraceReport { trace, requests, hit_ratio, seconds, .. } in &self.traces {
            let rate = *requests as f64 / seconds;
            writeln!(f, "{trace:width$}  {requests:10}  {hit_ratio:9.4}  {seconds:8.1}  {rate:10.0}")?;
        }
        match self.traces.iter().map(|one| one.rejected_writes).sum::<u64>() {
            0 => Ok(()),
            rejected => writeln!(f, "{rejected} values were not stored because the server was out of memory"),
        }
    }
}

/// A command of the replay.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Command {
    Get { key: Bytes },
    Set { key: Bytes, value_bytes: usize },
}

impl Command {
    fn key(&self) -> &Bytes {
        let (Command::Get { key } | Command::Set { key, .. }) = self;
        key
    }
}

/// Sends commands to the nodes that serve their keys, and follows failovers and rebalancing.
struct Client<'a> {
    args: &'a BenchArgs,
    dialer: &'a Dialer,
    slots: SlotMap,
    connections: BTreeMap<String, Wire>,
    /// Every value is a prefix of this.
    filler: Vec<u8>,
}

impl<'a> Client<'a> {
    async fn connect(args: &'a BenchArgs, dialer: &'a Dialer) -> Result<Client<'a>, WireError> {
        let mut first = dialer.connect(&args.addr).await?;
        let slots = if args.cluster { SlotMap::ask(&mut first).await? } else { SlotMap::single(&args.addr) };
        let connections = BTreeMap::from([(args.addr.clone(), first)]);
        Ok(Client { args, dialer, slots, connections, filler: Vec::new() })
    }

    /// Returns a reply for each command. Commands on one key are executed in order.
    async fn execute(&mut self, commands: &[Command]) -> anyhow::Result<Vec<Reply>> {
        let began = Instant::now();
        let mut replies = vec![None; commands.len()];
        while let Some(problem) = self.attempt(commands, &mut replies).await {
            if !self.args.cluster && problem.starts_with("MOVED ") {
                bail!("{} is a node of a cluster: pass --cluster", self.args.addr);
            }
            if began.elapsed() > RETRY_TIMEOUT {
                bail!("gave up after {} s: {problem}", RETRY_TIMEOUT.as_secs());
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            if self.args.cluster {
                self.refresh_slots().await;
            }
        }
        Ok(replies.into_iter().flatten().collect())
    }

    /// Sends the commands that have no reply yet. If some still have none afterwards, returns the reason.
    async fn attempt(&mut self, commands: &[Command], replies: &mut [Option<Reply>]) -> Option<String> {
        let mut problem = None;
        let mut by_node: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, command) in commands.iter().enumerate().filter(|(index, _)| replies[*index].is_none()) {
            match self.slots.node_of(key_slot(command.key())) {
                Some(node) => by_node.entry(self.slots.nodes()[node].clone()).or_default().push(index),
                None => problem = Some("a hash slot is not served by any node".to_owned()),
            }
        }
        let mut exchanges = Vec::new();
        for (addr, indexes) in &by_node {
            let pipeline = self.encode(indexes.iter().map(|index| &commands[*index]));
            let exchange =
                exchange(self.dialer, addr, self.connections.remove(addr), pipeline, indexes.len());
            exchanges.push(tokio::time::timeout(REPLY_TIMEOUT, exchange));
        }
        let outcomes = join_all(exchanges).await;
        for ((addr, indexes), outcome) in by_node.into_iter().zip(outcomes) {
            match outcome {
                Ok(Ok((connection, received))) => {
                    self.connections.insert(addr, connection);
                    for (index, reply) in indexes.into_iter().zip(received) {
                        match reply {
                            // Both GET and a SET of the same value may be executed twice.
                            Reply::Error(message)
                                if is_passing(&message) || message.starts_with("AMBIGUOUS ") =>
                            {
                                problem = Some(message.into_owned())
                            }
                            reply => replies[index] = Some(reply),
                        }
                    }
                }
                Ok(Err(error)) => problem = Some(format!("{:#}", anyhow!(error))),
                Err(_) => problem = Some(format!("{addr} did not reply")),
            }
        }
        problem
    }

    fn encode<'c>(&mut self, commands: impl Iterator<Item = &'c Command>) -> BytesMut {
        let mut pipeline = BytesMut::new();
        for command in commands {
            match command {
                Command::Get { key } => encode_command(&[&b"GET"[..], &key[..]], &mut pipeline),
                Command::Set { key, value_bytes } => {
                    self.filler.resize(self.filler.len().max(*value_bytes), b'.');
                    encode_command(&[&b"SET"[..], &key[..], &self.filler[..*value_bytes]], &mut pipeline);
                }
            }
        }
        pipeline
    }

    /// Fetches the slot map from the first node that replies. The old map stays if none does.
    async fn refresh_slots(&mut self) {
        let mut addrs = self.slots.nodes().to_vec();
        addrs.push(self.args.addr.clone());
        // Nodes with a working connection come first.
        addrs.sort_by_key(|addr| !self.connections.contains_key(addr));
        for addr in addrs {
            let existing = self.connections.remove(&addr);
            let fetch = async {
                let mut connection = reuse_or_connect(self.dialer, &addr, existing).await?;
                let slots = SlotMap::ask(&mut connection).await?;
                Ok::<_, WireError>((connection, slots))
            };
            if let Ok(Ok((connection, slots))) = tokio::time::timeout(REPLY_TIMEOUT, fetch).await {
                self.connections.insert(addr, connection);
                self.slots = slots;
                return;
            }
        }
    }

    /// Replays a window of requests, and counts the results in `report`.
    async fn replay_window(&mut self, window: Window, report: &mut TraceReport) -> anyhow::Result<()> {
        let reads: Vec<Command> =
            window.first.iter().map(|set| Command::Get { key: set.key().clone() }).collect();
        let mut second_round = Vec::new();
        for (set, reply) in window.first.into_iter().zip(self.execute(&reads).await?) {
            if !report.count_read(&reply)? {
                second_round.push(set);
            }
        }
        second_round.extend(window.repeats);
        for (command, reply) in second_round.iter().zip(self.execute(&second_round).await?) {
            match command {
                Command::Get { .. } => report.count_read(&reply).map(drop)?,
                Command::Set { .. } => report.count_write(&reply)?,
            }
        }
        Ok(())
    }
}

async fn reuse_or_connect(dialer: &Dialer, addr: &str, existing: Option<Wire>) -> Result<Wire, WireError> {
    match existing {
        Some(connection) => Ok(connection),
        None => dialer.connect(addr).await,
    }
}

/// Sends a pipeline of `count` commands. The connection is returned only on success, because it is otherwise out of step.
async fn exchange(
    dialer: &Dialer,
    addr: &str,
    existing: Option<Wire>,
    pipeline: BytesMut,
    count: usize,
) -> Result<(Wire, Vec<Reply>), WireError> {
    let mut connection = reuse_or_connect(dialer, addr, existing).await?;
    let mut replies = Vec::with_capacity(count);
    connection.exchange(&pipeline, count, |reply, _| replies.push(reply)).await?;
    Ok((connection, replies))
}

impl TraceReport {
    /// Counts the reply to a GET. Returns true for a hit.
    fn count_read(&mut self, reply: &Reply) -> anyhow::Result<bool> {
        if let Reply::Error(message) = reply {
            bail!("the server rejected GET: {message}");
        }
        let is_hit = *reply != Reply::Null;
        self.requests += 1;
        self.hits += u64::from(is_hit);
        Ok(is_hit)
    }

    fn count_write(&mut self, reply: &Reply) -> anyhow::Result<()> {
        match reply {
            Reply::Error(message) if message.starts_with("OOM ") => self.rejected_writes += 1,
            Reply::Error(message) => bail!("the server rejected SET: {message}"),
            _ => {}
        }
        Ok(())
    }
}

/// Consecutive requests of a trace.
#[derive(Debug, Default, PartialEq, Eq)]
struct Window {
    /// For the first request to each key, the SET to send if it misses.
    first: Vec<Command>,
    /// A GET for each further request.
    repeats: Vec<Command>,
}

impl Window {
    fn new(requests: &[Request], prefix: &str, value_size: Option<usize>) -> Window {
        let mut window = Window::default();
        let mut seen = HashSet::new();
        for request in requests {
            let key = Bytes::from([prefix.as_bytes(), &request.key].concat());
            if seen.insert(&request.key) {
                let size_in_trace = request.size_bytes.min(MAX_BULK_BYTES as u64) as usize;
                window.first.push(Command::Set { key, value_bytes: value_size.unwrap_or(size_in_trace) });
            } else {
                window.repeats.push(Command::Get { key });
            }
        }
        window
    }
}

/// Returns the file's name up to its first dot. As a key prefix, it keeps traces apart from each other and from real keys.
fn trace_name(path: &Path) -> String {
    let file_name = path.file_name().unwrap_or_default().to_string_lossy();
    // Braces would be a hash tag, which puts all keys into one slot.
    file_name.split('.').next().unwrap_or_default().replace(['{', '}'], "_")
}

async fn replay_trace(
    client: &mut Client<'_>,
    name: String,
    mut trace: Trace,
) -> anyhow::Result<TraceReport> {
    let args = client.args;
    let prefix = format!("{name}:");
    let window_size =
        args.rate.map_or(MAX_WINDOW, |rate| ((rate / MIN_WINDOWS_PER_S) as usize).clamp(1, MAX_WINDOW));
    let mut report = TraceReport { trace: name, ..TraceReport::default() };
    let mut batch = Vec::new();
    let began = Instant::now();
    'trace: loop {
        trace.next_batch(&mut batch)?;
        if let Some(limit) = args.requests {
            batch.truncate(usize::try_from(limit - report.requests).unwrap_or(usize::MAX));
        }
        if batch.is_empty() {
            break;
        }
        for requests in batch.chunks(window_size) {
            client.replay_window(Window::new(requests, &prefix, args.value_size), &mut report).await?;
            if let Some(rate) = args.rate {
                let next_window = began + Duration::from_secs_f64(report.requests as f64 / rate as f64);
                tokio::time::sleep_until(next_window.into()).await;
            }
            if args.seconds.is_some_and(|limit| began.elapsed().as_secs() >= limit) {
                break 'trace;
            }
        }
    }
    if report.requests == 0 {
        return Err(trace.empty().into());
    }
    report.hit_ratio = report.hits as f64 / report.requests as f64;
    report.seconds = began.elapsed().as_secs_f64();
    Ok(report)
}

/// A trace that is ready to be replayed.
pub(super) struct OpenTrace {
    name: String,
    trace: Trace,
    /// Follows the position in the file. It is hidden until the trace's turn.
    progress: ProgressBar,
}

/// Opens all traces, so that a mistake in the last one is reported before the first is replayed.
pub(super) fn open(args: &BenchArgs) -> anyhow::Result<Vec<OpenTrace>> {
    let open_one = |path: &Path| -> anyhow::Result<OpenTrace> {
        let name = trace_name(path);
        let style = ProgressStyle::with_template("{msg} {bar:40} {percent}%")?;
        let progress = ProgressBar::hidden().with_style(style).with_message(format!("replaying {name}"));
        Ok(OpenTrace { trace: Trace::open(path, &progress)?, name, progress })
    };
    args.trace.iter().map(|path| open_one(path)).collect()
}

/// Replays the traces one after the other.
pub(super) async fn replay(
    args: &BenchArgs,
    dialer: &Dialer,
    traces: Vec<OpenTrace>,
) -> anyhow::Result<Report> {
    let mut client = Client::connect(args, dialer).await?;
    let mut report = Report { traces: Vec::new() };
    for OpenTrace { name, trace, progress } in traces {
        progress.set_draw_target(ProgressDrawTarget::stderr());
        let replayed = replay_trace(&mut client, name.clone(), trace).await;
        progress.finish_and_clear();
        report.traces.push(replayed.with_context(|| format!("cannot replay {name}"))?);
    }
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_request_to_a_key_may_store_it() {
        let request = |key: &'static str, size_bytes| Request::read(0, key.into(), size_bytes);
        let requests = [request("a", 5), request("b", 7), request("a", 5)];
        let set = |key: &'static str, value_bytes| Command::Set { key: key.into(), value_bytes };
        let expected = Window {
            first: vec![set("t:a", 5), set("t:b", 7)],
            repeats: vec![Command::Get { key: "t:a".into() }],
        };
        assert_eq!(Window::new(&requests, "t:", None), expected);
        assert_eq!(Window::new(&requests, "t:", Some(9)).first, [set("t:a", 9), set("t:b", 9)]);
    }

    #[test]
    fn a_trace_is_named_after_its_file() {
        assert_eq!(trace_name(Path::new("a.b/web.csv.zst")), "web");
        assert_eq!(trace_name(Path::new("{web}.csv")), "_web_");
    }
}
