//! Redis's approximate eviction: each eviction samples a few random entries, and evicts the best of the recent samples.
//!
//! Every entry of a pool must have the same chance, however unequal its partitions are. So the partitions take turns by stride
//! scheduling: each publishes the virtual time of its next turn, and its turns are closer together the more entries it has.

use std::sync::atomic::Ordering::Relaxed;

use predis_types::mix64;

use super::{LfuSettings, counter};
use crate::candidates::{Candidate, Candidates};
use crate::evictor::Entries;
use crate::kind::PolicyKind;
use crate::pool::Pool;
use crate::rank::Rank;

/// The virtual time between the turns of a partition that has one entry.
const STRIDE: u64 = 1 << 26;

/// The number of random entries that are tried for each sample. Under `volatile-lfu`, only those that expire count.
const TRIES_PER_SAMPLE: u32 = 8;

/// The best of the recent samples, which Redis keeps from one eviction to the next.
#[derive(Clone, Debug)]
pub struct BestSamples<T> {
    /// Each sample with its score. The next victim is last.
    samples: Vec<(u64, T)>,
}

impl<T> Default for BestSamples<T> {
    fn default() -> Self {
        BestSamples { samples: Vec::new() }
    }
}

impl<T> BestSamples<T> {
    /// Adds a sample, unless all others are better. The lowest score is evicted first, and of equal ones the oldest sample.
    pub fn offer(&mut self, score: u64, sample: T) {
        let position = self.samples.partition_point(|(other, _)| *other > score);
        self.samples.insert(position, (score, sample));
        if self.samples.len() > LfuSettings::CANDIDATES {
            self.samples.remove(0);
        }
    }

    /// Removes the next victim.
    pub fn pop(&mut self) -> Option<T> {
        self.samples.pop().map(|(_, sample)| sample)
    }

    fn peek(&self) -> Option<&T> {
        self.samples.last().map(|(_, sample)| sample)
    }

    fn retain(&mut self, is_kept: impl Fn(&T) -> bool) {
        self.samples.retain(|(_, sample)| is_kept(sample));
    }
}

/// An entry that has been sampled.
#[derive(Clone, Copy, Debug)]
struct Sampled {
    partition: usize,
    hash: u64,
    rank: Rank,
}

/// The best samples of all partitions of a pool.
#[derive(Debug, Default)]
pub(crate) struct EvictionPool {
    best: BestSamples<Sampled>,
    /// Whether entries have been sampled since the last eviction.
    has_sampled: bool,
}

impl EvictionPool {
    fn offer(&mut self, score: u64, sample: Sampled) {
        self.has_sampled = true;
        self.best.retain(|other| other.hash != sample.hash);
        self.best.offer(score, sample);
    }

    /// Returns the partition of the next victim, or `None` if entries must be sampled first.
    pub(crate) fn next_partition(&self) -> Option<usize> {
        self.best.peek().filter(|_| self.has_sampled).map(|sample| sample.partition)
    }

    /// Removes the next victim if it is in `partition`. Skips samples whose rank has changed.
    pub(crate) fn take<E: Entries>(&mut self, partition: usize, entries: &E) -> Option<Candidate<E::Handle>> {
        while self.next_partition() == Some(partition) {
            let Sampled { hash, rank, .. } = self.best.pop()?;
            if let Some((entry, cost)) = entries.find(hash, rank) {
                self.has_sampled = false;
                return Some(Candidate { rank, hash, entry, cost });
            }
        }
        None
    }

    /// Drops a partition's samples.
    pub(crate) fn withdraw(&mut self, partition: usize) {
        self.best.retain(|sample| sample.partition != partition);
    }
}

/// The sampling state of one partition.
#[derive(Debug)]
pub(crate) struct Sampler {
    /// The virtual time of the partition's last turn. The pool's shared word is that of the last turn of any partition.
    last_turn: u64,
    random: u64,
    /// Under `volatile-lfu`, the entries in exact order, in case so few expire that random tries do not find them.
    fallback: Option<Candidates>,
}

impl Sampler {
    pub(crate) fn new(kind: PolicyKind) -> Sampler {
        Sampler { last_turn: 0, random: 0, fallback: (!kind.ranks_all_entries()).then(Candidates::default) }
    }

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
        if let Some(fallback) = &mut self.fallback {
            fallback.note(rank, hash, || entries);
        }
    }

    /// Offers `maxmemory-samples` random entries to the pool. The partition has `count` entries.
    pub(crate) fn sample(
        &mut self,
        pool: &Pool,
        partition: usize,
        entries: &impl Entries,
        count: usize,
        tick: u64,
    ) {
        let settings = pool.lfu_settings();
        let samples = settings.samples.load(Relaxed);
        let decay_minutes = settings.decay_minutes.load(Relaxed);
        let mut best = pool.lfu_candidates();
        let mut offer = |(rank, hash)| {
            best.offer(counter(rank, tick, decay_minutes).0.into(), Sampled { partition, hash, rank });
        };
        let tries = (0..samples.saturating_mul(TRIES_PER_SAMPLE)).filter_map(|_| {
            self.random = mix64(self.random.wrapping_add(tick | 1));
            entries.random(self.random)
        });
        let evictable = tries.filter(|(rank, _)| rank.class() == 0);
        if evictable.take(samples as usize).map(&mut offer).count() == 0
            && let Some(lowest) = self.fallback.as_mut().and_then(|order| order.first(0, count, entries))
        {
            offer((lowest.rank, lowest.hash));
        }
    }
}
