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
//! Such a *link* is evidence only if the command is prompt. It is not if the thread has waited for a CPU, or if the connection is so
//! busy that all commands follow each other closely. But chance links at most half of a pattern's rebuilds, because every miss is
//! followed by a write. So any link counts for a pattern that is linked more often than that.
//!
//! The link is lost if other threads use the connection in between. [`Overlaps`] bounds the time that may then count twice.

use std::collections::VecDeque;
use std::num::NonZeroU16;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use predis_types::lock;

use super::chunked::Chunked;
use super::patterns::{Pattern, PatternId, Patterns};
use super::runs::{Batch, RunMember, Runs};
use super::timeline::Timeline;
use super::{ADJACENT_US, BURST_US};
use crate::moving_mean::MovingMean;

/// The number of lookups that are kept.
const LOOKUPS: usize = 2048;

/// A new lookup chooses among this many cells, so that a slow rebuild outlasts many quick ones.
const WAYS: u16 = 4;

/// A miss is *prompt* if it follows its connection's previous command this many times as soon as misses do on average.
const PROMPT_FACTOR: f32 = 8.0;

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

/// The lookup to which the command before a miss belonged.
#[derive(Clone, Copy, Debug)]
struct Predecessor {
    id: LookupId,
    gap_us: u64,
    is_prompt: bool,
}

/// The last miss or rebuild on one connection.
#[derive(Debug, Default)]
pub(super) struct LastCommand {
    /// Its lookup, and its time.
    lookup: Option<(LookupId, u64)>,
    /// The mean time between such a command and a miss that follows it.
    mean_gap_us: MovingMean,
}

impl LastCommand {
    pub(super) fn set(&mut self, lookup: LookupId, now_us: u64) {
        self.lookup = Some((lookup, now_us));
    }

    /// Counts the gap before a miss, and returns what has preceded it.
    fn before_miss(&self, now_us: u64) -> Option<Predecessor> {
        let (id, at_us) = self.lookup?;
        let gap_us = now_us.saturating_sub(at_us);
        if gap_us > 0 {
            self.mean_gap_us.add(gap_us as f32);
        }
        let is_prompt = gap_us <= ADJACENT_US && gap_us as f32 * PROMPT_FACTOR <= self.mean_gap_us.get();
        Some(Predecessor { id, gap_us, is_prompt })
    }
}

/// Points to the lookup that may have been in its rebuild when another one happened.
#[derive(Clone, Copy, Debug)]
struct Link {
    parent: LookupId,
    /// Whether it is unlikely to be chance.
    is_prompt: bool,
}

/// One or more rebuilds that have ended within another, and are linked to it.
#[derive(Clone, Copy, Debug)]
struct Inner {
    span: Span,
    rebuilds: u16,
    is_prompt: bool,
}

#[derive(Debug)]
struct Lookup {
    id: LookupId,
    link: Option<Link>,
    at_us: u64,
    /// The number of its keys that have not been written.
    open_misses: u16,
    runs: Runs,
    last_rebuild: Option<Span>,
    nested: Vec<Inner>,
}

impl Lookup {
    fn add_miss(&mut self) -> (LookupId, RunMember) {
        self.open_misses = self.open_misses.saturating_add(1);
        (self.id, self.runs.join(self.at_us))
    }

    /// Returns the link of a lookup that follows a miss or a write of this one.
    fn link_next(&self, Predecessor { gap_us, is_prompt, .. }: Predecessor) -> Option<Link> {
        if self.open_misses > 0 {
            return Some(Link { parent: self.id, is_prompt });
        }
        // Without a limit, all later lookups of the connection would inherit a link that is chance.
        let link = self.link.filter(|_| gap_us <= ADJACENT_US)?;
        Some(Link { is_prompt: link.is_prompt && is_prompt, ..link })
    }

    fn add_nested(&mut self, span: Span, is_prompt: bool) {
        match self.nested.get_mut(MAX_NESTED - 1) {
            Some(last) => {
                last.span.ended_us = span.ended_us;
                last.rebuilds = last.rebuilds.saturating_add(1);
            }
            None => self.nested.push(Inner { span, rebuilds: 1, is_prompt }),
        }
    }

    /// Returns the time of a key's rebuild that has not been counted yet, or `None` if it is related to no other.
    fn uncounted_us(&mut self, patterns: &mut Patterns, span: Span, is_batch: bool) -> Option<u64> {
        let earlier = self.last_rebuild.replace(span).filter(|_| is_batch);
        let mut timeline = Timeline::default();
        let mut is_related = is_batch;
        // A page may follow the fragments of another page by chance, but fragments do not enclose pages.
        let is_fragment = patterns.find(span.family).is_some_and(|pattern| pattern.is_usually_nested());
        for inner in self.nested.drain(..).filter(|inner| inner.span.family != span.family) {
            let Some(pattern) = patterns.find(inner.span.family) else { continue };
            pattern.note_nested(inner.rebuilds);
            if pattern.is_usually_nested() || inner.is_prompt && !is_fragment {
                timeline.add(inner.span.began_us, inner.span.ended_us, false);
                is_related = true;
            }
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
    /// Whether a rebuild around it is known to leave out its time.
    pub(super) is_settled: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lookups {
    cells: Chunked<Mutex<Option<Lookup>>, LOOKUPS>,
    next_id: AtomicU16,
}

impl Lookups {
    /// Calls `change` with a lookup, unless a later one has taken its cell.
    fn update<T>(&self, id: LookupId, change: impl FnOnce(&mut Lookup) -> Option<T>) -> Option<T> {
        lock(self.cells.get(id.get().into())?).as_mut().filter(|lookup| lookup.id == id).and_then(change)
    }

    /// Adds a miss on the connection with this last command.
    pub(super) fn add_miss(&self, last: &mut LastCommand, now_us: u64) -> (LookupId, RunMember) {
        let mut link = None;
        let joined = last.before_miss(now_us).and_then(|predecessor| {
            self.update(predecessor.id, |lookup| {
                link = lookup.link_next(predecessor);
                (lookup.at_us == now_us).then(|| lookup.add_miss())
            })
        });
        let (id, run) = joined.unwrap_or_else(|| {
            let id = self.choose_id();
            let lookup = Lookup {
                id,
                link,
                at_us: now_us,
                open_misses: 0,
                runs: Runs::default(),
                last_rebuild: None,
                nested: Vec::new(),
            };
            lock(self.cells.get_or_init(id.get().into())).insert(lookup).add_miss()
        });
        last.set(id, now_us);
        (id, run)
    }

    /// Returns one of the next IDs. Its cell has a finished lookup if possible, and otherwise the oldest.
    fn choose_id(&self) -> LookupId {
        let first = self.next_id.fetch_add(WAYS, Relaxed);
        let ids = (first..=first + (WAYS - 1)).filter_map(LookupId::new);
        let claim = |id: &LookupId| {
            lock(self.cells.get(id.get().into())?)
                .as_ref()
                .map(|lookup| (lookup.open_misses > 0, lookup.at_us))
        };
        ids.min_by_key(claim).unwrap_or(LookupId::MAX)
    }

    /// Ends the rebuild of a key. `is_one_thread` says that the keys of its lookup cannot belong to concurrent requests, so that they
    /// share their time even if they are written apart.
    pub(super) fn finish(
        &self,
        patterns: &mut Patterns,
        id: LookupId,
        run: RunMember,
        span: Span,
        is_one_thread: bool,
    ) -> Option<Nesting> {
        let pattern = patterns.find(span.family);
        let is_usually_nested = pattern.as_deref().is_some_and(Pattern::is_usually_nested);
        pattern.into_iter().for_each(Pattern::note_pooled_rebuild);
        let (mut nesting, link) = self.update(id, |lookup| {
            lookup.open_misses = lookup.open_misses.saturating_sub(1);
            let batch = lookup.runs.leave(run, span.ended_us);
            let is_batch = batch.keys() > 1 || is_one_thread && batch == Batch::Later;
            let uncounted_us = lookup.uncounted_us(patterns, span, is_batch);
            Some((Nesting { batch, uncounted_us, is_settled: false }, lookup.link))
        })?;
        let Some(Link { parent, is_prompt }) = link else { return Some(nesting) };
        let relate = |parent: &mut Lookup| {
            if parent.open_misses == 0 {
                return parent.last_rebuild.filter(|_| is_prompt);
            }
            parent.add_nested(span, is_prompt);
            nesting.is_settled = is_prompt || is_usually_nested;
            None
        };
        // Keys that are missed one after another, and then written one after another, are a batch too.
        if let Some(earlier) = self.update(parent, relate)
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
