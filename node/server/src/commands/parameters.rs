//! Connects the registry's CONFIG parameters to the places where their values are stored. The `config` module applies changes.
//!
//! An ordinary parameter needs no code here: a node's own is in the [`Tunables`], and a cluster's is in the cluster metadata.
//! Only values that are computed, structured or stored elsewhere have a case in [`current_value`] and [`parse`].

use super::Request;
use crate::NodeContext;
use crate::clients::client_limits::{ClientMemoryLimit, OutputLimitsUpdate};
use crate::clients::session::ListenerKind;
use crate::pubsub::notifications::EventClasses;
use crate::tunables::Tunables;
use predis_meta::TenantSettings;
use predis_policy::PolicyKind;
use predis_router::Endpoint;
use predis_settings::{Access, Id, Scope, Setting, Type};
use predis_types::lock;
use std::sync::atomic::Ordering::Relaxed;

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
    /// One of this node's parameters that is stored in its running incarnation.
    Incarnation(IncarnationChange),
    /// The classes of keyspace notifications that the client's tenant receives. Cluster-wide.
    Notify(EventClasses),
    /// The interval between automatic snapshots in seconds, or `None` for no periodic snapshots. Cluster-wide. Standalone mode
    /// has its own `save`.
    Save(Option<u64>),
    /// The normalized value of one of [`predis_settings::cluster_parameters`].
    Cluster(String),
}

/// A new value for one of the [`Tunables`], which outlast the node's incarnations.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TunableChange {
    /// An ordinary parameter, with the result of [`predis_settings::Type::parse`].
    Number(&'static Setting, i64),
    /// The limits on a client's unsent replies.
    OutputLimits(OutputLimitsUpdate),
    /// The limit on the buffers of all clients.
    ClientMemory(ClientMemoryLimit),
}

impl TunableChange {
    /// Stores the value.
    pub(crate) fn apply(self, tunables: &Tunables) {
        match self {
            TunableChange::Number(setting, number) => tunables.set_number(setting, number),
            TunableChange::OutputLimits(update) => lock(&tunables.output_limits).update(update),
            TunableChange::ClientMemory(limit) => tunables.set_client_memory_limit(limit),
        }
    }
}

/// A new value that is stored in an incarnation. The [`Tunables`] remember it for one that has not started yet.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IncarnationChange {
    /// The maximum number of keys in this node's CLIENT TRACKING table.
    TrackedKeys(usize),
    /// The maximum size of a sparse HyperLogLog on this node, in bytes.
    HllSparseBytes(i64),
    /// The number of entries in one node of a stream, on this node.
    StreamNodeEntries(i64),
    /// How slowly the counter of Redis's LFU policies rises on this node.
    LfuLogFactor(u32),
    /// The idle minutes after which that counter falls by one.
    LfuDecayMinutes(u32),
    /// The number of keys that those policies sample for each eviction.
    EvictionSamples(u32),
    /// How long a script may run, in milliseconds, before this node replies BUSY to the commands that wait for it.
    BusyThreshold(u64),
}

impl IncarnationChange {
    /// Stores the value.
    pub(crate) fn apply(self, context: &NodeContext) {
        let tuning = &context.engine.partitions.tuning;
        let lfu = context.engine.memory.lfu_settings();
        match self {
            IncarnationChange::TrackedKeys(max_keys) => context.tracking.set_max_keys(max_keys),
            IncarnationChange::HllSparseBytes(bytes) => tuning.hll_sparse_max_bytes.store(bytes, Relaxed),
            IncarnationChange::StreamNodeEntries(count) => {
                tuning.stream_node_max_entries.store(count, Relaxed)
            }
            IncarnationChange::LfuLogFactor(factor) => lfu.log_factor.store(factor, Relaxed),
            IncarnationChange::LfuDecayMinutes(minutes) => lfu.decay_minutes.store(minutes, Relaxed),
            IncarnationChange::EvictionSamples(count) => lfu.samples.store(count, Relaxed),
            IncarnationChange::BusyThreshold(ms) => context.engine.executor.set_busy_ms(ms),
        }
    }
}

/// Returns a parameter's value as CONFIG GET shows it.
pub(super) fn current_value(request: &Request<'_>, setting: &Setting) -> String {
    let context = &request.server.context;
    let tunables = &context.tunables;
    let tuning = &context.engine.partitions.tuning;
    let lfu = context.engine.memory.lfu_settings();
    let state = context.meta.published().state;
    match setting.id {
        Id::ACLFILE => context.access_config.acl_file.as_ref().map(ToString::to_string).unwrap_or_default(),
        Id::ADMIN_ADDR => {
            state.node(context.node()).map(|member| member.addrs.grpc.clone()).unwrap_or_default()
        }
        Id::BIND => listen_address(request).host,
        Id::BUSY_REPLY_THRESHOLD => context.engine.executor.busy_ms().to_string(),
        Id::CLUSTER_ENABLED if request.session.listener == ListenerKind::Proxy => "no".to_owned(),
        Id::CLUSTER_ENABLED => "yes".to_owned(),
        Id::HLL_SPARSE_MAX_BYTES => tuning.hll_sparse_max_bytes.load(Relaxed).to_string(),
        Id::LFU_DECAY_TIME => lfu.decay_minutes.load(Relaxed).to_string(),
        Id::LFU_LOG_FACTOR => lfu.log_factor.load(Relaxed).to_string(),
        Id::MAXMEMORY_SAMPLES => lfu.samples.load(Relaxed).to_string(),
        Id::MAXMEMORY => max_memory(request).unwrap_or(0).to_string(),
        Id::MAXMEMORY_CLIENTS => tunables.client_memory_limit().to_parameter(tunables.host_limit_bytes()),
        Id::NOTIFY_KEYSPACE_EVENTS => {
            let by_tenant = context.channels.notification_classes.load();
            by_tenant.get(&request.session.tenant()).map(EventClasses::text).unwrap_or_default()
        }
        Id::OUTPUT_BUFFER => lock(&tunables.output_limits).to_string(),
        Id::POLICY => policy_name(request),
        Id::PORT => listen_address(request).port.to_string(),
        Id::REPLICAOF => {
            super::replication::followed_redis(request).map(|primary| primary.to_string()).unwrap_or_default()
        }
        Id::SAVE => predis_persistence::saving::period_s(&state)
            .map(|seconds| format!("{seconds} 1"))
            .unwrap_or_default(),
        Id::STREAM_NODE_MAX_ENTRIES => tuning.stream_node_max_entries.load(Relaxed).to_string(),
        Id::TRACKED_KEYS => context.tracking.max_keys().to_string(),
        _ if setting.ctl_rule.is_some() => setting.normalized(&state),
        _ if setting.config == Some(Access::ReadOnly) => setting.default.unwrap_or_default().to_owned(),
        _ => setting.kind.format(tunables.number(setting)),
    }
}

/// Parses a parameter's new value. The error says what a valid value looks like.
pub(crate) fn parse(setting: &'static Setting, value: &[u8]) -> Result<Change, String> {
    if setting.config != Some(Access::Writable) {
        return Err(IMMUTABLE.to_owned());
    }
    let text = String::from_utf8_lossy(value);
    let number = || setting.kind.parse(value);
    Ok(match setting.id {
        Id::BUSY_REPLY_THRESHOLD => {
            // No script outlives its time limit, so that limit replaces 0 and any higher value.
            let max_ms = predis_engine::SCRIPT_LIMIT_US / 1000;
            let ms = number()? as u64;
            Change::Incarnation(IncarnationChange::BusyThreshold(if ms == 0 {
                max_ms
            } else {
                max_ms.min(ms)
            }))
        }
        Id::HLL_SPARSE_MAX_BYTES => Change::Incarnation(IncarnationChange::HllSparseBytes(number()?)),
        Id::LFU_DECAY_TIME => Change::Incarnation(IncarnationChange::LfuDecayMinutes(number()? as u32)),
        Id::LFU_LOG_FACTOR => Change::Incarnation(IncarnationChange::LfuLogFactor(number()? as u32)),
        Id::MAXMEMORY_SAMPLES => Change::Incarnation(IncarnationChange::EvictionSamples(number()? as u32)),
        Id::MAXMEMORY => Change::MaxMemory(Some(number()? as u64).filter(|bytes| *bytes > 0)),
        Id::MAXMEMORY_CLIENTS => Change::Tunable(TunableChange::ClientMemory(text.parse()?)),
        Id::NOTIFY_KEYSPACE_EVENTS => Change::Notify(
            EventClasses::parse(&text).ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")?,
        ),
        Id::OUTPUT_BUFFER => Change::Tunable(TunableChange::OutputLimits(text.parse()?)),
        Id::POLICY => parse_policy(&text)?,
        Id::SAVE => parse_save(&text)?,
        Id::STREAM_NODE_MAX_ENTRIES => Change::Incarnation(IncarnationChange::StreamNodeEntries(number()?)),
        Id::TRACKED_KEYS => Change::Incarnation(IncarnationChange::TrackedKeys(number()? as usize)),
        _ if matches!(setting.kind, Type::Milliseconds(..)) && !setting.kind.accepts(&text) => {
            let ms = setting.kind.normalize(&text)?;
            tracing::warn!(
                "{setting} {text} is out of range: using {ms} ms; a plain number is in milliseconds"
            );
            Change::Cluster(ms)
        }
        _ if setting.scope == Scope::Cluster => Change::Cluster(setting.kind.normalize(&text)?),
        _ => Change::Tunable(TunableChange::Number(setting, number()?)),
    })
}

/// Returns the address of the listener that accepted the client, or an empty host and port 0 if it is not known.
pub(super) fn listen_address(request: &Request<'_>) -> Endpoint {
    if let Some(standalone) = &request.server.context.standalone
        && request.session.serves_proxy_client()
    {
        let settings = standalone.settings();
        let host = settings.bind.first().map(|address| address.host.clone()).unwrap_or_default();
        return Endpoint::new(host, if settings.port > 0 { settings.port } else { settings.tls_port });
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

#[cfg(test)]
mod tests {
    use super::*;
    use predis_settings::{
        MAX_CLIENTS, MAXMEMORY, QUERY_BUFFER, TIMEOUT, find_parameter, parameters, parse_memory_size,
    };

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
            "argument(s) must be one of the following: allkeys-lru, fifo, s3fifo, sieve, 2q, arc, lfu, gdsf, \
             lirs, wtinylfu, learned, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random, volatile-ttl, noeviction"
        );
        assert!(matches!(parse(MAXMEMORY, b"0"), Ok(Change::MaxMemory(None))));
        assert!(parse(MAX_CLIENTS, b"0").is_err() && parse(TIMEOUT, b"-1").is_err());
        assert!(matches!(
            parse(QUERY_BUFFER, b"1mb"),
            Ok(Change::Tunable(TunableChange::Number(Setting { id: Id::QUERY_BUFFER, .. }, 1_048_576)))
        ));
        assert!(parse(QUERY_BUFFER, b"1048575").is_err() && parse(QUERY_BUFFER, b"much").is_err());
    }

    #[test]
    fn every_default_parses_and_is_stored_according_to_its_scope() {
        for (name, setting) in parameters().filter(|(_, row)| row.config == Some(Access::Writable)) {
            let default = setting.default.map_or("0", |_| setting.default_in_standalone());
            match parse(setting, default.as_bytes()).expect(name) {
                Change::Tunable(_) => assert_eq!(setting.scope, Scope::Node, "{name}"),
                Change::Cluster(_) => assert!(setting.ctl_rule.is_some(), "{name}"),
                _ => {}
            }
        }
    }

    #[test]
    fn names_are_case_insensitive() {
        assert!(find_parameter(b"MaxMemory").is_some() && find_parameter(b"maxmemory2").is_none());
    }
}
