//! Whether the traffic is still what it was, by several tests at once.
//!
//! ```text
//!   reads --> windows of 1000, each beside the first ones
//!     features      how long ago the key was used, its size     Kolmogorov-Smirnov, population stability
//!     predictions   what the model expects of the key           the mean, in octaves
//!     outcomes      whether it hit                              ADWIN, the fall of the hit ratio
//!   --> votes --> drift, if enough of them agree three times in a row
//! ```
//! Miss costs have a test of their own, in `costs.rs`, because they can change while the reads stay the same.
//!
//! With so many reads any change is significant: a test votes if the change is large, too, and larger than windows differ
//! anyway. Where they differ much, a large change counts once it has lasted twice as long as those that passed. Does not
//! know what follows from a drift.

mod adwin;
mod ages;
mod ks;
mod psi;
#[cfg(test)]
mod tests;
mod thresholds;

pub use adwin::Adwin;
pub(crate) use ages::Ages;
pub use ks::{KolmogorovSmirnov, MAX_SAMPLES, distance, kolmogorov_smirnov};
pub use psi::{LEAST_SAMPLES, TooFewSamples, population_stability};
pub use thresholds::Thresholds;

/// How many requests a window has.
pub const WINDOW: usize = 1_000;

/// Of the first windows, so many are what later ones are compared with.
const FIRST: usize = 4;

/// So many more show how much windows differ anyway.
const CALM: u32 = 5;

/// In so many windows in a row the tests must agree.
const IN_A_ROW: u32 = 3;

/// For so many windows a change must last that is large but not unusual, at least and at most; and what is left of that after a
/// window without one.
const PATIENCE: (f64, f64) = (10.0, 512.0);
const PATIENCE_KEPT: f64 = 0.999;

/// That ADWIN found a change counts for so many windows: it sees one once.
const REMEMBERED: u32 = 4;

/// Sizes within this factor are the same. An entry's size includes its key, so equal values differ by a few bytes.
const SIZE_TOLERANCE: f64 = 1.25;

/// Ages fall into bins by their octave.
const BINS: usize = 40;

/// The chance below which a distance is significant: 5 % over a million tests (Bonferroni).
const SIGNIFICANT: f64 = 5e-8;

/// One read.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    /// How many requests before its key was last read, unless that is very long ago.
    pub age: Option<f64>,
    /// What the key takes of the budget.
    pub size: u64,
    /// The hits that a model expects of it for each request that it stays.
    pub prediction: Option<f64>,
    /// Whether it hit.
    pub hit: bool,
}

/// What the tests say of a window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Scores {
    /// How far ages are from those of the first windows, and sizes; by Kolmogorov and Smirnov.
    pub ages: f64,
    /// The same of sizes.
    pub sizes: f64,
    /// The population stability index of the ages.
    pub stability: f64,
    /// By how many octaves the mean prediction has moved.
    pub predictions: f64,
    /// By how much the hit ratio is below that of the first windows.
    pub loss: f64,
    /// By how many octaves miss costs have changed relative to each other.
    pub costs: f64,
    /// Whether ADWIN found lately that the hit ratio has changed.
    pub has_turned: bool,
}

/// How much a score used to be.
#[derive(Clone, Copy, Debug, Default)]
struct Usual {
    count: f64,
    mean: f64,
    squares: f64,
}

impl Usual {
    fn add(&mut self, score: f64) {
        self.count += 1.0;
        let off = score - self.mean;
        self.mean += off / self.count;
        self.squares += off * (score - self.mean);
    }

    fn deviation(&self) -> f64 {
        (self.squares / (self.count - 1.0).max(1.0)).sqrt()
    }

    /// Adds a score that may be of a change that was not noticed: it counts as one that is a little high at most.
    fn add_warily(&mut self, score: f64) {
        self.add(score.min(self.mean + 2.0 * self.deviation()));
    }

    /// Whether it is much more than it used to be.
    fn is_exceeded(&self, score: f64) -> bool {
        score > self.mean + 3.0 * self.deviation()
    }
}

/// Some requests.
#[derive(Clone, Debug, Default)]
struct Window {
    ages: Vec<f64>,
    sizes: Vec<f64>,
    hits: u32,
    /// How many predictions there were, and the sum of their octaves.
    predictions: (f64, f64),
}

impl Window {
    fn bins(&self) -> [u64; BINS] {
        let mut bins = [0; BINS];
        self.ages.iter().for_each(|age| bins[(age.log2().max(0.0) as usize).min(BINS - 1)] += 1);
        bins
    }

    fn prediction(&self) -> Option<f64> {
        let (count, octaves) = self.predictions;
        (count > 0.0).then(|| octaves / count)
    }

    fn ratio(&self) -> f64 {
        f64::from(self.hits) / self.ages.len().max(1) as f64
    }
}

/// The age of a key that was not known.
const NEVER: f64 = 1e15;

/// Watches one tenant's requests.
#[derive(Clone, Debug)]
pub struct Drift {
    thresholds: Thresholds,
    first: Window,
    now: Window,
    adwin: Adwin,
    usual: [Usual; 4],
    calm: u32,
    /// In how many windows in a row the tests agreed.
    agreed: u32,
    /// In how many in a row the change was large, and in how many it must be.
    lasted: f64,
    patience: f64,
    scores: Scores,
    /// For how many windows more it counts that ADWIN found a change.
    turned: u32,
}

impl Drift {
    /// Nothing was seen yet.
    pub fn new(thresholds: Thresholds) -> Drift {
        Drift {
            thresholds,
            first: Window::default(),
            now: Window::default(),
            adwin: Adwin::new(0.002),
            usual: [Usual::default(); 4],
            calm: 0,
            agreed: 0,
            lasted: 0.0,
            patience: PATIENCE.0,
            scores: Scores::default(),
            turned: 0,
        }
    }

    /// What the tests said last.
    pub fn scores(&self) -> Scores {
        self.scores
    }

    /// Returns the thresholds in force.
    pub fn thresholds(&self) -> Thresholds {
        self.thresholds
    }

    /// Changes from where on the tests vote.
    pub fn set_thresholds(&mut self, thresholds: Thresholds) {
        self.thresholds = thresholds;
    }

    /// Compares with what comes from now on.
    pub fn begin_anew(&mut self) {
        self.note_end();
        *self = Drift { scores: self.scores, patience: self.patience, ..Drift::new(self.thresholds) };
    }

    /// Sees a read; whether the traffic has changed. It is compared with what it is from then on.
    pub fn see(&mut self, read: &Read) -> bool {
        let window = if self.first.ages.len() < FIRST * WINDOW { &mut self.first } else { &mut self.now };
        window.ages.push(read.age.unwrap_or(NEVER));
        window.sizes.push(read.size as f64);
        window.hits += u32::from(read.hit);
        if let Some(prediction) = read.prediction.filter(|prediction| *prediction > 0.0) {
            window.predictions = (window.predictions.0 + 1.0, window.predictions.1 + prediction.log2());
        }
        if self.adwin.add(f64::from(u8::from(read.hit))) {
            self.turned = REMEMBERED;
        }
        if self.now.ages.len() < WINDOW {
            return false;
        }
        let is_drift = self.judge();
        self.now = Window::default();
        if is_drift {
            self.begin_anew();
        }
        is_drift
    }

    /// A large change is over, or there was none.
    fn note_end(&mut self) {
        let lasted = std::mem::take(&mut self.lasted);
        self.patience = (self.patience * PATIENCE_KEPT).max(2.0 * lasted).clamp(PATIENCE.0, PATIENCE.1);
    }

    fn judge(&mut self) -> bool {
        let (first, now) = (&self.first, &self.now);
        // A part of the first ones suffices.
        let [ages, sizes] =
            [&first.ages, &first.sizes].map(|all| all.iter().copied().step_by(FIRST).collect::<Vec<_>>());
        let scores = Scores {
            ages: distance(&ages, &now.ages).unwrap_or_default(),
            sizes: ks::distance_beyond(SIZE_TOLERANCE, &sizes, &now.sizes),
            stability: population_stability(&first.bins(), &now.bins()).unwrap_or_default(),
            predictions: first
                .prediction()
                .zip(now.prediction())
                .map_or(0.0, |(first, now)| (first - now).abs()),
            loss: first.ratio() - now.ratio(),
            costs: 0.0,
            has_turned: self.turned > 0,
        };
        (self.scores, self.turned) = (scores, self.turned.saturating_sub(1));
        let found = [scores.ages.max(scores.sizes), scores.stability, scores.predictions, scores.loss];
        if self.calm < CALM {
            self.calm += 1;
            self.usual.iter_mut().zip(found).for_each(|(usual, score)| usual.add(score));
            return false;
        }
        let Thresholds { distance, stability, predictions, loss, votes, .. } = self.thresholds;
        let least = [distance, stability, predictions, loss];
        let mut tests: [bool; 4] =
            std::array::from_fn(|at| found[at] > least[at] && self.usual[at].is_exceeded(found[at]));
        let (one, other) =
            if scores.ages >= scores.sizes { (&ages, &now.ages) } else { (&sizes, &now.sizes) };
        tests[0] = tests[0] && kolmogorov_smirnov(one, other).is_some_and(|test| test.p_value < SIGNIFICANT);
        // Predictions and hits also move while a model learns, and after a scan: features must have changed.
        let is_agreed = (tests[0] || tests[1])
            && tests.into_iter().chain([scores.has_turned]).filter(|vote| *vote).count() >= votes;
        if !is_agreed {
            // What changes slowly is usual in time.
            self.usual.iter_mut().zip(found).for_each(|(usual, score)| usual.add_warily(score));
        }
        self.agreed = if is_agreed { self.agreed + 1 } else { 0 };
        let large = found.into_iter().zip(least).filter(|(score, least)| score > least).count();
        // ADWIN sees a fall once, however long that lasts.
        let has_fallen = scores.loss > loss && (scores.has_turned || self.lasted > 0.0);
        if large + usize::from(has_fallen) >= votes {
            self.lasted += 1.0;
        } else {
            self.note_end();
        }
        self.agreed == IN_A_ROW || self.lasted >= self.patience
    }
}
