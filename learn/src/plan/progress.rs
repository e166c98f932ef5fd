//! The figures of an experiment over time, and the explanation of its verdict.

use predis_model::comparison::{Contest, Difference, MIN_BLOCKS, Verdict};
use predis_proto::admin::{ConfidenceInterval, ExperimentPoint};

/// The maximum number of points in a history. A report must stay below the 15 KiB that a node accepts.
pub(super) const MAX_POINTS: usize = 120;

/// The reads between two polls of the nodes, and the hits of both arms on them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    pub(super) at_ms: u64,
    pub(super) reads: u64,
    pub(super) control_hits: u64,
    pub(super) treatment_hits: u64,
}

impl Block {
    /// Returns how many more hits than the control the treatment had.
    pub(super) fn extra_hits(self) -> i64 {
        self.treatment_hits as i64 - self.control_hits as i64
    }

    /// Returns `totals` with this block added, and without confidence intervals.
    pub(super) fn added_to(self, totals: ExperimentPoint) -> ExperimentPoint {
        ExperimentPoint {
            at_ms: self.at_ms,
            reads: totals.reads + self.reads,
            control_hits: totals.control_hits + self.control_hits,
            treatment_hits: totals.treatment_hits + self.treatment_hits,
            blocks: totals.blocks + 1,
            blocks_won: totals.blocks_won + u64::from(self.extra_hits() > 0),
            blocks_lost: totals.blocks_lost + u64::from(self.extra_hits() < 0),
            lift: None,
            win_margin: None,
        }
    }
}

/// Returns `totals` with the confidence intervals of `contest`, which has seen the same blocks.
pub(super) fn with_intervals(totals: ExperimentPoint, contest: &Contest) -> ExperimentPoint {
    // Both figures are differences of two ratios, whereas the approximate bounds can exceed that range.
    let interval =
        |Difference { mean, low, high }| ConfidenceInterval { mean, low: low.max(-1.0), high: high.min(1.0) };
    ExperimentPoint {
        lift: contest.lift().map(interval),
        win_margin: contest.win_margin().map(interval),
        ..totals
    }
}

/// The figures after evenly spaced blocks, and after the last one.
pub(super) struct History {
    points: Vec<ExperimentPoint>,
    /// The number of blocks from one point to the next. It doubles whenever the history is full.
    stride: u64,
}

impl History {
    pub(super) fn new() -> History {
        History { points: Vec::new(), stride: 1 }
    }

    pub(super) fn points(&self) -> &[ExperimentPoint] {
        &self.points
    }

    /// Records a block that has just been added to `contest`.
    pub(super) fn add(&mut self, block: Block, contest: &Contest) {
        let last = self.points.last().copied().unwrap_or_default();
        self.points.pop_if(|last| !last.blocks.is_multiple_of(self.stride));
        if self.points.len() == MAX_POINTS {
            self.stride *= 2;
            self.points.retain(|point| point.blocks.is_multiple_of(self.stride));
        }
        self.points.push(with_intervals(block.added_to(last), contest));
    }
}

/// Says which of the two tests in `contest` its verdict rests on.
pub(super) fn explain(contest: &Contest, min_gain: f64) -> String {
    let Some(lift) = contest.lift() else {
        return format!("The first confidence interval needs {MIN_BLOCKS} blocks of reads.");
    };
    let minimum = format!("the minimum gain of {:.2} points", 100.0 * min_gain);
    match contest.verdict(min_gain) {
        Verdict::Better if lift.low > 0.0 => {
            format!("The lift's whole confidence interval is above zero, and the lift reaches {minimum}.")
        }
        Verdict::Better => format!(
            "The model wins significantly more blocks than it loses, and the lift reaches {minimum}. The \
             lift's own interval includes zero, because the size of the gain varies."
        ),
        Verdict::Worse if lift.high < 0.0 => "The lift's whole confidence interval is below zero.".to_owned(),
        Verdict::Worse => {
            "The model loses significantly more blocks than it wins, and the lift is negative.".to_owned()
        }
        Verdict::Alike => format!("The lift's whole confidence interval is below {minimum}."),
        Verdict::Open if lift.low > 0.0 => {
            format!("The model is ahead, but the lift has not reached {minimum}.")
        }
        Verdict::Open => {
            "The lift's confidence interval includes zero, and the blocks won and lost do not decide either."
                .to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_history_is_thinned_evenly_and_ends_with_the_present() {
        let mut history = History::new();
        let mut contest = Contest::new(0.05);
        for block in 1..=5_000 {
            let treatment = 499 + block % 4;
            contest.add(1_000, 500, treatment);
            let at_ms = 2_000 * block;
            history
                .add(Block { at_ms, reads: 1_000, control_hits: 500, treatment_hits: treatment }, &contest);

            let (last, earlier) = history.points().split_last().unwrap();
            assert!(history.points().len() <= MAX_POINTS);
            assert!(history.points().len() >= (MAX_POINTS / 2).min(block as usize));
            assert_eq!((last.blocks, last.reads), (block, 1_000 * block));
            assert_eq!(last.lift.map(|lift| lift.low), contest.lift().map(|lift| lift.low));
            assert!(earlier.iter().zip(1..).all(|(point, place)| point.blocks == place * history.stride));
        }
        let last = history.points().last().unwrap();
        assert_eq!((last.blocks_won, last.blocks_lost), (2_500, 1_250));
    }

    #[test]
    fn the_explanation_names_the_test_that_decided() {
        let explained = |blocks: u64, hits: fn(u64) -> u64, min_gain: f64| {
            let mut contest = Contest::new(0.05);
            (0..blocks).for_each(|block| contest.add(1_000, 500, hits(block)));
            explain(&contest, min_gain)
        };
        for (explanation, expected) in [
            (explained(29, |_| 600, 0.001), "needs 30 blocks"),
            (explained(40, |block| 510 + block % 2, 0.001), "whole confidence interval is above zero"),
            (explained(40, |block| if block < 8 { 650 } else { 520 }, 0.001), "wins significantly more"),
            (explained(40, |block| 490 + block % 2, 0.001), "whole confidence interval is below zero"),
            (explained(40, |block| if block < 8 { 350 } else { 480 }, 0.001), "loses significantly more"),
            (explained(40, |block| 510 + block % 2, 0.02), "below the minimum gain of 2.00 points"),
            (explained(40, |block| 510 + block % 2, 0.0106), "has not reached the minimum gain"),
            (explained(40, |block| 480 + 40 * (block % 2), 0.001), "includes zero, and the blocks"),
        ] {
            assert!(explanation.contains(expected), "{expected:?} is not in {explanation:?}");
        }
    }
}
