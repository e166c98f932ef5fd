//! What happened to each partition in a span of time, summed over the nodes that noticed it.

use super::{Primary, Side};
use crate::vitals::{PartitionTraffic, QUICK_EXPONENT, SLOW_BUCKETS, Vitals};
use predis_types::NodeId;
use std::collections::BTreeMap;

/// The events of one partition. They are fractional where a node's totals had to be spread over its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    /// How long the partition was observed, in milliseconds.
    pub(super) ms: f64,
    pub(super) calls: f64,
    /// All failed calls, including `outages`.
    pub(super) errors: f64,
    pub(super) outages: f64,
    pub(super) reads: f64,
    pub(super) misses: f64,
    pub(super) slow: [f64; SLOW_BUCKETS],
}

impl Counts {
    pub(super) fn add(&mut self, other: &Counts, weight: f64) {
        self.ms += weight * other.ms;
        self.calls += weight * other.calls;
        self.errors += weight * other.errors;
        self.outages += weight * other.outages;
        self.reads += weight * other.reads;
        self.misses += weight * other.misses;
        self.slow.iter_mut().zip(other.slow).for_each(|(sum, count)| *sum += weight * count);
    }

    /// Returns how many calls took longer than 2 to the power `exponent` microseconds.
    pub(super) fn slower_than(&self, exponent: usize) -> f64 {
        self.slow.iter().skip(exponent - QUICK_EXPONENT).sum()
    }

    fn of_partition(now: &PartitionTraffic, before: &PartitionTraffic) -> Counts {
        let outages = increase(now.outages, before.outages);
        Counts {
            calls: increase(now.calls, before.calls),
            errors: increase(now.errors, before.errors) + outages,
            outages,
            slow: std::array::from_fn(|bucket| increase(now.slow[bucket], before.slow[bucket])),
            ..Counts::default()
        }
    }

    fn of_node(now: &Vitals, before: &Vitals) -> Counts {
        let mut counts = Counts {
            calls: increase(now.calls, before.calls),
            errors: increase(now.errors, before.errors),
            ..Counts::default()
        };
        for (bucket, (now, before)) in
            now.latency.iter().zip(&before.latency).skip(QUICK_EXPONENT + 1).enumerate()
        {
            counts.slow[bucket.min(SLOW_BUCKETS - 1)] += increase(*now, *before);
        }
        counts
    }
}

/// A counter that was reset by a restart adds nothing.
fn increase(now: u64, before: u64) -> f64 {
    now.saturating_sub(before) as f64
}

/// The events of the whole cluster in a span of time.
#[derive(Clone, Debug, Default)]
pub(super) struct Span {
    pub(super) ms: f64,
    /// Indexed by partition.
    pub(super) partitions: Vec<Counts>,
    /// The failures that concern no partition, by the node that reported them.
    pub(super) unrouted: BTreeMap<NodeId, (Side, Counts)>,
}

impl Span {
    /// Returns a span of `ms` milliseconds in which nothing has happened yet.
    pub(super) fn empty(partitions: usize, ms: f64) -> Span {
        Span {
            ms,
            partitions: vec![Counts { ms, ..Counts::default() }; partitions],
            unrouted: BTreeMap::new(),
        }
    }

    pub(super) fn sum<'a>(spans: impl IntoIterator<Item = &'a Span>) -> Span {
        let mut sum = Span::default();
        spans.into_iter().for_each(|span| sum.add(span));
        sum
    }

    pub(super) fn add(&mut self, other: &Span) {
        self.ms += other.ms;
        self.partitions.resize(other.partitions.len(), Counts::default());
        self.partitions.iter_mut().zip(&other.partitions).for_each(|(sum, counts)| sum.add(counts, 1.0));
        for (node, (side, counts)) in &other.unrouted {
            self.unrouted.entry(*node).or_insert((*side, Counts::default())).1.add(counts, 1.0);
        }
    }

    /// Returns the sum of all partitions.
    pub(super) fn total(&self) -> Counts {
        let mut total = Counts::default();
        self.partitions.iter().for_each(|counts| total.add(counts, 1.0));
        total
    }

    /// Adds the reads that a node has executed between two reports.
    pub(super) fn add_reads(&mut self, now: &Vitals, before: &Vitals) {
        for (partition, (reads, misses)) in &now.reads {
            let (earlier_reads, earlier_misses) = before.reads.get(partition).copied().unwrap_or_default();
            if let Some(counts) = self.partitions.get_mut(usize::from(*partition)) {
                counts.reads += increase(*reads, earlier_reads);
                counts.misses += increase(*misses, earlier_misses);
            }
        }
    }

    /// Adds what a node's clients saw between two reports. Each command counts for its partition, wherever it was sent.
    pub(super) fn add_traffic(&mut self, node: NodeId, side: Side, now: &Vitals, before: &Vitals) {
        let (Some(now), Some(before)) = (&now.traffic, &before.traffic) else { return };
        let none = PartitionTraffic::default();
        for (partition, traffic) in &now.partitions {
            if let Some(counts) = self.partitions.get_mut(usize::from(*partition)) {
                counts.add(
                    &Counts::of_partition(traffic, before.partitions.get(partition).unwrap_or(&none)),
                    1.0,
                );
            }
        }
        let outages = increase(now.unrouted_outages, before.unrouted_outages);
        let errors = increase(now.unrouted_errors, before.unrouted_errors) + outages;
        self.unrouted.insert(node, (side, Counts { errors, outages, ..Counts::default() }));
    }

    /// Spreads a node's totals between two reports evenly over the partitions of which it is the primary. That is the best guess
    /// while some node's release does not count by partition.
    pub(super) fn add_totals(
        &mut self,
        node: NodeId,
        primaries: &[Option<Primary>],
        now: &Vitals,
        before: &Vitals,
    ) {
        let is_own = |primary: &Option<Primary>| primary.is_some_and(|primary| primary.node == node);
        let share = 1.0 / primaries.iter().filter(|primary| is_own(primary)).count() as f64;
        let totals = Counts::of_node(now, before);
        for (counts, _) in self.partitions.iter_mut().zip(primaries).filter(|(_, primary)| is_own(primary)) {
            counts.add(&totals, share);
        }
    }
}
