//! Replays a sample under the server's policy and under `learned`.
//!
//! The server's cache was warm when the recording began, and a simulated one starts empty. So the first half of the reads only warms
//! the caches up, and the second half is scored. A size for which that is too little gets no estimate.

use std::collections::HashMap;

use bytes::Bytes;
use predis_model::baselines::RedisCache;
use predis_policy::{Model, PolicyKind, Settings};
use predis_shard::Cost;
use predis_trace::{Operation, Request};
use predis_types::PartitionCount;
use serde::Serialize;

use super::sample::{Record, Sample};
use crate::cache::Cache;

/// The minimum number of sampled reads that are scored.
const MIN_SCORED_READS: usize = 1_000;

/// The largest share of the reads for which it may be unknown whether a warm cache would have had their keys.
const MAX_UNKNOWN_SHARE: f64 = 0.01;

/// Returns true if a cache's memory has grown by more than a twentieth, so that it may fill up later.
pub(super) fn is_growing(earlier_bytes: u64, later_bytes: u64) -> bool {
    later_bytes.saturating_sub(earlier_bytes) > later_bytes / 20
}

/// How one cache does on the scored half.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Score {
    pub(super) hit_ratio: f64,
    /// The time that the application would spend on its misses. It is `None` if no miss was timed.
    pub(super) origin_s: Option<f64>,
}

/// Both caches at one size. They have no scores if the recording is too short for it.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Row {
    pub(super) memory_bytes: u64,
    pub(super) server: Option<Score>,
    pub(super) predis: Option<Score>,
    /// Whether the server's policy evicts anything at this size.
    pub(super) evicts: bool,
}

/// A simulated cache.
trait Simulated {
    /// Serves a request, and returns true if it is a read that hits.
    fn serve(&mut self, record: &Record) -> bool;
}

impl Simulated for RedisCache {
    fn serve(&mut self, record: &Record) -> bool {
        let now_ms = u64::from(record.time_ms);
        let expire_at_ms = record.ttl_ms().map(|ttl_ms| now_ms + ttl_ms);
        let is_hit = record.operation.reads() && self.get(record.hash, now_ms);
        match record.operation {
            Operation::Delete => self.delete(record.hash),
            Operation::Expire => self.expire(record.hash, expire_at_ms, now_ms),
            operation if operation.stores() && !is_hit => {
                self.set(record.hash, record.bytes_in_redis(), expire_at_ms, now_ms)
            }
            _ => {}
        }
        is_hit
    }
}

impl Simulated for Cache {
    fn serve(&mut self, record: &Record) -> bool {
        // The hash stands in for the key, whose other bytes count with the value.
        let key = Bytes::copy_from_slice(&record.hash.to_le_bytes());
        let size_bytes =
            (u64::from(record.key_bytes) + u64::from(record.value_bytes)).saturating_sub(key.len() as u64);
        self.request(&Request {
            miss_cost: record.miss_cost,
            ttl_ms: record.ttl_ms(),
            operation: record.operation,
            ..Request::read(record.time_ms.into(), key, size_bytes)
        })
    }
}

/// A sample that is ready to be replayed.
pub(super) struct Simulation<'a> {
    pub(super) sample: &'a Sample,
    pub(super) policy: PolicyKind,
    /// The part of the server's memory that holds no keys.
    overhead_bytes: u64,
    warm_up: &'a [Record],
    scored: &'a [Record],
    /// The memory that all keys of the recording would take in Redis.
    pub(super) footprint_bytes: u64,
    /// The numbers of scored reads that are the first of their key, and of those that the server has hit.
    first_reads: u64,
    first_hits: u64,
    has_costs: bool,
}

impl Simulation<'_> {
    pub(super) fn new(sample: &Sample, policy: PolicyKind, overhead_bytes: u64) -> Simulation<'_> {
        let split = sample.records.partition_point(|record| record.reads_before < sample.reads / 2);
        let (warm_up, scored) = sample.records.split_at(split);
        let mut last_sizes = HashMap::new();
        let (mut first_reads, mut first_hits) = (0, 0);
        for (position, record) in sample.records.iter().enumerate() {
            if record.operation.stores() && last_sizes.insert(record.hash, record.bytes_in_redis()).is_none()
            {
                let is_scored_read = position >= split && record.operation.reads();
                first_reads += u64::from(is_scored_read);
                first_hits += u64::from(is_scored_read && !record.was_rebuilt);
            }
        }
        Simulation {
            sample,
            policy,
            overhead_bytes,
            warm_up,
            scored,
            footprint_bytes: (last_sizes.values().sum::<u64>() as f64 / sample.share()) as u64,
            first_reads,
            first_hits,
            has_costs: scored.iter().any(|record| record.cost_us > 0),
        }
    }

    /// Returns the number of scored reads of all keys.
    pub(super) fn scored_reads(&self) -> u64 {
        self.sample.reads - self.sample.reads / 2
    }

    /// Returns the duration of the scored half.
    pub(super) fn scored_s(&self) -> f64 {
        self.scored.first().map_or(0.0, |first| f64::from(self.sample.duration_ms - first.time_ms) / 1e3)
    }

    /// Returns true if there are too few reads for an estimate at any size.
    pub(super) fn lacks_reads(&self) -> bool {
        self.scored.iter().filter(|record| record.operation.reads()).count() < MIN_SCORED_READS
    }

    /// Compares both caches at one size. `server_bytes` is the server's own size, if that is known.
    pub(super) fn compare(&self, memory_bytes: u64, server_bytes: Option<u64>) -> Row {
        let mut redis =
            RedisCache::new(self.policy, self.sampled(memory_bytes.saturating_sub(self.overhead_bytes)));
        self.replay(&mut redis, self.warm_up);
        let was_full = redis.has_been_full();
        let warm_bytes = redis.used_bytes(self.scored.first().map_or(0, |first| first.time_ms.into()));
        let server = self.replay(&mut redis, self.scored);
        let evicts = redis.has_been_full();
        let is_filling = is_growing(warm_bytes, redis.used_bytes(self.sample.duration_ms.into()));
        drop(redis);

        // A cache that is no larger than the server's would have missed what the server has missed.
        let is_larger = server_bytes.is_none_or(|server_bytes| memory_bytes > server_bytes);
        let unknown_reads = if is_larger || is_filling { self.first_reads } else { self.first_hits };
        let is_warm = was_full || !evicts && self.share_of_reads(unknown_reads) <= MAX_UNKNOWN_SHARE;
        if !is_warm || self.lacks_reads() {
            return Row { memory_bytes, server: None, predis: None, evicts };
        }

        let partitions = PartitionCount::new(1).unwrap_or_default();
        let mut cache = Cache::new(PolicyKind::Learned, Cost::Memory, self.sampled(memory_bytes), partitions)
            .in_real_time();
        if self.sample.do_costs_differ() {
            cache.reset_to_model(Model::start_weighted(Settings::PROPORTIONAL_COST_PERCENT), false);
        }
        self.replay(&mut cache, self.warm_up);
        let predis = self.replay(&mut cache, self.scored);
        Row { memory_bytes, server: Some(server), predis: Some(predis), evicts }
    }

    /// Returns the sample's share of a cache's memory.
    fn sampled(&self, memory_bytes: u64) -> u64 {
        ((memory_bytes as f64 * self.sample.share()) as u64).max(1)
    }

    /// Returns the share of all scored reads that this many sampled ones stand for.
    ///
    /// A few hot keys decide how many reads a sample has, but they hardly ever miss. So misses are scaled, and reads are not.
    fn share_of_reads(&self, sampled_reads: u64) -> f64 {
        (sampled_reads as f64 / self.sample.share() / self.scored_reads().max(1) as f64).min(1.0)
    }

    fn replay(&self, cache: &mut impl Simulated, records: &[Record]) -> Score {
        let (mut misses, mut origin_us) = (0, 0);
        for record in records {
            let index = self.sample.index_of(record);
            let has_index = index.is_none_or(|index| cache.serve(&index));
            let is_hit = cache.serve(record) && has_index;
            // The application stores both keys again when it has missed either.
            if let Some(index) = index.filter(|_| has_index && !is_hit) {
                cache.serve(&Record { operation: Operation::Write, ..index });
            }
            if record.operation.reads() && !is_hit {
                misses += 1;
                origin_us += u64::from(record.cost_us);
            }
        }
        Score {
            hit_ratio: 1.0 - self.share_of_reads(misses),
            origin_s: self.has_costs.then(|| origin_us as f64 / 1e6 / self.sample.share()),
        }
    }
}
