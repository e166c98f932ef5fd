//! Computes how many replicas and primaries each node may have: its weighted share, rounded down or up.
//!
//! Replica shares are found by water-filling. Each node gets its weight times a common level, up to one replica per partition,
//! and each zone's total is clamped to the range that the distinct-zones rule allows. An assignment with the rounded shares
//! always exists, because the shares form a fractional flow (partition -> zone -> node) in a network with integer capacities.

/// The inclusive range of the number of replicas or primaries that a node may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) min: usize,
    pub(super) max: usize,
}

impl Bounds {
    /// Returns the floor and ceiling of `share`. A share within floating-point error of an integer counts as that integer.
    pub(super) fn around(share: f64) -> Bounds {
        let whole = share.round();
        if (share - whole).abs() < 1e-6 {
            return Bounds { min: whole as usize, max: whole as usize };
        }
        Bounds { min: share.floor() as usize, max: share.ceil() as usize }
    }
}

/// Returns each node's bounds on primaries: the floor and ceiling of `partitions * weight / total weight`.
pub(super) fn primary_bounds(weights: &[u32], partitions: usize) -> Vec<Bounds> {
    let all: u64 = weights.iter().map(|&w| u64::from(w)).sum();
    let bounds = |&weight: &u32| {
        let scaled = u128::from(weight) * partitions as u128;
        let all = u128::from(all.max(1));
        Bounds { min: (scaled / all) as usize, max: scaled.div_ceil(all) as usize }
    };
    weights.iter().map(bounds).collect()
}

/// Returns each node's fractional share of the `replication_factor * partitions` replicas.
pub(super) fn replica_shares(
    weights: &[u32],
    zone_of: &[usize],
    zones: usize,
    replication_factor: usize,
    partitions: usize,
) -> Vec<f64> {
    let partitions = partitions as f64;
    let mut members: Vec<Vec<f64>> = vec![Vec::new(); zones];
    for (&weight, &zone) in weights.iter().zip(zone_of) {
        members[zone].push(f64::from(weight));
    }
    // With at least as many zones as replicas, a zone holds each partition at most once. With fewer zones, each holds it at
    // least once, and the remaining replicas may share a zone.
    let max_per_partition = (replication_factor + 1).saturating_sub(zones).max(1);
    let min = if replication_factor >= zones { partitions } else { 0.0 };
    let filled = |zone: &Vec<f64>, level: f64| zone.iter().map(|w| (w * level).min(partitions)).sum::<f64>();
    let zone_share = |zone: &Vec<f64>, level: f64| {
        let max = zone.len().min(max_per_partition) as f64 * partitions;
        filled(zone, level).clamp(min, max)
    };

    let lightest = weights.iter().min().copied().unwrap_or(1);
    let full = partitions / f64::from(lightest.max(1));
    let total = replication_factor as f64 * partitions;
    let level = find_level(full, total, |level| members.iter().map(|zone| zone_share(zone, level)).sum());
    let levels: Vec<f64> = members
        .iter()
        .map(|zone| find_level(full, zone_share(zone, level), |level| filled(zone, level)))
        .collect();
    let share = |(&weight, &zone): (&u32, &usize)| (f64::from(weight) * levels[zone]).min(partitions);
    weights.iter().zip(zone_of).map(share).collect()
}

/// Returns true if every partition can span as many regions as possible when each region holds its `shares` of the replicas.
pub(super) fn spread_fits(shares: &[f64], replication_factor: usize, partitions: usize) -> bool {
    let partitions = partitions as f64;
    let slack = 1e-6;
    shares.iter().all(|&share| {
        let not_too_many = replication_factor > shares.len() || share <= partitions + slack;
        let not_too_few = replication_factor < shares.len() || share >= partitions - slack;
        not_too_many && not_too_few
    })
}

/// Finds by bisection the argument in `0..=full` at which the non-decreasing function `total_at` reaches `total`.
fn find_level(full: f64, total: f64, total_at: impl Fn(f64) -> f64) -> f64 {
    let mut low = 0.0;
    let mut high = full;
    for _ in 0..128 {
        let middle = (low + high) / 2.0;
        if total_at(middle) < total { low = middle } else { high = middle }
    }
    high
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rounded(weights: &[u32], zone_of: &[usize], zones: usize, replication_factor: usize) -> Vec<f64> {
        let shares = replica_shares(weights, zone_of, zones, replication_factor, 1000);
        shares.iter().map(|s| (s * 1000.0).round() / 1000.0).collect()
    }

    #[test]
    fn shares_follow_weights() {
        assert_eq!(rounded(&[100, 100, 200], &[0; 3], 1, 1), [250.0, 250.0, 500.0]);
        assert_eq!(rounded(&[100, 100, 200], &[0; 3], 1, 2), [500.0, 500.0, 1000.0]);
    }

    #[test]
    fn no_node_gets_two_replicas_of_a_partition() {
        assert_eq!(rounded(&[100, 100, 900], &[0; 3], 1, 2), [500.0, 500.0, 1000.0]);
        assert_eq!(rounded(&[7, 5], &[0, 0], 1, 2), [1000.0, 1000.0]);
    }

    #[test]
    fn zones_force_shares() {
        // With two replicas and two zones, each zone holds every partition once, however many nodes it has.
        assert_eq!(rounded(&[100; 3], &[0, 1, 1], 2, 2), [1000.0, 500.0, 500.0]);
        // With three replicas and two zones, each zone gets one, and the third goes to the zone with spare nodes.
        assert_eq!(rounded(&[100; 4], &[0, 1, 1, 1], 2, 3), [1000.0, 666.667, 666.667, 666.667]);
        // A zone is capped at one replica per partition, even if its weight would give it more.
        assert_eq!(rounded(&[100; 6], &[0, 0, 0, 0, 1, 2], 3, 2), [250.0, 250.0, 250.0, 250.0, 500.0, 500.0]);
    }

    #[test]
    fn bounds_are_floor_and_ceil_and_whole_shares_are_exact() {
        let b = |min, max| Bounds { min, max };
        assert_eq!(Bounds::around(85.3), b(85, 86));
        assert_eq!(Bounds::around(128.000_000_01), b(128, 128));
        assert_eq!(primary_bounds(&[100, 200, 100], 256), [b(64, 64), b(128, 128), b(64, 64)]);
        assert_eq!(primary_bounds(&[1, 1, 1], 256), [b(85, 86); 3]);
    }

    #[test]
    fn regions_are_required_only_where_they_cost_no_balance() {
        assert!(spread_fits(&[1000.0, 1000.0], 2, 1000));
        assert!(!spread_fits(&[1200.0, 800.0], 2, 1000));
        assert!(spread_fits(&[900.0, 700.0, 400.0], 2, 1000));
        assert!(spread_fits(&[2000.0], 2, 1000));
    }
}
