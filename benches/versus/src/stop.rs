//! An end before the end: work looks whether it was asked to stop, so that what it started is ended by its drop.

use anyhow::{Context, ensure};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};

static ASKED: AtomicBool = AtomicBool::new(false);

/// How often a sleeping benchmark checks whether it has been asked to stop.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Runs `work` on a thread of its own, which can be bound to a core. The first SIGINT, SIGTERM or SIGHUP asks it to stop.
pub(crate) fn run_until_signal(
    work: impl FnOnce() -> anyhow::Result<()> + Send + 'static,
) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let mut work = tokio::task::spawn_blocking(work);
        tokio::select! {
            done = &mut work => return done.context("the work panicked")?,
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
        ASKED.store(true, Ordering::Relaxed);
        work.await.context("the work panicked")?
    })
}

/// An error once it was asked to stop.
pub(crate) fn check() -> anyhow::Result<()> {
    ensure!(!ASKED.load(Ordering::Relaxed), "stopped");
    Ok(())
}

/// A pause that ends when it is asked to stop.
pub(crate) fn pause(time: Duration) -> anyhow::Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        check()?;
        std::thread::sleep(LOOK_EVERY.min(time));
    }
    Ok(())
}
