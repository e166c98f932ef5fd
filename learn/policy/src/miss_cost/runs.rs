//! Recognizes the keys that a client has missed together, and rebuilds with one query.

use super::{ADJACENT_US, BURST_US, Moment};

/// The number of runs that are remembered. A batch may have nested ones.
const RUNS: usize = 4;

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

impl Batch {
    /// Returns the number of keys that share the time.
    pub(super) fn keys(self) -> u16 {
        if let Batch::Shared(keys) = self { keys } else { 1 }
    }
}

/// The last few runs of one connection or lookup.
#[derive(Debug, Default)]
pub(super) struct Runs {
    runs: [Run; RUNS],
    newest: u8,
    /// The time of the last miss, unless its run has ended.
    last_miss_us: Option<u64>,
}

impl Runs {
    /// Adds a miss to the current run, or begins another.
    pub(super) fn join(&mut self, now_us: u64) -> RunMember {
        let gap_us = self.last_miss_us.replace(now_us).map(|last_us| now_us.saturating_sub(last_us));
        if gap_us.is_none_or(|gap_us| gap_us > ADJACENT_US) {
            self.newest = self.newest.wrapping_add(1);
            self.runs[usize::from(self.newest) % RUNS] = Run { number: self.newest, ..Run::default() };
        }
        let run = &mut self.runs[usize::from(self.newest) % RUNS];
        let index = u8::try_from(run.misses).unwrap_or(u8::MAX);
        run.misses = run.misses.saturating_add(1);
        if gap_us == Some(0) {
            run.batch_start.get_or_insert(index.saturating_sub(1));
        }
        RunMember { run: self.newest, index }
    }

    /// Records that a missed key has been written, and returns how it relates to the others of its run.
    pub(super) fn leave(&mut self, member: RunMember, now_us: u64) -> Batch {
        if member.run == self.newest {
            self.last_miss_us = None;
        }
        let run = &mut self.runs[usize::from(member.run) % RUNS];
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
}
