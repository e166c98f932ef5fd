//! A cache of bare keys on the crate's public interface: partitions, entries with their ranks, and the eviction loop that a
//! node runs. It checks the pool's totals after each step.

use std::collections::{BTreeMap, BTreeSet};

use predis_policy::{
    AccessKind, Entries, EntryInfo, Eviction, Evictor, History, Key, MissCost, PolicyKind, Pool, Rank,
};
use predis_types::mix64;

/// The number of entries in one batch of a walk. It is small, so that many changes happen during a scan.
const STRIDE: usize = 7;

#[derive(Clone, Copy)]
pub(crate) struct Held {
    key: u64,
    rank: Rank,
    pub(crate) cost: u64,
}

/// A hash and a cost.
struct Entry(u64, u64);

impl EntryInfo for Entry {
    fn hash(&self) -> u64 {
        self.0
    }

    fn cost(&self) -> u64 {
        self.1
    }
}

/// The entries of a partition by their hashes.
#[derive(Default)]
pub(crate) struct Table(pub(crate) BTreeMap<u64, Held>);

impl Entries for Table {
    type Handle = u64;

    fn find(&self, hash: u64, rank: Rank) -> Option<(u64, u64)> {
        self.0.get(&hash).filter(|held| held.rank == rank).map(|held| (hash, held.cost))
    }

    fn set_rank(&mut self, hash: u64, rank: Rank) {
        self.0.get_mut(&hash).expect("an entry that was found").rank = rank;
    }

    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl EntryInfo)>, Option<u64>) {
        let some = self.0.range(from..).take(STRIDE).map(|(hash, held)| (held.rank, Entry(*hash, held.cost)));
        (some, self.0.range(from..).nth(STRIDE).map(|(hash, _)| *hash))
    }
}

/// One partition.
pub(crate) struct Partition {
    evictor: Evictor,
    pub(crate) table: Table,
}

impl Partition {
    pub(crate) fn new(kind: PolicyKind) -> Partition {
        Partition { evictor: Evictor::new(kind), table: Table::default() }
    }

    /// Inserts a key, or records a hit if it exists.
    pub(crate) fn touch(&mut self, pool: &Pool, key: u64, cost: u64, tick: u64) {
        let hash = mix64(key);
        let rank = match self.table.0.get(&hash) {
            Some(held) => {
                let cost = held.cost;
                self.evictor.note_access(
                    pool,
                    (hash, &|| cost),
                    held.rank,
                    || MissCost::UNKNOWN,
                    tick,
                    AccessKind::Hit,
                )
            }
            None => {
                self.evictor.insert(pool, Key { hash, cost, expire_at_ms: None }, MissCost::UNKNOWN, tick)
            }
        };
        self.table.0.entry(hash).or_insert(Held { key, rank, cost }).rank = rank;
    }

    pub(crate) fn resize(&mut self, pool: &Pool, key: u64, cost: u64) {
        if let Some(held) = self.table.0.get_mut(&mix64(key)) {
            self.evictor.resize(pool, held.rank, (held.cost, cost));
            held.cost = cost;
        }
    }

    pub(crate) fn expire(&mut self, pool: &Pool, key: u64, expire_at_ms: Option<u64>, tick: u64) {
        let hash = mix64(key);
        if let Some(held) = self.table.0.get_mut(&hash) {
            let key = Key { hash, cost: held.cost, expire_at_ms };
            held.rank = self.evictor.on_expiry_change(pool, key, held.rank, tick);
        }
    }

    pub(crate) fn remove(&mut self, pool: &Pool, key: u64) {
        let hash = mix64(key);
        if let Some(held) = self.table.0.remove(&hash) {
            self.evictor.remove(pool, hash, held.rank, held.cost);
        }
    }

    /// Evaluates one candidate.
    pub(crate) fn evict(&mut self, pool: &Pool, class: usize, tick: u64) -> Eviction<u64> {
        match self.evictor.evict(pool, class, tick, &mut self.table) {
            Eviction::Victim(hash) => {
                Eviction::Victim(self.table.0.remove(&hash).expect("a victim is a held key").key)
            }
            other => other,
        }
    }

    pub(crate) fn clear(&mut self, pool: &Pool) {
        self.evictor.clear(pool);
        self.table.0.clear();
    }

    /// Returns true if the entries have kept their ranks in the other pool.
    pub(crate) fn move_to(&mut self, pool: &Pool, from: &Pool) -> bool {
        self.evictor.move_to(pool, from)
    }

    pub(crate) fn publish(&mut self, pool: &Pool, at: usize) {
        pool.publish(at, &mut self.evictor);
    }
}

/// The cache.
pub(crate) struct Cache {
    pub(crate) pool: Pool,
    partitions: Vec<Partition>,
}

impl Cache {
    pub(crate) fn new(kind: PolicyKind, partitions: usize, budget: u64) -> Self {
        let build = || Partition::new(kind);
        Cache {
            pool: Pool::new(kind, partitions, budget),
            partitions: std::iter::repeat_with(build).take(partitions).collect(),
        }
    }

    pub(crate) fn home(&self, key: u64) -> usize {
        (mix64(!key) % self.partitions.len() as u64) as usize
    }

    fn held(&self) -> impl Iterator<Item = &Held> {
        self.partitions.iter().flat_map(|partition| partition.table.0.values())
    }

    pub(crate) fn holds(&self, key: u64) -> bool {
        self.partitions[self.home(key)].table.0.contains_key(&mix64(key))
    }

    pub(crate) fn keys(&self) -> BTreeSet<u64> {
        self.held().map(|held| held.key).collect()
    }

    /// Adds a key that is not cached, without evicting for it.
    pub(crate) fn insert(&mut self, key: u64, cost: u64, tick: u64) {
        self.touch(key, cost, tick);
    }

    /// Adds a key that the application cannot rebuild.
    pub(crate) fn insert_protected(&mut self, key: u64, cost: u64, tick: u64) {
        self.insert(key, cost, tick);
        let at = self.home(key);
        let Partition { evictor, table } = &mut self.partitions[at];
        let held = table.0.get_mut(&mix64(key)).expect("the key was just inserted");
        held.rank = evictor.protect(held.rank, true);
    }

    /// Adds a key of cost 1 that comes from a file.
    pub(crate) fn load(&mut self, key: u64, history: History, tick: u64) {
        let at = self.home(key);
        let Partition { evictor, table } = &mut self.partitions[at];
        let entry = Key { hash: mix64(key), cost: 1, expire_at_ms: None };
        let rank = evictor.adopt(&self.pool, entry, tick);
        let rank = evictor.restore(&self.pool, entry, rank, history, tick);
        table.0.insert(entry.hash, Held { key, rank, cost: 1 });
        self.publish(at);
    }

    pub(crate) fn histories(&self, tick: u64) -> Vec<(u64, History)> {
        let clock = self.pool.clock(tick);
        self.held().map(|held| (held.key, clock.history(held.rank))).collect()
    }

    pub(crate) fn hit(&mut self, key: u64, tick: u64) {
        self.touch(key, 0, tick);
    }

    fn touch(&mut self, key: u64, cost: u64, tick: u64) {
        let at = self.home(key);
        self.partitions[at].touch(&self.pool, key, cost, tick);
        self.publish(at);
    }

    pub(crate) fn resize(&mut self, key: u64, cost: u64) {
        let at = self.home(key);
        self.partitions[at].resize(&self.pool, key, cost);
        self.check();
    }

    /// Sets or clears a key's expiry time.
    pub(crate) fn expire(&mut self, key: u64, expire_at_ms: Option<u64>, tick: u64) {
        let at = self.home(key);
        self.partitions[at].expire(&self.pool, key, expire_at_ms, tick);
        self.publish(at);
    }

    pub(crate) fn remove(&mut self, key: u64) {
        let at = self.home(key);
        self.partitions[at].remove(&self.pool, key);
        self.publish(at);
    }

    /// Evicts one key. Returns `None` if none is left.
    pub(crate) fn evict(&mut self, tick: u64) -> Option<u64> {
        loop {
            let (at, class) = self.pool.victim()?;
            let judged = self.partitions[at].evict(&self.pool, class, tick);
            assert_ne!(judged, Eviction::Empty, "who is next is published after every change");
            self.publish(at);
            if let Eviction::Victim(key) = judged {
                return Some(key);
            }
        }
    }

    /// Evicts until `incoming` fits, and returns the victims in order.
    pub(crate) fn make_room(&mut self, incoming: u64, tick: u64) -> Vec<u64> {
        let mut gone = Vec::new();
        while self.pool.over_with(incoming) {
            match self.evict(tick) {
                Some(key) => gone.push(key),
                None => break,
            }
        }
        gone
    }

    /// Serves one request of a read-through cache. Returns whether it hit, and the evicted keys.
    pub(crate) fn request(&mut self, key: u64, cost: u64, tick: u64) -> (bool, Vec<u64>) {
        self.pool.learn();
        if self.holds(key) {
            self.hit(key, tick);
            return (true, Vec::new());
        }
        let gone = self.make_room(cost, tick);
        self.insert(key, cost, tick);
        (false, gone)
    }

    pub(crate) fn clear(&mut self) {
        for at in 0..self.partitions.len() {
            self.partitions[at].clear(&self.pool);
            self.partitions[at].publish(&self.pool, at);
        }
        self.check();
    }

    fn publish(&mut self, at: usize) {
        self.partitions[at].publish(&self.pool, at);
        self.check();
    }

    /// Checks that the pool's totals are those of the entries.
    fn check(&self) {
        // Adding up thousands of entries after each step would take the time of the whole test.
        let held = self.pool.items();
        if held <= 300 {
            assert_eq!(self.pool.used(), self.held().map(|held| held.cost).sum::<u64>());
            assert_eq!(held, self.held().count() as u64);
        }
    }
}
