//! Records the recent accesses that a tenant's shadow caches have seen, so that the trainer can replay them.
//!
//! ```text
//!   | snapshot, accesses | snapshot, accesses | snapshot, acc...      the oldest segment is dropped as a whole
//! ```
//! Each segment begins with a snapshot of what the policy had learned by then, so a replay can start where the node was.
//! An access is a hash, a size, a miss cost and two times; no key or value is stored.
//!
//! There is no sample until the cache has been full. The accesses that fill it are kept too, because a replay would otherwise
//! spend the first minutes of traffic on filling its own cache. Memory is allocated only as accesses arrive. A tenant's sample
//! takes at most 1.4 MB with a small cache, and 4.1 MB with a large one.

use std::collections::VecDeque;
use std::sync::Arc;

use predis_policy::{AccessKind, MissCost, Model, PolicyKind, Pool, SampledAccess, Settings};

use crate::miniature::Miniature;

/// The maximum number of accesses in a segment.
const SEGMENT_ACCESSES: usize = 1 << 14;

/// The capacity of a sample is this many accesses for each entry of a shadow cache, within the bounds below.
const ACCESSES_PER_ENTRY: usize = 24;
const MIN_CAPACITY: usize = 4 * SEGMENT_ACCESSES;
const MAX_CAPACITY: usize = 12 * SEGMENT_ACCESSES;

/// The number of short segments that a sample may have in addition to the full ones that its capacity allows.
const SPARE_SEGMENTS: usize = 2;

/// Recording begins when the cache uses this fraction of its budget, so a cache that stays nearly empty has no sample to pay for.
const START_DIVISOR: u64 = 8;

/// A stated cost amends its key's last access, if that is among this many recent ones.
const AMENDED_ACCESSES: usize = 256;

/// The kinds of access, in the order of their numbers in the admin API.
pub const ACCESS_KINDS: [AccessKind; 5] =
    [AccessKind::Hit, AccessKind::Missed, AccessKind::Written, AccessKind::Inserted, AccessKind::Removed];

/// The bits of [`Record::kind_and_cost`] that hold the cost. Higher costs are rounded down to 256 MiB.
const MAX_COST: u32 = PROTECTED - 1;
/// The bit above them is set for a protected key, and the remaining ones hold the kind.
const PROTECTED: u32 = 1 << 28;
const KIND_SHIFT: u32 = 29;

/// Returns the position of `kind` in [`ACCESS_KINDS`].
pub fn kind_number(kind: AccessKind) -> u32 {
    ACCESS_KINDS.iter().position(|known| *known == kind).unwrap_or_default() as u32
}

/// One access to a sampled key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The hash by which the shadow caches know the key.
    pub hash: u64,
    /// What happened to the key.
    pub kind: AccessKind,
    /// The part of the budget that the entry used.
    pub cost: u32,
    /// The cost of missing the key.
    pub miss_cost: MissCost,
    /// Whether the key may be the only copy of its data.
    pub is_protected: bool,
    /// The time since the first access of the sample.
    pub at_s: u32,
    /// The time to live of an inserted key, or 0 if it has none or one that is too long to be stored.
    pub ttl_s: u16,
}

/// The size of a sample, from which the trainer decides whether to fetch it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of accesses in the sample.
    pub accesses: u64,
    /// The number of accesses that were recorded since the cache was first full.
    pub total_accesses: u64,
    /// The number of accesses that were recorded after the latest drift. Becoming full counts as one.
    pub accesses_since_drift: Option<u64>,
    /// The number of sampled keys that fit into the budget.
    pub entries: u64,
}

/// The recent traffic of one tenant on one node.
#[derive(Clone, Debug)]
pub struct Sample {
    /// The part of the tenant's budget that corresponds to the sampled keys.
    pub budget: u64,
    /// What the policy had learned before the first access.
    pub snapshot: Option<Model>,
    /// The accesses, oldest first.
    pub accesses: Vec<Access>,
}

/// An [`Access`] in 18 bytes.
#[repr(C, packed)]
struct Record {
    hash: u64,
    kind_and_cost: u32,
    miss_cost: MissCost,
    /// The time since the segment began.
    offset_s: u16,
    ttl_s: u16,
}

/// A [`Pool::snapshot`], encoded to a quarter of its size.
#[derive(Clone)]
struct Snapshot {
    table: Arc<[u8]>,
    settings: Settings,
}

impl Snapshot {
    fn of(pool: &Pool) -> Option<Snapshot> {
        pool.snapshot().map(|model| Snapshot { table: model.to_bytes().into(), settings: model.settings() })
    }

    fn decode(&self) -> Option<Model> {
        Model::from_bytes(&self.table).map(|model| model.with_settings(self.settings))
    }
}

struct Segment {
    began_s: u64,
    snapshot: Option<Snapshot>,
    records: Vec<Record>,
}

impl Segment {
    fn has_room(&self, now_s: u64) -> bool {
        self.records.len() < SEGMENT_ACCESSES && now_s.saturating_sub(self.began_s) <= u64::from(u16::MAX)
    }
}

/// The bounded sample of one tenant's traffic on one node.
pub struct Recorder {
    segments: VecDeque<Segment>,
    /// The fraction of the keys that is sampled.
    share: f64,
    budget: u64,
    entries: usize,
    total_accesses: u64,
    accesses_since_drift: Option<u64>,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder {
            segments: VecDeque::new(),
            share: 1.0,
            budget: 0,
            entries: 0,
            total_accesses: 0,
            accesses_since_drift: None,
        }
    }
}

impl Recorder {
    /// Records an access before `cache`, the shadow cache of the tenant's policy, sees it.
    pub(crate) fn record(&mut self, hash: u64, seen: &SampledAccess, now_ms: u64, cache: &Miniature) {
        let pool = cache.pool();
        let has_been_full = self.total_accesses > 0 || cache.evictions() > 0;
        let is_filling = !self.segments.is_empty() || pool.used() >= pool.budget() / START_DIVISOR;
        // Only `learned` takes models.
        if pool.kind() != PolicyKind::Learned || !(has_been_full || is_filling) {
            return;
        }
        self.budget = pool.budget();
        let now_s = now_ms / 1_000;
        if !self.segments.back().is_some_and(|segment| segment.has_room(now_s)) {
            self.begin_segment(now_s, pool);
        }
        let Some(segment) = self.segments.back_mut() else { return };
        let ttl_s = seen.expire_at_ms.map_or(0, |at_ms| at_ms.div_ceil(1_000).saturating_sub(now_s).max(1));
        segment.records.push(Record {
            hash,
            kind_and_cost: kind_number(seen.kind) << KIND_SHIFT
                | if seen.is_protected { PROTECTED } else { 0 }
                | seen.cost.min(MAX_COST.into()) as u32,
            miss_cost: seen.miss_cost,
            offset_s: now_s.saturating_sub(segment.began_s) as u16,
            ttl_s: u16::try_from(ttl_s).unwrap_or(0),
        });
        // No model makes a difference until the cache is full, so the earlier accesses only warm a replay up.
        if !has_been_full {
            return;
        }
        if self.total_accesses == 0 {
            self.mark_drift();
        }
        self.total_accesses += 1;
        if let Some(accesses) = &mut self.accesses_since_drift {
            *accesses += 1;
        }
    }

    /// Sets the number of sampled keys that LRU fits into the budget. `learned` may hold many more small ones, but those say nothing
    /// about the traffic that it takes to replace the cache's contents.
    pub(crate) fn set_entries(&mut self, entries: usize) {
        self.entries = entries;
    }

    /// Records the cost that an application has stated for a key that it has just accessed.
    pub(crate) fn amend_cost(&mut self, hash: u64, miss_cost: MissCost) {
        let latest = self.segments.iter_mut().rev().flat_map(|segment| segment.records.iter_mut().rev());
        if let Some(record) = latest.take(AMENDED_ACCESSES).find(|record| record.hash == hash) {
            record.miss_cost = miss_cost;
        }
    }

    fn begin_segment(&mut self, now_s: u64, pool: &Pool) {
        let capacity = (ACCESSES_PER_ENTRY * self.entries)
            .next_multiple_of(SEGMENT_ACCESSES)
            .clamp(MIN_CAPACITY, MAX_CAPACITY);
        let max_segments = capacity / SEGMENT_ACCESSES + SPARE_SEGMENTS;
        while self.accesses() + SEGMENT_ACCESSES > capacity || self.segments.len() >= max_segments {
            self.segments.pop_front();
        }
        self.segments.push_back(Segment {
            began_s: now_s,
            snapshot: Snapshot::of(pool),
            records: Vec::new(),
        });
    }

    fn accesses(&self) -> usize {
        self.segments.iter().map(|segment| segment.records.len()).sum()
    }

    /// Follows a change in the fraction of the keys that is sampled. A sample must have all accesses to each of its keys,
    /// so it keeps the remaining keys if the fraction shrinks, and starts again if it grows.
    pub(crate) fn set_share(&mut self, share: f64) {
        let previous = std::mem::replace(&mut self.share, share);
        if share > previous {
            self.segments.clear();
        } else if share < previous {
            let end = (share * u64::MAX as f64) as u64;
            for segment in &mut self.segments {
                segment.records.retain(|record| record.hash < end);
                segment.records.shrink_to_fit();
            }
            // Growing from its exact size could take the open segment to nearly twice the memory that it needs.
            if let Some(open) = self.segments.back_mut() {
                open.records.reserve_exact(open.records.len().next_power_of_two() - open.records.len());
            }
            let scale = |count: u64| (count as f64 * share / previous) as u64;
            self.accesses_since_drift = self.accesses_since_drift.map(scale);
            self.budget = scale(self.budget);
        }
    }

    /// Notes that drift has just been detected.
    pub(crate) fn mark_drift(&mut self) {
        self.accesses_since_drift = Some(0);
    }

    /// Replaces the snapshots after `pool` has received another production model, which a replay must then start from.
    pub(crate) fn rebase(&mut self, pool: &Pool) {
        if self.segments.is_empty() {
            return;
        }
        let snapshot = Snapshot::of(pool);
        self.segments.iter_mut().for_each(|segment| segment.snapshot.clone_from(&snapshot));
    }

    /// Returns the size of the sample.
    pub fn summary(&self) -> Summary {
        Summary {
            accesses: if self.total_accesses > 0 { self.accesses() as u64 } else { 0 },
            total_accesses: self.total_accesses,
            accesses_since_drift: self.accesses_since_drift,
            entries: self.entries as u64,
        }
    }

    /// Returns a copy of the sample, or `None` if there is none yet.
    pub fn to_sample(&self) -> Option<Sample> {
        let oldest = self.segments.front().filter(|_| self.total_accesses > 0)?;
        let mut accesses = Vec::with_capacity(self.accesses());
        for segment in &self.segments {
            let began_s = u32::try_from(segment.began_s.saturating_sub(oldest.began_s)).unwrap_or(u32::MAX);
            accesses.extend(segment.records.iter().map(|record| Access {
                hash: record.hash,
                kind: ACCESS_KINDS[(record.kind_and_cost >> KIND_SHIFT) as usize],
                cost: record.kind_and_cost & MAX_COST,
                miss_cost: record.miss_cost,
                is_protected: record.kind_and_cost & PROTECTED != 0,
                at_s: began_s.saturating_add(record.offset_s.into()),
                ttl_s: record.ttl_s,
            }));
        }
        Some(Sample {
            budget: self.budget,
            snapshot: oldest.snapshot.as_ref().and_then(Snapshot::decode),
            accesses,
        })
    }
}

#[cfg(test)]
mod tests {
    use predis_types::mix64;

    use super::*;

    fn hit(hash: u64) -> SampledAccess {
        SampledAccess::new(hash, AccessKind::Hit, 1, None)
    }

    /// Returns a cache of `entries` that has seen `keys` different keys.
    fn cache(kind: PolicyKind, entries: u64, keys: u64) -> Miniature {
        let mut cache = Miniature::new(kind, entries);
        for hash in (0..keys).map(mix64) {
            cache.see(hash, &hit(hash), 0);
        }
        cache
    }

    fn record_keys(recorder: &mut Recorder, cache: &Miniature, keys: std::ops::Range<u64>) {
        keys.map(mix64).for_each(|hash| recorder.record(hash, &hit(hash), 0, cache));
    }

    #[test]
    fn there_is_no_sample_for_a_cache_that_has_room_or_takes_no_models() {
        for cache in [cache(PolicyKind::Learned, 10, 10), cache(PolicyKind::Lru, 10, 20)] {
            let mut recorder = Recorder::default();
            record_keys(&mut recorder, &cache, 0..100);
            assert_eq!(recorder.summary(), Summary::default());
            assert!(recorder.to_sample().is_none());
        }
    }

    #[test]
    fn the_accesses_that_fill_the_cache_precede_the_present_workload() {
        let mut recorder = Recorder::default();
        record_keys(&mut recorder, &cache(PolicyKind::Learned, 80, 9), 0..100);
        record_keys(&mut recorder, &cache(PolicyKind::Learned, 80, 10), 100..300);
        record_keys(&mut recorder, &cache(PolicyKind::Learned, 80, 90), 300..350);
        let expected =
            Summary { accesses: 250, total_accesses: 50, accesses_since_drift: Some(50), entries: 0 };
        assert_eq!(recorder.summary(), expected);
    }

    #[test]
    fn an_access_keeps_its_kind_cost_and_times() {
        let cache = cache(PolicyKind::Learned, 10, 20);
        let mut recorder = Recorder::default();
        let mut session = SampledAccess::new(1, AccessKind::Inserted, 300, Some(9_500));
        session.is_protected = true;
        recorder.record(1, &session, 5_000, &cache);
        recorder.record(2, &SampledAccess::new(2, AccessKind::Removed, u64::MAX, None), 7_900, &cache);
        recorder.record(
            3,
            &SampledAccess::new(3, AccessKind::Inserted, 1, Some(u64::MAX)),
            100_005_000,
            &cache,
        );
        let stated = MissCost::from_micros(700);
        recorder.amend_cost(1, stated);
        let expected = [
            Access {
                hash: 1,
                kind: AccessKind::Inserted,
                cost: 300,
                miss_cost: stated,
                is_protected: true,
                at_s: 0,
                ttl_s: 5,
            },
            Access {
                hash: 2,
                kind: AccessKind::Removed,
                cost: MAX_COST,
                miss_cost: MissCost::UNKNOWN,
                is_protected: false,
                at_s: 2,
                ttl_s: 0,
            },
            Access {
                hash: 3,
                kind: AccessKind::Inserted,
                cost: 1,
                miss_cost: MissCost::UNKNOWN,
                is_protected: false,
                at_s: 100_000,
                ttl_s: 0,
            },
        ];
        assert_eq!(recorder.to_sample().unwrap().accesses, expected);
    }

    #[test]
    fn the_sample_is_bounded_and_ends_with_the_latest_access() {
        assert_eq!(size_of::<Record>(), 18);
        for (entries, capacity) in [(10, MIN_CAPACITY), (9_000, MAX_CAPACITY)] {
            let cache = cache(PolicyKind::Learned, entries, entries + 1);
            let mut recorder = Recorder::default();
            recorder.set_entries(cache.len());
            record_keys(&mut recorder, &cache, 0..400_000);
            let accesses = recorder.to_sample().unwrap().accesses;
            assert!((capacity - SEGMENT_ACCESSES..=capacity).contains(&accesses.len()), "{}", accesses.len());
            let expected = (400_000 - accesses.len() as u64..400_000).map(mix64);
            assert!(accesses.iter().map(|access| access.hash).eq(expected));
        }
    }

    #[test]
    fn a_smaller_share_keeps_its_keys_and_a_larger_one_starts_again() {
        let cache = cache(PolicyKind::Learned, 10, 20);
        let mut recorder = Recorder::default();
        record_keys(&mut recorder, &cache, 0..30_000);
        recorder.mark_drift();
        record_keys(&mut recorder, &cache, 30_000..32_000);

        recorder.set_share(0.5);
        let expected = (0..32_000).map(mix64).filter(|hash| *hash < 1 << 63);
        assert!(recorder.to_sample().unwrap().accesses.iter().map(|access| access.hash).eq(expected));
        assert_eq!(recorder.summary().accesses_since_drift, Some(1_000));

        recorder.set_share(1.0);
        assert_eq!((recorder.summary().accesses, recorder.summary().total_accesses), (0, 32_000));
    }

    #[test]
    fn a_replay_starts_from_the_latest_production_model() {
        let cache = cache(PolicyKind::Learned, 10, 20);
        let mut recorder = Recorder::default();
        record_keys(&mut recorder, &cache, 0..20_000);
        let is_frozen =
            |recorder: &Recorder| recorder.to_sample().unwrap().snapshot.unwrap().settings().is_frozen;
        assert!(!is_frozen(&recorder));
        cache.pool().reset_to_model(Arc::new(Model::lru()), false);
        recorder.rebase(cache.pool());
        assert!(is_frozen(&recorder));
    }
}
