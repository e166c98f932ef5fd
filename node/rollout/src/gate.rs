//! Whether the new group serves as well as the old one does at the same time: errors, latency, hit ratio.
//!
//! A window counts against it when its share of bad calls exceeds the old group's by more than is allowed, and by three
//! standard errors. Several must: slow calls come in bursts.

use predis_types::NodeId;
use std::collections::{BTreeMap, VecDeque};

/// The gate fails when so many of the last windows count against the new group.
const STRIKES: usize = 3;
const WINDOWS: usize = 5;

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

/// So many bad ones of so many.
#[derive(Clone, Copy)]
struct Share(f64, f64);

impl Share {
    fn of(bad: u64, all: u64) -> Share {
        Share(bad.min(all) as f64, all as f64)
    }

    fn ratio(self) -> f64 {
        self.0 / self.1.max(1.0)
    }

    /// With one bad and one good more (Agresti and Caffo), so that a few calls prove nothing.
    fn variance(self) -> f64 {
        let ratio = (self.0 + 1.0) / (self.1 + 2.0);
        ratio * (1.0 - ratio) / (self.1 + 2.0)
    }

    /// In words, if it is worse than the other by more than is allowed.
    fn worse(self, other: Share, allowed: f64, what: &str) -> Option<String> {
        // One bad call of one is beyond three standard errors, and still chance.
        let is_worse = self.0 > 1.0
            && self.ratio() - other.ratio() - allowed > 3.0 * (self.variance() + other.variance()).sqrt();
        is_worse
            .then(|| format!("{:.1}% of {what}, against {:.1}%", 100.0 * self.ratio(), 100.0 * other.ratio()))
    }
}

fn slower(new: &[u64], old: &[u64], (allowed, usual): (f64, f64), what: &str) -> Option<String> {
    let beyond =
        |counts: &[u64], bucket: usize| Share::of(counts.iter().skip(bucket + 1).sum(), counts.iter().sum());
    let bucket = ((0..old.len()).find(|bucket| beyond(old, *bucket).ratio() <= 1.0 - usual)? + 2)
        .clamp(QUICK_BUCKET, 32);
    beyond(new, bucket).worse(
        beyond(old, bucket),
        allowed,
        &format!("{what} took over {} ms", (1u64 << bucket) / 1000),
    )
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
    strikes: VecDeque<Option<String>>,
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

    /// Ends a window; why the gate fails, if it does.
    pub(crate) fn end_window(&mut self, health: f64) -> Option<String> {
        let window = std::mem::take(&mut self.window);
        let strike = self.baseline.as_ref().and_then(|baseline| {
            let [old, new] = &window;
            errors(&window, baseline, health)
                .or_else(|| {
                    slower(&new.latency, &busier(old, baseline).latency, (1.0 - health, 0.99), "its calls")
                })
                .or_else(|| misses(&window, baseline, health))
        });
        let strike = strike.or(self.slow_node(health));
        self.strikes.truncate(WINDOWS - 1);
        self.strikes.push_front(strike.clone());
        strike.filter(|_| self.strikes.iter().flatten().count() >= STRIKES)
    }

    /// Whether one of the last two windows counted against the new group: then no step is taken.
    pub(crate) fn has_doubts(&self) -> bool {
        self.strikes.iter().take(2).any(Option::is_some)
    }

    /// Ends a step, whose sums show what is too rare for a window; why the gate fails, if it does.
    pub(crate) fn end_step(&mut self, health: f64) -> Option<String> {
        let step = std::mem::take(&mut self.step);
        let baseline = self.baseline.get_or_insert_with(|| step[0].clone());
        errors(&step, baseline, health).or_else(|| misses(&step, baseline, health))
    }

    fn slow_node(&mut self, health: f64) -> Option<String> {
        let (old, new): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.probes).into_iter().partition(|(_, (side, _))| *side == Side::Old);
        let old: [u64; 24] =
            std::array::from_fn(|bucket| old.iter().map(|(_, (_, counts))| counts[bucket]).sum());
        // There are too few probes for a p99.
        new.iter().find_map(|(node, (_, counts))| {
            slower(counts, &old, (1.0 - health, 0.9), &format!("node {node}'s replies"))
        })
    }
}

/// The old group now, or as it was once it serves no keys any more.
fn busier<'v>(old: &'v Vitals, baseline: &'v Vitals) -> &'v Vitals {
    if old.latency.iter().any(|count| *count > 0) { old } else { baseline }
}

fn errors([old, new]: &[Vitals; 2], baseline: &Vitals, health: f64) -> Option<String> {
    let share = |vitals: &Vitals| Share::of(vitals.errors, vitals.calls);
    // An old group that nobody has called would excuse anything: it is taken to have failed none of as many.
    let usual =
        Some(busier(old, baseline)).filter(|old| old.calls > 0).map_or(Share::of(0, new.calls), share);
    share(new).worse(usual, 1.0 - health, "its calls failed")
}

/// Holds each partition to its own ratio before it moved, and to how the old group's have changed since.
fn misses(sides: &[Vitals; 2], baseline: &Vitals, health: f64) -> Option<String> {
    let [(old, old_before), (new, new_before)] = sides.each_ref().map(|side| {
        let (mut now, mut expected, mut known) = (Share(0.0, 0.0), 0.0, 0.0);
        for (partition, &(reads, missed)) in side.reads.iter().filter(|(_, (reads, _))| *reads > 0) {
            let Some(&(then, missed_then)) = baseline.reads.get(partition).filter(|(then, _)| *then > 0)
            else {
                continue;
            };
            now = Share(now.0 + missed.min(reads) as f64, now.1 + reads as f64);
            expected += reads as f64 * Share::of(missed_then, then).ratio();
            known += then as f64;
        }
        (now, Share(known * expected / now.1.max(1.0), known))
    });
    // Without the old group nothing tells a change of the traffic from a fault.
    let expected = (old.1 > 0.0).then(|| new_before.ratio() + (old.ratio() - old_before.ratio()).max(0.0))?;
    // A few reads before the move may all have hit by chance, and would count in every window.
    let count = Some(new_before.1.min(old.1)).filter(|count| *count >= 30.0)?;
    new.worse(Share(expected.min(1.0) * count, count), MISS_FACTOR * (1.0 - health), "its reads missed")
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
            gate.end_window(0.99).or_else(|| (window % 20 == 4).then(|| gate.end_step(0.99))?)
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
