//! Seeded models of applications: how many calls each partition gets, and how many of them fail, are slow or miss by themselves.

use predis_types::{Rng, SplitMix64};

/// The length of a window in seconds.
pub const WINDOW_S: f64 = 2.0;

pub struct Random(SplitMix64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(SplitMix64::new(seed))
    }

    pub fn uniform(&mut self) -> f64 {
        (self.0.below(1 << 53) as f64 + 0.5) / (1u64 << 53) as f64
    }

    fn index(&mut self, len: usize) -> usize {
        self.0.below(len as u64) as usize
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * self.uniform().ln()).sqrt() * (std::f64::consts::TAU * self.uniform()).cos()
    }

    pub fn poisson(&mut self, mean: f64) -> u64 {
        if mean <= 0.0 {
            return 0;
        }
        if mean > 30.0 {
            return (mean + mean.sqrt() * self.normal()).round() as u64;
        }
        let mut product = self.uniform();
        let mut count = 0;
        while product > (-mean).exp() {
            product *= self.uniform();
            count += 1;
        }
        count
    }

    pub fn binomial(&mut self, trials: u64, odds: f64) -> u64 {
        match trials {
            _ if odds <= 0.0 => 0,
            _ if odds > 0.5 => trials - self.binomial(trials, 1.0 - odds),
            0..30 => (0..trials).filter(|_| self.uniform() < odds).count() as u64,
            _ => self.poisson(trials as f64 * odds).min(trials),
        }
    }

    /// Returns true if an event that happens every `mean_s` seconds on average happens in this window.
    fn happens(&mut self, mean_s: f64) -> bool {
        self.uniform() < WINDOW_S / mean_s
    }

    /// Advances a state that is on for `on_s` and off for `off_s` seconds on average.
    fn toggle(&mut self, is_on: &mut bool, on_s: f64, off_s: f64) {
        *is_on ^= self.happens(if *is_on { on_s } else { off_s });
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// All partitions get the same traffic, of which 0.1 % fails, 0.2 % is slow and 10 % misses.
    Steady,
    /// Traffic follows Zipf's law. Of the hottest partitions, one fails half of its calls and one is slow in a fifth. Miss ratios
    /// range from 0 to 60 %.
    Skewed,
    /// As `Skewed`. The rate of the cluster and of each partition also changes every 20 s or so by a log-normal factor, and every
    /// two minutes a fifth of all calls are slow for about 4 s.
    Bursty,
    /// As `Skewed`, but 1 % of all calls fail. Every two minutes, half of the calls on one hot partition also fail for about 15 s, and every five minutes a
    /// tenth of all calls do for about 6 s.
    PartlyFailing,
    /// A tenth of the partitions have traffic, and each is replaced by another about once a minute.
    Shifting,
}

pub const SHAPES: [Shape; 5] =
    [Shape::Steady, Shape::Skewed, Shape::Bursty, Shape::PartlyFailing, Shape::Shifting];

/// What one partition gets in one window.
#[derive(Clone, Copy)]
pub struct Load {
    pub calls: f64,
    pub error_ratio: f64,
    pub slow_ratio: f64,
    pub miss_ratio: f64,
}

pub struct Workload {
    shape: Shape,
    loads: Vec<Load>,
    /// The factors by which the traffic of the cluster and of each partition differs from `loads` at the moment.
    level: f64,
    levels: Vec<f64>,
    is_slow: bool,
    is_failing: bool,
    /// The partition that fails in bursts, and whether it does now.
    erratic: (usize, bool),
}

impl Workload {
    pub fn new(shape: Shape, partitions: usize, calls_per_s: f64, random: &mut Random) -> Workload {
        let even = Load { calls: 1.0, error_ratio: 0.001, slow_ratio: 0.002, miss_ratio: 0.1 };
        let mut loads = vec![even; partitions];
        let mut ranking: Vec<usize> = (0..partitions).collect();
        (1..partitions).for_each(|last| ranking.swap(last, random.index(last + 1)));
        for (rank, partition) in ranking.iter().enumerate() {
            let load = &mut loads[*partition];
            match shape {
                Shape::Steady => {}
                Shape::Shifting => load.calls = f64::from(rank < partitions.div_ceil(10)),
                _ => {
                    load.calls = 1.0 / (rank + 1) as f64;
                    load.miss_ratio = 0.6 * random.uniform();
                    let usual = if shape == Shape::PartlyFailing { 0.01 } else { load.error_ratio };
                    load.error_ratio = if rank == 2 { 0.5 } else { usual };
                    load.slow_ratio = if rank == 3 { 0.2 } else { load.slow_ratio };
                }
            }
        }
        let scale = calls_per_s * WINDOW_S / loads.iter().map(|load| load.calls).sum::<f64>();
        loads.iter_mut().for_each(|load| load.calls *= scale);
        let levels = vec![1.0; partitions];
        Workload {
            shape,
            loads,
            level: 1.0,
            levels,
            is_slow: false,
            is_failing: false,
            erratic: (ranking[1 % partitions], false),
        }
    }

    /// Returns each partition's load in the next window.
    pub fn next_window(&mut self, random: &mut Random) -> Vec<Load> {
        match self.shape {
            Shape::Steady | Shape::Skewed => {}
            Shape::Bursty => {
                for level in self.levels.iter_mut().chain([&mut self.level]) {
                    if random.happens(20.0) {
                        *level = (random.normal() - 0.5).exp();
                    }
                }
                random.toggle(&mut self.is_slow, 4.0, 120.0);
            }
            Shape::PartlyFailing => {
                random.toggle(&mut self.erratic.1, 15.0, 120.0);
                random.toggle(&mut self.is_failing, 6.0, 300.0);
            }
            Shape::Shifting => {
                for partition in 0..self.loads.len() {
                    if self.loads[partition].calls > 0.0 && random.happens(60.0) {
                        let other = random.index(self.loads.len());
                        self.loads.swap(partition, other);
                    }
                }
            }
        }
        let mut loads = self.loads.clone();
        for (load, level) in loads.iter_mut().zip(&self.levels) {
            load.calls *= level * self.level;
            load.slow_ratio += 0.2 * f64::from(self.is_slow);
            load.error_ratio += 0.1 * f64::from(self.is_failing);
        }
        loads[self.erratic.0].error_ratio += 0.5 * f64::from(self.erratic.1);
        loads
    }
}
