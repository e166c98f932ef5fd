//! A sequential test of which of two caches hits more often on the same requests. It stays valid however often it is read.
//!
//! ```text
//!   block by block: requests, hits of one, hits of the other --> difference of the ratios, and bounds that hold at all times
//! ```
//! Hits are not independent, but blocks of requests nearly are. So the test uses the differences of blocks, and corrects for
//! their autocorrelation. The bounds are an asymptotic confidence sequence (Waudby-Smith, Arbour, Sinha, Kennedy, Ramdas:
//! "Time-uniform central limit theory and asymptotic confidence sequences", Annals of Statistics 2024).

use serde::Serialize;

/// What caches are compared by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Objective {
    /// Every hit counts the same.
    #[default]
    Hits,
    /// A hit counts as the time that a miss of its key would have cost.
    OriginTime,
}

impl Objective {
    /// Returns the name that the admin API and JSON use.
    pub fn name(self) -> &'static str {
        match self {
            Objective::Hits => "hits",
            Objective::OriginTime => "origin_time",
        }
    }
}

/// A number of reads, and the sum of their keys' miss costs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reads {
    /// The number of reads.
    pub count: u64,
    /// The time that the origin would need for all of them.
    pub cost_us: u64,
}

impl Reads {
    /// Adds one read.
    pub fn add(&mut self, cost_us: u64) {
        self.count += 1;
        self.cost_us = self.cost_us.saturating_add(cost_us);
    }

    /// Returns the figure that counts under `objective`.
    pub fn weight(self, objective: Objective) -> u64 {
        match objective {
            Objective::Hits => self.count,
            Objective::OriginTime => self.cost_us,
        }
    }

    /// Returns the figure of which a gain on these reads is a share, given the hits of the control.
    ///
    /// For origin time, it is capped at the reads times the control's mean miss cost. Their own costs can be far higher, if an
    /// expensive key is so popular that every cache keeps it, and would make any gain look small.
    pub fn scale(self, control_hits: Reads, objective: Objective) -> u64 {
        let misses = self.count.saturating_sub(control_hits.count);
        if objective == Objective::Hits || misses == 0 {
            return self.weight(objective);
        }
        let miss_us = self.cost_us.saturating_sub(control_hits.cost_us) as f64 / misses as f64;
        self.cost_us.min((miss_us * self.count as f64).ceil() as u64)
    }
}

impl std::iter::Sum for Reads {
    fn sum<I: Iterator<Item = Reads>>(parts: I) -> Reads {
        parts.fold(Reads::default(), |sum, part| Reads {
            count: sum.count + part.count,
            cost_us: sum.cost_us.saturating_add(part.cost_us),
        })
    }
}

/// The number of blocks before the first confidence interval.
pub const MIN_BLOCKS: u64 = 30;

/// The bounds are tuned to be tightest after this many blocks.
const TUNED_BLOCKS: f64 = 200.0;

/// The number of lags in the autocorrelation.
const LAGS: usize = 12;

/// The requests of a block, and the second cache's hits minus the first's.
type Block = (f64, f64);

/// The second cache's hit ratio minus the first's, with its confidence interval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Difference {
    /// The most likely value.
    pub mean: f64,
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is not enough evidence yet.
    Open,
    /// The second cache is better by at least the minimum gain.
    Better,
    /// It is worse.
    Worse,
    /// It is not better by the minimum gain.
    Alike,
}

/// Sums over the pairs of blocks at one lag.
#[derive(Clone, Copy, Debug, Default)]
struct Products {
    both: f64,
    mixed: f64,
    requests: f64,
}

/// Two caches side by side.
#[derive(Clone, Debug)]
pub struct Comparison {
    /// The probability of a wrong verdict.
    alpha: f64,
    blocks: u64,
    requests: f64,
    more: f64,
    last: [Block; LAGS],
    products: [Products; LAGS + 1],
}

impl Comparison {
    /// Starts a comparison whose bounds fail with a probability of `alpha`.
    pub fn new(alpha: f64) -> Comparison {
        Comparison {
            alpha: alpha.clamp(1e-12, 0.5),
            blocks: 0,
            requests: 0.0,
            more: 0.0,
            last: [(0.0, 0.0); LAGS],
            products: [Products::default(); LAGS + 1],
        }
    }

    /// Adds a block: the requests, and the hits of each cache. A block without requests is ignored.
    pub fn add(&mut self, requests: u64, one: u64, other: u64) {
        if requests == 0 {
            return;
        }
        let (requests, more) = (requests as f64, other as f64 - one as f64);
        let earlier = [(requests, more)].into_iter().chain(self.last);
        for (products, (then, more_then)) in self.products.iter_mut().zip(earlier) {
            products.both += more * more_then;
            products.mixed += more * then + requests * more_then;
            products.requests += requests * then;
        }
        self.last.rotate_right(1);
        self.last[0] = (requests, more);
        self.blocks += 1;
        self.requests += requests;
        self.more += more;
    }

    /// Returns the difference so far, or `None` if there are too few blocks.
    pub fn difference(&self) -> Option<Difference> {
        if self.blocks < MIN_BLOCKS {
            return None;
        }
        let mean = self.more / self.requests;
        // The variance of the blocks, corrected for autocorrelation (Newey and West).
        let covariance = |lag: &Products| lag.both - mean * lag.mixed + mean * mean * lag.requests;
        let own = covariance(&self.products[0]);
        let shared = self.products.iter().enumerate().skip(1);
        let shared: f64 =
            shared.map(|(lag, products)| (1.0 - lag as f64 / (LAGS + 1) as f64) * covariance(products)).sum();
        let blocks = self.blocks as f64;
        // With few blocks, the estimate of the variance is poor.
        let spread = (own + 2.0 * shared).max(own) / blocks * (1.0 + 120.0 / blocks);
        let double = -2.0 * self.alpha.ln();
        let steps = blocks * (double + (double + 1.0).ln()) / TUNED_BLOCKS + 1.0;
        let wide = 2.0 * steps / (steps - 1.0) * (steps.sqrt() / self.alpha).ln();
        let width = (blocks * spread * wide).sqrt() / self.requests;
        Some(Difference { mean, low: mean - width, high: mean + width })
    }

    /// Returns the verdict for this minimum gain.
    pub fn verdict(&self, least: f64) -> Verdict {
        match self.difference() {
            Some(difference) if difference.low > 0.0 && difference.mean >= least => Verdict::Better,
            Some(difference) if difference.high < 0.0 => Verdict::Worse,
            Some(difference) if difference.high < least => Verdict::Alike,
            _ => Verdict::Open,
        }
    }
}

/// Compares a candidate with its control. A gain that shrinks as the control learns looks like noise around its mean. So the
/// share of the blocks won is tested too, and each test gets half of the error probability.
#[derive(Clone, Debug)]
pub struct Contest {
    hits: Comparison,
    wins: Comparison,
    won: u64,
}

impl Contest {
    /// Starts a contest that finds a difference between equal caches with a probability of `alpha`.
    pub fn new(alpha: f64) -> Contest {
        Contest { hits: Comparison::new(alpha / 2.0), wins: Comparison::new(alpha / 2.0), won: 0 }
    }

    /// Adds a block: the reads, and the hits of each. All three are [weights](Reads::weight) under the same objective.
    pub fn add(&mut self, reads: u64, control: u64, candidate: u64) {
        self.hits.add(reads, control, candidate);
        self.wins.add(1, (control > candidate).into(), (candidate > control).into());
        self.won += u64::from(candidate > control);
    }

    /// Returns the candidate's hit ratio minus the control's, with the bounds that [`Contest::verdict`] uses.
    pub fn lift(&self) -> Option<Difference> {
        self.hits.difference()
    }

    /// Returns the share of blocks that the candidate won minus the share that it lost, with the bounds that
    /// [`Contest::verdict`] uses.
    pub fn win_margin(&self) -> Option<Difference> {
        self.wins.difference()
    }

    /// Returns the probability that one of the two intervals contains its true value at all times.
    pub fn confidence(&self) -> f64 {
        1.0 - self.hits.alpha
    }

    /// Returns the verdict for this minimum gain.
    pub fn verdict(&self, least: f64) -> Verdict {
        let mean = self.hits.difference().map_or(0.0, |difference| difference.mean);
        match (self.hits.verdict(least), self.wins.verdict(0.0)) {
            (Verdict::Open, Verdict::Better) if mean >= least => Verdict::Better,
            (Verdict::Open, Verdict::Worse) if mean < 0.0 => Verdict::Worse,
            (verdict, _) => verdict,
        }
    }
}

impl std::fmt::Display for Contest {
    /// Describes the result.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some(found) = self.hits.difference() else {
            return f.write_str("too few reads to compare");
        };
        write!(
            f,
            "{:+.2} points of hit ratio ({:.1}% interval {:+.2} to {:+.2}) over {} reads, better than the \
             control in {} of {} blocks",
            100.0 * found.mean,
            100.0 * self.confidence(),
            100.0 * found.low,
            100.0 * found.high,
            self.hits.requests,
            self.won,
            self.hits.blocks
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expensive_key_that_always_hits_does_not_hide_a_gain() {
        let reads = Reads { count: 1_000, cost_us: 900 * 2_000 + 100 * 5_000_000 };
        let control_hits = Reads { count: 600, cost_us: reads.cost_us - 400 * 2_000 };
        assert_eq!(reads.scale(control_hits, Objective::OriginTime), 1_000 * 2_000);
        assert_eq!(reads.scale(control_hits, Objective::Hits), 1_000);
        assert_eq!(reads.scale(reads, Objective::OriginTime), reads.cost_us);
    }
    use predis_types::{Rng, SplitMix64};

    /// The requests of a minute at a million a day, and the share of them on which the caches disagree.
    const REQUESTS: u64 = 694;
    const DISPUTED: f64 = 0.04;

    /// Returns an approximately normal number with a mean of 0 and a variance of 1.
    fn normal(rng: &mut SplitMix64) -> f64 {
        let sum: u64 = (0..3).map(|_| rng.next_u64() >> 11).sum();
        (sum as f64 / (1u64 << 53) as f64 - 1.5) * 2.0
    }

    /// Runs comparisons that are read every minute, and counts their first verdicts. Consecutive minutes are slightly
    /// correlated.
    fn trials(count: u32, minutes: u64, gain: f64) -> [u32; 3] {
        let mut rng = SplitMix64::new(5);
        let mut first = [0; 3];
        for _ in 0..count {
            let (mut comparison, mut mood) = (Contest::new(0.05), 0.0);
            for _ in 0..minutes {
                mood = 0.5 * mood + normal(&mut rng);
                let disputed = (REQUESTS as f64 * DISPUTED).sqrt();
                let more = (REQUESTS as f64 * gain + disputed * mood).round();
                comparison.add(REQUESTS, 500, (500.0 + more) as u64);
                match comparison.verdict(0.0) {
                    Verdict::Better => first[0] += 1,
                    Verdict::Worse => first[1] += 1,
                    _ => continue,
                }
                break;
            }
        }
        first[2] = count - first[0] - first[1];
        first
    }

    #[test]
    fn of_ten_thousand_comparisons_of_equals_few_find_a_difference() {
        let [better, worse, _] = trials(10_000, 1_440, 0.0);
        println!("false verdicts in 10,000 trials of equals: {}", better + worse);
        assert!(better + worse <= 500, "{better} and {worse}");
    }

    #[test]
    fn half_a_point_is_found_within_a_day() {
        let [better, worse, open] = trials(500, 1_440, 0.005);
        println!("half a point found within a day, of 500 trials: {better}");
        assert!(better >= 475 && worse == 0, "{better}, {worse}, {open}");
    }

    #[test]
    fn a_gain_that_shrinks_is_found_and_many_small_wins_do_not_outweigh_a_loss() {
        let contest = |hits: fn(u64) -> u64| {
            let mut contest = Contest::new(0.05);
            (0..40).for_each(|block| contest.add(1_000, 500, hits(block)));
            (contest.hits.verdict(0.001), contest.verdict(0.001))
        };
        assert_eq!(contest(|block| if block < 8 { 650 } else { 520 }), (Verdict::Open, Verdict::Better));
        assert_eq!(contest(|block| if block < 8 { 350 } else { 480 }), (Verdict::Open, Verdict::Worse));
        assert_eq!(contest(|block| if block == 20 { 0 } else { 502 }).1, Verdict::Open);
    }

    #[test]
    fn a_verdict_needs_an_effect() {
        let verdict = |more: [u64; 2], least| {
            let mut comparison = Comparison::new(0.05);
            (0..400).for_each(|block| comparison.add(1_000, 500, more[block % 2]));
            comparison.verdict(least)
        };
        assert_eq!(verdict([512, 510], 0.005), Verdict::Better);
        assert_eq!(verdict([512, 510], 0.02), Verdict::Alike);
        assert_eq!(verdict([490, 489], 0.005), Verdict::Worse);
        assert_eq!(verdict([502, 498], 0.005), Verdict::Alike);
        assert_eq!(Comparison::new(0.05).verdict(0.0), Verdict::Open);
        let mut few = Comparison::new(0.05);
        few.add(0, 0, 0);
        assert_eq!((few.blocks, few.difference()), (0, None));
    }
}
