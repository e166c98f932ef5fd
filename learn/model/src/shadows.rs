//! Estimates the hit ratio that each of several policies would have had on one tenant's traffic.
//!
//! ```text
//!   a sample of the keys --> shadow caches: lru, lfu, s3fifo and the tenant's policy --block by block--> guard
//!                        |--> during an experiment: the control and the candidate
//!                        |--> after a promotion: the replaced model
//!                        |--> under one of Redis's policies: `learned`, for an estimate
//!                        '--> drift detection, baselines
//! ```
//! If miss costs differ between keys, the caches are compared by the origin time that their hits save.
//!
//! The sampling rate is halved while the shadow caches hold too many entries or use too much CPU time. It is doubled again
//! when both have been low for long.

mod estimate;
mod probation;
mod runner;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use predis_policy::{AccessKind, MissCost, Model, PolicyKind, Pool, SampledAccess};

use crate::baselines::{BaselineReport, Baselines, Hits, RealAccess};
use crate::comparison::{Objective, Reads};
use crate::costs::SampledCosts;
use crate::drift::{Ages, Drift, Read, Scores, Thresholds};
use crate::guard::Guard;
use crate::miniature::Miniature;
use crate::sample::Recorder;
use estimate::Estimator;
pub use estimate::{Estimate, Savings};
use probation::Probation;
pub use probation::{PROBATION_SHADOW_MS, ProbationScore};
use runner::Runner;
pub use runner::{Score, ShadowKind};

/// The conventional policies that are always simulated. LRU is first, because its size stands for that of all caches.
const CONVENTIONAL: [PolicyKind; 3] = [PolicyKind::Lru, PolicyKind::Lfu, PolicyKind::S3fifo];

/// The maximum number of entries in a shadow cache.
const MAX_ENTRIES: usize = 8_192;

/// The same for the tenant's own policy, which may prefer small keys and then holds many more than LRU.
const MAX_OWN_ENTRIES: usize = 4 * MAX_ENTRIES;

/// A shadow cache that will clearly outgrow [`MAX_ENTRIES`] is halved at this size already. It ends with the same sampling
/// rate, but takes little memory for as long as the real cache is far from full.
const MAX_EARLY_ENTRIES: usize = MAX_ENTRIES / 8;

/// With fewer entries, a sample says too little about the whole cache to base a decision on it.
const MIN_ENTRIES: usize = 100;

/// The lowest sampling rate.
const MIN_SHARE: f64 = 1e-6;

/// The number of reads in one of the guard's blocks.
const BLOCK_READS: u64 = 500;

/// A burst may use up the allowance of this many calls.
const BURST_CALLS: usize = 16;

/// The sampling rate is doubled after this many calls, if they used at most a quarter of their allowance.
const CALM_CALLS: usize = 600;

/// After this many reads for each entry, a forked cache's contents mostly result from its own decisions.
const WARM_UP_READS_PER_ENTRY: u64 = 2;

/// Key ages are distinguished up to this many reads for each entry.
const HORIZON_READS_PER_ENTRY: usize = 8;

/// The shadow caches of one tenant on one node.
pub struct Shadows {
    policy: PolicyKind,
    budget: u64,
    share: f64,
    runners: Vec<Runner>,
    probation: Option<Probation>,
    estimator: Option<Estimator>,
    /// The time of the last call of [`Shadows::follow`].
    followed_at_ms: u64,
    /// Set while the shadow caches lack keys that the real cache has. No read counts until LRU's evictions exceed it.
    warm_after: Option<u64>,
    /// The number of accesses that were replayed beyond the allowance.
    excess_accesses: usize,
    /// The calls since the sampling rate was last reviewed, and the accesses that they replayed.
    recent_calls: usize,
    recent_accesses: usize,
    block_reads: Reads,
    /// The objective that the tenant has chosen.
    wanted_objective: Objective,
    costs: SampledCosts,
    /// The size of the last key that existed, which stands in for the unknown size of a missed key.
    size: u64,
    guard: Guard,
    ages: Ages,
    drift: Drift,
    drifts: u64,
    /// The scores with which drift was last detected.
    detected_scores: Option<Scores>,
    baselines: Baselines,
    sample: Recorder,
}

impl Shadows {
    /// Creates the shadow caches of a tenant that has this policy, and whose keys are in `pool`.
    pub fn new(policy: PolicyKind, pool: &Pool) -> Shadows {
        let kinds = CONVENTIONAL.into_iter().chain((!CONVENTIONAL.contains(&policy)).then_some(policy));
        let runner = |kind| Runner::new(ShadowKind::Policy(kind), Miniature::new(kind, pool.room()), 0);
        Shadows {
            policy,
            budget: pool.room(),
            share: 1.0,
            runners: kinds.map(runner).collect(),
            probation: None,
            estimator: Estimator::beside(policy, pool.room()),
            followed_at_ms: 0,
            warm_after: (pool.items() > 0).then_some(0),
            excess_accesses: 0,
            recent_calls: 0,
            recent_accesses: 0,
            block_reads: Reads::default(),
            wanted_objective: Objective::OriginTime,
            costs: SampledCosts::default(),
            size: 0,
            guard: Guard::default(),
            ages: Ages::default(),
            drift: Drift::new(Thresholds::default()),
            drifts: 0,
            detected_scores: None,
            baselines: Baselines::new(pool.room(), pool.items() > 0),
            sample: Recorder::default(),
        }
    }

    /// Returns the tenant's configured policy, even during a fallback.
    pub fn policy(&self) -> PolicyKind {
        self.policy
    }

    /// Returns the fraction of the keys that is sampled.
    pub fn share(&self) -> f64 {
        self.share
    }

    /// Returns the number of entries in a shadow cache.
    pub fn entries(&self) -> usize {
        self.lru().len()
    }

    /// Returns the score of each policy, and of both arms of an experiment.
    pub fn scores(&self) -> Vec<Score> {
        self.runners.iter().map(Runner::score).collect()
    }

    /// Returns what LRU at several sizes, and Redis's LFU, would have scored.
    pub fn baselines(&self) -> BaselineReport {
        self.baselines.report()
    }

    /// Returns what `learned` would save, if the tenant has one of Redis's policies.
    pub fn estimate(&self) -> Option<Estimate> {
        self.estimator.as_ref().map(Estimator::estimate)
    }

    /// Returns the recent accesses to the sampled keys, which the trainer replays.
    pub fn sample(&self) -> &Recorder {
        &self.sample
    }

    /// Sets the memory that a Redis with the node's resident size would have for this tenant's keys beyond the budget.
    pub fn set_redis_extra_bytes(&mut self, extra_bytes: u64) {
        self.baselines.set_extra_bytes(extra_bytes);
    }

    /// Makes a replay of the sample start from the present model. Call it after the production model has been replaced.
    pub fn rebase_sample(&mut self) {
        let own = self.own();
        self.sample.rebase(self.runners[own].cache.pool());
    }

    /// Continues the baselines' counts from those of the shadows that these replace.
    pub fn continue_baselines_from(&mut self, hits: Hits) {
        self.baselines.continue_from(hits);
    }

    /// Counts [`Score::more_hits`] and the estimate from now on, as the real cache counts its hits.
    pub fn reset_more_hits(&mut self) {
        self.runners.iter_mut().for_each(|runner| runner.more_hits = 0.0);
        self.estimator.iter_mut().for_each(Estimator::restart);
    }

    /// Returns the fallback policy that should evict instead of `learned`, because it does better.
    pub fn fallback(&self) -> Option<PolicyKind> {
        self.guard.fallback()
    }

    /// Returns the scores of the drift tests, and the number of times that they have detected drift.
    pub fn drift(&self) -> (Scores, u64) {
        (Scores { costs: self.costs.score(), ..self.drift.scores() }, self.drifts)
    }

    /// Sets the objective that the tenant has chosen.
    pub fn set_objective(&mut self, objective: Objective) {
        self.wanted_objective = objective;
    }

    /// Returns what the caches are compared by. That is hits unless miss costs are known to differ.
    pub fn objective(&self) -> Objective {
        if self.costs.do_differ() == Some(true) { self.wanted_objective } else { Objective::Hits }
    }

    /// Returns the scores with which drift was last detected. The current scores fall back within five windows, because
    /// the new traffic becomes the baseline.
    pub fn detected_scores(&self) -> Option<Scores> {
        self.detected_scores
    }

    /// Sets the thresholds above which the drift tests vote for drift.
    pub fn set_thresholds(&mut self, thresholds: Thresholds) {
        self.drift.set_thresholds(thresholds);
    }

    /// Returns the pool of the shadow cache with the tenant's policy. The caller gives it the same models as the real pool.
    pub fn pool(&self) -> &Pool {
        self.runners[self.own()].cache.pool()
    }

    /// Starts comparing a model with the tenant's policy as it is, and ends the previous comparison.
    pub fn set_candidate(&mut self, model: Option<&Arc<Model>>) {
        self.runners.retain(|runner| matches!(runner.kind, ShadowKind::Policy(_)));
        let Some(model) = model else { return };
        let own = &self.runners[self.own()].cache;
        let [control, candidate] = [ShadowKind::Control, ShadowKind::Candidate]
            .map(|kind| Runner::new(kind, own.fork(), WARM_UP_READS_PER_ENTRY * self.entries() as u64));
        candidate.cache.pool().reset_to_model(model.clone(), false);
        self.runners.extend([control, candidate]);
    }

    /// Makes the candidate, with what it has learned, the tenant's model. Its control keeps running for the probation.
    pub fn promote_candidate(&mut self) {
        if let Some(candidate) = self.runners.pop_if(|runner| runner.kind == ShadowKind::Candidate) {
            let own = self.own();
            self.runners[own].cache = candidate.cache;
        }
        let control = self.runners.pop_if(|runner| runner.kind == ShadowKind::Control);
        self.probation = control.map(|control| Probation::new(control.cache, self.followed_at_ms));
    }

    /// Stops simulating the replaced model. Call it when the promoted model leaves production.
    pub fn end_probation(&mut self) {
        self.probation = None;
    }

    /// Returns the results of the promoted and the replaced model, for [`PROBATION_SHADOW_MS`] after a promotion.
    pub fn probation_score(&self) -> Option<ProbationScore> {
        self.probation.as_ref().map(|probation| probation.score)
    }

    /// Lets the tenant's pool learn, and replays the accesses that it has sampled since the last call. The sampling rate is
    /// adjusted so that a call replays at most `allowance` accesses on average.
    pub fn follow(&mut self, pool: &Pool, allowance: usize, now_ms: u64) {
        self.followed_at_ms = now_ms;
        self.probation.take_if(|probation| probation.has_ended(now_ms));
        if self.budget != pool.room() {
            self.budget = pool.room();
            self.set_share(self.share);
        }
        // Until the costs are known, a model keeps the weighting with which it has won its experiment.
        let ignores_costs = self.wanted_objective == Objective::Hits || self.costs.do_differ() == Some(false);
        pool.ignore_costs(ignores_costs);
        self.caches_mut().for_each(|cache| cache.pool().ignore_costs(ignores_costs));
        let objective = self.objective();
        self.estimator.iter_mut().for_each(|estimator| estimator.set_objective(objective));
        self.delay_experiment_while_filling(pool);
        let (drifts, mut count) = (self.drifts, 0);
        pool.learn_with(|seen| count = self.see(seen, allowance, now_ms));
        if self.drifts != drifts {
            pool.note_change();
            self.pool().note_change();
        }
        // The sample does not show keys that are flushed, or that move away with their partition.
        let lacks =
            |of: fn(&Pool) -> u64| 2.0 * self.share * (of(pool) as f64) < of(self.lru().pool()) as f64;
        if self.entries() >= MIN_ENTRIES && lacks(Pool::items) && lacks(Pool::used) {
            self.caches_mut().for_each(|cache| cache.resize(0, 0));
            self.set_share(self.share);
            self.warm_up();
        }
        self.pace(count, allowance);
        pool.set_shadow_share(self.share);
    }

    /// After a failover, the shadow caches fill long after the real one. Until they evict, the arms of an experiment have the same
    /// hits, which the trainer would take for proof that the model is no better.
    fn delay_experiment_while_filling(&mut self, pool: &Pool) {
        if self.lru().evictions() > 0 || pool.used() < self.budget / 10 * 9 {
            return;
        }
        let reads = WARM_UP_READS_PER_ENTRY * self.entries().max(MIN_ENTRIES) as u64;
        let arms = self.runners.iter_mut().filter(|runner| !matches!(runner.kind, ShadowKind::Policy(_)));
        arms.for_each(|arm| arm.warm_up_reads = reads);
    }

    fn caches_mut(&mut self) -> impl Iterator<Item = &mut Miniature> {
        let previous = self.probation.iter_mut().map(|probation| &mut probation.previous);
        let learned = self.estimator.iter_mut().map(|estimator| &mut estimator.cache);
        self.runners.iter_mut().map(|runner| &mut runner.cache).chain(previous).chain(learned)
    }

    /// Returns true if the shadow caches are large enough to base a fallback or a rollback on them.
    fn is_representative(&self) -> bool {
        self.entries() >= MIN_ENTRIES || self.share == 1.0
    }

    fn lru(&self) -> &Miniature {
        &self.runners[0].cache
    }

    fn own(&self) -> usize {
        self.runner_of(self.policy)
    }

    fn runner_of(&self, policy: PolicyKind) -> usize {
        self.runners.iter().position(|runner| runner.kind == ShadowKind::Policy(policy)).unwrap_or_default()
    }

    /// Returns the end of the range of sampled hashes. They are inverted, because the sample has the highest ones.
    fn end(&self) -> u64 {
        (self.share * u64::MAX as f64) as u64
    }

    fn set_share(&mut self, share: f64) {
        self.share = share;
        let (end, budget) = (self.end(), (self.budget as f64 * share) as u64);
        self.caches_mut().for_each(|cache| cache.resize(end, budget));
        self.baselines.resize(self.budget, share);
        self.sample.set_share(share);
    }

    /// Replays the accesses to sampled keys, and returns their number.
    fn see(&mut self, seen: &[SampledAccess], allowance: usize, now_ms: u64) -> usize {
        let (mut count, mut end) = (0, self.end());
        for access in seen {
            if !access.hash >= end {
                continue;
            }
            self.see_one(access, now_ms);
            count += 1;
            self.excess_accesses += 1;
            let is_overloaded =
                self.excess_accesses > allowance.saturating_mul(BURST_CALLS) || self.is_too_large();
            if is_overloaded && self.share > MIN_SHARE {
                self.set_share(self.share / 2.0);
                (self.excess_accesses, end) = (self.excess_accesses / 2, self.end());
            }
        }
        count
    }

    /// Estimates the number of entries that a shadow cache will have when it is full.
    fn entries_when_full(&self) -> f64 {
        let pool = self.lru().pool();
        self.entries() as f64 * pool.budget() as f64 / pool.used().max(1) as f64
    }

    fn is_too_large(&self) -> bool {
        self.entries() > MAX_ENTRIES
            || self.runners[self.own()].cache.len() > MAX_OWN_ENTRIES
            || self.estimator.as_ref().is_some_and(|estimator| estimator.cache.len() > MAX_OWN_ENTRIES)
            || self.entries() > MAX_EARLY_ENTRIES && self.entries_when_full() > (2 * MAX_ENTRIES) as f64
    }

    /// Doubles the sampling rate once the load that halved it has been gone for long.
    fn pace(&mut self, count: usize, allowance: usize) {
        self.excess_accesses = self.excess_accesses.saturating_sub(allowance);
        self.recent_calls += 1;
        self.recent_accesses += count;
        if self.recent_calls < CALM_CALLS {
            return;
        }
        self.recent_calls = 0;
        let is_calm = std::mem::take(&mut self.recent_accesses) / CALM_CALLS <= allowance / 4;
        if is_calm && self.share < 1.0 && self.entries_when_full() < (MAX_ENTRIES / 4) as f64 {
            self.set_share(self.share * 2.0);
            self.warm_up();
        }
    }

    /// Stops counting reads until the shadow caches are full again.
    fn warm_up(&mut self) {
        self.warm_after = Some(self.lru().evictions());
        self.ages = Ages::default();
        self.drift.reset_baseline();
        self.baselines.restart(self.share);
        self.estimator.iter_mut().for_each(Estimator::restart);
    }

    /// Returns the miss cost of the key of an access. The real cache does not know that of a key that it has evicted.
    fn miss_cost(&mut self, access: &SampledAccess) -> MissCost {
        let remembered = self.costs.see(access);
        if remembered.is_known() || access.kind != AccessKind::Missed || self.costs.is_empty() {
            return remembered;
        }
        // A cache that keeps expensive keys holds them for longer than they are remembered.
        let mut resident = self.caches_mut().map(|cache| cache.miss_cost(!access.hash));
        resident.find(|cost| cost.is_known()).unwrap_or_default()
    }

    fn note_drift(&mut self) {
        self.drifts += 1;
        self.sample.mark_drift();
        self.detected_scores = Some(self.drift().0);
    }

    fn see_one(&mut self, access: &SampledAccess, now_ms: u64) {
        let is_measured = access.miss_cost.is_known();
        let access = &access.with_miss_cost(self.miss_cost(access));
        if access.kind == AccessKind::CostStated {
            self.sample.amend_cost(!access.hash, access.miss_cost);
            for cache in self.caches_mut() {
                cache.see(!access.hash, access, now_ms);
            }
            return;
        }
        let objective = self.objective();
        if self.costs.has_drifted(self.drift.thresholds().costs)
            && self.wanted_objective == Objective::OriginTime
        {
            self.note_drift();
        } else if self.objective() != objective {
            // The trainer searches when the objective changes, and must not replay the traffic from before that.
            self.sample.mark_drift();
        }
        let cost_us = access.miss_cost.or(self.costs.typical()).own_micros();
        let live = self.runner_of(self.fallback().unwrap_or(self.policy));
        let real = RealAccess {
            seen: access,
            is_rebuild: is_measured || access.miss_cost.is_stated(),
            typical_cost: self.costs.typical(),
            is_in_simulation: self.runners[live].cache.has(!access.hash, access, now_ms),
        };
        self.baselines.see(!access.hash, &real, now_ms);
        let own = self.own();
        self.sample.set_entries(self.entries());
        self.sample.record(!access.hash, access, now_ms, &self.runners[own].cache);
        let evictions = self.lru().evictions();
        self.warm_after.take_if(|after| evictions > *after);
        // Finding an index key is worth nothing without its result.
        let is_read =
            matches!(access.kind, AccessKind::Hit | AccessKind::Missed) && !access.miss_cost.is_index();
        let counts = is_read && self.warm_after.is_none();
        let hit = access.kind == AccessKind::Hit;
        if access.kind != AccessKind::Missed {
            self.size = access.cost;
        }
        let mut prediction = None;
        let mut is_learned_hit = false;
        let is_protected = counts && (access.is_protected || self.lru().is_protected(!access.hash));
        let mut is_lru_hit = false;
        let mut is_own_hit = false;
        for runner in &mut self.runners {
            let found = runner.cache.see(!access.hash, access, now_ms);
            if counts {
                runner.count(found.is_some(), hit, cost_us, self.share);
            }
            is_lru_hit |= runner.kind == ShadowKind::Policy(PolicyKind::Lru) && found.is_some();
            is_own_hit |= runner.kind == ShadowKind::Policy(self.policy) && found.is_some();
            if is_protected {
                runner.count_protected(found.is_some(), is_lru_hit);
            }
            if runner.kind == ShadowKind::Policy(PolicyKind::Learned) {
                is_learned_hit = found.is_some();
                prediction = found.and_then(|rank| runner.cache.pool().prediction(rank));
            }
        }
        let is_representative = self.is_representative();
        if is_protected && is_representative {
            self.guard.count_protected(hit, is_lru_hit);
            self.probation
                .iter_mut()
                .for_each(|probation| probation.score.protected.add(is_learned_hit, is_lru_hit));
        }
        if let Some(probation) = &mut self.probation {
            let is_previous_hit = probation.previous.see(!access.hash, access, now_ms).is_some();
            if counts && is_representative {
                probation.count_read(is_learned_hit, is_previous_hit, cost_us);
            }
        }
        let warm_up_reads = WARM_UP_READS_PER_ENTRY * self.entries() as u64;
        if let Some(estimator) = &mut self.estimator {
            let would_hit = estimator.cache.see(!access.hash, access, now_ms).is_some();
            if counts && evictions > 0 && is_representative {
                estimator.count(is_own_hit, would_hit, cost_us, warm_up_reads);
            }
        }
        if counts && evictions > 0 {
            // Everything is scaled to the whole cache, so that a change of the sampling rate does not look like drift.
            let horizon = (HORIZON_READS_PER_ENTRY * self.entries()) as f64 / self.share;
            let age = self.ages.read(access.hash, self.share.recip()).filter(|age| *age < horizon);
            let prediction = prediction.map(|density| f64::from(density) * self.share);
            let read = Read { age, size: self.size, prediction, hit };
            if self.ages.longest() >= horizon && self.drift.see(&read) {
                self.note_drift();
            }
        }
        if counts {
            self.block_reads.add(cost_us);
        }
        if self.block_reads.count == BLOCK_READS {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        let reads = std::mem::take(&mut self.block_reads);
        let hits = self.runners.iter_mut().filter_map(|runner| match (runner.end_block(), runner.kind) {
            (hits, ShadowKind::Policy(kind)) => Some((kind, hits)),
            _ => None,
        });
        let hits: Vec<(PolicyKind, Reads)> = hits.collect();
        if self.is_representative() {
            self.guard.add(self.objective(), reads, &hits);
        }
    }
}
