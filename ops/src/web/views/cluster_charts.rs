//! The `charts` of `/api/cluster`: series as SVG paths in a box of 100 by 100, with the incidents that were found in them.

use crate::{
    incident::{Cause, IncidentJson},
    series::{Metric, Point, SeriesId, Signals, TimeRange, UnixSeconds},
    store::History,
};
use serde::Serialize;

const CHARTS: [(&str, &[Metric]); 12] = [
    ("Hit ratio, compared with other policies", &[Metric::HitRatio, Metric::ShadowHitRatio]),
    ("Commands per second", &[Metric::Calls]),
    ("Mean command latency, µs", &[Metric::LatencyUs]),
    ("Errors per second", &[Metric::Errors]),
    ("Nodes up", &[Metric::NodesUp]),
    ("Node response time, ms", &[Metric::AnswerMs]),
    ("Memory, bytes", &[Metric::MemoryBytes]),
    ("Keys", &[Metric::Keys]),
    ("Connections", &[Metric::Connections]),
    ("Reads per second, by tenant", &[Metric::TenantReads]),
    ("Evictions per second, by tenant", &[Metric::TenantEvictions]),
    ("Hottest key's share of commands", &[Metric::HottestKeyShare]),
];

const MAX_LINES: usize = 6;

/// The causes that are marked on the chart of the nodes that are up.
const OUTAGES: [Cause; 4] = [Cause::Unreachable, Cause::NoMajority, Cause::DataLost, Cause::NodeDown];

#[derive(Serialize)]
pub(super) struct ChartView {
    title: &'static str,
    /// The time at the left edge. The right edge is the present.
    from: UnixSeconds,
    /// The value at the top edge.
    top: f64,
    lines: Vec<LineView>,
    marks: Vec<MarkView>,
}

#[derive(Serialize)]
struct LineView {
    name: String,
    now: Option<f64>,
    path: String,
}

#[derive(Serialize)]
struct MarkView {
    cause: Cause,
    x: f64,
    width: f64,
}

/// Maps times and values into the box.
struct Scale {
    range: TimeRange,
    top: f64,
}

impl Scale {
    fn x(&self, at: UnixSeconds) -> f64 {
        (100.0 * (at - self.range.from) / (self.range.to - self.range.from)).max(0.0)
    }

    /// Returns the path through `points`, which is interrupted where some are missing.
    fn path(&self, points: &[Point]) -> String {
        let steps = points.windows(2).map(|pair| pair[1].at - pair[0].at).collect();
        let max_gap = 3.0 * crate::quantile(steps, 0.5).unwrap_or(0.0);
        let segment = |(index, point): (usize, &Point)| {
            let place =
                format!("{:.1} {:.1}", self.x(point.at), 98.0 - 96.0 * point.value / self.top.max(1e-9));
            if index == 0 || point.at - points[index - 1].at > max_gap {
                format!("M{place}h0")
            } else {
                format!("L{place}")
            }
        };
        points.iter().enumerate().map(segment).collect()
    }
}

pub(super) async fn all(
    history: &History,
    signals: &Signals,
    incidents: &[IncidentJson],
    by_hour: bool,
) -> Vec<ChartView> {
    let now = crate::now();
    let all_ids = history.ids();
    let mut charts = Vec::new();
    for (title, metrics) in CHARTS {
        let mut ids: Vec<&SeriesId> = all_ids.iter().filter(|id| metrics.contains(&id.metric)).collect();
        if ids.len() > MAX_LINES {
            // The series of the latest incidents must be among those that are shown.
            ids.sort_by_cached_key(|id| {
                incidents.iter().position(|incident| incident.was_found_in(id)).unwrap_or(usize::MAX)
            });
        }
        let mut series = Vec::new();
        for &id in ids.iter().take(MAX_LINES) {
            let points = if by_hour {
                history.hourly(id, TimeRange { from: 0.0, to: now }).await
            } else {
                history.recent(id)
            };
            series.push((id, points));
        }

        let points = series.iter().flat_map(|(_, points)| points);
        let from = points.clone().map(|point| point.at).fold(now - 1.0, f64::min);
        let scale = Scale {
            range: TimeRange { from, to: now },
            top: points.map(|point| point.value).fold(0.0, f64::max),
        };
        let line = |(id, points): &(&SeriesId, Vec<Point>)| LineView {
            name: id.subject.clone(),
            now: signals.get(id),
            path: scale.path(points),
        };
        let belongs_here = |incident: &&IncidentJson| {
            ids.iter().any(|id| incident.was_found_in(id))
                || metrics == [Metric::NodesUp] && OUTAGES.contains(&incident.cause())
        };
        let mark = |incident: &IncidentJson| {
            let TimeRange { from, to } = incident.span(now);
            MarkView { cause: incident.cause(), x: scale.x(from), width: scale.x(to) - scale.x(from) }
        };
        charts.push(ChartView {
            title,
            from,
            top: scale.top,
            lines: series.iter().map(line).collect(),
            marks: incidents.iter().filter(belongs_here).map(mark).collect(),
        });
    }
    charts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_in_the_data_interrupts_the_path() {
        let points =
            [(0.0, 0.0), (10.0, 5.0), (20.0, 10.0), (100.0, 10.0)].map(|(at, value)| Point { at, value });
        let scale = Scale { range: TimeRange { from: 0.0, to: 100.0 }, top: 10.0 };
        assert_eq!(scale.path(&points), "M0.0 98.0h0L10.0 50.0L20.0 2.0M100.0 2.0h0");
    }
}
