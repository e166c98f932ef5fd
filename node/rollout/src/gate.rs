//! Whether the new group serves as well as the old one does at the same time: errors, latency, hit ratio.
//!
//! A window counts against it when its share of bad calls exceeds the old group's by more than is allowed, and by three
//! standard errors. Several must: slow calls come in bursts.

use crate::evaluation::{Check, Measure, Proportion};
use predis_types::NodeId;
use std::collections::{BTreeMap, VecDeque};

/// The gate fails when this many of the last [`WINDOWS`] windows have exceeded a limit.
pub const STRIKES_TO_FAIL: usize = 3;

/// The number of windows over which strikes are counted.
pub const WINDOWS: usize = 5;

/// A call is slow beyond four times the old group's p99, and never within this bucket: 8 ms.
const QUICK_BUCKET: usize = 13;

/// So many times the allowed share may miss more: keys differ more than nodes do.
const MISS_FACTOR: f64 = 5.0;

/// Which group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The one that has the partitions.
    Old,
    /// The one that is on trial.
    New,
}

/// What a node has counted since it booted.
#[derive(Clone, Debug, Default)]
pub struct Vitals {
    /// Commands and connections, refused ones included.
    pub calls: u64,
    /// Those that failed by what may be the node's fault.
    pub errors: u64,
    /// Commands on keys that took up to 1, 2, 4 and so on microseconds.
    pub latency: Vec<u64>,
    /// By partition, keys that were read, and those of them that were missing.
    pub reads: BTreeMap<u16, (u64, u64)>,
}

impl Vitals {
    /// Adds what was counted between two moments. Counters that were reset add nothing.
    fn add(&mut self, now: &Vitals, before: &Vitals) {
        self.calls += now.calls.saturating_sub(before.calls);
        self.errors += now.errors.saturating_sub(before.errors);
        self.latency.resize(self.latency.len().max(now.latency.len()), 0);
        for (bucket, count) in now.latency.iter().enumerate() {
            self.latency[bucket] += count.saturating_sub(before.latency.get(bucket).copied().unwrap_or(0));
        }
        for (partition, (reads, misses)) in &now.reads {
            let (then, sum) =
                (before.reads.get(partition).unwrap_or(&(0, 0)), self.reads.entry(*partition).or_default());
            *sum = (sum.0 + reads.saturating_sub(then.0), sum.1 + misses.saturating_sub(then.1));
        }
    }
}

/// Compares how many events of two histograms were slow. Slow means four times the old histogram's `quantile`. Returns `None` if
/// the old histogram has no buckets.
fn slowness(
    new: &[u64],
    old: &[u64],
    tolerance: f64,
    quantile: f64,
    measure: impl Fn(u64) -> Measure,
) -> Option<Check> {
    let beyond = |counts: &[u64], bucket: usize| {
        Proportion::of(counts.iter().skip(bucket + 1).sum(), counts.iter().sum())
    };
    let usual = (0..old.len()).find(|bucket| beyond(old, *bucket).ratio() <= 1.0 - quantile)?;
    let bucket = (usual + 2).clamp(QUICK_BUCKET, 32);
    Some(Check::new(measure(1 << bucket), beyond(new, bucket), beyond(old, bucket), tolerance))
}

/// The result of one window or step.
pub(crate) struct Outcome {
    /// The comparisons in which the new group had any events.
    pub(crate) checks: Vec<Check>,
    /// The comparison that makes the gate fail, if it does.
    pub(crate) failure: Option<Check>,
}

impl Outcome {
    /// Creates an outcome that fails with the first check that is exceeded.
    fn of(checks: impl IntoIterator<Item = Option<Check>>) -> Outcome {
        let checks: Vec<Check> = checks.into_iter().flatten().filter(|check| check.new.total > 0.0).collect();
        Outcome { failure: checks.iter().copied().find(Check::is_exceeded), checks }
    }
}

/// Watches one rollout.
#[derive(Default)]
pub struct Gate {
    last: BTreeMap<NodeId, Vitals>,
    /// By side: this window, and this step.
    window: [Vitals; 2],
    step: [Vitals; 2],
    /// How long each node took to answer the leader in this window: a starved one cannot time itself.
    probes: BTreeMap<NodeId, (Side, [u64; 24])>,
    /// The old group before anything moved.
    baseline: Option<Vitals>,
    /// For each of the latest windows, newest first, the first check that it exceeded.
    strikes: VecDeque<Option<Check>>,
}

impl Gate {
    /// A node took so long to answer, or was given up after it.
    pub fn probed(&mut self, node: NodeId, side: Side, took_us: u64) {
        let (_, buckets) = self.probes.entry(node).or_insert((side, [0; _]));
        buckets[(took_us.next_power_of_two().ilog2() as usize).min(buckets.len() - 1)] += 1;
    }

    /// A node has said what it counts.
    pub fn heard(&mut self, node: NodeId, side: Side, now: Vitals) {
        if let Some(before) = self.last.get(&node) {
            self.window[side as usize].add(&now, before);
            self.step[side as usize].add(&now, before);
        }
        self.last.insert(node, now);
    }

    /// Ends a window. It fails the gate only if enough earlier windows exceeded a limit too.
    pub(crate) fn end_window(&mut self, health: f64) -> Outcome {
        let window = std::mem::take(&mut self.window);
        let traffic = self.baseline.as_ref().map(|baseline| {
            let [old, new] = &window;
            let measure = |threshold_us| Measure::Latency { threshold_us };
            let latency = slowness(&new.latency, &busier(old, baseline).latency, 1.0 - health, 0.99, measure);
            [Some(errors(&window, baseline, health)), latency, misses(&window, baseline, health)]
        });
        let mut outcome = Outcome::of(traffic.into_iter().flatten().chain([self.slowest_node(health)]));
        self.strikes.truncate(WINDOWS - 1);
        self.strikes.push_front(outcome.failure);
        outcome.failure.take_if(|_| self.strikes() < STRIKES_TO_FAIL);
        outcome
    }

    /// Returns how many of the latest windows exceeded a limit.
    pub(crate) fn strikes(&self) -> usize {
        self.strikes.iter().flatten().count()
    }

    /// Returns a check that one of the last two windows exceeded. No step is taken while there is one.
    pub(crate) fn doubt(&self) -> Option<Check> {
        self.strikes.iter().take(2).flatten().next().copied()
    }

    /// Ends a step, whose sums show what is too rare for a window.
    pub(crate) fn end_step(&mut self, health: f64) -> Outcome {
        let step = std::mem::take(&mut self.step);
        let baseline = self.baseline.get_or_insert_with(|| step[0].clone());
        Outcome::of([Some(errors(&step, baseline, health)), misses(&step, baseline, health)])
    }

    /// Compares the probes of each new node with those of the old group, and returns the worst result.
    fn slowest_node(&mut self, health: f64) -> Option<Check> {
        let (old, new): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.probes).into_iter().partition(|(_, (side, _))| *side == Side::Old);
        let old: [u64; 24] =
            std::array::from_fn(|bucket| old.iter().map(|(_, (_, counts))| counts[bucket]).sum());
        let checks = new.iter().filter_map(|&(node, (_, counts))| {
            // There are too few probes for a p99.
            slowness(&counts, &old, 1.0 - health, 0.9, |threshold_us| Measure::Probes { node, threshold_us })
        });
        checks.max_by(|a, b| {
            a.is_exceeded().cmp(&b.is_exceeded()).then(a.new.ratio().total_cmp(&b.new.ratio()))
        })
    }
}

/// The old group now, or as it was once it serves no keys any more.
fn busier<'v>(old: &'v Vitals, baseline: &'v Vitals) -> &'v Vitals {
    if old.latency.iter().any(|count| *count > 0) { old } else { baseline }
}

fn errors([old, new]: &[Vitals; 2], baseline: &Vitals, health: f64) -> Check {
    let failed = |vitals: &Vitals| Proportion::of(vitals.errors, vitals.calls);
    // An old group that nobody has called would excuse anything: it is taken to have failed none of as many.
    let usual =
        Some(busier(old, baseline)).filter(|old| old.calls > 0).map_or(Proportion::of(0, new.calls), failed);
    Check::new(Measure::Errors, failed(new), usual, 1.0 - health)
}

/// Holds each partition to its own ratio before it moved, and to how the old group's have changed since.
fn misses(sides: &[Vitals; 2], baseline: &Vitals, health: f64) -> Option<Check> {
    let [(old, old_before), (new, new_before)] = sides.each_ref().map(|side| {
        let (mut now, mut expected, mut known) = (Proportion::default(), 0.0, 0.0);
        for (partition, &(reads, missed)) in side.reads.iter().filter(|(_, (reads, _))| *reads > 0) {
            let Some(&(then, missed_then)) = baseline.reads.get(partition).filter(|(then, _)| *then > 0)
            else {
                continue;
            };
            now.bad += missed.min(reads) as f64;
            now.total += reads as f64;
            expected += reads as f64 * Proportion::of(missed_then, then).ratio();
            known += then as f64;
        }
        (now, Proportion { bad: known * expected / now.total.max(1.0), total: known })
    });
    // Without the old group nothing tells a change of the traffic from a fault.
    let expected =
        (old.total > 0.0).then(|| new_before.ratio() + (old.ratio() - old_before.ratio()).max(0.0))?;
    // A few reads before the move may all have hit by chance, and would count in every window.
    let total = Some(new_before.total.min(old.total)).filter(|total| *total >= 30.0)?;
    let usual = Proportion { bad: expected.min(1.0) * total, total };
    Some(Check::new(Measure::Misses, new, usual, MISS_FACTOR * (1.0 - health)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    /// Thousandths of calls that fail, are slow, miss beyond their partition's ratio; and of probes that are slow.
    type Odds = [u64; 4];
    const WELL: Odds = [2, 5, 0, 20];

    /// Partition 0, which misses far more than the others, moves after five windows; why the gate fails in twenty more.
    fn verdict(seed: u64, calls: u64, odds: [Odds; 2]) -> Option<String> {
        let (mut gate, mut rng) = (Gate::default(), SplitMix64::new(seed));
        let mut nodes = [(); 2].map(|()| Vitals { latency: vec![0; 24], ..Vitals::default() });
        let mut happens = |thousandths: u64| u64::from(rng.below(1000) < thousandths);
        (0..25).find_map(|window| {
            let odds = if window < 5 { [WELL; 2] } else { odds };
            for partition in (0..calls).map(|call| (call % 10) as u16) {
                let side = usize::from(window >= 5 && partition == 0);
                let (node, [fails, slow, missing, _]) = (&mut nodes[side], odds[side]);
                node.calls += 1;
                node.errors += happens(fails);
                node.latency[4 + 12 * happens(slow) as usize] += 1;
                let reads = node.reads.entry(partition).or_default();
                *reads = (reads.0 + 1, reads.1 + happens(missing + if partition == 0 { 400 } else { 50 }));
            }
            for side in [Side::Old, Side::New] {
                (0..20).for_each(|_| {
                    gate.probed(NodeId(side as u64), side, 300 + 80_000 * happens(odds[side as usize][3]))
                });
                gate.heard(NodeId(side as u64), side, nodes[side as usize].clone());
            }
            let failure = gate.end_window(0.99).failure;
            let failure = failure.or_else(|| (window % 20 == 4).then(|| gate.end_step(0.99))?.failure);
            failure.map(|check| check.to_string())
        })
    }

    #[test]
    fn equal_groups_pass_however_little_they_serve_and_whatever_befalls_both() {
        for (seed, calls) in (0..200).zip([0, 10, 100, 2_000].into_iter().cycle()) {
            assert_eq!(verdict(seed, calls, [WELL; 2]), None);
            assert_eq!(verdict(seed, calls, [[100, 200, 300, 500]; 2]), None);
        }
    }

    #[test]
    fn a_window_reports_what_each_group_counted() {
        let mut gate = Gate::default();
        let mut window = |old: (u64, u64), new: (u64, u64)| {
            for (side, (calls, errors)) in [(Side::Old, old), (Side::New, new)] {
                let vitals = Vitals { calls, errors, latency: vec![calls - errors], ..Vitals::default() };
                gate.heard(NodeId(side as u64), side, vitals);
            }
            let outcome = gate.end_window(0.99);
            gate.end_step(0.99);
            outcome
        };
        assert_eq!(window((500, 5), (0, 0)).checks, []);
        let outcome = window((2_500, 25), (1_000, 100));
        let errors = outcome.checks[0];
        assert_eq!(
            (errors.measure, errors.old, errors.new),
            (Measure::Errors, Proportion::of(20, 2_000), Proportion::of(100, 1_000))
        );
        assert!(errors.is_exceeded() && outcome.failure.is_none());
        assert_eq!((gate.strikes(), gate.doubt()), (1, Some(errors)));
    }

    #[test]
    fn each_kind_of_harm_fails_it_in_its_own_words() {
        for (odds, words) in [
            ([30, 5, 0, 20], "calls failed"),
            ([2, 100, 0, 20], "calls took over 8 ms"),
            ([2, 5, 150, 20], "reads missed"),
            ([2, 5, 0, 600], "node 1's replies"),
        ] {
            assert!(
                (0..10).all(|seed| verdict(seed, 5_000, [WELL, odds]).is_some_and(|why| why.contains(words))),
                "{words}"
            );
        }
    }
}
