//! The tiers together: each poll enters the finest, and finished buckets are averaged into the next coarser one.

use super::{
    catalog::Catalog,
    tier::{Cell, Resolution, Row, SeriesNumber, Span, Tier},
};
use crate::series::{Point, SeriesId, Signals, UnixSeconds};
use std::{collections::BTreeMap, sync::Arc};

/// A bucket ends after this many rows even if the clock has stopped. A minute has at most 600 polls.
const MAX_BUCKET_ROWS: usize = 1000;

/// Whether a bucket that could still receive rows is averaged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OpenBucket {
    Keep,
    Finish,
}

/// The part of the history that is in memory, with an index of the rest.
#[derive(Debug)]
pub(in crate::store) struct Timeline {
    pub(in crate::store) catalog: Catalog,
    tiers: [Tier; Resolution::ALL.len()],
}

impl Default for Timeline {
    fn default() -> Timeline {
        Timeline { catalog: Catalog::default(), tiers: Resolution::ALL.map(Tier::new) }
    }
}

impl Timeline {
    pub(in crate::store) fn tier(&self, resolution: Resolution) -> &Tier {
        &self.tiers[resolution as usize]
    }

    pub(in crate::store) fn tier_mut(&mut self, resolution: Resolution) -> &mut Tier {
        &mut self.tiers[resolution as usize]
    }

    /// Installs a tier from the disk. The finer tiers must have been restored before it.
    pub(in crate::store) fn restore_tier(&mut self, resolution: Resolution, tier: Tier) {
        if let (Some(finer), Some(last)) = (resolution.finer(), tier.rows().back()) {
            self.tier_mut(finer).mark_averaged(last.source_end);
        }
        *self.tier_mut(resolution) = tier;
    }

    /// Returns a series' number, and keeps the series in the catalog for another retention period.
    pub(in crate::store) fn register(&mut self, id: &SeriesId) -> SeriesNumber {
        let hour = self.tier(Resolution::Hour).end();
        self.catalog.register(id, hour)
    }

    pub(in crate::store) fn record(&mut self, at: UnixSeconds, signals: &Signals) {
        if signals.is_empty() || !at.is_finite() {
            return;
        }
        let cells =
            signals.iter().map(|(id, sample)| Cell::new(self.register(id), sample.value, sample.weight));
        let cells = cells.collect();
        let seconds =
            Some(signals.interval_s()).filter(|seconds| seconds.is_finite()).unwrap_or(0.0).max(0.0);
        self.push_poll(at, seconds, cells);
        self.expire();
    }

    pub(in crate::store) fn push_poll(&mut self, at: UnixSeconds, seconds: f64, cells: Vec<Cell>) {
        self.tier_mut(Resolution::Poll).push(Span { first_at: at, last_at: at, seconds }, 0, cells);
        self.average(OpenBucket::Keep);
    }

    fn average(&mut self, open_bucket: OpenBucket) {
        for resolution in Resolution::ALL {
            let Some(coarser) = resolution.coarser() else { break };
            while let Some(rows) = self.next_bucket(resolution, coarser.step_s(), open_bucket) {
                self.tier_mut(coarser).push_average(&rows);
                self.tier_mut(resolution).mark_averaged(rows[rows.len() - 1].sequence + 1);
            }
        }
    }

    /// Returns the oldest rows that have not been averaged, if they make a finished bucket.
    fn next_bucket(&self, resolution: Resolution, step_s: f64, open: OpenBucket) -> Option<Vec<Arc<Row>>> {
        let bucket_of = |row: &Arc<Row>| (row.span.first_at / step_s).floor();
        let rows = self.tier(resolution).unaveraged();
        let bucket = bucket_of(rows.clone().next()?);
        let count = rows.clone().take(MAX_BUCKET_ROWS).take_while(|row| bucket_of(row) == bucket).count();
        (count < rows.len() || open == OpenBucket::Finish).then(|| rows.take(count).cloned().collect())
    }

    fn expire(&mut self) {
        let first_hour = self.tier(Resolution::Hour).start();
        self.tiers.iter_mut().for_each(Tier::expire);
        let new_first_hour = self.tier(Resolution::Hour).start();
        if new_first_hour != first_hour {
            // A poll reaches the hourly tier late: each finer tier may hold an unfinished bucket of an earlier hour.
            self.catalog.expire(new_first_hour.saturating_sub(Resolution::ALL.len() as u64));
        }
    }

    /// Ends an import. The hours replace those that were averaged from the imported polls, which they include.
    pub(in crate::store) fn import_hours(&mut self, hours: impl Iterator<Item = (Span, Vec<Cell>)>) {
        self.average(OpenBucket::Finish);
        let source_end = self.tier(Resolution::TenMinutes).end();
        let mut tier = Tier::new(Resolution::Hour);
        hours.for_each(|(span, cells)| tier.push(span, source_end, cells));
        *self.tier_mut(Resolution::Hour) = tier;
        for id in self.catalog.ids().cloned().collect::<Vec<_>>() {
            self.register(&id);
        }
        self.tiers.iter_mut().for_each(Tier::mark_imported);
        self.expire();
    }

    /// Puts an earlier history before this one, which must never have been written to the disk.
    pub(in crate::store) fn prepend(&mut self, earlier: Timeline) {
        let later = std::mem::replace(self, earlier);
        if later.catalog.ids().next().is_none() {
            return;
        }
        self.average(OpenBucket::Finish);
        let numbers: BTreeMap<SeriesNumber, SeriesNumber> = later
            .catalog
            .ids()
            .filter_map(|id| Some((later.catalog.number(id)?, self.register(id))))
            .collect();
        let renumber = |cell: &Cell| Some(Cell { series: *numbers.get(&cell.series)?, ..*cell });
        let mut source_end = 0;
        for resolution in Resolution::ALL {
            let tier = self.tier_mut(resolution);
            let later = later.tier(resolution);
            for row in later.rows() {
                tier.push(row.span, source_end, row.cells.iter().filter_map(renumber).collect());
            }
            tier.mark_averaged(tier.end() - later.unaveraged().len() as u64);
            tier.mark_imported();
            source_end = tier.averaged_end();
        }
    }

    /// Returns a series' values in the latest polls, in time order.
    pub(super) fn recent(&self, id: &SeriesId) -> Vec<Point> {
        let Some(series) = self.catalog.number(id) else { return Vec::new() };
        let rows = self.tier(Resolution::Poll).rows().iter().rev().take(Resolution::Poll.resident_rows());
        let mut points = Vec::new();
        let mut later_at = f64::INFINITY;
        // After the clock has been set back, polls with timestamps in the future are skipped.
        for row in rows {
            if row.span.first_at <= later_at {
                later_at = row.span.first_at;
                points.extend(row.cell(series).map(|cell| Point { at: later_at, value: cell.value }));
            }
        }
        points.reverse();
        points
    }
}
