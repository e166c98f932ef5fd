//! A trainer for simulated nodes, with the default settings of `predis trainer`.
//!
//! It shares the sample, the search and the statistical test with the real trainer. Time is counted in requests, as if
//! 1000 arrived each second. It does not model latency, errors or rollbacks.

use std::collections::BTreeMap;
use std::sync::Arc;

use predis_model::comparison::{Contest, Objective, Reads, Verdict};
use predis_model::sample::Summary;
use predis_model::search::{EarlierModel, Kind, Readiness, Recording, Search, Wait, Window};
use predis_model::shadows::{ShadowKind, Shadows};
use predis_policy::Model;
use serde::Serialize;

use crate::cache::Cache;

/// The trainer polls every 2 seconds, and builds a candidate at most every 3 minutes.
const POLL_REQUESTS: u64 = 2_000;
const PAUSE_REQUESTS: u64 = 180_000;

const ALPHA: f64 = 0.05;
const MIN_GAIN: f64 = 0.001;
const MIN_BLOCK_READS: u64 = 200;
const MIN_TRIAL_BLOCKS: u64 = 20;

/// The number of keys out of 10,000 that a model manages during its experiment.
const TRIAL_SHARE: u16 = 1_000;

const MAX_EARLIER_MODELS: usize = 8;

/// How the test of a candidate has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum TestResult {
    /// The trace ended first.
    Open,
    Promoted,
    Rejected,
    /// The candidate was not better in the search, so it was not tested.
    #[serde(rename = "not_better")]
    NotBetter,
}

impl TestResult {
    pub(super) fn name(self) -> &'static str {
        match self {
            TestResult::Open => "open",
            TestResult::Promoted => "promoted",
            TestResult::Rejected => "rejected",
            TestResult::NotBetter => "not better",
        }
    }
}

/// One search and the test of its winner.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Retraining {
    /// The number of requests before the search.
    pub(super) after_requests: u64,
    /// The winner's name.
    pub(super) candidate: String,
    pub(super) kind: Kind,
    /// The winner's hit ratio minus the control's in the search.
    pub(super) replay_gain: f64,
    /// The same difference in the shadow caches afterwards, weighted by the objective, once there are enough blocks.
    pub(super) lift: Option<f64>,
    pub(super) result: TestResult,
    pub(super) objective: Objective,
}

/// The totals of the candidate's and the control's shadow caches on all nodes.
#[derive(Clone, Copy, Default)]
struct Totals {
    reads: Reads,
    control_hits: Reads,
    candidate_hits: Reads,
}

/// The part of a test in which the model manages real keys.
#[derive(Default)]
struct Trial {
    blocks: u64,
    /// By how much the model has been ahead in them, under the objective.
    lead: i64,
}

struct Test {
    model: Arc<Model>,
    objective: Objective,
    contest: Contest,
    /// The totals at the end of the previous block.
    counted: Totals,
    trial: Option<Trial>,
}

/// The simulated trainer.
#[derive(Default)]
pub(super) struct Trainer {
    requests: u64,
    drifts: u64,
    /// It exists from a drift until the next search.
    wait: Option<Wait>,
    not_before_requests: u64,
    test: Option<Test>,
    /// The earlier candidates, newest first.
    earlier: Vec<EarlierModel>,
    pub(super) retrainings: Vec<Retraining>,
}

fn shadows(nodes: &[Cache]) -> impl Iterator<Item = &Shadows> {
    nodes.iter().filter_map(|node| Some(&node.shadows()?.shadows))
}

impl Trainer {
    /// Counts a request that `nodes` have served, and acts if a poll is due.
    pub(super) fn after_request(&mut self, nodes: &mut [Cache]) {
        self.requests += 1;
        if !self.requests.is_multiple_of(POLL_REQUESTS) {
            return;
        }
        let drifts = shadows(nodes).map(|shadows| shadows.drift().1).sum();
        let has_drifted = std::mem::replace(&mut self.drifts, drifts) < drifts;
        if has_drifted {
            self.wait.get_or_insert_default();
        }
        let is_pause_over = self.requests >= self.not_before_requests;
        if let Some((test, retraining)) = self.test.as_mut().zip(self.retrainings.last_mut()) {
            retraining.result = test.advance(nodes, has_drifted && is_pause_over);
            retraining.lift = test.contest.lift().map(|lift| lift.mean);
            if retraining.result != TestResult::Open {
                test.end(nodes, retraining.result == TestResult::Promoted);
                self.test = None;
            }
        } else if is_pause_over {
            self.retrain(nodes);
        }
    }

    /// Searches for a candidate and starts its test, if the nodes have sampled enough since a drift.
    fn retrain(&mut self, nodes: &mut [Cache]) {
        let Some(wait) = &mut self.wait else { return };
        let summaries: BTreeMap<u64, Summary> =
            (0..).zip(shadows(nodes).map(|node| node.sample().summary())).collect();
        let Readiness::Ready(windows) = wait.poll(&summaries) else { return };
        let recording = |Window { node, accesses }| {
            Some(Recording {
                sample: shadows(nodes).nth(node as usize)?.sample().to_sample()?,
                window: accesses,
            })
        };
        let recordings = windows.into_iter().filter_map(recording).collect();
        let weighs_costs = shadows(nodes).any(|node| node.objective() == Objective::OriginTime);
        let objective = if weighs_costs { Objective::OriginTime } else { Objective::Hits };
        let search = Search {
            recordings,
            earlier: self.earlier.clone(),
            history: None,
            accepts_settings: true,
            objective,
            min_gain: MIN_GAIN,
        };
        let Some(outcome) = search.run() else { return };

        self.wait = None;
        self.not_before_requests = self.requests + PAUSE_REQUESTS;
        let winner = outcome.ranking.winner();
        self.retrainings.push(Retraining {
            after_requests: self.requests,
            candidate: winner.name.clone(),
            kind: winner.kind,
            replay_gain: winner.gain,
            lift: None,
            result: if outcome.ranking.is_better { TestResult::Open } else { TestResult::NotBetter },
            objective,
        });
        if !outcome.ranking.is_better {
            return;
        }

        let model = Arc::new(outcome.model);
        let id = format!("of {}", self.requests);
        self.earlier.insert(0, EarlierModel { id, model: model.clone(), intervals: outcome.intervals });
        self.earlier.truncate(MAX_EARLIER_MODELS);
        nodes
            .iter_mut()
            .filter_map(Cache::shadows_mut)
            .for_each(|shadows| shadows.set_candidate(Some(&model)));
        self.test = Some(Test {
            model,
            objective,
            contest: Contest::new(ALPHA),
            counted: Totals::default(),
            trial: None,
        });
    }
}

impl Test {
    /// Adds a block and decides. `is_outdated` says that the workload has drifted again and a new candidate may be built.
    fn advance(&mut self, nodes: &[Cache], is_outdated: bool) -> TestResult {
        self.add_block(nodes);
        match (self.contest.verdict(MIN_GAIN), &self.trial) {
            (Verdict::Better, None) => {
                nodes
                    .iter()
                    .for_each(|node| node.pool().begin_experiment(self.model.clone(), TRIAL_SHARE, 0));
                self.trial = Some(Trial::default());
                TestResult::Open
            }
            (Verdict::Better, Some(trial)) if trial.blocks >= MIN_TRIAL_BLOCKS && trial.lead >= 0 => {
                TestResult::Promoted
            }
            (Verdict::Worse | Verdict::Alike, _) => TestResult::Rejected,
            (Verdict::Open, None) if is_outdated => TestResult::Rejected,
            _ => TestResult::Open,
        }
    }

    fn add_block(&mut self, nodes: &[Cache]) {
        let scores = |kind| shadows(nodes).flat_map(Shadows::scores).filter(move |score| score.kind == kind);
        let hits =
            |kind| scores(kind).map(|score| Reads { count: score.hits, cost_us: score.saved_us }).sum();
        let totals = Totals {
            reads: scores(ShadowKind::Candidate)
                .map(|score| Reads { count: score.requests, cost_us: score.cost_us })
                .sum(),
            control_hits: hits(ShadowKind::Control),
            candidate_hits: hits(ShadowKind::Candidate),
        };
        if totals.reads.count - self.counted.reads.count < MIN_BLOCK_READS {
            return;
        }
        let before = std::mem::replace(&mut self.counted, totals);
        let increase = |now: Reads, before: Reads| now.weight(self.objective) - before.weight(self.objective);
        let control_hits = increase(totals.control_hits, before.control_hits);
        let candidate_hits = increase(totals.candidate_hits, before.candidate_hits);
        self.contest.add(increase(totals.reads, before.reads), control_hits, candidate_hits);
        if let Some(trial) = &mut self.trial {
            trial.blocks += 1;
            trial.lead += candidate_hits as i64 - control_hits as i64;
        }
    }

    fn end(&self, nodes: &mut [Cache], is_promoted: bool) {
        for node in nodes {
            if node.pool().split().is_some() {
                node.pool().end_experiment(is_promoted);
            } else if is_promoted {
                // The guard has replaced the pool during the experiment.
                node.pool().reset_to_model(self.model.clone(), false);
            }
            let Some(shadows) = node.shadows_mut() else { continue };
            if is_promoted {
                shadows.promote_candidate();
                shadows.rebase_sample();
            } else {
                shadows.set_candidate(None);
            }
        }
    }
}
