//! How fast pages of copies may go out: a token bucket, as the time by which what was sent is paid for (ITU-T I.371, the
//! generic cell rate algorithm); pure.
//!
//! Whoever sends asks first and says afterwards how much it was: so one page may be too many, and is waited for then.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// How much may be sent at once after a pause, as the time in which it would be sent.
const BURST_US: u64 = 100_000;

/// The pace of one node.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// 0: there is no bound.
    bytes_per_second: AtomicU64,
    paid_at_us: AtomicU64,
    rests_until_us: AtomicU64,
}

impl Pace {
    /// Changes the bound; `None`: there is none. What was sent under another one is forgotten.
    pub(super) fn set(&self, bytes_per_second: Option<u64>) {
        let rate = bytes_per_second.unwrap_or(0);
        if self.bytes_per_second.swap(rate, Relaxed) != rate {
            self.paid_at_us.store(0, Relaxed);
        }
    }

    /// Whether more may be sent at a time, in microseconds of a monotonic clock.
    pub(super) fn allows(&self, now_us: impl FnOnce() -> u64) -> bool {
        let is_bound = self.bytes_per_second.load(Relaxed) > 0;
        let paid_at_us = if is_bound { self.paid_at_us.load(Relaxed) } else { 0 };
        let from_us = paid_at_us.max(self.rests_until_us.load(Relaxed));
        from_us == 0 || from_us <= now_us()
    }

    /// Has nothing sent until then, whatever the bound.
    pub(super) fn rest_until(&self, time_us: u64) {
        self.rests_until_us.fetch_max(time_us, Relaxed);
    }

    /// Takes note of what was sent.
    pub(super) fn sent(&self, bytes: u64, now_us: u64) {
        let rate = self.bytes_per_second.load(Relaxed);
        if rate == 0 {
            return;
        }
        let takes_us = bytes.saturating_mul(1_000_000).div_ceil(rate);
        let pay =
            |paid_at_us: u64| Some(paid_at_us.max(now_us.saturating_sub(BURST_US)).saturating_add(takes_us));
        // Never refused.
        let _ = self.paid_at_us.fetch_update(Relaxed, Relaxed, pay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    const SECOND_US: u64 = 1_000_000;

    /// How much goes out in a second to somebody who looks every 20 ms and always has pages of up to so many bytes.
    fn in_a_second(pace: &Pace, from_us: u64, most_bytes: u64) -> u64 {
        let mut rng = SplitMix64::new(most_bytes);
        let mut sent = 0;
        for now_us in (from_us..from_us + SECOND_US).step_by(20_000) {
            while pace.allows(|| now_us) {
                let bytes = 1 + rng.below(most_bytes);
                pace.sent(bytes, now_us);
                sent += bytes;
            }
        }
        sent
    }

    #[test]
    fn as_much_goes_out_as_the_bound_says() {
        for (rate, most_bytes) in
            [(64 << 10, 64 << 10), (50 << 20, 64 << 10), (1 << 20, 100), (1 << 30, 4 << 20)]
        {
            let pace = Pace::default();
            pace.set(Some(rate));
            let first = in_a_second(&pace, 1 << 40, most_bytes);
            let (burst, page) = (rate / 10, most_bytes);
            assert!(first <= rate + burst + page, "{rate}: {first}");
            let second = in_a_second(&pace, (1 << 40) + SECOND_US, most_bytes);
            let (least, most) = (2 * rate - rate / 20, 2 * rate + burst + page);
            assert!((least..=most).contains(&(first + second)), "{rate}: {first} and {second}");
        }
    }

    #[test]
    fn without_a_bound_nothing_waits() {
        let pace = Pace::default();
        pace.sent(u64::MAX, SECOND_US);
        assert!(pace.allows(|| SECOND_US));
        pace.set(Some(1000));
        pace.sent(1000, SECOND_US);
        assert!(!pace.allows(|| SECOND_US) && pace.allows(|| 2 * SECOND_US));
        pace.set(Some(1000));
        assert!(!pace.allows(|| SECOND_US), "nothing has changed");
        pace.set(Some(2000));
        assert!(pace.allows(|| SECOND_US));
        pace.set(None);
        assert!(pace.allows(|| SECOND_US));
        pace.rest_until(2 * SECOND_US);
        pace.rest_until(SECOND_US);
        assert!(!pace.allows(|| SECOND_US) && pace.allows(|| 2 * SECOND_US));
    }
}
