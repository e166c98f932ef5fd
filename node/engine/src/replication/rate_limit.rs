//! Limits the rate at which a node sends the pages of full syncs.
//!
//! The limiter is a token bucket in the form of the generic cell rate algorithm (ITU-T I.371): it stores only the time at
//! which the bytes sent so far are paid for. It does not read a clock; callers pass the time in.
//!
//! A sender asks for permission before it reads a page, and reports the page's size afterwards. One page may therefore
//! exceed the limit, and the next page is delayed accordingly.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The burst that is allowed after an idle period, expressed as the time it would take at the configured rate, in
/// microseconds.
const BURST_US: u64 = 100_000;

/// The rate limiter that all full syncs from one node share. Times are in microseconds of a monotonic clock.
#[derive(Debug, Default)]
pub(super) struct RateLimiter {
    /// The configured rate, or 0 if the rate is unlimited.
    bytes_per_second: AtomicU64,
    /// The time at which everything sent so far is paid for at the configured rate.
    paid_at_us: AtomicU64,
    /// The time before which nothing may be sent, regardless of the rate.
    paused_until_us: AtomicU64,
}

impl RateLimiter {
    /// Sets the rate; `None` removes the limit. A change of rate forgets what was sent at the previous rate.
    pub(super) fn set_rate(&self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.unwrap_or(0);
        if self.bytes_per_second.swap(rate, Relaxed) != rate {
            self.paid_at_us.store(0, Relaxed);
        }
    }

    /// Returns true if another page may be sent now. `now_us` is called only if the result depends on the time.
    pub(super) fn allows(&self, now_us: impl FnOnce() -> u64) -> bool {
        let is_limited = self.bytes_per_second.load(Relaxed) > 0;
        let paid_at_us = if is_limited { self.paid_at_us.load(Relaxed) } else { 0 };
        let allowed_from_us = paid_at_us.max(self.paused_until_us.load(Relaxed));
        allowed_from_us == 0 || allowed_from_us <= now_us()
    }

    /// Stops all sending until `until_us`, even if the rate is unlimited. This never shortens an existing pause.
    pub(super) fn pause_until(&self, until_us: u64) {
        self.paused_until_us.fetch_max(until_us, Relaxed);
    }

    /// Records that `bytes` were sent at `now_us`.
    pub(super) fn record_sent(&self, bytes: u64, now_us: u64) {
        let rate = self.bytes_per_second.load(Relaxed);
        if rate == 0 {
            return;
        }
        let cost_us = bytes.saturating_mul(1_000_000).div_ceil(rate);
        // Idle time earns credit, but no more than one burst.
        let pay =
            |paid_at_us: u64| Some(paid_at_us.max(now_us.saturating_sub(BURST_US)).saturating_add(cost_us));
        // The update cannot fail, because `pay` always returns `Some`.
        let _ = self.paid_at_us.try_update(Relaxed, Relaxed, pay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    const SECOND_US: u64 = 1_000_000;

    /// Returns the bytes sent in one second by a sender that polls every 20 ms and always has pages of random sizes up to
    /// `max_page_bytes`.
    fn bytes_sent_in_one_second(limiter: &RateLimiter, start_us: u64, max_page_bytes: u64) -> u64 {
        let mut rng = SplitMix64::new(max_page_bytes);
        let mut sent = 0;
        for now_us in (start_us..start_us + SECOND_US).step_by(20_000) {
            while limiter.allows(|| now_us) {
                let bytes = 1 + rng.below(max_page_bytes);
                limiter.record_sent(bytes, now_us);
                sent += bytes;
            }
        }
        sent
    }

    #[test]
    fn throughput_matches_the_configured_rate() {
        for (rate, max_page_bytes) in
            [(64 << 10, 64 << 10), (50 << 20, 64 << 10), (1 << 20, 100), (1 << 30, 4 << 20)]
        {
            let limiter = RateLimiter::default();
            limiter.set_rate(Some(rate));
            let first = bytes_sent_in_one_second(&limiter, 1 << 40, max_page_bytes);
            let burst = rate / 10;
            assert!(first <= rate + burst + max_page_bytes, "{rate}: {first}");
            let second = bytes_sent_in_one_second(&limiter, (1 << 40) + SECOND_US, max_page_bytes);
            let min_total = 2 * rate - rate / 20;
            let max_total = 2 * rate + burst + max_page_bytes;
            assert!((min_total..=max_total).contains(&(first + second)), "{rate}: {first} and {second}");
        }
    }

    #[test]
    fn only_a_rate_or_a_pause_delays_sending() {
        let limiter = RateLimiter::default();
        limiter.record_sent(u64::MAX, SECOND_US);
        assert!(limiter.allows(|| SECOND_US));
        limiter.set_rate(Some(1000));
        limiter.record_sent(1000, SECOND_US);
        assert!(!limiter.allows(|| SECOND_US) && limiter.allows(|| 2 * SECOND_US));
        limiter.set_rate(Some(1000));
        assert!(!limiter.allows(|| SECOND_US), "setting the same rate does not reset the limiter");
        limiter.set_rate(Some(2000));
        assert!(limiter.allows(|| SECOND_US));
        limiter.set_rate(None);
        assert!(limiter.allows(|| SECOND_US));
        limiter.pause_until(2 * SECOND_US);
        limiter.pause_until(SECOND_US);
        assert!(!limiter.allows(|| SECOND_US) && limiter.allows(|| 2 * SECOND_US));
    }
}
