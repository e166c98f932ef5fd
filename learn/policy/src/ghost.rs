//! A ghost list: the keys that were recently evicted from a queue, in about five bytes each.
//!
//! ```text
//!   one cache line:  16 x  | fingerprint 14 | bucket of the window 10 | cost 8 |
//! ```
//! A key hashes to two lines, and is stored in the emptier one. The pool's window decides when a key is forgotten, so that
//! the lists of all partitions behave as one. The slot of a forgotten key is free. About one lookup in 700 is a false
//! positive.

use crate::policy::Key;
use crate::pool::Pool;
use crate::small_float;
use crate::window::MAX_BUCKETS;
use predis_types::mix64;

const WAYS: usize = 16;

/// The mean number of keys in a line that the list is sized for.
const FILL: usize = 12;

/// The number of extra lines. A small partition may evict more keys than it holds, because they may be smaller.
const EXTRA_LINES: usize = 8;

/// A list with at most this many lines is kept when the budget shrinks, because its memory is negligible.
const SMALL_LIST_LINES: usize = 4 * EXTRA_LINES;

/// A slot stores its bucket's number modulo this.
const BUCKETS: u64 = 1 << 10;

/// Forgotten slots are cleared after this many buckets, before their numbers can repeat.
const SWEPT: u64 = 64;
const _: () = assert!(MAX_BUCKETS as u64 + SWEPT < BUCKETS);

/// The offsets of the fingerprint and of the bucket in a slot.
const FINGERPRINT: u32 = 18;
const BUCKET: u32 = 8;

#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Line([u32; WAYS]);

/// The ghost list of one partition; `WINDOW` says which of the pool's windows it is in.
#[derive(Debug, Default)]
pub(crate) struct Ghost<const WINDOW: usize> {
    lines: Box<[Line]>,
    /// The number of entries in the partition. The list is sized for about as many keys.
    entries: usize,
    /// The budget that the lines were made for.
    budget: u64,
    /// The newest bucket at the last use of the list. Every slot refers to it or to one shortly before.
    seen: u64,
    swept: u64,
}

/// Encodes a cost as a float with three bits of mantissa. Costs below 16 are exact.
fn to_bits(cost: u64) -> u32 {
    small_float::encode::<3>(cost.clamp(1, u64::from(u32::MAX))) as u32
}

fn from_bits(bits: u32) -> u64 {
    small_float::decode::<3>(bits.into())
}

impl<const WINDOW: usize> Ghost<WINDOW> {
    /// Returns the two lines of a key, and its fingerprint.
    fn home(&self, hash: u64) -> ([usize; 2], u32) {
        let mixed = mix64(hash);
        let line = |part: u32| ((u64::from(part) * self.lines.len() as u64) >> 32) as usize;
        ([line((mixed >> 32) as u32), line(mixed as u32)], (mix64(mixed) >> (64 - 32 + FINGERPRINT)) as u32)
    }

    /// Returns the window's bucket that a slot refers to.
    fn bucket(&self, slot: u32) -> u64 {
        self.seen.saturating_sub(self.seen.wrapping_sub(u64::from(slot >> BUCKET)) % BUCKETS)
    }

    /// Catches up with the window, and returns its oldest bucket.
    fn catch_up(&mut self, pool: &Pool) -> u64 {
        let (oldest, newest) = pool.ghosts(WINDOW).span();
        if newest >= self.swept + SWEPT {
            for line in 0..self.lines.len() {
                for way in 0..WAYS {
                    let slot = self.lines[line].0[way];
                    if slot != 0 && self.bucket(slot) < oldest {
                        self.lines[line].0[way] = 0;
                    }
                }
            }
            self.swept = newest;
        }
        self.seen = self.seen.max(newest);
        oldest
    }

    /// Sets the number of entries in the partition. A list that has become far too small is discarded.
    pub(crate) fn set_entries(&mut self, entries: usize) {
        self.entries = entries;
        if !self.lines.is_empty() && entries > self.lines.len() * WAYS * 2 {
            self.lines = Box::default();
        }
    }

    /// Adds an evicted key. All lists together hold keys that cost at most `capacity`. A key costs at least 1, so that the
    /// list stays bounded.
    pub(crate) fn remember(&mut self, pool: &Pool, key: Key, capacity: u64) {
        let has_shrunk = self.lines.len() > SMALL_LIST_LINES && pool.budget() < self.budget - self.budget / 4;
        if self.lines.is_empty() || has_shrunk {
            self.make_lines(pool);
        }
        let cost = to_bits(key.cost);
        let entered = pool.ghosts(WINDOW).enter(from_bits(cost), capacity, 0);
        let oldest = self.catch_up(pool);
        let (lines, fingerprint) = self.home(key.hash);
        let [one, other] = lines.map(|line| self.lives(line, oldest));
        let free = |lives: &[u32; WAYS]| lives.iter().map(|life| u32::from(*life == 0)).sum::<u32>();
        let (line, lives) = if free(&other) > free(&one) { (lines[1], other) } else { (lines[0], one) };
        // The way is encoded in the value, so that a branchless minimum finds it.
        let shortest = (0..).zip(lives).map(|(way, life)| (life * WAYS as u32 + way) as i16).min();
        let way = shortest.unwrap_or_default() as usize % WAYS;
        self.lines[line].0[way] =
            fingerprint << FINGERPRINT | ((entered.bucket % BUCKETS) as u32) << BUCKET | cost;
    }

    /// Allocates an empty list. It is sized for the entries that will remain, because the budget may have shrunk.
    #[cold]
    fn make_lines(&mut self, pool: &Pool) {
        self.budget = pool.budget();
        self.lines = vec![Line::default(); pool.entries_that_stay(self.entries) / FILL + EXTRA_LINES].into();
    }

    /// Returns the remaining lifetime of each slot of a line, in buckets. That of a free slot is 0.
    #[inline]
    fn lives(&self, line: usize, oldest: u64) -> [u32; WAYS] {
        let (seen, newest_life) =
            (self.seen as u32, (self.seen + 1).saturating_sub(oldest).min(BUCKETS) as u32);
        let life = |slot: u32| newest_life.saturating_sub(seen.wrapping_sub(slot >> BUCKET) % BUCKETS as u32);
        self.lines[line].0.map(|slot| if slot == 0 { 0 } else { life(slot) })
    }

    /// Removes a key. Returns true if it was still remembered.
    pub(crate) fn take(&mut self, pool: &Pool, hash: u64) -> bool {
        if self.lines.is_empty() {
            return false;
        }
        let oldest = self.catch_up(pool);
        let (lines, fingerprint) = self.home(hash);
        // Most lookups fail, so all ways of a line are compared at once first.
        let has =
            |line: &Line| line.0.iter().fold(false, |has, slot| has | (slot >> FINGERPRINT == fingerprint));
        for line in lines {
            if !has(&self.lines[line]) {
                continue;
            }
            for way in 0..WAYS {
                let slot = self.lines[line].0[way];
                if slot != 0 && slot >> FINGERPRINT == fingerprint && self.bucket(slot) >= oldest {
                    self.lines[line].0[way] = 0;
                    return pool.ghosts(WINDOW).take_from(self.bucket(slot), from_bits(slot & 0xff));
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::PolicyKind;

    #[test]
    fn costs_are_remembered_to_an_eighth() {
        for cost in (0..5_000).chain([1 << 20, u64::from(u32::MAX)]) {
            let bits = to_bits(cost);
            let known = from_bits(bits);
            assert!(bits > 0 && bits < 256, "{cost}: {bits}");
            assert!(known <= cost.max(1) && known >= cost - cost / 8, "{cost}: {known}");
        }
    }

    #[test]
    fn the_last_victims_are_remembered_with_few_false_positives() {
        for budget in [100u64, 20_000] {
            let pool = Pool::new(PolicyKind::S3fifo, 1, budget);
            let mut ghost = Ghost::<0>::default();
            ghost.set_entries(budget as usize);
            let count = 10 * budget;
            for number in 0..count {
                let key = Key { hash: mix64(number), cost: 1, expire_at_ms: None };
                ghost.remember(&pool, key, budget);
            }
            let known = |range: std::ops::Range<u64>, ghost: &mut Ghost<0>| {
                range.filter(|number| ghost.take(&pool, mix64(*number))).count() as u64
            };
            let old = known(0..count - budget, &mut ghost);
            assert!(old <= 2 + (count - budget) / 400, "{old} of {count} were forgotten");
            let new = known(count - budget..count, &mut ghost);
            assert!(new >= budget * 97 / 100, "{new} of {budget} are known");
            let again = known(0..count, &mut ghost);
            assert!(again <= 2 + budget / 100, "{again} of {budget} came back twice");
        }
    }

    #[test]
    fn a_smaller_budget_shrinks_the_table_to_the_remaining_entries() {
        let (pool, mut ghost) = (Pool::new(PolicyKind::S3fifo, 1, 12_000), Ghost::<0>::default());
        pool.charge(0, 12_000, 12_000);
        ghost.set_entries(12_000);
        for (budget, lines) in [(12_000, 1_000), (11_000, 1_000), (3_000, 250)] {
            pool.set_budget(budget);
            ghost.remember(&pool, Key { hash: budget, cost: 1, expire_at_ms: None }, budget);
            assert_eq!(ghost.lines.len(), lines + EXTRA_LINES, "{budget}");
        }
    }

    #[test]
    fn the_ghosts_of_an_idle_partition_expire_while_others_evict() {
        let pool = Pool::new(PolicyKind::S3fifo, 2, 64);
        let (mut still, mut busy) = (Ghost::<0>::default(), Ghost::<0>::default());
        let key = |hash| Key { hash, cost: 1, expire_at_ms: None };
        busy.set_entries(100);
        still.remember(&pool, key(1), 64);
        // The number of its bucket repeats.
        for round in 0..4 {
            (0..1_010).for_each(|number| busy.remember(&pool, key(mix64(number + 10_000 * round)), 64));
            assert!(!still.take(&pool, 1), "after round {round}");
        }
    }
}
