//! A circuit breaker with exponential backoff, which keeps a failing API from being flooded with retries.

use predis_types::{Rng, SplitMix64};
use std::time::Duration;

const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// A longer `Retry-After` is cut to this, so that one wrong header cannot stop an export for hours.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(600);

/// A failure opens the breaker for a pause, after which a single request probes the API. The pause doubles with every
/// consecutive failure, and a success closes the breaker.
pub(super) struct CircuitBreaker {
    consecutive_failures: u32,
    jitter: SplitMix64,
}

impl CircuitBreaker {
    pub(super) fn new(seed: u64) -> CircuitBreaker {
        CircuitBreaker { consecutive_failures: 0, jitter: SplitMix64::new(seed) }
    }

    pub(super) fn record_success(&mut self) {
        self.consecutive_failures = 0;
    }

    /// Returns how long to wait before the next request.
    pub(super) fn record_failure(&mut self, retry_after: Option<Duration>) -> Duration {
        self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        let backoff = Duration::from_secs(2u64.saturating_pow(self.consecutive_failures)).min(MAX_BACKOFF);
        // Jitter keeps the processes that saw the same outage from retrying at the same moment.
        let share = 0.5 + self.jitter.below(500) as f64 / 1000.0;
        backoff.mul_f64(share).max(retry_after.unwrap_or_default().min(MAX_RETRY_AFTER))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_a_minute_and_a_success_resets_it() {
        let mut breaker = CircuitBreaker::new(1);
        for limit_s in [2.0, 4.0, 8.0, 16.0, 32.0].into_iter().chain([60.0; 100]) {
            let pause_s = breaker.record_failure(None).as_secs_f64();
            assert!((limit_s / 2.0..limit_s).contains(&pause_s), "{pause_s} s of {limit_s} s");
        }
        breaker.record_success();
        assert!(breaker.record_failure(None) < Duration::from_secs(2));
    }

    #[test]
    fn retry_after_is_honored_up_to_ten_minutes() {
        let mut breaker = CircuitBreaker::new(1);
        assert_eq!(breaker.record_failure(Some(Duration::from_secs(90))), Duration::from_secs(90));
        assert_eq!(breaker.record_failure(Some(Duration::MAX)), Duration::from_secs(600));
        assert!(breaker.record_failure(Some(Duration::ZERO)) >= Duration::from_secs(4));
    }
}
