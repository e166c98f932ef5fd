//! What each of several policies would have scored on one tenant's traffic.
//!
//! ```text
//!   a share of the keys --> miniatures: lru, lfu, s3fifo, the tenant's policy; for a candidate also control and candidate
//!                             |            '--block by block--> guard
//!                             '--> drift, baselines
//! ```
//! The share is halved while miniatures hold more than they need or cost more than they should, and doubled when both have been
//! far off for long. Does not know nodes, or who follows its advice.

mod runner;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use predis_policy::{Deed, Model, PolicyKind, Pool, Seen};

use crate::baselines::{BaselineReport, Baselines, Hits};
use crate::drift::{Ages, Drift, Read, Scores, Thresholds};
use crate::guard::Guard;
use crate::miniature::Miniature;
use runner::Runner;
pub use runner::{Score, Who};

/// The plain policies that are always asked. LRU comes first: by it the size of all is judged.
const PLAIN: [PolicyKind; 3] = [PolicyKind::Lru, PolicyKind::Lfu, PolicyKind::S3fifo];

/// So many entries are enough.
const ENTRIES: usize = 8_192;

/// A miniature with fewer entries says too little of a larger cache for the guard to go by it.
const FEWEST: usize = 100;

/// The least share of the keys.
const LEAST_SHARE: f64 = 1e-6;

/// How many reads a block has.
const BLOCK: u64 = 500;

/// The allowance of so many calls may be used up at once.
const BURST: usize = 16;

/// The share is doubled after so many calls that together used a quarter of their allowance at most.
const CALM: usize = 600;

/// A fork has chosen most of what it holds itself after so many reads for each entry.
const SETTLES: u64 = 2;

/// Ages are told apart up to so many reads for each entry.
const HORIZON: usize = 8;

/// The shadows of one tenant on one node.
pub struct Shadows {
    policy: PolicyKind,
    budget: u64,
    share: f64,
    runners: Vec<Runner>,
    /// While miniatures lack keys that the real cache has: nothing counts until LRU has evicted more than so many.
    warm_after: Option<u64>,
    /// What was seen beyond the allowance.
    owed: usize,
    /// The calls since the share was last looked at, and what they saw.
    calls: (usize, usize),
    in_block: u64,
    /// What the last key took that was there: a miss has no size.
    size: u64,
    guard: Guard,
    ages: Ages,
    drift: Drift,
    drifts: u64,
    /// The scores with which drift was last detected.
    detected_scores: Option<Scores>,
    baselines: Baselines,
}

impl Shadows {
    /// Of a tenant with this policy, whose keys are in this pool.
    pub fn new(policy: PolicyKind, pool: &Pool) -> Shadows {
        let kinds = PLAIN.into_iter().chain((!PLAIN.contains(&policy)).then_some(policy));
        let runner = |kind| Runner::new(Who::Policy(kind), Miniature::new(kind, pool.room()), 0);
        Shadows {
            policy,
            budget: pool.room(),
            share: 1.0,
            runners: kinds.map(runner).collect(),
            warm_after: (pool.items() > 0).then_some(0),
            owed: 0,
            calls: (0, 0),
            in_block: 0,
            size: 0,
            guard: Guard::default(),
            ages: Ages::default(),
            drift: Drift::new(Thresholds::default()),
            drifts: 0,
            detected_scores: None,
            baselines: Baselines::new(pool.room(), pool.items() > 0),
        }
    }

    /// The tenant's policy, whoever stands in for it.
    pub fn policy(&self) -> PolicyKind {
        self.policy
    }

    /// Which share of the keys they see.
    pub fn share(&self) -> f64 {
        self.share
    }

    /// How many entries a miniature holds.
    pub fn entries(&self) -> usize {
        self.lru().len()
    }

    /// What each would have scored.
    pub fn scores(&self) -> Vec<Score> {
        self.runners.iter().map(Runner::score).collect()
    }

    /// Returns what LRU at several sizes, and Redis's LFU, would have scored.
    pub fn baselines(&self) -> BaselineReport {
        self.baselines.report()
    }

    /// Continues the baselines' counts from those of the shadows that these replace.
    pub fn continue_baselines_from(&mut self, hits: Hits) {
        self.baselines.continue_from(hits);
    }

    /// Counts [`Score::more_hits`] from now on, as the real cache counts its hits.
    pub fn reset_more_hits(&mut self) {
        self.runners.iter_mut().for_each(|runner| runner.more_hits = 0.0);
    }

    /// Who should run in place of a policy that learns, because that does not pay now.
    pub fn stand_in(&self) -> Option<PolicyKind> {
        self.guard.stand_in()
    }

    /// What the tests of drift say, and how often they found one.
    pub fn drift(&self) -> (Scores, u64) {
        (self.drift.scores(), self.drifts)
    }

    /// Returns the scores with which drift was last detected. The current scores fall back within five windows, because
    /// the new traffic becomes the baseline.
    pub fn detected_scores(&self) -> Option<Scores> {
        self.detected_scores
    }

    /// Changes from where on the tests of drift vote.
    pub fn set_thresholds(&mut self, thresholds: Thresholds) {
        self.drift.set_thresholds(thresholds);
    }

    /// The pool of the miniature that has the tenant's policy: it is to be given the models that the tenant's pool is given.
    pub fn pool(&self) -> &Pool {
        self.runners[self.own()].cache.pool()
    }

    /// Begins to compare a model with how the tenant's policy goes on, or ends the last comparison.
    pub fn set_candidate(&mut self, model: Option<&Arc<Model>>) {
        self.runners.retain(|runner| matches!(runner.who, Who::Policy(_)));
        let Some(model) = model else { return };
        let own = &self.runners[self.own()].cache;
        let [control, candidate] = [Who::Control, Who::Candidate]
            .map(|who| Runner::new(who, own.fork(), SETTLES * own.len() as u64));
        candidate.cache.pool().begin_with(model.clone(), false);
        self.runners.extend([control, candidate]);
    }

    /// The candidate is in force from now on, with what it has learned since.
    pub fn promote_candidate(&mut self) {
        if let Some(candidate) = self.runners.pop_if(|runner| runner.who == Who::Candidate) {
            let own = self.own();
            self.runners[own].cache = candidate.cache;
        }
        self.set_candidate(None);
    }

    /// Has the tenant's pool learn, and sees what was done there since the last call: `allowance` requests a call on average.
    pub fn follow(&mut self, pool: &Pool, allowance: usize, now_ms: u64) {
        if self.budget != pool.room() {
            self.budget = pool.room();
            self.set_share(self.share);
        }
        let (drifts, mut count) = (self.drifts, 0);
        pool.learn_with(|seen| count = self.see(seen, allowance, now_ms));
        if self.drifts != drifts {
            pool.note_change();
            self.pool().note_change();
        }
        // Keys that are flushed, or go with their partition, leave unseen.
        let lacks =
            |of: fn(&Pool) -> u64| 2.0 * self.share * (of(pool) as f64) < of(self.lru().pool()) as f64;
        if self.entries() >= FEWEST && lacks(Pool::items) && lacks(Pool::used) {
            self.runners.iter_mut().for_each(|runner| runner.cache.resize(0, 0));
            self.set_share(self.share);
            self.warm_up();
        }
        self.pace(count, allowance);
        pool.ask_to_see(self.share);
    }

    fn lru(&self) -> &Miniature {
        &self.runners[0].cache
    }

    fn own(&self) -> usize {
        self.runners.iter().position(|runner| runner.who == Who::Policy(self.policy)).unwrap_or_default()
    }

    /// Where the hashes end that miniatures have. They count from the highest down.
    fn end(&self) -> u64 {
        (self.share * u64::MAX as f64) as u64
    }

    fn set_share(&mut self, share: f64) {
        self.share = share;
        let (end, budget) = (self.end(), (self.budget as f64 * share) as u64);
        self.runners.iter_mut().for_each(|runner| runner.cache.resize(end, budget));
        self.baselines.resize(self.budget, share);
    }

    /// Passes on what is in the share; how much that was.
    fn see(&mut self, seen: &[Seen], allowance: usize, now_ms: u64) -> usize {
        let (mut count, mut end) = (0, self.end());
        for sight in seen {
            if !sight.hash >= end {
                continue;
            }
            self.see_one(sight, now_ms);
            count += 1;
            self.owed += 1;
            let is_much = self.owed > allowance.saturating_mul(BURST) || self.entries() > ENTRIES;
            if is_much && self.share > LEAST_SHARE {
                self.set_share(self.share / 2.0);
                (self.owed, end) = (self.owed / 2, self.end());
            }
        }
        count
    }

    /// Doubles the share once the load that halved it is long over.
    fn pace(&mut self, count: usize, allowance: usize) {
        self.owed = self.owed.saturating_sub(allowance);
        self.calls = (self.calls.0 + 1, self.calls.1 + count);
        if self.calls.0 < CALM {
            return;
        }
        let is_calm = std::mem::take(&mut self.calls).1 / CALM <= allowance / 4;
        let when_full = self.entries() as f64 * self.lru().pool().budget() as f64
            / self.lru().pool().used().max(1) as f64;
        if is_calm && self.share < 1.0 && when_full < (ENTRIES / 4) as f64 {
            self.set_share(self.share * 2.0);
            self.warm_up();
        }
    }

    /// Has nothing count until the miniatures are full again.
    fn warm_up(&mut self) {
        self.warm_after = Some(self.lru().evictions());
        self.ages = Ages::default();
        self.drift.begin_anew();
        self.baselines.restart(self.share);
    }

    fn see_one(&mut self, sight: &Seen, now_ms: u64) {
        self.baselines.see(!sight.hash, sight, now_ms);
        let evictions = self.lru().evictions();
        self.warm_after.take_if(|after| evictions > *after);
        let counts = matches!(sight.deed, Deed::Hit | Deed::Missed) && self.warm_after.is_none();
        let hit = sight.deed == Deed::Hit;
        if sight.deed != Deed::Missed {
            self.size = sight.cost;
        }
        let mut prediction = None;
        for runner in &mut self.runners {
            let found = runner.cache.see(!sight.hash, sight, now_ms);
            if counts {
                runner.count(found.is_some(), hit, self.share);
            }
            if runner.who == Who::Policy(PolicyKind::Learned) {
                prediction = found.and_then(|rank| runner.cache.pool().prediction(rank));
            }
        }
        if counts && evictions > 0 {
            // All is scaled to the whole cache, so that another share is no drift.
            let horizon = (HORIZON * self.entries()) as f64 / self.share;
            let age = self.ages.read(sight.hash, self.share.recip()).filter(|age| *age < horizon);
            let prediction = prediction.map(|worth| f64::from(worth) * self.share);
            let read = Read { age, size: self.size, prediction, hit };
            if self.ages.longest() >= horizon && self.drift.see(&read) {
                self.drifts += 1;
                self.detected_scores = Some(self.drift.scores());
            }
        }
        self.in_block += u64::from(counts);
        if self.in_block == BLOCK {
            self.end_block();
        }
    }

    fn end_block(&mut self) {
        self.in_block = 0;
        let hits = self.runners.iter_mut().filter_map(|runner| match (runner.end_block(), runner.who) {
            (hits, Who::Policy(kind)) => Some((kind, hits)),
            _ => None,
        });
        let hits: Vec<(PolicyKind, u64)> = hits.collect();
        if self.entries() >= FEWEST || self.share == 1.0 {
            self.guard.add(BLOCK, &hits);
        }
    }
}
