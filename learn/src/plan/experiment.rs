//! The A/B test of one model against its control, from candidate to verdict.

use predis_model::comparison::{Contest, MIN_BLOCKS, Objective, Verdict};
use predis_proto::admin::{ExperimentCriteria, ExperimentReport, ModelOrigin};

use super::progress::{Block, History, MAX_POINTS, compare_origin_times, explain};
use super::snapshot::{Blocks, Snapshot, sum_protected_reads};
use super::{Step, TrainerSettings};
use crate::evidence::{self, Origin};

/// The probability that a verdict is wrong.
pub(super) const ALPHA: f64 = 0.05;

/// The minimum number of reads in a block.
pub(super) const BLOCK_READS: u64 = 200;

/// The minimum number of blocks for which a model manages real keys, because harm to latency or errors takes time to show.
const TRIAL_BLOCKS: u64 = 20;

/// How long a node may take to verify a model.
const VERIFY_TIMEOUT_MS: u64 = 60_000;

/// A model under test.
pub(super) struct Experiment {
    id: String,
    /// The production model that the control started from, or `None` for the built-in model.
    control: Option<String>,
    objective: Objective,
    began_ms: u64,
    /// The last time at which every node that replied had verified the model.
    ready_ms: u64,
    blocks: Blocks<6>,
    contest: Contest,
    /// The number of blocks while it managed real keys.
    trial_blocks: u64,
    /// How many more hits than the control it had in those blocks, and how much more origin time it saved.
    trial_extra_hits: i64,
    trial_extra_saved_us: i64,
    history: History,
    trial_began_at_ms: Option<u64>,
    origin: Option<ModelOrigin>,
}

impl Experiment {
    pub(super) fn new(id: &str, tenant: &str, snapshot: &Snapshot) -> Experiment {
        Experiment {
            id: id.to_owned(),
            control: snapshot.model_in_force(tenant).map(str::to_owned),
            objective: snapshot.objective(tenant),
            began_ms: snapshot.at_ms,
            ready_ms: snapshot.at_ms,
            blocks: Blocks::default(),
            contest: Contest::new(ALPHA),
            trial_blocks: 0,
            trial_extra_hits: 0,
            trial_extra_saved_us: 0,
            history: History::new(MAX_POINTS),
            trial_began_at_ms: None,
            origin: snapshot.model(id).and_then(|model| Origin::of_document(&model.document)).map(Into::into),
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Returns true if the blocks so far no longer count: the objective has changed, or the production model has, in which case
    /// the nodes have restarted both arms.
    pub(super) fn is_outdated(&self, tenant: &str, snapshot: &Snapshot) -> bool {
        self.control.as_deref() != snapshot.model_in_force(tenant)
            || snapshot.have_all_replied() && self.objective != snapshot.objective(tenant)
    }

    /// Returns true if the model has been behind its control since it began to manage real keys.
    fn is_behind_on_real_keys(&self) -> bool {
        if self.objective == Objective::OriginTime {
            self.trial_extra_saved_us < 0
        } else {
            self.trial_extra_hits < 0
        }
    }

    /// Describes the results so far.
    fn results(&self) -> String {
        let totals = self.history.totals();
        match compare_origin_times(&totals).filter(|_| totals.lift.is_some()) {
            Some(times) => format!(
                "{times} over {} reads, better than the control in {} of {} blocks",
                totals.reads, totals.blocks_won, totals.blocks
            ),
            None => self.contest.to_string(),
        }
    }

    /// Adds the reads since the last poll, and returns the step that follows from them.
    pub(super) fn next(
        &mut self,
        settings: &TrainerSettings,
        tenant: &str,
        snapshot: &Snapshot,
        has_real_keys: bool,
        has_drifted: bool,
    ) -> Option<Step> {
        self.compare(tenant, snapshot);
        if !has_real_keys {
            self.trial_blocks = 0;
            self.trial_extra_hits = 0;
            self.trial_extra_saved_us = 0;
        }
        self.trial_began_at_ms = snapshot.model(&self.id).and_then(|model| Some(model.trial?.began_at_ms));
        let id = self.id.clone();
        let reason = self.results();
        let age_ms = snapshot.at_ms - self.began_ms;
        if let Some(node) = snapshot.node_without(&id) {
            let reason = format!("node {node} could not verify the model");
            return (snapshot.at_ms >= self.ready_ms + VERIFY_TIMEOUT_MS)
                .then_some(Step::Reject { id, reason });
        }
        self.ready_ms = snapshot.at_ms;
        let scores = snapshot
            .shadow_reports(tenant)
            .filter(|(_, of)| of.candidate == id)
            .flat_map(|(_, of)| &of.scores);
        let protected = scores.filter(|score| score.name == "candidate").map(|score| score.protected_reads);
        if let Some(reason) = sum_protected_reads(protected).describe_loss() {
            return Some(Step::Reject { id, reason });
        }
        let &TrainerSettings { share, max_duration_ms, .. } = settings;
        match self.contest.verdict(settings.min_gain) {
            Verdict::Better if snapshot.have_all_replied() && !has_real_keys => {
                Some(Step::StartExperiment { id, share, max_duration_ms, reason })
            }
            Verdict::Better
                if snapshot.have_all_replied()
                    && self.trial_blocks >= TRIAL_BLOCKS
                    && !self.is_behind_on_real_keys() =>
            {
                Some(Step::Promote { id, reason })
            }
            Verdict::Worse | Verdict::Alike => Some(Step::Reject { id, reason }),
            // The cluster's leader ends an experiment on real keys when its time is up.
            _ if has_real_keys => None,
            _ if age_ms >= max_duration_ms => Some(Step::Reject {
                id,
                reason: format!("no conclusive result before the timeout: {reason}"),
            }),
            _ if has_drifted && age_ms >= settings.pause_ms => {
                Some(Step::Reject { id, reason: format!("the workload drifted again: {reason}") })
            }
            _ => None,
        }
    }

    /// Returns the state of the test on which [`Experiment::next`] has decided. `updated_at_ms` is left at 0.
    pub(super) fn report(
        &self,
        settings: &TrainerSettings,
        snapshot: &Snapshot,
        promotion_obstacle: Option<&str>,
    ) -> ExperimentReport {
        let &Experiment { trial_blocks, trial_extra_hits, .. } = self;
        ExperimentReport {
            model_id: self.id.clone(),
            updated_at_ms: 0,
            began_at_ms: self.began_ms,
            trial_began_at_ms: self.trial_began_at_ms,
            ended_at_ms: None,
            verdict: evidence::Verdict::from(self.contest.verdict(settings.min_gain)).name().to_owned(),
            explanation: explain(&self.contest, settings.min_gain),
            waiting_for: self.waiting_for(settings, snapshot, promotion_obstacle).unwrap_or_default(),
            criteria: Some(ExperimentCriteria {
                min_gain: settings.min_gain,
                confidence: self.contest.confidence(),
                min_blocks: MIN_BLOCKS,
                min_block_reads: BLOCK_READS,
                min_trial_blocks: TRIAL_BLOCKS,
                max_duration_ms: settings.max_duration_ms,
            }),
            history: self.history.points().to_vec(),
            trial_blocks,
            trial_extra_hits,
            trial_extra_saved_us: self.trial_extra_saved_us,
            origin: self.origin.clone(),
            probation: None,
        }
    }

    /// Says what keeps the trainer from its next step, or `None` if it is taking that step.
    fn waiting_for(
        &self,
        settings: &TrainerSettings,
        snapshot: &Snapshot,
        promotion_obstacle: Option<&str>,
    ) -> Option<String> {
        if let Some(node) = snapshot.node_without(&self.id) {
            return Some(format!("node {node} to verify the model"));
        }
        let blocks = self.history.totals().blocks;
        let &Experiment { trial_blocks, trial_extra_hits, .. } = self;
        let more_blocks = |count: u64| format!("{count} more block{}", if count == 1 { "" } else { "s" });
        match self.contest.verdict(settings.min_gain) {
            Verdict::Worse | Verdict::Alike => None,
            Verdict::Open if blocks < MIN_BLOCKS => {
                Some(format!("{} of reads", more_blocks(MIN_BLOCKS - blocks)))
            }
            Verdict::Open => Some("more reads, which narrow the interval".to_owned()),
            Verdict::Better if !snapshot.have_all_replied() => Some("all nodes to reply".to_owned()),
            Verdict::Better if self.trial_began_at_ms.is_none() => None,
            Verdict::Better if trial_blocks < TRIAL_BLOCKS => Some(format!(
                "{} while the model manages real keys",
                more_blocks(TRIAL_BLOCKS - trial_blocks)
            )),
            Verdict::Better if self.is_behind_on_real_keys() => {
                let deficit = match self.objective {
                    Objective::Hits => format!("{} hits", -trial_extra_hits),
                    Objective::OriginTime => format!("{:.1} ms", -self.trial_extra_saved_us as f64 / 1e3),
                };
                Some(format!(
                    "the model to make up the {deficit} by which it has been behind since it began to manage real keys"
                ))
            }
            Verdict::Better => promotion_obstacle.map(str::to_owned),
        }
    }

    fn compare(&mut self, tenant: &str, snapshot: &Snapshot) {
        let counters = snapshot.shadow_reports(tenant).filter(|(_, of)| of.candidate == self.id).filter_map(
            |(node, of)| {
                let score = |name: &str| of.scores.iter().find(|score| score.name == name);
                let (control, candidate) = score("control").zip(score("candidate"))?;
                let counters = [
                    candidate.requests,
                    control.hits,
                    candidate.hits,
                    candidate.cost_us,
                    control.saved_us,
                    candidate.saved_us,
                ];
                Some((node, counters))
            },
        );
        if let Some(counters) = self.blocks.add(counters, BLOCK_READS) {
            let block = Block::new(snapshot.at_ms, self.objective, counters);
            block.add_to(&mut self.contest);
            self.history.add(block, Some(&self.contest));
            self.trial_blocks += 1;
            self.trial_extra_hits += block.extra_hits();
            self.trial_extra_saved_us += block.extra_saved_us();
        }
    }
}
