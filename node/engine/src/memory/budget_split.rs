//! Divides a tenant's budget on one node between its primaries and its replicas. The computation has no side effects.
//!
//! Either side may use all the memory that the other does not. The number of partitions matters only when the budget is
//! exhausted: it gives each side a fair share, and the side that exceeds its share must shrink. Primaries shrink by
//! evicting. Replicas shrink by making their primaries on other nodes evict.

use predis_types::planted::{self, Bug};

/// Primaries that are below their fair share may exceed an exhausted budget by the budget divided by this number. The
/// replicas then report that they are too full, so that their primaries on other nodes evict.
const OVERDRAFT_DIVISOR: u64 = 32;

/// The budget and memory usage of one tenant on one node. All amounts are in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct BudgetSplit {
    /// The tenant's budget.
    pub(super) total: u64,
    /// The primaries' fair share of the budget, in proportion to the number of partitions.
    pub(super) fair: u64,
    /// The memory that the primaries use.
    pub(super) primaries: u64,
    /// The memory that the replicas use.
    pub(super) replicas: u64,
}

impl BudgetSplit {
    /// Returns the memory that the primaries may use. `can_evict` is false if the tenant's policy never evicts.
    pub(super) fn primary_limit(self, previous_limit: u64, can_evict: bool) -> u64 {
        if planted::active(Bug::BudgetByCount) {
            return self.fair;
        }
        let available = self.total.saturating_sub(self.replicas);
        let overdraft = if can_evict { self.total / OVERDRAFT_DIVISOR } else { 0 };
        // A write that exceeded the previous limit must not raise the next limit.
        let stored = self.primaries.min(previous_limit);
        // Within their fair share, the primaries keep what they store and may grow into the overdraft.
        let guaranteed = self.fair.min(stored.max(available.saturating_add(overdraft)));
        available.max(guaranteed)
    }

    /// Returns how far the usage exceeds the budget, or 0 if that is more than an overdraft explains.
    pub(super) fn overdraft_in_use(self) -> u64 {
        let excess = self.primaries.saturating_add(self.replicas).saturating_sub(self.total);
        if excess <= self.total / OVERDRAFT_DIVISOR { excess } else { 0 }
    }

    /// Returns the memory that the replicas may use.
    pub(super) fn replica_limit(self) -> u64 {
        self.total.saturating_sub(self.primaries.min(self.fair))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn neither_side_must_shrink_while_the_total_is_within_budget() {
        let mut rng = SplitMix64::new(1);
        for _ in 0..10_000 {
            let total = 1 + rng.below(10_000);
            let primaries = rng.below(total + 1);
            let split = BudgetSplit {
                total,
                fair: rng.below(total + 1),
                primaries,
                replicas: rng.below(total - primaries + 1),
            };
            let limit = split.primary_limit(rng.below(total), rng.below(2) == 0);
            assert!(limit >= total - split.replicas && limit <= total, "{split:?}");
            assert!(split.replica_limit() >= total - primaries, "{split:?}");
        }
    }

    #[test]
    fn the_side_above_its_fair_share_must_shrink() {
        let split = |primaries, replicas| BudgetSplit { total: 3_200, fair: 1_600, primaries, replicas };
        assert_eq!(split(2_500, 1_000).primary_limit(2_500, true), 2_200);
        assert_eq!(split(2_500, 1_000).replica_limit(), 1_600);
        assert_eq!(split(1_000, 2_500).primary_limit(1_000, true), 1_000);
        assert_eq!(split(1_000, 2_500).replica_limit(), 2_200);
        assert_eq!(split(700, 2_500).primary_limit(700, true), 800);
        assert_eq!(split(750, 2_500).primary_limit(700, false), 700);
    }
}
