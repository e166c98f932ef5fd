//! Watches some keys, whether they are in the cache or not, and counts how long they stay away.
//!
//! Does not know who tells it, or what the cache does.

use std::sync::Arc;

use hashbrown::HashTable;

use super::counts::{Counts, age_number};
use super::model::{Lesson, Model, Settings};
use super::past::Past;
use super::worth::Worth;
use crate::rank::Rank;

/// The most keys that are watched. Beyond, half of them are let go, and fewer are taken up.
const MOST: usize = 1 << 16;

/// At first keys with a hash up to this are watched: one in ten.
pub(super) const FIRST_MOST_HASH: u64 = u64::MAX / 10;

/// A key that was not used for so many times the number of entries is watched no more.
const FORGOTTEN: u64 = 64;

/// The first conclusions are drawn after so many requests.
pub(super) const FIRST: u64 = 5_000;

/// An epoch has so many requests for each entry, within these bounds.
const EPOCH: u64 = 4;
const SHORTEST: u64 = 20_000;
const LONGEST: u64 = 500_000;

/// Fewer intervals teach nothing that others should know.
const FEWEST: f32 = 500.0;

/// What was before a change is forgotten when it is less than this part of what is counted.
const FORGIVEN: f32 = 0.05;

/// A key that is watched: as it stood after its last use, and up to which age that was counted.
#[derive(Clone, Debug)]
struct Watched {
    hash: u64,
    rank: Rank,
    counted: u8,
}

/// The counts of one pool.
#[derive(Clone, Debug)]
pub(super) struct Learner {
    counts: Counts,
    /// What is left of the counts as they were when the traffic changed.
    before: Option<Counts>,
    watched: HashTable<Watched>,
    /// Keys with a hash up to this are watched; and the most that this may be.
    most_hash: u64,
    ceiling: u64,
    /// So many are watched at most.
    most: usize,
    /// What it begins with, and how much that still weighs.
    model: Arc<Model>,
    beginning: f32,
    /// Whether the model alone counts, whatever is seen.
    is_fixed: bool,
    /// What is left of the counts after an epoch.
    kept: f32,
}

impl Default for Learner {
    fn default() -> Learner {
        Learner {
            counts: Counts::default(),
            before: None,
            watched: HashTable::new(),
            most_hash: FIRST_MOST_HASH,
            ceiling: FIRST_MOST_HASH,
            most: MOST,
            model: Model::start(),
            beginning: Settings::DEFAULT.weight as f32,
            is_fixed: false,
            kept: Settings::DEFAULT.retention(),
        }
    }
}

impl Learner {
    /// Forgets its counts and begins with this model, which alone counts if it is fixed. The same keys are watched on.
    pub(super) fn begin_with(&mut self, model: Arc<Model>, is_fixed: bool, now: u64) {
        self.catch_up(now);
        let (watched, most_hash) = (std::mem::take(&mut self.watched), self.most_hash);
        let settings = model.settings();
        *self = Learner {
            model,
            beginning: settings.weight as f32,
            is_fixed: is_fixed || settings.is_frozen,
            kept: settings.retention(),
            watched,
            most_hash,
            ..Learner::default()
        };
    }

    /// Replaces the table behind the counts, unless that table is fixed. The settings stay as they are.
    pub(super) fn lean_on(&mut self, model: Arc<Model>) {
        if !self.is_fixed {
            self.model = model;
        }
    }

    /// One that knows nothing at first, watches every key and forgets nothing: for whoever makes a model.
    pub(super) fn thorough() -> Learner {
        Learner {
            most_hash: u64::MAX,
            ceiling: u64::MAX,
            most: usize::MAX,
            beginning: 0.0,
            kept: 1.0,
            ..Learner::default()
        }
    }

    /// Keys with a hash up to this are watched.
    pub(super) fn most_hash(&self) -> u64 {
        self.most_hash
    }

    /// A key was used, and stands there now.
    pub(super) fn note(&mut self, hash: u64, rank: Rank) {
        if hash > self.most_hash {
            return;
        }
        let now = Past::of(rank).last();
        // A table goes by the highest bits, which are the same in all of these hashes.
        let spread = |hash: u64| hash.rotate_left(32) ^ hash;
        if let Some(watched) = self.watched.find_mut(spread(hash), |watched| watched.hash == hash) {
            let age = watched.age(&mut self.counts, now);
            self.counts.end(Past::of(watched.rank).class(), age);
            *watched = Watched { hash, rank, counted: 0 };
            return;
        }
        if self.watched.len() >= self.most {
            self.most_hash /= 2;
            self.watched.retain(|watched| watched.hash <= self.most_hash);
            return;
        }
        self.watched
            .insert_unique(spread(hash), Watched { hash, rank, counted: 0 }, |watched| spread(watched.hash));
    }

    /// Draws conclusions from what was counted in a cache of so many entries, which is full or still fills up; after how many
    /// requests to do so again.
    pub(super) fn learn(&mut self, worth: &Worth, now: u64, (entries, is_full): (u64, bool)) -> u64 {
        self.conclude(worth, now, entries);
        self.watched.retain(|watched| Past::of(watched.rank).age(now) <= FORGOTTEN * entries);
        if self.watched.len() < self.most / 4 {
            self.most_hash = self.most_hash.saturating_mul(2).min(self.ceiling);
        }
        let epoch = (entries * EPOCH).clamp(SHORTEST, LONGEST);
        let pause = epoch.min(now * 3 / 10).max(FIRST / 4);
        let kept = self.kept.powf(pause as f32 / epoch as f32);
        self.counts.fade(kept);
        self.before.iter_mut().for_each(|before| before.fade(kept));
        let all = self.counts.intervals();
        self.before.take_if(|before| before.intervals() < FORGIVEN * all);
        if is_full && !self.is_fixed {
            self.beginning *= kept;
        }
        pause
    }

    /// Writes the table for a cache of so many entries.
    pub(super) fn conclude(&mut self, worth: &Worth, now: u64, entries: u64) {
        self.catch_up(now);
        if self.beginning < 1.0 {
            return worth.learn(&self.counts);
        }
        let mut all = if self.is_fixed { Counts::default() } else { self.counts.clone() };
        self.model.add_to(&mut all, entries, self.beginning);
        worth.learn(&all);
    }

    /// Counts how long keys have stayed away until now. Those that came back are counted at once: alone they say that all do.
    fn catch_up(&mut self, now: u64) {
        for watched in &mut self.watched {
            watched.age(&mut self.counts, now);
        }
    }

    /// Returns the model and the counts as one model that has their total weight, for a cache of `entries`.
    pub(super) fn snapshot(&mut self, now: u64, entries: u64) -> Option<Model> {
        if self.is_fixed {
            return Some(self.model.frozen());
        }
        self.catch_up(now);
        let mut all = self.counts.clone();
        self.model.add_to(&mut all, entries, self.beginning);
        let settings = Settings {
            weight: (all.weight() as u32).clamp(*Settings::WEIGHTS.start(), *Settings::WEIGHTS.end()),
            fade_percent: ((100.0 * (1.0 - self.kept)).round() as u8).max(*Settings::FADE_PERCENTS.start()),
            is_frozen: false,
        };
        Some(Model::of([(&all, entries, 1.0)].into_iter())?.with_settings(settings))
    }

    /// The traffic has changed.
    pub(super) fn note_change(&mut self, now: u64) {
        self.catch_up(now);
        self.before = Some(self.counts.clone());
    }

    /// What the traffic has taught in a cache of so many entries; since it has changed, if that is not long ago.
    pub(super) fn lesson(&mut self, now: u64, entries: u64) -> Lesson {
        self.catch_up(now);
        let mut recent = self.counts.clone();
        if let Some(before) = &self.before {
            recent.less(before);
        }
        let intervals = recent.intervals();

        let model = Model::of([(&recent, entries, 1.0)].into_iter()).filter(|_| intervals >= FEWEST);
        Lesson { model, intervals, since_change: self.before.is_some() }
    }
}

impl Watched {
    /// Counts the ages that it has passed since it was last looked at; the number of its age now.
    fn age(&mut self, counts: &mut Counts, now: u64) -> usize {
        let past = Past::of(self.rank);
        let age = age_number(past.age(now));
        counts.pass(past.class(), usize::from(self.counted), age);
        self.counted = self.counted.max(age as u8);
        age
    }
}
