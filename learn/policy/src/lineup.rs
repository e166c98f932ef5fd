//! Who is next: the lowest ranks of a partition, found without keeping all entries in order.
//!
//! ```text
//!   ranks:   | lined up: a heap, some have moved on |  bound  |  the rest, in no order  |
//!                ^ next                                          ^ looked through when few are lined up
//! ```
//! Every entry that ranks below the bound is lined up; whatever moves there later is added. When they run out, a look
//! through all entries, some at a time, finds the next lowest. So a use costs nothing but the entry's own word, and an
//! eviction its share of a look: eight entries for each that was lined up, more where there are more than a quarter of a million. Does not know what a rank means.

use crate::evictor::{Entries, Shown};
use crate::policy::CLASSES;
use crate::rank::Rank;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// At least so many entries are lined up at a time, of each class.
const LEAST: usize = 32;

/// For so many there is room at first.
const FEW: usize = 4;

/// Of so many entries one is lined up.
const SHARE: usize = 8;

/// And never more than these: to bring them into order is one step, which nobody should notice.
const MOST: usize = 1 << 15;

/// So many more than are to be lined up are let in before the line is shortened, as a share.
const MORE: usize = 4;

/// How many are lined up of a partition with so many entries.
fn wanted(entries: usize) -> usize {
    (LEAST + entries / SHARE).min(MOST)
}

/// A rank and the hash of the key that had it.
type Place = (Rank, u64);

/// The lowest of one class.
#[derive(Debug, Default)]
struct Line {
    first: BinaryHeap<Reverse<Place>>,
    /// The lowest rank that may not be lined up; `None`: all are.
    bound: Option<Rank>,
}

impl Line {
    #[inline]
    fn reaches(&self, rank: Rank) -> bool {
        self.bound.is_none_or(|bound| rank < bound)
    }

    /// Lines one up; there will never be more than one beyond `most`.
    fn push(&mut self, place: Place, most: usize) {
        let len = self.first.len();
        if len == self.first.capacity() {
            // No more than it will need: many partitions have a line, and most of those of small tenants a short one.
            self.first.reserve_exact((most + 1).saturating_sub(len).clamp(1, FEW + len));
        }
        self.first.push(Reverse(place));
    }

    /// Keeps the lowest only.
    fn shorten(&mut self, keep: usize) {
        let mut places = std::mem::take(&mut self.first).into_vec();
        // Reversed: the lowest are the greatest.
        places.select_nth_unstable_by(keep, |one, other| other.cmp(one));
        self.bound = Some(places[keep].0.0);
        places.truncate(keep);
        self.first = places.into();
    }
}

/// What a look has found of one class: the lowest of those that were not lined up.
#[derive(Debug, Default)]
struct Found {
    lowest: BinaryHeap<Place>,
    /// The lowest rank that was left out.
    left_out: Option<Rank>,
}

impl Found {
    fn offer(&mut self, place: Place, most: usize) {
        if self.left_out.is_some_and(|left_out| place.0 >= left_out) {
            return;
        }
        self.lowest.push(place);
        if self.lowest.len() > most {
            self.left_out = self.lowest.pop().map(|(rank, _)| rank);
        }
    }
}

/// A look through all entries.
#[derive(Debug, Default)]
struct Look {
    /// Up to which hash it has come.
    from: u64,
    found: [Found; CLASSES],
}

/// One partition's.
#[derive(Debug, Default)]
pub(crate) struct Lineup {
    /// Whether anybody had to go yet: until then a few are enough.
    is_used: bool,
    lines: [Line; CLASSES],
    /// Mostly there is none, and nothing else reads it.
    look: Option<Box<Look>>,
}

impl Lineup {
    /// An entry has this rank from now on; `entries` is how many there are in the partition.
    /// Returns whether it is the first of its class.
    #[inline]
    pub(crate) fn note(&mut self, rank: Rank, hash: u64, entries: impl FnOnce() -> usize) -> bool {
        // Most stand far behind those that are lined up.
        let concerns = self.look.is_some() || self.lines[rank.class()].reaches(rank);
        concerns && self.take_in(rank, hash, entries())
    }

    fn take_in(&mut self, rank: Rank, hash: u64, entries: usize) -> bool {
        let line = &mut self.lines[rank.class()];
        if line.reaches(rank) {
            let keep = if self.is_used { wanted(entries) } else { LEAST };
            let most = keep + keep / MORE;
            line.push((rank, hash), most);
            if line.first.len() > most {
                line.shorten(keep);
                // It has passed by what is not lined up any more.
                self.look = None;
            }
        } else if let Some(look) = &mut self.look {
            look.found[rank.class()].offer((rank, hash), wanted(entries));
        }
        self.floor(rank.class()) == rank
    }

    /// Who had the lowest rank of a class; it may have moved on.
    pub(crate) fn first(&self, class: usize) -> Option<Place> {
        self.lines[class].first.peek().map(|Reverse(place)| *place)
    }

    /// Takes out whom [`Lineup::first`] names.
    pub(crate) fn pass(&mut self, class: usize) {
        self.lines[class].first.pop();
    }

    /// No entry of the class ranks below this.
    #[inline]
    pub(crate) fn floor(&self, class: usize) -> Rank {
        let line = &self.lines[class];
        line.first.peek().map(|Reverse((rank, _))| *rank).or(line.bound).unwrap_or_default()
    }

    /// Whether a look has to go on, so that the class does not run out.
    pub(crate) fn runs_out(&mut self, class: usize, entries: usize) -> bool {
        self.is_used = true;
        let line = &self.lines[class];
        line.bound.is_some() && (self.look.is_some() || line.first.len() < wanted(entries) / 4)
    }

    /// Looks through some more of so many entries.
    pub(crate) fn look(&mut self, count: usize, entries: &impl Entries) {
        let mut look = self.look.take().unwrap_or_default();
        let (most, lines) = (wanted(count), &mut self.lines);
        let (some, next) = entries.walk(look.from);
        for (rank, shown) in some.filter(|(rank, _)| !lines[rank.class()].reaches(*rank)) {
            let found = &mut look.found[rank.class()];
            if found.left_out.is_none_or(|left_out| rank < left_out) {
                found.offer((rank, shown.hash()), most);
            }
        }
        match next {
            Some(from) => {
                look.from = from;
                self.look = Some(look);
            }
            None => {
                for (line, found) in lines.iter_mut().zip(look.found) {
                    if line.bound.is_some() {
                        line.first.extend(found.lowest.into_iter().map(Reverse));
                        line.bound = found.left_out;
                    }
                }
            }
        }
    }
}
