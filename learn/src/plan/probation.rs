//! The probation of a promoted model: decides whether it must be rolled back because it loses hits, origin time or protected keys.
//!
//! The nodes keep simulating the replaced model, on the same reads as the promoted one. Harm may begin at any time, so the
//! test covers only the current *losing streak*: it restarts whenever the model's mean loss since its start falls below
//! [`MIN_LOSS`], as a CUSUM chart does. A rollback needs a significant streak and a net loss over the recent blocks (ADR 50).

use std::collections::{BTreeSet, VecDeque};

use predis_model::comparison::{Contest, Objective, Verdict};
use predis_proto::admin::{ExperimentPoint, Judgement, ProbationReport, ProbationScore};

use super::experiment::{ALPHA, BLOCK_READS};
use super::progress::{Block, History, MAX_PROBATION_POINTS, compare_origin_times, with_intervals};
use super::snapshot::{Blocks, Snapshot, sum_protected_reads};
use crate::evidence::origin_time_scale_us;

/// The smallest loss of hit ratio, weighted by the objective, that is worth a rollback, which discards what the nodes have learned.
const MIN_LOSS: f64 = 0.005;

/// How many times the square root of its reads a streak must have lost in typical hits. The square root is the largest standard
/// deviation that independent reads can have. The confidence intervals alone raise too many false alarms, because every
/// restart of a streak gives them another chance.
const MIN_LOSS_DEVIATIONS: f64 = 2.0;

/// The number of blocks over which a model must have a net loss. A short setback of a good model is therefore tolerated.
const RECENT_BLOCKS: usize = 150;

/// The latest blocks, over which the model has been behind by at least [`MIN_LOSS`] on average.
struct LosingStreak {
    contest: Contest,
    totals: ExperimentPoint,
}

impl LosingStreak {
    /// Returns what the model has lost, and what all reads amount to: in microseconds if the totals have costs, or else in hits.
    fn loss(&self) -> (f64, f64) {
        let totals = &self.totals;
        if totals.cost_us > 0 {
            (
                totals.control_saved_us as f64 - totals.treatment_saved_us as f64,
                origin_time_scale_us(totals) as f64,
            )
        } else {
            (totals.control_hits as f64 - totals.treatment_hits as f64, totals.reads as f64)
        }
    }

    /// `read_weight` is the root mean square of what a read counts as.
    fn is_significant(&self, read_weight: f64) -> bool {
        self.contest.verdict(0.0) == Verdict::Worse
            && self.loss().0 >= MIN_LOSS_DEVIATIONS * read_weight * (self.totals.reads as f64).sqrt()
    }
}

/// A model that was promoted recently.
pub(super) struct Probation {
    id: String,
    ends_at_ms: u64,
    /// The nodes that already had a fallback policy when the probation began.
    earlier_fallbacks: BTreeSet<u64>,
    objective: Objective,
    /// The root mean square of what a read counts as under the objective.
    read_weight: f64,
    blocks: Blocks<6>,
    history: History,
    streak: Option<LosingStreak>,
    /// By how much it was ahead of the replaced model in each of the last [`RECENT_BLOCKS`] blocks.
    recent_leads: VecDeque<i64>,
}

impl Probation {
    pub(super) fn new(
        id: &str,
        ends_at_ms: u64,
        objective: Objective,
        earlier_fallbacks: BTreeSet<u64>,
    ) -> Probation {
        Probation {
            id: id.to_owned(),
            ends_at_ms,
            earlier_fallbacks,
            objective,
            read_weight: 1.0,
            blocks: Blocks::default(),
            history: History::new(MAX_PROBATION_POINTS),
            streak: None,
            recent_leads: VecDeque::new(),
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn has_ended(&self, now_ms: u64) -> bool {
        now_ms >= self.ends_at_ms
    }

    /// Adds the reads since the last poll. Returns the reason for a rollback, if there is one.
    pub(super) fn evaluate(&mut self, tenant: &str, snapshot: &Snapshot) -> Option<String> {
        let objective = snapshot.objective(tenant);
        if snapshot.have_all_replied() && objective != self.objective {
            // Hits and times cannot be added up.
            *self = Probation::new(
                &self.id,
                self.ends_at_ms,
                objective,
                std::mem::take(&mut self.earlier_fallbacks),
            );
        }
        let scores: Vec<(u64, &ProbationScore)> = snapshot
            .shadow_reports(tenant)
            .filter_map(|(node, judgement)| Some((node, self.score_in(judgement)?)))
            .collect();
        if self.objective == Objective::OriginTime {
            self.read_weight = scores.iter().map(|(_, score)| score.rms_cost_us).fold(1.0, f64::max);
        }
        let counters = scores.iter().map(|(node, score)| {
            (
                *node,
                [
                    score.reads,
                    score.previous_hits,
                    score.hits,
                    score.cost_us,
                    score.previous_saved_us,
                    score.saved_us,
                ],
            )
        });
        if let Some(counters) = self.blocks.add(counters, BLOCK_READS) {
            self.add(Block::new(snapshot.at_ms, self.objective, counters));
        }
        let protected = sum_protected_reads(scores.iter().map(|(_, score)| score.protected_reads));
        protected
            .describe_loss()
            .or_else(|| self.significant_loss())
            .or_else(|| self.unexplained_fallback(tenant, snapshot))
    }

    /// Returns true if the model is losing, whether or not that is significant yet.
    pub(super) fn is_behind(&self) -> bool {
        self.streak.is_some() && self.recent_leads.iter().sum::<i64>() < 0
    }

    pub(super) fn report(&self) -> ProbationReport {
        ProbationReport {
            ends_at_ms: self.ends_at_ms,
            is_running: true,
            total: Some(self.history.totals()),
            losing_streak: self.streak.as_ref().map(|streak| with_intervals(streak.totals, &streak.contest)),
            min_loss: MIN_LOSS,
            history: self.history.points().to_vec(),
        }
    }

    fn score_in<'j>(&self, judgement: &'j Judgement) -> Option<&'j ProbationScore> {
        judgement.probation.as_ref().filter(|score| score.model_id == self.id)
    }

    fn add(&mut self, block: Block) {
        self.history.add(block, None);
        if self.recent_leads.len() == RECENT_BLOCKS {
            self.recent_leads.pop_front();
        }
        self.recent_leads.push_back(block.lead());

        let streak = self.streak.get_or_insert_with(|| LosingStreak {
            contest: Contest::new(ALPHA),
            totals: ExperimentPoint::default(),
        });
        block.add_to(&mut streak.contest);
        streak.totals = block.added_to(streak.totals);
        let (lost, all) = streak.loss();
        if lost < MIN_LOSS * all {
            self.streak = None;
        }
    }

    fn significant_loss(&self) -> Option<String> {
        let LosingStreak { contest, totals } = self
            .streak
            .as_ref()
            .filter(|streak| streak.is_significant(self.read_weight) && self.is_behind())?;
        let lift = contest.lift()?;
        let percent = |hits: u64| 100.0 * hits as f64 / totals.reads as f64;
        let comparison = compare_origin_times(totals).unwrap_or_else(|| {
            format!(
                "hit ratio {:.2}% against {:.2}% ({:+.2} points)",
                percent(totals.treatment_hits),
                percent(totals.control_hits),
                100.0 * lift.mean
            )
        });
        Some(format!(
            "behind the model that it replaced: {comparison} over {} reads, worse in {} of {} blocks",
            totals.reads, totals.blocks_lost, totals.blocks
        ))
    }

    /// A fallback shows only that a conventional policy beats `learned`, which the replaced model might not change. It is
    /// therefore a reason only on a node that cannot compare the two models: one that restarted, or runs an older release.
    fn unexplained_fallback(&self, tenant: &str, snapshot: &Snapshot) -> Option<String> {
        let (node, judgement) = snapshot.shadow_reports(tenant).find(|(node, judgement)| {
            !judgement.stand_in.is_empty()
                && !self.earlier_fallbacks.contains(node)
                && self.score_in(judgement).is_none()
        })?;
        let policy = &judgement.stand_in;
        Some(format!(
            "node {node} fell back to {policy}, which has had a higher hit ratio since the promotion"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TrainerSettings;
    use predis_model::shadows::PROBATION_SHADOW_MS;
    use predis_types::{Rng, SplitMix64};

    /// The number of blocks in a probation of 15 minutes, with a poll every 2 seconds.
    const BLOCKS: u64 = 450;

    /// Returns a nearly normal number with a mean of 0 and a variance of 1.
    fn normal(rng: &mut SplitMix64) -> f64 {
        let sum: u64 = (0..3).map(|_| rng.next_u64() >> 11).sum();
        (sum as f64 / (1u64 << 53) as f64 - 1.5) * 2.0
    }

    /// Runs a probation in which the model's true lift in each block is `lift`, and returns the block of the rollback. The
    /// models disagree on 4 % of the reads, and the noise in one block carries over to the next by `correlation`.
    fn rollback_at(
        rng: &mut SplitMix64,
        reads: u64,
        correlation: f64,
        lift: impl Fn(u64) -> f64,
    ) -> Option<u64> {
        let mut probation = Probation::new("ab", u64::MAX, Objective::Hits, BTreeSet::new());
        let mut noise = 0.0;
        (0..BLOCKS).find(|&block| {
            noise = correlation * noise + normal(rng);
            let extra_hits = reads as f64 * lift(block) + (0.04 * reads as f64).sqrt() * noise;
            let treatment_hits = ((reads / 2) as f64 + extra_hits).round() as u64;
            probation.add(Block::new(0, Objective::Hits, [reads, reads / 2, treatment_hits, 0, 0, 0]));
            probation.significant_loss().is_some()
        })
    }

    #[test]
    fn a_model_that_is_as_good_or_better_is_rarely_rolled_back() {
        let mut rng = SplitMix64::new(41);
        for reads in [200, 1_000, 5_000] {
            for (lift, limit) in [(0.0, 2), (0.01, 0)] {
                let rollbacks =
                    (0..1_000).filter_map(|_| rollback_at(&mut rng, reads, 0.5, |_| lift)).count();
                println!(
                    "rollbacks in 1000 probations, at a lift of {lift} and {reads} reads a block: {rollbacks}"
                );
                assert!(rollbacks <= limit, "{rollbacks} at a lift of {lift} and {reads} reads a block");
            }
        }
    }

    #[test]
    fn a_loss_of_two_points_is_found_within_minutes() {
        let mut rng = SplitMix64::new(42);
        let mut blocks: Vec<u64> = (0..1_000)
            .map(|_| rollback_at(&mut rng, 1_000, 0.5, |_| -0.02).expect("it is found") + 1)
            .collect();
        blocks.sort_unstable();
        println!(
            "blocks until a loss of two points is found: median {}, at most {}",
            blocks[500], blocks[999]
        );
        assert!(blocks[500] <= 35 && blocks[999] <= 90);
    }

    #[test]
    fn an_earlier_lead_excuses_a_short_setback_but_not_a_lasting_loss() {
        let mut rng = SplitMix64::new(43);
        let setback = |block| if (200..260).contains(&block) { -0.02 } else { 0.05 };
        assert_eq!(rollback_at(&mut rng, 1_000, 0.0, setback), None);

        // Over the whole probation the model is still ahead.
        let lasting = |block| if block >= 300 { -0.05 } else { 0.05 };
        let found_at = rollback_at(&mut rng, 1_000, 0.0, lasting);
        assert!(found_at.is_some_and(|block| (370..380).contains(&block)), "{found_at:?}");
    }

    #[test]
    fn a_significant_loss_below_the_minimum_is_tolerated() {
        assert_eq!(rollback_at(&mut SplitMix64::new(44), 1_000_000, 0.0, |_| -0.004), None);
        assert_eq!(rollback_at(&mut SplitMix64::new(44), 1_000_000, 0.0, |_| -0.006), Some(29));
    }

    #[test]
    fn the_longest_reason_fits_into_the_cluster_metadata() {
        for objective in [Objective::Hits, Objective::OriginTime] {
            let mut probation = Probation::new("ab", u64::MAX, Objective::Hits, BTreeSet::new());
            for block in 0..100_000 {
                let counters = [10_000_000, 10_000_000, block % 2, 1 << 45, (1 << 45) - 100_000, block % 2];
                probation.add(Block::new(0, objective, counters));
            }
            let reason = probation.significant_loss().unwrap();
            assert!(reason.len() <= 200, "{reason}");
        }
    }

    #[test]
    fn the_nodes_simulate_the_replaced_model_for_the_whole_probation() {
        assert!(TrainerSettings::default().probation_ms + 60_000 <= PROBATION_SHADOW_MS);
    }
}
