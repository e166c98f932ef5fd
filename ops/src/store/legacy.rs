//! Imports the JSON state file of earlier releases. The file is only read, so those releases can still use it.

use super::history::{Cell, SeriesNumber, Span, Timeline};
use crate::series::{Metric, SeriesId, UnixSeconds};
use serde::Deserialize;
use serde_json::Value;
use std::{collections::BTreeMap, io};

const HOUR_S: f64 = 3600.0;

/// What a sample of a metric is weighted by. The state file and `/api/series` weight every metric by seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weight {
    Seconds,
    Lookups,
    Commands,
}

impl Weight {
    /// Only exported metrics are distinguished, because no others occur in the old format.
    pub(super) fn of(metric: Metric) -> Weight {
        match metric {
            Metric::HitRatio | Metric::ShadowHitRatio => Weight::Lookups,
            Metric::LatencyUs | Metric::LatencyP50Us | Metric::LatencyP95Us | Metric::LatencyP99Us => {
                Weight::Commands
            }
            _ => Weight::Seconds,
        }
    }
}

#[derive(Deserialize)]
struct StateFile {
    history: BTreeMap<String, OldSeries>,
    #[serde(flatten)]
    rest: serde_json::Map<String, Value>,
}

#[derive(Deserialize)]
struct OldSeries {
    /// The time and the value of each poll.
    latest: Vec<[f64; 2]>,
    /// The start of each hour, the sum of its values times the seconds that each covered, and those seconds.
    hours: Vec<[f64; 3]>,
}

/// The contents of a state file.
pub(super) struct Imported {
    pub(super) timeline: Timeline,
    /// Everything except the history.
    pub(super) rest: Value,
}

/// A row while it is being collected from the series. Its cells are weighted by seconds.
struct OldRow {
    at: UnixSeconds,
    cells: Vec<Cell>,
}

/// Collects rows by their time in microseconds.
#[derive(Default)]
struct OldRows(BTreeMap<i64, OldRow>);

impl OldRows {
    fn add(&mut self, at: UnixSeconds, cell: Cell) {
        let row = self.0.entry((at * 1e6) as i64).or_insert_with(|| OldRow { at, cells: Vec::new() });
        if cell.value.is_finite() && row.cells.last().is_none_or(|last| last.series != cell.series) {
            row.cells.push(cell);
        }
    }
}

/// Converts weights in seconds to those of new samples, so that an average over old and new values is right.
#[derive(Default)]
struct Reweighting {
    metrics: BTreeMap<SeriesNumber, Metric>,
}

impl Reweighting {
    fn apply(&self, cells: &mut [Cell]) {
        let rate = |metric| {
            cells.iter().find(|cell| self.metrics[&cell.series] == metric).map_or(0.0, |cell| cell.value)
        };
        let lookups_per_s = rate(Metric::Hits) + rate(Metric::Misses);
        let commands_per_s = rate(Metric::Calls);
        for cell in cells {
            let per_s = match Weight::of(self.metrics[&cell.series]) {
                Weight::Seconds => continue,
                Weight::Lookups => lookups_per_s,
                Weight::Commands => commands_per_s,
            };
            *cell = Cell::new(cell.series, cell.value, f64::from(cell.weight) * per_s);
        }
    }
}

/// Reads a state file.
pub(super) fn import(file: impl io::Read) -> io::Result<Imported> {
    let state: StateFile = serde_json::from_reader(io::BufReader::new(file))?;
    let mut timeline = Timeline::default();
    let mut reweighting = Reweighting::default();
    let mut polls = OldRows::default();
    let mut hours = OldRows::default();
    for (name, old) in state.history {
        let id: SeriesId = match name.parse() {
            Ok(id) => id,
            Err(error) => {
                tracing::warn!(%error, "skipping a series of the state file");
                continue;
            }
        };
        let series = timeline.register(&id);
        reweighting.metrics.insert(series, id.metric);
        for [at, value] in old.latest {
            polls.add(at, Cell::new(series, value, 1.0));
        }
        for [start, sum, seconds] in old.hours {
            hours.add(start, Cell::new(series, sum / seconds, seconds));
        }
    }

    let times: Vec<UnixSeconds> = polls.0.values().map(|row| row.at).collect();
    for (index, OldRow { at, mut cells }) in polls.0.into_values().enumerate() {
        let seconds = poll_interval_s(&times, index);
        cells.iter_mut().for_each(|cell| *cell = Cell::new(cell.series, cell.value, seconds));
        reweighting.apply(&mut cells);
        timeline.push_poll(at, seconds, cells);
    }
    timeline.import_hours(hours.0.into_values().map(|OldRow { at, mut cells }| {
        let seconds = cells.iter().map(|cell| f64::from(cell.weight)).fold(0.0, f64::max);
        reweighting.apply(&mut cells);
        (hour_span(at, seconds, &times), cells)
    }));
    Ok(Imported { timeline, rest: Value::Object(state.rest) })
}

/// Estimates the time that a poll covered. A long pause before it means that `ops` was not running.
fn poll_interval_s(times: &[UnixSeconds], index: usize) -> f64 {
    let before = index.checked_sub(1).map(|previous| times[index] - times[previous]);
    let after = times.get(index + 1).map(|next| next - times[index]);
    match (before, after) {
        (Some(before), Some(after)) if before > 2.0 * after => after,
        (before, after) => before.or(after).unwrap_or(0.0),
    }
}

/// Returns the time that an hour's polls covered. The file has their exact times only for the latest hours.
fn hour_span(start: UnixSeconds, seconds: f64, poll_times: &[UnixSeconds]) -> Span {
    let end = start + HOUR_S;
    let index_of = |at: UnixSeconds| poll_times.partition_point(|poll| *poll < at);
    let polls = &poll_times[index_of(start)..index_of(end)];
    match (polls.first(), polls.last()) {
        (Some(&first_at), Some(&last_at)) => {
            let has_all_polls =
                last_at - first_at >= 0.9 * seconds - poll_interval_s(poll_times, index_of(start));
            Span { first_at: if has_all_polls { first_at } else { start }, last_at, seconds }
        }
        _ => Span { first_at: start, last_at: end - 1.0, seconds },
    }
}
