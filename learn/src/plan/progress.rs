//! The figures of an experiment over time, and the explanation of its verdict.

use predis_model::comparison::{Contest, Difference, MIN_BLOCKS, Objective, Reads, Verdict};
use predis_proto::admin::{ConfidenceInterval, ExperimentPoint};

use crate::evidence::Figures;

/// The maximum numbers of points in the histories of an experiment and of a probation. A report with both must stay below the
/// 15 KiB that a node accepts.
pub(super) const MAX_POINTS: usize = 80;
pub(super) const MAX_PROBATION_POINTS: usize = 60;

/// The reads between two polls of the nodes, and the hits of both arms on them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    at_ms: u64,
    objective: Objective,
    reads: Reads,
    control: Reads,
    treatment: Reads,
}

impl Block {
    /// `counters` has the numbers of the reads, of the control's hits and of the treatment's, and then their costs.
    pub(super) fn new(at_ms: u64, objective: Objective, counters: [u64; 6]) -> Block {
        let [reads, control, treatment] = [0, 1, 2].map(|index| Reads {
            count: counters[index],
            cost_us: if objective == Objective::OriginTime { counters[index + 3] } else { 0 },
        });
        Block { at_ms, objective, reads, control, treatment }
    }

    /// Returns how many more hits than the control the treatment had.
    pub(super) fn extra_hits(self) -> i64 {
        self.treatment.count as i64 - self.control.count as i64
    }

    /// Returns how much more origin time than the control the treatment saved, or 0 if that is not the objective.
    pub(super) fn extra_saved_us(self) -> i64 {
        self.treatment.cost_us as i64 - self.control.cost_us as i64
    }

    /// Returns by how much the treatment was ahead under the objective.
    pub(super) fn lead(self) -> i64 {
        if self.objective == Objective::OriginTime { self.extra_saved_us() } else { self.extra_hits() }
    }

    pub(super) fn add_to(self, contest: &mut Contest) {
        let [control, treatment] = [self.control, self.treatment].map(|hits| hits.weight(self.objective));
        contest.add(self.reads.scale(self.control, self.objective), control, treatment);
    }

    /// Returns `totals` with this block added, and without confidence intervals.
    pub(super) fn added_to(self, totals: ExperimentPoint) -> ExperimentPoint {
        ExperimentPoint {
            at_ms: self.at_ms,
            reads: totals.reads + self.reads.count,
            control_hits: totals.control_hits + self.control.count,
            treatment_hits: totals.treatment_hits + self.treatment.count,
            cost_us: totals.cost_us + self.reads.cost_us,
            control_saved_us: totals.control_saved_us + self.control.cost_us,
            treatment_saved_us: totals.treatment_saved_us + self.treatment.cost_us,
            blocks: totals.blocks + 1,
            blocks_won: totals.blocks_won + u64::from(self.lead() > 0),
            blocks_lost: totals.blocks_lost + u64::from(self.lead() < 0),
            lift: None,
            win_margin: None,
        }
    }
}

/// Compares the origin times of the treatment and the control. Returns `None` if the totals are those of hits.
pub(super) fn compare_origin_times(totals: &ExperimentPoint) -> Option<String> {
    let figures = Figures::from(totals);
    let (treatment_ms, control_ms) = figures.treatment.origin_ms.zip(figures.control.origin_ms)?;
    let change = figures.origin_time_change.map(|change| format!(" ({:+.1}%)", 100.0 * change));
    Some(format!(
        "origin time {treatment_ms:.3} ms a read against {control_ms:.3} ms{}",
        change.unwrap_or_default()
    ))
}

/// Returns `totals` with the confidence intervals of `contest`, which has seen the same blocks.
pub(super) fn with_intervals(totals: ExperimentPoint, contest: &Contest) -> ExperimentPoint {
    // Both figures are differences of two ratios, whereas the approximate bounds can exceed that range.
    let interval = |Difference { mean, low, high }| ConfidenceInterval {
        mean,
        low: low.max(mean.min(-1.0)),
        high: high.min(1.0),
    };
    ExperimentPoint {
        lift: contest.lift().map(interval),
        win_margin: contest.win_margin().map(interval),
        ..totals
    }
}

/// The figures after evenly spaced blocks, and after the last one.
pub(super) struct History {
    points: Vec<ExperimentPoint>,
    max_points: usize,
    /// The number of blocks from one point to the next. It doubles whenever the history is full.
    stride: u64,
}

impl History {
    pub(super) fn new(max_points: usize) -> History {
        History { points: Vec::new(), max_points, stride: 1 }
    }

    pub(super) fn points(&self) -> &[ExperimentPoint] {
        &self.points
    }

    /// Returns the totals after the last block.
    pub(super) fn totals(&self) -> ExperimentPoint {
        self.points.last().copied().unwrap_or_default()
    }

    /// Records a block, with the intervals of the `contest` to which it has just been added, if there is one.
    pub(super) fn add(&mut self, block: Block, contest: Option<&Contest>) {
        let totals = block.added_to(self.totals());
        self.points.pop_if(|last| !last.blocks.is_multiple_of(self.stride));
        if self.points.len() == self.max_points {
            self.stride *= 2;
            self.points.retain(|point| point.blocks.is_multiple_of(self.stride));
        }
        self.points.push(contest.map_or(totals, |contest| with_intervals(totals, contest)));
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
        let mut history = History::new(MAX_POINTS);
        let mut contest = Contest::new(0.05);
        for block in 1..=5_000 {
            let treatment = 499 + block % 4;
            contest.add(1_000, 500, treatment);
            let at_ms = 2_000 * block;
            history.add(Block::new(at_ms, Objective::Hits, [1_000, 500, treatment, 0, 0, 0]), Some(&contest));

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
    fn both_histories_of_a_busy_cluster_fit_into_a_report() {
        let mut contest = Contest::new(0.05);
        let mut histories = [MAX_POINTS, MAX_PROBATION_POINTS].map(History::new);
        let mut largest = [0; 2];
        for number in 0..43_200 {
            let counters = [100_000, 90_000, 89_000, 1 << 37, 1 << 36, (1 << 36) + number % 2];
            let block = Block::new(1_800_000_000_000 + number, Objective::OriginTime, counters);
            block.add_to(&mut contest);
            histories[0].add(block, Some(&contest));
            histories[1].add(block, None);
            for (history, largest) in histories.iter().zip(&mut largest) {
                let point_bytes = prost::Message::encoded_len(&history.totals()) + 3;
                *largest = (point_bytes * history.points().len()).max(*largest);
            }
        }
        assert!(largest.iter().sum::<usize>() < 14 * 1024, "{largest:?}");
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
