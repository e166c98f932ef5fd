//! Whether a thread that has run out of requests should wait for several to come, and not be woken by the next one.
//!
//! Falling asleep and being woken cost more than a request does. Whoever owns the threads does the waiting.

use std::cell::Cell;

/// Requests are counted for so long at a time, in microseconds.
const WINDOW_US: u64 = 4_000;

/// So many reads in a window bring five within a wait of 50 microseconds.
const READS: u32 = 400;

/// Fewer connections than this would all be waiting for the thread; so many reads since it slept are company enough.
const COMPANY: u32 = 16;

#[derive(Clone, Copy, Default)]
struct Load {
    since_us: u64,
    reads: u32,
    /// A bit for each connection that was read, by its id.
    connections: u64,
    was_crowded: bool,
    reads_awake: u32,
}

thread_local! {
    static LOAD: Cell<Load> = Cell::default();
}

pub(crate) fn note_read(connection: u64, now_us: u64) {
    let mut load = LOAD.get();
    let past_us = now_us.wrapping_sub(load.since_us);
    if past_us >= WINDOW_US {
        let was_crowded =
            past_us < 2 * WINDOW_US && load.reads >= READS && load.connections.count_ones() >= COMPANY;
        load = Load { since_us: now_us, reads: 0, connections: 0, was_crowded, ..load };
    }
    load.reads = load.reads.saturating_add(1);
    load.reads_awake = load.reads_awake.saturating_add(1);
    load.connections |= 1 << (connection % 64);
    LOAD.set(load);
}

/// Whether waiting pays on this thread, which is about to sleep.
pub fn expects_company() -> bool {
    let load = LOAD.replace(Load { reads_awake: 0, ..LOAD.get() });
    load.was_crowded && (1..COMPANY).contains(&load.reads_awake)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_requests_of_many_connections_are_waited_for() {
        for (connections, every_us, expected) in [(50, 5, true), (2, 5, false), (50, 20, false)] {
            (0..2_000).for_each(|read| note_read(read % connections, read * every_us));
            assert!(!expects_company(), "it has had company");
            note_read(0, 2_000 * every_us);
            assert_eq!([expects_company(), expects_company()], [expected, false]);
        }
    }
}
