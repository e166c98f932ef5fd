//! Symptoms become incidents, one for each cause. An anomaly is one only if it is harmful, large, lasts, and is not daily.

use crate::{
    causes::{Cause, Reason, probable},
    detector::Detector,
    history::History,
    quantile, short,
    signals::{Signals, parts},
    snapshot::Snapshot,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A symptom begins when so many of the last eight looks had it, and ends when none did.
const LOOKS: u32 = 3;

/// The detectors remember so many looks; and after so many seconds an anomaly, escalated by then, is the new normal.
const MEMORY: usize = 60;
const NEW_NORMAL: f64 = 2.0 * 3600.0;

/// So many incidents that have ended are kept.
const KEPT: usize = 200;

/// Whether a value of a kind of series is bad against its usual one; `None` for a kind that is not watched.
fn is_harmful(kind: &str, value: f64, usual: f64) -> Option<bool> {
    let rose = |factor: f64, least: f64| value > factor * usual + least;
    Some(match kind {
        "calls" => usual >= 100.0 && value < 0.3 * usual,
        "keys" => usual >= 1000.0 && value < 0.7 * usual,
        "hit_ratio" => value < usual - 0.1,
        "tenant_reads" => usual >= 10.0 && rose(3.0, 200.0),
        "hottest_key_share" => rose(1.5, 0.15),
        "latency_us" => rose(5.0, 40.0),
        "answer_ms" => rose(4.0, 30.0),
        "connections" => rose(2.0, 100.0),
        "tenant_evictions" => rose(4.0, 20.0),
        "errors" | "oom_errors" | "auth_failures" | "quota_refusals" => rose(4.0, 5.0),
        _ => return None,
    })
}

/// Something that is or was wrong.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Incident {
    pub(crate) cause: Cause,
    pub(crate) subject: String,
    pub(crate) began: f64,
    pub(crate) ended: Option<f64>,
    /// The series that it was found in, each with its usual value.
    pub(crate) series: BTreeMap<String, f64>,
    /// What was seen and done, with when.
    pub(crate) story: Vec<(f64, String)>,
    pub(crate) escalated: Option<f64>,
    /// How much of the story others were told.
    pub(crate) told: usize,
}

struct Watched {
    detector: Detector,
    /// A bit for each of the last looks: whether it was bad.
    looks: u8,
    /// Since when it is a symptom, and of what.
    symptom: Option<(f64, Reason)>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Incidents {
    pub(crate) all: VecDeque<Incident>,
    #[serde(skip)]
    watched: BTreeMap<String, Watched>,
    #[serde(skip)]
    facts: BTreeMap<Reason, u8>,
}

impl Incidents {
    pub(crate) fn open(&mut self) -> impl Iterator<Item = &mut Incident> {
        self.all.iter_mut().filter(|one| one.ended.is_none())
    }

    fn of(&mut self, (cause, subject): Reason, at: f64) -> &mut Incident {
        let index = self
            .all
            .iter()
            .position(|one| one.ended.is_none() && (one.cause, &one.subject) == (cause, &subject));
        if index.is_none() {
            self.all.push_front(Incident {
                cause,
                subject,
                began: at,
                ended: None,
                series: BTreeMap::new(),
                story: Vec::new(),
                escalated: None,
                told: 0,
            });
        }
        &mut self.all[index.unwrap_or(0)]
    }

    /// Takes one look.
    pub(crate) fn look(
        &mut self,
        at: f64,
        facts: Vec<(Reason, String)>,
        signals: &Signals,
        (now, history): (&Snapshot, &History),
    ) {
        self.facts.values_mut().for_each(|looks| *looks <<= 1);
        for (reason, words) in facts {
            let looks = self.facts.entry(reason.clone()).or_default();
            *looks |= 1;
            // An election looks like these for a moment.
            if reason.0 > Cause::NoMajority || looks.count_ones() > LOOKS {
                let one = self.of(reason, at);
                if one.story.is_empty() || one.cause == Cause::DataLost {
                    one.story.push((at, words));
                }
            }
        }
        self.facts.retain(|_, looks| *looks > 0);
        self.watched.retain(|series, _| signals.contains_key(series) || history.0.contains_key(series));
        self.judge(at, signals);
        let odd: Vec<String> = self
            .watched
            .iter()
            .filter(|(_, one)| one.looks.count_ones() >= 2)
            .map(|(series, _)| series.clone())
            .collect();
        let odd: Vec<&str> = odd.iter().map(String::as_str).collect();
        let fresh: Vec<Reason> = self
            .all
            .iter()
            .filter(|one| at - one.ended.unwrap_or(one.began) < 30.0)
            .map(|one| (one.cause, one.subject.clone()))
            .collect();
        for series in &odd {
            let Some(one) = self
                .watched
                .get_mut(*series)
                .filter(|one| one.symptom.is_none() && one.looks.count_ones() >= LOOKS)
            else {
                continue;
            };
            let (reason, usual) =
                (probable(series, &odd, &fresh, now, history), one.detector.usual().unwrap_or_default());
            one.symptom = Some((at, reason.clone()));
            let incident = self.of(reason, at);
            if let (None, Some(value)) =
                (incident.series.insert((*series).to_owned(), usual), signals.get(*series))
            {
                incident
                    .story
                    .push((at, format!("{series} is {} (baseline {})", short(*value), short(usual))));
            }
        }
        self.end(at, signals);
    }

    /// Ends the incidents that have no fact and no symptom any more.
    fn end(&mut self, at: f64, signals: &Signals) {
        let symptoms = self.watched.values().filter_map(|one| Some(&one.symptom.as_ref()?.1));
        let lasting: BTreeSet<Reason> = symptoms.chain(self.facts.keys()).cloned().collect();
        // Nothing is known to be over while the cluster is not heard, or the detectors are still learning.
        let is_warm = |series: &String| {
            self.watched.get(series).is_none_or(|one| one.detector.usual().is_some())
                && signals.contains_key("calls")
        };
        for one in self.all.iter_mut().filter(|one| one.ended.is_none() && !signals.is_empty()) {
            if !lasting.contains(&(one.cause, one.subject.clone())) && one.series.keys().all(is_warm) {
                let stays = one.series.iter().any(|(series, usual)| {
                    signals.get(series).and_then(|value| is_harmful(parts(series).0, *value, *usual))
                        == Some(true)
                });
                one.ended = Some(at);
                one.story.push((
                    at,
                    if stays { "closed: the anomaly persists and is now the baseline" } else { "resolved" }
                        .to_owned(),
                ));
            }
        }
        let mut ended = 0;
        self.all.retain(|one| one.ended.inspect(|_| ended += 1).is_none() || ended <= KEPT);
    }

    /// Whether an incident showed at the last look, and is not merely waiting to be called over.
    pub(crate) fn is_acute(&self, incident: &Incident) -> bool {
        let looks = incident.series.keys().filter_map(|series| Some(self.watched.get(series)?.looks));
        looks
            .chain(self.facts.get(&(incident.cause, incident.subject.clone())).copied())
            .any(|looks| looks & 1 == 1)
    }

    fn judge(&mut self, at: f64, signals: &Signals) {
        self.watched.values_mut().for_each(|one| one.looks <<= 1);
        let answers = signals.iter().filter(|(series, _)| parts(series).0 == "answer_ms").map(|(_, ms)| *ms);
        let others_ms = quantile(answers.collect(), 0.3).unwrap_or_default();
        for (series, &value) in
            signals.iter().filter(|(series, _)| is_harmful(parts(series).0, 0.0, 0.0).is_some())
        {
            let one = self.watched.entry(series.clone()).or_insert_with(|| Watched {
                detector: Detector::new(MEMORY),
                looks: 0,
                symptom: None,
            });
            // A node is slow only beside the others.
            let (kind, detector) = (parts(series).0, &mut one.detector);
            let usual =
                detector.usual().map(|usual| if kind == "answer_ms" { usual.max(others_ms) } else { usual });
            let is_bad = usual.and_then(|usual| is_harmful(kind, value, usual)) == Some(true)
                && (one.looks > 0 || detector.is_novel(at, value) && !detector.is_daily(at, value))
                && one.symptom.as_ref().is_none_or(|(since, _)| at - since < NEW_NORMAL);
            one.looks |= u8::from(is_bad);
            if is_bad { detector.note(at, value) } else { detector.learn(at, value) }
        }
        self.watched.values_mut().filter(|one| one.looks == 0).for_each(|one| one.symptom = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    /// Days of looks every 5 s: a daily wave of 4 to 1, noise with a heavy tail, and a burst at the times given.
    fn incidents(seed: u64, days: u64, bursts: impl Fn(u64) -> bool) -> Vec<Incident> {
        let (mut incidents, mut rng, nothing) =
            (Incidents::default(), SplitMix64::new(seed), (&Snapshot::default(), &History::default()));
        for at in (0..days * 86_400).step_by(5) {
            let mut noise = |tail: f64| ((1 + rng.below(1 << 20)) as f64 / f64::from(1 << 20)).powf(-tail);
            let calls = (5e3 + 3e3 * (at as f64 / 86_400.0 * std::f64::consts::TAU).sin())
                * noise(0.1)
                * if bursts(at) { 10.0 } else { 1.0 };
            let signals = [
                ("calls", calls),
                ("tenant_reads/shop", calls),
                ("hit_ratio", 0.9 / noise(0.01)),
                ("latency_us", 20.0 * noise(0.4)),
                ("errors", noise(0.4) - 1.0),
                ("connections", 200.0 * noise(0.05)),
            ];
            incidents.look(
                at as f64,
                Vec::new(),
                &signals.map(|(name, value)| (name.to_owned(), value)).into(),
                nothing,
            );
        }
        incidents.all.into()
    }

    #[test]
    fn a_quiet_day_has_one_false_alarm_at_most() {
        let alarms: Vec<usize> = (0..5).map(|seed| incidents(seed, 1, |_| false).len()).collect();
        println!("false alarms in each of five days: {alarms:?}");
        assert!(alarms.iter().all(|count| *count <= 1));
    }

    #[test]
    fn a_burst_names_its_tenant_and_ends_and_a_nightly_one_ceases_to_be_news() {
        let found = incidents(1, 4, |at| (7_500..7_800).contains(&(at % 86_400)));
        let bursts: Vec<_> = found
            .iter()
            .filter(|one| one.cause == Cause::TenantBurst)
            .map(|one| (&*one.subject, one.began, one.ended.is_some()))
            .collect();
        assert_eq!(bursts, [("shop", 93_910.0, true), ("shop", 7_510.0, true)]);
    }
}
