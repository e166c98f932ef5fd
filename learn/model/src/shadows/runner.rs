//! One shadow cache and its score.
//!
//! A few hot keys dominate the hit ratio of a sample, and they hit under every policy. A shadow cache is therefore scored by
//! how many more hits it has than the real cache on the same keys, scaled to all keys.

use predis_policy::PolicyKind;

use crate::comparison::Reads;
use crate::miniature::Miniature;
use crate::protected::ProtectedReads;

/// The factor by which the recent score decays after each block.
const RECENT_DECAY: f64 = 0.95;

/// The result of one shadow cache.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Score {
    /// What the cache simulates.
    pub kind: ShadowKind,
    /// The sampled reads.
    pub requests: u64,
    /// The sampled reads that hit.
    pub hits: u64,
    /// The sum of the miss costs of the sampled reads.
    pub cost_us: u64,
    /// The part of that sum that belongs to the hits.
    pub saved_us: u64,
    /// How many more hits than the real cache it would have had, scaled to all keys.
    pub more_hits: f64,
    /// The misses of the real cache that would have hit, scaled to all keys. Unlike `more_hits`, it is never reset.
    pub gained_hits: f64,
    /// The hits of the real cache that would have missed, likewise.
    pub lost_hits: f64,
    /// Its recent hit ratio minus that of the real cache, on the sampled keys.
    pub recent_gain: f64,
    /// Its reads of protected keys, beside those of LRU.
    pub protected: ProtectedReads,
}

/// What a shadow cache simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShadowKind {
    /// A conventional policy, or the tenant's own.
    Policy(PolicyKind),
    /// A fork of the tenant's policy, made when the experiment began.
    Control,
    /// A fork made at the same time, which restarted from the candidate model.
    Candidate,
}

impl ShadowKind {
    /// Returns the name that metrics and tables use.
    pub fn name(self) -> &'static str {
        match self {
            ShadowKind::Policy(kind) => kind.name(),
            ShadowKind::Control => "control",
            ShadowKind::Candidate => "candidate",
        }
    }
}

/// A shadow cache with its counters.
pub(super) struct Runner {
    pub(super) kind: ShadowKind,
    pub(super) cache: Miniature,
    /// The number of reads that remain of the warm-up, during which none counts.
    pub(super) warm_up_reads: u64,
    reads: Reads,
    hits: Reads,
    block_hits: Reads,
    pub(super) more_hits: f64,
    gained_hits: f64,
    lost_hits: f64,
    recent_reads: f64,
    /// How many more of the recent reads hit than in the real cache.
    recent_extra_hits: f64,
    protected: ProtectedReads,
}

impl Runner {
    pub(super) fn new(kind: ShadowKind, cache: Miniature, warm_up_reads: u64) -> Runner {
        Runner {
            kind,
            cache,
            warm_up_reads,
            reads: Reads::default(),
            hits: Reads::default(),
            block_hits: Reads::default(),
            more_hits: 0.0,
            gained_hits: 0.0,
            lost_hits: 0.0,
            recent_reads: 0.0,
            recent_extra_hits: 0.0,
            protected: ProtectedReads::default(),
        }
    }

    /// Counts a read. `share` is the sampling rate.
    pub(super) fn count(&mut self, hit: bool, real_hit: bool, cost_us: u64, share: f64) {
        if self.warm_up_reads > 0 {
            self.warm_up_reads -= 1;
            return;
        }
        let more = f64::from(i8::from(hit) - i8::from(real_hit));
        self.reads.add(cost_us);
        if hit {
            self.hits.add(cost_us);
            self.block_hits.add(cost_us);
        }
        self.more_hits += more / share;
        self.gained_hits += more.max(0.0) / share;
        self.lost_hits -= more.min(0.0) / share;
        self.recent_reads += 1.0;
        self.recent_extra_hits += more;
    }

    /// Counts a read of a protected key, besides [`Runner::count`].
    pub(super) fn count_protected(&mut self, hit: bool, lru_hit: bool) {
        if self.warm_up_reads == 0 {
            self.protected.add(hit, lru_hit);
        }
    }

    /// Ends a block, and returns its hits.
    pub(super) fn end_block(&mut self) -> Reads {
        self.recent_reads *= RECENT_DECAY;
        self.recent_extra_hits *= RECENT_DECAY;
        std::mem::take(&mut self.block_hits)
    }

    pub(super) fn score(&self) -> Score {
        let &Runner { kind, reads, hits, more_hits, gained_hits, lost_hits, .. } = self;
        Score {
            kind,
            requests: reads.count,
            hits: hits.count,
            cost_us: reads.cost_us,
            saved_us: hits.cost_us,
            more_hits,
            gained_hits,
            lost_hits,
            recent_gain: self.recent_extra_hits / self.recent_reads.max(1.0),
            protected: self.protected,
        }
    }
}
