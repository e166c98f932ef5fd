//! Keeps the requests of a share of the keys, in bounded memory.
//!
//! A cache with that share of the memory misses about that share of what the whole cache would (Waldspurger, Park, Garthwaite,
//! Ahmad: "Efficient MRC Construction with SHARDS", FAST 2015). The share falls whenever the sample is full.

use predis_model::SampledCosts;
use predis_model::baselines::entry_bytes_in_redis;
use predis_policy::{AccessKind, MissCost, SampledAccess};
use predis_trace::{Operation, Request, key_hash, saturating_u32};

/// The maximum number of requests. They take 40 MiB.
const MAX_RECORDS: usize = 1 << 20;

/// A sampled request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) hash: u64,
    /// The number of earlier reads of all keys.
    pub(super) reads_before: u64,
    /// The time since the first request.
    pub(super) time_ms: u32,
    pub(super) key_bytes: u16,
    pub(super) value_bytes: u32,
    /// The TTL, or 0 for none.
    pub(super) ttl_ms: u32,
    pub(super) cost_us: u32,
    pub(super) miss_cost: MissCost,
    pub(super) operation: Operation,
    pub(super) was_rebuilt: bool,
}

impl Record {
    pub(super) fn ttl_ms(&self) -> Option<u64> {
        (self.ttl_ms > 0).then_some(self.ttl_ms.into())
    }

    pub(super) fn bytes_in_redis(&self) -> u64 {
        entry_bytes_in_redis(self.key_bytes.into(), self.value_bytes.into())
    }
}

/// A sample of a recording, and the totals of all of it.
pub(super) struct Sample {
    pub(super) records: Vec<Record>,
    max_records: usize,
    /// The sampled keys are those with a hash up to this.
    last_hash: u64,
    pub(super) reads: u64,
    began_ms: Option<u64>,
    pub(super) duration_ms: u32,
    /// The last request for an index key.
    index: Option<Record>,
    costs: SampledCosts,
}

impl Default for Sample {
    fn default() -> Sample {
        Sample::with_capacity(MAX_RECORDS)
    }
}

impl Sample {
    /// Creates a sample of at most this many requests.
    pub(super) fn with_capacity(max_records: usize) -> Sample {
        Sample {
            records: Vec::with_capacity(max_records),
            max_records,
            last_hash: u64::MAX,
            reads: 0,
            began_ms: None,
            duration_ms: 0,
            index: None,
            costs: SampledCosts::default(),
        }
    }

    /// Returns the share of the keys that is sampled.
    pub(super) fn share(&self) -> f64 {
        self.last_hash as f64 / u64::MAX as f64
    }

    /// Returns true if a node would find that miss costs differ between keys, and let its trainer weigh keys by them.
    pub(super) fn do_costs_differ(&self) -> bool {
        self.costs.do_differ() == Some(true)
    }

    /// Returns the read of an index key that precedes this read, if any. It is made up, because the sample seldom has both keys of
    /// a pair.
    pub(super) fn index_of(&self, record: &Record) -> Option<Record> {
        let has_index = record.operation == Operation::Read && record.miss_cost.is_behind_index();
        let Record { key_bytes, value_bytes, .. } = self.index.filter(|_| has_index)?;
        Some(Record {
            hash: !record.hash,
            key_bytes,
            value_bytes,
            miss_cost: record.miss_cost.of_index(),
            ..*record
        })
    }

    /// Adds the next requests.
    pub(super) fn add(&mut self, batch: &[Request]) {
        for request in batch {
            let elapsed_ms = request.time_ms.saturating_sub(*self.began_ms.get_or_insert(request.time_ms));
            self.duration_ms = self.duration_ms.max(saturating_u32(elapsed_ms));
            let record = Record {
                hash: key_hash(&request.key),
                reads_before: self.reads,
                time_ms: self.duration_ms,
                key_bytes: u16::try_from(request.key.len()).unwrap_or(u16::MAX),
                value_bytes: saturating_u32(request.size_bytes),
                ttl_ms: saturating_u32(request.ttl_ms.unwrap_or(0)),
                cost_us: saturating_u32(request.cost_us.unwrap_or(0)),
                miss_cost: request.miss_cost,
                operation: request.operation,
                was_rebuilt: request.was_rebuilt,
            };
            if record.miss_cost.is_index() {
                self.index = Some(record);
                continue;
            }
            self.reads += u64::from(record.operation.reads());
            if record.hash <= self.last_hash {
                self.keep(record);
            }
        }
    }

    fn keep(&mut self, record: Record) {
        if record.operation == Operation::Read {
            let seen = |kind| SampledAccess::new(record.hash, kind, 0, None).with_miss_cost(record.miss_cost);
            if record.was_rebuilt {
                self.costs.see(&seen(AccessKind::Inserted));
                self.costs.see(&seen(AccessKind::Hit));
            } else {
                // A hit may have a borrowed cost, which must not pass for a measurement.
                self.costs.see(&SampledAccess::new(record.hash, AccessKind::Hit, 0, None));
            }
            self.costs.has_drifted(f64::INFINITY);
        }
        self.records.push(record);
        while self.records.len() == self.max_records && self.last_hash > 0 {
            self.last_hash = self.last_hash / 4 * 3;
            self.records.retain(|record| record.hash <= self.last_hash);
        }
    }
}
