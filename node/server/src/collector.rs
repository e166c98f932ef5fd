//! The event sample: one command in so many, kept in a lock-free ring until somebody takes it.
//!
//! ```text
//!   a connection's Countdown --one subtraction a turn--> at zero: an Event --> the ring --> Models.Collect
//! ```
//! Nothing is sampled, and there is no ring, unless somebody has asked lately. No request waits: what finds the ring full is
//! dropped and counted. Does not know what becomes of events.

use crate::Server;
use arc_swap::ArcSwapOption;
use crossbeam_queue::ArrayQueue;
use predis_resp::{CommandId, CommandSpec, parse_integer};
use predis_types::{Rng, SplitMix64, TenantId, mix64};
use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// How many events the ring holds.
const RING: usize = 1 << 20;

/// Sampling ends so long after events were last taken.
const UNASKED_US: u64 = 600_000_000;

/// One command on keys; see `AccessEvent` in `admin.proto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    pub at_us: u64,
    pub key_hash: u64,
    pub tenant: TenantId,
    pub size_bytes: u32,
    pub latency_ns: u32,
    pub command: CommandId,
    pub hit: Option<bool>,
    pub on_trial: bool,
}

/// The events of one life of a node.
#[derive(Default)]
pub struct Collector {
    ring: ArcSwapOption<ArrayQueue<Event>>,
    /// One command in so many is sampled; 0: none.
    one_in: AtomicU32,
    asked_us: AtomicU64,
    taken: AtomicU64,
    dropped: AtomicU64,
}

impl Collector {
    /// Takes up to `most` events, the oldest first, and samples at this rate from now on.
    pub fn take(&self, one_in: u32, most: usize, now_us: u64) -> Vec<Event> {
        self.asked_us.store(now_us, Relaxed);
        let ring = self.ring.rcu(|ring| ring.clone().or_else(|| Some(Arc::new(ArrayQueue::new(RING)))));
        self.one_in.store(one_in, Relaxed);
        let events: Vec<Event> = std::iter::from_fn(|| ring.as_ref()?.pop()).take(most).collect();
        self.taken.fetch_add(events.len() as u64, Relaxed);
        events
    }

    /// How many events were taken, and how many dropped.
    pub fn counts(&self) -> (u64, u64) {
        (self.taken.load(Relaxed), self.dropped.load(Relaxed))
    }

    /// Stops sampling and frees the ring, if nobody has asked for long.
    pub(crate) fn expire(&self, now_us: u64) {
        if now_us > self.asked_us.load(Relaxed) + UNASKED_US && self.one_in.swap(0, Relaxed) != 0 {
            self.dropped.fetch_add(self.ring.swap(None).map_or(0, |ring| ring.len() as u64), Relaxed);
        }
    }

    fn keep(&self, event: Event) {
        if self.ring.load().as_ref().is_some_and(|ring| ring.push(event).is_err()) {
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// Which commands of a connection are sampled. Gaps are geometric, so that no rhythm of a client shows, however short it lives.
pub(crate) struct Countdown {
    /// So many commands are passed over.
    gap: usize,
    /// The rate that the gap was drawn for.
    one_in: u32,
    rng: SplitMix64,
}

/// A gap that no connection lives to pass.
const NEVER: usize = usize::MAX / 2;

impl Countdown {
    pub(crate) fn new(seed: u64) -> Countdown {
        Countdown { gap: NEVER, one_in: 0, rng: SplitMix64::new(mix64(seed)) }
    }

    /// Passes so many commands; `sample` gets the places of those that are sampled.
    #[inline]
    pub(crate) fn pass(&mut self, commands: usize, collector: &Collector, mut sample: impl FnMut(usize)) {
        let one_in = collector.one_in.load(Relaxed);
        if self.one_in != one_in {
            self.one_in = one_in;
            self.gap = self.draw();
        }
        while self.gap < commands {
            sample(self.gap);
            self.gap += 1 + self.draw();
        }
        self.gap -= commands;
    }

    #[cold]
    fn draw(&mut self) -> usize {
        let chance = (self.rng.next_u64() | 1) as f64 / u64::MAX as f64;
        if self.one_in == 0 {
            NEVER
        } else {
            (chance.ln() / (-1.0 / f64::from(self.one_in)).ln_1p()) as usize
        }
    }
}

impl Server {
    /// Keeps an event of a command that was carried out here, with the beginning of its reply.
    #[cold]
    pub(crate) fn collect<A: AsRef<[u8]>>(
        &self,
        tenant: TenantId,
        (spec, args): (&CommandSpec, &[A]),
        reply: &[u8],
        nanos: u64,
    ) {
        let Some((key, rest)) = args.get(spec.keys.first..).and_then(<[A]>::split_first) else { return };
        let engine = &self.context.engine;
        let key_hash = engine.partitions.hash(key.as_ref());
        let is_get = matches!(spec.id, CommandId::Get | CommandId::Getex | CommandId::Getdel);
        let length = reply
            .strip_prefix(b"$")
            .and_then(|head| parse_integer(head.split(|byte| *byte == b'\r').next()?));
        let found = length.and_then(|length| usize::try_from(length).ok());
        let size_bytes =
            if is_get { found.unwrap_or(0) } else { rest.iter().map(|arg| arg.as_ref().len()).sum() };
        self.collector.keep(Event {
            at_us: self.context.clock.wall_us(),
            key_hash,
            tenant,
            size_bytes: size_bytes.try_into().unwrap_or(u32::MAX),
            latency_ns: nanos.try_into().unwrap_or(u32::MAX),
            command: spec.id,
            hit: is_get.then_some(found.is_some()),
            on_trial: engine.memory.is_on_trial(tenant, key_hash),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_holds_for_long_and_short_connections_and_any_pipeline() {
        let collector = Collector::default();
        let sampled = |one_in, connections: u64, turns: u32, depth| {
            collector.one_in.store(one_in, Relaxed);
            let mut count = 0u32;
            for mut countdown in (0..connections).map(Countdown::new) {
                (0..turns)
                    .for_each(|_| countdown.pass(depth, &collector, |at| count += u32::from(at < depth)));
            }
            count
        };
        assert_eq!((sampled(0, 10, 1_000, 10), sampled(1, 10, 10, 10)), (0, 1_000));
        for count in
            [sampled(1_000, 1, 1_000_000, 1), sampled(100, 100_000, 1, 1), sampled(10_000, 10, 10_000, 100)]
        {
            assert!(count.abs_diff(1_000) < 100, "{count}");
        }
    }

    #[test]
    fn every_event_of_several_threads_is_taken_or_counted() {
        let collector = Collector::default();
        let (tenant, command) = (TenantId(0), CommandId::Get);
        let event = Event {
            at_us: 0,
            key_hash: 0,
            tenant,
            size_bytes: 0,
            latency_ns: 0,
            command,
            hit: None,
            on_trial: false,
        };
        collector.keep(event);
        assert!(collector.take(1, 10, 0).is_empty(), "nobody had asked");
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..RING / 4 + 5).for_each(|_| collector.keep(event)));
            }
        });
        assert_eq!((collector.take(1, 3, 0), collector.counts()), (vec![event; 3], (3, 20)));
        collector.expire(UNASKED_US);
        assert_eq!(collector.counts(), (3, 20));
        collector.expire(UNASKED_US + 1);
        assert_eq!(collector.counts(), (3, RING as u64 + 17));
    }
}
