//! Limits primaries whose replicas are on nodes with less memory.
//!
//! A replica cannot evict on its own. Instead, each node reports its *replica utilization*: the memory that a tenant's
//! replicas use, relative to their limit. The nodes with the primaries react by capping how much of their own budget they
//! use.
//!
//! A primary stops growing as soon as one of its replicas is too full, and then shrinks in proportion to the excess. The cap
//! is lifted as soon as all of its replicas have free memory again, so that nothing is evicted needlessly. Primaries do not
//! coordinate with each other. All utilizations and caps are in thousandths.
//!
//! A report describes the past, and may arrive after a flush has emptied the primaries. So a cap starts from their recent peak
//! usage. The current usage would leave an empty cache without memory.

use super::{
    Memory,
    table::{FULL_PERMILLE, Tenant},
    tenants::PrimaryUsage,
};
use crate::partitions::ReplicationQueue;
use predis_types::{Replica, TenantId, lock};
use std::collections::{BTreeMap, BTreeSet};

/// The replica utilization that a reduced cap aims for.
const TARGET_UTILIZATION: u32 = 960;

/// Above this utilization, replicas are too full. It is over 100 % because a full cache on nodes with equal memory runs at
/// 100 %.
const HIGH_WATERMARK: u32 = 1_020;

/// Below this utilization, the cap is lifted. Between the two watermarks the cap stays unchanged, which prevents
/// oscillation.
const LOW_WATERMARK: u32 = 890;

/// A utilization up to this value is not reported.
const REPORT_THRESHOLD: u32 = 500;

/// The lowest cap that is ever set.
const MIN_CAP: u32 = 10;

/// One node's replica utilization for each tenant.
pub(super) type UtilizationByTenant = BTreeMap<TenantId, u32>;

/// Returns the next cap for primaries that are held at `cap` and whose fullest replica node reports `utilization`.
fn next_cap(cap: u32, utilization: u32) -> u32 {
    let next = if utilization > HIGH_WATERMARK {
        // The cap is at most halved in one step, because a node that is about to lose replicas is too full only briefly.
        (cap * TARGET_UTILIZATION / utilization).max(cap / 2)
    } else if utilization >= LOW_WATERMARK {
        cap
    } else {
        FULL_PERMILLE
    };
    next.clamp(MIN_CAP, FULL_PERMILLE)
}

/// Returns the tenants whose utilization is at least `threshold` in `report`, but not in `other`.
fn only_in(
    report: &UtilizationByTenant,
    other: &UtilizationByTenant,
    threshold: u32,
) -> impl Iterator<Item = TenantId> {
    let reaches = move |utilization: &u32| *utilization >= threshold;
    let tenants = report.iter().filter(move |(_, utilization)| reaches(utilization)).map(|(id, _)| *id);
    tenants.filter(move |id| !other.get(id).is_some_and(reaches))
}

impl Memory {
    /// Returns this node's replica utilization, in thousandths, for each tenant whose replicas use more than half of their
    /// limit.
    pub fn replica_utilization(&self) -> Vec<(TenantId, u32)> {
        let table = self.tenants.load();
        table
            .ids()
            .map(|id| (id, table.replica_utilization(id)))
            .filter(|(_, utilization)| *utilization > REPORT_THRESHOLD)
            .collect()
    }

    /// Records the replica utilization, in thousandths by tenant, that the node behind `queue` has reported. The report is
    /// ignored if this node no longer replicates to that node, because no later report would correct it.
    pub fn record_replica_utilization(&self, queue: &ReplicationQueue, report: BTreeMap<TenantId, u32>) {
        let mut reports = lock(&self.utilization_reports);
        if queue.is_closed() {
            return;
        }
        let previous = reports.entry(queue.to).or_default();
        let newly_full: Vec<TenantId> = only_in(&report, previous, HIGH_WATERMARK + 1).collect();
        let has_freed_memory = only_in(previous, &report, LOW_WATERMARK).next().is_some();
        for id in report.keys() {
            if let Some(tenant) = self.tenants.load().tenants.get(id) {
                tenant.sample_primary_peak();
            }
        }
        *previous = report;
        drop(reports);
        if has_freed_memory {
            self.lift_needless_caps();
        }
        // The primaries stop growing at once. By the next periodic adjustment they could overfill a small node many times
        // over.
        if !newly_full.is_empty() {
            let _update_guard = self.tenants.lock_for_update();
            self.tenants.update_primary_caps(|id, PrimaryUsage { cap, peak }| {
                if newly_full.contains(&id) { cap.min(peak.max(MIN_CAP)) } else { cap }
            });
        }
    }

    /// Forgets the reports of nodes other than `targets`, and lifts the caps that only those have justified.
    pub(super) fn retain_reports(&self, targets: &BTreeSet<Replica>) {
        let forgotten =
            lock(&self.utilization_reports).extract_if(.., |replica, _| !targets.contains(replica)).count();
        if forgotten > 0 {
            self.lift_needless_caps();
        }
    }

    /// Lifts the caps of the tenants whose replicas all have free memory.
    fn lift_needless_caps(&self) {
        let _update_guard = self.tenants.lock_for_update();
        let reports = lock(&self.utilization_reports);
        let full = reports.values().flatten().filter(|(_, utilization)| **utilization >= LOW_WATERMARK);
        let full: BTreeSet<TenantId> = full.map(|(id, _)| *id).collect();
        drop(reports);
        self.tenants
            .update_primary_caps(|id, usage| if full.contains(&id) { usage.cap } else { FULL_PERMILLE });
    }

    /// Adjusts the cap on each tenant's primaries to the memory that their replicas have. Call it about twice a second and
    /// not much more often, because the reports must already reflect the previous adjustment.
    pub fn adjust_primary_caps(&self) {
        // The lock is taken before the reports are read. Otherwise an older report could lift a cap that
        // `record_replica_utilization` has just set.
        let update_guard = self.tenants.lock_for_update();
        let highest = consume_reports(lock(&self.utilization_reports).values_mut());
        let table = self.tenants.load();
        let limits: Vec<_> = table.ids().filter_map(|id| Some((id, table.pool(id)?.budget()))).collect();
        self.tenants.update_primary_caps(|id, PrimaryUsage { cap, peak }| {
            let utilization = highest.get(&id).copied().unwrap_or(REPORT_THRESHOLD);
            // A reduction starts from the usage, because lowering a cap that is not reached would free nothing. Without
            // eviction the usage does not follow the cap, so reductions must not accumulate.
            let base = match utilization > HIGH_WATERMARK {
                true if table.can_evict(id) => cap.min(peak),
                true => peak,
                false => cap,
            };
            next_cap(base, utilization)
        });
        table.tenants.values().for_each(Tenant::decay_primary_peak);
        drop(update_guard);
        self.rebalance_beside_writes(&limits);
    }
}

/// Returns the highest utilization that any node has reported for each tenant.
///
/// A report of being too full justifies one reduction, and afterwards only holds the cap. A silent node sends no new report, and
/// its last one would otherwise shrink the primaries again and again.
fn consume_reports<'a>(reports: impl Iterator<Item = &'a mut UtilizationByTenant>) -> UtilizationByTenant {
    let mut highest = BTreeMap::new();
    for (id, utilization) in reports.flatten() {
        let entry = highest.entry(*id).or_insert(0);
        *entry = (*entry).max(*utilization);
        *utilization = HIGH_WATERMARK.min(*utilization);
    }
    highest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result of [`simulate`].
    struct Simulation {
        /// The replica node's utilization at each adjustment.
        history: Vec<u32>,
        /// The final cap of each primary.
        caps: Vec<u32>,
    }

    /// Simulates primaries with the given `budgets` that grow as far as they may, and whose replicas share one node with
    /// `replica_bytes` of memory. If `reports_are_late`, a reduction shows in the reports only one adjustment later.
    fn simulate(budgets: &[u64], replica_bytes: u64, reports_are_late: bool) -> Simulation {
        let mut caps = vec![FULL_PERMILLE; budgets.len()];
        let mut used = vec![0; budgets.len()];
        let utilization = |used: &[u32]| {
            let bytes: u64 =
                budgets.iter().zip(used).map(|(budget, used)| budget * u64::from(*used) / 1_000).sum();
            u32::try_from(bytes * 1_000 / replica_bytes).unwrap()
        };
        let mut previous = 0;
        let mut history = Vec::new();
        for _ in 0..200 {
            used = used.iter().zip(&caps).map(|(used, cap)| *used.min(cap)).collect();
            while used != caps && utilization(&used) <= HIGH_WATERMARK {
                used = used.iter().zip(&caps).map(|(used, cap)| (used + 1).min(*cap)).collect();
            }
            let current = utilization(&used);
            let reported = if reports_are_late { previous.max(current) } else { current };
            previous = current;
            history.push(current);
            caps = used.iter().map(|used| next_cap(*used, reported)).collect();
        }
        Simulation { history, caps }
    }

    #[test]
    fn a_small_replica_node_limits_its_primaries_without_oscillation() {
        for (budgets, replica_bytes) in
            [(&[100_000u64][..], 25_000), (&[100_000, 30_000], 60_000), (&[9_000_000], 100_000)]
        {
            for reports_are_late in [false, true] {
                let history = simulate(budgets, replica_bytes, reports_are_late).history;
                let settled = &history[60..];
                let expected = LOW_WATERMARK - 10..=HIGH_WATERMARK;
                assert!(settled.iter().all(|value| expected.contains(value)), "{budgets:?}: {history:?}");
                assert!(settled.windows(2).all(|pair| pair[0] == pair[1]), "it must converge: {history:?}");
            }
        }
    }

    #[test]
    fn primaries_are_not_capped_while_replicas_have_free_memory() {
        let Simulation { history, caps } = simulate(&[100_000, 100_000], 240_000, false);
        assert_eq!(caps, vec![FULL_PERMILLE; 2]);
        assert_eq!(history.iter().max(), Some(&833));
        assert_eq!(next_cap(100, LOW_WATERMARK - 1), FULL_PERMILLE, "the cap must be lifted in one step");
    }

    #[test]
    fn a_cap_is_at_most_halved_per_step_and_never_reaches_zero() {
        assert_eq!(next_cap(FULL_PERMILLE, u32::MAX / FULL_PERMILLE), 500);
        assert_eq!(next_cap(MIN_CAP, 5_000), MIN_CAP);
    }
}
