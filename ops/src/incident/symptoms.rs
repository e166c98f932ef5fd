//! Decides which series are symptoms: harmful, unusual, and not merely a blip.
//!
//! Two tests can mark a poll as bad. The [`Detector`] works for every watched metric, but needs training. The test for a sharp
//! drop works only for hit ratios, but needs just a few polls, and is not misled by the low values of a cache's warm-up.

use super::{
    cause::Diagnosis,
    detector::Detector,
    thresholds::{SHARP_HIT_RATIO_DROP, is_disturbed_by_planned_changes, is_harmful, is_watched},
    window::Window,
};
use crate::{
    quantile,
    series::{Metric, Point, Sample, SeriesId, Signals, UnixSeconds},
};
use std::collections::{BTreeMap, VecDeque};

/// A series becomes a symptom when this many polls of the window were bad, and stops being one when none was.
pub(super) const BAD_POLLS: u32 = 3;

/// During a planned change, a series that the change disturbs must also have been bad for this long without a break.
pub(super) const TOLERATED_S: f64 = 30.0;

/// After this long, a symptom counts as the new normal.
pub(super) const NEW_NORMAL_S: f64 = 2.0 * 3600.0;

/// The number of normal polls from which the recent level is known, and the number that it is based on at most.
pub(super) const MIN_RECENT_POLLS: usize = 6;
pub(super) const RECENT_POLLS: usize = 12;

/// A drop must exceed this many standard errors, because a ratio of few lookups varies by chance.
pub(super) const SIGNIFICANT_ERRORS: f64 = 4.0;

/// When lookups rise by more than this factor, a new workload is warming up, and the earlier hit ratio says nothing about it.
pub(super) const NEW_WORKLOAD_FACTOR: f64 = 5.0;

/// A hit ratio with more separate dips than this in its last [`DIP_POLLS`] polls is volatile, and becomes a symptom only
/// when the whole window is bad.
pub(super) const MAX_DIPS: u32 = 3;
pub(super) const DIP_POLLS: u32 = 128;

/// A tenant that usually evicts at least this many keys per second is a cache that is always full.
const FULL_CACHE_EVICTIONS: f64 = 1.0;

/// A tenant with fewer reads per second than this is idle.
const IDLE_READS: f64 = 1.0;

/// The detectors' ranges cover between one and two times this many polls.
const GENERATION_POLLS: usize = 60;

/// A series that has not been measured for this long is forgotten, because nodes and tenants come and go.
const FORGET_AFTER_S: f64 = 86_400.0;

/// A series that has just become a symptom.
pub(super) struct Onset {
    pub(super) series: SeriesId,
    pub(super) value: f64,
    pub(super) baseline: f64,
}

struct Symptom {
    since: UnixSeconds,
    baseline: f64,
    diagnosis: Diagnosis,
}

/// The state of one watched series.
struct Watched {
    metric: Metric,
    detector: Detector,
    /// The last samples that were not bad, oldest first.
    recent: VecDeque<Sample>,
    bad: Window,
    /// The start of the current unbroken run of bad polls.
    bad_since: Option<UnixSeconds>,
    /// The polls that were harmful compared with the recent level while the detector was in training.
    suspect: Window,
    /// One bit for each of the last polls, set if the hit ratio had dropped sharply. The lowest bit is the latest poll.
    dips: u128,
    symptom: Option<Symptom>,
    last_measured: UnixSeconds,
}

impl Watched {
    fn new(metric: Metric, at: UnixSeconds) -> Watched {
        Watched {
            metric,
            detector: Detector::new(GENERATION_POLLS),
            recent: VecDeque::new(),
            bad: Window::default(),
            bad_since: None,
            suspect: Window::default(),
            dips: 0,
            symptom: None,
            last_measured: at,
        }
    }

    /// Returns the upper quartile of the recent values, which keeps up with a warm-up and lags behind a decline.
    fn recent_level(&self) -> Option<f64> {
        let values = self.recent.iter().map(|sample| sample.value);
        quantile(values.collect(), 0.75).filter(|_| self.recent.len() >= MIN_RECENT_POLLS)
    }

    fn baseline(&self) -> Option<f64> {
        match &self.symptom {
            Some(symptom) => Some(symptom.baseline),
            // After a warm-up, the detector's smoothed level is still too low.
            None if is_hit_ratio(self.metric) && self.dips & 1 == 1 => self.recent_level(),
            None => self.detector.baseline().or_else(|| self.recent_level()),
        }
    }

    fn usual_lookups(&self) -> f64 {
        quantile(self.recent.iter().map(|sample| sample.weight).collect(), 0.5).unwrap_or(0.0)
    }

    fn is_new_workload(&self, sample: Sample) -> bool {
        is_hit_ratio(self.metric) && sample.weight > NEW_WORKLOAD_FACTOR * self.usual_lookups()
    }

    fn is_sharp_drop(&self, sample: Sample) -> bool {
        if !is_hit_ratio(self.metric) {
            return false;
        }
        let Some(level) = self.recent_level() else { return false };
        let mean = f64::midpoint(level, sample.value);
        let variance = || mean * (1.0 - mean) * (1.0 / sample.weight + 1.0 / self.usual_lookups());
        SHARP_HIT_RATIO_DROP.is_crossed(sample.value, level)
            && level - sample.value > SIGNIFICANT_ERRORS * variance().sqrt()
            && !self.is_new_workload(sample)
    }

    fn is_symptom_of(&self, diagnosis: &Diagnosis) -> bool {
        self.symptom.as_ref().is_some_and(|symptom| symptom.diagnosis == *diagnosis)
    }

    /// Returns true if enough polls of the window were bad to make the series a symptom.
    fn is_confirmed(&self) -> bool {
        let first_polls_of_dips = self.dips & !(self.dips >> 1);
        let is_volatile = first_polls_of_dips.count_ones() > MAX_DIPS;
        if is_volatile { self.bad.is_full() } else { self.bad.count() >= BAD_POLLS }
    }

    /// Ends the symptom, and forgets the values from before it, which would only open another incident.
    fn accept_new_normal(&mut self) {
        self.symptom = None;
        self.bad = Window::default();
        self.recent.clear();
        self.detector.retrain();
    }

    /// Evaluates and learns a sample. The baseline is raised to `min_baseline`. Unless `may_begin`, the sample can only continue
    /// a run of bad polls.
    fn observe(&mut self, at: UnixSeconds, sample: Sample, min_baseline: f64, may_begin: bool) {
        if self.symptom.as_ref().is_some_and(|symptom| at - symptom.since >= NEW_NORMAL_S) {
            self.accept_new_normal();
        }
        let point = Point { at, value: sample.value };
        let is_sharp_drop = self.is_sharp_drop(sample);
        self.dips = (self.dips << 1 | u128::from(is_sharp_drop)) & (u128::MAX >> (u128::BITS - DIP_POLLS));
        let is_harmful = self
            .baseline()
            .is_some_and(|baseline| is_harmful(self.metric, sample.value, baseline.max(min_baseline)));
        let is_continued = self.symptom.is_some() || !self.bad.is_clear() && self.detector.is_trained();
        let is_novel = || self.metric != Metric::TenantHitRatio && self.detector.is_novel(point);
        let is_unusual = || (is_sharp_drop || is_novel()) && !self.detector.recurs_daily(point);
        let is_bad = is_harmful && (is_continued || (may_begin || !self.bad.is_clear()) && is_unusual());

        self.last_measured = at;
        self.push(at, is_bad, is_harmful && !self.detector.is_trained());
        if is_bad {
            self.detector.remember(point);
        } else {
            self.detector.learn(point);
            if self.is_new_workload(sample) {
                self.recent.clear();
            }
            self.recent.push_back(sample);
            if self.recent.len() > RECENT_POLLS {
                self.recent.pop_front();
            }
        }
    }

    fn push(&mut self, at: UnixSeconds, is_bad: bool, is_suspect: bool) {
        self.bad.push(is_bad);
        self.suspect.push(is_suspect);
        self.bad_since = is_bad.then(|| self.bad_since.unwrap_or(at));
        if self.bad.is_clear() {
            self.symptom = None;
        }
    }
}

pub(super) fn is_hit_ratio(metric: Metric) -> bool {
    matches!(metric, Metric::HitRatio | Metric::TenantHitRatio)
}

/// The state of all watched series.
#[derive(Default)]
pub(super) struct Symptoms {
    watched: BTreeMap<SeriesId, Watched>,
    last_poll: UnixSeconds,
}

impl Symptoms {
    /// Evaluates one poll, and returns the series that it makes symptoms. The caller must [`attribute`](Self::attribute) each.
    pub(super) fn observe(
        &mut self,
        at: UnixSeconds,
        signals: &Signals,
        is_change_planned: bool,
    ) -> Vec<Onset> {
        self.last_poll = at;
        // A node is slow only in comparison with the others.
        let response_times = signals.of_metric(Metric::AnswerMs).map(|(_, ms)| ms);
        let fast_nodes_ms = quantile(response_times.collect(), 0.3).unwrap_or(0.0);
        let is_mix_shift = self.is_mix_shift(signals);

        for (series, sample) in signals.iter().filter(|(series, _)| is_watched(series.metric)) {
            let is_paused = self.is_paused(series, sample.value, signals);
            let watched =
                self.watched.entry(series.clone()).or_insert_with(|| Watched::new(series.metric, at));
            // The baseline is kept through a pause, or the usual traffic after it would look like a burst or a lack of memory.
            if is_paused {
                watched.push(at, false, false);
                continue;
            }
            let min_baseline = if series.metric == Metric::AnswerMs { fast_nodes_ms } else { 0.0 };
            watched.observe(at, sample, min_baseline, !(series.metric == Metric::HitRatio && is_mix_shift));
        }
        // If a node did not reply, no totals were measured, and their absence does not mean that they have recovered.
        if signals.get(&Metric::Calls.id()).is_some() {
            let absent = self.watched.iter_mut().filter(|(series, _)| signals.get(series).is_none());
            absent.for_each(|(_, watched)| watched.push(at, false, false));
            self.watched.retain(|_, watched| at - watched.last_measured < FORGET_AFTER_S);
        }

        let onset = |(series, watched): (&SeriesId, &Watched)| {
            let is_tolerated = is_change_planned
                && is_disturbed_by_planned_changes(series.metric)
                && at - watched.bad_since? < TOLERATED_S;
            let is_new = watched.symptom.is_none() && watched.bad.held_in_latest_poll();
            if !is_new || is_tolerated || !watched.is_confirmed() {
                return None;
            }
            Some(Onset { series: series.clone(), value: signals.get(series)?, baseline: watched.baseline()? })
        };
        self.watched.iter().filter_map(onset).collect()
    }

    /// Returns true if the cluster's hit ratio is down mostly because tenants with lower hit ratios have a larger share of the
    /// lookups, as when a new tenant warms up.
    fn is_mix_shift(&self, signals: &Signals) -> bool {
        let mut cluster = None;
        let mut lookups = 0.0;
        let mut lost_hits = 0.0;
        for (series, sample) in signals.iter().filter(|(series, _)| is_hit_ratio(series.metric)) {
            let baseline = self.watched.get(series).and_then(Watched::baseline).unwrap_or(sample.value);
            let lost = (baseline - sample.value) * sample.weight;
            if series.metric == Metric::HitRatio {
                cluster = Some((sample.weight, lost));
            } else {
                lookups += sample.weight;
                lost_hits += lost;
            }
        }
        // Tenants with few lookups have no series. If they add up, nothing can be concluded.
        cluster
            .is_some_and(|(all_lookups, all_lost)| lookups >= 0.9 * all_lookups && lost_hits < 0.5 * all_lost)
    }

    /// Records which incident a symptom belongs to.
    pub(super) fn attribute(&mut self, at: UnixSeconds, onset: &Onset, diagnosis: Diagnosis) {
        if let Some(watched) = self.watched.get_mut(&onset.series) {
            watched.symptom = Some(Symptom { since: at, baseline: onset.baseline, diagnosis });
        }
    }

    /// Restores a symptom of an incident that was open when `predis ops` stopped.
    pub(super) fn resume(
        &mut self,
        since: UnixSeconds,
        series: &SeriesId,
        baseline: f64,
        diagnosis: Diagnosis,
    ) {
        let mut watched = Watched::new(series.metric, since);
        watched.bad.push(true);
        watched.symptom = Some(Symptom { since, baseline, diagnosis });
        self.watched.insert(series.clone(), watched);
    }

    /// Returns the usual value of a series, if that is known.
    pub(super) fn baseline(&self, series: &SeriesId) -> Option<f64> {
        self.watched.get(series)?.baseline()
    }

    /// Returns true for the reads or evictions of a tenant that usually has some, and is idle now.
    fn is_paused(&self, series: &SeriesId, value: f64, signals: &Signals) -> bool {
        match series.metric {
            Metric::TenantReads => value < IDLE_READS && self.baseline(series) >= Some(IDLE_READS),
            Metric::TenantEvictions => {
                let reads = signals.get(&Metric::TenantReads.of(&series.subject)).unwrap_or(0.0);
                value < FULL_CACHE_EVICTIONS && reads < IDLE_READS && self.is_full_cache(&series.subject)
            }
            _ => false,
        }
    }

    /// Returns true if the tenant usually evicts keys.
    pub(super) fn is_full_cache(&self, tenant: &str) -> bool {
        self.baseline(&Metric::TenantEvictions.of(tenant)).is_some_and(|usual| usual >= FULL_CACHE_EVICTIONS)
    }

    /// Returns the series that were bad in at least two polls of the window. With `includes_suspects`, series whose detectors
    /// are still in training count too.
    pub(super) fn anomalous(&self, includes_suspects: bool) -> Vec<&SeriesId> {
        let is_anomalous =
            |watched: &Watched| watched.bad.count() >= 2 || includes_suspects && watched.suspect.count() >= 2;
        self.watched.iter().filter(|(_, watched)| is_anomalous(watched)).map(|(series, _)| series).collect()
    }

    pub(super) fn has_symptom(&self, diagnosis: &Diagnosis) -> bool {
        self.watched.values().any(|watched| watched.is_symptom_of(diagnosis))
    }

    /// Returns true if a symptom of the diagnosis was measured in the latest poll, and was bad.
    pub(super) fn is_acute(&self, diagnosis: &Diagnosis) -> bool {
        self.watched.values().any(|watched| {
            watched.is_symptom_of(diagnosis)
                && watched.last_measured == self.last_poll
                && watched.bad.held_in_latest_poll()
        })
    }
}
