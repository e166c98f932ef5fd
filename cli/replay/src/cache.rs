//! A single-threaded cache under one eviction policy, built from the same shards and memory pool as a node's.
//!
//! ```text
//!   request --> GET --hit--> done
//!                |miss
//!                v
//!      while pool.over_with(cost): pool.victim() --> shard.evict
//!                v
//!               SET
//! ```
//!
//! The cache does no I/O and reads no clock: the time comes from each request.

use std::sync::Arc;

use bytes::BytesMut;
use predis_model::shadows::Shadows;
use predis_policy::{Model, PolicyKind, Pool, TICKS_PER_SECOND, TrainingStats};
use predis_resp::{CommandSpec, Protocol, find};
use predis_shard::{Context, Cost, Evicted, KeyHasher, NoJournal, ReplyWriter, Shard};
use predis_types::limits::MAX_BULK_BYTES;
use predis_types::{PartitionCount, TenantId, key_slot};

use predis_trace::{Operation, Request};

/// Counters for the requests that a cache has served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of reads.
    pub requests: u64,
    /// The number of hits.
    pub hits: u64,
    /// The total size of all requested objects, in bytes.
    pub bytes: u128,
    /// The total size of the objects that were hits, in bytes.
    pub hit_bytes: u128,
    /// The total miss cost of all requests, in microseconds.
    pub cost_us: u128,
    /// The part of it that belongs to the hits.
    pub saved_us: u128,
    /// The number of evicted objects.
    pub evictions: u64,
    /// The number of misses whose object was not stored, because it exceeds the cache's capacity or the maximum value
    /// size, or because the policy would not evict anything for it.
    pub refused: u64,
}

impl Tally {
    /// Counts a request, if it is a read.
    pub(crate) fn count(&mut self, request: &Request, is_hit: bool) {
        if !request.operation.reads() {
            return;
        }
        let cost_us = u128::from(request.cost_us.unwrap_or(0));
        self.requests += 1;
        self.bytes += u128::from(request.size_bytes);
        self.cost_us += cost_us;
        if is_hit {
            self.hits += 1;
            self.hit_bytes += u128::from(request.size_bytes);
            self.saved_us += cost_us;
        }
    }

    /// Returns the time that the misses have cost, in seconds, or `None` if the trace has no costs.
    pub(crate) fn origin_s(&self) -> Option<f64> {
        (self.cost_us > 0).then(|| (self.cost_us - self.saved_us) as f64 / 1e6)
    }

    /// The share of requests that found their key; 0 without requests.
    pub(crate) fn hit_ratio(&self) -> f64 {
        if self.requests == 0 { 0.0 } else { self.hits as f64 / self.requests as f64 }
    }

    /// The same weighed by size; 0 when nothing has a size.
    pub(crate) fn byte_hit_ratio(&self) -> f64 {
        if self.bytes == 0 { 0.0 } else { self.hit_bytes as f64 / self.bytes as f64 }
    }
}

/// A simulated cache-aside cache: each request is a GET, followed by a SET on a miss.
pub struct Cache {
    hasher: KeyHasher,
    pool: Pool,
    partitions: PartitionCount,
    shards: Vec<Shard>,
    cost: Cost,
    get: &'static CommandSpec,
    set: &'static CommandSpec,
    answer: BytesMut,
    /// The policy's clock. It advances by at least one for each request.
    tick: u64,
    is_in_real_time: bool,
    tally: Tally,
    shadows: Option<Shadowed>,
}

/// The shadows beside a cache, and after how many requests they noticed a drift, or had another policy take over.
pub(crate) struct Shadowed {
    pub(crate) shadows: Shadows,
    pub(crate) drifts: Vec<u64>,
    pub(crate) takeovers: Vec<u64>,
}

impl Cache {
    /// Creates an empty cache with the eviction policy `kind`. `size` is the capacity shared by all partitions, in the
    /// unit that `cost` measures.
    pub fn new(kind: PolicyKind, cost: Cost, size: u64, partitions: PartitionCount) -> Self {
        // The key of the hash is a constant, so that every run is the same.
        let hasher = KeyHasher::new([0, 0]);
        let shard = |partition| Shard::new(partition, hasher).with_cost(cost).with_declared_sizes();
        Cache {
            hasher,
            pool: Pool::new(kind, usize::from(partitions.get()), size),
            partitions,
            shards: partitions.iter().map(shard).collect(),
            cost,
            get: command(b"get"),
            set: command(b"set"),
            answer: BytesMut::new(),
            tick: 0,
            is_in_real_time: false,
            tally: Tally::default(),
            shadows: None,
        }
    }

    /// Makes the policy's clock follow the requests' times, as on a node, instead of counting them.
    pub(crate) fn in_real_time(self) -> Cache {
        Cache { is_in_real_time: true, ..self }
    }

    /// Makes the policy start from a model, which alone decides if it is `fixed`.
    pub(crate) fn reset_to_model(&self, model: Arc<Model>, fixed: bool) {
        self.pool.reset_to_model(model, fixed);
    }

    /// Has shadow caches run beside it, and their guard change its policy, as on a node.
    pub(crate) fn add_shadows(&mut self) {
        self.shadows = Some(Shadowed {
            shadows: Shadows::new(self.pool.kind(), &self.pool),
            drifts: Vec::new(),
            takeovers: Vec::new(),
        });
    }

    /// Its shadows, if it has any.
    pub(crate) fn shadows(&self) -> Option<&Shadowed> {
        self.shadows.as_ref()
    }

    /// Returns its shadow caches, if it has any, to give them a candidate.
    pub(crate) fn shadows_mut(&mut self) -> Option<&mut Shadows> {
        self.shadows.as_mut().map(|shadowed| &mut shadowed.shadows)
    }

    /// Returns the pool of the policy that evicts now.
    pub(crate) fn pool(&self) -> &Pool {
        &self.pool
    }

    fn learn(&mut self, now_ms: u64) {
        let Some(Shadowed { shadows, drifts, takeovers }) = &mut self.shadows else {
            return self.pool.learn();
        };
        shadows.follow(&self.pool, usize::MAX, now_ms);
        drifts.resize(shadows.drift().1 as usize, self.tally.requests);
        let kind = shadows.fallback().unwrap_or(shadows.policy());
        if kind != self.pool.kind() {
            let next = Pool::new(kind, self.shards.len(), self.pool.budget());
            if let Some(model) = shadows.pool().training_stats().model {
                next.set_prior(Arc::new(model));
            }
            let before = std::mem::replace(&mut self.pool, next);
            let cx = context(&self.pool, now_ms, self.tick);
            self.shards.iter_mut().for_each(|shard| shard.set_policy(&cx, &before));
            takeovers.push(self.tally.requests);
        }
    }

    /// Makes the policy count every key, for [`Cache::training_stats`].
    pub(crate) fn begin_training(&self) {
        self.pool.begin_training();
    }

    /// Returns the statistics of the requests so far.
    pub(crate) fn training_stats(&self) -> TrainingStats {
        self.pool.training_stats()
    }

    /// Returns the counters for all requests so far.
    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// Serves requests in their order.
    pub(crate) fn replay(&mut self, requests: &[Request]) {
        for request in requests {
            self.request(request);
        }
    }

    /// Serves one request, and returns true if it is a read that hits.
    pub fn request(&mut self, request: &Request) -> bool {
        if self.is_in_real_time {
            self.tick = self.tick.max(request.time_ms.saturating_mul(TICKS_PER_SECOND / 1_000));
        }
        self.learn(request.time_ms);
        let key = &request.key[..];
        let home = usize::from(self.partitions.partition_of(key_slot(key)).0);
        let mut is_hit = false;
        if request.operation.reads() {
            self.execute(home, request, self.get, &[b"GET", key]);
            is_hit = self.answer.first() == Some(&b'$');
        }
        self.tally.count(request, is_hit);
        match (request.operation, request.ttl_ms) {
            (Operation::Delete, _) => self.execute(home, request, command(b"del"), &[b"DEL", key]),
            (Operation::Expire, None) => self.execute(home, request, command(b"persist"), &[b"PERSIST", key]),
            (Operation::Expire, Some(ttl_ms)) => {
                self.execute(
                    home,
                    request,
                    command(b"pexpire"),
                    &[b"PEXPIRE", key, ttl_ms.to_string().as_bytes()],
                );
            }
            (operation, _) if operation.stores() && !is_hit => self.store(home, request),
            _ => {}
        }
        self.tick += 1;
        is_hit
    }

    /// Executes a command on the key of `request`, and keeps its reply.
    fn execute(&mut self, home: usize, request: &Request, command: &'static CommandSpec, args: &[&[u8]]) {
        self.answer.clear();
        let cx = context(&self.pool, request.time_ms, self.tick);
        let hash = self.hasher.hash(&request.key);
        let out = &mut ReplyWriter {
            protocol: Protocol::Resp3,
            bytes: &mut self.answer,
            long: &mut Vec::new(),
            gaps: &mut Vec::new(),
        };
        self.shards[home].execute_into(
            &cx,
            &predis_shard::Request { command, args, hash, owned: &[] },
            &mut NoJournal,
            out,
        );
    }

    /// Makes room for an object and stores it; one that never fits leaves the cache as it is.
    fn store(&mut self, home: usize, request: &Request) {
        let key = &request.key;
        let length_bytes = usize::try_from(request.size_bytes).unwrap_or(usize::MAX);
        let cost = self.cost.of(key.len(), length_bytes, request.ttl_ms.is_some());
        if length_bytes > MAX_BULK_BYTES || cost > self.pool.budget() {
            self.tally.refused += 1;
            return;
        }
        let cx = context(&self.pool, request.time_ms, self.tick);
        // A server removes expired keys in the background.
        let is_due =
            |shard: &&mut Shard| shard.first_expiry_ms().is_some_and(|at_ms| at_ms <= request.time_ms);
        for shard in self.shards.iter_mut().filter(is_due) {
            shard.expire(&cx, usize::MAX, &|_| false, &mut NoJournal);
            shard.refresh_first_expiry();
        }
        while self.pool.over_with(cost)
            && let Some((partition, class)) = self.pool.victim()
        {
            if let Evicted::Key { .. } = self.shards[partition].evict(&cx, class, &mut NoJournal) {
                self.tally.evictions += 1;
            }
        }
        if self.pool.over_with(cost) {
            self.tally.refused += 1;
            return;
        }
        let value = request.size_bytes.to_le_bytes();
        match request.ttl_ms {
            Some(ttl_ms) => self.execute(
                home,
                request,
                self.set,
                &[b"SET", key, &value, b"PX", ttl_ms.to_string().as_bytes()],
            ),
            None => self.execute(home, request, self.set, &[b"SET", key, &value]),
        }
        // No time passes between the miss and the write, so the cost is stated instead of measured.
        if !request.miss_cost.is_empty() {
            let cx = context(&self.pool, request.time_ms, self.tick);
            self.shards[home].set_miss_cost(&cx, key, request.miss_cost);
        }
    }
}

fn command(name: &[u8]) -> &'static CommandSpec {
    find(name).expect("the command table has the commands on strings and keys")
}

/// The circumstances of a call. Chance plays no part in these commands.
fn context(pool: &Pool, now_ms: u64, tick: u64) -> Context<'_> {
    Context {
        tenant: TenantId(0),
        now_ms,
        wall_ahead_ms: 0,
        tick,
        rng: 0,
        pool,
        source: predis_shard::Source::ANONYMOUS,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;
    use crate::belady::{Belady, Future};
    use bytes::Bytes;

    fn request(key: &str, size_bytes: u64) -> Request {
        Request::read(0, Bytes::copy_from_slice(key.as_bytes()), size_bytes)
    }

    fn replay(kind: PolicyKind, cost: Cost, size: u64, partitions: u16, requests: &[Request]) -> Tally {
        let partitions = PartitionCount::new(partitions).expect("a power of two");
        let mut cache = Cache::new(kind, cost, size, partitions);
        cache.replay(requests);
        cache.tally()
    }

    #[test]
    fn only_reads_count_but_writes_and_deletions_change_the_cache() {
        use Operation::*;
        let operations = [Lookup, Lookup, Write, Lookup, Read, Delete, Read, Write, Read];
        let requests = operations.map(|operation| Request { operation, ..request("key", 10) });
        let mut future = Future::default();
        operations.iter().for_each(|operation| future.note(0, *operation));
        let mut belady = Belady::new(Cost::Object, 4);
        requests.iter().for_each(|request| belady.request(request, &future));
        for tally in [replay(PolicyKind::Lru, Cost::Object, 4, 1, &requests), belady.tally()] {
            assert_eq!((tally.requests, tally.hits), (6, 3));
        }
    }

    /// `a b c a d a b c` with sizes 10, 20, 30, 40.
    fn golden() -> Vec<Request> {
        let size = |key| 10 * (u64::from(key) - u64::from('a') + 1);
        "abcadabc".chars().map(|key| request(&key.to_string(), size(key))).collect()
    }

    #[test]
    fn lru_and_fifo_by_objects_are_as_computed_by_hand() {
        let all = Tally { requests: 8, bytes: 170, ..Tally::default() };
        for partitions in [1, 16] {
            // The cache from old to new: abc, hit a: bca, cad, hit a: cda, dab, abc.
            let lru = replay(PolicyKind::Lru, Cost::Object, 3, partitions, &golden());
            assert_eq!(lru, Tally { hits: 2, hit_bytes: 20, evictions: 3, ..all });
            // abc, hit a, bcd, cda, dab, abc.
            let fifo = replay(PolicyKind::Fifo, Cost::Object, 3, partitions, &golden());
            assert_eq!(fifo, Tally { hits: 1, hit_bytes: 10, evictions: 4, ..all });
        }
    }

    #[test]
    fn lru_and_fifo_by_bytes_are_as_computed_by_hand() {
        let all = Tally { requests: 8, bytes: 170, ..Tally::default() };
        // abc, hit a: bca; d pushes b and c out: ad, hit a: da; b pushes d out: ab, abc.
        let lru = replay(PolicyKind::Lru, Cost::Value, 60, 1, &golden());
        assert_eq!(lru, Tally { hits: 2, hit_bytes: 20, evictions: 3, ..all });
        // abc, hit a; d pushes a, b and c out: d, da; b pushes d out: ab, abc.
        let fifo = replay(PolicyKind::Fifo, Cost::Value, 60, 1, &golden());
        assert_eq!(fifo, Tally { hits: 1, hit_bytes: 10, evictions: 4, ..all });
    }

    #[test]
    fn what_never_fits_is_refused_and_pushes_nothing_out() {
        for kind in PolicyKind::ALL {
            let requests = [request("a", 60), request("b", 61), request("c", u64::MAX), request("a", 60)];
            let tally = replay(kind, Cost::Value, 60, 1, &requests);
            assert_eq!((tally.hits, tally.refused, tally.evictions), (1, 2, 0), "{kind}");
            let long = request("l", MAX_BULK_BYTES as u64 + 1);
            let tally = replay(kind, Cost::Object, 60, 1, &[long.clone(), long]);
            assert_eq!((tally.hits, tally.refused), (0, 2), "{kind}: no value is that long");
        }
    }

    #[test]
    fn where_nothing_may_go_what_came_first_stays() {
        for kind in [PolicyKind::Noeviction, PolicyKind::VolatileLru] {
            let tally = replay(kind, Cost::Object, 3, 4, &golden());
            // abc fills it, and d is refused; a, a, b and c are found.
            assert_eq!((tally.hits, tally.refused, tally.evictions), (4, 1, 0), "{kind}");
        }
    }

    #[test]
    fn ratios_without_requests_or_sizes_are_zero() {
        assert_eq!((Tally::default().hit_ratio(), Tally::default().byte_hit_ratio()), (0.0, 0.0));
        let sizeless = replay(PolicyKind::Lru, Cost::Value, 1, 1, &[request("a", 0), request("a", 0)]);
        assert_eq!((sizeless.hit_ratio(), sizeless.byte_hit_ratio()), (0.5, 0.0));
    }

    /// How many requests hit a queue of `size` keys, of which a hit renews its key or not.
    fn model_hits(keys: &[u8], size: usize, renews: bool) -> u64 {
        let (mut queue, mut hits) = (VecDeque::new(), 0);
        for key in keys {
            let at = queue.iter().position(|held| held == key);
            hits += u64::from(at.is_some());
            if let Some(at) = at.filter(|_| renews) {
                queue.remove(at);
            } else if at.is_some() {
                continue;
            } else if queue.len() == size {
                queue.pop_front();
            }
            queue.push_back(*key);
        }
        hits
    }

    proptest! {
        #[test]
        fn lru_and_fifo_agree_with_a_queue_in_any_number_of_partitions(
            keys in prop::collection::vec(0..30u8, 0..300), size in 1..20usize, bits in 0..9u32,
        ) {
            let requests: Vec<Request> = keys.iter().map(|key| request(&format!("key {key}"), 1)).collect();
            for (kind, renews) in [(PolicyKind::Lru, true), (PolicyKind::Fifo, false)] {
                let tally = replay(kind, Cost::Object, size as u64, 1 << bits, &requests);
                prop_assert_eq!(tally.hits, model_hits(&keys, size, renews));
            }
        }

        #[test]
        fn a_cache_keeps_its_size_whatever_the_sizes(
            asked in prop::collection::vec((0..30u8, 0..50u64), 0..200), size in 1..100u64,
        ) {
            for kind in PolicyKind::every() {
                let mut cache = Cache::new(kind, Cost::Value, size, PartitionCount::new(4).unwrap());
                for (key, size_bytes) in &asked {
                    cache.request(&request(&key.to_string(), *size_bytes));
                    prop_assert!(cache.pool.used() <= size);
                }
                let tally = cache.tally();
                let held = cache.shards.iter().map(|shard| shard.len(TenantId(0)) as u64).sum::<u64>();
                prop_assert_eq!(tally.requests, tally.hits + tally.refused + tally.evictions + held);
            }
        }
    }
}
