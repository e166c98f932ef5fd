//! Slows down the writers of a partition while a backup, a snapshot or a replica cannot keep up with their changes.
//!
//! The more changes are pending, the more time each written byte costs, so the write rate settles at the rate at which the
//! changes are consumed. Writes are never limited to less than [`MIN_BYTES_PER_SECOND`]: a consumer that is slower than that
//! exceeds its buffer and fails. The throttle does not read a clock; callers pass the time in, in microseconds.

/// The write rate reaches its minimum when the pending changes exceed their allowance by this multiple of it.
const RAMP_FACTOR: usize = 2;

/// The lowest rate to which a partition's writes are limited.
const MIN_BYTES_PER_SECOND: u64 = 4 << 20;

/// Writers may be this far ahead of the limit without waiting, because timers cannot wait for less.
const BURST_US: u64 = 1_000;

/// A limit on the rate of writes.
#[derive(Debug, Default)]
pub(crate) struct WriteThrottle {
    /// The time at which the changes made so far are paid for.
    paid_at_us: u64,
}

impl WriteThrottle {
    /// Charges a change of `change_bytes`. Returns the time until which its writer should wait, or `None` if it need not wait.
    /// Writes are not delayed while at most `allowed_bytes` are pending.
    pub(crate) fn charge(
        &mut self,
        change_bytes: usize,
        pending_bytes: usize,
        allowed_bytes: usize,
        now_us: u64,
    ) -> Option<u64> {
        let ramp_bytes = RAMP_FACTOR * allowed_bytes;
        let excess_bytes = pending_bytes.saturating_sub(allowed_bytes).min(ramp_bytes);
        let slowest_us = change_bytes as u128 * 1_000_000 / u128::from(MIN_BYTES_PER_SECOND);
        let cost_us = (slowest_us * excess_bytes as u128).div_ceil(ramp_bytes as u128) as u64;
        self.paid_at_us = self.paid_at_us.max(now_us).saturating_add(cost_us);
        Some(self.paid_at_us.saturating_sub(BURST_US)).filter(|resume_at_us| *resume_at_us > now_us)
    }

    /// Charges a change at the lowest rate. Returns the time at which it is paid for, but no later than `max_wait_us` from now.
    pub(crate) fn charge_at_floor(&mut self, change_bytes: usize, max_wait_us: u64, now_us: u64) -> u64 {
        self.charge(change_bytes, usize::MAX, 1, now_us);
        self.paid_at_us = self.paid_at_us.min(now_us + max_wait_us);
        self.paid_at_us
    }

    /// Forgives all charges. Call it when the consumers have caught up.
    pub(crate) fn reset(&mut self) {
        self.paid_at_us = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALLOWED_BYTES: usize = 16 << 20;
    const SECOND_US: u64 = 1_000_000;
    const CHANGE_BYTES: usize = 16 << 10;

    /// What [`simulate`] observed.
    struct Simulation {
        written_bytes: u64,
        peak_pending_bytes: usize,
    }

    /// Runs a writer of 1.6 GB/s for ten seconds, against a consumer of `consumed_per_second` bytes.
    fn simulate(consumed_per_second: u64) -> Simulation {
        let mut throttle = WriteThrottle::default();
        let mut simulation = Simulation { written_bytes: 0, peak_pending_bytes: 0 };
        let mut pending_bytes = 0;
        let mut now_us = 0;
        while now_us < 10 * SECOND_US {
            pending_bytes += CHANGE_BYTES;
            simulation.written_bytes += CHANGE_BYTES as u64;
            simulation.peak_pending_bytes = simulation.peak_pending_bytes.max(pending_bytes);
            let next_us = throttle
                .charge(CHANGE_BYTES, pending_bytes, ALLOWED_BYTES, now_us)
                .unwrap_or(0)
                .max(now_us + 10);
            let consumed = (next_us - now_us) * consumed_per_second / SECOND_US;
            pending_bytes = pending_bytes.saturating_sub(consumed as usize);
            now_us = next_us;
        }
        simulation
    }

    #[test]
    fn the_write_rate_settles_at_the_consumers_rate() {
        for rate in [5 << 20, 50 << 20, 500 << 20] {
            let Simulation { written_bytes, peak_pending_bytes } = simulate(rate);
            assert!(peak_pending_bytes < (1 + RAMP_FACTOR) * ALLOWED_BYTES, "{rate}: {peak_pending_bytes}");
            assert!(written_bytes >= 10 * rate, "{rate}: {written_bytes}");
        }
    }

    #[test]
    fn a_stalled_consumer_does_not_stop_writes() {
        assert!(simulate(0).written_bytes >= 10 * MIN_BYTES_PER_SECOND);
    }

    #[test]
    fn writers_below_the_minimum_rate_never_wait() {
        let mut throttle = WriteThrottle::default();
        for now_us in (0..SECOND_US).step_by(500) {
            assert_eq!(throttle.charge(2_000, usize::MAX, ALLOWED_BYTES, now_us), None);
        }
        assert_eq!(
            throttle.charge(1 << 30, ALLOWED_BYTES, ALLOWED_BYTES, SECOND_US),
            None,
            "nothing is pending in excess"
        );
    }
}
