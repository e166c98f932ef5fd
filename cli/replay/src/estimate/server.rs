//! What a watched server reports about itself, and what watching it has cost it.

use std::collections::BTreeMap;
use std::time::Instant;

use predis_model::baselines::RedisCache;
use predis_policy::PolicyKind;
use serde::Serialize;

use super::simulation::is_growing;

/// One reply to INFO.
#[derive(Clone, Debug)]
pub(super) struct Info {
    fields: BTreeMap<String, String>,
    pub(super) at: Instant,
}

impl Info {
    /// Parses a reply. Its values are escaped, because they are printed.
    pub(super) fn parse(reply: &[u8], at: Instant) -> Info {
        let text = String::from_utf8_lossy(reply);
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Info {
            fields: fields.map(|(name, value)| (name.into(), value.escape_debug().collect())).collect(),
            at,
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    /// Returns a number, or 0 if the server does not report it.
    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// Returns by how much a number has grown since an earlier reply.
    pub(super) fn increase(&self, earlier: &Info, name: &str) -> u64 {
        self.number(name).saturating_sub(earlier.number(name))
    }

    /// Returns the CPU time of the thread that executes commands. Servers before Redis 6.2 report only that of all threads.
    fn cpu_s(&self) -> Option<f64> {
        let seconds =
            |name: &str| self.text(&format!("{name}_main_thread")).or(self.text(name))?.parse::<f64>().ok();
        Some(seconds("used_cpu_user")? + seconds("used_cpu_sys")?)
    }

    /// Returns the percentage of a core that the server has used since an earlier reply. A managed service may hide it.
    pub(super) fn cpu_percent(&self, earlier: &Info) -> Option<f64> {
        let elapsed_s = self.at.duration_since(earlier.at).as_secs_f64();
        (elapsed_s > 0.0).then_some(100.0 * (self.cpu_s()? - earlier.cpu_s()?).max(0.0) / elapsed_s)
    }
}

/// The load that MONITOR has added.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Load {
    pub(super) commands: u64,
    pub(super) bytes_per_s: f64,
    pub(super) cpu_percent_before: Option<f64>,
    pub(super) cpu_percent_during: Option<f64>,
}

/// A server that has been watched.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Server {
    /// The program and its version, such as `Redis 8.2.1`.
    pub(super) version: String,
    /// The limit, or 0 for none.
    pub(super) maxmemory_bytes: u64,
    pub(super) used_memory_bytes: u64,
    pub(super) maxmemory_policy: String,
    /// The part of the limit that holds no keys.
    #[serde(skip)]
    pub(super) overhead_bytes: u64,
    pub(super) is_cluster: bool,
    pub(super) is_replica: bool,
    /// The server's own count during the recording. It includes the reads that the estimate leaves out.
    pub(super) hit_ratio: Option<f64>,
    pub(super) evicted_keys: u64,
    /// Whether its memory is growing towards the limit.
    pub(super) is_filling: bool,
    pub(super) monitor: Load,
    /// Why the recording has ended before its time.
    pub(super) ended_early: Option<String>,
}

impl Server {
    /// Describes a server from its replies at the beginning and at the end of the recording.
    pub(super) fn new(first: &Info, last: &Info, monitor: Load, ended_early: Option<String>) -> Server {
        let version = match first.text("valkey_version") {
            Some(version) => format!("Valkey {version}"),
            None => format!("Redis {}", first.text("redis_version").unwrap_or("of an unknown version")),
        };
        let hits = last.increase(first, "keyspace_hits");
        let reads = hits.saturating_add(last.increase(first, "keyspace_misses"));
        let overheads = ["used_memory_startup", "mem_clients_normal", "mem_replication_backlog"];
        Server {
            version,
            maxmemory_bytes: last.number("maxmemory"),
            used_memory_bytes: last.number("used_memory"),
            maxmemory_policy: last.text("maxmemory_policy").unwrap_or("unknown").to_owned(),
            overhead_bytes: overheads.iter().map(|name| first.number(name)).fold(0, u64::saturating_add),
            is_cluster: first.number("cluster_enabled") == 1,
            is_replica: first.text("role") == Some("slave"),
            hit_ratio: (reads > 0).then(|| hits as f64 / reads as f64),
            evicted_keys: last.increase(first, "evicted_keys"),
            is_filling: last.number("maxmemory") > 0
                && is_growing(first.number("used_memory"), last.number("used_memory")),
            monitor,
            ended_early,
        }
    }

    /// Returns the limit, or without one, the memory that is in use.
    pub(super) fn memory_bytes(&self) -> u64 {
        if self.maxmemory_bytes > 0 { self.maxmemory_bytes } else { self.used_memory_bytes.max(1) }
    }
}

/// Returns the policy with this name. LRU stands in for one that cannot be simulated, and for one that evicts nothing.
pub(super) fn simulated_policy(name: &str) -> PolicyKind {
    name.parse().ok().filter(|policy| RedisCache::POLICIES.contains(policy)).unwrap_or(PolicyKind::Lru)
}
