//! `predis doctor`: what is wrong with a Redis, Valkey or Predis, by INFO and a sample of its keys. Changes nothing.

use crate::{answer::Answer, show};
use anyhow::Context;
use clap::Args;
use indicatif::HumanBytes;
use predis_cli_common::failure::Failure;
use predis_load::wire::{DialArgs, Wire, WireError};
use predis_resp::Reply;
use predis_shard::Cost;
use serde_json::json;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The sample ends after so long, and all of it after three times that.
const LIMIT: Duration = Duration::from_secs(10);

/// Which server.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// One server, or one node of a cluster.
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:6379")]
    addr: String,
    /// How many keys are looked at.
    #[arg(long, value_name = "N", default_value = "500")]
    sample: usize,
    #[command(flatten)]
    dial: DialArgs,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Default)]
struct Seen {
    info: BTreeMap<String, String>,
    keys: u64,
    /// What the sample's strings take there, and would of a budget here.
    strings: (u64, u64),
    largest: (u64, String),
    unknown_commands: Vec<String>,
}

async fn number(wire: &mut Wire, args: &[&[u8]]) -> Result<Option<u64>, WireError> {
    Ok(if let Reply::Integer(number) = wire.call(args).await? { number.try_into().ok() } else { None })
}

async fn look(wire: &mut Wire, sample: usize) -> Result<Seen, WireError> {
    let (mut seen, begun) = (Seen::default(), Instant::now());
    if let Reply::Bulk(text) = wire.demand("INFO", &[b"INFO", b"all"]).await? {
        seen.info = String::from_utf8_lossy(&text)
            .lines()
            .filter_map(|line| line.split_once(':'))
            .map(|(name, value)| (name.escape_debug().to_string(), value.escape_debug().to_string()))
            .collect();
    }
    let called = seen.info.keys().filter_map(|name| name.strip_prefix("cmdstat_")?.split('|').next());
    seen.unknown_commands =
        called.filter(|name| predis_resp::find(name.as_bytes()).is_none()).map(str::to_uppercase).collect();
    seen.unknown_commands.dedup();
    // Keeps the sample from looking used, where the server can.
    wire.call(&[b"CLIENT", b"NO-TOUCH", b"ON"]).await?;
    for _ in (0..sample).take_while(|_| begun.elapsed() < LIMIT) {
        let Reply::Bulk(key) = wire.call(&[b"RANDOMKEY"]).await? else { break };
        let Some(bytes) = number(wire, &[b"MEMORY", b"USAGE", &key]).await? else { continue };
        seen.keys += 1;
        seen.largest = seen.largest.max((bytes, format!("{:.80}", key.escape_ascii().to_string())));
        if !seen.info.contains_key("predis_version")
            && wire.call(&[b"TYPE", &key]).await? == Reply::Simple("string".into())
            && let Some(length) = number(wire, &[b"STRLEN", &key]).await?
        {
            let expires = number(wire, &[b"TTL", &key]).await?.is_some();
            seen.strings = (
                seen.strings.0.saturating_add(bytes),
                seen.strings.1 + Cost::Memory.of(key.len(), length.min(1 << 32) as usize, expires),
            );
        }
    }
    Ok(seen)
}

impl Seen {
    /// NaN for what the server does not say, which no comparison holds for.
    fn field(&self, name: &str) -> f64 {
        self.info.get(name).and_then(|value| value.parse().ok()).unwrap_or(f64::NAN)
    }

    fn findings(&self) -> Vec<String> {
        let (is, of) = (
            |name: &str, value: &str| self.info.get(name).is_some_and(|said| said == value),
            |name| self.field(name),
        );
        let (used, most, (largest, key)) = (of("used_memory"), of("maxmemory"), &self.largest);
        let all = [
            (most == 0.0, "there is no maxmemory: it grows until the system ends it".to_owned()),
            (
                most > 0.0 && used > 0.9 * most && is("maxmemory_policy", "noeviction"),
                "it is nearly full under noeviction: writes will fail".to_owned(),
            ),
            (
                used > 1e8 && of("used_memory_rss") > 1.5 * used,
                format!("the process takes {:.1} times what its data does", of("used_memory_rss") / used),
            ),
            (of("keyspace_misses") > of("keyspace_hits").max(1000.0), "most reads miss".to_owned()),
            (
                of("rejected_connections") > 0.0,
                format!("{} connections were refused: raise maxclients", of("rejected_connections")),
            ),
            (
                of("total_connections_received") > (of("total_commands_processed") / 5.0).max(1000.0),
                "clients connect for a few commands each: use a pool".to_owned(),
            ),
            (is("master_link_status", "down"), "this replica has lost its primary".to_owned()),
            (
                is("rdb_last_bgsave_status", "err") || is("aof_last_write_status", "err"),
                "its last write to disk failed".to_owned(),
            ),
            (
                self.info.contains_key("cmdstat_keys"),
                "somebody calls KEYS, which holds up others: use SCAN".to_owned(),
            ),
            (*largest >= 1 << 20, format!("the key \"{key}\" takes {}", HumanBytes(*largest))),
        ];
        all.into_iter().filter_map(|(holds, words)| holds.then_some(words)).collect()
    }

    fn on_predis(&self) -> Vec<String> {
        let ((there, here), misses, evicted) =
            (self.strings, self.field("keyspace_misses"), self.field("evicted_keys"));
        let memory = match there {
            0 => "memory: not known, the sample has no string".to_owned(),
            _ => format!(
                "memory: the strings among {} keys take {} by MEMORY USAGE, and would take {} of a budget for each copy",
                self.keys,
                HumanBytes(there),
                HumanBytes(here)
            ),
        };
        let misses = format!(
            "misses: eviction can have caused about {} of its {misses}; predis replay says of a trace how many would go",
            evicted.min(misses)
        );
        let lacking = (!self.unknown_commands.is_empty())
            .then(|| format!("Predis lacks commands that are called: {}", self.unknown_commands.join(" ")));
        [memory].into_iter().chain((!evicted.is_nan()).then_some(misses)).chain(lacking).collect()
    }
}

/// Looks, and says what it found.
pub fn run(args: &DoctorArgs) -> Result<(), Failure> {
    let (dialer, addr) =
        (args.dial.dialer()?, args.addr.trim_start_matches("redis://").trim_end_matches('/'));
    if addr.contains('@') {
        return Err(Failure::usage(anyhow::anyhow!(
            "the address must have no password in it: give --user and --token-file"
        )));
    }
    let looked = async { look(&mut dialer.connect(addr).await?, args.sample).await };
    let seen = predis_cli_common::runtime::block_on(async { tokio::time::timeout(3 * LIMIT, looked).await })?;
    let seen = seen
        .with_context(|| format!("{addr} does not answer"))
        .map_err(Failure::failed)?
        .map_err(Failure::failed)?;
    let server = ["predis", "valkey", "redis"]
        .into_iter()
        .find_map(|name| Some(format!("{name} {}", seen.info.get(&format!("{name}_version"))?)))
        .unwrap_or_default();
    let (findings, on_predis) =
        (seen.findings(), if server.starts_with("predis") { Vec::new() } else { seen.on_predis() });
    let list = |lines: &[String]| lines.iter().map(|line| format!("\n  {line}")).collect::<String>();
    let text = format!(
        "{addr}, {server}: {} finding{}{}{}{}",
        findings.len(),
        if findings.len() == 1 { "" } else { "s" },
        list(&findings),
        if on_predis.is_empty() { "" } else { "\non Predis" },
        list(&on_predis)
    );
    show(
        &Answer::new(
            text,
            json!({"server": server, "findings": findings, "on_predis": on_predis, "sampled_keys": seen.keys}),
        ),
        args.json,
    )
}
