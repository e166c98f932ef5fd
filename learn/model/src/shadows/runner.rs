//! One miniature and its score.
//!
//! A few hot keys decide the hit ratio of a sample, and hit under every policy. So a miniature counts by how many hits it is ahead
//! of the real cache on the same keys, scaled to all keys. Does not know the other miniatures.

use predis_policy::PolicyKind;

use crate::miniature::Miniature;

/// What is left of the recent score after a block.
const KEPT: f64 = 0.95;

/// What one policy would have scored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Score {
    /// Who.
    pub who: Who,
    /// The reads that it saw.
    pub requests: u64,
    /// Those that hit.
    pub hits: u64,
    /// How many hits more than the real cache a whole cache would have had.
    pub more_hits: f64,
    /// The misses of the real cache that would have hit, scaled to all keys. Unlike `more_hits`, it is never reset.
    pub gained_hits: f64,
    /// The hits of the real cache that would have missed, likewise.
    pub lost_hits: f64,
    /// By how much its hit ratio is above that of the real cache of late, on the keys that it sees.
    pub recent_gain: f64,
}

/// Who is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// A policy: a plain one, or that in force.
    Policy(PolicyKind),
    /// The policy in force since the trial began, as it would have gone on.
    Control,
    /// The same if it had begun anew with the candidate then.
    Candidate,
}

impl Who {
    /// As it is named in metrics and tables.
    pub fn name(self) -> &'static str {
        match self {
            Who::Policy(kind) => kind.name(),
            Who::Control => "control",
            Who::Candidate => "candidate",
        }
    }
}

/// One miniature, and how it went.
pub(super) struct Runner {
    pub(super) who: Who,
    pub(super) cache: Miniature,
    /// So many more reads do not count.
    settling: u64,
    requests: u64,
    hits: u64,
    block_hits: u64,
    pub(super) more_hits: f64,
    gained_hits: f64,
    lost_hits: f64,
    /// Recent reads, and how many more of them hit than in the real cache.
    recent: (f64, f64),
}

impl Runner {
    pub(super) fn new(who: Who, cache: Miniature, settling: u64) -> Runner {
        Runner {
            who,
            cache,
            settling,
            requests: 0,
            hits: 0,
            block_hits: 0,
            more_hits: 0.0,
            gained_hits: 0.0,
            lost_hits: 0.0,
            recent: (0.0, 0.0),
        }
    }

    /// Counts a read of one in this share of the keys.
    pub(super) fn count(&mut self, hit: bool, real_hit: bool, share: f64) {
        if self.settling > 0 {
            self.settling -= 1;
            return;
        }
        let more = f64::from(i8::from(hit) - i8::from(real_hit));
        self.requests += 1;
        self.hits += u64::from(hit);
        self.block_hits += u64::from(hit);
        self.more_hits += more / share;
        self.gained_hits += more.max(0.0) / share;
        self.lost_hits -= more.min(0.0) / share;
        self.recent = (self.recent.0 + 1.0, self.recent.1 + more);
    }

    /// Ends a block; its hits.
    pub(super) fn end_block(&mut self) -> u64 {
        self.recent = (self.recent.0 * KEPT, self.recent.1 * KEPT);
        std::mem::take(&mut self.block_hits)
    }

    pub(super) fn score(&self) -> Score {
        let &Runner { who, requests, hits, more_hits, gained_hits, lost_hits, recent, .. } = self;
        Score {
            who,
            requests,
            hits,
            more_hits,
            gained_hits,
            lost_hits,
            recent_gain: recent.1 / recent.0.max(1.0),
        }
    }
}
