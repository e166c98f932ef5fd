//! The parameters that CONFIG knows: what each is now, and how a new value of those that can be set is read.
//!
//! Only what has an effect can be set, and [`INERT`]. A parameter is here without that when clients read it and the answer is
//! true. Knows nothing of how a change is carried out.

use super::Request;
use crate::context::NodeContext;
use crate::notifications::Classes;
use crate::session::ListenerKind;
use crate::tunables::LEAST_QUERY_BUFFER_BYTES;
use predis_meta::TenantSettings;
use predis_policy::PolicyKind;
use predis_types::limits::MAX_BULK_BYTES;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// A parameter that can be set, with its new value.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// The default tenant's budget on each node; `None` shares the node's. Agreed on by all nodes.
    MaxMemory(Option<u64>),
    /// The default tenant's eviction policy. Agreed on by all nodes.
    Policy(PolicyKind),
    /// The most connections of this node.
    MaxClients(usize),
    /// After how many seconds this node closes an idle connection.
    Timeout(u64),
    /// How many keys this node remembers readers of.
    TrackedKeys(usize),
    /// A number that this node goes by.
    Number(fn(&NodeContext) -> &AtomicI64, i64),
    /// How much a client of this node may send ahead of the replies that it reads, in bytes.
    QueryBuffer(usize),
    /// From how many milliseconds of a script on this node answers BUSY.
    Busy(u64),
    /// Which keyspace notifications the tenant gets. Agreed on by all nodes.
    Notify(Classes),
    /// Every how many seconds nodes save, if they do. Agreed on by all nodes.
    Save(Option<u64>),
    /// One of [`INERT`].
    Inert(&'static str, i64),
}

type Parse = fn(&str) -> Result<Change, String>;

/// One parameter.
pub(super) struct Parameter {
    pub(super) name: &'static str,
    /// Its value now.
    pub(super) get: fn(&Request<'_>) -> String,
    /// Reads a new value, or says what one must look like. `None` when it cannot be set.
    pub(super) parse: Option<Parse>,
}

impl Parameter {
    const fn fixed(name: &'static str, get: fn(&Request<'_>) -> String) -> Parameter {
        Parameter { name, get, parse: None }
    }
}

/// What tunes Redis's own structures, with its defaults. Programs set these, so they are kept and told; they have no effect.
pub(super) const INERT: &[(&str, i64)] = &[
    ("hash-max-listpack-entries", 128),
    ("hash-max-listpack-value", 64),
    ("hash-max-ziplist-entries", 128),
    ("hash-max-ziplist-value", 64),
    ("hz", 10),
    ("list-compress-depth", 0),
    ("list-max-listpack-size", -2),
    ("list-max-ziplist-size", -2),
    ("maxmemory-samples", 5),
    ("set-max-intset-entries", 512),
    ("set-max-listpack-entries", 128),
    ("set-max-listpack-value", 64),
    ("stream-node-max-bytes", 4096),
    ("zset-max-listpack-entries", 128),
    ("zset-max-listpack-value", 64),
    ("zset-max-ziplist-entries", 128),
    ("zset-max-ziplist-value", 64),
];

const fn busy(name: &'static str) -> Parameter {
    let parse: Parse = |value| {
        let most = predis_engine::SCRIPT_LIMIT_US / 1000;
        let ms = value.parse().map_err(|_| "argument must be a number of milliseconds")?;
        Ok(Change::Busy(if ms == 0 { most } else { most.min(ms) }))
    };
    Parameter {
        name,
        get: |request| request.server.context.engine.executor.busy_ms().to_string(),
        parse: Some(parse),
    }
}

/// All other parameters, by name.
pub(super) static PARAMETERS: &[Parameter] = &[
    Parameter::fixed("appendonly", |_| "no".to_owned()),
    Parameter::fixed("bind", |request| listening(request).0),
    busy("busy-reply-threshold"),
    Parameter {
        name: "client-query-buffer-limit",
        get: |request| request.server.context.tunables.query_buffer_bytes().to_string(),
        parse: Some(parse_query_buffer),
    },
    Parameter::fixed("cluster-enabled", |request| {
        if request.session.listener == ListenerKind::Proxy { "no" } else { "yes" }.to_owned()
    }),
    Parameter::fixed("cluster-require-full-coverage", |_| "no".to_owned()),
    Parameter::fixed("daemonize", |_| "no".to_owned()),
    Parameter::fixed("databases", |_| predis_types::Database::COUNT.to_string()),
    Parameter {
        name: "hll-sparse-max-bytes",
        get: |request| {
            request.server.context.engine.partitions.tuning.hll_sparse_max_bytes.load(Relaxed).to_string()
        },
        parse: Some(|value| {
            parse_number(value, (0, i64::MAX), |context| {
                &context.engine.partitions.tuning.hll_sparse_max_bytes
            })
        }),
    },
    Parameter {
        name: "latency-monitor-threshold",
        get: |request| request.server.context.tunables.slow.spike_ms.load(Relaxed).to_string(),
        parse: Some(|value| parse_number(value, (0, 1 << 40), |context| &context.tunables.slow.spike_ms)),
    },
    busy("lua-time-limit"),
    Parameter {
        name: "maxclients",
        get: |request| request.server.context.tunables.max_clients().to_string(),
        parse: Some(parse_max_clients),
    },
    Parameter {
        name: "maxmemory",
        get: |request| max_memory(request).unwrap_or(0).to_string(),
        parse: Some(parse_max_memory),
    },
    Parameter::fixed("maxmemory-clients", |_| "0".to_owned()),
    Parameter { name: "maxmemory-policy", get: policy_name, parse: Some(parse_policy) },
    Parameter {
        name: "notify-keyspace-events",
        get: |request| {
            request
                .server
                .context
                .channels
                .notified
                .load()
                .get(&request.session.tenant())
                .map(Classes::text)
                .unwrap_or_default()
        },
        parse: Some(|value| {
            Classes::parse(value)
                .map(Change::Notify)
                .ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".into())
        }),
    },
    Parameter::fixed("port", |request| listening(request).1.to_string()),
    Parameter::fixed("proto-max-bulk-len", |_| MAX_BULK_BYTES.to_string()),
    Parameter::fixed("replicaof", |_| String::new()),
    Parameter {
        name: "save",
        get: |request| {
            crate::snapshots::period_s(&request.server.context.meta.published().state)
                .map(|seconds| format!("{seconds} 1"))
                .unwrap_or_default()
        },
        parse: Some(parse_save),
    },
    Parameter::fixed("slaveof", |_| String::new()),
    Parameter {
        name: "slowlog-log-slower-than",
        get: |request| request.server.context.tunables.slow.log_us.load(Relaxed).to_string(),
        parse: Some(|value| parse_number(value, (-1, i64::MAX), |context| &context.tunables.slow.log_us)),
    },
    Parameter {
        name: "slowlog-max-len",
        get: |request| request.server.context.tunables.slow.log_len.load(Relaxed).to_string(),
        parse: Some(|value| parse_number(value, (0, 10_000), |context| &context.tunables.slow.log_len)),
    },
    Parameter {
        name: "stream-node-max-entries",
        get: |request| {
            request.server.context.engine.partitions.tuning.stream_node_max_entries.load(Relaxed).to_string()
        },
        parse: Some(|value| {
            parse_number(value, (0, i64::MAX), |context| {
                &context.engine.partitions.tuning.stream_node_max_entries
            })
        }),
    },
    Parameter {
        name: "timeout",
        get: |request| request.server.context.tunables.timeout_s().to_string(),
        parse: Some(parse_timeout),
    },
    Parameter {
        name: "tracking-table-max-keys",
        get: |request| request.server.context.tracking.most_keys().to_string(),
        parse: Some(|value| {
            value.parse().map(Change::TrackedKeys).map_err(|_| "argument must be a number of keys".into())
        }),
    },
];

/// The parameter of this name, in whatever case.
pub(super) fn named(name: &[u8]) -> Option<&'static Parameter> {
    PARAMETERS.iter().find(|parameter| parameter.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The host and the port that this node accepts connections on.
pub(super) fn listening(request: &Request<'_>) -> (String, u16) {
    match request.server.listening[request.session.listener as usize].get() {
        Some(addr) => (addr.ip().to_string(), addr.port()),
        None => (String::new(), 0),
    }
}

/// The settings of the connection's tenant, as last agreed on and applied here.
pub(super) fn settings(request: &Request<'_>) -> Option<TenantSettings> {
    let published = request.server.context.meta.published();
    published.state.tenants().get(&request.session.tenant()).map(|tenant| tenant.settings.clone())
}

/// What the tenant's keys may take on this node, in bytes.
pub(super) fn max_memory(request: &Request<'_>) -> Option<u64> {
    let own = settings(request).and_then(|settings| settings.memory_bytes);
    own.or_else(|| request.server.context.engine.memory.bytes())
}

/// The policy's name, by which Redis's clients know it if it is one of Redis's.
pub(super) fn policy_name(request: &Request<'_>) -> String {
    let name = settings(request).map(|settings| settings.policy).unwrap_or_default();
    name.parse().map_or(name, |kind: PolicyKind| kind.redis_name().to_owned())
}

fn parse_policy(value: &str) -> Result<Change, String> {
    let names = || PolicyKind::every().map(PolicyKind::redis_name).collect::<Vec<_>>().join(", ");
    let rule = |_| format!("argument(s) must be one of the following: {}", names());
    value.parse().map(Change::Policy).map_err(rule)
}

/// Pairs of seconds and changes, of which the fewest seconds count.
fn parse_save(value: &str) -> Result<Change, String> {
    let numbers: Result<Vec<u32>, _> = value.split_whitespace().map(str::parse).collect();
    let numbers = numbers.ok().filter(|numbers| numbers.len() % 2 == 0).ok_or("Invalid save parameters")?;
    Ok(Change::Save(numbers.into_iter().step_by(2).min().map(|seconds| seconds.max(1).into())))
}

fn parse_max_memory(value: &str) -> Result<Change, String> {
    let bytes = memory_bytes(value).ok_or("argument must be a memory value")?;
    Ok(Change::MaxMemory(Some(bytes).filter(|bytes| *bytes > 0)))
}

fn parse_max_clients(value: &str) -> Result<Change, String> {
    let rule = "argument must be between 1 and 1000000 inclusive";
    let count = value.parse().ok().filter(|count| (1..=1_000_000).contains(count));
    count.map(Change::MaxClients).ok_or(rule.to_owned())
}

fn parse_number(
    value: &str,
    (least, most): (i64, i64),
    limit: fn(&NodeContext) -> &AtomicI64,
) -> Result<Change, String> {
    let value = value.parse().ok().filter(|value| (least..=most).contains(value));
    value
        .map(|value| Change::Number(limit, value))
        .ok_or_else(|| format!("argument must be between {least} and {most} inclusive"))
}

fn parse_timeout(value: &str) -> Result<Change, String> {
    let rule = "argument must be between 0 and 2147483647 inclusive";
    let seconds = value.parse().ok().filter(|seconds| *seconds <= i32::MAX as u64);
    seconds.map(Change::Timeout).ok_or(rule.to_owned())
}

fn parse_query_buffer(value: &str) -> Result<Change, String> {
    let bytes = memory_bytes(value).ok_or("argument must be a memory value")?;
    let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes >= LEAST_QUERY_BUFFER_BYTES);
    let rule = || format!("argument must be between {LEAST_QUERY_BUFFER_BYTES} and {} inclusive", usize::MAX);
    bytes.map(Change::QueryBuffer).ok_or_else(rule)
}

/// A size as Redis writes it: `1k` is 1000, `1kb` 1024, likewise m and g; `b` or nothing for bytes.
fn memory_bytes(value: &str) -> Option<u64> {
    let value = value.to_ascii_lowercase();
    let digits = value.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = value.split_at(digits);
    let scale: u64 = match unit {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_with_redis_s_units_and_rules() {
        for (text, bytes) in
            [("0", 0), ("100", 100), ("1k", 1000), ("2KB", 2048), ("3mb", 3 << 20), ("1gb", 1 << 30)]
        {
            assert_eq!(memory_bytes(text), Some(bytes), "{text}");
        }
        for text in ["", "kb", "-1", "1tb", "1.5gb", "99999999999gb"] {
            assert_eq!(memory_bytes(text), None, "{text}");
        }
        assert!(matches!(parse_policy("allkeys-LRU"), Ok(Change::Policy(PolicyKind::Lru))));
        assert!(matches!(parse_policy("s3fifo"), Ok(Change::Policy(PolicyKind::S3fifo))));
        assert!(matches!(parse_policy("volatile-TTL"), Ok(Change::Policy(PolicyKind::VolatileTtl))));
        assert_eq!(
            parse_policy("mru").unwrap_err(),
            "argument(s) must be one of the following: allkeys-lru, fifo, s3fifo, sieve, 2q, arc, allkeys-lfu, gdsf, \
             lirs, wtinylfu, learned, allkeys-random, volatile-lru, volatile-lfu, volatile-random, volatile-ttl, noeviction"
        );
        assert!(matches!(parse_max_memory("0"), Ok(Change::MaxMemory(None))));
        assert!(parse_max_clients("0").is_err() && parse_timeout("-1").is_err());
        assert!(matches!(parse_query_buffer("1mb"), Ok(Change::QueryBuffer(1_048_576))));
        assert!(parse_query_buffer("1048575").is_err() && parse_query_buffer("much").is_err());
    }

    #[test]
    fn names_are_sorted_and_small() {
        assert!(PARAMETERS.windows(2).all(|pair| pair[0].name < pair[1].name));
        assert!(named(b"MaxMemory").is_some() && named(b"maxmemory2").is_none());
    }
}
