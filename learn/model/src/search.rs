//! Replays the nodes' traffic samples against several candidate models, and picks the best one that was trained.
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
//! The first round compares tables. If miss costs differ, the second tries the best table with several cost exponents, and
//! origin time takes the place of the hit ratio. The last tries other settings. The same samples always give the same result.

mod history;
mod ranking;
mod replay;
#[cfg(test)]
mod tests;
mod window;

use std::sync::Arc;

use predis_policy::{Model, PolicyKind, Settings};

use crate::comparison::{Objective, Reads};
use crate::sample::{Access, Sample};
pub use history::{History, HistoryRequest, HistorySource};
pub use ranking::{Kind, Ranking, Row};
use replay::{Replay, Statistics};
pub use window::{Readiness, Wait, Window, min_gain_on};

/// The minimum number of reads on which candidates are scored.
const MIN_SCORED_READS: u64 = 1_000;

/// The built-in model's part in a table of fresh counts. It supplies the ages that are longer than the sample.
const BUILT_IN_PART: f32 = 0.1;

/// The part that the access logs have in a table that combines them with the fresh counts.
const HISTORICAL_PART: f32 = 0.2;

/// The cost exponents that are tried, in percent.
const COST_EXPONENTS: [u8; 4] = [0, 50, 75, 100];

/// The settings of the last round: a light table that the node soon overrules, a heavy one, and a short memory.
const OTHER_SETTINGS: [Settings; 4] = [
    Settings { weight: 500, ..Settings::DEFAULT },
    Settings { weight: 50_000, ..Settings::DEFAULT },
    Settings { fade_percent: 40, ..Settings::DEFAULT },
    Settings { weight: 500, fade_percent: 40, ..Settings::DEFAULT },
];

/// The lead in hit ratio that other settings need over the defaults, because they outlast the traffic that chose them.
const SETTINGS_MARGIN: f64 = 0.001;

/// A node's sample, and the part of it that shows the present workload.
#[derive(Clone, Debug)]
pub struct Recording {
    /// The sample.
    pub sample: Sample,
    /// The number of accesses at its end that are used for training and scoring. Those before only warm the cache up.
    pub window: u64,
}

impl Recording {
    /// Returns the accesses that warm the cache up, those that train the candidates, and those that are held out.
    fn parts(&self) -> (&[Access], &[Access], &[Access]) {
        let accesses = &self.sample.accesses;
        let window = self.window.min(accesses.len() as u64) as usize;
        let (earlier, held_out) = accesses.split_at(accesses.len() - window / 2);
        let (warm_up, training) = earlier.split_at(accesses.len() - window);
        (warm_up, training, held_out)
    }

    /// A node samples the keys whose hashes are below a limit. The highest hash in the sample estimates that limit.
    fn end_hash(&self) -> u64 {
        self.sample.accesses.iter().map(|access| access.hash).max().unwrap_or(u64::MAX).saturating_add(1)
    }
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
    /// What the access logs show of the traffic before the held-out parts of the recordings.
    pub history: Option<History>,
    /// Whether the cluster accepts models whose settings are not the defaults.
    pub accepts_settings: bool,
    /// What the candidates are compared by. [`Objective::OriginTime`] requires a cluster that accepts cost exponents.
    pub objective: Objective,
    /// The lead over the control that makes a candidate better, as a difference of (weighted) hit ratios.
    pub min_gain: f64,
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The best trained candidate. [`Ranking::is_better`] says whether it is worth an experiment.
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
    hits: Reads,
}

/// Scores candidates on the samples of all nodes.
struct Scorer<'a> {
    replays: &'a [Replay<'a>],
    reads: Reads,
    objective: Objective,
}

impl Scorer<'_> {
    fn score(&self, kind: Kind, earlier_id: Option<String>, table: Statistics) -> Candidate {
        let model = Arc::new(table.model.clone());
        let hits = self.replays.iter().map(|replay| replay.hits_with(&model)).sum();
        Candidate { kind, earlier_id, table, hits }
    }

    /// Scores a candidate's table with other settings.
    fn score_variant(&self, candidate: &Candidate, settings: Settings) -> Candidate {
        let table = Statistics { model: candidate.table.model.with_settings(settings), ..candidate.table };
        self.score(candidate.kind, candidate.earlier_id.clone(), table)
    }

    fn control_hits(&self) -> Reads {
        self.replays.iter().map(|replay| replay.control_hits).sum()
    }

    /// Returns the share of the reads that `hits` are, weighted by the objective.
    fn ratio(&self, hits: Reads) -> f64 {
        hits.weight(self.objective) as f64
            / self.reads.scale(self.control_hits(), self.objective).max(1) as f64
    }

    /// Returns a candidate's weighted hit ratio, less the margin by which it must lead.
    fn merit(&self, candidate: &Candidate) -> f64 {
        let settings = Settings { cost_exponent_percent: 0, ..candidate.table.model.settings() };
        self.ratio(candidate.hits) - if settings == Settings::DEFAULT { 0.0 } else { SETTINGS_MARGIN }
    }

    /// Returns the position of the best candidate that was trained; of equally good ones, the first.
    fn best(&self, candidates: &[Candidate]) -> Option<usize> {
        let trained = (0..candidates.len()).rev().filter(|index| candidates[*index].table.intervals > 0);
        trained.max_by(|a, b| self.merit(&candidates[*a]).total_cmp(&self.merit(&candidates[*b])))
    }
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
    /// Runs the search, which takes up to several seconds. Returns `None` if the samples have too few reads to train a model
    /// and to score it.
    pub fn run(&self) -> Option<Outcome> {
        self.run_paced(&|| {})
    }

    /// Like [`Search::run`], but calls `pause` after every few hundred accesses, so that the caller can let other work run.
    pub fn run_paced(&self, pause: &dyn Fn()) -> Option<Outcome> {
        let replays: Vec<Replay<'_>> = self
            .recordings
            .iter()
            .map(|recording| Replay::prepare(recording, self.objective, pause))
            .collect();
        let reads: Reads = replays.iter().map(|replay| replay.reads).sum();
        if reads.count < MIN_SCORED_READS {
            return None;
        }
        let objective = if reads.cost_us == 0 { Objective::Hits } else { self.objective };
        let scorer = Scorer { replays: &replays, reads, objective };
        let candidates = self.compare(&scorer)?;
        let winner = scorer.best(&candidates)?;

        let Candidate { kind, table, .. } = &candidates[winner];
        let fresh = || fresh_counts(replays.iter().filter_map(|replay| replay.fresh.at_end.as_ref()));
        let retrained = match kind {
            Kind::WithHistory => self.with_history(fresh().as_ref()),
            Kind::FreshCounts => fresh(),
            Kind::CurrentCounts => merge(replays.iter().filter_map(|replay| replay.current.at_end.as_ref())),
            _ => None,
        };
        let Statistics { model, intervals } = retrained.as_ref().unwrap_or(table);
        Some(Outcome {
            model: model.with_settings(table.model.settings()),
            intervals: *intervals,
            ranking: self.rank(&candidates, winner, &scorer),
        })
    }

    /// Combines the fresh counts with the table from the access logs, if there are both.
    fn with_history(&self, fresh: Option<&Statistics>) -> Option<Statistics> {
        let (fresh, history) = fresh.zip(self.history.as_ref())?;
        let parts = [(&fresh.model, 1.0 - HISTORICAL_PART), (&history.model, HISTORICAL_PART)];
        Some(Statistics {
            model: Model::mean(parts.into_iter())?,
            intervals: fresh.intervals + history.intervals,
        })
    }

    /// Scores all candidates. Returns `None` if no table could be trained.
    fn compare(&self, scorer: &Scorer<'_>) -> Option<Vec<Candidate>> {
        let replays = scorer.replays;
        let weighs_costs = scorer.objective == Objective::OriginTime;
        // The tables compete with the exponent that is in production, so that they can be told from the control.
        let snapshots = self.recordings.iter().filter_map(|recording| recording.sample.snapshot.as_ref());
        let in_production = snapshots.map(|model| model.settings().cost_exponent_percent).max();
        let first_exponent = in_production.filter(|_| weighs_costs).unwrap_or(0);
        let first_settings = Settings { cost_exponent_percent: first_exponent, ..Settings::DEFAULT };
        let first_round = |kind, earlier_id, model: &Model, intervals| {
            scorer.score(
                kind,
                earlier_id,
                Statistics { model: model.with_settings(first_settings), intervals },
            )
        };

        let fresh = fresh_counts(replays.iter().filter_map(|replay| replay.fresh.at_split.as_ref()));
        let current = merge(replays.iter().filter_map(|replay| replay.current.at_split.as_ref()));
        let mut candidates = Vec::new();
        // The fresh counts also compete alone, because the logs may show a workload that has ended.
        let with_history = self.with_history(fresh.as_ref());
        for (kind, table) in
            [(Kind::WithHistory, with_history), (Kind::FreshCounts, fresh), (Kind::CurrentCounts, current)]
        {
            candidates.extend(table.map(|table| first_round(kind, None, &table.model, table.intervals)));
        }
        candidates.push(first_round(Kind::BuiltIn, None, &Model::start(), 0));
        for EarlierModel { id, model, intervals } in &self.earlier {
            candidates.push(first_round(Kind::Earlier, Some(id.clone()), model, *intervals));
        }
        let best = scorer.best(&candidates)?;
        if !self.accepts_settings {
            return Some(candidates);
        }

        for cost_exponent_percent in COST_EXPONENTS {
            if weighs_costs && cost_exponent_percent != first_exponent {
                let settings = Settings { cost_exponent_percent, ..Settings::DEFAULT };
                candidates.push(scorer.score_variant(&candidates[best], settings));
            }
        }
        let best = scorer.best(&candidates)?;
        let cost_exponent_percent = candidates[best].table.model.settings().cost_exponent_percent;
        for settings in OTHER_SETTINGS {
            let settings = Settings { cost_exponent_percent, ..settings };
            candidates.push(scorer.score_variant(&candidates[best], settings));
        }
        Some(candidates)
    }

    /// Ranks the candidates together with the control and the conventional policies.
    fn rank(&self, candidates: &[Candidate], winner: usize, scorer: &Scorer<'_>) -> Ranking {
        let &Scorer { replays, reads, objective } = scorer;
        let control_hits = scorer.control_hits();
        let row = |kind: Kind, earlier_id: Option<&str>, settings: Settings, hits: Reads| Row {
            name: kind.describe(earlier_id, settings),
            kind,
            hit_ratio: hits.count as f64 / reads.count as f64,
            gain: (hits.count as f64 - control_hits.count as f64) / reads.count as f64,
            origin_ms: (objective == Objective::OriginTime)
                .then(|| reads.cost_us.saturating_sub(hits.cost_us) as f64 / reads.count as f64 / 1e3),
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
        let policies =
            [(Kind::Lru, PolicyKind::Lru), (Kind::Lfu, PolicyKind::Lfu), (Kind::S3fifo, PolicyKind::S3fifo)];
        rows.extend(policies.map(|(kind, policy)| {
            row(
                kind,
                None,
                Settings::DEFAULT,
                replays.iter().map(|replay| replay.hits_of_policy(policy)).sum(),
            )
        }));
        let loss = |row: &Row| row.origin_ms.unwrap_or(-row.hit_ratio);
        rows.sort_by(|a, b| loss(a).total_cmp(&loss(b)));
        let is_better = scorer.merit(&candidates[winner]) - scorer.ratio(control_hits) >= self.min_gain;
        Ranking { nodes: replays.len(), reads: reads.count, rows, objective, is_better }
    }
}
