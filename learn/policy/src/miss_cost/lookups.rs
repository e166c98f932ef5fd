//! Finds the nested rebuilds of threads that share their connections.
//!
//! ```text
//!   connection 1:  GET page  MGET rows                                    SET page
//!   connection 2:                      ...  SET row 1  SET row 2  ...
//! ```
//! A *lookup* is the keys that a connection misses at one time. A thread that sends its next command at once gets the connection that
//! it has just returned to the pool, so the command right before a lookup tells in which other lookup's rebuild it happens. Unrelated
//! commands can follow each other too, so rebuilds count as nested only if their keys have different patterns.
//!
//! That link is lost if the thread works between the two commands. [`Overlaps`] bounds the time that may then count twice.

use std::collections::VecDeque;
use std::num::NonZeroU16;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use predis_types::lock;

use super::BURST_US;
use super::chunked::Chunked;
use super::patterns::PatternId;
use super::runs::{Batch, RunMember, Runs};
use super::timeline::Timeline;

/// The number of recent lookups that are kept.
const LOOKUPS: usize = 512;

/// The number of nested rebuilds that a lookup tells apart. Later ones prolong the last.
const MAX_NESTED: usize = 32;

/// The number of recent rebuilds that may turn out to be nested.
const RECENT_REBUILDS: usize = 64;

pub(super) type LookupId = NonZeroU16;

/// The time of one key's rebuild.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) family: PatternId,
    pub(super) began_us: u64,
    pub(super) ended_us: u64,
}

#[derive(Debug)]
struct Lookup {
    id: LookupId,
    /// The lookup that was being rebuilt when this one happened.
    parent: Option<LookupId>,
    at_us: u64,
    /// The number of its keys that have not been written.
    open_misses: u16,
    runs: Runs,
    last_rebuild: Option<Span>,
    nested: Vec<Span>,
}

impl Lookup {
    fn add_miss(&mut self) -> (LookupId, RunMember) {
        self.open_misses = self.open_misses.saturating_add(1);
        (self.id, self.runs.join(self.at_us))
    }

    fn add_nested(&mut self, span: Span) {
        match self.nested.get_mut(MAX_NESTED - 1) {
            Some(last) => last.ended_us = span.ended_us,
            None => self.nested.push(span),
        }
    }

    /// Returns the time of a key's rebuild that has not been counted yet, or `None` if it is related to no other.
    fn uncounted_us(&mut self, span: Span, is_batch: bool) -> Option<u64> {
        let earlier = self.last_rebuild.replace(span).filter(|_| is_batch);
        let mut timeline = Timeline::default();
        let mut is_related = is_batch;
        for inner in self.nested.drain(..).filter(|inner| inner.family != span.family) {
            timeline.add(inner.began_us, inner.ended_us, false);
            is_related = true;
        }
        let began_us = earlier.map_or(span.began_us, |earlier| earlier.ended_us.min(span.ended_us));
        is_related.then(|| timeline.add(began_us, span.ended_us, false))
    }
}

/// How a rebuild relates to the others of its thread.
#[derive(Clone, Copy, Debug)]
pub(super) struct Nesting {
    pub(super) batch: Batch,
    /// The time that has not been counted yet, if the rebuild encloses others or belongs to a batch.
    pub(super) uncounted_us: Option<u64>,
    /// Whether it is part of another key's rebuild.
    pub(super) is_nested: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lookups {
    cells: Chunked<Mutex<Option<Lookup>>, LOOKUPS>,
    last_id: AtomicU16,
}

impl Lookups {
    /// Calls `change` with a lookup, unless a later one has taken its cell.
    fn update<T>(&self, id: LookupId, change: impl FnOnce(&mut Lookup) -> Option<T>) -> Option<T> {
        lock(self.cells.get(id.get().into())?).as_mut().filter(|lookup| lookup.id == id).and_then(change)
    }

    /// Adds a miss that directly follows a miss or a write of the lookup `previous`.
    pub(super) fn add_miss(&self, previous: Option<LookupId>, now_us: u64) -> (LookupId, RunMember) {
        let mut parent = None;
        let joined = previous.and_then(|id| {
            self.update(id, |lookup| {
                parent = if lookup.open_misses > 0 { Some(id) } else { lookup.parent };
                (lookup.at_us == now_us).then(|| lookup.add_miss())
            })
        });
        joined.unwrap_or_else(|| {
            let id = LookupId::new(self.last_id.fetch_add(1, Relaxed)).unwrap_or(LookupId::MAX);
            let lookup = Lookup {
                id,
                parent,
                at_us: now_us,
                open_misses: 0,
                runs: Runs::default(),
                last_rebuild: None,
                nested: Vec::new(),
            };
            lock(self.cells.get_or_init(id.get().into())).insert(lookup).add_miss()
        })
    }

    /// Ends the rebuild of a key. Other keys are certain to share its time if one command has read or written them all.
    pub(super) fn finish(
        &self,
        id: LookupId,
        run: RunMember,
        span: Span,
        is_one_command: bool,
    ) -> Option<Nesting> {
        let (mut nesting, parent) = self.update(id, |lookup| {
            lookup.open_misses = lookup.open_misses.saturating_sub(1);
            let batch = lookup.runs.leave(run, span.ended_us);
            let uncounted_us = lookup.uncounted_us(span, is_one_command || batch.keys() > 1);
            Some((Nesting { batch, uncounted_us, is_nested: false }, lookup.parent))
        })?;
        let relate = |parent: &mut Lookup| {
            nesting.is_nested = parent.open_misses > 0;
            if nesting.is_nested {
                parent.add_nested(span);
            }
            parent.last_rebuild.filter(|_| !nesting.is_nested)
        };
        // Keys that are missed one after another, and then written one after another, are a batch too.
        if let Some(earlier) = parent.and_then(|parent| self.update(parent, relate))
            && earlier.family == span.family
            && span.ended_us <= earlier.ended_us + BURST_US
        {
            nesting.uncounted_us = Some(span.ended_us.saturating_sub(earlier.ended_us));
        }
        Some(nesting)
    }
}

#[derive(Debug)]
struct Finished {
    family: PatternId,
    began_us: u64,
    unclaimed_us: u64,
}

/// The recent rebuilds whose threads are unknown. Each may be nested in one of another family that has not ended yet.
#[derive(Debug, Default)]
pub(super) struct Overlaps(VecDeque<Finished>);

impl Overlaps {
    pub(super) fn add(&mut self, Span { family, began_us, .. }: Span, spent_us: u64) {
        if self.0.len() == RECENT_REBUILDS {
            self.0.pop_front();
        }
        self.0.push_back(Finished { family, began_us, unclaimed_us: spent_us });
    }

    /// Returns how much of `spent_us` may have been counted for the rebuilds within the one that has just ended.
    pub(super) fn claim(&mut self, Span { family, began_us, .. }: Span, spent_us: u64) -> u64 {
        let enclosed = self.0.iter_mut().filter(|inner| inner.began_us >= began_us && inner.family != family);
        enclosed.fold(0, |claimed_us, inner| {
            let taken_us = inner.unclaimed_us.min(spent_us - claimed_us);
            inner.unclaimed_us -= taken_us;
            claimed_us + taken_us
        })
    }
}
