//! The values of every series over time: each poll for an hour, and averages for eight weeks.

mod catalog;
mod plan;
mod tier;
mod timeline;

pub(super) use catalog::{Catalog, CatalogChange, CatalogEntry};
pub(crate) use tier::Mean;
pub(super) use tier::{
    BLOCK_ROWS, Block, Cell, Column, Resolution, Row, SeriesNumber, Span, Tier, TierChange, column,
};
pub(super) use timeline::Timeline;

use super::{legacy::Weight, link::Link};
use crate::series::{Point, SeriesId, Signals, TimeRange, UnixSeconds};
use plan::{Location, Plan, Planner, Reach, Source, bucket_start};
use predis_types::lock;
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

const ALL_TIME: TimeRange = TimeRange { from: f64::NEG_INFINITY, to: f64::INFINITY };

/// The result of a query.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Query {
    /// The usual time between two points. Where nothing was measured, points are missing.
    pub(crate) step_s: f64,
    /// If true, each point is the weighted average of the `step_s` that begin at its time. Otherwise it is one poll.
    pub(crate) is_averaged: bool,
    /// If true, the disk could not be read, and older points may be missing.
    pub(crate) is_partial: bool,
    /// The requested series in the requested order, including those without points.
    pub(crate) series: Vec<(SeriesId, Vec<Point>)>,
}

/// One series in the body of `/api/series`.
#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct LegacySeries {
    latest: Vec<Point>,
    /// The start of each hour, its mean times the seconds that were measured, and those seconds.
    hours: Vec<[f64; 3]>,
}

/// Identifies a column on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ColumnKey {
    pub(super) resolution: Resolution,
    pub(super) block_start: u64,
    pub(super) series: SeriesNumber,
}

pub(super) type Columns = BTreeMap<ColumnKey, Column>;

/// A plan, with the values that it needs from the disk.
struct Fetched {
    plan: Plan,
    /// The number of each requested series that exists.
    numbers: Vec<Option<SeriesNumber>>,
    columns: Columns,
    is_partial: bool,
}

impl Fetched {
    fn column_keys(&self) -> BTreeSet<ColumnKey> {
        let mut keys = BTreeSet::new();
        let mut visited = BTreeSet::new();
        for source in &self.plan.sources {
            if let Location::Disk { resolution, block, .. } = &source.location
                && visited.insert((*resolution, block.start))
            {
                let present =
                    self.numbers.iter().flatten().filter(|series| block.series.binary_search(series).is_ok());
                keys.extend(present.map(|&series| ColumnKey {
                    resolution: *resolution,
                    block_start: block.start,
                    series,
                }));
            }
        }
        keys
    }

    /// Returns a series' value in each source that has one.
    fn cells(&self, series: Option<SeriesNumber>) -> impl Iterator<Item = (&Source, Cell)> {
        self.plan.sources.iter().filter_map(move |source| {
            let cell = match &source.location {
                Location::Memory(row) => row.cell(series?),
                Location::Disk { resolution, block, index } => {
                    let key =
                        ColumnKey { resolution: *resolution, block_start: block.start, series: series? };
                    *self.columns.get(&key)?.get(*index)?
                }
            };
            Some((source, cell?))
        })
    }

    /// Averages a series over each step that has a value.
    fn buckets(&self, series: Option<SeriesNumber>) -> Vec<Bucket> {
        let mut buckets: Vec<Bucket> = Vec::new();
        for (source, cell) in self.cells(series) {
            let start = bucket_start(source.span.first_at, self.plan.step_s);
            if buckets.last().is_none_or(|last| last.start != start) {
                buckets.push(Bucket { start, mean: Mean::default(), seconds: 0.0 });
            }
            if let Some(bucket) = buckets.last_mut() {
                bucket.mean.add(cell.value, cell.weight.into());
                bucket.seconds += source.span.seconds;
            }
        }
        buckets
    }

    fn points(&self, series: Option<SeriesNumber>, range: TimeRange) -> Vec<Point> {
        if self.plan.is_averaged {
            let point = |bucket: Bucket| Point { at: bucket.start.max(range.from), value: bucket.mean.value };
            self.buckets(series).into_iter().map(point).collect()
        } else {
            self.cells(series)
                .map(|(source, cell)| Point { at: source.span.first_at, value: cell.value })
                .collect()
        }
    }
}

/// A series' average over one step.
struct Bucket {
    start: UnixSeconds,
    mean: Mean,
    /// The time that the averaged rows cover.
    seconds: f64,
}

/// Records polls and answers queries. No method waits for a disk that has stopped responding.
pub(crate) struct History {
    timeline: Arc<Mutex<Timeline>>,
    /// `None` if the store has no disk.
    link: Option<Link>,
}

impl History {
    pub(super) fn new(timeline: Arc<Mutex<Timeline>>, link: Option<Link>) -> History {
        History { timeline, link }
    }

    /// Adds a poll. A series that is absent from it gets a gap.
    pub(crate) fn record(&self, at: UnixSeconds, signals: &Signals) {
        lock(&self.timeline).record(at, signals);
        if let Some(link) = &self.link {
            link.health().log_stall();
        }
    }

    /// Returns all series that have values, in order. This includes those of nodes and tenants that no longer exist.
    pub(crate) fn ids(&self) -> Vec<SeriesId> {
        lock(&self.timeline).catalog.ids().cloned().collect()
    }

    /// Returns a series' values in the last 720 polls, oldest first. They are always in memory.
    pub(crate) fn recent(&self, id: &SeriesId) -> Vec<Point> {
        lock(&self.timeline).recent(id)
    }

    /// Returns at most `max_points` points of each series, at the best resolution that is stored for the range.
    pub(crate) async fn query(&self, ids: &[SeriesId], range: TimeRange, max_points: usize) -> Query {
        let fetched = self.fetch(ids, |planner| planner.chart(range, max_points)).await;
        let series =
            ids.iter().zip(&fetched.numbers).map(|(id, number)| (id.clone(), fetched.points(*number, range)));
        Query {
            step_s: fetched.plan.step_s,
            is_averaged: fetched.plan.is_averaged,
            is_partial: fetched.is_partial,
            series: series.collect(),
        }
    }

    /// Returns a series' average in each hour of a range, including the unfinished one.
    pub(crate) async fn hourly(&self, id: &SeriesId, range: TimeRange) -> Vec<Point> {
        let fetched = self.fetch_hours(std::slice::from_ref(id), range).await;
        fetched.points(fetched.numbers[0], ALL_TIME)
    }

    /// Returns a series' weighted average over a range, or `None` if it has no value there.
    pub(crate) async fn mean(&self, id: &SeriesId, range: TimeRange) -> Option<Mean> {
        let plan =
            |planner: Planner<'_>| Plan { sources: planner.cover(range), step_s: 0.0, is_averaged: false };
        let fetched = self.fetch(std::slice::from_ref(id), plan).await;
        let mut mean = Mean::default();
        for (source, cell) in fetched.cells(fetched.numbers[0]) {
            mean.add(cell.value, source.share * f64::from(cell.weight));
        }
        (mean.weight > 0.0).then_some(mean)
    }

    /// Returns the series that `/api/series` lists.
    pub(crate) fn exported_ids(&self) -> BTreeSet<SeriesId> {
        self.ids().into_iter().filter(|id| id.metric.is_exported()).collect()
    }

    /// Returns one series of `/api/series`: its latest polls and its hours.
    pub(crate) async fn legacy_series(&self, id: &SeriesId) -> LegacySeries {
        let fetched = self.fetch_hours(std::slice::from_ref(id), ALL_TIME).await;
        let hours = fetched.buckets(fetched.numbers[0]).into_iter().map(|hour| {
            let seconds =
                if Weight::of(id.metric) == Weight::Seconds { hour.mean.weight } else { hour.seconds };
            // Readers divide by the seconds.
            let seconds = seconds.max(0.001);
            [hour.start, hour.mean.value * seconds, seconds]
        });
        LegacySeries { latest: self.recent(id), hours: hours.collect() }
    }

    async fn fetch_hours(&self, ids: &[SeriesId], range: TimeRange) -> Fetched {
        let step_s = Resolution::Hour.step_s();
        self.fetch(ids, |planner| Plan { sources: planner.hours(range), step_s, is_averaged: true }).await
    }

    /// Makes a plan and reads what it needs. If the disk fails, it makes another plan that needs only the memory.
    async fn fetch(&self, ids: &[SeriesId], make_plan: impl Fn(Planner<'_>) -> Plan) -> Fetched {
        let prepare = |reach| {
            let timeline = lock(&self.timeline);
            Fetched {
                plan: make_plan(Planner { timeline: &timeline, reach }),
                numbers: ids.iter().map(|id| timeline.catalog.number(id)).collect(),
                columns: Columns::new(),
                is_partial: reach == Reach::Memory,
            }
        };
        let fetched = prepare(Reach::MemoryAndDisk);
        let keys = fetched.column_keys();
        let Some(link) = self.link.as_ref().filter(|_| !keys.is_empty()) else { return fetched };
        match link.read(keys).await {
            Some(columns) => Fetched { columns, ..fetched },
            None => prepare(Reach::Memory),
        }
    }
}
