//! Tells a slow replica from a silent one, by how long its reply is overdue.
//!
//! Only the time in which a message awaits its reply and this task gets to run counts. So a replica is not blamed for a primary
//! that is paused, or too busy to send.

use std::time::Duration;
use tokio::time::Instant;

/// How often the silence is measured while a reply is overdue.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The most that counts of the time between two measurements.
const MAX_STEP: Duration = Duration::from_millis(100);

/// The most that slow replies add to the time after which the next one is overdue.
const MAX_ALLOWANCE: Duration = Duration::from_millis(750);

/// The progress of the link to one replica.
#[derive(Debug, Default)]
pub(super) struct LinkProgress {
    /// The latency of the slowest recent reply. It decays with each faster one.
    slowest: Duration,
    /// The silence since the first message that has had no reply.
    silence: Duration,
    /// When the silence was last measured, or `None` if no reply is outstanding.
    measured_at: Option<Instant>,
}

impl LinkProgress {
    /// Records that a reply is outstanding, and returns how long it has been overdue.
    pub(super) fn record_silence(&mut self, now: Instant) -> Duration {
        if let Some(previous) = self.measured_at.replace(now) {
            self.silence += now.duration_since(previous).min(MAX_STEP);
        }
        self.silence.saturating_sub(self.allowance())
    }

    /// Returns the time until the next measurement. A long link needs fewer, because its replies are not overdue so soon.
    pub(super) fn poll_interval(&self) -> Duration {
        self.allowance().saturating_sub(self.silence).clamp(POLL_INTERVAL, MAX_STEP)
    }

    /// Records a reply that was awaited for `latency`.
    pub(super) fn record_reply(&mut self, latency: Duration) {
        let slowest = latency.min(MAX_ALLOWANCE).max(self.slowest * 7 / 8);
        *self = LinkProgress { slowest, ..LinkProgress::default() };
    }

    /// Returns how much longer than usual the next reply may take before the stream is opened again. Resending would add to the work of a
    /// replica that is already slow, so the time also grows after a failure.
    pub(super) fn extra_timeout(&self) -> Duration {
        self.allowance().max(self.silence.min(MAX_ALLOWANCE))
    }

    fn allowance(&self) -> Duration {
        (2 * self.slowest).min(MAX_ALLOWANCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many milliseconds a reply is overdue after measurements at these times.
    fn overdue_ms(link: &mut LinkProgress, times_ms: impl IntoIterator<Item = u64>) -> u128 {
        let sent = Instant::now();
        times_ms
            .into_iter()
            .map(|ms| link.record_silence(sent + Duration::from_millis(ms)))
            .max()
            .unwrap()
            .as_millis()
    }

    #[test]
    fn a_pause_of_the_sender_is_not_the_silence_of_the_replica() {
        assert_eq!(overdue_ms(&mut LinkProgress::default(), [0, 20, 4_020, 4_040]), 140);
    }

    #[test]
    fn a_reply_is_overdue_later_while_recent_ones_were_slow() {
        let mut link = LinkProgress::default();
        link.record_reply(Duration::from_millis(300));
        assert_eq!(overdue_ms(&mut link, (0..=1_000).step_by(20)), 400);
        (0..200).for_each(|_| link.record_reply(Duration::ZERO));
        assert_eq!(overdue_ms(&mut link, (0..=1_000).step_by(20)), 1_000);
    }
}
