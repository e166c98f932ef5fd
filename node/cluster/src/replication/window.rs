//! Adaptive size limits for the messages to a replica.

use super::{MIN_MESSAGE_BYTES, NEARBY_MESSAGE_BYTES, REMOTE_MESSAGE_BYTES};
use std::time::Duration;

/// Messages to a replica in the same region grow only while replies come within this time, which is below the replica's timeout.
/// A lower value would starve a busy replica, whose replies take long however small the message is.
const QUICK_REPLY: Duration = Duration::from_millis(500);

/// A size limit that works like a congestion window. It halves after a failed send, and doubles after a successful one that
/// filled at least half of it, because a new connection carries more with every round trip. Smaller messages, such as the probe
/// after a failure, do not show how much the link can carry.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendWindow(usize);

impl Default for SendWindow {
    fn default() -> Self {
        Self(REMOTE_MESSAGE_BYTES)
    }
}

impl SendWindow {
    /// Returns the current size limit of a message, capped at `max_bytes`.
    pub(super) fn bytes(self, max_bytes: usize) -> usize {
        self.0.min(max_bytes)
    }

    /// Adjusts the window after a message of `size_bytes` was sent under the cap `max_bytes`.
    pub(super) fn record(&mut self, size_bytes: usize, max_bytes: usize, got_reply: bool) {
        let current = self.bytes(max_bytes);
        if !got_reply {
            self.0 = (current / 2).max(MIN_MESSAGE_BYTES);
        } else if size_bytes >= current / 2 {
            self.0 = (2 * current).min(REMOTE_MESSAGE_BYTES);
        }
    }
}

/// The size limit of messages to a replica in the same region. Small messages keep latency low, but only one is in flight, so
/// they have to grow when clients write more than one message's worth in a round trip.
#[derive(Clone, Copy, Debug)]
pub(super) struct NearbyLimit(usize);

impl Default for NearbyLimit {
    fn default() -> Self {
        Self(NEARBY_MESSAGE_BYTES)
    }
}

impl NearbyLimit {
    /// Returns the current size limit of a message.
    pub(super) fn bytes(self) -> usize {
        self.0
    }

    /// Adjusts the limit after a message with `change_bytes` of changes, not counting full sync data, took `elapsed`.
    pub(super) fn record(&mut self, change_bytes: usize, elapsed: Duration) {
        if elapsed >= QUICK_REPLY || change_bytes < self.0 / 8 {
            self.0 = (self.0 / 2).max(NEARBY_MESSAGE_BYTES);
        } else if change_bytes >= self.0 / 2 {
            self.0 = (self.0 * 2).min(REMOTE_MESSAGE_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_grow_only_while_changes_fill_them_and_replies_are_quick() {
        let quick = Duration::from_millis(5);
        let mut limit = NearbyLimit::default();
        limit.record(1_000, quick);
        assert_eq!(limit.bytes(), NEARBY_MESSAGE_BYTES);
        (0..10).for_each(|_| limit.record(limit.bytes(), quick));
        assert_eq!(limit.bytes(), REMOTE_MESSAGE_BYTES);
        limit.record(REMOTE_MESSAGE_BYTES, QUICK_REPLY);
        assert_eq!(limit.bytes(), REMOTE_MESSAGE_BYTES / 2);
        (0..10).for_each(|_| limit.record(1_000, quick));
        assert_eq!(limit.bytes(), NEARBY_MESSAGE_BYTES);
    }

    #[test]
    fn a_small_message_does_not_reopen_the_window() {
        for max_bytes in [NEARBY_MESSAGE_BYTES, REMOTE_MESSAGE_BYTES] {
            let mut window = SendWindow::default();
            window.record(max_bytes, max_bytes, false);
            window.record(64, max_bytes, true);
            assert_eq!(window.bytes(max_bytes), max_bytes / 2);
            window.record(max_bytes / 2, max_bytes, true);
            assert_eq!(window.bytes(max_bytes), max_bytes);
            for _ in 0..40 {
                window.record(0, max_bytes, false);
            }
            assert_eq!((window.bytes(max_bytes), window.bytes(1)), (MIN_MESSAGE_BYTES, 1));
        }
    }
}
