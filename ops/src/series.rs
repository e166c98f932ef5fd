//! The time series that `ops` derives from the nodes' metrics: their names, and their values.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// Seconds since the Unix epoch.
pub(crate) type UnixSeconds = f64;

/// What a metric has one series for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The metric has a single series, without a subject.
    Cluster,
    Node,
    Region,
    Tenant,
    Command,
    Policy,
    Tier,
    Direction,
    /// The subject is a multiple of the memory, such as `1.5`.
    Multiple,
    /// The subject is `TENANT/POLICY`.
    TenantAndPolicy,
    /// The subject is `TENANT/TEST`.
    TenantAndTest,
    /// The subject is `TENANT/PATTERN`.
    TenantAndPattern,
}

/// Who receives a metric. Vendors charge by the series, so detailed metrics are not exported.
#[derive(PartialEq, Eq)]
enum Audience {
    Exported,
    ConsoleOnly,
}

macro_rules! metrics {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal, $scope:ident, $audience:ident;)+) => {
        /// What a series measures. The names are stored, exported and part of the JSON API, so they must not change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub(crate) enum Metric {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Metric {
            pub(crate) const ALL: &[Metric] = &[$(Metric::$variant),+];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Metric::$variant => $name,)+
                }
            }

            pub(crate) fn scope(self) -> Scope {
                match self {
                    $(Metric::$variant => Scope::$scope,)+
                }
            }

            /// Returns true if the exporters and `/api/series` include the metric.
            pub(crate) fn is_exported(self) -> bool {
                Audience::Exported == match self {
                    $(Metric::$variant => Audience::$audience,)+
                }
            }
        }
    };
}

metrics! {
    // The cluster
    /// Nodes that are up.
    NodesUp = "nodes_up", Cluster, Exported;
    /// Members of the cluster that are down.
    NodesDown = "nodes_down", Cluster, Exported;
    /// Commands per second. A forwarded command counts once.
    Calls = "calls", Cluster, Exported;
    /// Error replies per second, without MOVED.
    Errors = "errors", Cluster, Exported;
    /// CLUSTERDOWN, TRYAGAIN and AMBIGUOUS replies per second.
    ClusterErrors = "cluster_errors", Cluster, Exported;
    /// OOM replies per second.
    OomErrors = "oom_errors", Cluster, Exported;
    /// Failed authentications per second.
    AuthFailures = "auth_failures", Cluster, Exported;
    /// Requests per second that exceeded a quota.
    QuotaRefusals = "quota_refusals", Cluster, Exported;
    /// Hits per second.
    Hits = "hits", Cluster, Exported;
    /// Misses per second.
    Misses = "misses", Cluster, Exported;
    /// The share of lookups that found their key.
    HitRatio = "hit_ratio", Cluster, Exported;
    /// Hits per second that LRU would have missed.
    HitsBeyondLru = "hits_beyond_lru", Cluster, Exported;
    /// The hit ratio that a policy would have had.
    ShadowHitRatio = "shadow_hit_ratio", Policy, Exported;
    /// Evicted keys per second.
    Evictions = "evictions", Cluster, Exported;
    /// Expired keys per second.
    Expirations = "expirations", Cluster, Exported;
    /// Flushed partitions per second.
    Flushes = "flushes", Cluster, Exported;
    /// The mean time that a command takes, in microseconds.
    LatencyUs = "latency_us", Cluster, Exported;
    /// The median time that a command takes, in microseconds.
    LatencyP50Us = "latency_p50_us", Cluster, Exported;
    /// The 95th percentile of that time.
    LatencyP95Us = "latency_p95_us", Cluster, Exported;
    /// The 99th percentile of that time.
    LatencyP99Us = "latency_p99_us", Cluster, Exported;
    /// The share of commands that name the hottest key.
    HottestKeyShare = "hottest_key_share", Cluster, Exported;
    /// Memory used by keys, including replicas.
    MemoryBytes = "memory_bytes", Cluster, Exported;
    /// The resident memory of the nodes' processes beyond their keys.
    MemoryOverheadBytes = "memory_overhead_bytes", Cluster, ConsoleOnly;
    /// The sum of the nodes' memory limits.
    MemoryLimitBytes = "memory_limit_bytes", Cluster, Exported;
    /// Keys, not counting replicas.
    Keys = "keys", Cluster, Exported;
    /// Open client connections.
    Connections = "connections", Cluster, Exported;
    /// CPU cores in use by all nodes.
    Cpus = "cpus", Cluster, Exported;
    /// Bytes per second from and to clients.
    NetworkBytes = "network_bytes", Direction, ConsoleOnly;
    /// The largest lag of an in-sync replica, in log entries.
    ReplicationLag = "replication_lag_entries", Cluster, Exported;
    /// An upper bound on the staleness of a region's readable replicas, in seconds.
    RegionStalenessS = "region_staleness_s", Region, Exported;
    /// The mean utilization of the GPUs.
    GpuUtilization = "gpu_utilization", Cluster, Exported;
    /// Memory used in a tier.
    TierBytes = "tier_bytes", Tier, ConsoleOnly;
    /// Hits per second that a tier served.
    TierHits = "tier_hits", Tier, ConsoleOnly;

    // Nodes
    /// The time that a node took to return its metrics, in milliseconds.
    AnswerMs = "answer_ms", Node, Exported;
    /// Commands per second that a node executed.
    NodeCalls = "node_calls", Node, ConsoleOnly;
    /// The hit ratio of a node's partitions.
    NodeHitRatio = "node_hit_ratio", Node, ConsoleOnly;
    /// The median time that a command takes on a node, in microseconds.
    NodeLatencyP50Us = "node_latency_p50_us", Node, ConsoleOnly;
    /// The 99th percentile of that time.
    NodeLatencyP99Us = "node_latency_p99_us", Node, ConsoleOnly;
    /// Memory used by keys on a node, including replicas.
    NodeMemoryBytes = "node_memory_bytes", Node, ConsoleOnly;
    /// The resident memory of a node's process.
    NodeResidentBytes = "node_resident_bytes", Node, ConsoleOnly;
    /// CPU cores in use by a node's process.
    NodeCpus = "node_cpus", Node, ConsoleOnly;
    /// Open client connections of a node.
    NodeConnections = "node_connections", Node, ConsoleOnly;
    /// The largest lag of an in-sync replica behind a node, in log entries.
    NodeReplicationLag = "node_replication_lag_entries", Node, ConsoleOnly;
    /// An upper bound on the staleness of a node's readable replicas, in seconds.
    NodeStalenessS = "node_staleness_s", Node, ConsoleOnly;
    /// The utilization of a node's GPU.
    NodeGpuUtilization = "node_gpu_utilization", Node, ConsoleOnly;
    /// GPU memory used by a node's values.
    NodeDeviceBytes = "node_device_bytes", Node, ConsoleOnly;

    // Tenants
    /// A tenant's lookups per second.
    TenantReads = "tenant_reads", Tenant, Exported;
    /// A tenant's evicted keys per second.
    TenantEvictions = "tenant_evictions", Tenant, Exported;
    /// A tenant's expired keys per second.
    TenantExpirations = "tenant_expirations", Tenant, ConsoleOnly;
    /// A tenant's hit ratio.
    TenantHitRatio = "tenant_hit_ratio", Tenant, ConsoleOnly;
    /// Memory used by a tenant's keys, not counting replicas.
    TenantMemoryBytes = "tenant_memory_bytes", Tenant, ConsoleOnly;
    /// A tenant's keys.
    TenantKeys = "tenant_keys", Tenant, ConsoleOnly;
    /// A tenant's open connections.
    TenantConnections = "tenant_connections", Tenant, ConsoleOnly;

    // Commands
    /// A command's calls per second.
    CommandCalls = "command_calls", Command, ConsoleOnly;
    /// The median time that a command takes, in microseconds.
    CommandLatencyP50Us = "command_latency_p50_us", Command, ConsoleOnly;
    /// The 95th percentile of that time.
    CommandLatencyP95Us = "command_latency_p95_us", Command, ConsoleOnly;
    /// The 99th percentile of that time.
    CommandLatencyP99Us = "command_latency_p99_us", Command, ConsoleOnly;

    // Learning and savings
    /// The hit ratio that a tenant would have had under a policy.
    TenantShadowHitRatio = "tenant_shadow_hit_ratio", TenantAndPolicy, ConsoleOnly;
    /// A tenant's hit ratio minus the one that Redis's `allkeys-lfu` would have had.
    TenantGainOverRedisLfu = "tenant_gain_over_redis_lfu", Tenant, ConsoleOnly;
    /// How far a tenant's traffic has moved from its baseline, by one test.
    DriftScore = "drift_score", TenantAndTest, Exported;
    /// Hits per second that LRU would have missed with a multiple of the memory. It is negative if LRU would have hit more.
    HitsBeyondScaledLru = "hits_beyond_scaled_lru", Multiple, ConsoleOnly;
    /// The part of `memory_bytes` that belongs to the tenants that `hits_beyond_scaled_lru` describes.
    ScaledMemoryBytes = "scaled_memory_bytes", Cluster, ConsoleOnly;
    /// Hits per second that Redis's `allkeys-lfu` would have missed.
    HitsBeyondLfu = "hits_beyond_lfu", Cluster, Exported;
    /// Hits per second that a Redis with the same resident memory would have missed.
    HitsBeyondRedis = "hits_beyond_redis", Policy, ConsoleOnly;
    /// How far that estimate may be off in either direction.
    HitsBeyondRedisMargin = "hits_beyond_redis_margin", Policy, ConsoleOnly;
    /// The memory that LRU would need for the same hit ratio, including replicas.
    LruEquivalentBytes = "lru_equivalent_bytes", Cluster, Exported;
    /// The part of `hits` that belongs to rollback drills, whose traffic is generated.
    DrillHits = "drill_hits", Cluster, ConsoleOnly;
    /// The part of `misses` that belongs to them.
    DrillMisses = "drill_misses", Cluster, ConsoleOnly;
    /// Their hits per second that LRU would have missed, which `hits_beyond_lru` leaves out.
    DrillHitsBeyondLru = "drill_hits_beyond_lru", Cluster, ConsoleOnly;
    /// The part of `keys` that belongs to rollback drills.
    DrillKeys = "drill_keys", Cluster, ConsoleOnly;

    // Origin time
    /// Lookups per second, in the polls in which origin time was measured.
    OriginLookups = "origin_lookups", Cluster, ConsoleOnly;
    /// Hits per second on keys that have a miss cost.
    MeasuredHits = "measured_hits", Cluster, Exported;
    /// Misses per second whose cost was measured.
    MeasuredMisses = "measured_misses", Cluster, Exported;
    /// Seconds per second that applications spent at their origin because of those misses.
    OriginSpent = "origin_spent_s", Cluster, Exported;
    /// The part of `origin_spent_s` that is a guess, or that may have been counted twice.
    OriginUncertain = "origin_uncertain_s", Cluster, ConsoleOnly;
    /// Seconds of origin time per second that hits saved.
    OriginSaved = "origin_saved_s", Cluster, Exported;
    /// Seconds of origin time per second that LRU would not have saved.
    OriginSavedBeyondLru = "origin_saved_beyond_lru_s", Cluster, Exported;
    /// Seconds of origin time per second that Redis's `allkeys-lfu` would not have saved.
    OriginSavedBeyondLfu = "origin_saved_beyond_lfu_s", Cluster, Exported;
    /// Seconds of origin time per second that a Redis with the same resident memory would not have saved.
    OriginSavedBeyondRedis = "origin_saved_beyond_redis_s", Policy, ConsoleOnly;
    /// How far that estimate may be off in either direction.
    OriginSavedBeyondRedisMargin = "origin_saved_beyond_redis_margin_s", Policy, ConsoleOnly;
    /// The part of `origin_spent_s` that the misses of a key pattern caused.
    PatternOriginSpent = "pattern_origin_spent_s", TenantAndPattern, ConsoleOnly;
    /// The measured misses per second of a key pattern.
    PatternMisses = "pattern_misses", TenantAndPattern, ConsoleOnly;

    // The `ops` process
    /// Open incidents.
    OpenIncidents = "open_incidents", Cluster, Exported;
    /// Items that the exporters have dropped since the process started.
    ExportDropped = "export_dropped", Cluster, Exported;
}

impl Metric {
    /// Returns the id of this metric's series for one node, tenant or other subject.
    pub(crate) fn of(self, subject: impl Into<String>) -> SeriesId {
        SeriesId { metric: self, subject: subject.into() }
    }

    /// Returns the id of the only series of a cluster-wide metric.
    pub(crate) fn id(self) -> SeriesId {
        self.of("")
    }
}

/// Identifies a series. As text, it is the metric's name, followed by a slash and the subject if there is one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SeriesId {
    pub(crate) metric: Metric,
    /// Empty for a cluster-wide metric.
    pub(crate) subject: String,
}

/// A series name whose metric does not exist.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no metric named {0:?}")]
pub(crate) struct UnknownMetric(String);

impl fmt::Display for SeriesId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.metric.name())?;
        if self.subject.is_empty() { Ok(()) } else { write!(f, "/{}", self.subject) }
    }
}

impl FromStr for SeriesId {
    type Err = UnknownMetric;

    fn from_str(text: &str) -> Result<SeriesId, UnknownMetric> {
        let (name, subject) = text.split_once('/').unwrap_or((text, ""));
        let metric = Metric::ALL.iter().find(|metric| metric.name() == name);
        metric.map(|metric| metric.of(subject)).ok_or_else(|| UnknownMetric(name.to_owned()))
    }
}

impl Serialize for SeriesId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for SeriesId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SeriesId, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// A series' value at one time. In JSON it is `[at, value]`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// Seconds since the Unix epoch.
    pub at: f64,
    /// The value at that time.
    pub value: f64,
}

impl Serialize for Point {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        [self.at, self.value].serialize(serializer)
    }
}

/// A span of time that includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct TimeRange {
    pub(crate) from: UnixSeconds,
    pub(crate) to: UnixSeconds,
}

impl TimeRange {
    /// Returns true if any time from `began` to `ended` is in the range.
    pub(crate) fn overlaps(self, began: UnixSeconds, ended: UnixSeconds) -> bool {
        began <= self.to && ended >= self.from
    }
}

/// One measurement of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sample {
    pub(crate) value: f64,
    /// How much the value counts in an average over several polls: the lookups behind a hit ratio, the commands behind a
    /// latency, and otherwise the seconds that the poll covers.
    pub(crate) weight: f64,
}

/// What one poll has measured. A series that could not be measured is absent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signals {
    /// The time since the previous poll.
    interval_s: f64,
    samples: BTreeMap<SeriesId, Sample>,
}

impl Signals {
    pub(crate) fn new(interval_s: f64) -> Signals {
        Signals { interval_s, samples: BTreeMap::new() }
    }

    pub(crate) fn interval_s(&self) -> f64 {
        self.interval_s
    }

    /// Sets a rate or a level, unless it is `None` or not finite.
    pub(crate) fn set(&mut self, id: SeriesId, value: impl Into<Option<f64>>) {
        self.set_weighted(id, value, self.interval_s);
    }

    /// Sets a value that describes `weight` events, unless it is `None` or not finite.
    pub(crate) fn set_weighted(&mut self, id: SeriesId, value: impl Into<Option<f64>>, weight: f64) {
        if let Some(value) = value.into().filter(|value| value.is_finite()) {
            // Adding zero turns a negative zero, which is the sum of no floats, into a positive one.
            self.samples.insert(id, Sample { value: value + 0.0, weight });
        }
    }

    pub(crate) fn remove(&mut self, id: &SeriesId) {
        self.samples.remove(id);
    }

    pub(crate) fn get(&self, id: &SeriesId) -> Option<f64> {
        self.samples.get(id).map(|sample| sample.value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&SeriesId, Sample)> {
        self.samples.iter().map(|(id, sample)| (id, *sample))
    }

    /// Returns the subjects and values of a metric's series.
    pub(crate) fn of_metric(&self, metric: Metric) -> impl Iterator<Item = (&str, f64)> {
        self.samples
            .range(metric.id()..)
            .take_while(move |(id, _)| id.metric == metric)
            .map(|(id, sample)| (id.subject.as_str(), sample.value))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.samples.is_empty()
    }
}

/// In JSON, signals are an object from series names to values.
impl Serialize for Signals {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|(id, sample)| (id, sample.value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_id_survives_being_written_as_text() {
        for metric in Metric::ALL {
            for id in [metric.id(), metric.of("shop"), metric.of("shop/lru")] {
                assert_eq!(id.to_string().parse(), Ok(id));
            }
        }
        assert_eq!("hit-ratio/shop".parse::<SeriesId>(), Err(UnknownMetric("hit-ratio".to_owned())));
    }

    #[test]
    fn values_that_were_not_measured_are_absent() {
        let mut signals = Signals::new(5.0);
        signals.set(Metric::Calls.id(), None);
        signals.set(Metric::HitRatio.id(), f64::NAN);
        signals.set(Metric::TenantReads.of("shop"), -0.0);
        assert_eq!(serde_json::to_string(&signals).unwrap(), r#"{"tenant_reads/shop":0.0}"#);
    }
}
