//! Replays the nodes' traffic samples against several candidate models, and picks the best one.
//!
//! ```text
//!                                  drift
//!   a node's sample:  | warm-up      | training           | scoring              |
//!   control           starts from the node's snapshot ----+----------------------> hit ratio
//!   each candidate                                        '-- copy of the control's cache, with the model --> hit ratio
//! ```
//! This is what happens to a model in an experiment: it takes over a full cache and goes on learning. No candidate has seen
//! the reads on which it is scored. Once the winner is known, it is trained again on the scored part as well.
//!
//! The first round compares tables with the default settings, and the second tries the best of them with other settings.
//! The same samples always give the same result.

mod ranking;
mod replay;
#[cfg(test)]
mod tests;
mod window;

use std::sync::Arc;

use predis_policy::{Model, PolicyKind, Settings};

use crate::sample::Sample;
pub use ranking::{Kind, Ranking, Row};
use replay::{Replay, Statistics};
pub use window::{Readiness, Wait, Window};

/// The minimum number of reads on which candidates are scored.
const MIN_SCORED_READS: u64 = 1_000;

/// The built-in model's part in a table of fresh counts. It supplies the ages that are longer than the sample.
const BUILT_IN_PART: f32 = 0.1;

/// The settings of the second round: a light table that the node soon overrules, a heavy one, and a short memory.
const OTHER_SETTINGS: [Settings; 4] = [
    Settings { weight: 500, ..Settings::DEFAULT },
    Settings { weight: 50_000, ..Settings::DEFAULT },
    Settings { fade_percent: 40, ..Settings::DEFAULT },
    Settings { weight: 500, fade_percent: 40, is_frozen: false },
];

/// The lead in hit ratio that other settings need over the defaults, because they outlast the traffic that chose them.
const SETTINGS_MARGIN: f64 = 0.001;

/// The lead that a frozen table needs, because it cannot adapt. The guard asks the same of a fallback policy.
const FROZEN_MARGIN: f64 = 0.003;

/// A node's sample, and the part of it that shows the present workload.
#[derive(Clone, Debug)]
pub struct Recording {
    /// The sample.
    pub sample: Sample,
    /// The number of accesses at its end that are used for training and scoring. Those before only warm the cache up.
    pub window: u64,
}

/// A model that the tenant has had before.
#[derive(Clone, Debug)]
pub struct EarlierModel {
    /// The model's id.
    pub id: String,
    /// The model.
    pub model: Arc<Model>,
    /// The number of reuse intervals that it was trained on.
    pub intervals: u64,
}

/// The input of a search.
#[derive(Clone, Debug)]
pub struct Search {
    /// One recording for each node.
    pub recordings: Vec<Recording>,
    /// The tenant's earlier models.
    pub earlier: Vec<EarlierModel>,
    /// Whether the cluster accepts models whose settings are not the defaults.
    pub accepts_settings: bool,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The model to submit. It is the best candidate, even if the control did better.
    pub model: Model,
    /// The number of reuse intervals that the model was trained on.
    pub intervals: u64,
    /// All that was compared.
    pub ranking: Ranking,
}

/// A model and its hits in the scored parts.
struct Candidate {
    kind: Kind,
    /// The id of the earlier model that the table comes from.
    earlier_id: Option<String>,
    table: Statistics,
    hits: u64,
}

impl Candidate {
    fn scored(kind: Kind, table: Statistics, replays: &[Replay<'_>]) -> Candidate {
        let model = Arc::new(table.model.clone());
        let hits = replays.iter().map(|replay| replay.hits_with(&model)).sum();
        Candidate { kind, earlier_id: None, table, hits }
    }

    /// Returns its hits, less the margin by which it must lead.
    fn merit(&self, reads: u64) -> f64 {
        let margin = match self.table.model.settings() {
            Settings::DEFAULT => 0.0,
            Settings { is_frozen: true, .. } => FROZEN_MARGIN,
            _ => SETTINGS_MARGIN,
        };
        self.hits as f64 - margin * reads as f64
    }
}

/// Returns the position of the best candidate; of equally good ones, the first.
fn best(candidates: &[Candidate], reads: u64) -> Option<usize> {
    (0..candidates.len())
        .rev()
        .max_by(|a, b| candidates[*a].merit(reads).total_cmp(&candidates[*b].merit(reads)))
}

/// Merges the nodes' statistics, each weighted by its number of intervals.
fn merge<'a>(nodes: impl Iterator<Item = &'a Statistics> + Clone) -> Option<Statistics> {
    let model = Model::mean(nodes.clone().map(|node| (&node.model, node.intervals as f32)))?;
    Some(Statistics { model, intervals: nodes.map(|node| node.intervals).sum() })
}

/// Merges what was counted in the nodes' samples, and fills the gaps from the built-in model.
fn fresh_counts<'a>(nodes: impl Iterator<Item = &'a Statistics> + Clone) -> Option<Statistics> {
    let Statistics { model, intervals } = merge(nodes)?;
    let built_in = Model::start();
    let model = Model::mean([(&model, 1.0 - BUILT_IN_PART), (&*built_in, BUILT_IN_PART)].into_iter())?;
    Some(Statistics { model, intervals })
}

impl Search {
    /// Runs the search, which takes up to several seconds. Returns `None` if the samples contain too few reads.
    pub fn run(&self) -> Option<Outcome> {
        let replays: Vec<Replay<'_>> = self.recordings.iter().map(Replay::prepare).collect();
        let reads = replays.iter().map(|replay| replay.reads).sum();
        if reads < MIN_SCORED_READS {
            return None;
        }
        let candidates = self.compare(&replays, reads);
        let winner = best(&candidates, reads)?;

        let Candidate { kind, table, .. } = &candidates[winner];
        let retrained = match kind {
            Kind::FreshCounts => {
                fresh_counts(replays.iter().filter_map(|replay| replay.fresh.at_end.as_ref()))
            }
            Kind::CurrentCounts => merge(replays.iter().filter_map(|replay| replay.current.at_end.as_ref())),
            _ => None,
        };
        let Statistics { model, intervals } = retrained.as_ref().unwrap_or(table);
        Some(Outcome {
            model: model.with_settings(table.model.settings()),
            intervals: *intervals,
            ranking: rank(&candidates, winner, &replays, reads),
        })
    }

    /// Scores all candidates.
    fn compare(&self, replays: &[Replay<'_>], reads: u64) -> Vec<Candidate> {
        let untrained = |model: Model| Statistics { model, intervals: 0 };
        let tables = [
            (
                Kind::FreshCounts,
                fresh_counts(replays.iter().filter_map(|replay| replay.fresh.at_split.as_ref())),
            ),
            (
                Kind::CurrentCounts,
                merge(replays.iter().filter_map(|replay| replay.current.at_split.as_ref())),
            ),
            (Kind::BuiltIn, Some(untrained(Model::start().as_ref().clone()))),
        ];
        let mut candidates: Vec<Candidate> = tables
            .into_iter()
            .filter_map(|(kind, table)| Some(Candidate::scored(kind, table?, replays)))
            .collect();
        for EarlierModel { id, model, intervals } in &self.earlier {
            let table = Statistics { model: model.with_settings(Settings::DEFAULT), intervals: *intervals };
            candidates.push(Candidate {
                earlier_id: Some(id.clone()),
                ..Candidate::scored(Kind::Earlier, table, replays)
            });
        }
        let Some(best) = best(&candidates, reads).filter(|_| self.accepts_settings) else {
            return candidates;
        };

        for settings in OTHER_SETTINGS {
            let Candidate { kind, earlier_id, table, .. } = &candidates[best];
            let table = Statistics { model: table.model.with_settings(settings), intervals: table.intervals };
            let variant =
                Candidate { earlier_id: earlier_id.clone(), ..Candidate::scored(*kind, table, replays) };
            candidates.push(variant);
        }
        // Only these two tables are ever frozen. A learned table can be arbitrarily bad for the next workload.
        candidates.push(Candidate::scored(Kind::Lru, untrained(Model::lru()), replays));
        candidates.push(Candidate::scored(Kind::Lfu, untrained(Model::lfu()), replays));
        candidates
    }
}

/// Ranks the candidates together with the control and with S3-FIFO, which cannot be expressed as a model.
fn rank(candidates: &[Candidate], winner: usize, replays: &[Replay<'_>], reads: u64) -> Ranking {
    let control_hits: u64 = replays.iter().map(|replay| replay.control_hits).sum();
    let row = |kind: Kind, earlier_id: Option<&str>, settings: Settings, hits: u64| Row {
        name: kind.describe(earlier_id, settings),
        kind,
        hit_ratio: hits as f64 / reads as f64,
        gain: (hits as f64 - control_hits as f64) / reads as f64,
        is_winner: false,
    };
    let mut rows = vec![row(Kind::Control, None, Settings::DEFAULT, control_hits)];
    rows.extend(candidates.iter().enumerate().map(|(position, candidate)| Row {
        is_winner: position == winner,
        ..row(
            candidate.kind,
            candidate.earlier_id.as_deref(),
            candidate.table.model.settings(),
            candidate.hits,
        )
    }));
    let s3fifo_hits = replays.iter().map(|replay| replay.hits_of_policy(PolicyKind::S3fifo)).sum();
    rows.push(row(Kind::S3fifo, None, Settings::DEFAULT, s3fifo_hits));
    rows.sort_by(|a, b| b.hit_ratio.total_cmp(&a.hit_ratio));
    Ranking { nodes: replays.len(), reads, rows }
}
