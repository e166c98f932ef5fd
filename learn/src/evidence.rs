//! The evidence of an experiment, in the form that `predis ctl experiments` and the console both show.
//!
//! The intervals and the verdict are copied from the trainer's report. They are never calculated again, so they cannot
//! disagree with the decision.

use predis_model::{Document, comparison};
use predis_proto::admin::{
    self, ExperimentPoint, ExperimentReport, ModelOrigin, ModelStatus, ProbationReport, SearchReport,
};
use serde::{Deserialize, Serialize};

/// The result of the sequential test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// There is no result yet.
    Open,
    /// The model is ahead of the control by at least the minimum gain.
    Better,
    /// The model is behind the control.
    Worse,
    /// The model's lift is less than the minimum gain.
    Alike,
    /// A newer release reported a result that this one does not know.
    Unknown,
}

impl Verdict {
    /// Returns the name that the admin API and JSON use.
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Open => "open",
            Verdict::Better => "better",
            Verdict::Worse => "worse",
            Verdict::Alike => "alike",
            Verdict::Unknown => "unknown",
        }
    }

    fn from_name(name: &str) -> Verdict {
        let known = [Verdict::Open, Verdict::Better, Verdict::Worse, Verdict::Alike];
        known.into_iter().find(|verdict| verdict.name() == name).unwrap_or(Verdict::Unknown)
    }
}

impl From<comparison::Verdict> for Verdict {
    fn from(verdict: comparison::Verdict) -> Verdict {
        match verdict {
            comparison::Verdict::Open => Verdict::Open,
            comparison::Verdict::Better => Verdict::Better,
            comparison::Verdict::Worse => Verdict::Worse,
            comparison::Verdict::Alike => Verdict::Alike,
        }
    }
}

/// The bounds of a confidence sequence at one time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Interval {
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
}

impl From<admin::ConfidenceInterval> for Interval {
    fn from(interval: admin::ConfidenceInterval) -> Interval {
        Interval { low: interval.low, high: interval.high }
    }
}

/// One side of an experiment: a shadow cache with the model, or one without it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Arm {
    /// The sampled reads that hit.
    pub hits: u64,
    /// Their share of all sampled reads, or `None` before the first block.
    pub hit_ratio: Option<f64>,
    /// The mean origin time of a read in milliseconds, if the experiment compares that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_ms: Option<f64>,
}

/// The state of an experiment at one time. Counts are totals since the test began.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// The time, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The sampled reads. Both arms see all of them.
    pub reads: u64,
    /// The blocks into which the reads were grouped.
    pub blocks: u64,
    /// The blocks in which the treatment was ahead of the control.
    pub blocks_won: u64,
    /// The blocks in which it was behind.
    pub blocks_lost: u64,
    /// The arm without the model.
    pub control: Arm,
    /// The arm with the model.
    pub treatment: Arm,
    /// The treatment's origin time relative to the control's, such as -0.2 for a fifth less, if the experiment compares that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_time_change: Option<f64>,
    /// The treatment's hit ratio minus the control's, or `None` before the first block. If the experiment compares origin time,
    /// each read counts as its miss cost.
    pub lift: Option<f64>,
    /// The bounds of the lift, or `None` before [`Criteria::min_blocks`].
    pub lift_interval: Option<Interval>,
    /// The share of blocks won minus the share of blocks lost, or `None` before the first block.
    pub win_margin: Option<f64>,
    /// The bounds of the win margin, or `None` before [`Criteria::min_blocks`].
    pub win_margin_interval: Option<Interval>,
}

/// Returns the origin time of which the lift of a point is a share.
pub(crate) fn origin_time_scale_us(point: &ExperimentPoint) -> u64 {
    let reads = comparison::Reads { count: point.reads, cost_us: point.cost_us };
    let control_hits = comparison::Reads { count: point.control_hits, cost_us: point.control_saved_us };
    reads.scale(control_hits, comparison::Objective::OriginTime)
}

impl From<&ExperimentPoint> for Figures {
    fn from(point: &ExperimentPoint) -> Figures {
        let share = |part: f64, whole: u64| (whole > 0).then(|| part / whole as f64);
        let has_costs = point.cost_us > 0;
        let spent_us = |saved_us: u64| point.cost_us.saturating_sub(saved_us);
        let arm = |hits: u64, saved_us: u64| Arm {
            hits,
            hit_ratio: share(hits as f64, point.reads),
            origin_ms: share(spent_us(saved_us) as f64 / 1e3, point.reads).filter(|_| has_costs),
        };
        let extra_saved_us = point.treatment_saved_us as f64 - point.control_saved_us as f64;
        let extra_hits = point.treatment_hits as f64 - point.control_hits as f64;
        let lift = if has_costs {
            share(extra_saved_us, origin_time_scale_us(point))
        } else {
            share(extra_hits, point.reads)
        };
        let extra_wins = point.blocks_won as f64 - point.blocks_lost as f64;
        Figures {
            at_ms: point.at_ms,
            reads: point.reads,
            blocks: point.blocks,
            blocks_won: point.blocks_won,
            blocks_lost: point.blocks_lost,
            control: arm(point.control_hits, point.control_saved_us),
            treatment: arm(point.treatment_hits, point.treatment_saved_us),
            origin_time_change: share(-extra_saved_us, spent_us(point.control_saved_us)),
            lift: point.lift.map(|lift| lift.mean).or(lift),
            lift_interval: point.lift.map(Interval::from),
            win_margin: point.win_margin.map(|margin| margin.mean).or(share(extra_wins, point.blocks)),
            win_margin_interval: point.win_margin.map(Interval::from),
        }
    }
}

/// What the trainer requires for a decision.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Criteria {
    /// The lift that a model must reach, as a difference of hit ratios.
    pub min_gain: f64,
    /// The probability that one interval contains its true value at all times.
    pub confidence: f64,
    /// The number of blocks before the first interval.
    pub min_blocks: u64,
    /// The minimum number of reads in a block.
    pub min_block_reads: u64,
    /// The number of blocks for which a model must manage real keys before it is promoted.
    pub min_trial_blocks: u64,
    /// How long a model may take to prove itself, in shadow caches and again on real keys.
    pub max_duration_ms: u64,
}

/// How a promoted model (the treatment) has done against the model that it replaced (the control).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Probation {
    /// True until the probation has ended.
    pub is_running: bool,
    /// When it ends or ended, in milliseconds since the Unix epoch.
    pub ends_at_ms: u64,
    /// The totals since the promotion, or since the trainer took over. They have no intervals.
    pub total: Figures,
    /// The latest blocks, over which the model has been behind by at least [`Probation::min_loss`], if there are any.
    pub losing_streak: Option<Figures>,
    /// The smallest loss that leads to a rollback, as a difference of hit ratios.
    pub min_loss: f64,
    /// The totals over time, oldest first.
    #[serde(default)]
    pub history: Vec<Figures>,
}

impl From<&ProbationReport> for Probation {
    fn from(report: &ProbationReport) -> Probation {
        Probation {
            is_running: report.is_running,
            ends_at_ms: report.ends_at_ms,
            total: Figures::from(&report.total.unwrap_or_default()),
            losing_streak: report.losing_streak.as_ref().map(Figures::from),
            min_loss: report.min_loss,
            history: report.history.iter().map(Figures::from).collect(),
        }
    }
}

/// What the trainer has found out about one model. Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Evidence {
    /// When the trainer began the test.
    pub began_at_ms: u64,
    /// When the model began to manage real keys, if it did.
    pub trial_began_at_ms: Option<u64>,
    /// When the model was promoted or rejected.
    pub ended_at_ms: Option<u64>,
    /// When the trainer last changed its report.
    pub updated_at_ms: u64,
    /// The result of the test.
    pub verdict: Verdict,
    /// What the result rests on.
    pub explanation: String,
    /// What the trainer needs before its next step.
    pub waiting_for: Option<String>,
    /// What the trainer requires for a decision.
    pub criteria: Criteria,
    /// The present figures, or those of the decision.
    pub latest: Figures,
    /// The blocks that were compared while the model managed real keys.
    pub trial_blocks: u64,
    /// How many more hits than the control the model had in those blocks.
    pub trial_extra_hits: i64,
    /// How much more origin time than the control it saved in them, in milliseconds. It is 0 if the experiment compares hits.
    #[serde(default)]
    pub trial_extra_saved_ms: f64,
    /// The figures over time, oldest first. The last are [`Evidence::latest`].
    pub history: Vec<Figures>,
    /// How the model has done since its promotion, if a trainer has watched that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probation: Option<Probation>,
}

impl Evidence {
    /// Corrects [`Evidence::waiting_for`] and [`Probation::is_running`], which are stale if the trainer has stopped since its
    /// last report.
    #[must_use]
    pub fn given(mut self, status: ModelStatus, has_trainer: bool) -> Evidence {
        if let Some(probation) = &mut self.probation {
            probation.is_running &= has_trainer && status == ModelStatus::Production;
        }
        if !is_under_test(status) {
            self.waiting_for = None;
        } else if !has_trainer {
            self.waiting_for = Some("a trainer, because none is running".to_owned());
        }
        self
    }
}

/// Returns true if a model with this status awaits a verdict.
pub fn is_under_test(status: ModelStatus) -> bool {
    matches!(status, ModelStatus::Candidate | ModelStatus::Trial)
}

impl From<&ExperimentReport> for Evidence {
    fn from(report: &ExperimentReport) -> Evidence {
        let criteria = report.criteria.unwrap_or_default();
        let start = ExperimentPoint { at_ms: report.began_at_ms, ..ExperimentPoint::default() };
        Evidence {
            began_at_ms: report.began_at_ms,
            trial_began_at_ms: report.trial_began_at_ms,
            ended_at_ms: report.ended_at_ms,
            updated_at_ms: report.updated_at_ms,
            verdict: Verdict::from_name(&report.verdict),
            explanation: report.explanation.clone(),
            waiting_for: Some(report.waiting_for.clone()).filter(|text| !text.is_empty()),
            criteria: Criteria {
                min_gain: criteria.min_gain,
                confidence: criteria.confidence,
                min_blocks: criteria.min_blocks,
                min_block_reads: criteria.min_block_reads,
                min_trial_blocks: criteria.min_trial_blocks,
                max_duration_ms: criteria.max_duration_ms,
            },
            latest: Figures::from(report.history.last().unwrap_or(&start)),
            trial_blocks: report.trial_blocks,
            trial_extra_hits: report.trial_extra_hits,
            trial_extra_saved_ms: report.trial_extra_saved_us as f64 / 1e3,
            history: report.history.iter().map(Figures::from).collect(),
            probation: report.probation.as_ref().map(Probation::from),
        }
    }
}

/// The result of the trainer's search for a model.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Search {
    /// The tenant's name.
    pub tenant: String,
    /// When the search ended, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The id of the model that was submitted, or `None` if no better model was found.
    pub model: Option<String>,
    /// How the best trained candidate compared with the control, or why nothing could be compared.
    pub summary: String,
    /// What was compared, best first.
    pub rows: Vec<SearchRow>,
}

/// The result of a candidate, of the control or of a conventional policy in a search.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SearchRow {
    /// The name that is shown to users.
    pub name: String,
    /// The share of the replayed reads that hit.
    pub hit_ratio: f64,
    /// The mean origin time of a read in milliseconds, if the search compared that.
    pub origin_ms: Option<f64>,
    /// Whether this is the best trained candidate.
    pub is_winner: bool,
}

impl From<SearchReport> for Search {
    fn from(SearchReport { tenant, at_ms, model_id, summary, rows }: SearchReport) -> Search {
        let row = |admin::SearchRow { name, hit_ratio, origin_ms, is_winner }| SearchRow {
            name,
            hit_ratio,
            origin_ms,
            is_winner,
        };
        let model = Some(model_id).filter(|id| !id.is_empty());
        Search { tenant, at_ms, model, summary, rows: rows.into_iter().map(row).collect() }
    }
}

/// What a model was trained on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The id of the model that it was made to replace.
    pub parent: Option<String>,
    /// The traffic or trace that it was trained on.
    pub source: String,
    /// The number of reuse intervals that it was trained on.
    pub intervals: u64,
    /// The public key that signed it.
    pub signer: String,
}

impl Origin {
    /// Reads the origin from a model's document. Returns `None` if the cluster has deleted the document.
    pub fn of_document(document: &str) -> Option<Origin> {
        let Document { draft, signer, .. } = Document::read(document).ok()?;
        Some(Origin { parent: draft.parent, source: draft.source, intervals: draft.intervals, signer })
    }

    /// Returns the origin that the trainer copied into its report while the document existed.
    pub fn of_report(report: &ExperimentReport) -> Option<Origin> {
        let ModelOrigin { parent, source, intervals, signer } = report.origin.clone()?;
        Some(Origin { parent: Some(parent).filter(|id| !id.is_empty()), source, intervals, signer })
    }
}

impl From<Origin> for ModelOrigin {
    fn from(Origin { parent, source, intervals, signer }: Origin) -> ModelOrigin {
        ModelOrigin { parent: parent.unwrap_or_default(), source, intervals, signer }
    }
}
