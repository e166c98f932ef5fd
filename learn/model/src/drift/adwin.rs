//! ADWIN: a window over a stream that grows while its mean stays, and loses its older part when that changes (Bifet and
//! Gavaldà: "Learning from Time-Changing Data with Adaptive Windowing", SDM 2007).
//!
//! The window is kept as buckets, each twice as long as those of the row before.

use std::collections::VecDeque;

/// The number of buckets of one length before two are merged.
const BUCKETS: usize = 5;

/// The window is tested after every this many values.
const CLOCK: u64 = 32;

/// A window with at most this many values is not tested.
const GRACE: f64 = 10.0;

/// The minimum length of both parts of a cut.
const SHORTEST: f64 = 5.0;

/// A run of consecutive values.
#[derive(Clone, Copy, Debug, Default)]
struct Part {
    count: f64,
    total: f64,
    /// The sum of the squared distances from the mean.
    spread: f64,
}

impl Part {
    fn mean(&self) -> f64 {
        self.total / self.count
    }

    /// Returns what the difference of two parts' means adds to their combined variance.
    fn between(&self, other: &Part) -> f64 {
        let apart = self.mean() - other.mean();
        self.count * other.count * apart * apart / (self.count + other.count)
    }

    fn with(&self, other: &Part) -> Part {
        if self.count == 0.0 {
            return *other;
        }
        Part {
            count: self.count + other.count,
            total: self.total + other.total,
            spread: self.spread + other.spread + self.between(other),
        }
    }
}

/// The window.
#[derive(Clone, Debug)]
pub struct Adwin {
    delta: f64,
    has_changed: bool,
    seen: u64,
    all: Part,
    /// The rows of buckets, beginning with those of one value. In each row, the oldest is first.
    rows: Vec<VecDeque<Part>>,
}

impl Adwin {
    /// Creates an empty window. `delta` is the probability of a false detection.
    pub fn new(delta: f64) -> Adwin {
        Adwin { delta, has_changed: false, seen: 0, all: Part::default(), rows: vec![VecDeque::new()] }
    }

    /// Returns the number of values in the window.
    pub fn len(&self) -> usize {
        self.all.count as usize
    }

    /// Returns true if the window is empty.
    pub fn is_empty(&self) -> bool {
        self.all.count == 0.0
    }

    /// Returns the mean of the window, or 0 if it is empty.
    pub fn mean(&self) -> f64 {
        if self.is_empty() { 0.0 } else { self.all.mean() }
    }

    /// Adds a value. Returns true if a change of the mean was detected, after which the window restarts.
    pub fn add(&mut self, value: f64) -> bool {
        if self.has_changed {
            *self = Adwin::new(self.delta);
        }
        let one = Part { count: 1.0, total: value, spread: 0.0 };
        self.all = self.all.with(&one);
        self.rows[0].push_back(one);
        self.merge();
        self.seen += 1;
        if !self.seen.is_multiple_of(CLOCK) || self.all.count <= GRACE {
            return false;
        }
        while self.is_cut() {
            self.drop_oldest();
            self.has_changed = true;
        }
        self.has_changed
    }

    fn merge(&mut self) {
        for row in 0.. {
            if self.rows[row].len() <= BUCKETS {
                return;
            }
            let oldest: Vec<Part> = self.rows[row].drain(..2).collect();
            if self.rows.len() == row + 1 {
                self.rows.push(VecDeque::new());
            }
            self.rows[row + 1].push_back(oldest[0].with(&oldest[1]));
        }
    }

    /// Returns true if the means before and after some position differ.
    fn is_cut(&self) -> bool {
        let mut before = Part::default();
        for row in self.rows.iter().rev() {
            for part in row {
                before = before.with(part);
                let after = Part {
                    count: self.all.count - before.count,
                    total: self.all.total - before.total,
                    spread: 0.0,
                };
                if before.count >= SHORTEST && after.count >= SHORTEST && self.differ(&before, &after) {
                    return true;
                }
            }
        }
        false
    }

    fn differ(&self, before: &Part, after: &Part) -> bool {
        let confidence = (2.0 * self.all.count.ln() / self.delta).ln();
        let lengths = 1.0 / (before.count - SHORTEST + 1.0) + 1.0 / (after.count - SHORTEST + 1.0);
        let variance = self.all.spread / self.all.count;
        let bound = (2.0 * lengths * variance * confidence).sqrt() + 2.0 / 3.0 * confidence * lengths;
        (before.mean() - after.mean()).abs() > bound
    }

    fn drop_oldest(&mut self) {
        let Some(oldest) = self.rows.last_mut().and_then(VecDeque::pop_front) else { return };
        let left =
            Part { count: self.all.count - oldest.count, total: self.all.total - oldest.total, spread: 0.0 };
        self.all = Part { spread: self.all.spread - oldest.spread - left.between(&oldest), ..left };
        while self.rows.len() > 1 && self.rows.last().is_some_and(VecDeque::is_empty) {
            self.rows.pop();
        }
    }
}
