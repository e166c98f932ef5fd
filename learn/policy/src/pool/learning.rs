//! What a pool sees of its traffic, and what a policy that learns makes of it.
//!
//! Where the policy does not learn, models and trials are nothing to it.

use predis_types::lock;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::Pool;
use crate::learned::{Learning, Lesson, Model};
use crate::miss_cost::MissCost;
use crate::rank::Rank;
use crate::seen::{Deed, Sample, Seen};

impl Pool {
    /// Has this share of the keys seen for shadows, those with the highest hashes.
    pub fn ask_to_see(&self, share: f64) {
        let shadowed = (share * u64::MAX as f64) as u64;
        if self.shadowed.swap(shadowed, Relaxed) != shadowed {
            self.aim_sample();
        }
    }

    pub(super) fn aim_sample(&self) {
        self.sample.aim(self.learner().map_or(0, Learning::most_hash), self.shadowed.load(Relaxed));
    }

    /// Who learns from the traffic: nobody where nothing ever has to go.
    fn learner(&self) -> Option<&Learning> {
        self.learning.as_deref().filter(|_| self.budget() != u64::MAX)
    }

    /// Whether its entries are copies for other primaries.
    pub(crate) fn is_of_copies(&self) -> bool {
        self.is_of_copies
    }

    /// Starts measuring the cost of a miss. A replica's misses are not measured, because the write goes to the primary.
    #[inline]
    pub fn time_miss(&self, hash: u64, now_us: u64) {
        if !self.is_of_copies {
            self.meter.note_miss(hash, now_us);
        }
    }

    /// Counts the miss cost of a new key towards the typical cost.
    #[inline]
    pub(crate) fn note_miss_cost(&self, cost: MissCost) {
        if cost.is_known()
            && let Some(learning) = &self.learning
        {
            learning.note_miss_cost(cost);
        }
    }

    /// Records that an existing key has been given a miss cost.
    pub fn note_stated_cost(&self, hash: u64, cost: MissCost) {
        self.note_miss_cost(cost);
        if self.sample.has(hash) && !self.is_of_copies {
            self.sample.see(Seen::new(hash, Deed::CostStated, 0, None).with_miss_cost(cost));
        }
    }

    /// Makes models evict as if all misses cost the same, or lets them weigh keys by their costs again.
    pub fn ignore_costs(&self, ignores_costs: bool) {
        self.learning.iter().for_each(|learning| learning.ignore_costs(ignores_costs));
    }

    /// The key with this hash was asked for, and is not there.
    #[inline]
    pub fn miss(&self, hash: u64) {
        if self.sample.has(hash) {
            self.sample.see(Seen::new(hash, Deed::Missed, 0, None));
        }
    }

    /// The sample of what is done with the entries.
    #[inline]
    pub(crate) fn sample(&self) -> &Sample {
        &self.sample
    }

    /// How much was not seen of what should have been.
    pub fn dropped(&self) -> u64 {
        self.sample.dropped()
    }

    /// Draws conclusions from the traffic, if the policy learns and it is time to; takes some milliseconds then. To be
    /// called now and then, with no shard locked.
    pub fn learn(&self) {
        self.learn_with(|_| {});
    }

    /// The same, and shows what was seen since, in order, if there is enough of it.
    pub fn learn_with(&self, show: impl FnOnce(&[Seen])) {
        let is_due = self.learner().is_some_and(Learning::is_due);
        if !is_due && !self.sample.is_worth_a_look() {
            return;
        }
        let mut spare = lock(&self.spare);
        let mut seen = self.sample.take(std::mem::take(&mut spare));
        if let Some(learning) = self.learner() {
            learning.learn(&seen, self.items(), self.has_evicted());
            self.aim_sample();
        }
        show(&seen);
        seen.clear();
        *spare = seen;
    }

    /// Has another model decide for `share` of 10,000 keys, which are drawn by `salt` and have that share of the budget. Nothing
    /// happens where the policy does not learn.
    pub fn begin_trial(&self, model: Arc<Model>, share: u16, salt: u64) {
        if let Some(learning) = &self.learning {
            learning.begin_trial(model, (share, salt), self.items());
        }
    }

    /// Has it decide for another share of the keys.
    pub fn set_share(&self, share: u16, salt: u64) {
        self.learning.iter().for_each(|learning| learning.set_share((share, salt)));
    }

    /// Ends the trial: what was tried decides for all keys from now on, if it is promoted, or for none.
    pub fn end_trial(&self, is_promoted: bool) {
        if let Some(learning) = &self.learning {
            learning.end_trial(is_promoted, self.items());
        }
    }

    /// The traffic has changed: [`Pool::lesson`] is of what comes from now on.
    pub fn note_change(&self) {
        self.learning.iter().for_each(|learning| learning.note_change());
    }

    /// Returns how often the policy has reacted to a workload shift, including shifts that it retracted later.
    pub fn resets(&self) -> u64 {
        self.learning.as_deref().map_or(0, Learning::shifts)
    }

    /// An empty pool of one partition, with the same budget, that goes on learning from what this one knows. Ranks say the same
    /// in both: see [`Evictor::resume`].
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
    pub fn begin_with(&self, model: Arc<Model>, fixed: bool) {
        if let Some(learning) = &self.learning {
            learning.begin_with(model, fixed, self.items());
        }
    }

    /// Has the policy lean on another model where it has counted little, and keep what it has counted.
    pub fn lean_on(&self, model: Arc<Model>) {
        if let Some(learning) = &self.learning {
            learning.lean_on(model, self.items());
        }
    }

    /// Has no model decide, or models again: meanwhile the entry goes first that was not used for longest.
    pub fn suspend_models(&self, is_suspended: bool) {
        self.learning.iter().for_each(|learning| learning.suspend(is_suspended));
    }

    /// Whether a model decides what goes.
    pub fn goes_by_models(&self) -> bool {
        self.learning.as_ref().is_some_and(|learning| !learning.is_suspended())
    }

    /// The share and the salt by which keys are drawn for a trial, while there is one.
    pub fn split(&self) -> Option<(u16, u64)> {
        self.learning.as_ref()?.split()
    }

    /// Whether a model on trial decides for the key with this hash.
    pub fn is_on_trial(&self, hash: u64) -> bool {
        self.learning.as_ref().is_some_and(|learning| learning.is_on_trial(hash))
    }

    /// The hits that are expected of an entry for each request that it stays, where the policy learns.
    pub fn prediction(&self, rank: Rank) -> Option<f32> {
        self.learning.as_ref().map(|learning| learning.places().worth(rank))
    }

    /// Has the policy learn from every key, and from nothing but what comes: for whoever makes a model of it.
    pub fn study(&self) {
        if let Some(learning) = &self.learning {
            learning.study();
            self.aim_sample();
        }
    }

    /// Returns a model from which another cache continues as this one would: its table combines this pool's model and
    /// statistics, and has their total weight. Returns `None` if the policy does not learn or knows nothing.
    pub fn snapshot(&self) -> Option<Model> {
        self.learning.as_ref()?.snapshot(self.items())
    }

    /// What the traffic has taught; nothing where the policy does not learn.
    pub fn lesson(&self) -> Lesson {
        self.learning.as_ref().map(|learning| learning.lesson(self.items())).unwrap_or_default()
    }
}
