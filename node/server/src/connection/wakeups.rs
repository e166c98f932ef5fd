//! Wake-up coalescing: decides how long a thread that has run out of requests should sleep to let several accumulate,
//! instead of being woken by the next one.
//!
//! Parking and waking a thread costs more than executing a request. This module only measures each thread's load; the
//! code that owns the runtime's threads does the sleeping.

use std::{cell::RefCell, time::Duration};

/// The length of the window in which reads are counted, in microseconds.
const WINDOW_US: u64 = 4_000;

/// The longest delay, in microseconds.
const MAX_DELAY_US: u64 = 200;

/// A delay gathers the requests of at most one in this many active connections, so that the others keep their clients busy.
const CONNECTIONS_PER_READ: u64 = 4;

/// A delay costs a wake-up itself, so it must be expected to gather this many reads.
const MIN_READS_PER_DELAY: u64 = 3;

/// The recent load of one thread.
#[derive(Clone, Copy, Default)]
struct Load {
    window_start_us: u64,
    /// The number of reads in the current window.
    reads: u64,
    /// One bit, chosen by client id, for each connection that was read in the current window.
    connections: u64,
    /// The delay that suits the previous window, or 0 for none.
    delay_us: u64,
    /// The number of connections that were read in the previous window.
    active_connections: u64,
    reads_since_park: u64,
}

impl Load {
    /// Returns the delay for the load of a window that has lasted `elapsed_us`.
    fn next_delay_us(&self, elapsed_us: u64) -> u64 {
        // A window that ended long ago says nothing about the current load.
        if elapsed_us >= 2 * WINDOW_US {
            return 0;
        }
        let by_connections = u64::from(self.connections.count_ones()) / CONNECTIONS_PER_READ;
        let gathered = by_connections.min(self.reads * MAX_DELAY_US / elapsed_us);
        if gathered < MIN_READS_PER_DELAY { 0 } else { gathered * elapsed_us / self.reads }
    }
}

thread_local! {
    static LOAD: RefCell<Load> = RefCell::default();
}

/// Records that the current thread has read from a client's socket.
pub(crate) fn record_read(client_id: u64, now_us: u64) {
    LOAD.with_borrow_mut(|load| {
        let elapsed_us = now_us.wrapping_sub(load.window_start_us);
        if elapsed_us >= WINDOW_US {
            *load = Load {
                window_start_us: now_us,
                reads: 0,
                connections: 0,
                delay_us: load.next_delay_us(elapsed_us),
                active_connections: load.connections.count_ones().into(),
                ..*load
            };
        }
        load.reads += 1;
        load.reads_since_park += 1;
        load.connections |= 1 << (client_id % 64);
    });
}

/// Returns how long the current thread should sleep to let requests accumulate. Call it once each time the thread is about
/// to park. A delay that has gathered no request is not repeated.
pub fn coalescing_delay() -> Option<Duration> {
    let load = LOAD.with_borrow_mut(|load| std::mem::replace(load, Load { reads_since_park: 0, ..*load }));
    // A thread that has found requests from half of its connections is saturated, so others are waiting by now.
    let has_spare_time = (1..load.active_connections / 2).contains(&load.reads_since_park);
    (has_spare_time && load.delay_us > 0).then(|| Duration::from_micros(load.delay_us))
}

#[cfg(test)]
mod tests {
    use super::*;

    const READS: u64 = 4_000;

    /// Returns the delay after a steady load, a pause and one more read.
    fn delay_us(connections: u64, interval_us: u64, pause_us: u64) -> Option<u128> {
        LOAD.take();
        (0..READS).for_each(|read| record_read(read % connections, read * interval_us));
        assert_eq!(coalescing_delay(), None, "a saturated thread does not wait");
        record_read(0, READS * interval_us + pause_us);
        let delay = coalescing_delay();
        assert_eq!(coalescing_delay(), None, "a delay without new requests is not repeated");
        delay.map(|delay| delay.as_micros())
    }

    #[test]
    fn the_delay_follows_the_rate_and_the_number_of_connections() {
        assert_eq!(delay_us(48, 5, 0), Some(60));
        assert_eq!(delay_us(48, 20, 0), Some(200));
        assert_eq!(delay_us(12, 20, 0), Some(60));
    }

    #[test]
    fn few_connections_and_light_or_past_loads_are_never_delayed() {
        assert_eq!(delay_us(1, 5, 0), None);
        assert_eq!(delay_us(11, 5, 0), None);
        assert_eq!(delay_us(48, 80, 0), None);
        assert_eq!(delay_us(48, 5, 2 * WINDOW_US), None);
    }
}
