//! What each connection has done lately: the batches in which it has missed keys, the keys that it has read, and its rebuilds.
//!
//! Connections share a fixed number of cells by their IDs. Two busy connections in one cell look like one that is used
//! concurrently, so their keys are still measured, but each on its own.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use predis_types::lock;

use super::timeline::Timeline;
use super::{BURST_US, Moment};

/// Misses belong to one run if they follow each other within this time.
const RUN_GAP_US: u64 = 1_000;

/// The number of runs that are remembered. A batch may have nested ones.
const RUNS: usize = 4;

/// The number of hits that are remembered.
const HITS: usize = 8;

/// The position of a miss in a run: consecutive misses of one connection, without a rebuild in between.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RunMember {
    run: u8,
    index: u8,
}

#[derive(Clone, Copy, Debug, Default)]
struct Run {
    number: u8,
    misses: u16,
    /// The index of the first miss that arrived together with the next. The application cannot have needed one of those keys in
    /// order to rebuild the other, so a batch begins there. The keys before it may enclose the batch.
    batch_start: Option<u8>,
    /// The index of the key that was written last, and when.
    last_write: Option<(u8, Moment)>,
}

/// How a rebuilt key relates to the others of its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Batch {
    /// It was rebuilt on its own, or inside or around the others.
    None,
    /// It is one of this many keys that were rebuilt together.
    Shared(u16),
    /// It was missed together with the others, but rebuilt after them.
    Later,
}

#[derive(Debug, Default)]
struct Runs {
    runs: [Run; RUNS],
    newest: u8,
    /// The time of the last miss, unless its run has ended.
    last_miss_us: Option<u64>,
}

/// The recent activity of one connection, or of a pool of connections that one thread uses.
#[derive(Debug, Default)]
pub(super) struct Client {
    runs: Mutex<Runs>,
    /// The high half of a key's hash and the time of its last hit, by the low bits of the hash.
    hits: [AtomicU64; HITS],
    /// The hash of the last key that was missed.
    pub(super) last_missed: AtomicU64,
    /// The time at which the last lock was taken.
    locked_at: AtomicU32,
    pub(super) timeline: Mutex<Timeline>,
}

impl Client {
    /// Adds a miss to the current run, or begins another.
    pub(super) fn join_run(&self, now_us: u64) -> RunMember {
        let state = &mut *lock(&self.runs);
        let gap_us = state.last_miss_us.replace(now_us).map(|last_us| now_us.saturating_sub(last_us));
        if gap_us.is_none_or(|gap_us| gap_us > RUN_GAP_US) {
            state.newest = state.newest.wrapping_add(1);
            state.runs[usize::from(state.newest) % RUNS] = Run { number: state.newest, ..Run::default() };
        }
        let run = &mut state.runs[usize::from(state.newest) % RUNS];
        let index = u8::try_from(run.misses).unwrap_or(u8::MAX);
        run.misses = run.misses.saturating_add(1);
        if gap_us == Some(0) {
            run.batch_start.get_or_insert(index.saturating_sub(1));
        }
        RunMember { run: state.newest, index }
    }

    /// Records that a missed key has been written, and returns how it relates to the others of its run.
    pub(super) fn leave_run(&self, member: RunMember, now_us: u64) -> Batch {
        let state = &mut *lock(&self.runs);
        if member.run == state.newest {
            state.last_miss_us = None;
        }
        let run = &mut state.runs[usize::from(member.run) % RUNS];
        if run.number != member.run
            || run.misses < 2
            || run.batch_start.is_some_and(|start| member.index < start)
        {
            return Batch::None;
        }
        let batch = Batch::Shared(run.misses - u16::from(run.batch_start.unwrap_or(0)));
        match run.last_write.replace((member.index, Moment::at(now_us))) {
            None if run.batch_start.is_some() => batch,
            None => Batch::None,
            // Nested keys are written in the reverse order of their misses.
            Some((index, _)) if run.batch_start.is_none() && member.index < index => Batch::None,
            Some((_, at)) if at.elapsed_us(now_us) <= BURST_US => batch,
            Some(_) => Batch::Later,
        }
    }

    #[inline]
    pub(super) fn note_hit(&self, hash: u64, now_us: u64) {
        self.hits[hash as usize % HITS].store(hash >> 32 << 32 | u64::from(Moment::at(now_us).0), Relaxed);
    }

    /// Forgets the last hit of a key, and returns its time.
    pub(super) fn take_hit(&self, hash: u64) -> Option<Moment> {
        let cell = &self.hits[hash as usize % HITS];
        (cell.load(Relaxed) >> 32 == hash >> 32).then(|| Moment(cell.swap(0, Relaxed) as u32))
    }

    pub(super) fn note_lock(&self, now_us: u64) {
        self.locked_at.store(Moment::at(now_us).0, Relaxed);
    }

    /// Returns true if the last lock was taken right after `read_at`.
    pub(super) fn has_locked_after(&self, read_at: Moment) -> bool {
        read_at.until_us(Moment(self.locked_at.load(Relaxed))) <= BURST_US
    }
}
