//! How much goes into one message to a replica. Does not know what is in it.

use super::{FAR_ROOM_BYTES, LEAST_ROOM_BYTES, ROOM_BYTES};
use std::time::Duration;

/// Messages to a nearby replica grow only while their replies come within this time, far below the replica's timeout.
const QUICK_REPLY: Duration = Duration::from_millis(100);

/// The room in a message: half of it after each one that was not answered, and twice as much after each that was and had
/// filled it, as a new connection carries more with every round trip. Smaller ones, as the question that follows a failure,
/// say nothing of how much would arrive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room(usize);

impl Default for Room {
    fn default() -> Self {
        Self(FAR_ROOM_BYTES)
    }
}

impl Room {
    /// How many bytes, `most` at most.
    pub(super) fn of(self, most: usize) -> usize {
        self.0.min(most)
    }

    /// A message of so many bytes was answered, or was not, where there was room for `most` at most.
    pub(super) fn sent(&mut self, size_bytes: usize, most: usize, is_heard: bool) {
        let had = self.of(most);
        if !is_heard {
            self.0 = (had / 2).max(LEAST_ROOM_BYTES);
        } else if size_bytes >= had / 2 {
            self.0 = (2 * had).min(FAR_ROOM_BYTES);
        }
    }
}

/// The size limit of messages to a replica in the same region. Small messages keep latency low, but only one is in flight, so
/// they have to grow when clients write more than one message's worth in a round trip.
#[derive(Clone, Copy, Debug)]
pub(super) struct NearbyLimit(usize);

impl Default for NearbyLimit {
    fn default() -> Self {
        Self(ROOM_BYTES)
    }
}

impl NearbyLimit {
    /// Returns the current limit.
    pub(super) fn bytes(self) -> usize {
        self.0
    }

    /// Adjusts the limit after a message with `change_bytes` of changes, not counting pages, took `elapsed`.
    pub(super) fn record(&mut self, change_bytes: usize, elapsed: Duration) {
        if elapsed >= QUICK_REPLY || change_bytes < self.0 / 8 {
            self.0 = (self.0 / 2).max(ROOM_BYTES);
        } else if change_bytes >= self.0 / 2 {
            self.0 = (self.0 * 2).min(FAR_ROOM_BYTES);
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
        assert_eq!(limit.bytes(), ROOM_BYTES);
        (0..10).for_each(|_| limit.record(limit.bytes(), quick));
        assert_eq!(limit.bytes(), FAR_ROOM_BYTES);
        limit.record(FAR_ROOM_BYTES, QUICK_REPLY);
        assert_eq!(limit.bytes(), FAR_ROOM_BYTES / 2);
        (0..10).for_each(|_| limit.record(1_000, quick));
        assert_eq!(limit.bytes(), ROOM_BYTES);
    }

    #[test]
    fn what_did_not_arrive_is_not_sent_again_because_something_small_did() {
        for most in [ROOM_BYTES, FAR_ROOM_BYTES] {
            let mut room = Room::default();
            room.sent(most, most, false);
            room.sent(64, most, true);
            assert_eq!(room.of(most), most / 2);
            room.sent(most / 2, most, true);
            assert_eq!(room.of(most), most);
            for _ in 0..40 {
                room.sent(0, most, false);
            }
            assert_eq!((room.of(most), room.of(1)), (LEAST_ROOM_BYTES, 1));
        }
    }
}
