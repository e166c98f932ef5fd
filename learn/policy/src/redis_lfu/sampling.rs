//! Redis's approximate eviction: each eviction samples a few random entries, and evicts the best of the recent samples.
//!
//! Every entry of a pool must have the same chance, however unequal its partitions are. So the partitions take turns by stride
//! scheduling: each publishes the virtual time of its next turn, and its turns are closer together the more entries it has.

use std::sync::atomic::Ordering::Relaxed;

use predis_types::mix64;

use super::{LfuCounter, LfuSettings, counter};
use crate::candidates::Candidates;
use crate::evictor::Entries;
use crate::pool::Pool;
use crate::rank::Rank;

/// The virtual time between the turns of a partition that has one entry.
const STRIDE: u64 = 1 << 26;

/// The number of random entries that are tried for each sample. Under `volatile-lfu`, only those that expire count.
const TRIES_PER_SAMPLE: u32 = 8;

/// An entry that has been sampled.
#[derive(Clone, Copy, Debug)]
struct Sampled {
    /// Its counter when it was sampled.
    counter: LfuCounter,
    partition: usize,
    hash: u64,
    rank: Rank,
}

/// The best samples of all partitions of a pool.
#[derive(Debug, Default)]
pub(crate) struct EvictionPool {
    /// The next victim is last.
    candidates: Vec<Sampled>,
    /// Whether entries have been sampled since the last eviction.
    has_sampled: bool,
}

impl EvictionPool {
    /// Adds a sample, unless all candidates are better.
    fn offer(&mut self, sample: Sampled) {
        self.has_sampled = true;
        self.candidates.retain(|candidate| candidate.hash != sample.hash);
        // Among equal counters, the candidate that has waited longest is evicted first.
        let position = self.candidates.partition_point(|candidate| candidate.counter > sample.counter);
        self.candidates.insert(position, sample);
        if self.candidates.len() > LfuSettings::CANDIDATES {
            self.candidates.remove(0);
        }
    }

    /// Returns the partition of the next victim, or `None` if entries must be sampled first.
    pub(crate) fn next_partition(&self) -> Option<usize> {
        self.candidates.last().filter(|_| self.has_sampled).map(|candidate| candidate.partition)
    }

    /// Removes the next victim if it is in `partition`, and returns it with its cost. Skips candidates whose rank has changed.
    pub(crate) fn take<E: Entries>(&mut self, partition: usize, entries: &E) -> Option<(E::Handle, u64)> {
        while let Some(best) = self.candidates.pop_if(|best| self.has_sampled && best.partition == partition)
        {
            if let Some(victim) = entries.find(best.hash, best.rank) {
                self.has_sampled = false;
                return Some(victim);
            }
        }
        None
    }

    /// Drops a partition's candidates.
    pub(crate) fn withdraw(&mut self, partition: usize) {
        self.candidates.retain(|candidate| candidate.partition != partition);
    }
}

/// The sampling state of one partition.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    /// The partition's number in its pool.
    pub(crate) partition: usize,
    /// The virtual time of the partition's last turn. The pool's shared word is that of the last turn of any partition.
    last_turn: u64,
    random: u64,
    /// The entries in exact order, for a partition in which so few expire that random tries do not find them.
    fallback: Candidates,
}

impl Sampler {
    /// Returns the virtual time of the next turn of a partition that can evict this many entries.
    pub(crate) fn next_turn(&self, evictable: usize) -> u64 {
        self.last_turn + STRIDE.div_ceil(evictable.max(1) as u64)
    }

    /// Advances the virtual time to this partition's turn. A partition that was empty does not catch up on the turns it missed.
    pub(crate) fn take_turn(&mut self, pool: &Pool, evictable: usize) {
        self.last_turn = self.next_turn(evictable).max(pool.shared_word());
        pool.set_shared_word(self.last_turn);
    }

    /// Forgets the virtual time of another pool.
    pub(crate) fn reset_turn(&mut self) {
        self.last_turn = 0;
    }

    /// Records an entry's new rank in a partition of `entries`.
    #[inline(never)]
    pub(crate) fn note(&mut self, rank: Rank, hash: u64, entries: usize) {
        self.fallback.note(rank, hash, || entries);
    }

    /// Offers `maxmemory-samples` random entries to the pool. The partition has `count` entries.
    pub(crate) fn sample(&mut self, pool: &Pool, entries: &impl Entries, count: usize, tick: u64) {
        let settings = pool.lfu_settings();
        let samples = settings.samples.load(Relaxed);
        let decay_minutes = settings.decay_minutes.load(Relaxed);
        let partition = self.partition;
        let offer = |(rank, hash)| {
            pool.lfu_candidates().offer(Sampled {
                counter: counter(rank, tick, decay_minutes),
                partition,
                hash,
                rank,
            });
        };
        let tries = (0..samples.saturating_mul(TRIES_PER_SAMPLE)).filter_map(|_| {
            self.random = mix64(self.random.wrapping_add(tick | 1));
            entries.random(self.random)
        });
        let offered = tries.filter(|(rank, _)| rank.class() == 0).take(samples as usize).map(offer).count();
        if offered == 0 {
            self.lowest(entries, count).into_iter().for_each(offer);
        }
    }

    /// Returns the entry with the lowest rank among those that may be evicted, or `None` while a scan is looking for it.
    fn lowest(&mut self, entries: &impl Entries, count: usize) -> Option<(Rank, u64)> {
        if self.fallback.runs_out(0, count) {
            self.fallback.scan(count, entries);
        }
        while let Some((rank, hash)) = self.fallback.first(0) {
            if entries.find(hash, rank).is_some() {
                return Some((rank, hash));
            }
            self.fallback.pass(0);
        }
        None
    }
}
