//! Watches a sample of the keys, whether or not they are in the cache, and counts their reuse intervals.
//!
//! After a workload shift, the statistics restart from the built-in model. The earlier ones are set aside, and are restored if
//! the shift is retracted.

use std::sync::Arc;

use hashbrown::HashTable;

use super::counts::{AGES, Counts, age_number};
use super::density::HitDensity;
use super::model::{Model, Settings, TrainingStats};
use super::reuse::Reuse;
use super::shift::{Access, Change, ShiftDetector};
use crate::rank::Rank;
use crate::sample::{AccessKind, SampledAccess};
use crate::small_float;

/// The maximum number of watched keys. When it is reached, the sample is halved. They fit into a hash table of 2^16
/// slots, which takes 1.1 MB.
const MAX_WATCHED: usize = 56_000;

/// The low bits of a watched key's hash that are replaced by [`Watched::counted`].
const COUNTED_MASK: u64 = 63;
const _: () = assert!(AGES as u64 <= COUNTED_MASK);

/// The next bits, which are replaced by [`Watched::cost`].
const COST_SHIFT: u32 = COUNTED_MASK.count_ones();
const COST_MASK: u64 = 255 << COST_SHIFT;

/// At first, keys with a hash up to this are watched: one in ten.
pub(super) const INITIAL_MAX_HASH: u64 = u64::MAX / 10;

/// A key is no longer watched after it has been idle for this many requests for each entry. Long loops need the reach.
const MAX_IDLE: u64 = 128;

/// The number of requests before the table is first updated.
pub(super) const FIRST_UPDATE: u64 = 5_000;

/// The length of an epoch in requests: this many for each entry, within the two bounds.
const EPOCH_PER_ENTRY: u64 = 4;
const MIN_EPOCH: u64 = 20_000;
const MAX_EPOCH: u64 = 500_000;

/// The number of intervals that a model needs.
const MIN_INTERVALS: f32 = 500.0;

/// The counts from before a drift are no longer subtracted once they are less than this share of all.
const NEGLIGIBLE_SHARE: f32 = 0.05;

/// The weight, in intervals, that the counts keep at a workload shift. Workloads have something in common, but with more
/// weight the old one misleads the policy for too long.
const WEIGHT_AFTER_SHIFT: f32 = 1_000.0;

/// A watched key, in 16 bytes.
#[derive(Clone, Debug)]
struct Watched {
    /// The high bits of the key's hash, its cost, and how far its interval has been counted.
    packed: u64,
    /// Its rank after its last access.
    rank: Rank,
}

/// What the table is computed from.
#[derive(Clone, Debug)]
struct Statistics {
    counts: Counts,
    /// The prior, and the number of intervals that it still counts as.
    model: Arc<Model>,
    model_weight: f32,
    /// The time at which counting began. Young statistics change quickly, so the table is updated more often.
    began_at: u64,
}

impl Statistics {
    fn new(model: Arc<Model>, began_at: u64) -> Statistics {
        Statistics {
            counts: Counts::default(),
            model_weight: model.settings().weight as f32,
            model,
            began_at,
        }
    }
}

/// The statistics of one experiment arm of a pool.
#[derive(Clone, Debug)]
pub(super) struct Learner {
    current: Statistics,
    /// The statistics from before the last workload shift. The intervals that began before it are counted here.
    before_shift: Option<Statistics>,
    /// The part of the current counts that is older than the last drift.
    before_drift: Option<Counts>,
    /// `None` in a learner that makes a model, which must count all of its traffic.
    detector: Option<ShiftDetector>,
    watched: HashTable<Watched>,
    /// Keys with a hash up to this are watched. It never exceeds `hash_ceiling`.
    max_hash: u64,
    hash_ceiling: u64,
    max_watched: usize,
    /// The keys of the cache have hashes below this. It is lower than the maximum only in a cache that simulates a sample.
    end_hash: u64,
    /// Whether the model alone decides, whatever is counted.
    is_fixed: bool,
    /// The share of the counts that is left after an epoch.
    retention: f32,
    cost_exponent_percent: u8,
}

impl Default for Learner {
    fn default() -> Learner {
        Learner {
            current: Statistics::new(Model::start(), 0),
            before_shift: None,
            before_drift: None,
            detector: Some(ShiftDetector::default()),
            watched: HashTable::new(),
            max_hash: INITIAL_MAX_HASH,
            hash_ceiling: INITIAL_MAX_HASH,
            max_watched: MAX_WATCHED,
            end_hash: u64::MAX,
            is_fixed: false,
            retention: Settings::DEFAULT.retention(),
            cost_exponent_percent: 0,
        }
    }
}

impl Learner {
    /// Returns a learner for making a model of the same cache. It has no prior, watches every key and forgets nothing.
    pub(super) fn thorough(&self) -> Learner {
        Learner {
            end_hash: self.end_hash,
            current: Statistics { model_weight: 0.0, ..Statistics::new(Model::start(), 0) },
            detector: None,
            max_hash: u64::MAX,
            hash_ceiling: u64::MAX,
            max_watched: usize::MAX,
            retention: 1.0,
            ..Learner::default()
        }
    }

    /// Replaces the statistics with a model. It alone decides if it is frozen or `is_fixed` is true.
    pub(super) fn reset_to_model(&mut self, model: Arc<Model>, is_fixed: bool, now: u64) {
        self.catch_up(now);
        let mut watched = std::mem::take(&mut self.watched);
        if self.before_shift.is_some() {
            // The keys of the old workload would teach the new statistics that no key returns.
            watched.retain(|watched| watched.accessed_at(now) >= self.current.began_at);
        }
        let settings = model.settings();
        *self = Learner {
            current: Statistics::new(model, self.current.began_at),
            detector: Some(self.detector.take().unwrap_or_default()),
            watched,
            max_hash: self.max_hash,
            end_hash: self.end_hash,
            is_fixed: is_fixed || settings.is_frozen,
            retention: settings.retention(),
            cost_exponent_percent: settings.cost_exponent_percent,
            ..Learner::default()
        };
    }

    /// Replaces the table behind the counts, unless that table is fixed. The settings stay as they are.
    pub(super) fn set_prior(&mut self, model: Arc<Model>) {
        if !self.is_fixed {
            self.before_shift.iter_mut().for_each(|before| before.model = model.clone());
            self.current.model = model;
        }
    }

    /// Returns the [`Settings::cost_exponent_percent`] of the model that it began with.
    pub(super) fn cost_exponent_percent(&self) -> u8 {
        self.cost_exponent_percent
    }

    /// Returns the highest hash that is watched.
    pub(super) fn max_hash(&self) -> u64 {
        self.max_hash
    }

    /// Records that the cache now has only keys with a hash below `end_hash`, and stops watching the others.
    pub(super) fn set_end_hash(&mut self, end_hash: u64) {
        self.end_hash = end_hash;
        self.watched.retain(|watched| watched.hash() < end_hash);
    }

    /// Returns the time of the last workload shift. Entries that have not been used since are stale.
    pub(super) fn shifted_at(&self) -> Option<u64> {
        self.detector.as_ref()?.shifted_at()
    }

    /// Counts an access in a cache of `entries`. If it reveals or retracts a workload shift, the table is due for an update.
    pub(super) fn note(
        &mut self,
        seen: &SampledAccess,
        now: u64,
        entries: u64,
        is_full: bool,
    ) -> Option<Change> {
        if seen.hash > self.max_hash {
            return None;
        }
        let watched = Watched::new(seen);
        match seen.kind {
            AccessKind::Hit | AccessKind::Written | AccessKind::Inserted => {}
            AccessKind::Missed | AccessKind::CostStated => return None,
            AccessKind::Removed => {
                // The key's interval continues, but it takes no memory in any cache.
                self.watched
                    .find_mut(watched.table_hash(), |other| other.hash() == watched.hash())?
                    .packed &= !COST_MASK;
                return None;
            }
        }
        let at = watched.accessed_at(now);
        let access =
            Access { at, previous_at: self.watch(watched, now), is_miss: seen.kind == AccessKind::Inserted };
        let sampled_entries = entries as f32 / self.keys_per_watched();
        let detector = self.detector.as_mut()?;
        if !is_full {
            detector.skip(&access);
            return None;
        }
        let change = detector.add(&access, sampled_entries)?;
        match change {
            Change::Shifted { at: shifted_at } => self.restart_statistics(shifted_at, at),
            Change::Retracted => self.restore_statistics(),
        }
        Some(change)
    }

    /// Returns the cost of all keys for which a sampled key stands, or 0 if it is not watched.
    pub(super) fn represented_cost(&self, seen: &SampledAccess) -> u64 {
        if seen.hash <= self.max_hash { (seen.cost as f32 * self.keys_per_watched()) as u64 } else { 0 }
    }

    /// Returns the age of each watched key, and the cost of all keys for which it stands.
    pub(super) fn ages_and_costs(&self, now: u64) -> impl Iterator<Item = (u64, u64)> + '_ {
        let scale = self.keys_per_watched();
        self.watched
            .iter()
            .map(move |watched| (Reuse::of(watched.rank).age(now), (watched.cost() as f32 * scale) as u64))
    }

    fn keys_per_watched(&self) -> f32 {
        (self.end_hash as f32 / self.max_hash.max(1) as f32).max(1.0)
    }

    /// Ends the key's open interval and begins the next. Returns the time at which the ended one began.
    fn watch(&mut self, next: Watched, now: u64) -> Option<u64> {
        if let Some(watched) =
            self.watched.find_mut(next.table_hash(), |watched| watched.hash() == next.hash())
        {
            let previous_at = watched.accessed_at(now);
            let counts = counts_for(previous_at, &mut self.current, &mut self.before_shift);
            let age = watched.count_until(counts, Reuse::of(next.rank).last());
            counts.end(Reuse::of(watched.rank).class(), age);
            *watched = next;
            return Some(previous_at);
        }
        if self.watched.len() >= self.max_watched {
            self.max_hash /= 2;
            self.watched.retain(|watched| watched.hash() <= self.max_hash);
            return None;
        }
        if self.watched.len() == self.watched.capacity() {
            self.rebuild_watched();
        }
        self.watched.insert_unique(next.table_hash(), next, Watched::table_hash);
        None
    }

    /// Makes room for more keys. Left to itself, the table would outgrow `max_watched` once removed keys have used up its
    /// free slots.
    #[cold]
    fn rebuild_watched(&mut self) {
        let capacity = (2 * self.watched.len()).clamp(1, self.max_watched);
        for watched in std::mem::replace(&mut self.watched, HashTable::with_capacity(capacity)) {
            self.watched.insert_unique(watched.table_hash(), watched, Watched::table_hash);
        }
    }

    /// Sets the statistics aside, and starts new ones for the workload that began at `shifted_at`.
    fn restart_statistics(&mut self, shifted_at: u64, now: u64) {
        if self.is_fixed {
            return;
        }
        self.catch_up(now);
        let mut before = std::mem::replace(&mut self.current, Statistics::new(Model::start(), shifted_at));
        let share = (WEIGHT_AFTER_SHIFT / before.counts.intervals().max(1.0)).min(1.0);
        self.current.counts.add(&before.counts, 0, share);
        before.counts.fade(1.0 - share);
        self.before_shift = Some(before);
        self.before_drift = Some(self.current.counts.clone());
    }

    /// Returns to the statistics from before the shift, and adds what has been counted since.
    fn restore_statistics(&mut self) {
        if let Some(mut before) = self.before_shift.take() {
            before.counts.add(&self.current.counts, 0, 1.0);
            self.current = before;
            self.before_drift = None;
        }
    }

    /// Updates the table for a cache of `entries`, and lets the statistics fade. Returns the number of requests until the next
    /// update.
    pub(super) fn learn(&mut self, density: &HitDensity, now: u64, entries: u64, is_full: bool) -> u64 {
        self.update_table(density, now, entries);
        self.forget_before(now.saturating_sub(MAX_IDLE * entries), now);

        let epoch = (entries * EPOCH_PER_ENTRY).clamp(MIN_EPOCH, MAX_EPOCH);
        let pause = epoch.min(now.saturating_sub(self.current.began_at) * 3 / 10).max(FIRST_UPDATE / 4);
        let retention = self.retention.powf(pause as f32 / epoch as f32);
        self.current.counts.fade(retention);
        self.before_shift.iter_mut().for_each(|before| before.counts.fade(retention));
        self.before_drift.iter_mut().for_each(|before| before.fade(retention));
        let intervals = self.current.counts.intervals();
        self.before_drift.take_if(|before| before.intervals() < NEGLIGIBLE_SHARE * intervals);
        if is_full && !self.is_fixed {
            self.current.model_weight *= retention;
        }
        pause
    }

    /// Stops watching the keys that have been idle since `time`. A shift before that time can no longer be retracted.
    fn forget_before(&mut self, time: u64, now: u64) {
        self.watched.retain(|watched| watched.accessed_at(now) >= time);
        if self.watched.len() < self.max_watched / 4 {
            self.max_hash = self.max_hash.saturating_mul(2).min(self.hash_ceiling);
        }
        self.detector.iter_mut().for_each(|detector| detector.expire_before(time));
        self.before_shift.take_if(|_| self.current.began_at < time);
    }

    /// Writes the table for a cache of `entries`.
    pub(super) fn update_table(&mut self, density: &HitDensity, now: u64, entries: u64) {
        self.catch_up(now);
        let Statistics { counts, model, model_weight, .. } = &self.current;
        if *model_weight < 1.0 {
            return density.learn(counts);
        }
        let mut all = if self.is_fixed { Counts::default() } else { counts.clone() };
        model.add_to(&mut all, entries, *model_weight);
        density.learn(&all);
    }

    /// Counts the open intervals up to now. The ended ones alone would suggest that every key returns.
    fn catch_up(&mut self, now: u64) {
        for watched in &mut self.watched {
            let counts = counts_for(watched.accessed_at(now), &mut self.current, &mut self.before_shift);
            watched.count_until(counts, now);
        }
    }

    /// Returns the model and the counts as one model that has their total weight, for a cache of `entries`.
    pub(super) fn snapshot(&mut self, now: u64, entries: u64) -> Option<Model> {
        if self.is_fixed {
            return Some(self.current.model.frozen());
        }
        self.catch_up(now);
        let mut all = self.current.counts.clone();
        self.current.model.add_to(&mut all, entries, self.current.model_weight);
        let fade_percent = (100.0 * (1.0 - self.retention)).round() as u8;
        let settings = Settings {
            weight: (all.weight() as u32).clamp(*Settings::WEIGHTS.start(), *Settings::WEIGHTS.end()),
            fade_percent: fade_percent.max(*Settings::FADE_PERCENTS.start()),
            is_frozen: false,
            cost_exponent_percent: self.cost_exponent_percent,
        };
        Some(Model::of([(&all, entries, 1.0)].into_iter())?.with_settings(settings))
    }

    /// Records that drift was detected, so that [`Learner::training_stats`] leaves out what has been counted until now.
    pub(super) fn note_change(&mut self, now: u64) {
        self.catch_up(now);
        self.before_drift = Some(self.current.counts.clone());
    }

    /// Returns the training statistics of a cache of `entries`; after a recent drift, only those since.
    pub(super) fn training_stats(&mut self, now: u64, entries: u64) -> TrainingStats {
        self.catch_up(now);
        let mut recent = self.current.counts.clone();
        if let Some(before) = &self.before_drift {
            recent.less(before);
        }
        let intervals = recent.intervals();

        let model = Model::of([(&recent, entries, 1.0)].into_iter()).filter(|_| intervals >= MIN_INTERVALS);
        TrainingStats { model, intervals, since_change: self.before_drift.is_some() }
    }
}

/// Returns the counts to which an interval belongs that began at `began_at`.
fn counts_for<'s>(
    began_at: u64,
    current: &'s mut Statistics,
    before_shift: &'s mut Option<Statistics>,
) -> &'s mut Counts {
    match before_shift {
        Some(before) if began_at < current.began_at => &mut before.counts,
        _ => &mut current.counts,
    }
}

impl Watched {
    fn new(seen: &SampledAccess) -> Watched {
        let cost = small_float::encode::<3>(seen.cost.min(u32::MAX.into()));
        Watched { packed: seen.hash & !(COST_MASK | COUNTED_MASK) | cost << COST_SHIFT, rank: seen.rank }
    }

    /// Returns the key's share of the budget, rounded down.
    fn cost(&self) -> u64 {
        small_float::decode::<3>((self.packed & COST_MASK) >> COST_SHIFT)
    }

    /// Returns the key's hash without its lowest bits.
    fn hash(&self) -> u64 {
        self.packed & !(COST_MASK | COUNTED_MASK)
    }

    /// Returns the hash for the table. That uses the highest and the lowest bits, which are the same in all watched hashes.
    fn table_hash(&self) -> u64 {
        self.hash().rotate_left(32) ^ self.hash()
    }

    /// Returns the age bucket up to which the open interval has been counted.
    fn counted(&self) -> usize {
        (self.packed & COUNTED_MASK) as usize
    }

    /// Returns the time of the last access. A rank holds only its low bits, so `now` supplies the rest.
    fn accessed_at(&self, now: u64) -> u64 {
        now.saturating_sub(Reuse::of(self.rank).age(now))
    }

    /// Counts the age buckets that the open interval has passed since the last call, and returns the one it is in at `now`.
    fn count_until(&mut self, counts: &mut Counts, now: u64) -> usize {
        let reuse = Reuse::of(self.rank);
        let age = age_number(reuse.age(now));
        counts.pass(reuse.class(), self.counted(), age);
        self.packed = self.packed & !COUNTED_MASK | self.counted().max(age) as u64;
        age
    }
}

#[cfg(test)]
mod tests {
    use predis_types::mix64;

    use super::*;

    #[test]
    fn the_watched_keys_stay_within_their_memory() {
        let mut learner = Learner::default();
        let mut max_bytes = 0;
        for now in 0..600_000 {
            let rank = Reuse::first(now).rank();
            learner.note(
                &SampledAccess { rank, ..SampledAccess::new(mix64(now) / 10, AccessKind::Inserted, 1, None) },
                now,
                1_000,
                false,
            );
            if now % 3_000 == 0 {
                learner.forget_before(now.saturating_sub(50_000 + now / 50), now);
            }
            max_bytes = learner.watched.allocation_size().max(max_bytes);
        }
        assert!(learner.max_hash < INITIAL_MAX_HASH, "the limit was reached");
        assert!((1_000_000..1_200_000).contains(&max_bytes), "{max_bytes}");
    }
}
