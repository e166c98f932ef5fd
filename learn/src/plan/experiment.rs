//! One model beside its control, from candidate to verdict. Does not know other models.

use predis_model::comparison::{Contest, Verdict};

use super::look::{Blocks, Look};
use super::{Step, Terms};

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
}

impl Experiment {
    pub(super) fn new(id: &str, at_ms: u64) -> Experiment {
        let (blocks, contest) = (Blocks::default(), Contest::new(ALPHA));
        Experiment { id: id.to_owned(), began_ms: at_ms, ready_ms: at_ms, blocks, contest, trial: (0, 0) }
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

    fn compare(&mut self, tenant: &str, look: &Look) {
        let counters =
            look.judgements(tenant).filter(|(_, of)| of.candidate == self.id).filter_map(|(node, of)| {
                let score = |name: &str| of.scores.iter().find(|score| score.name == name);
                let (control, candidate) = score("control").zip(score("candidate"))?;
                Some((node, [candidate.requests, control.hits, candidate.hits]))
            });
        if let Some([reads, control, candidate]) = self.blocks.add(counters, BLOCK) {
            self.contest.add(reads, control, candidate);
            self.trial = (self.trial.0 + 1, self.trial.1 + candidate as i64 - control as i64);
        }
    }
}
