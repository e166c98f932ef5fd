//! Records all commands on a sample of the keys as access events, and buffers them in a lock-free ring until `Models.Collect` drains
//! it. A sample of the commands would lack most reuses of a key.
//!
//! ```text
//! a command --the hash of its first key is a multiple of `one_in`--> an Event --> the ring --> Models.Collect
//! ```
//! Commands are sampled, and the ring is allocated, only while a consumer has drained events recently. A request never
//! waits: an event that finds the ring full is dropped and counted. This module does not interpret events.

use crate::{Server, stats::insight::Executed};
use arc_swap::ArcSwapOption;
use crossbeam_queue::ArrayQueue;
use predis_resp::{CommandId, parse_integer};
use predis_types::TenantId;
use std::num::NonZeroU32;
use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// The number of events that the ring holds.
const RING_CAPACITY: usize = 1 << 20;

/// Sampling stops if events have not been drained for this long.
const IDLE_TIMEOUT_US: u64 = 600_000_000;

/// The numbers of events that have left the collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventCounts {
    /// The events that a consumer has received.
    pub drained: u64,
    /// The events that found the ring full, or were still in it when it was freed.
    pub dropped: u64,
}

/// One sampled command on keys. It corresponds to `AccessEvent` in `admin.proto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// When the command completed, in microseconds since the Unix epoch.
    pub at_us: u64,
    /// The hash of the command's first key, keyed with the cluster's secret.
    pub key_hash: u64,
    /// The client's tenant.
    pub tenant: TenantId,
    /// The size of the value for GET, GETEX and GETDEL. For other commands, the total size of the arguments after the key.
    pub size_bytes: u32,
    /// The command's execution time, in nanoseconds.
    pub latency_ns: u32,
    /// The command.
    pub command: CommandId,
    /// Whether a GET, GETEX or GETDEL found its key. `None` for other commands.
    pub hit: Option<bool>,
    /// Whether the key is in the treatment arm of a model experiment.
    pub in_treatment_arm: bool,
}

/// Buffers the sampled events of one incarnation of a node.
#[derive(Default)]
pub struct Collector {
    ring: ArcSwapOption<ArrayQueue<Event>>,
    /// One key in this many is sampled. 0 turns sampling off.
    one_in: AtomicU32,
    last_drained_us: AtomicU64,
    drained: AtomicU64,
    dropped: AtomicU64,
}

impl Collector {
    /// Removes and returns up to `max_events` events, oldest first. From now on, one key in `one_in` is sampled.
    pub fn drain(&self, one_in: u32, max_events: usize, now_us: u64) -> Vec<Event> {
        self.last_drained_us.store(now_us, Relaxed);
        // `rcu` returns the previous value, so the call that allocates the ring returns no events.
        let ring =
            self.ring.rcu(|ring| ring.clone().or_else(|| Some(Arc::new(ArrayQueue::new(RING_CAPACITY)))));
        self.one_in.store(one_in, Relaxed);
        let events: Vec<Event> = std::iter::from_fn(|| ring.as_ref()?.pop()).take(max_events).collect();
        self.drained.fetch_add(events.len() as u64, Relaxed);
        events
    }

    /// Returns the present sample, or `None` if sampling is off.
    #[inline]
    pub(crate) fn sample(&self) -> Option<KeySample> {
        NonZeroU32::new(self.one_in.load(Relaxed)).map(|one_in| KeySample { one_in })
    }

    /// Returns the number of events that were drained and the number that were dropped.
    pub fn counts(&self) -> EventCounts {
        EventCounts { drained: self.drained.load(Relaxed), dropped: self.dropped.load(Relaxed) }
    }

    /// Stops sampling and frees the ring if it has not been drained for [`IDLE_TIMEOUT_US`]. Its events count as dropped.
    pub(crate) fn expire(&self, now_us: u64) {
        if now_us > self.last_drained_us.load(Relaxed) + IDLE_TIMEOUT_US && self.one_in.swap(0, Relaxed) != 0
        {
            self.dropped.fetch_add(self.ring.swap(None).map_or(0, |ring| ring.len() as u64), Relaxed);
        }
    }

    /// Adds an event to the ring, if there is a ring.
    fn push(&self, event: Event) {
        if self.ring.load().as_ref().is_some_and(|ring| ring.push(event).is_err()) {
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// The keys whose commands are recorded. They depend only on the hash, so they are the same on every node and after a restart.
#[derive(Clone, Copy)]
pub(crate) struct KeySample {
    one_in: NonZeroU32,
}

impl KeySample {
    /// The collector repeats this test, to recognize the events of older nodes. Eviction and experiments go by the high bits of the
    /// hash, so the sample is independent of theirs.
    fn has(self, key_hash: u64) -> bool {
        key_hash.is_multiple_of(self.one_in.get().into())
    }
}

impl Server {
    /// Records the event for a command that this node executed, if its key is in the sample.
    #[inline(never)]
    pub(crate) fn record_access_event<A: AsRef<[u8]>>(
        &self,
        sample: KeySample,
        tenant: TenantId,
        executed: Executed<'_, A>,
        nanos: u64,
    ) {
        let Executed { spec, args, reply } = executed;
        let Some((key, rest)) = spec.keys_of(args).next().and_then(|first| args[first..].split_first())
        else {
            return;
        };
        let engine = &self.context.engine;
        let key_hash = engine.partitions.hash(key.as_ref());
        if !sample.has(key_hash) {
            return;
        }
        let is_get = matches!(spec.id, CommandId::Get | CommandId::Getex | CommandId::Getdel);
        // A hit is a bulk string reply with a length that is not negative.
        let bulk_length = reply
            .strip_prefix(b"$")
            .and_then(|header| parse_integer(header.split(|byte| *byte == b'\r').next()?));
        let value_bytes = bulk_length.and_then(|length| usize::try_from(length).ok());
        let size_bytes =
            if is_get { value_bytes.unwrap_or(0) } else { rest.iter().map(|arg| arg.as_ref().len()).sum() };
        self.collector.push(Event {
            at_us: self.context.clock.wall_us(),
            key_hash,
            tenant,
            size_bytes: size_bytes.try_into().unwrap_or(u32::MAX),
            latency_ns: nanos.try_into().unwrap_or(u32::MAX),
            command: spec.id,
            hit: is_get.then_some(value_bytes.is_some()),
            in_treatment_arm: engine.memory.is_in_treatment(tenant, key_hash),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_has_the_requested_share_of_the_keys_until_it_expires() {
        let collector = Collector::default();
        assert!(collector.sample().is_none());
        for one_in in [1, 64, 1_000] {
            collector.drain(one_in, 0, 0);
            let sample = collector.sample().unwrap();
            let hashes = (0..1_000 * u64::from(one_in)).map(predis_types::mix64);
            let count = hashes.filter(|hash| sample.has(*hash)).count();
            assert!(count.abs_diff(1_000) < 100, "{count}");
        }
        collector.expire(IDLE_TIMEOUT_US + 1);
        assert!(collector.sample().is_none());
    }

    #[test]
    fn every_event_from_concurrent_threads_is_drained_or_counted_as_dropped() {
        let collector = Collector::default();
        let event = Event {
            at_us: 0,
            key_hash: 0,
            tenant: TenantId(0),
            size_bytes: 0,
            latency_ns: 0,
            command: CommandId::Get,
            hit: None,
            in_treatment_arm: false,
        };
        collector.push(event);
        assert!(collector.drain(1, 10, 0).is_empty(), "there is no ring before the first drain");
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..RING_CAPACITY / 4 + 5).for_each(|_| collector.push(event)));
            }
        });
        assert_eq!(
            (collector.drain(1, 3, 0), collector.counts()),
            (vec![event; 3], EventCounts { drained: 3, dropped: 20 })
        );
        collector.expire(IDLE_TIMEOUT_US);
        assert_eq!(collector.counts(), EventCounts { drained: 3, dropped: 20 });
        collector.expire(IDLE_TIMEOUT_US + 1);
        assert_eq!(collector.counts(), EventCounts { drained: 3, dropped: RING_CAPACITY as u64 + 17 });
    }
}
