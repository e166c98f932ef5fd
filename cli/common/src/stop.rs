//! Signal handling. SIGINT, SIGTERM and SIGHUP (a closed terminal) stop a command; a server reloads its configuration
//! on SIGHUP instead.

use anyhow::Context;
use std::future::pending;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The installed handlers for the signals that stop a command.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
    /// `None` if SIGHUP does not stop the command.
    hangup: Option<Signal>,
}

impl Signals {
    /// Installs the handlers, after which the signals no longer kill the process. If SIGHUP was ignored at startup, as
    /// under `nohup`, it stays ignored.
    pub fn install() -> anyhow::Result<Signals> {
        let hangup = if outlives_terminal() { None } else { Some(install(SignalKind::hangup())?) };
        Signals::with(hangup)
    }

    /// Installs the handlers for a server, which receives SIGHUP separately as a request to reload.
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

    /// Waits for the next signal and returns its name.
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

/// The installed SIGHUP handler of a server.
pub struct Hangups(Signal);

impl Hangups {
    /// Waits for the next SIGHUP. Signals that arrive close together may be merged into one.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

/// Installs a handler for SIGTSTP, after which Ctrl-Z no longer suspends the process.
pub fn suspensions() -> anyhow::Result<Signal> {
    install(SignalKind::from_raw(rustix::process::Signal::TSTP.as_raw()))
}

fn install(kind: SignalKind) -> anyhow::Result<Signal> {
    signal(kind).context("cannot install signal handlers")
}

/// Returns true if the parent process set SIGHUP to be ignored. Installing a handler would undo that.
fn outlives_terminal() -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| ignores_hangup(&status))
}

/// Returns true if the text of `/proc/self/status` lists SIGHUP (bit 0) as ignored.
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
