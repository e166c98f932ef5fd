//! A ghost list: which keys left a queue a short while ago, in about five bytes for each.
//!
//! ```text
//!   line, one of a cache's:  16 x  | fingerprint 14 | bucket of the window 10 | cost 8 |
//! ```
//! A key belongs to two lines and is in the emptier one. How long it is remembered is judged by the pool's window, common to
//! all partitions, so that many lists forget in the order one would; what that has forgotten is free to be written over. Of
//! the keys asked for about one in 700 is wrongly taken for remembered. Does not know entries that are in the cache.

use crate::policy::Key;
use crate::pool::Pool;
use crate::window::MAX_BUCKETS;
use predis_types::mix64;

const WAYS: usize = 16;

/// How many keys a line has to remember, on average, when the list is made.
const FILL: usize = 12;

/// How many lines there are besides: of few entries more may be remembered, as they may be smaller.
const LEAST: usize = 8;

/// Up to so many lines are kept when the budget shrinks: they take less than it costs to forget.
const FEW: usize = 4 * LEAST;

/// A bucket's number is remembered up to here; then it comes again.
const BUCKETS: u64 = 1 << 10;

/// After so many buckets everything that is forgotten is cleared away, before that.
const SWEPT: u64 = 64;
const _: () = assert!(MAX_BUCKETS as u64 + SWEPT < BUCKETS);

/// Where the fingerprint begins in a slot, and where the bucket.
const FINGERPRINT: u32 = 18;
const BUCKET: u32 = 8;

#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Line([u32; WAYS]);

/// The ghost list of one partition; `WINDOW` says which of the pool's windows it is in.
#[derive(Debug, Default)]
pub(crate) struct Ghost<const WINDOW: usize> {
    lines: Box<[Line]>,
    /// How many entries there are in the partition: about as many keys are to be remembered.
    entries: usize,
    /// The budget that the lines were made for.
    budget: u64,
    /// The newest bucket when the list was last looked at: all that it has is of that one or of those shortly before.
    seen: u64,
    swept: u64,
}

/// A cost as it is remembered: three bits behind the first one, and where that was. Exact below 16.
fn to_bits(cost: u64) -> u32 {
    let cost = cost.clamp(1, u64::from(u32::MAX));
    let shift = cost.ilog2().saturating_sub(3);
    (shift << 3) + (cost >> shift) as u32
}

fn from_bits(bits: u32) -> u64 {
    let shift = (bits >> 3).saturating_sub(1);
    u64::from(bits - (shift << 3)) << shift
}

impl<const WINDOW: usize> Ghost<WINDOW> {
    /// The two lines of a key, and its fingerprint.
    fn home(&self, hash: u64) -> ([usize; 2], u32) {
        let mixed = mix64(hash);
        let line = |part: u32| ((u64::from(part) * self.lines.len() as u64) >> 32) as usize;
        ([line((mixed >> 32) as u32), line(mixed as u32)], (mix64(mixed) >> (64 - 32 + FINGERPRINT)) as u32)
    }

    /// Which bucket of the window a slot means.
    fn bucket(&self, slot: u32) -> u64 {
        self.seen.saturating_sub(self.seen.wrapping_sub(u64::from(slot >> BUCKET)) % BUCKETS)
    }

    /// Takes note of how far the window has come; the oldest bucket that it remembers.
    fn look(&mut self, pool: &Pool) -> u64 {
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

    /// There are so many entries in the partition. When the list has become much too small for that, it begins anew.
    pub(crate) fn holds(&mut self, entries: usize) {
        self.entries = entries;
        if !self.lines.is_empty() && entries > self.lines.len() * WAYS * 2 {
            self.lines = Box::default();
        }
    }

    /// Remembers a key that left with its cost (counted as at least 1, so that the list stays bounded); all lists together
    /// remember keys of at most `capacity`.
    pub(crate) fn remember(&mut self, pool: &Pool, key: Key, capacity: u64) {
        let has_shrunk = self.lines.len() > FEW && pool.budget() < self.budget - self.budget / 4;
        if self.lines.is_empty() || has_shrunk {
            self.make_lines(pool);
        }
        let cost = to_bits(key.cost);
        let entered = pool.ghosts(WINDOW).enter(from_bits(cost), capacity, 0);
        let oldest = self.look(pool);
        let (lines, fingerprint) = self.home(key.hash);
        let [one, other] = lines.map(|line| self.lives(line, oldest));
        let free = |lives: &[u32; WAYS]| lives.iter().map(|life| u32::from(*life == 0)).sum::<u32>();
        let (line, lives) = if free(&other) > free(&one) { (lines[1], other) } else { (lines[0], one) };
        // One minimum finds the way too, and needs no branch.
        let shortest = (0..).zip(lives).map(|(way, life)| (life * WAYS as u32 + way) as i16).min();
        let way = shortest.unwrap_or_default() as usize % WAYS;
        self.lines[line].0[way] =
            fingerprint << FINGERPRINT | ((entered.bucket % BUCKETS) as u32) << BUCKET | cost;
    }

    /// Begins anew, for as many entries as stay: under a budget that has shrunk many are about to go.
    #[cold]
    fn make_lines(&mut self, pool: &Pool) {
        self.budget = pool.budget();
        self.lines = vec![Line::default(); pool.entries_that_stay(self.entries) / FILL + LEAST].into();
    }

    /// For how many more buckets each key of a line is remembered; 0 where there is none, or it is forgotten.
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
        let oldest = self.look(pool);
        let (lines, fingerprint) = self.home(hash);
        // Most keys are not there, which all ways of a line tell at once.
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
            assert!(
                bits > 0 && bits < 256 && known <= cost.max(1) && known >= cost - cost / 8,
                "{cost}: {known}"
            );
            assert!(cost == 0 || cost >= 16 || known == cost);
        }
    }

    #[test]
    fn the_last_that_left_are_remembered_and_few_others() {
        for budget in [100u64, 20_000] {
            let pool = Pool::new(PolicyKind::S3fifo, 1, budget);
            let mut ghost = Ghost::<0>::default();
            ghost.holds(budget as usize);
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
    fn under_a_smaller_budget_it_is_made_for_those_that_stay() {
        let (pool, mut ghost) = (Pool::new(PolicyKind::S3fifo, 1, 12_000), Ghost::<0>::default());
        pool.charge(0, 12_000, 12_000);
        ghost.holds(12_000);
        for (budget, lines) in [(12_000, 1_000), (11_000, 1_000), (3_000, 250)] {
            pool.set_budget(budget);
            ghost.remember(&pool, Key { hash: budget, cost: 1, expire_at_ms: None }, budget);
            assert_eq!(ghost.lines.len(), lines + LEAST, "{budget}");
        }
    }

    #[test]
    fn what_a_partition_remembers_is_forgotten_while_others_go_on() {
        let pool = Pool::new(PolicyKind::S3fifo, 2, 64);
        let (mut still, mut busy) = (Ghost::<0>::default(), Ghost::<0>::default());
        let key = |hash| Key { hash, cost: 1, expire_at_ms: None };
        busy.holds(100);
        still.remember(&pool, key(1), 64);
        // Its bucket's number comes again.
        for round in 0..4 {
            (0..1_010).for_each(|number| busy.remember(&pool, key(mix64(number + 10_000 * round)), 64));
            assert!(!still.take(&pool, 1), "after round {round}");
        }
    }
}
