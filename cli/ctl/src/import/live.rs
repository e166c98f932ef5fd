//! An import from a running source: copy, follow, and when told to stop catch up and count. Does not know signals.

use super::{
    feed::Feed,
    plan::{Plan, Step, plan},
    replay::Replay,
    report::Count,
    sink::Sink,
    snapshot,
    source::Source,
};
use crate::bar::Steps;
use anyhow::{Context, Result};
use bytes::Bytes;
use predis_cli_common::output;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// How often the source is asked how far it is; that keeps the connection for questions open too.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// How often counts are taken anew while they differ: a key that was copied may be ahead of them.
const RECOUNTS: usize = 4;

/// Imports until `stopping` is set.
pub(super) async fn run(
    source: &Source,
    sink: &Sink,
    stopping: &Cell<bool>,
    quiet: bool,
) -> Result<Vec<Count>> {
    // What can be refused is tried before the source makes a snapshot.
    let mut link = source.connect().await?;
    link.moment().await?;
    sink.reach().await?;
    let (file, mut feed) = Feed::begin(link, quiet).await?;
    snapshot::verify(&file, quiet).await.context("the source's snapshot")?;
    let copied = snapshot::copy(&file, sink, quiet).await?;
    drop(file);
    let mut replay = Replay::new(sink, source.connect().await?, copied.selected);
    let keys = sink.report.borrow().keys;
    output::say(format!(
        "copied {keys} keys, following {}: stop its writers, then press Ctrl-C",
        source.addr
    ));
    let mut steps = Steps::new(0, "{msg}", quiet);
    let mut asked = Instant::now();
    while !stopping.get() {
        advance(&mut feed, &mut replay, u64::MAX).await?;
        if asked.elapsed() >= ASK_EVERY {
            let behind = replay.link.moment().await?.offset.saturating_sub(feed.offset);
            steps.show(
                0,
                format!("replayed {} commands, {behind} bytes behind", sink.report.borrow().replayed),
            );
            asked = Instant::now();
        }
    }
    steps.end();
    let mut counts = Vec::new();
    for _ in 0..=RECOUNTS {
        let moment = replay.link.moment().await?;
        while feed.offset < moment.offset {
            advance(&mut feed, &mut replay, moment.offset).await?;
        }
        replay.settle().await?;
        counts = sink.count(&moment.keys).await?;
        if counts.iter().all(Count::agrees) {
            break;
        }
    }
    if feed.batch(u64::MAX).await.is_ok_and(|later| later.iter().any(|args| is_clients_write(args))) {
        sink.report
            .borrow_mut()
            .note("the source is still written to: the cluster lacks what came after the end");
    }
    Ok(counts)
}

async fn advance(feed: &mut Feed, replay: &mut Replay<'_>, until: u64) -> Result<()> {
    replay.apply(feed.batch(until).await?).await?;
    feed.confirm();
    Ok(())
}

/// Whether a command writes, and is not what expiry sends.
fn is_clients_write(args: &[Bytes]) -> bool {
    match plan(0, args) {
        Plan::Nothing | Plan::Note(_) | Plan::Select(_) => false,
        Plan::Steps(steps) => !matches!(steps.as_slice(), [Step::Send { name: "del" | "hdel", .. }]),
        _ => true,
    }
}
