//! Derives the baselines' series from the nodes' simulated caches.
//!
//! A node simulates each tenant by itself, so the hits are added up over nodes and tenants. A tenant that is not full has
//! the same hits under every policy. One that is full but not simulated also counts as no difference, so that Predis is
//! never credited with hits that nobody measured. The tenants of rollback drills are left out, because their traffic is generated.

use crate::{
    measure::REDIS_LFU,
    series::{Metric, Signals},
    snapshot::Snapshot,
};
use predis_client::Metrics;
use predis_model::baselines::{
    Benefit, BesideRedis, Estimate, MEMORY_MULTIPLES, SAME_SIZE, SIZES, SavedTime,
};
use std::collections::BTreeMap;

/// A tenant that uses this share of its limit is full, even if it has evicted nothing since the last poll.
const FULL_SHARE: f64 = 0.95;

/// The subject of the series for LRU without any memory. It would miss every hit, so the series has the hits of exactly
/// those polls in which the baselines were simulated.
pub(super) const NO_MEMORY: &str = "0";

/// The metrics of one tenant on one node.
#[derive(Clone, Copy, Default)]
struct Tenant {
    reads: f64,
    evictions: f64,
    used_bytes: f64,
    limit_bytes: Option<f64>,
    replica_bytes: f64,
    /// The hits of the real cache on the sampled keys. Nodes of the previous release do not report them.
    actual_hits: Option<f64>,
    lru_hits: [f64; SIZES],
    lfu_hits: f64,
    /// The origin time that the real cache and the baselines have saved on the sampled keys.
    saved: SavedTime,
    /// The comparison at equal resident memory. Nodes of older releases do not report it.
    beside_redis: Option<BesideRedis>,
    recent_lru_memory: Option<f64>,
    /// By how much LRU's recent hit ratio is higher. It stands in for the counters on nodes of the previous release.
    recent_lru_gain: Option<f64>,
}

impl Tenant {
    /// Returns the figure of the comparison with Redis that has these labels.
    fn redis_figure(&mut self, policy: &str, figure: &str) -> Option<&mut Benefit> {
        let beside = self.beside_redis.get_or_insert_default();
        let Some(position) = BesideRedis::POLICIES.iter().position(|known| *known == policy) else {
            return (policy == "actual").then_some(&mut beside.actual);
        };
        let Estimate { benefit, margin } = &mut beside.redis[position];
        Some(if figure == "margin" { margin } else { benefit })
    }
}

fn tenants_of(node: &Metrics) -> BTreeMap<&str, Tenant> {
    let mut tenants = BTreeMap::<&str, Tenant>::new();
    for sample in node.0.iter().filter(|sample| !sample.label("tenant").is_empty()) {
        let tenant = tenants.entry(sample.label("tenant")).or_default();
        let value = sample.value;
        match (sample.name.as_str(), sample.label("policy")) {
            ("predis_keyspace_hits_total" | "predis_keyspace_misses_total", _) => tenant.reads += value,
            ("predis_evicted_keys_total", _) => tenant.evictions += value,
            ("predis_memory_used_bytes", _) => tenant.used_bytes = value,
            ("predis_memory_limit_bytes", _) => tenant.limit_bytes = Some(value),
            ("predis_replica_memory_used_bytes", _) => tenant.replica_bytes = value,
            ("predis_shadow_baseline_hits_total", "actual") => tenant.actual_hits = Some(value),
            ("predis_shadow_baseline_hits_total", REDIS_LFU) => tenant.lfu_hits = value,
            ("predis_shadow_baseline_hits_total", "lru") => {
                let size =
                    MEMORY_MULTIPLES.iter().position(|multiple| multiple.label == sample.label("memory"));
                size.into_iter().for_each(|size| tenant.lru_hits[size] = value);
            }
            ("predis_shadow_baseline_saved_seconds_total", "actual") => tenant.saved.actual_s = value,
            ("predis_shadow_baseline_saved_seconds_total", "lru") => tenant.saved.lru_s = value,
            ("predis_shadow_baseline_saved_seconds_total", REDIS_LFU) => tenant.saved.redis_lfu_s = value,
            ("predis_redis_hits_total", policy) => {
                tenant
                    .redis_figure(policy, sample.label("figure"))
                    .into_iter()
                    .for_each(|it| it.hits = value);
            }
            ("predis_redis_saved_seconds_total", policy) => {
                tenant
                    .redis_figure(policy, sample.label("figure"))
                    .into_iter()
                    .for_each(|it| it.saved_s = value);
            }
            ("predis_shadow_lru_memory_ratio", _) => tenant.recent_lru_memory = Some(value),
            ("predis_shadow_gain_ratio", "lru") => tenant.recent_lru_gain = Some(value),
            _ => {}
        }
    }
    tenants
}

/// The hits by which the real caches were ahead of the baselines between two polls.
#[derive(Default)]
struct Lead {
    lru: [f64; SIZES],
    lfu: f64,
    /// The origin time by which they were ahead of LRU and of LFU, in seconds.
    lru_s: f64,
    lfu_s: f64,
    /// The lead over each of [`BesideRedis::POLICIES`]. `None` if a node does not report it.
    redis: Option<[Estimate; 2]>,
    /// The memory of the tenants that `lru` and `lfu` describe, including replicas.
    scaled_bytes: f64,
    /// The lead over LRU on nodes of the previous release, if any of them has a full tenant.
    old_nodes_lru: Option<f64>,
    /// The memory that LRU would need in addition. `None` if it is unknown or out of range for any tenant.
    extra_bytes: Option<f64>,
    has_full_tenant: bool,
    has_simulated_tenant: bool,
}

impl Lead {
    /// Adds a full tenant on one node. `bytes` is its memory there, with the replicas of those keys.
    fn add(&mut self, before: &Tenant, now: &Tenant, bytes: f64) {
        self.has_full_tenant = true;
        if let (None, Some(gain)) = (now.actual_hits, now.recent_lru_gain) {
            *self.old_nodes_lru.get_or_insert(0.0) -= gain * (now.reads - before.reads).max(0.0);
            self.has_simulated_tenant = true;
        }
        let Some((actual_before, actual)) = before.actual_hits.zip(now.actual_hits) else { return };
        // The counters stay at zero while the simulation warms up, and begin again when the node restarts.
        let has_counted = actual + now.lru_hits[SIZES - 1] > 0.0;
        if !has_counted || actual < actual_before || now.lru_hits[SIZES - 1] < before.lru_hits[SIZES - 1] {
            return;
        }
        let hits = actual - actual_before;
        for (size, lead) in self.lru.iter_mut().enumerate() {
            *lead += hits - (now.lru_hits[size] - before.lru_hits[size]);
        }
        self.lfu += hits - (now.lfu_hits - before.lfu_hits);
        let saved_s = now.saved.actual_s - before.saved.actual_s;
        self.lru_s += saved_s - (now.saved.lru_s - before.saved.lru_s);
        self.lfu_s += saved_s - (now.saved.redis_lfu_s - before.saved.redis_lfu_s);
        self.redis =
            self.redis.zip(before.beside_redis.zip(now.beside_redis)).map(|(mut leads, (before, now))| {
                for (lead, (earlier, later)) in leads.iter_mut().zip(before.redis.into_iter().zip(now.redis))
                {
                    lead.benefit += (now.actual - before.actual) - (later.benefit - earlier.benefit);
                    lead.margin += later.margin - earlier.margin;
                }
                leads
            });
        self.scaled_bytes += bytes;
        self.has_simulated_tenant = true;
        let is_in_range = |factor: &f64| {
            MEMORY_MULTIPLES[0].factor < *factor && *factor < MEMORY_MULTIPLES[SIZES - 1].factor
        };
        let factor = now.recent_lru_memory.filter(is_in_range);
        self.extra_bytes = self.extra_bytes.zip(factor).map(|(sum, factor)| sum + (factor - 1.0) * bytes);
    }
}

/// Adds the series of the baselines to `signals`, which must already have the cluster's hits and memory.
pub(crate) fn measure(before: &Snapshot, now: &Snapshot, signals: &mut Signals) {
    // Hits are absent if a node has not replied, and then a sum over the others would be too low.
    let Some(cluster_hits) = signals.get(&Metric::Hits.id()) else { return };
    let nodes: BTreeMap<u64, _> = now.metrics.iter().map(|(id, node)| (*id, tenants_of(node))).collect();
    let replicas_per_byte = |name: &str| {
        let total = |bytes: fn(&Tenant) -> f64| {
            nodes.values().filter_map(|node| node.get(name)).map(bytes).sum::<f64>()
        };
        total(|tenant| tenant.replica_bytes) / total(|tenant| tenant.used_bytes).max(1.0)
    };
    let mut lead = Lead { extra_bytes: Some(0.0), redis: Some(Default::default()), ..Lead::default() };
    let mut drill_lead = Lead::default();
    for (id, tenants) in &nodes {
        let earlier = before.metrics.get(id).map(tenants_of).unwrap_or_default();
        for (name, tenant) in tenants {
            let Some(earlier) = earlier.get(name) else { continue };
            let is_at_limit = tenant.limit_bytes.is_some_and(|limit| tenant.used_bytes > FULL_SHARE * limit);
            if is_at_limit || tenant.evictions > earlier.evictions {
                let lead = if now.is_drill_tenant(name) { &mut drill_lead } else { &mut lead };
                lead.add(earlier, tenant, tenant.used_bytes * (1.0 + replicas_per_byte(name)));
            }
        }
    }
    let seconds = signals.interval_s();
    let drill_hits_beyond_lru = drill_lead.has_simulated_tenant.then(|| drill_lead.lru[SAME_SIZE] / seconds);
    signals.set(Metric::DrillHitsBeyondLru.id(), drill_hits_beyond_lru);
    if lead.has_full_tenant && !lead.has_simulated_tenant {
        return;
    }

    signals
        .set(Metric::HitsBeyondLru.id(), (lead.lru[SAME_SIZE] + lead.old_nodes_lru.unwrap_or(0.0)) / seconds);
    if lead.old_nodes_lru.is_some() {
        return;
    }
    signals.set(Metric::HitsBeyondLfu.id(), lead.lfu / seconds);
    if lead.has_simulated_tenant {
        set_redis_lfu_hit_ratio(signals, cluster_hits - (lead.lfu + drill_lead.lfu) / seconds);
    }
    let has_origin_time = signals.get(&Metric::OriginSpent.id()).is_some();
    for (policy, Estimate { benefit, margin }) in
        BesideRedis::POLICIES.into_iter().zip(lead.redis.into_iter().flatten())
    {
        signals.set(Metric::HitsBeyondRedis.of(policy), benefit.hits / seconds);
        signals.set(Metric::HitsBeyondRedisMargin.of(policy), margin.hits / seconds);
        if has_origin_time {
            signals.set(Metric::OriginSavedBeyondRedis.of(policy), benefit.saved_s / seconds);
            signals.set(Metric::OriginSavedBeyondRedisMargin.of(policy), margin.saved_s / seconds);
        }
    }
    if has_origin_time {
        signals.set(Metric::OriginSavedBeyondLru.id(), lead.lru_s / seconds);
        signals.set(Metric::OriginSavedBeyondLfu.id(), lead.lfu_s / seconds);
    }
    for (multiple, hits) in MEMORY_MULTIPLES.iter().zip(lead.lru) {
        signals.set(Metric::HitsBeyondScaledLru.of(multiple.label), hits / seconds);
    }
    let drill_hits = signals.get(&Metric::DrillHits.id()).unwrap_or(0.0);
    signals.set(Metric::HitsBeyondScaledLru.of(NO_MEMORY), cluster_hits - drill_hits);
    // It is absent while no tenant is full, so that its mean is the memory of a full cache.
    signals.set(Metric::ScaledMemoryBytes.id(), (lead.scaled_bytes > 0.0).then_some(lead.scaled_bytes));
    let memory_bytes = signals.get(&Metric::MemoryBytes.id());
    signals.set(
        Metric::LruEquivalentBytes.id(),
        memory_bytes.zip(lead.extra_bytes).map(|(used, extra)| used + extra),
    );
}

/// Adds the hit ratio that Redis's LFU would have had with `hits` per second, for the same polls as the real one.
fn set_redis_lfu_hit_ratio(signals: &mut Signals, hits: f64) {
    if signals.get(&Metric::HitRatio.id()).is_none() {
        return;
    }
    let reads: f64 =
        [Metric::Hits, Metric::Misses].iter().filter_map(|metric| signals.get(&metric.id())).sum();
    let ratio = (hits / reads).clamp(0.0, 1.0);
    signals.set_weighted(Metric::ShadowHitRatio.of(REDIS_LFU), ratio, reads * signals.interval_s());
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_learn::drill;
    use predis_proto::admin::{self, StatusReply};

    /// Returns the metrics of a tenant with 1,000 reads per poll, a limit of 1,000 bytes, and as many bytes in replicas.
    fn tenant(name: &str, used_bytes: u32, poll: u32) -> String {
        format!(
            "predis_keyspace_hits_total{{tenant=\"{name}\"}} {}\n\
             predis_keyspace_misses_total{{tenant=\"{name}\"}} {}\n\
             predis_memory_used_bytes{{tenant=\"{name}\"}} {used_bytes}\n\
             predis_replica_memory_used_bytes{{tenant=\"{name}\"}} {used_bytes}\n\
             predis_memory_limit_bytes{{tenant=\"{name}\"}} 1000\n",
            800 * poll,
            200 * poll,
        )
    }

    /// Returns the metrics of a simulation in which, per poll, LRU has 100 hits for each multiple of the memory, the
    /// real cache has 150 and LFU 130.
    fn simulation(name: &str, recent_lru_memory: f64, poll: u32) -> String {
        let line = |policy: &str, memory: &str, hits: f64| {
            let labels = format!("tenant=\"{name}\",policy=\"{policy}\",memory=\"{memory}\"");
            format!("predis_shadow_baseline_hits_total{{{labels}}} {}\n", hits * f64::from(poll))
        };
        let lru = MEMORY_MULTIPLES.map(|multiple| line("lru", multiple.label, 100.0 * multiple.factor));
        let gauge = format!("predis_shadow_lru_memory_ratio{{tenant=\"{name}\"}} {recent_lru_memory}\n");
        let saved = [("actual", 9), ("lru", 4), ("redis-lfu", 7)].map(|(policy, seconds)| {
            let labels = format!("tenant=\"{name}\",policy=\"{policy}\"");
            format!("predis_shadow_baseline_saved_seconds_total{{{labels}}} {}\n", seconds * poll)
        });
        lru.concat() + &line("actual", "1", 150.0) + &line("redis-lfu", "1", 130.0) + &gauge + &saved.concat()
    }

    /// Measures two polls that are 10 s apart. `pages` returns each node's metrics at a poll.
    fn signals<const NODES: usize>(pages: impl Fn(u32) -> [String; NODES]) -> Signals {
        let drill = admin::Tenant {
            name: "drill".to_owned(),
            placement: drill::PLACEMENT.to_owned(),
            memory_bytes: Some(drill::BUDGET_BYTES),
            ..admin::Tenant::default()
        };
        let [before, now] = [1, 2].map(|poll| Snapshot {
            status: StatusReply { tenants: vec![drill.clone()], ..StatusReply::default() },
            metrics: (0..).zip(pages(poll).map(|page| Metrics::parse(&page))).collect(),
            ..Snapshot::default()
        });
        let mut signals = Signals::new(10.0);
        signals.set(Metric::Hits.id(), 80.0);
        signals.set(Metric::Misses.id(), 20.0);
        signals.set(Metric::HitRatio.id(), 0.8);
        signals.set(Metric::OriginSpent.id(), 1.0);
        signals.set(Metric::MemoryBytes.id(), 5_000.0);
        measure(&before, &now, &mut signals);
        signals
    }

    fn summary(signals: &Signals) -> [Option<f64>; 4] {
        [Metric::HitsBeyondLru, Metric::HitsBeyondLfu, Metric::ScaledMemoryBytes, Metric::LruEquivalentBytes]
            .map(|metric| signals.get(&metric.id()))
    }

    #[test]
    fn full_tenants_add_up_over_nodes_and_others_make_no_difference() {
        let signals = signals(|poll| {
            let full = tenant("shop", 1_000, poll) + &simulation("shop", 1.5, poll);
            let half_empty = tenant("blog", 500, poll) + &simulation("blog", 1.5, poll);
            [full.clone() + &half_empty, full + &tenant("not-simulated", 1_000, poll)]
        });
        assert_eq!(summary(&signals), [Some(10.0), Some(4.0), Some(4_000.0), Some(7_000.0)]);
        assert_eq!(signals.get(&Metric::HitsBeyondScaledLru.of("2")), Some(-10.0));
    }

    #[test]
    fn the_lead_in_origin_time_and_the_hit_ratio_of_redis_come_from_the_same_simulation() {
        let signals = signals(|poll| [tenant("shop", 1_000, poll) + &simulation("shop", 1.5, poll)]);
        let ids = [
            Metric::OriginSavedBeyondLru.id(),
            Metric::OriginSavedBeyondLfu.id(),
            Metric::ShadowHitRatio.of(REDIS_LFU),
        ];
        assert_eq!(ids.map(|id| signals.get(&id)), [Some(0.5), Some(0.2), Some(0.78)]);
    }

    #[test]
    fn the_lead_over_redis_needs_every_full_node() {
        let beside_redis = |poll: u32| {
            let figures =
                [("actual", "estimate", 150), ("allkeys-lfu", "estimate", 170), ("allkeys-lfu", "margin", 5)];
            let lines = figures.map(|(policy, figure, hits)| {
                let labels = format!("{{tenant=\"shop\",policy=\"{policy}\",figure=\"{figure}\"}}");
                let hits = hits * poll;
                format!(
                    "predis_redis_hits_total{labels} {hits}\npredis_redis_saved_seconds_total{labels} {}\n",
                    2 * hits
                )
            });
            lines.concat()
        };
        let old = |poll| tenant("shop", 1_000, poll) + &simulation("shop", 1.5, poll);
        let new = |poll| old(poll) + &beside_redis(poll);
        let figures = |signals: Signals| {
            let hits = [Metric::HitsBeyondRedis, Metric::HitsBeyondRedisMargin];
            let time = [Metric::OriginSavedBeyondRedis, Metric::OriginSavedBeyondRedisMargin];
            [hits, time].map(|metrics| metrics.map(|metric| signals.get(&metric.of("allkeys-lfu"))))
        };
        assert_eq!(
            figures(signals(|poll| [new(poll), new(poll)])),
            [[Some(-4.0), Some(1.0)], [Some(-8.0), Some(2.0)]]
        );
        assert_eq!(figures(signals(|poll| [new(poll), old(poll)])), [[None; 2]; 2]);
    }

    #[test]
    fn a_drill_saves_nothing() {
        let signals = signals(|poll| [tenant("drill", 1_000, poll) + &simulation("drill", 1.5, poll)]);
        assert_eq!(summary(&signals), [Some(0.0), Some(0.0), None, Some(5_000.0)]);
        assert_eq!(signals.get(&Metric::OriginSavedBeyondLru.id()), Some(0.0));
        assert_eq!(signals.get(&Metric::DrillHitsBeyondLru.id()), Some(5.0));
    }

    #[test]
    fn a_cache_that_is_not_full_needs_the_same_memory_under_lru() {
        let signals = signals(|poll| [tenant("shop", 500, poll)]);
        assert_eq!(summary(&signals), [Some(0.0), Some(0.0), None, Some(5_000.0)]);
    }

    #[test]
    fn what_was_not_measured_is_absent() {
        let full = |poll| tenant("shop", 1_000, poll);
        let not_simulated = signals(|poll| [full(poll)]);
        let warming_up = signals(|poll| [full(poll) + &simulation("shop", 1.0, 0)]);
        let restarted = signals(|poll| [full(poll) + &simulation("shop", 1.0, 3 - poll)]);
        assert_eq!([not_simulated, warming_up, restarted].each_ref().map(summary), [[None; 4]; 3]);
        let out_of_range = signals(|poll| [full(poll) + &simulation("shop", 8.0, poll)]);
        assert_eq!(summary(&out_of_range), [Some(5.0), Some(2.0), Some(2_000.0), None]);
    }

    #[test]
    fn a_node_of_the_previous_release_reports_only_lru() {
        let gain = "predis_shadow_gain_ratio{tenant=\"shop\",policy=\"lru\"} -0.25\n";
        let signals = signals(|poll| {
            let full = tenant("shop", 1_000, poll) + gain;
            [full.clone() + &tenant("blog", 500, poll), full + &simulation("shop", 1.5, poll)]
        });
        assert_eq!(summary(&signals), [Some(25.0 + 5.0), None, None, None]);
    }
}
