//! The signals that a command hears. SIGINT, SIGTERM and SIGHUP, which comes when its terminal is closed, end it; a server
//! reads its settings again on SIGHUP.

use anyhow::Context;
use std::future::pending;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The handlers of those that end a command, installed.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` where SIGHUP ends nothing.
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the handlers: from now on the signals no longer kill the process. One that was started to outlive its
    /// terminal, as by `nohup`, goes on when that is closed.
    pub fn install() -> anyhow::Result<Signals> {
        let hangup = if outlives_terminal() { None } else { Some(install(SignalKind::hangup())?) };
        Signals::with(hangup)
    }

    /// The same for a server, to which SIGHUP says something else.
    pub fn of_server() -> anyhow::Result<(Signals, Hangups)> {
        // A write beyond the limit on file sizes then fails with an error that names the file, instead of killing the process.
        // The handler stays installed when its stream is dropped.
        drop(install(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?);
        Ok((Signals::with(None)?, Hangups(install(SignalKind::hangup())?)))
    }

    fn with(hangup: Option<Signal>) -> anyhow::Result<Signals> {
        Ok(Signals {
            interrupt: install(SignalKind::interrupt())?,
            terminate: install(SignalKind::terminate())?,
            hangup,
        })
    }

    /// The next signal's name.
    pub async fn next(&mut self) -> &'static str {
        let Signals { interrupt, terminate, hangup } = self;
        let hung_up = async {
            match hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        tokio::select! {
            _ = interrupt.recv() => "SIGINT",
            _ = terminate.recv() => "SIGTERM",
            _ = hung_up => "SIGHUP",
        }
    }
}

/// The handler of a server's SIGHUP, installed: it kills the process no longer.
pub struct Hangups(Signal);

impl Hangups {
    /// Waits for the next one; several that come close to each other are one.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

fn install(kind: SignalKind) -> anyhow::Result<Signal> {
    signal(kind).context("cannot listen for signals")
}

/// Whether whoever started the process had SIGHUP ignored: a handler would undo that.
fn outlives_terminal() -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores_hangup(&status))
}

/// Whether SIGHUP, the first signal, is among those that a process ignores, by its status as Linux writes it.
fn ignores_hangup(status: &str) -> bool {
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_signal_of_the_mask_is_the_hangup() {
        for (mask, ignored) in
            [("0000000000000000", false), ("0000000000001001", true), ("0000000000001000", false)]
        {
            let status = format!("Name:\tpredis\nSigBlk:\t0000000000000001\nSigIgn:\t{mask}\nSigCgt:\t1\n");
            assert_eq!(ignores_hangup(&status), ignored, "{mask}");
        }
        assert!(!ignores_hangup("") && !ignores_hangup("SigIgn:\tnone"));
    }
}
