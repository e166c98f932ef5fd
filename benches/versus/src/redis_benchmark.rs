//! Finds and runs `redis-benchmark`.

use crate::{
    programs::{self, Program},
    stop,
};
use anyhow::{Context, ensure};
use std::{
    io::{Read, Seek},
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

/// Valkey's copy of the tool takes the same arguments.
const NAMES: [&str; 2] = ["redis-benchmark", "valkey-benchmark"];

/// The time after which a run counts as hung. The tool retries forever if its server has exited.
const TIME_LIMIT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The executable of `redis-benchmark`.
pub(crate) struct RedisBenchmark(PathBuf);

/// The result of one test.
#[derive(Debug, PartialEq)]
pub(crate) struct Report {
    /// Commands per second.
    pub(crate) rate: f64,
    /// Old versions report no latencies.
    pub(crate) p99_ms: Option<f64>,
}

/// A process that is killed when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The process has usually exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl RedisBenchmark {
    /// Looks in `REDIS_BENCHMARK`, beside the servers' executables, and on the PATH.
    pub(crate) fn find(servers: &[Program]) -> anyhow::Result<RedisBenchmark> {
        let peers = servers.iter().filter(|server| server.kind.is_peer());
        let beside = peers.flat_map(|server| NAMES.map(|name| server.path.with_file_name(name)));
        let mut candidates = beside.chain(NAMES.into_iter().flat_map(programs::on_path));
        let path = programs::named_by("REDIS_BENCHMARK")?.or_else(|| candidates.find(|path| path.is_file()));
        path.map(RedisBenchmark).context(
            "redis-benchmark is neither on the PATH nor named by REDIS_BENCHMARK; Debian has it in redis-tools",
        )
    }

    /// Returns the tool's name and version.
    pub(crate) fn version(&self) -> anyhow::Result<String> {
        let output = Command::new(&self.0).arg("--version").stdin(Stdio::null()).output();
        let output = output.with_context(|| format!("cannot run {}", self.0.display()))?;
        Ok(String::from_utf8_lossy(&output.stdout).split_whitespace().take(2).collect::<Vec<_>>().join(" "))
    }

    /// Runs one test on this thread's core. Fails if the server replies with an error.
    pub(crate) fn run(&self, port: u16, args: &[String]) -> anyhow::Result<Report> {
        let mut log = tempfile::tempfile().context("cannot create a temporary file")?;
        let child = Command::new(&self.0)
            .args(["-h", "127.0.0.1", "-p", &port.to_string(), "--csv"])
            .args(args)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?)
            .spawn();
        let mut running = Running(child.with_context(|| format!("cannot start {}", self.0.display()))?);
        let started = Instant::now();
        let status = loop {
            stop::pause(POLL_INTERVAL)?;
            if let Some(status) = running.0.try_wait()? {
                break status;
            }
            ensure!(started.elapsed() < TIME_LIMIT, "redis-benchmark did not finish within {TIME_LIMIT:?}");
        };
        let mut output = Vec::new();
        log.rewind()?;
        log.read_to_end(&mut output)?;
        let output = String::from_utf8_lossy(&output);
        ensure!(status.success(), "redis-benchmark ended with {status}:\n{output}");
        report(&output).with_context(|| format!("redis-benchmark reported no rate:\n{output}"))
    }
}

/// Reads the CSV output. The first column is the command, which may contain commas.
fn report(output: &str) -> Option<Report> {
    output.lines().find_map(|line| {
        let column = |index| line.split("\",\"").nth(index)?.trim_end_matches('"').parse().ok();
        Some(Report { rate: column(1)?, p99_ms: column(6) })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(output: &str) -> Option<f64> {
        report(output).map(|report| report.rate)
    }

    #[test]
    fn the_p99_is_the_seventh_column() {
        let output = r#""SET","20525.98","30.737","0.352","27.423","71.551","86.975","87.807""#;
        assert_eq!(report(output), Some(Report { rate: 20525.98, p99_ms: Some(86.975) }));
    }

    #[test]
    fn the_rate_is_the_second_column_of_the_result() {
        let output = "WARNING: Could not fetch server CONFIG\n\
                      \"test\",\"rps\",\"avg_latency_ms\"\n\
                      \"XADD s MAXLEN ~ 1000 * f,g v\",\"81300.81\",\"0.321\"\n";
        assert_eq!(rate(output), Some(81300.81));
        assert_eq!(rate("\"GET\",\"1000.50\"\n"), Some(1000.5));
        assert_eq!(rate("Error from server: ERR unknown command\n"), None);
    }
}
