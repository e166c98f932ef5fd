//! Records the hit ratio in consecutive windows of a trace. The trace's length is not known in advance, so adjacent
//! windows are merged whenever there are too many.

use super::curve::Curve;
use crate::cache::Tally;

/// With so many windows, two become one.
const MOST: usize = 64;

/// The hits up to the end of each window.
#[derive(Default)]
pub(super) struct Timeline {
    hits: Vec<u64>,
    /// A window has two to this power of requests.
    doubled: u32,
}

impl Timeline {
    /// How many requests the open window still takes.
    pub(super) fn left(&self, tally: &Tally) -> usize {
        ((self.hits.len() + 1) << self.doubled) - tally.requests as usize
    }

    /// Ends the window, if it is full.
    pub(super) fn note(&mut self, tally: &Tally) {
        if self.left(tally) == 0 {
            self.hits.push(tally.hits);
        }
        if self.hits.len() == MOST {
            self.hits = self.hits.iter().copied().skip(1).step_by(2).collect();
            self.doubled += 1;
        }
    }

    /// Where each full window ends, and its hit ratio.
    pub(super) fn curve(&self, name: &'static str) -> Curve {
        let width = (1u64 << self.doubled) as f64;
        let hits = self.hits.iter().zip([&0].into_iter().chain(&self.hits)).map(|(now, before)| now - before);
        Curve {
            name,
            points: (1..)
                .zip(hits)
                .map(|(number, hits)| (f64::from(number) * width, hits as f64 / width))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_grow_with_the_trace() {
        let mut timeline = Timeline::default();
        (1..=1_000u64).for_each(|requests| {
            timeline.note(&Tally { requests, hits: requests.saturating_sub(24), ..Tally::default() })
        });
        let points = timeline.curve("lru").points;
        assert_eq!((points.len(), &points[..3]), (62, &[(16.0, 0.0), (32.0, 0.5), (48.0, 1.0)][..]));
    }
}
