//! The parameters of CONFIG GET and CONFIG SET: how to read each one, and how to parse a new value.
//!
//! A parameter is writable only if it has an effect in Predis, or is one of [`IGNORED_PARAMETERS`]. A read-only
//! parameter is listed if clients ask for it and Predis has a truthful value for it. The `config` module applies the
//! changes. Standalone mode has further parameters, in `standalone::directives`, which take precedence over these.

use super::Request;
use crate::append_log::{APPENDFSYNC, APPENDONLY, LogParameter, REWRITE_MIN_SIZE, REWRITE_PERCENTAGE};
use crate::client_limits::{ClientMemoryLimit, OutputLimitsUpdate};
use crate::context::NodeContext;
use crate::notifications::EventClasses;
use crate::session::ListenerKind;
use crate::tunables::{MIN_QUERY_BUFFER_BYTES, Tunables, parse_memory_size};
use predis_meta::TenantSettings;
use predis_policy::PolicyKind;
use predis_router::Endpoint;
use predis_types::{limits::MAX_BULK_BYTES, lock};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// The reason for which CONFIG SET rejects a read-only parameter.
pub(crate) const IMMUTABLE: &str = "can't set immutable config";

/// A writable parameter with its new, validated value.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// The tenant's memory limit on each node, which is cluster-wide; with `None`, the tenant shares the node's limit. In
    /// standalone mode, it is the node's limit instead.
    MaxMemory(Option<u64>),
    /// The eviction policy of the client's tenant. Cluster-wide.
    Policy(PolicyKind),
    /// One of this node's [`Tunables`].
    Tunable(TunableChange),
    /// The maximum number of keys in this node's CLIENT TRACKING table.
    TrackedKeys(usize),
    /// An integer setting of this node: a function that selects the field, and the new value.
    Number(fn(&NodeContext) -> &AtomicI64, i64),
    /// How long a script may run, in milliseconds, before this node replies BUSY to the commands that wait for it.
    BusyThreshold(u64),
    /// The classes of keyspace notifications that the client's tenant receives. Cluster-wide.
    Notify(EventClasses),
    /// The interval between automatic snapshots in seconds, or `None` for no periodic snapshots. Cluster-wide. Standalone mode
    /// has its own `save`.
    Save(Option<u64>),
    /// The normalized value of a setting of the append-only log. Cluster-wide.
    AppendLog(String),
    /// The name and new value of one of [`IGNORED_PARAMETERS`].
    Ignored(&'static str, i64),
}

/// A new value for one of the [`Tunables`], which outlast the node's incarnations.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TunableChange {
    /// The maximum number of client connections.
    MaxClients(usize),
    /// The idle time, in seconds, after which a connection is closed.
    Timeout(u64),
    /// How many bytes of requests a client may send ahead of the replies that it has read.
    QueryBuffer(usize),
    /// The limits on a client's unsent replies.
    OutputLimits(OutputLimitsUpdate),
    /// The limit on the buffers of all clients.
    ClientMemory(ClientMemoryLimit),
}

impl TunableChange {
    /// Stores the value.
    pub(crate) fn apply(self, tunables: &Tunables) {
        match self {
            TunableChange::MaxClients(count) => tunables.set_max_clients(count),
            TunableChange::Timeout(seconds) => tunables.set_timeout_s(seconds),
            TunableChange::QueryBuffer(bytes) => tunables.set_query_buffer_bytes(bytes),
            TunableChange::OutputLimits(update) => lock(&tunables.output_limits).update(update),
            TunableChange::ClientMemory(limit) => tunables.set_client_memory_limit(limit),
        }
    }
}

impl From<TunableChange> for Change {
    fn from(change: TunableChange) -> Change {
        Change::Tunable(change)
    }
}

/// Parses a parameter's new value. The error says what a valid value looks like.
type Parse = fn(&str) -> Result<Change, String>;

/// A parameter of CONFIG GET and CONFIG SET.
pub(crate) struct Parameter {
    /// The name, in lowercase.
    pub(crate) name: &'static str,
    /// Returns the current value.
    pub(super) get: fn(&Request<'_>) -> String,
    /// Parses a new value, or is `None` if the parameter is read-only.
    pub(crate) parse: Option<Parse>,
}

impl Parameter {
    const fn read_only(name: &'static str, get: fn(&Request<'_>) -> String) -> Parameter {
        Parameter { name, get, parse: None }
    }
}

/// The parameters that tune Redis's internals, with their defaults. They have no effect in Predis, but applications set
/// them, so CONFIG SET stores their values and CONFIG GET returns them.
pub(super) const IGNORED_PARAMETERS: &[(&str, i64)] = &[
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

/// Defines `busy-reply-threshold` or its older name `lua-time-limit`. A value of 0, or one above the time limit of
/// scripts, is replaced by that limit.
const fn busy_threshold(name: &'static str) -> Parameter {
    let parse: Parse = |value| {
        let max_ms = predis_engine::SCRIPT_LIMIT_US / 1000;
        let ms = value.parse().map_err(|_| "argument must be a number of milliseconds")?;
        Ok(Change::BusyThreshold(if ms == 0 { max_ms } else { max_ms.min(ms) }))
    };
    Parameter {
        name,
        get: |request| request.server.context.engine.executor.busy_ms().to_string(),
        parse: Some(parse),
    }
}

/// All parameters except [`IGNORED_PARAMETERS`], sorted by name.
pub(super) static PARAMETERS: &[Parameter] = &[
    Parameter {
        name: APPENDFSYNC.name,
        get: |request| log_setting(request, APPENDFSYNC),
        parse: Some(|value| APPENDFSYNC.normalize(value).map(Change::AppendLog)),
    },
    Parameter {
        name: APPENDONLY.name,
        get: |request| log_setting(request, APPENDONLY),
        parse: Some(|value| APPENDONLY.normalize(value).map(Change::AppendLog)),
    },
    Parameter {
        name: REWRITE_MIN_SIZE.name,
        get: |request| log_setting(request, REWRITE_MIN_SIZE),
        parse: Some(|value| REWRITE_MIN_SIZE.normalize(value).map(Change::AppendLog)),
    },
    Parameter {
        name: REWRITE_PERCENTAGE.name,
        get: |request| log_setting(request, REWRITE_PERCENTAGE),
        parse: Some(|value| REWRITE_PERCENTAGE.normalize(value).map(Change::AppendLog)),
    },
    Parameter::read_only("bind", |request| listen_address(request).host),
    busy_threshold("busy-reply-threshold"),
    Parameter {
        name: "client-output-buffer-limit",
        get: |request| lock(&request.server.context.tunables.output_limits).to_string(),
        parse: Some(|value| Ok(TunableChange::OutputLimits(value.parse()?).into())),
    },
    Parameter {
        name: "client-query-buffer-limit",
        get: |request| request.server.context.tunables.query_buffer_bytes().to_string(),
        parse: Some(parse_query_buffer),
    },
    Parameter::read_only("cluster-enabled", |request| {
        if request.session.listener == ListenerKind::Proxy { "no" } else { "yes" }.to_owned()
    }),
    Parameter::read_only("cluster-require-full-coverage", |_| "no".to_owned()),
    Parameter::read_only("daemonize", |_| "no".to_owned()),
    Parameter::read_only("databases", |_| predis_types::Database::COUNT.to_string()),
    Parameter {
        name: "hll-sparse-max-bytes",
        get: |request| {
            request.server.context.engine.partitions.tuning.hll_sparse_max_bytes.load(Relaxed).to_string()
        },
        parse: Some(|value| {
            parse_number(value, 0..=i64::MAX, |context| {
                &context.engine.partitions.tuning.hll_sparse_max_bytes
            })
        }),
    },
    Parameter {
        name: "latency-monitor-threshold",
        get: |request| request.server.context.tunables.slow.latency_threshold_ms.load(Relaxed).to_string(),
        parse: Some(|value| {
            parse_number(value, 0..=1 << 40, |context| &context.tunables.slow.latency_threshold_ms)
        }),
    },
    busy_threshold("lua-time-limit"),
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
    Parameter {
        name: "maxmemory-clients",
        get: |request| {
            let tunables = &request.server.context.tunables;
            tunables.client_memory_limit().to_parameter(tunables.host_limit_bytes())
        },
        parse: Some(|value| Ok(TunableChange::ClientMemory(value.parse()?).into())),
    },
    Parameter { name: "maxmemory-policy", get: policy_name, parse: Some(parse_policy) },
    Parameter {
        name: "notify-keyspace-events",
        get: |request| {
            request
                .server
                .context
                .channels
                .notification_classes
                .load()
                .get(&request.session.tenant())
                .map(EventClasses::text)
                .unwrap_or_default()
        },
        parse: Some(|value| {
            EventClasses::parse(value)
                .map(Change::Notify)
                .ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".into())
        }),
    },
    Parameter::read_only("port", |request| listen_address(request).port.to_string()),
    Parameter::read_only("predis-admin-addr", |request| {
        let context = &request.server.context;
        let state = context.meta.published().state;
        state.node(context.node()).map(|member| member.addrs.grpc.clone()).unwrap_or_default()
    }),
    Parameter::read_only("proto-max-bulk-len", |_| MAX_BULK_BYTES.to_string()),
    Parameter::read_only("replicaof", |_| String::new()),
    Parameter {
        name: "save",
        get: |request| {
            crate::snapshots::period_s(&request.server.context.meta.published().state)
                .map(|seconds| format!("{seconds} 1"))
                .unwrap_or_default()
        },
        parse: Some(parse_save),
    },
    Parameter::read_only("slaveof", |_| String::new()),
    Parameter {
        name: "slowlog-log-slower-than",
        get: |request| request.server.context.tunables.slow.slowlog_threshold_us.load(Relaxed).to_string(),
        parse: Some(|value| {
            parse_number(value, -1..=i64::MAX, |context| &context.tunables.slow.slowlog_threshold_us)
        }),
    },
    Parameter {
        name: "slowlog-max-len",
        get: |request| request.server.context.tunables.slow.slowlog_max_len.load(Relaxed).to_string(),
        parse: Some(|value| {
            parse_number(value, 0..=10_000, |context| &context.tunables.slow.slowlog_max_len)
        }),
    },
    Parameter {
        name: "stream-node-max-entries",
        get: |request| {
            request.server.context.engine.partitions.tuning.stream_node_max_entries.load(Relaxed).to_string()
        },
        parse: Some(|value| {
            parse_number(value, 0..=i64::MAX, |context| {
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
        get: |request| request.server.context.tracking.max_keys().to_string(),
        parse: Some(|value| {
            value.parse().map(Change::TrackedKeys).map_err(|_| "argument must be a number of keys".into())
        }),
    },
];

/// Returns the entry of [`PARAMETERS`] called `name`, ignoring case.
pub(crate) fn find_parameter(name: &[u8]) -> Option<&'static Parameter> {
    PARAMETERS.iter().find(|parameter| parameter.name.as_bytes().eq_ignore_ascii_case(name))
}

/// Returns the name of the entry of [`IGNORED_PARAMETERS`] called `name`, ignoring case.
pub(crate) fn find_ignored(name: &[u8]) -> Option<&'static str> {
    IGNORED_PARAMETERS
        .iter()
        .map(|(ignored, _)| *ignored)
        .find(|ignored| ignored.as_bytes().eq_ignore_ascii_case(name))
}

/// Parses the value of one of [`IGNORED_PARAMETERS`].
pub(crate) fn parse_ignored(name: &'static str, value: &[u8]) -> Result<Change, String> {
    // Redis allows a unit in the parameters that are sizes.
    let size = || i64::try_from(parse_memory_size(str::from_utf8(value).ok()?)?).ok();
    let number = predis_resp::parse_integer(value).or_else(size);
    Ok(Change::Ignored(name, number.ok_or("argument couldn't be parsed into an integer")?))
}

/// Returns the address of the listener that accepted the client, or an empty host and port 0 if it is not known.
pub(super) fn listen_address(request: &Request<'_>) -> Endpoint {
    if let Some(standalone) = &request.server.context.standalone
        && request.session.serves_proxy_client()
    {
        let settings = standalone.settings();
        let listen = &settings.listen;
        let host = listen.bind.first().map(|address| address.host.clone()).unwrap_or_default();
        return Endpoint::new(host, if listen.port > 0 { listen.port } else { listen.tls_port });
    }
    match request.server.listening[request.session.listener as usize].get() {
        Some(addr) => Endpoint::new(addr.ip().to_string(), addr.port()),
        None => Endpoint::new(String::new(), 0),
    }
}

/// Returns the settings of the client's tenant, from the cluster metadata that was last applied on this node.
pub(super) fn tenant_settings(request: &Request<'_>) -> Option<TenantSettings> {
    let published = request.server.context.meta.published();
    published.state.tenants().get(&request.session.tenant()).map(|tenant| tenant.settings.clone())
}

/// Returns the memory limit of the client's tenant on this node, in bytes: its own limit, or else the node's.
pub(super) fn max_memory(request: &Request<'_>) -> Option<u64> {
    let tenant_limit = tenant_settings(request).and_then(|settings| settings.memory_bytes);
    let context = &request.server.context;
    // In standalone mode CONFIG SET changes the tunable, which the engine follows a moment later.
    let node_limit = if context.is_standalone() {
        context.tunables.memory_bytes()
    } else {
        context.engine.memory.limit_bytes()
    };
    tenant_limit.or(node_limit)
}

/// Returns the name of the tenant's eviction policy, using Redis's name if Redis has the same policy.
pub(super) fn policy_name(request: &Request<'_>) -> String {
    let name = tenant_settings(request).map(|settings| settings.policy).unwrap_or_default();
    name.parse().map_or(name, |kind: PolicyKind| kind.redis_name().to_owned())
}

fn log_setting(request: &Request<'_>, parameter: LogParameter) -> String {
    parameter.value(&request.server.context.meta.published().state)
}

fn parse_policy(value: &str) -> Result<Change, String> {
    // Eviction does not distinguish reads from writes, so LRU stands in for Redis's "least recently modified".
    let value = match value.to_ascii_lowercase().as_str() {
        "allkeys-lrm" => "allkeys-lru",
        "volatile-lrm" => "volatile-lru",
        _ => value,
    };
    let names = || PolicyKind::every().map(PolicyKind::redis_name).collect::<Vec<_>>().join(", ");
    let message = |_| format!("argument(s) must be one of the following: {}", names());
    value.parse().map(Change::Policy).map_err(message)
}

/// Parses Redis's `seconds changes` pairs. The shortest period is used, and the numbers of changes are ignored.
fn parse_save(value: &str) -> Result<Change, String> {
    let numbers: Result<Vec<u32>, _> = value.split_whitespace().map(str::parse).collect();
    let numbers = numbers.ok().filter(|numbers| numbers.len() % 2 == 0).ok_or("Invalid save parameters")?;
    Ok(Change::Save(numbers.into_iter().step_by(2).min().map(|seconds| seconds.max(1).into())))
}

fn parse_max_memory(value: &str) -> Result<Change, String> {
    let bytes = parse_memory_size(value).ok_or("argument must be a memory value")?;
    Ok(Change::MaxMemory(Some(bytes).filter(|bytes| *bytes > 0)))
}

fn parse_max_clients(value: &str) -> Result<Change, String> {
    let message = "argument must be between 1 and 1000000 inclusive";
    let count = value.parse().ok().filter(|count| (1..=1_000_000).contains(count));
    count.map(|count| TunableChange::MaxClients(count).into()).ok_or(message.to_owned())
}

/// Parses an integer within `range` as the new value of `field`.
fn parse_number(
    value: &str,
    range: RangeInclusive<i64>,
    field: fn(&NodeContext) -> &AtomicI64,
) -> Result<Change, String> {
    let value = value.parse().ok().filter(|value| range.contains(value));
    value
        .map(|value| Change::Number(field, value))
        .ok_or_else(|| format!("argument must be between {} and {} inclusive", range.start(), range.end()))
}

fn parse_timeout(value: &str) -> Result<Change, String> {
    let message = "argument must be between 0 and 2147483647 inclusive";
    let seconds = value.parse().ok().filter(|seconds| *seconds <= i32::MAX as u64);
    seconds.map(|seconds| TunableChange::Timeout(seconds).into()).ok_or(message.to_owned())
}

fn parse_query_buffer(value: &str) -> Result<Change, String> {
    let bytes = parse_memory_size(value).ok_or("argument must be a memory value")?;
    let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes >= MIN_QUERY_BUFFER_BYTES);
    let message =
        || format!("argument must be between {MIN_QUERY_BUFFER_BYTES} and {} inclusive", usize::MAX);
    bytes.map(|bytes| TunableChange::QueryBuffer(bytes).into()).ok_or_else(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_parsed_with_redis_units_and_limits() {
        for (text, bytes) in
            [("0", 0), ("100", 100), ("1k", 1000), ("2KB", 2048), ("3mb", 3 << 20), ("1gb", 1 << 30)]
        {
            assert_eq!(parse_memory_size(text), Some(bytes), "{text}");
        }
        for text in ["", "kb", "-1", "1tb", "1.5gb", "99999999999gb"] {
            assert_eq!(parse_memory_size(text), None, "{text}");
        }
        assert!(matches!(parse_policy("allkeys-LRU"), Ok(Change::Policy(PolicyKind::Lru))));
        assert!(matches!(parse_policy("volatile-lrm"), Ok(Change::Policy(PolicyKind::VolatileLru))));
        assert!(matches!(parse_policy("s3fifo"), Ok(Change::Policy(PolicyKind::S3fifo))));
        assert!(matches!(parse_policy("volatile-TTL"), Ok(Change::Policy(PolicyKind::VolatileTtl))));
        assert_eq!(
            parse_policy("mru").unwrap_err(),
            "argument(s) must be one of the following: allkeys-lru, fifo, s3fifo, sieve, 2q, arc, allkeys-lfu, gdsf, \
             lirs, wtinylfu, learned, allkeys-random, volatile-lru, volatile-lfu, volatile-random, volatile-ttl, noeviction"
        );
        assert!(matches!(parse_max_memory("0"), Ok(Change::MaxMemory(None))));
        assert!(parse_max_clients("0").is_err() && parse_timeout("-1").is_err());
        assert!(matches!(
            parse_query_buffer("1mb"),
            Ok(Change::Tunable(TunableChange::QueryBuffer(1_048_576)))
        ));
        assert!(parse_query_buffer("1048575").is_err() && parse_query_buffer("much").is_err());
    }

    #[test]
    fn names_are_sorted_and_case_insensitive() {
        assert!(PARAMETERS.windows(2).all(|pair| pair[0].name < pair[1].name));
        assert!(find_parameter(b"MaxMemory").is_some() && find_parameter(b"maxmemory2").is_none());
    }
}
