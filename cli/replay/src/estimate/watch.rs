//! Records a running server's traffic with MONITOR, and stops before that can harm the server.
//!
//! ```text
//!   MONITOR --> this thread reads at once --> bounded queue --> another thread parses and samples
//!   INFO, on a second connection ---------> the server's CPU time and its buffers
//! ```
//! A server buffers what a monitor does not read, by default without a limit, and evicts keys to pay for that. So the socket never
//! waits for the parser: if that falls behind, the recording ends.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use bytes::{Buf, Bytes};
use indicatif::{HumanBytes, HumanCount, HumanDuration, ProgressBar};
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_cli_common::stop::{self, Signals};
use predis_load::wire::{Dialer, Wire, WireError};
use predis_net::RespClient;
use predis_resp::Reply;
use predis_trace::{Trace, TraceError};
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

use super::args::EstimateArgs;
use super::sample::Sample;
use super::server::{Info, Load, Server};
use crate::progress_bar;

/// The time limit for connecting, and for a reply.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The time over which the server's CPU time is averaged, before and during the recording.
const CPU_WINDOW: Duration = Duration::from_secs(2);

/// The time between two INFO commands.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The queue holds this many chunks of at most this size, and the socket's reader as much again.
const QUEUED_CHUNKS: usize = 16;
const CHUNK_BYTES: usize = 1 << 20;

/// The server's client buffers may grow by one part in this many of its limit, within the bounds below.
const BUFFER_PARTS: u64 = 20;
const MIN_BUFFER_BYTES: u64 = 4 << 20;
const MAX_BUFFER_BYTES: u64 = 64 << 20;

/// Watches a server for the time that `args` give, or until that is unsafe or a signal arrives.
pub(super) async fn record(
    args: &EstimateArgs,
    address: &str,
    signals: &mut Signals,
) -> Result<(Sample, Server), Failure> {
    let dialer = args.dial.dialer()?;
    let recording = tokio::select! {
        recording = Recording::begin(args, &dialer, address) => recording,
        signal = signals.next() => Err(anyhow!("stopped by {signal}")),
    };
    recording.map_err(Failure::failed)?.run(args, address, signals).await.map_err(Failure::failed)
}

async fn connect(dialer: &Dialer, address: &str) -> anyhow::Result<Wire> {
    Ok(timeout(TIMEOUT, dialer.connect(address))
        .await
        .with_context(|| format!("timed out connecting to {address}"))??)
}

/// Adds a hint to the errors that show when only one side uses TLS.
fn suspect_tls(error: anyhow::Error, dialer: &Dialer) -> anyhow::Error {
    let is_cut_off = matches!(
        error.downcast_ref(),
        Some(WireError::Broken { .. } | WireError::Closed { .. } | WireError::Protocol { .. })
    );
    match dialer.uses_tls() {
        false if is_cut_off => anyhow!("{error:#}; if the port uses TLS, give --tls-ca"),
        true if error.is::<Elapsed>() => anyhow!("{error}; if the port does not use TLS, leave out --tls-ca"),
        _ => error,
    }
}

/// Sends a command without arguments, and fails on an error reply.
async fn call(wire: &mut Wire, command: &'static str) -> anyhow::Result<Reply> {
    match timeout(TIMEOUT, wire.demand(command, &[command.as_bytes()])).await {
        Ok(Err(WireError::Refused { addr, message, .. })) if message.starts_with("NOAUTH") => {
            bail!("{addr} requires a password: put it in a file, and name that with --token-file")
        }
        Ok(reply) => Ok(reply?),
        Err(_) => bail!("the server did not reply to {command} within {} s", TIMEOUT.as_secs()),
    }
}

async fn info(wire: &mut Wire) -> anyhow::Result<Info> {
    match call(wire, "INFO").await? {
        Reply::Bulk(text) => Ok(Info::parse(&text, Instant::now())),
        _ => bail!("the server's reply to INFO is not a text"),
    }
}

/// Polls the server during the recording.
struct Guard {
    wire: Wire,
    max_cpu_percent: u8,
    first: Info,
    /// The replies of the last [`CPU_WINDOW`], oldest first.
    recent: VecDeque<Info>,
}

impl Guard {
    /// Returns the server's use of the CPU between two replies, if that is above the limit.
    fn excess_cpu_percent(&self, earlier: &Info, later: &Info) -> Option<f64> {
        let limit = self.max_cpu_percent;
        later.cpu_percent(earlier).filter(|percent| limit < 100 && *percent > f64::from(limit))
    }

    fn last(&self) -> &Info {
        self.recent.back().unwrap_or(&self.first)
    }

    /// Polls until the recording must end, and returns the reason.
    async fn run(&mut self) -> String {
        let max_buffer_bytes = match self.first.number("maxmemory") {
            0 => MAX_BUFFER_BYTES,
            limit_bytes => (limit_bytes / BUFFER_PARTS).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES),
        };
        loop {
            sleep(POLL_INTERVAL).await;
            match info(&mut self.wire).await {
                Ok(info) => self.recent.push_back(info),
                Err(error) => return format!("{error:#}"),
            }
            let buffer_bytes = self.last().increase(&self.first, "mem_clients_normal");
            if buffer_bytes > max_buffer_bytes {
                let size = HumanBytes(buffer_bytes);
                return format!(
                    "the server's client buffers grew by {size}; run the command closer to the server"
                );
            }
            if self.recent.front().is_some_and(|oldest| self.last().at - oldest.at >= CPU_WINDOW)
                && let Some(earlier) = self.recent.pop_front()
                && let Some(percent) = self.excess_cpu_percent(&earlier, self.last())
            {
                return format!("the server used {percent:.0}% of a core, which is more than --max-cpu");
            }
        }
    }
}

/// Reads MONITOR's output, and passes it on.
struct Feed {
    client: RespClient,
    queue: SyncSender<Bytes>,
    bytes: u64,
    lines: u64,
}

impl Feed {
    /// Reads until the recording must end, and returns the reason.
    async fn run(&mut self, bar: &ProgressBar) -> String {
        loop {
            while !self.client.input.is_empty() {
                let chunk =
                    Bytes::copy_from_slice(&self.client.input[..self.client.input.len().min(CHUNK_BYTES)]);
                match self.queue.try_send(chunk.clone()) {
                    Ok(()) => self.count(&chunk, bar),
                    Err(TrySendError::Full(_)) if self.client.input.len() <= QUEUED_CHUNKS * CHUNK_BYTES => {
                        break;
                    }
                    Err(_) => {
                        return "the server sent commands faster than this machine could read them"
                            .to_owned();
                    }
                }
                self.client.input.advance(chunk.len());
            }
            if let Err(error) = self.client.fill().await {
                return format!("the connection to the server was lost: {error}");
            }
        }
    }

    fn count(&mut self, chunk: &[u8], bar: &ProgressBar) {
        self.bytes += chunk.len() as u64;
        self.lines += chunk.iter().filter(|byte| **byte == b'\n').count() as u64;
        bar.set_message(format!("{} commands", HumanCount(self.lines)));
    }
}

/// The receiving end of the queue.
struct Chunks {
    queue: Receiver<Bytes>,
    current: Bytes,
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.is_empty() {
            self.current = self.queue.recv().unwrap_or_default();
        }
        let count = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// Parses the queue's chunks until it is closed.
fn sample(address: String, queue: Receiver<Bytes>) -> Result<Sample, TraceError> {
    let mut trace = Trace::of_monitor(address, Box::new(Chunks { queue, current: Bytes::new() }));
    let (mut sample, mut batch) = (Sample::default(), Vec::new());
    loop {
        trace.next_operations(&mut batch)?;
        if batch.is_empty() {
            return Ok(sample);
        }
        sample.add(&batch);
    }
}

/// A recording that has begun.
struct Recording {
    guard: Guard,
    monitor: RespClient,
    cpu_percent_before: Option<f64>,
}

impl Recording {
    /// Measures the server's usual load, and sends MONITOR unless that is too high already.
    async fn begin(args: &EstimateArgs, dialer: &Dialer, address: &str) -> anyhow::Result<Recording> {
        let first_contact = async {
            let mut wire = connect(dialer, address).await?;
            info(&mut wire).await.map(|info| (wire, info))
        };
        let (mut wire, earlier) = first_contact.await.map_err(|error| suspect_tls(error, dialer))?;
        if earlier.text("predis_version").is_some() {
            bail!("{address} is a Predis already: its INFO and its console say what `learned` saves");
        }
        sleep(CPU_WINDOW).await;
        let first = info(&mut wire).await?;
        let guard =
            Guard { wire, max_cpu_percent: args.max_cpu, recent: VecDeque::from([first.clone()]), first };
        if let Some(percent) = guard.excess_cpu_percent(&earlier, &guard.first) {
            bail!(
                "{address} uses {percent:.0}% of a core already, and MONITOR would add to that: \
                 try at a quieter time, or raise --max-cpu"
            );
        }
        let mut monitor = connect(dialer, address).await?;
        call(&mut monitor, "MONITOR").await?;
        let cpu_percent_before = guard.first.cpu_percent(&earlier);
        Ok(Recording { guard, monitor: monitor.into_client(), cpu_percent_before })
    }

    async fn run(
        self,
        args: &EstimateArgs,
        address: &str,
        signals: &mut Signals,
    ) -> anyhow::Result<(Sample, Server)> {
        let Recording { mut guard, monitor, cpu_percent_before } = self;
        // A suspended process would leave the server to buffer the output.
        let mut suspensions = stop::suspensions()?;
        output::say(format_args!(
            "Watching {address} for {}. MONITOR costs the server CPU time for every command. Press Ctrl-C to stop early.",
            HumanDuration(args.duration)
        ));
        let (sender, receiver) = mpsc::sync_channel(QUEUED_CHUNKS);
        let name = address.to_owned();
        let sampling = tokio::task::spawn_blocking(move || sample(name, receiver));
        let mut feed = Feed {
            client: RespClient { read_bytes: CHUNK_BYTES, ..monitor },
            queue: sender,
            bytes: 0,
            lines: 0,
        };
        let bar = progress_bar(args.json, "watching {bar:40} {pos} of {len} s, {msg}");
        bar.set_length(args.duration.as_secs());
        let began = Instant::now();
        let waiting = async {
            while let Some(left) = args.duration.checked_sub(began.elapsed()) {
                sleep(left.min(Duration::from_secs(1))).await;
                bar.set_position(began.elapsed().as_secs());
            }
        };
        let ended_early = tokio::select! {
            () = waiting => None,
            reason = feed.run(&bar) => Some(reason),
            reason = guard.run() => Some(reason),
            signal = signals.next() => Some(format!("it was stopped by {signal}")),
            _ = suspensions.recv() => Some("it was stopped by SIGTSTP".to_owned()),
        };
        bar.finish_and_clear();
        let load = Load {
            commands: feed.lines,
            bytes_per_s: feed.bytes as f64 / began.elapsed().as_secs_f64(),
            cpu_percent_before,
            cpu_percent_during: guard.last().cpu_percent(&guard.first),
        };
        // This closes the connection, which ends MONITOR, and the queue, which ends the parser.
        drop(feed);
        Ok((sampling.await??, Server::new(&guard.first, guard.last(), load, ended_early)))
    }
}
