//! `predis doctor`: diagnoses a Redis, Valkey or Predis server from INFO and a sample of its keys. It writes no data.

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

/// The time limit for sampling keys. The whole command times out after three times this long.
const LIMIT: Duration = Duration::from_secs(10);

/// The examples in the command's help.
pub const EXAMPLES: &str = crate::examples::DOCTOR;

/// Diagnose a Redis, Valkey or Predis server, and estimate what would change on Predis.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DoctorArgs {
    /// The RESP address of a server, or of one node of a cluster.
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:6379")]
    addr: String,
    /// Number of random keys to sample.
    #[arg(long, value_name = "N", default_value = "500")]
    sample: usize,
    #[command(flatten)]
    dial: DialArgs,
    /// Print JSON instead of text.
    #[arg(long)]
    pub json: bool,
}

#[derive(Default)]
struct Seen {
    info: BTreeMap<String, String>,
    keys: u64,
    /// The bytes that the sampled strings use on the server, and the bytes that Predis would count for them.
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
    // Keep sampling from updating the keys' LRU and LFU data, if the server supports that.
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
    /// Returns a numeric INFO field. A missing field is NaN, so every comparison with it is false.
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
            (most == 0.0, "maxmemory is not set: the server can grow until the operating system kills it".to_owned()),
            (
                most > 0.0 && used > 0.9 * most && is("maxmemory_policy", "noeviction"),
                "memory is over 90% of maxmemory and the policy is noeviction: writes will fail when it is full".to_owned(),
            ),
            (
                used > 1e8 && of("used_memory_rss") > 1.5 * used,
                format!("memory is fragmented: RSS is {:.1} times used_memory", of("used_memory_rss") / used),
            ),
            (of("keyspace_misses") > of("keyspace_hits").max(1000.0), "most reads miss: the hit ratio is below 50%".to_owned()),
            (
                of("rejected_connections") > 0.0,
                format!("{} connections were rejected: raise maxclients", of("rejected_connections")),
            ),
            (
                of("total_connections_received") > (of("total_commands_processed") / 5.0).max(1000.0),
                "clients send fewer than 5 commands per connection: use a connection pool".to_owned(),
            ),
            (is("master_link_status", "down"), "this replica's link to its primary is down".to_owned()),
            (
                is("rdb_last_bgsave_status", "err") || is("aof_last_write_status", "err"),
                "the last RDB save or AOF write failed".to_owned(),
            ),
            (
                self.info.contains_key("cmdstat_keys"),
                "clients call KEYS, which blocks other clients: use SCAN".to_owned(),
            ),
            (*largest >= 1 << 20, format!("big key: \"{key}\" uses {}", HumanBytes(*largest))),
        ];
        all.into_iter().filter_map(|(holds, words)| holds.then_some(words)).collect()
    }

    fn on_predis(&self) -> Vec<String> {
        let ((there, here), misses, evicted) =
            (self.strings, self.field("keyspace_misses"), self.field("evicted_keys"));
        let memory = match there {
            0 => "memory: no estimate, because the sample contains no string keys".to_owned(),
            _ => format!(
                "memory: the strings among {} sampled keys use {} according to MEMORY USAGE, and would use {} per replica",
                self.keys,
                HumanBytes(there),
                HumanBytes(here)
            ),
        };
        let misses = format!(
            "misses: eviction may have caused up to about {} of {misses} misses; run `predis estimate` on this server to see how many Predis would avoid",
            evicted.min(misses)
        );
        let lacking = (!self.unknown_commands.is_empty()).then(|| {
            format!(
                "Predis does not support these commands, which clients call: {}",
                self.unknown_commands.join(" ")
            )
        });
        [memory].into_iter().chain((!evicted.is_nan()).then_some(misses)).chain(lacking).collect()
    }
}

/// Runs `predis doctor`.
///
/// # Errors
/// Fails if the arguments are invalid or the server cannot be queried. Findings are not errors.
pub fn run(args: &DoctorArgs) -> Result<(), Failure> {
    let (dialer, addr) =
        (args.dial.dialer()?, args.addr.trim_start_matches("redis://").trim_end_matches('/'));
    if addr.contains('@') {
        return Err(Failure::usage(anyhow::anyhow!(
            "the address must not contain a password: use --user and --token-file"
        )));
    }
    let looked = async { look(&mut dialer.connect(addr).await?, args.sample).await };
    let seen = predis_cli_common::runtime::block_on(async { tokio::time::timeout(3 * LIMIT, looked).await })?;
    let seen = seen
        .with_context(|| format!("timed out waiting for {addr}"))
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
