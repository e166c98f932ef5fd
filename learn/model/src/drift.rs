//! Detects drift in the traffic, with several tests at once.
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
//! With this many reads any change is significant. So a test votes only if the change is also large, and larger than the
//! usual difference between windows. In bursty traffic, a large change counts once it has lasted twice as long as the
//! earlier ones that passed.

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

/// The number of reads in a window.
pub const WINDOW: usize = 1_000;

/// The number of windows that form the baseline.
const BASELINE_WINDOWS: usize = 4;

/// The number of further windows that show the usual difference.
const CALIBRATION_WINDOWS: u32 = 5;

/// The number of consecutive windows in which the tests must agree.
const CONSECUTIVE_WINDOWS: u32 = 3;

/// The bounds on the number of windows for which a large but not unusual change must last, and the part of that number which
/// is left after a window without one.
const MIN_DURATION_BOUNDS: (f64, f64) = (10.0, 512.0);
const MIN_DURATION_DECAY: f64 = 0.999;

/// ADWIN reports a change only once, so its vote lasts for this many windows.
const ADWIN_VOTE_WINDOWS: u32 = 4;

/// Sizes within this factor are the same. An entry's size includes its key, so equal values differ by a few bytes.
const SIZE_TOLERANCE: f64 = 1.25;

/// Ages fall into bins by their octave.
const BINS: usize = 40;

/// The p-value below which a distance is significant: 5 % over a million tests (Bonferroni).
const SIGNIFICANT: f64 = 5e-8;

/// One read.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    /// The number of reads since its key was last read, unless that was very long ago.
    pub age: Option<f64>,
    /// The key's share of the budget.
    pub size: u64,
    /// The hits that a model expects of it for each request that it stays.
    pub prediction: Option<f64>,
    /// Whether it hit.
    pub hit: bool,
}

/// The scores of the tests for one window.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Scores {
    /// The Kolmogorov-Smirnov distance of the ages from the baseline.
    pub ages: f64,
    /// The same for the sizes.
    pub sizes: f64,
    /// The population stability index of the ages.
    pub stability: f64,
    /// By how many octaves the mean prediction has moved.
    pub predictions: f64,
    /// By how much the hit ratio is below that of the first windows.
    pub loss: f64,
    /// By how many octaves miss costs have changed relative to each other.
    pub costs: f64,
    /// Whether ADWIN has recently found a change in the hit ratio.
    pub has_turned: bool,
}

/// The usual level of a score.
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

    /// Adds a score that may belong to an undetected change, so it is capped a little above the usual level.
    fn add_capped(&mut self, score: f64) {
        self.add(score.min(self.mean + 2.0 * self.deviation()));
    }

    /// Returns true if a score is far above the usual level.
    fn is_exceeded(&self, score: f64) -> bool {
        score > self.mean + 3.0 * self.deviation()
    }
}

/// The reads of one window.
#[derive(Clone, Debug, Default)]
struct Window {
    ages: Vec<f64>,
    sizes: Vec<f64>,
    hits: u32,
    /// The number of predictions, and the sum of their octaves.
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
    /// The number of consecutive windows in which the tests have agreed.
    agreed: u32,
    /// The number of consecutive windows with a large change, and the number that is required.
    lasted: f64,
    min_duration: f64,
    scores: Scores,
    /// The number of windows for which ADWIN's vote still counts.
    turned: u32,
}

impl Drift {
    /// Creates a detector without a baseline.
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
            min_duration: MIN_DURATION_BOUNDS.0,
            scores: Scores::default(),
            turned: 0,
        }
    }

    /// Returns the latest scores.
    pub fn scores(&self) -> Scores {
        self.scores
    }

    /// Returns the thresholds in force.
    pub fn thresholds(&self) -> Thresholds {
        self.thresholds
    }

    /// Sets the thresholds above which the tests vote.
    pub fn set_thresholds(&mut self, thresholds: Thresholds) {
        self.thresholds = thresholds;
    }

    /// Makes the traffic that follows the baseline.
    pub fn reset_baseline(&mut self) {
        self.note_end();
        *self = Drift { scores: self.scores, min_duration: self.min_duration, ..Drift::new(self.thresholds) };
    }

    /// Adds a read. Returns true if the traffic has drifted, in which case the new traffic becomes the baseline.
    pub fn see(&mut self, read: &Read) -> bool {
        let window =
            if self.first.ages.len() < BASELINE_WINDOWS * WINDOW { &mut self.first } else { &mut self.now };
        window.ages.push(read.age.unwrap_or(NEVER));
        window.sizes.push(read.size as f64);
        window.hits += u32::from(read.hit);
        if let Some(prediction) = read.prediction.filter(|prediction| *prediction > 0.0) {
            window.predictions = (window.predictions.0 + 1.0, window.predictions.1 + prediction.log2());
        }
        if self.adwin.add(f64::from(u8::from(read.hit))) {
            self.turned = ADWIN_VOTE_WINDOWS;
        }
        if self.now.ages.len() < WINDOW {
            return false;
        }
        let is_drift = self.evaluate();
        self.now = Window::default();
        if is_drift {
            self.reset_baseline();
        }
        is_drift
    }

    /// Records that a window had no large change.
    fn note_end(&mut self) {
        let lasted = std::mem::take(&mut self.lasted);
        self.min_duration = (self.min_duration * MIN_DURATION_DECAY)
            .max(2.0 * lasted)
            .clamp(MIN_DURATION_BOUNDS.0, MIN_DURATION_BOUNDS.1);
    }

    fn evaluate(&mut self) -> bool {
        let (first, now) = (&self.first, &self.now);
        // A part of the baseline is enough.
        let [ages, sizes] = [&first.ages, &first.sizes]
            .map(|all| all.iter().copied().step_by(BASELINE_WINDOWS).collect::<Vec<_>>());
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
        if self.calm < CALIBRATION_WINDOWS {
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
            // A slow change becomes the usual level in time.
            self.usual.iter_mut().zip(found).for_each(|(usual, score)| usual.add_capped(score));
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
        self.agreed == CONSECUTIVE_WINDOWS || self.lasted >= self.min_duration
    }
}
