//! Decides when the nodes have sampled enough of the present workload for a search, and which samples to use.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::sample::Summary;

/// The maximum number of samples in a search. Keys are spread by hash, so further nodes would only repeat them.
const MAX_NODES: usize = 4;

/// The least traffic that a search needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Minimum {
    /// The accesses in all windows together.
    accesses: u64,
    /// The accesses for each entry of the replayed caches.
    accesses_per_entry: u64,
}

impl Minimum {
    /// Returns the accesses that caches with this many entries need.
    fn accesses_for(self, entries: u64) -> u64 {
        self.accesses.max(entries.saturating_mul(self.accesses_per_entry))
    }
}

/// With less, the contents of the replayed caches hardly turn over, and small gains do not show.
const THOROUGH: Minimum = Minimum { accesses: 40_000, accesses_per_entry: 8 };

/// Enough to find a large gain, such as that of weighing miss costs. A search only proposes a model, so a short one cannot
/// weaken the experiment that decides on it.
const EARLY: Minimum = Minimum { accesses: 12_000, accesses_per_entry: 2 };

/// The lead over the control that a candidate needs on less than [`THOROUGH`] traffic. Chance alone produces smaller ones, and such
/// a candidate would occupy the experiment for minutes.
const EARLY_MIN_GAIN: f64 = 0.01;

/// Drift is detected no earlier than this many accesses after the workload has changed.
const DETECTION_LAG: u64 = 3_000;

/// The end of a node's sample that shows the present workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The id of the node.
    pub node: u64,
    /// The number of accesses.
    pub accesses: u64,
}

/// Whether a search can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// No node has a sample, because no cache has been full.
    NoSample,
    /// The nodes have sampled too little since the workload changed.
    Collecting,
    /// These windows are long enough.
    Ready(Vec<Window>),
}

/// The wait for enough traffic, from the moment at which a tenant is due for retraining.
#[derive(Debug)]
pub struct Wait {
    minimum: Minimum,
    /// Each node's [`Summary::total_accesses`] when it was first polled.
    first_totals: BTreeMap<u64, u64>,
}

impl Default for Wait {
    fn default() -> Wait {
        Wait { minimum: THOROUGH, first_totals: BTreeMap::new() }
    }
}

impl Wait {
    /// Returns a shorter wait, for a tenant's first model.
    pub fn early() -> Wait {
        Wait { minimum: EARLY, ..Wait::default() }
    }

    /// Evaluates the latest summaries, by node.
    pub fn poll(&mut self, summaries: &BTreeMap<u64, Summary>) -> Readiness {
        if summaries.values().all(|summary| summary.total_accesses == 0) {
            return Readiness::NoSample;
        }
        // A drift that one node has detected has happened on the others too.
        let since_drift = summaries.values().filter_map(|summary| summary.accesses_since_drift).min();
        let minimum = self.minimum;
        let mut windows = Vec::new();
        for (&node, summary) in summaries {
            let first_total = self.first_totals.entry(node).or_insert(summary.total_accesses);
            // A node that has restarted counts from zero again.
            *first_total = summary.total_accesses.min(*first_total);
            // Further drifts do not prolong the wait, or a bursty workload would never be retrained.
            let waited = summary.total_accesses - *first_total;
            let recent =
                since_drift.map_or(u64::MAX, |since| since.max(waited).saturating_add(DETECTION_LAG));
            let mut accesses = recent.min(summary.accesses);
            if minimum == EARLY {
                // Finding that costs differ counts as drift, but the traffic since the cache became full has those costs too.
                let since_full = summary.total_accesses.saturating_add(DETECTION_LAG).min(summary.accesses);
                accesses = accesses.max(since_full.min(EARLY.accesses_for(summary.entries)));
            }
            // A node that gets little traffic is left out, so that it does not hold up the others.
            if accesses > 0 && accesses >= summary.entries.saturating_mul(minimum.accesses_per_entry / 2) {
                windows.push(Window { node, accesses });
            }
        }
        windows.sort_by_key(|window| Reverse(window.accesses));
        windows.truncate(MAX_NODES);
        if reaches(&windows, summaries, minimum) { Readiness::Ready(windows) } else { Readiness::Collecting }
    }
}

fn reaches(windows: &[Window], summaries: &BTreeMap<u64, Summary>, minimum: Minimum) -> bool {
    let accesses: u64 = windows.iter().map(|window| window.accesses).sum();
    let entries = windows.iter().map(|window| summaries[&window.node].entries).sum();
    accesses >= minimum.accesses_for(entries)
}

/// Returns the lead that makes a candidate better on these windows. It exceeds the trainer's `min_gain` if they are short.
pub fn min_gain_on(windows: &[Window], summaries: &BTreeMap<u64, Summary>, min_gain: f64) -> f64 {
    if reaches(windows, summaries, THOROUGH) { min_gain } else { min_gain.max(EARLY_MIN_GAIN) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(total_accesses: u64, accesses_since_drift: Option<u64>) -> Summary {
        Summary { accesses: total_accesses.min(60_000), total_accesses, accesses_since_drift, entries: 1_000 }
    }

    fn poll(wait: &mut Wait, summaries: &[Summary]) -> Readiness {
        wait.poll(&(1..).zip(summaries.iter().copied()).collect())
    }

    fn ready(accesses: &[u64]) -> Readiness {
        Readiness::Ready((1..).zip(accesses).map(|(node, &accesses)| Window { node, accesses }).collect())
    }

    #[test]
    fn without_drift_the_whole_samples_of_at_most_four_nodes_are_used() {
        assert_eq!(poll(&mut Wait::default(), &[Summary::default(); 3]), Readiness::NoSample);
        assert_eq!(poll(&mut Wait::default(), &[summary(9_000, None); 3]), Readiness::Collecting);
        assert_eq!(poll(&mut Wait::default(), &[summary(90_000, None); 6]), ready(&[60_000; 4]));
    }

    #[test]
    fn after_a_drift_on_one_node_only_the_new_traffic_counts() {
        let after = |accesses| [summary(90_000 + accesses, Some(accesses)), summary(90_000 + accesses, None)];
        let mut wait = Wait::default();
        assert_eq!(poll(&mut wait, &after(0)), Readiness::Collecting);
        assert_eq!(poll(&mut wait, &after(16_000)), Readiness::Collecting);
        assert_eq!(poll(&mut wait, &after(17_000)), ready(&[20_000, 20_000]));
        assert_eq!(
            poll(&mut Wait::default(), &after(17_000)),
            ready(&[20_000, 20_000]),
            "a late trainer need not wait"
        );
    }

    #[test]
    fn a_first_model_needs_less_traffic_and_still_uses_all_that_there_is() {
        let since_full = |accesses| [Summary { accesses: 30_000, ..summary(accesses, Some(accesses)) }];
        assert_eq!(poll(&mut Wait::early(), &since_full(8_000)), Readiness::Collecting);
        assert_eq!(poll(&mut Wait::early(), &since_full(9_000)), ready(&[12_000]));
        assert_eq!(poll(&mut Wait::early(), &since_full(25_000)), ready(&[28_000]));
        assert_eq!(poll(&mut Wait::default(), &since_full(25_000)), Readiness::Collecting);
    }

    #[test]
    fn a_drift_does_not_restart_the_wait_for_a_first_model() {
        assert_eq!(poll(&mut Wait::early(), &[summary(20_000, Some(0))]), ready(&[12_000]));
    }

    #[test]
    fn a_short_window_must_show_a_large_gain() {
        let summaries = [(1, summary(50_000, None))].into();
        let min_gain = |accesses| min_gain_on(&[Window { node: 1, accesses }], &summaries, 0.001);
        assert_eq!([min_gain(39_999), min_gain(40_000)], [0.01, 0.001]);
    }

    #[test]
    fn a_workload_that_keeps_drifting_is_retrained_all_the_same() {
        let mut wait = Wait::default();
        assert_eq!(poll(&mut wait, &[summary(90_000, Some(0))]), Readiness::Collecting);
        assert_eq!(poll(&mut wait, &[summary(127_000, Some(10))]), ready(&[40_000]));
    }

    #[test]
    fn a_large_cache_needs_more_traffic_and_an_idle_node_does_not_hold_it_up() {
        let large = |accesses| Summary {
            accesses,
            total_accesses: accesses,
            accesses_since_drift: None,
            entries: 8_000,
        };
        assert_eq!(poll(&mut Wait::default(), &[large(63_000), large(100)]), Readiness::Collecting);
        assert_eq!(poll(&mut Wait::default(), &[large(64_000), large(100)]), ready(&[64_000]));
    }
}
