//! Command-line arguments of `predis estimate`.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use predis_cli_common::duration::parse_duration;
use predis_cli_common::failure::Failure;
use predis_load::wire::DialArgs;
use predis_model::baselines::RedisCache;
use predis_policy::PolicyKind;
use predis_types::parse_size;

use super::server::simulated_policy;
use crate::input::TraceArgs;

const EXAMPLES: &str = "\
Examples:
  Watch a server for ten minutes:
    predis estimate 127.0.0.1:6379

  Watch one that has a password for an hour, and draw a chart:
    predis estimate cache-1:6379 --token-file password --duration 1h --plot estimate.svg

  Read what `redis-cli monitor` has saved:
    predis estimate monitor.txt.zst --memory 4gb --policy allkeys-lfu";

const SOURCE_HELP: &str =
    "A running server as HOST:PORT, or files with MONITOR's output in their order, or - for standard input";

/// The port of an address that names none.
const DEFAULT_PORT: u16 = 6379;

/// Estimate the hit ratio and the origin time that Predis would have on a Redis's or Valkey's traffic.
///
/// Watches the server with MONITOR, or reads saved output of it, and replays the traffic under the server's eviction policy and
/// under `learned`, at several memory sizes. It sends only INFO and MONITOR, and stores neither keys nor values.
///
/// MONITOR costs the server CPU time for every command. The recording ends early if the server gets too busy, or has to buffer
/// the output. Ctrl-C ends it too, and you still get the estimate.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
#[command(mut_arg("paths", |arg| arg.value_name("SOURCE").help(SOURCE_HELP).long_help(None)))]
#[command(mut_arg("log_key", |arg| arg.hide(true)))]
pub struct EstimateArgs {
    #[command(flatten)]
    pub(super) trace: TraceArgs,

    /// How long to watch a server. The traffic of this time should fill the cache at least twice.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    pub(super) duration: Duration,

    /// The server's maxmemory, such as 4gb [default: what a running server reports].
    #[arg(long, visible_alias = "maxmemory", value_name = "SIZE", value_parser = parse_size)]
    pub(super) memory: Option<u64>,

    /// The server's maxmemory-policy [default: what a running server reports, or else allkeys-lru].
    #[arg(long, visible_alias = "maxmemory-policy", value_name = "NAME", ignore_case = true, value_parser = redis_policy())]
    pub(super) policy: Option<PolicyKind>,

    /// Other memory sizes to compare [default: from a quarter of the server's to four times it].
    #[arg(long, value_name = "SIZE,...", value_delimiter = ',', value_parser = parse_size)]
    pub(super) sizes: Vec<u64>,

    /// Stop watching when the server's main thread uses more than this share of a core. 100 removes the limit.
    #[arg(long, value_name = "PERCENT", default_value = "80", value_parser = percent)]
    pub(super) max_cpu: u8,

    #[command(flatten)]
    pub(super) dial: DialArgs,

    /// Draw the hit ratio and the origin time over the memory size into this SVG file.
    #[arg(long, value_name = "FILE")]
    pub(super) plot: Option<PathBuf>,

    /// Print JSON instead of a table.
    #[arg(long)]
    pub(super) json: bool,
}

impl EstimateArgs {
    /// Returns the server's address as `host:port`, or `None` if the source is a file.
    pub(super) fn address(&self) -> Result<Option<String>, Failure> {
        only_server(self.trace.paths()).map_err(|rule| Failure::usage(anyhow!(rule)))
    }

    /// Fails if the chart's directory is missing, which must be known before a long recording.
    pub(super) fn check_plot(&self) -> Result<(), Failure> {
        match self.plot.as_deref().and_then(Path::parent) {
            Some(directory) if !Path::new(".").join(directory).is_dir() => {
                Err(Failure::usage(anyhow!("--plot: there is no directory {}", directory.display())))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the address of the server among the sources, if there is one.
fn only_server(sources: &[PathBuf]) -> Result<Option<String>, &'static str> {
    for source in sources {
        let found = match (source.metadata(), source.to_str()) {
            (Ok(metadata), _) if metadata.file_type().is_socket() => {
                return Err(
                    "a Unix socket cannot be watched: give HOST:PORT, or save `redis-cli -s SOCKET monitor`",
                );
            }
            (Err(_), Some(text)) => address(text)?,
            _ => None,
        };
        if found.is_some() {
            return if sources.len() == 1 { Ok(found) } else { Err("give either one server or files") };
        }
    }
    Ok(None)
}

/// Parses `host:port` or a URL. No error repeats the text, which may contain a password.
fn address(text: &str) -> Result<Option<String>, &'static str> {
    let has_port = |place: &str| place.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let place = match text.split_once("://") {
        Some(("redis" | "valkey", rest)) => rest.split('/').next().unwrap_or(rest),
        Some(("rediss" | "valkeys", _)) => return Err("for TLS, give the server as HOST:PORT with --tls-ca"),
        Some(_) => return Err("a server must be given as HOST:PORT or as redis://HOST:PORT"),
        None if has_port(text) || text == "localhost" || text.parse::<std::net::Ipv4Addr>().is_ok() => text,
        None => return Ok(None),
    };
    if text.contains('@') {
        return Err("the address must not contain a user or a password: use --user and --token-file");
    }
    Ok(Some(if has_port(place) { place.to_owned() } else { format!("{place}:{DEFAULT_PORT}") }))
}

fn redis_policy() -> impl TypedValueParser<Value = PolicyKind> {
    let names = RedisCache::POLICIES.map(|kind| PossibleValue::new(kind.redis_name()).alias(kind.name()));
    let others = ["noeviction", "volatile-ttl"].map(PossibleValue::new);
    PossibleValuesParser::new(names.into_iter().chain(others))
        .map(|name| simulated_policy(&name.to_lowercase()))
}

fn percent(text: &str) -> Result<u8, &'static str> {
    let percent = text.trim_end_matches('%').parse().ok().filter(|percent| (1..=100).contains(percent));
    percent.ok_or("must be a whole percentage from 1 to 100")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_told_from_a_file() {
        for (text, expected) in [
            ("cache-1:7000", Some("cache-1:7000")),
            ("[::1]:7000", Some("[::1]:7000")),
            ("redis://cache-1/0", Some("cache-1:6379")),
            ("valkey://[::1]", Some("[::1]:6379")),
            ("localhost", Some("localhost:6379")),
            ("monitor.txt", None),
            ("-", None),
        ] {
            assert_eq!(address(text), Ok(expected.map(str::to_owned)), "{text}");
        }
        for wrong in
            ["redis://:hush@cache-1", "redis://a:hu/sh@cache-1", "ann:hush@cache-1:6379", "http://cache-1"]
        {
            assert!(address(wrong).is_err(), "{wrong}");
        }
    }
}
