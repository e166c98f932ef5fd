//! Imports from a running server: copies its snapshot, replays its writes and, when stopped, catches up and counts keys.

use crate::{
    Event,
    feed::Feed,
    info::Info,
    plan::{Plan, Step, plan},
    replay::Replay,
    report::Count,
    sink::Sink,
    snapshot,
    source::Source,
};
use anyhow::{Context, Result};
use bytes::Bytes;
use predis_client::NodeId;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// How often the source's offset is polled. Polling also keeps the query connection from idling out.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// How many times keys are recounted while the counts differ. A key that was copied with DUMP may be ahead of the stream.
const RECOUNTS: usize = 4;

/// Imports from a running server until `stopping` is set, then catches up and returns the key counts by database.
///
/// # Errors
/// Fails if the source or the cluster becomes unreachable, or if the source runs a command that cannot be replayed.
pub async fn import_live(source: &Source, sink: &Sink, stopping: &Cell<bool>) -> Result<Vec<Count>> {
    // Check both connections first, so that the source does not produce a snapshot for nothing.
    let mut link = source.connect().await?;
    link.moment().await?;
    sink.reach().await?;
    let (file, mut feed) = Feed::begin(link, sink).await?;
    let verified = snapshot::verify(&file, sink).await.context("the source's snapshot")?;
    let copied = snapshot::copy(&file, &verified, sink).await?;
    drop(file);
    let mut replay = Replay::new(sink, source.connect().await?, copied.selected);
    let keys = sink.report.borrow().keys;
    sink.emit(Event::Following { addr: &source.addr, keys });
    let client = sink.client().await?;
    let stats_before = Info::of_nodes(client, "stats").await;
    let mut asked = Instant::now();
    while !stopping.get() {
        advance(&mut feed, &mut replay, u64::MAX).await?;
        if asked.elapsed() >= ASK_EVERY {
            replay.confirm().await?;
            let behind = replay.link.moment().await?.offset.saturating_sub(feed.offset);
            let commands = sink.report.borrow().replayed;
            sink.emit(Event::Replaying { commands, bytes_behind: behind });
            asked = Instant::now();
        }
    }
    sink.emit(Event::PhaseEnded);
    let mut counts = Vec::new();
    for _ in 0..=RECOUNTS {
        let moment = replay.link.moment().await?;
        while feed.offset < moment.offset {
            advance(&mut feed, &mut replay, moment.offset).await?;
            replay.confirm().await?;
        }
        replay.settle().await?;
        counts = sink.count(&moment.keys).await?;
        if counts.iter().all(Count::agrees) {
            break;
        }
    }
    // A replayed command may have recreated an evicted key in part, which no count reveals.
    let evicted = |(node, now): (NodeId, Info)| {
        let before = stats_before.get(&node).and_then(|before| before.number("evicted_keys"));
        Some(now.number("evicted_keys")?.saturating_sub(before.unwrap_or(0)))
    };
    let evictions = Info::of_nodes(client, "stats").await.into_iter().filter_map(evicted).sum::<u64>();
    sink.report.borrow_mut().missing += evictions;
    if feed.batch(u64::MAX).await.is_ok_and(|later| later.iter().any(|args| is_clients_write(args))) {
        sink.note(
            "the source is still receiving writes: those after the end of the import are not in the cluster",
        );
    }
    Ok(counts)
}

async fn advance(feed: &mut Feed, replay: &mut Replay<'_>, until: u64) -> Result<()> {
    replay.apply(feed.batch(until).await?).await?;
    feed.confirm();
    Ok(())
}

/// Returns true if a command is a write, other than the deletions that expiry also produces.
fn is_clients_write(args: &[Bytes]) -> bool {
    match plan(0, args) {
        Plan::Nothing | Plan::Note(_) | Plan::Select(_) => false,
        Plan::Steps(steps) => !matches!(steps.as_slice(), [Step::Send { name: "del" | "hdel", .. }]),
        _ => true,
    }
}
