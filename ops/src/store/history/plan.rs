//! Decides which rows answer a query, and at what step. Nothing here touches the disk.

use super::{
    tier::{Block, MIN_POLL_INTERVAL_S, Resolution, Row, Span},
    timeline::Timeline,
};
use crate::series::{TimeRange, UnixSeconds};
use std::{collections::HashSet, sync::Arc};

/// A query does not move to a finer tier in which it would have to read more rows than this.
const MAX_ROWS: usize = 4096;

/// This few points do not make a chart, so a finer tier is better even if it lacks part of the range.
const TOO_FEW_ROWS: usize = 3;

/// The steps that averages are taken over. Longer ones are found by doubling the last.
const STEPS_S: [f64; 24] = [
    0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 20.0, 30.0, 60.0, 120.0, 180.0, 300.0, 600.0, 900.0, 1200.0, 1800.0,
    3600.0, 7200.0, 10_800.0, 14_400.0, 21_600.0, 43_200.0, 86_400.0,
];

/// Which rows a plan may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    MemoryAndDisk,
    Memory,
}

/// Where a row's values are.
#[derive(Clone)]
pub(super) enum Location {
    Memory(Arc<Row>),
    Disk { resolution: Resolution, block: Arc<Block>, index: usize },
}

/// A row that contributes to a result.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) span: Span,
    pub(super) location: Location,
    /// The part of the row's weight that counts.
    pub(super) share: f64,
}

impl Source {
    fn in_memory(row: &Arc<Row>) -> Source {
        Source { span: row.span, location: Location::Memory(row.clone()), share: 1.0 }
    }

    fn overlaps(&self, range: TimeRange) -> bool {
        range.overlaps(self.span.first_at, self.span.last_at)
    }
}

/// How to answer a query.
pub(super) struct Plan {
    /// In time order.
    pub(super) sources: Vec<Source>,
    pub(super) step_s: f64,
    /// If false, each source is one poll and becomes one point.
    pub(super) is_averaged: bool,
}

/// Plans queries on a timeline.
#[derive(Clone, Copy)]
pub(super) struct Planner<'t> {
    pub(super) timeline: &'t Timeline,
    pub(super) reach: Reach,
}

impl Planner<'_> {
    /// Returns the rows of one tier whose span passes a filter.
    fn rows(self, resolution: Resolution, filter: impl Fn(Span) -> bool) -> Vec<Source> {
        let tier = self.timeline.tier(resolution);
        let mut sources = Vec::new();
        for block in tier.blocks().iter().filter(|_| self.reach == Reach::MemoryAndDisk) {
            for (index, span) in block.spans.iter().enumerate().filter(|(_, span)| filter(**span)) {
                let location = Location::Disk { resolution, block: block.clone(), index };
                sources.push(Source { span: *span, location, share: 1.0 });
            }
        }
        sources.extend(tier.rows().iter().filter(|row| filter(row.span)).map(Source::in_memory));
        sources
    }

    fn rows_in(self, resolution: Resolution, range: TimeRange) -> Vec<Source> {
        self.rows(resolution, |span| range.overlaps(span.first_at, span.last_at))
    }

    /// Adds the rows of the finer tiers that make up a tier's unfinished bucket, and sorts all by time.
    fn with_unfinished(
        self,
        mut sources: Vec<Source>,
        resolution: Resolution,
        range: TimeRange,
    ) -> Vec<Source> {
        for finer in &Resolution::ALL[..resolution as usize] {
            let rows = self.timeline.tier(*finer).unaveraged().map(Source::in_memory);
            sources.extend(rows.filter(|source| source.overlaps(range)));
        }
        sources.sort_by(|a, b| a.span.first_at.total_cmp(&b.span.first_at));
        sources
    }

    /// Returns true if a tier still has the rows from which these coarser ones were averaged. Rows are lost oldest first,
    /// so it is enough to find the first poll of each.
    fn has_details_of(self, resolution: Resolution, coarser: &[Source]) -> bool {
        let first_at = |source: &Source| source.span.first_at.to_bits();
        let wanted: HashSet<u64> = coarser.iter().map(first_at).collect();
        let found = self.rows(resolution, |span| wanted.contains(&span.first_at.to_bits()));
        found.iter().map(first_at).collect::<HashSet<u64>>().len() == wanted.len()
    }

    /// Returns all hourly rows in a range, and the rows of the unfinished hour.
    pub(super) fn hours(self, range: TimeRange) -> Vec<Source> {
        self.with_unfinished(self.rows_in(Resolution::Hour, range), Resolution::Hour, range)
    }

    /// Uses the coarsest tier that gives about `max_points` points, or else the finest that covers the range. Only the
    /// part of the range that has data counts, so a young history is shown in detail whatever the range.
    pub(super) fn chart(self, range: TimeRange, max_points: usize) -> Plan {
        let max_points = max_points.max(2);
        let mut resolution = Resolution::Hour;
        let mut rows = self.rows_in(resolution, range);
        let extent = extent(&self.hours(range), range);
        let wanted_step_s = (extent.to - extent.from) / max_points as f64;
        while let Some(finer) = resolution.finer().filter(|_| resolution.step_s() > wanted_step_s) {
            let finer_rows = self.rows_in(finer, range);
            let is_usable =
                self.has_details_of(finer, &rows) || (rows.len() <= TOO_FEW_ROWS && !finer_rows.is_empty());
            if !is_usable || finer_rows.len() > MAX_ROWS {
                break;
            }
            resolution = finer;
            rows = finer_rows;
        }
        let row_s = median_seconds(&rows);
        let sources = self.with_unfinished(rows, resolution, range);
        if resolution == Resolution::Poll && sources.len() <= max_points {
            return Plan { sources, step_s: row_s.max(MIN_POLL_INTERVAL_S), is_averaged: false };
        }
        let step_s = step_s(self::extent(&sources, range), resolution, row_s, max_points);
        Plan { sources, step_s, is_averaged: true }
    }

    /// Returns rows that cover a range exactly once. A bucket that crosses an end of the range is replaced by finer rows,
    /// or counts in proportion if those have expired.
    pub(super) fn cover(self, range: TimeRange) -> Vec<Source> {
        let mut cover = Vec::new();
        let mut resolution = Resolution::Hour;
        let mut candidates = self.rows_in(resolution, range);
        while let Some(finer) = resolution.finer() {
            let mut to_refine = Vec::new();
            for source in candidates {
                let Span { first_at, last_at, .. } = source.span;
                if range.from <= first_at && last_at <= range.to {
                    cover.push(source);
                } else if self.has_details_of(finer, std::slice::from_ref(&source)) {
                    to_refine.push(TimeRange { from: first_at, to: last_at });
                } else {
                    let share = (last_at.min(range.to) - first_at.max(range.from)) / (last_at - first_at);
                    cover.push(Source { share, ..source });
                }
            }
            let tier = self.timeline.tier(finer);
            let is_unaveraged = |source: &Source| matches!(&source.location, Location::Memory(row) if row.sequence >= tier.averaged_end());
            candidates = self.rows_in(finer, range);
            candidates.retain(|source| {
                is_unaveraged(source) || to_refine.iter().any(|bucket| source.overlaps(*bucket))
            });
            resolution = finer;
        }
        cover.extend(candidates);
        cover
    }
}

/// Returns the part of a range that has data.
fn extent(sources: &[Source], range: TimeRange) -> TimeRange {
    let from = sources.iter().map(|source| source.span.first_at).reduce(f64::min);
    let to = sources.iter().map(|source| source.span.last_at).reduce(f64::max);
    match from.zip(to) {
        Some((from, to)) => TimeRange { from: from.max(range.from), to: to.min(range.to) },
        None => TimeRange { from: 0.0, to: 0.0 },
    }
}

fn median_seconds(sources: &[Source]) -> f64 {
    crate::quantile(sources.iter().map(|source| source.span.seconds).collect(), 0.5).unwrap_or(0.0)
}

/// Returns the shortest round step that divides an extent into at most `max_points` buckets.
fn step_s(extent: TimeRange, resolution: Resolution, row_s: f64, max_points: usize) -> f64 {
    let is_suitable = |step_s: &f64| {
        let bucket_count = (extent.to / step_s).floor() - (extent.from / step_s).floor() + 1.0;
        let holds_whole_rows = resolution == Resolution::Poll || step_s % resolution.step_s() == 0.0;
        // If polls were rarer than buckets, the empty buckets between them would look like gaps.
        let holds_a_poll = 1.5 * step_s >= row_s;
        holds_whole_rows && holds_a_poll && bucket_count <= max_points as f64
    };
    let longest = STEPS_S[STEPS_S.len() - 1];
    let doubled = (1..64).map(|exponent| longest * 2f64.powi(exponent));
    STEPS_S.into_iter().chain(doubled).find(is_suitable).unwrap_or(f64::MAX)
}

/// Returns the start of the bucket that contains a time.
pub(super) fn bucket_start(at: UnixSeconds, step_s: f64) -> UnixSeconds {
    (at / step_s).floor() * step_s
}
