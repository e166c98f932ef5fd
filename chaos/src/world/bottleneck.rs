//! A link with limited bandwidth, which all connections from one region to another share.

use predis_types::lock;
use std::{sync::Mutex, time::Duration};

/// Schedules packets in the order in which they arrive. A connection queues one at a time, so connections share the link fairly.
#[derive(Debug)]
pub(crate) struct Bottleneck {
    bytes_per_second: u64,
    /// The simulated time at which the last scheduled packet has been sent.
    idle_at: Mutex<Duration>,
}

impl Bottleneck {
    /// Creates an idle link.
    pub(crate) fn new(bytes_per_second: u64) -> Bottleneck {
        Bottleneck { bytes_per_second, idle_at: Mutex::default() }
    }

    /// Schedules a packet, and returns how long it must wait for earlier ones.
    pub(super) fn schedule(&self, size_bytes: usize, now: Duration) -> Duration {
        let mut idle_at = lock(&self.idle_at);
        let start = now.max(*idle_at);
        *idle_at = start + Duration::from_micros(size_bytes as u64 * 1_000_000 / self.bytes_per_second);
        start - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_queue_and_idle_time_is_not_saved_up() {
        let ms = Duration::from_millis;
        let link = Bottleneck::new(1_000);
        assert_eq!(link.schedule(100, ms(0)), ms(0));
        assert_eq!(link.schedule(100, ms(30)), ms(70));
        assert_eq!(link.schedule(100, ms(900)), ms(0));
        assert_eq!(link.schedule(100, ms(900)), ms(100));
    }
}
