//! Limits what is in flight on a link to its bandwidth times a target latency. Pure.
//!
//! Anything more would only wait in the link's queue, ahead of Raft's messages and lease renewals. The window therefore reacts to
//! delay, which rises long before TCP sees a loss.

use std::time::Duration;

/// Returns the HTTP/2 window for a node with a budget of `memory_bytes` in a cluster with long links. It caps what one connection
/// can make the node buffer. Below that cap, the sender's window follows the link.
pub fn receive_window_bytes(memory_bytes: Option<u64>) -> u32 {
    (memory_bytes.unwrap_or(u64::MAX) / 16).clamp(4 << 20, 128 << 20) as u32
}

/// A congestion window, which counts bytes or messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    size: f64,
    min: f64,
    initial: f64,
    /// The queueing delay that is allowed in addition to half a round trip.
    slack: Duration,
}

impl Window {
    pub(super) fn new(min: usize, initial: usize, slack: Duration) -> Window {
        Window { size: initial as f64, min: min as f64, initial: initial as f64, slack }
    }

    pub(super) fn size(&self) -> usize {
        self.size as usize
    }

    /// Records that `amount` was acknowledged after `latency`. `in_flight` is what was in flight just after it was sent, all of
    /// which the link has delivered in that time. `round_trip` is the latency without a queue.
    pub(super) fn record(
        &mut self,
        amount: usize,
        in_flight: usize,
        latency: Duration,
        round_trip: Duration,
    ) {
        let allowed_delay = round_trip / 2 + self.slack;
        let gain = if latency < round_trip + allowed_delay / 4 {
            2.0
        } else {
            (round_trip + allowed_delay).div_duration_f64(latency).min(2.0)
        };
        let in_flight = in_flight as f64;
        // The constant term favours small windows, so that senders on the same link approach equal shares.
        let target = in_flight * gain + self.min / 4.0;
        self.size = if target >= in_flight {
            self.size.max(target)
        } else {
            // Each acknowledgement takes only its share of the excess, so one late heartbeat changes little.
            (self.size - amount as f64 * (1.0 - target / in_flight)).max(self.min)
        };
    }

    /// Shrinks the window to `max` if it is larger.
    pub(super) fn limit(&mut self, max: usize) {
        self.size = self.size.min(max as f64);
    }

    /// Shrinks the window after a failure, since the link may have become much slower.
    pub(super) fn back_off(&mut self) {
        self.size = (self.size / 2.0).clamp(self.min, self.initial);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(200);
    const SLACK: Duration = Duration::from_millis(25);

    #[test]
    fn the_window_fills_a_changing_link_and_keeps_its_queue_short() {
        let mut window = Window::new(32 << 10, 256 << 10, SLACK);
        for bytes_per_second in [1.25e6, 100e6, 0.25e6, 10e6] {
            let drain_time = |bytes: usize| Duration::from_secs_f64(bytes as f64 / bytes_per_second);
            for _ in 0..12 {
                let bytes = window.size();
                window.record(bytes, bytes, drain_time(bytes).max(ROUND_TRIP), ROUND_TRIP);
            }
            assert!((ROUND_TRIP..2 * ROUND_TRIP).contains(&drain_time(window.size())), "{window:?}");
        }
    }

    #[test]
    fn heartbeats_say_nothing_about_the_bandwidth() {
        let mut window = Window::new(32 << 10, 256 << 10, SLACK);
        for latency in [ROUND_TRIP, 10 * ROUND_TRIP] {
            window.record(100, 100, latency, ROUND_TRIP);
            assert_eq!(window.size(), 256 << 10);
        }
    }
}
