//! How a tenant's budget on one node is divided between its primaries and its replicas; pure.
//!
//! Either side may use all that the other does not. Only when the budget is used up does the number of partitions count: it
//! gives each side a fair share, and the side that has more than that gives way. Primaries do so by evicting, and replicas by
//! having their primaries on other nodes evict.

use predis_types::planted::{self, Bug};

/// Primaries that are below their fair share may exceed a full budget by this fraction of it. That makes the replicas
/// report that they are too full, so that their primaries make room.
const OVERDRAFT: u64 = 32;

/// One tenant on one node. All amounts are bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    /// The tenant's budget.
    pub(super) total: u64,
    /// The primaries' part of it by the number of partitions.
    pub(super) fair: u64,
    /// What the primaries use.
    pub(super) primaries: u64,
    /// What the replicas use.
    pub(super) replicas: u64,
}

impl Share {
    /// What the primaries may use. `previous` is their limit until now, and `evicts` whether the policy ever evicts.
    pub(super) fn primary_limit(self, previous: u64, evicts: bool) -> u64 {
        if planted::active(Bug::BudgetByCount) {
            return self.fair;
        }
        let unused = self.total.saturating_sub(self.replicas);
        let overdraft = if evicts { self.total / OVERDRAFT } else { 0 };
        // A write that exceeded the previous limit does not raise the next one.
        let stored = self.primaries.min(previous);
        unused.max(self.fair.min(stored.max(unused.saturating_add(overdraft))))
    }

    /// What the replicas may use.
    pub(super) fn replica_limit(self) -> u64 {
        self.total.saturating_sub(self.primaries.min(self.fair))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn nothing_has_to_go_while_the_budget_is_kept() {
        let mut rng = SplitMix64::new(1);
        for _ in 0..10_000 {
            let total = 1 + rng.below(10_000);
            let primaries = rng.below(total + 1);
            let share = Share {
                total,
                fair: rng.below(total + 1),
                primaries,
                replicas: rng.below(total - primaries + 1),
            };
            let limit = share.primary_limit(rng.below(total), rng.below(2) == 0);
            assert!(limit >= total - share.replicas && limit <= total, "{share:?}");
            assert!(share.replica_limit() >= total - primaries, "{share:?}");
        }
    }

    #[test]
    fn the_side_above_its_fair_share_gives_way() {
        let full = |primaries, replicas| Share { total: 3_200, fair: 1_600, primaries, replicas };
        assert_eq!(
            (full(2_500, 1_000).primary_limit(2_500, true), full(2_500, 1_000).replica_limit()),
            (2_200, 1_600)
        );
        assert_eq!(
            (full(1_000, 2_500).primary_limit(1_000, true), full(1_000, 2_500).replica_limit()),
            (1_000, 2_200)
        );
        assert_eq!(full(700, 2_500).primary_limit(700, true), 800);
        assert_eq!(full(750, 2_500).primary_limit(700, false), 700);
    }
}
