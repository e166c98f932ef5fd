//! A pool's traffic sample, and the methods that control the policy `learned`.
//!
//! Under other policies, models and experiments have no effect.

use predis_types::lock;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::Pool;
use crate::learned::{Learning, Model, TrainingStats};
use crate::miss_cost::{ClientId, MissCost};
use crate::rank::Rank;
use crate::sample::{AccessKind, Sample, SampledAccess};

impl Pool {
    /// Samples this share of the keys for the shadow caches. They are the keys with the highest hashes.
    pub fn set_shadow_share(&self, share: f64) {
        let shadowed = (share * u64::MAX as f64) as u64;
        if self.shadowed.swap(shadowed, Relaxed) != shadowed {
            self.update_sample_range();
        }
    }

    /// Records that the pool simulates a sample of a cache: the keys with a hash below `end_hash`. The policy watches the lowest
    /// hashes too, so it must know how many keys each of those stands for.
    pub fn set_end_hash(&self, end_hash: u64) {
        self.learning.iter().for_each(|learning| learning.set_end_hash(end_hash));
    }

    pub(super) fn update_sample_range(&self) {
        self.sample.set_range(self.learner().map_or(0, Learning::max_hash), self.shadowed.load(Relaxed));
    }

    /// Returns the learning state, unless the pool has no limit and so never evicts.
    fn learner(&self) -> Option<&Learning> {
        self.learning.as_deref().filter(|_| self.budget() != u64::MAX)
    }

    /// Returns true if the entries are replicas.
    pub(crate) fn is_for_replicas(&self) -> bool {
        self.is_for_replicas
    }

    /// Counts the miss cost of a key towards the typical cost. A new key also has a size.
    #[inline]
    pub(crate) fn note_miss_cost(&self, cost: MissCost, size: Option<u64>) {
        if cost.is_known()
            && let Some(learning) = &self.learning
        {
            learning.note_miss_cost(cost, size);
        }
    }

    /// Records that an existing key has been given a miss cost.
    pub fn note_stated_cost(&self, hash: u64, cost: MissCost) {
        self.note_miss_cost(cost, None);
        if self.sample.has(hash) && !self.is_for_replicas {
            self.sample
                .record(SampledAccess::new(hash, AccessKind::CostStated, 0, None).with_miss_cost(cost));
        }
    }

    /// Makes models evict as if all misses cost the same, or lets them weigh keys by their costs again.
    pub fn ignore_costs(&self, ignores_costs: bool) {
        self.learning.iter().for_each(|learning| learning.ignore_costs(ignores_costs));
    }

    /// Records that a read did not find the key with this hash, and starts measuring the cost of that. A replica's misses are
    /// not measured, because the write goes to the primary.
    #[inline]
    pub fn miss(&self, hash: u64, client: Option<ClientId>, now_us: u64) {
        // A simulated cache is refilled at once, so the misses during a rebuild would count only against the real one.
        if !self.is_for_replicas && self.meter.note_miss(hash, client, now_us) && self.sample.has(hash) {
            self.sample.record(SampledAccess::new(hash, AccessKind::Missed, 0, None));
        }
    }

    /// Returns the traffic sample.
    #[inline]
    pub(crate) fn sample(&self) -> &Sample {
        &self.sample
    }

    /// Returns the number of sampled accesses that were dropped.
    pub fn dropped(&self) -> u64 {
        self.sample.dropped()
    }

    /// Updates the statistics from the sampled traffic if that is due, which takes a few milliseconds. Call it periodically,
    /// with no shard locked.
    pub fn learn(&self) {
        self.learn_with(|_| {});
    }

    /// Like [`Pool::learn`], but also passes the consumed accesses to `show`, in order.
    pub fn learn_with(&self, show: impl FnOnce(&[SampledAccess])) {
        let is_due = self.learner().is_some_and(|learning| learning.is_due(self.items()));
        if !is_due && !self.sample.has_batch() {
            return;
        }
        let mut spare = lock(&self.spare);
        let mut seen = self.sample.take(std::mem::take(&mut spare));
        if let Some(learning) = self.learner() {
            learning.learn(&seen, self.items(), self.has_evicted());
            learning.follow_lru(&seen, self.room());
            self.update_sample_range();
        }
        show(&seen);
        seen.clear();
        *spare = seen;
    }

    /// Starts an experiment: `model` decides for `share` of every 10,000 keys, which get that share of the budget. `salt`
    /// selects the keys.
    pub fn begin_experiment(&self, model: Arc<Model>, share: u16, salt: u64) {
        if let Some(learning) = &self.learning {
            learning.begin_experiment(model, (share, salt), self.items());
        }
    }

    /// Changes the share of the keys that are in the treatment arm.
    pub fn set_share(&self, share: u16, salt: u64) {
        self.learning.iter().for_each(|learning| learning.set_share((share, salt)));
    }

    /// Ends the experiment. If its model is promoted, it decides for all keys.
    pub fn end_experiment(&self, is_promoted: bool) {
        if let Some(learning) = &self.learning {
            learning.end_experiment(is_promoted, self.items());
        }
    }

    /// Records drift, so that [`Pool::training_stats`] covers only the traffic that follows.
    pub fn note_change(&self) {
        self.learning.iter().for_each(|learning| learning.note_change());
    }

    /// Returns how often the policy has reacted to a workload shift, including shifts that it retracted later.
    pub fn shifts(&self) -> u64 {
        self.learning.as_deref().map_or(0, Learning::shifts)
    }

    /// Creates an empty pool with one partition, the same budget and a copy of the statistics. Ranks mean the same in both
    /// pools; see [`Evictor::resume`].
    pub fn fork(&self) -> Pool {
        Pool::with(
            self.kind,
            1,
            self.budget(),
            self.learning.as_ref().map(|learning| Arc::new(learning.fork())),
        )
    }

    /// Replaces the policy's statistics with a model, and applies the model's settings. The model alone decides if it is
    /// frozen or `fixed` is true; otherwise new statistics gradually outweigh it.
    pub fn reset_to_model(&self, model: Arc<Model>, fixed: bool) {
        if let Some(learning) = &self.learning {
            learning.reset_to_model(model, fixed, self.items());
        }
    }

    /// Replaces the model that fills the gaps in the statistics, and keeps the statistics.
    pub fn set_prior(&self, model: Arc<Model>) {
        if let Some(learning) = &self.learning {
            learning.set_prior(model, self.items());
        }
    }

    /// Suspends or resumes all models. While they are suspended, the least recently used entry is evicted.
    pub fn suspend_models(&self, is_suspended: bool) {
        self.learning.iter().for_each(|learning| learning.suspend(is_suspended));
    }

    /// Returns true if a model decides what is evicted.
    pub fn uses_models(&self) -> bool {
        self.learning.as_ref().is_some_and(|learning| !learning.is_suspended())
    }

    /// Returns the share and the salt of the running experiment.
    pub fn split(&self) -> Option<(u16, u64)> {
        self.learning.as_ref()?.split()
    }

    /// Returns true if the key with this hash is in an experiment's treatment arm.
    pub fn is_in_treatment(&self, hash: u64) -> bool {
        self.learning.as_ref().is_some_and(|learning| learning.is_in_treatment(hash))
    }

    /// Returns an entry's expected hits for each request that it stays in the cache, under `learned`.
    pub fn prediction(&self, rank: Rank) -> Option<f32> {
        self.learning.as_ref().map(|learning| learning.priorities().density(rank))
    }

    /// Makes the policy learn from every key and without a prior, for training a model.
    pub fn begin_training(&self) {
        if let Some(learning) = &self.learning {
            learning.begin_training();
            self.update_sample_range();
        }
    }

    /// Returns a model from which another cache continues as this one would: its table combines this pool's model and
    /// statistics, and has their total weight. Returns `None` if the policy does not learn or knows nothing.
    pub fn snapshot(&self) -> Option<Model> {
        self.learning.as_ref()?.snapshot(self.items())
    }

    /// Returns the training statistics, which are empty unless the policy is `learned`.
    pub fn training_stats(&self) -> TrainingStats {
        self.learning.as_ref().map(|learning| learning.training_stats(self.items())).unwrap_or_default()
    }
}
