//! Imports from running servers: copies their snapshots, replays their writes and, when stopped, catches up and counts keys.

use crate::{
    Event,
    info::Info,
    plan::{Plan, Step, plan},
    primaries::{Primaries, total_keys},
    replay::Replay,
    report::Count,
    scan::import_by_scan,
    sink::Sink,
    snapshot,
    source::{Moment, Source},
};
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures_util::future::try_join_all;
use predis_client::NodeId;
use predis_psync::{Error, Feed, Link, Resync};
use std::{
    cell::Cell,
    fs::File,
    io::Write,
    time::{Duration, Instant},
};

/// How often the source's offset is polled. Polling also keeps the query connection from idling out.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long to sleep when no server has sent anything.
const IDLE_PAUSE: Duration = Duration::from_millis(2);

/// How many times keys are recounted while the counts differ. A key that was copied with DUMP may be ahead of the stream.
const RECOUNTS: usize = 4;

/// The most bytes of commands that are buffered for all servers together. Any more wait in their output buffers.
const BUFFER_BYTES: usize = 256 << 20;

/// The commands of one server.
struct Stream {
    feed: Feed,
    /// The database that they have selected.
    selected: i64,
}

/// Imports from a running server until `stopping` is set, then catches up and returns the key counts by database.
///
/// # Errors
/// Fails if the source or the cluster becomes unreachable, or if the source runs a command that cannot be replayed.
pub async fn import_live(source: &Source, sink: &Sink, stopping: &Cell<bool>) -> Result<Vec<Count>> {
    // All connections are checked first, so that the source does not produce a snapshot for nothing.
    let mut primaries = Primaries::find(source, sink).await?;
    if primaries.moments().await?.iter().any(|moment| moment.offset.is_none()) {
        return import_by_scan(primaries, "it reports no replication offset", sink, stopping).await;
    }
    let downloaded = Cell::new(0);
    let buffer_bytes = BUFFER_BYTES / primaries.all.len();
    let syncs =
        primaries.all.iter().map(|primary| full_sync(source, &primary.addr, buffer_bytes, &downloaded, sink));
    let (files, feeds): (Vec<File>, Vec<Feed>) = match try_join_all(syncs).await {
        Ok(synced) => synced.into_iter().unzip(),
        Err(error) => {
            let reason = forbidden_psync(&error).ok_or(error)?;
            return import_by_scan(primaries, &reason, sink, stopping).await;
        }
    };
    sink.emit(Event::PhaseEnded);
    let mut snapshots = Vec::new();
    for file in &files {
        snapshots.push(snapshot::verify(file, sink).await.context("the source's snapshot")?);
    }
    let copied = snapshot::copy(&snapshots, sink).await?;
    drop(snapshots);
    drop(files);
    let streams =
        feeds.into_iter().zip(copied).map(|(feed, copied)| Stream { feed, selected: copied.selected });
    // The first connections may have idled out during the copy.
    for primary in &mut primaries.all {
        if primary.link.ask(&["INFO", "server"]).await.is_err() {
            primary.link = source.connect(&primary.addr).await?;
        }
    }
    follow(streams.collect(), Replay::new(sink, primaries), sink, stopping).await
}

/// Returns the server's reply if `error` says that it never allows PSYNC, as opposed to not now.
fn forbidden_psync(error: &anyhow::Error) -> Option<String> {
    match error.downcast_ref()? {
        Error::Rejected { what: "PSYNC", reply }
            if reply.starts_with("ERR") || reply.starts_with("NOPERM") =>
        {
            Some(format!("it rejected PSYNC ({})", reply.trim()))
        }
        _ => None,
    }
}

/// Downloads a server's snapshot, and returns it with the stream that follows it. `downloaded` counts the bytes of all servers.
async fn full_sync(
    source: &Source,
    addr: &str,
    buffer_bytes: usize,
    downloaded: &Cell<u64>,
    sink: &Sink,
) -> Result<(File, Feed)> {
    let mut link: Link = source.connect(addr).await?;
    let Resync::Full(position) = link.psync(None, 0).await? else {
        bail!("the source did not send a snapshot")
    };
    let no_space = || format!("cannot store the snapshot in {} (TMPDIR)", std::env::temp_dir().display());
    let mut file = tempfile::tempfile().with_context(no_space)?;
    let mut download = link.download().await?;
    while let Some(bytes) = download.next().await? {
        file.write_all(&bytes).with_context(no_space)?;
        downloaded.set(downloaded.get() + bytes.len() as u64);
        sink.emit(Event::Downloading { bytes: downloaded.get() });
    }
    Ok((file, Feed::begin(link, position.offset, buffer_bytes)))
}

async fn follow(
    mut streams: Vec<Stream>,
    mut replay: Replay<'_>,
    sink: &Sink,
    stopping: &Cell<bool>,
) -> Result<Vec<Count>> {
    let keys = sink.report.borrow().keys;
    sink.emit(Event::Following { addr: &replay.primaries.describe(), keys });
    let client = sink.client().await?;
    let stats_before = Info::of_nodes(client, "stats").await;
    // The snapshots have been applied, which WAIT on the source may be waiting for.
    streams.iter().for_each(|stream| stream.feed.confirm());
    let mut polled_at = Instant::now();
    while !stopping.get() {
        if !streams.iter().any(|stream| stream.feed.has_input()) {
            tokio::time::sleep(IDLE_PAUSE).await;
        }
        for (index, stream) in streams.iter_mut().enumerate().filter(|(_, stream)| stream.feed.has_input()) {
            stream.advance(index, &mut replay, u64::MAX).await?;
        }
        if polled_at.elapsed() >= POLL_INTERVAL {
            replay.confirm().await?;
            let moments = replay.primaries.moments().await?;
            let bytes_behind = streams.iter().zip(&moments).map(|(stream, moment)| stream.lag(moment)).sum();
            let commands = sink.report.borrow().replayed;
            sink.emit(Event::Replaying { commands, bytes_behind });
            polled_at = Instant::now();
        }
    }
    sink.emit(Event::PhaseEnded);
    let counts = catch_up(&mut streams, &mut replay, sink).await?;
    replay.primaries.ensure_unchanged().await?;
    // A replayed command may have recreated an evicted key in part, which no count reveals.
    let evicted = |(node, now): (NodeId, Info)| {
        let before = stats_before.get(&node).and_then(|before| before.number("evicted_keys"));
        Some(now.number("evicted_keys")?.saturating_sub(before.unwrap_or(0)))
    };
    let evictions = Info::of_nodes(client, "stats").await.into_iter().filter_map(evicted).sum::<u64>();
    sink.report.borrow_mut().missing += evictions;
    for Stream { feed, .. } in &mut streams {
        if feed.batch(u64::MAX).await.is_ok_and(|later| later.iter().any(|args| is_clients_write(args))) {
            sink.note(
                "the source is still receiving writes: those after the end of the import are not in the cluster",
            );
        }
    }
    Ok(counts)
}

/// Replays the writes up to the servers' present offsets, and returns the key counts.
async fn catch_up(streams: &mut [Stream], replay: &mut Replay<'_>, sink: &Sink) -> Result<Vec<Count>> {
    let mut counts = Vec::new();
    for _ in 0..=RECOUNTS {
        let moments = replay.primaries.moments().await?;
        for (index, (stream, moment)) in streams.iter_mut().zip(&moments).enumerate() {
            while stream.lag(moment) > 0 {
                stream.advance(index, replay, moment.offset.unwrap_or(0)).await?;
                replay.confirm().await?;
            }
        }
        replay.settle().await?;
        counts = sink.count(&total_keys(&moments)).await?;
        if counts.iter().all(Count::agrees) {
            break;
        }
    }
    Ok(counts)
}

impl Stream {
    /// Replays the next commands before the offset `until`. `index` is the server's position among the primaries.
    async fn advance(&mut self, index: usize, replay: &mut Replay<'_>, until: u64) -> Result<()> {
        replay.apply(index, &mut self.selected, self.feed.batch(until).await?).await?;
        self.feed.confirm();
        Ok(())
    }

    /// Returns how many bytes the server had sent at `moment` that have not been replayed.
    fn lag(&self, moment: &Moment) -> u64 {
        moment.offset.unwrap_or(0).saturating_sub(self.feed.offset())
    }
}

/// Returns true if a command is a write, other than the deletions that expiry also produces.
fn is_clients_write(args: &[Bytes]) -> bool {
    match plan(0, args) {
        Plan::Nothing | Plan::Note(_) | Plan::Select(_) => false,
        Plan::Steps(steps) => !matches!(steps.as_slice(), [Step::Send { name: "del" | "hdel", .. }]),
        _ => true,
    }
}
