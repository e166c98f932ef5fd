//! One model beside its control, from candidate to verdict. Does not know other models.

use predis_model::comparison::{Contest, MIN_BLOCKS, Verdict};
use predis_proto::admin::{ExperimentCriteria, ExperimentReport, ModelOrigin};

use super::look::{Blocks, Look};
use super::progress::{History, explain};
use super::{Step, Terms};
use crate::evidence::{self, Origin};

/// How often a verdict may be wrong.
const ALPHA: f64 = 0.05;

/// The fewest reads in a block.
const BLOCK: u64 = 200;

/// A trial lasts for so many blocks at least: harm takes some to show.
const TRIAL_BLOCKS: u64 = 20;

/// How long a node may take to verify a model.
const READY_MS: u64 = 60_000;

/// A model that is being judged.
pub(super) struct Experiment {
    id: String,
    began_ms: u64,
    /// When no node was last known to lack it.
    ready_ms: u64,
    blocks: Blocks,
    contest: Contest,
    /// How many blocks were compared during its trial, and by how many hits it was ahead in them.
    trial: (u64, i64),
    history: History,
    trial_began_at_ms: Option<u64>,
    origin: Option<ModelOrigin>,
}

impl Experiment {
    pub(super) fn new(id: &str, look: &Look) -> Experiment {
        Experiment {
            id: id.to_owned(),
            began_ms: look.at_ms,
            ready_ms: look.at_ms,
            blocks: Blocks::default(),
            contest: Contest::new(ALPHA),
            trial: (0, 0),
            history: History::new(),
            trial_began_at_ms: None,
            origin: look.model(id).and_then(|model| Origin::of_document(&model.document)).map(Into::into),
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// What follows from one more look at a tenant.
    pub(super) fn next(
        &mut self,
        terms: &Terms,
        (tenant, look): (&str, &Look),
        is_tried: bool,
        has_drifted: bool,
    ) -> Option<Step> {
        self.compare(tenant, look);
        if !is_tried {
            self.trial = (0, 0);
        }
        self.trial_began_at_ms = look.model(&self.id).and_then(|model| Some(model.trial?.began_at_ms));
        let (id, reason, age_ms) = (self.id.clone(), self.contest.to_string(), look.at_ms - self.began_ms);
        if let Some(node) = look.unready(&id) {
            let reason = format!("node {node} could not verify the model");
            return (look.at_ms >= self.ready_ms + READY_MS).then_some(Step::Refuse { id, reason });
        }
        self.ready_ms = look.at_ms;
        let &Terms { share, longest_ms, .. } = terms;
        match self.contest.verdict(terms.least_gain) {
            Verdict::Better if look.is_whole() && !is_tried => {
                Some(Step::Try { id, share, longest_ms, reason })
            }
            Verdict::Better if look.is_whole() && self.trial.0 >= TRIAL_BLOCKS && self.trial.1 >= 0 => {
                Some(Step::Promote { id, reason })
            }
            Verdict::Worse | Verdict::Alike => Some(Step::Refuse { id, reason }),
            // The cluster itself ends a trial in time.
            _ if is_tried => None,
            _ if age_ms >= longest_ms => Some(Step::Refuse {
                id,
                reason: format!("no conclusive result before the timeout: {reason}"),
            }),
            _ if has_drifted && age_ms >= terms.pause_ms => {
                Some(Step::Refuse { id, reason: format!("the workload drifted again: {reason}") })
            }
            _ => None,
        }
    }

    /// Returns the state of the test on which [`Experiment::next`] has decided. `updated_at_ms` is left at 0.
    pub(super) fn report(&self, terms: &Terms, look: &Look, is_health_in_doubt: bool) -> ExperimentReport {
        let (trial_blocks, trial_extra_hits) = self.trial;
        ExperimentReport {
            model_id: self.id.clone(),
            updated_at_ms: 0,
            began_at_ms: self.began_ms,
            trial_began_at_ms: self.trial_began_at_ms,
            ended_at_ms: None,
            verdict: evidence::Verdict::from(self.contest.verdict(terms.least_gain)).name().to_owned(),
            explanation: explain(&self.contest, terms.least_gain),
            waiting_for: self.waiting_for(terms, look, is_health_in_doubt).unwrap_or_default(),
            criteria: Some(ExperimentCriteria {
                min_gain: terms.least_gain,
                confidence: self.contest.confidence(),
                min_blocks: MIN_BLOCKS,
                min_block_reads: BLOCK,
                min_trial_blocks: TRIAL_BLOCKS,
                max_duration_ms: terms.longest_ms,
            }),
            history: self.history.points().to_vec(),
            trial_blocks,
            trial_extra_hits,
            origin: self.origin.clone(),
            probation: None,
        }
    }

    /// Says what keeps the trainer from its next step, or `None` if it is taking that step.
    fn waiting_for(&self, terms: &Terms, look: &Look, is_health_in_doubt: bool) -> Option<String> {
        if let Some(node) = look.unready(&self.id) {
            return Some(format!("node {node} to verify the model"));
        }
        let blocks = self.history.points().last().map_or(0, |point| point.blocks);
        let (trial_blocks, trial_extra_hits) = self.trial;
        let more_blocks = |count: u64| format!("{count} more block{}", if count == 1 { "" } else { "s" });
        match self.contest.verdict(terms.least_gain) {
            Verdict::Worse | Verdict::Alike => None,
            Verdict::Open if blocks < MIN_BLOCKS => {
                Some(format!("{} of reads", more_blocks(MIN_BLOCKS - blocks)))
            }
            Verdict::Open => Some("more reads, which narrow the interval".to_owned()),
            Verdict::Better if !look.is_whole() => Some("all nodes to reply".to_owned()),
            Verdict::Better if self.trial_began_at_ms.is_none() => None,
            Verdict::Better if trial_blocks < TRIAL_BLOCKS => Some(format!(
                "{} while the model manages real keys",
                more_blocks(TRIAL_BLOCKS - trial_blocks)
            )),
            Verdict::Better if trial_extra_hits < 0 => Some(format!(
                "the model to make up the {} hits by which it has been behind since it began to manage real keys",
                -trial_extra_hits
            )),
            Verdict::Better => {
                is_health_in_doubt.then(|| "latency and errors to return to normal".to_owned())
            }
        }
    }

    fn compare(&mut self, tenant: &str, look: &Look) {
        let counters =
            look.judgements(tenant).filter(|(_, of)| of.candidate == self.id).filter_map(|(node, of)| {
                let score = |name: &str| of.scores.iter().find(|score| score.name == name);
                let (control, candidate) = score("control").zip(score("candidate"))?;
                Some((node, [candidate.requests, control.hits, candidate.hits]))
            });
        if let Some([reads, control, candidate]) = self.blocks.add(counters, BLOCK) {
            self.contest.add(reads, control, candidate);
            self.history.add(look.at_ms, [reads, control, candidate], &self.contest);
            self.trial = (self.trial.0 + 1, self.trial.1 + candidate as i64 - control as i64);
        }
    }
}
