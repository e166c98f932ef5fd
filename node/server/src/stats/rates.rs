//! Computes the per-second rates that INFO reports, from periodic samples of cumulative totals.

use std::collections::VecDeque;

/// Command and traffic counts, either as cumulative totals or as rates per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of commands executed.
    pub commands: u64,
    /// The number of bytes received from clients.
    pub net_in_bytes: u64,
    /// The number of bytes sent to clients.
    pub net_out_bytes: u64,
}

/// The time that the samples span, in microseconds, which is about the same as in Redis. Two samples are kept in any case.
const WINDOW_US: u64 = 1_550_000;

/// The totals at one moment.
#[derive(Debug)]
struct Sample {
    at_us: u64,
    totals: Totals,
}

/// The most recent samples, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Rates {
    samples: VecDeque<Sample>,
}

impl Rates {
    /// Records the totals at `now_us`, in microseconds of a monotonic clock.
    pub(crate) fn sample(&mut self, now_us: u64, totals: Totals) {
        while self.samples.len() > 1 && self.samples[0].at_us + WINDOW_US < now_us {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { at_us: now_us, totals });
    }

    /// Returns the average rates per second between the oldest and the newest sample.
    pub(crate) fn per_second(&self) -> Totals {
        let (Some(oldest), Some(newest)) = (self.samples.front(), self.samples.back()) else {
            return Totals::default();
        };
        let elapsed_us = u128::from(newest.at_us.saturating_sub(oldest.at_us));
        let rate = |from: u64, to: u64| {
            let events = u128::from(to.saturating_sub(from)) * 1_000_000;
            // If no time has passed, the rate is reported as 0.
            events.checked_div(elapsed_us).unwrap_or(0) as u64
        };
        Totals {
            commands: rate(oldest.totals.commands, newest.totals.commands),
            net_in_bytes: rate(oldest.totals.net_in_bytes, newest.totals.net_in_bytes),
            net_out_bytes: rate(oldest.totals.net_out_bytes, newest.totals.net_out_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_span_the_kept_samples() {
        let mut rates = Rates::default();
        assert_eq!(rates.per_second(), Totals::default());
        rates.sample(0, Totals { commands: 9, ..Totals::default() });
        rates.sample(0, Totals { commands: 99, ..Totals::default() });
        assert_eq!(rates.per_second(), Totals::default());
        for step in 0..100_u64 {
            // The rate is high at first, and then falls to 20 commands every 100 ms.
            let commands = if step < 50 { step * 1000 } else { 50_000 + step * 20 };
            rates.sample(step * 100_000, Totals { commands, net_in_bytes: step, net_out_bytes: 0 });
        }
        assert_eq!(rates.per_second(), Totals { commands: 200, net_in_bytes: 10, net_out_bytes: 0 });
        assert_eq!(rates.samples.len(), 16);
    }

    #[test]
    fn the_sparse_samples_of_an_idle_node_do_not_dilute_a_rate() {
        let mut rates = Rates::default();
        (0..20).for_each(|second| rates.sample(second * 1_000_000, Totals::default()));
        rates.sample(20_000_000, Totals { commands: 500, ..Totals::default() });
        assert_eq!(rates.per_second().commands, 500);
    }
}
