//! Derives what a write means from the other commands of its client. This happens on the node to which the client is connected.
//!
//! Only the commands of one thread can be related to each other. A connection usually has one thread, and a pool of connections
//! may have one too. Where threads share connections, `lookups.rs` relates their commands as far as that is possible.
//!
//! Connections share a fixed number of cells by their IDs. Two busy connections in one cell look like one with several threads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

use predis_types::lock;

use super::chunked::Chunked;
use super::context::{EarlierRead, Role, Share};
use super::lookups::{LastCommand, LookupId, Lookups, Nesting, Span};
use super::patterns::{KeyShape, PatternId};
use super::pending::{Duplicate, Pending};
use super::runs::{Batch, RunMember, Runs};
use super::timeline::Timeline;
use super::totals::{Totals, Wait};
use super::{BURST_US, ClientId, LOCK_US, MAX_BURST_US, Moment, ROUND_TRIP_US, Write};

/// The number of cells for connections.
const CONNECTIONS: usize = 1024;

/// The number of hits that are remembered.
const HITS: usize = 8;

/// A result is at least this many times as large as the index key that leads to it.
const RESULT_TO_INDEX_RATIO: usize = 8;

/// The position of a miss among the others of its client.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MissPosition {
    /// The lookup, if the connection has several threads. `run` then belongs to the lookup.
    lookup: Option<LookupId>,
    run: RunMember,
}

/// Why a client has computed a key.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause<'p> {
    /// The key was missing.
    Miss(&'p Pending),
    /// The key was missing, but another client has written it first.
    Duplicate(Duplicate),
    /// The client has found the key, and replaces it this long afterwards.
    Refresh { elapsed_us: u64 },
}

/// A rebuild that has just ended. The keys that are created right after it get its cost.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rebuild {
    ended_us: u64,
    share: Share,
    pub(super) pattern: PatternId,
    /// The hash of the first identifier in the key that was missed, and the size of that key's value.
    pub(super) identifier: Option<u64>,
    size_bytes: usize,
    /// Whether the key was only an index, and the key that holds the result has yet to be written.
    awaits_result: bool,
}

impl Rebuild {
    /// Returns true if a value is so much larger than the missed key's that it must be the real result.
    fn leads_to(&self, size_bytes: usize) -> bool {
        size_bytes / RESULT_TO_INDEX_RATIO > self.size_bytes
    }

    /// Returns the rebuild as it was before `write`, if that is within `burst_us` of it.
    fn claim(&mut self, write: &Write<'_>, burst_us: u64) -> Option<Rebuild> {
        let claimed = (write.now_us <= self.ended_us + burst_us).then_some(*self)?;
        self.awaits_result &= !self.leads_to(write.size_bytes);
        Some(claimed)
    }
}

#[derive(Debug, Default)]
struct Rebuilds {
    runs: Runs,
    timeline: Timeline,
    last: Option<Rebuild>,
    last_command: LastCommand,
}

/// The recent activity of one connection, or of a pool of connections that one thread uses.
#[derive(Debug, Default)]
struct Activity {
    rebuilds: Mutex<Rebuilds>,
    /// The high half of a key's hash and the time of its last hit, by the low bits of the hash.
    hits: [AtomicU64; HITS],
    /// The hash of the last key that was missed.
    last_missed: AtomicU64,
    /// The time at which the last lock was taken.
    locked_at: AtomicU32,
}

/// The clients of one tenant on one node.
#[derive(Debug, Default)]
pub(super) struct Clients {
    connections: Chunked<Activity, CONNECTIONS>,
    /// All connections together.
    pool: Activity,
    /// Whether the connections behave like a pool that one thread uses.
    is_one_pool: AtomicBool,
    lookups: Lookups,
    /// The end of the last burst of writes.
    burst_until_us: AtomicU64,
}

impl Clients {
    fn connection(&self, client: ClientId) -> &Activity {
        self.connections.get_or_init(client.0.get() as usize)
    }

    /// Returns the sequence of commands to which a connection's belong.
    fn sequence(&self, client: ClientId) -> &Activity {
        if self.is_one_pool.load(Relaxed) { &self.pool } else { self.connection(client) }
    }

    pub(super) fn note_miss(&self, hash: u64, client: ClientId, now_us: u64) -> MissPosition {
        self.sequence(client).last_missed.store(hash, Relaxed);
        let rebuilds = &mut *lock(&self.connection(client).rebuilds);
        if rebuilds.timeline.is_sequential() || self.is_one_pool.load(Relaxed) {
            return MissPosition { lookup: None, run: rebuilds.runs.join(now_us) };
        }
        let (lookup, run) = self.lookups.add_miss(&mut rebuilds.last_command, now_us);
        MissPosition { lookup: Some(lookup), run }
    }

    #[inline]
    pub(super) fn note_hit(&self, hash: u64, client: ClientId, now_us: u64) {
        let hit = hash >> 32 << 32 | u64::from(Moment::at(now_us).0);
        self.sequence(client).hits[hash as usize % HITS].store(hit, Relaxed);
    }

    /// Records that a client takes a lock, and returns the hash of the key that it has missed last.
    pub(super) fn note_lock(&self, client: ClientId, now_us: u64) -> u64 {
        let sequence = self.sequence(client);
        sequence.locked_at.store(Moment::at(now_us).0, Relaxed);
        sequence.last_missed.load(Relaxed)
    }

    /// Returns the writer's last hit of the key, and forgets it. After a quick write it is kept, because that may only have
    /// prolonged the old value for the time of a refresh, as Rails's `race_condition_ttl` does.
    pub(super) fn take_read(&self, write: &Write<'_>) -> Option<EarlierRead> {
        let sequence = self.sequence(write.client?);
        let cell = &sequence.hits[write.hash as usize % HITS];
        (cell.load(Relaxed) >> 32 == write.hash >> 32).then(|| {
            let read_at = Moment(cell.load(Relaxed) as u32);
            let elapsed_us = read_at.elapsed_us(write.now_us);
            if elapsed_us > LOCK_US {
                cell.store(0, Relaxed);
            }
            EarlierRead {
                elapsed_us,
                is_locked: read_at.until_us(Moment(sequence.locked_at.load(Relaxed))) <= BURST_US,
            }
        })
    }

    /// Ends a rebuild, and returns the key's share of its time.
    pub(super) fn finish(
        &self,
        totals: &mut Totals,
        write: &Write<'_>,
        shape: KeyShape,
        cause: Cause<'_>,
    ) -> Share {
        let pattern = totals.patterns.get(shape);
        let (wait, miss) = match cause {
            Cause::Miss(miss) => (Wait::of(miss, write.client, pattern, write.now_us), Some(miss)),
            Cause::Duplicate(duplicate) => (Wait::exactly(duplicate.time_us), None),
            Cause::Refresh { elapsed_us } => (Wait::exactly(elapsed_us), None),
        };
        pattern.note_rebuild();
        let is_index = pattern.is_index();
        let began_us = write.now_us.saturating_sub(wait.time_us);
        let span = Span { family: pattern.family(), began_us, ended_us: write.now_us };
        let in_thread = self.add_to_timelines(totals, write, began_us, miss);
        let nesting = match cause {
            Cause::Miss(Pending { position, sharers, .. }) => position.lookup.and_then(|id| {
                // Only a pool moves requests between connections, and it lends each connection to one thread at a time.
                let is_one_thread = *sharers > 1 || totals.has_pool();
                self.lookups.finish(&mut totals.patterns, id, position.run, span, is_one_thread)
            }),
            Cause::Duplicate(Duplicate { own_us, .. }) => {
                Some(Nesting { batch: Batch::None, uncounted_us: Some(own_us), is_settled: true })
            }
            Cause::Refresh { .. } => None,
        };
        let batch = match miss.and_then(|miss| miss.client.zip(Some(miss.position))) {
            Some((client, MissPosition { lookup: None, run })) => {
                lock(&self.connection(client).rebuilds).runs.leave(run, write.now_us)
            }
            _ => nesting.map_or(Batch::None, |nesting| nesting.batch),
        };
        let uncounted_us = in_thread.or(nesting.and_then(|nesting| nesting.uncounted_us));

        let sharers = u64::from(batch.keys().max(miss.map_or(1, |miss| miss.sharers.into())));
        let time_us = match batch {
            Batch::Later if sharers == 1 => uncounted_us.unwrap_or(wait.time_us),
            _ => wait.time_us.div_ceil(sharers),
        };
        let spent_us = uncounted_us.unwrap_or(time_us);
        let mut uncertain_us = 0;
        if in_thread.is_none() && wait.time_us >= ROUND_TRIP_US {
            if uncounted_us.is_none() {
                uncertain_us = totals.overlaps.claim(span, spent_us);
            }
            if !nesting.is_some_and(|nesting| nesting.is_settled) {
                totals.overlaps.add(span, spent_us);
            }
        }
        let share = Share {
            wait,
            time_us,
            spent_us,
            uncertain_us: if wait.is_guess { spent_us } else { uncertain_us },
            is_divided: sharers > 1,
            is_index,
        };
        self.begin_burst(totals, write, shape, share, miss.and_then(|miss| miss.position.lookup));
        share
    }

    /// Returns the part of a rebuild that has not been counted yet, or `None` unless the client has a single thread.
    fn add_to_timelines(
        &self,
        totals: &mut Totals,
        write: &Write<'_>,
        began_us: u64,
        miss: Option<&Pending>,
    ) -> Option<u64> {
        let client = write.client?;
        let reader = miss.filter(|miss| miss.misses == 1).and_then(|miss| miss.client);
        let is_hand_off = reader.is_some_and(|reader| reader != client);
        if reader.is_some() {
            totals.hand_offs.add(is_hand_off);
        }
        let add = |activity: &Activity, is_hand_off: bool| {
            let timeline = &mut lock(&activity.rebuilds).timeline;
            let uncounted_us = timeline.add(began_us, write.now_us, is_hand_off);
            timeline.is_sequential().then_some(uncounted_us)
        };
        let in_pool = add(&self.pool, false).filter(|_| totals.has_pool());
        if self.is_one_pool.load(Relaxed) != in_pool.is_some() {
            self.is_one_pool.store(in_pool.is_some(), Relaxed);
        }
        in_pool.or(add(self.connection(client), is_hand_off))
    }

    /// Lets the writes and the misses that follow a rebuild find it.
    fn begin_burst(
        &self,
        totals: &mut Totals,
        write: &Write<'_>,
        shape: KeyShape,
        share: Share,
        lookup: Option<LookupId>,
    ) {
        if let Some((client, lookup)) = write.client.zip(lookup) {
            lock(&self.connection(client).rebuilds).last_command.set(lookup, write.now_us);
        }
        if share.wait.time_us < ROUND_TRIP_US {
            return;
        }
        let rebuild = Rebuild {
            ended_us: write.now_us,
            share,
            pattern: shape.pattern,
            identifier: shape.identifier,
            size_bytes: write.size_bytes,
            awaits_result: share.is_index,
        };
        totals.remember(rebuild);
        if let Some(client) = write.client {
            lock(&self.sequence(client).rebuilds).last = Some(rebuild);
        }
        self.burst_until_us.fetch_max(write.now_us + MAX_BURST_US, Relaxed);
    }

    /// Returns true if a write at this time may belong to the burst of a rebuild.
    pub(super) fn may_be_in_burst(&self, now_us: u64) -> bool {
        now_us <= self.burst_until_us.load(Relaxed)
    }

    /// Returns the rebuild in whose burst a key is written that was not missed. Only a new key can show that another is an index.
    pub(super) fn join_burst(
        &self,
        totals: &mut Totals,
        write: &Write<'_>,
        shape: KeyShape,
        is_new: bool,
    ) -> Option<(Role, Share)> {
        let related = totals.related(shape).and_then(|rebuild| rebuild.claim(write, MAX_BURST_US));
        let own = write.client.and_then(|client| {
            let rebuilds = &mut *lock(&self.sequence(client).rebuilds);
            let rebuild = rebuilds.last.as_mut()?;
            rebuild.claim(write, (rebuild.share.time_us / 10).clamp(BURST_US, MAX_BURST_US))
        });
        let rebuild = related.or(own)?;
        let is_result = rebuild.leads_to(write.size_bytes) && rebuild.pattern != shape.pattern;
        if is_result && is_new {
            totals.patterns.note_index(rebuild.pattern, shape.pattern);
        }
        Some((if is_result && rebuild.awaits_result { Role::Result } else { Role::Companion }, rebuild.share))
    }
}
