//! The series as they were: the latest points, and eight weeks of hours.

use crate::signals::Signals;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

const POINTS: usize = 720;
const HOURS: usize = 8 * 168;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Series {
    /// When, and the value.
    pub(crate) latest: VecDeque<(f64, f64)>,
    /// The hour's start, the values times the seconds that each stood for, and those seconds.
    pub(crate) hours: VecDeque<(f64, f64, f64)>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct History(pub(crate) BTreeMap<String, Series>);

impl History {
    pub(crate) fn add(&mut self, at: f64, seconds: f64, signals: &Signals) {
        let hour = (at / 3600.0).floor() * 3600.0;
        for (name, value) in signals {
            let Series { latest, hours } = self.0.entry(name.clone()).or_default();
            latest.push_back((at, *value));
            latest.drain(..latest.len().saturating_sub(POINTS));
            match hours.back_mut().filter(|last| last.0 >= hour) {
                Some(last) => *last = (last.0, last.1 + value * seconds, last.2 + seconds),
                None => hours.push_back((hour, value * seconds, seconds)),
            }
            hours.drain(..hours.len().saturating_sub(HOURS));
        }
        // Nodes and tenants come and go.
        self.0.retain(|name, series| {
            !name.contains('/') || series.latest.back().is_some_and(|last| at - last.0 < 86_400.0)
        });
    }

    /// The latest points, or the means of the hours.
    pub(crate) fn points(&self, name: &str, by_hour: bool) -> Vec<(f64, f64)> {
        match self.0.get(name) {
            Some(series) if by_hour => {
                series.hours.iter().map(|(at, sum, seconds)| (*at, sum / seconds)).collect()
            }
            series => series.into_iter().flat_map(|series| series.latest.iter().copied()).collect(),
        }
    }

    /// The mean of the last week, and of how many seconds it is.
    pub(crate) fn mean(&self, name: &str, now: f64) -> Option<(f64, f64)> {
        let week = self.0.get(name)?.hours.iter().filter(|hour| now - hour.0 < 7.0 * 86_400.0);
        let (sum, seconds) = week.fold((0.0, 0.0), |(sum, seconds), hour| (sum + hour.1, seconds + hour.2));
        (seconds > 0.0).then_some((sum / seconds, seconds))
    }
}
