//! Wake-up coalescing: decides whether a thread that has run out of requests should sleep briefly to let several
//! accumulate, instead of being woken by the next one.
//!
//! Parking and waking a thread costs more than executing a request. This module only measures each thread's load; the
//! code that owns the runtime's threads does the sleeping.

use std::cell::Cell;

/// The length of the window in which reads are counted, in microseconds.
const WINDOW_US: u64 = 4_000;

/// The minimum number of reads in a window. At this rate, five reads arrive during a sleep of 50 microseconds.
const MIN_READS: u32 = 400;

/// The minimum number of connections in a window. Fewer connections would all be waiting for the sleeping thread.
const MIN_CONNECTIONS: u32 = 16;

/// A thread that has handled this many reads since it last parked already gets enough work for each wake-up.
const ENOUGH_READS_PER_WAKEUP: u32 = 16;

/// The recent load of one thread.
#[derive(Clone, Copy, Default)]
struct Load {
    window_start_us: u64,
    /// The number of reads in the current window.
    reads: u32,
    /// One bit, chosen by client id, for each connection that was read in the current window.
    connections: u64,
    /// Whether the previous window had enough reads from enough connections.
    was_busy: bool,
    reads_since_park: u32,
}

thread_local! {
    static LOAD: Cell<Load> = Cell::default();
}

/// Records that the current thread has read from a client's socket.
pub(crate) fn record_read(client_id: u64, now_us: u64) {
    let mut load = LOAD.get();
    let elapsed_us = now_us.wrapping_sub(load.window_start_us);
    if elapsed_us >= WINDOW_US {
        // A window that ended long ago says nothing about the current load.
        let is_recent = elapsed_us < 2 * WINDOW_US;
        let was_busy =
            is_recent && load.reads >= MIN_READS && load.connections.count_ones() >= MIN_CONNECTIONS;
        load = Load { window_start_us: now_us, reads: 0, connections: 0, was_busy, ..load };
    }
    load.reads = load.reads.saturating_add(1);
    load.reads_since_park = load.reads_since_park.saturating_add(1);
    load.connections |= 1 << (client_id % 64);
    LOAD.set(load);
}

/// Returns true if the current thread should sleep briefly to let requests accumulate. Call it once each time the thread
/// is about to park, because it resets the count of reads since the last park.
pub fn should_coalesce_wakeups() -> bool {
    let load = LOAD.replace(Load { reads_since_park: 0, ..LOAD.get() });
    load.was_busy && (1..ENOUGH_READS_PER_WAKEUP).contains(&load.reads_since_park)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakeups_are_coalesced_only_for_frequent_reads_from_many_connections() {
        for (connections, interval_us, expected) in [(50, 5, true), (2, 5, false), (50, 20, false)] {
            (0..2_000).for_each(|read| record_read(read % connections, read * interval_us));
            assert!(!should_coalesce_wakeups(), "the thread has handled enough reads since it last parked");
            record_read(0, 2_000 * interval_us);
            let first = should_coalesce_wakeups();
            let second = should_coalesce_wakeups();
            assert_eq!([first, second], [expected, false]);
        }
    }
}
