//! A collection as commands read it, however it lies.

use std::collections::BTreeSet;
use std::iter;
use std::ops::Range;

use predis_types::{Rng, SplitMix64};

use super::leaf::{Leaf, Pairs};
use super::limits::Limit;
use super::order::{Order, Pair, Target};
use super::table::{Table, pair};
use crate::arena::Place;
use crate::data::Data;
use crate::error::CommandError;
use crate::hashing::{HashPosition, KeyHasher};
use crate::index::IndexPage;
use crate::same::same;

/// The fields of one key. Those with expiry times must be read through [`Fields::timed`], and packed by [`Fields::put`].
#[derive(Clone, Copy)]
pub(crate) enum Fields<'a> {
    Leaf(Leaf<'a>),
    Table(&'a Table),
}

impl<'a> Fields<'a> {
    /// Those of a key that is not there.
    pub(crate) const NONE: Fields<'static> = Fields::Leaf(Leaf(&[]));

    #[inline]
    pub(crate) fn len(self) -> usize {
        match self {
            Fields::Leaf(leaf) => leaf.len(),
            Fields::Table(table) => table.len(),
        }
    }

    /// The [work](crate::Journal::worked) of going over all of them.
    pub(crate) fn work(self) -> usize {
        self.len() + super::work(self.cost() as usize)
    }

    /// What they take, in bytes.
    pub(crate) fn cost(self) -> u64 {
        match self {
            Fields::Leaf(leaf) => leaf.0.len() as u64,
            Fields::Table(table) => table.cost(),
        }
    }

    pub(crate) fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns true if the collection has a hash index.
    pub(crate) fn is_indexed(self) -> bool {
        self.hashed().is_some()
    }

    /// Returns a function that tells whether the collection has a name. It must get names of `source`, in their order there.
    pub(crate) fn finder(self, source: Fields<'_>) -> impl FnMut(&[u8]) -> bool + use<'a> {
        let is_sorted_by_name = |fields: Fields<'_>| match fields {
            Fields::Table(table) => !table.is_indexed() && table.order.is_compact_by_name(),
            Fields::Leaf(_) => false,
        };
        // Merging two compact tables is several times faster than a search for each name.
        let mut unread = (is_sorted_by_name(self) && is_sorted_by_name(source))
            .then(|| self.range(0..usize::MAX).peekable());
        move |name| match &mut unread {
            Some(unread) => {
                iter::from_fn(|| unread.next_if(|(next, _)| *next <= name)).any(|(next, _)| same(next, name))
            }
            None => self.get(name).is_some(),
        }
    }

    pub(super) fn hashed(self) -> Option<&'a Data> {
        if let Fields::Table(table) = self { table.hashed.as_deref() } else { None }
    }

    pub(crate) fn get(self, name: &[u8]) -> Option<&'a [u8]> {
        match self {
            Fields::Leaf(leaf) => leaf.find(name).map(|(_, value)| value),
            Fields::Table(table) => table.get(name),
        }
    }

    /// How many fields of an ordered type come before something.
    pub(crate) fn rank(self, is_before: impl Fn(Pair<'_>) -> bool) -> usize {
        let (leaf, before) = match self {
            Fields::Leaf(leaf) => (leaf, 0),
            Fields::Table(table) => table.tree.leaf_where(&is_before),
        };
        before + leaf.count_before(is_before)
    }

    /// Returns the number of fields that come before `field` in `order`, which must be the collection's. This is faster than
    /// [`Fields::rank`], because it reads only one leaf.
    pub(crate) fn rank_of(self, order: Order, field: Pair<'_>) -> usize {
        let target = Target::new(order, field);
        let (leaf, before) = match self {
            Fields::Leaf(leaf) => (leaf, 0),
            Fields::Table(table) => table.tree.leaf_of(&target),
        };
        before + leaf.place_of(&target).0
    }

    /// The fields from that of a rank to the end of its leaf.
    #[inline(always)]
    fn from(self, rank: usize) -> Pairs<'a> {
        let (leaf, before) = match self {
            Fields::Leaf(leaf) => (leaf, rank),
            Fields::Table(table) => table.tree.leaf_at(rank),
        };
        leaf.pairs().behind(before)
    }

    /// The fields of an ordered type that have these ranks. Of a value that begins with a score, only that may be there.
    pub(crate) fn range(self, ranks: Range<usize>) -> impl Iterator<Item = Pair<'a>> {
        let mut leaf = Pairs::default();
        ranks.map_while(
            #[inline(always)]
            move |rank| {
                if leaf.is_empty() {
                    leaf = self.from(rank);
                }
                leaf.next()
            },
        )
    }

    #[inline]
    pub(crate) fn at(self, rank: usize) -> Option<Pair<'a>> {
        self.from(rank).next()
    }

    /// Up to `count` of the fields that have these ranks, from their beginning or from their end.
    pub(crate) fn take(self, ranks: Range<usize>, count: usize, backwards: bool) -> Vec<Pair<'a>> {
        let count = count.min(ranks.len());
        let from = if backwards { ranks.end - count } else { ranks.start };
        let mut taken = Vec::with_capacity(count);
        taken.extend(self.range(from..from + count));
        if backwards {
            taken.reverse();
        }
        taken
    }

    /// Like [`Fields::take`], but fails if the fields exceed `limit`.
    #[inline]
    pub(crate) fn take_within(
        self,
        ranks: Range<usize>,
        count: usize,
        backwards: bool,
        limit: Limit,
    ) -> Result<Vec<Pair<'a>>, CommandError> {
        let count = count.min(ranks.len());
        let from = if backwards { ranks.end - count } else { ranks.start };
        limit.ensure_range(self, from..from + count)?;
        Ok(self.take(ranks, count, backwards))
    }

    /// All of them, in the same order until one changes.
    pub(crate) fn iter(self) -> impl Iterator<Item = Pair<'a>> {
        let hashed = self.hashed().map(|data| data.places().map(|at| pair(data, at)));
        self.range(0..if hashed.is_some() { 0 } else { usize::MAX }).chain(hashed.into_iter().flatten())
    }

    pub(crate) fn pack(self) -> Vec<u8> {
        self.pack_some(self.iter())
    }

    /// Packs some of the collection's fields.
    pub(super) fn pack_some(self, pairs: impl Iterator<Item = Pair<'a>>) -> Vec<u8> {
        let mut packed = Vec::new();
        pairs.for_each(|(name, value)| self.put((name, Some(value)), &mut packed));
        packed
    }

    /// Returns about `count` fields from a position on, and the next position. Without a hash index, it returns all fields.
    pub(crate) fn scan(self, from: HashPosition, count: usize) -> (Vec<Pair<'a>>, Option<HashPosition>) {
        let Some(data) = self.hashed() else { return (self.iter().collect(), None) };
        pairs_of(data, data.scan(from, count))
    }

    /// Like [`Fields::scan`], but never returns a field before `from`, and no more than `count` fields of a hash index.
    pub(crate) fn page(
        self,
        from: HashPosition,
        count: usize,
        hasher: KeyHasher,
    ) -> (Vec<Pair<'a>>, Option<HashPosition>) {
        if let Some(data) = self.hashed() {
            return pairs_of(data, data.page(from, count));
        }
        // The collection may have had an index when the previous page was read.
        let is_unread = |(name, _): &Pair<'_>| {
            from == HashPosition::START || HashPosition::of_hash(hasher.hash(name)) >= from
        };
        (self.iter().filter(is_unread).collect(), None)
    }

    /// Draws one after the other, each from all.
    pub(crate) fn draws(self, seed: u64) -> impl Iterator<Item = Pair<'a>> {
        // An index with few fields does not draw them uniformly.
        let is_sparse = self.hashed().is_some() && self.len() <= super::LEAF_FIELDS;
        let few: Vec<Pair<'a>> = if is_sparse { self.iter().collect() } else { Vec::new() };
        let mut rng = SplitMix64::new(seed);
        std::iter::from_fn(move || match self.hashed() {
            Some(data) if !is_sparse => data.random(rng.next_u64()).map(|at| pair(data, at)),
            Some(_) => few.get(rng.below(self.len().max(1) as u64) as usize).copied(),
            None => self.at(rng.below(self.len().max(1) as u64) as usize),
        })
    }

    /// Draws so many different ones, or all.
    pub(crate) fn sample(self, count: usize, seed: u64) -> Vec<Pair<'a>> {
        if count <= self.len() / 16 {
            let mut drawn = BTreeSet::new();
            return self
                .draws(seed)
                .filter(|(name, _)| drawn.insert((name.as_ptr(), name.len())))
                .take(count)
                .collect();
        }
        let mut rng = SplitMix64::new(seed);
        if let Fields::Table(table) = self {
            // Selection sampling (Knuth's Algorithm S) needs no memory for the fields that are not drawn.
            let mut drawn = Vec::with_capacity(count.min(table.len()));
            for (seen, field) in self.iter().enumerate() {
                if rng.below((table.len() - seen) as u64) < (count - drawn.len()) as u64 {
                    drawn.push(field);
                }
            }
            return drawn;
        }
        let mut all: Vec<_> = self.iter().collect();
        while all.len() > count {
            all.swap_remove(rng.below(all.len() as u64) as usize);
        }
        all
    }
}

fn pairs_of(data: &Data, page: IndexPage) -> (Vec<Pair<'_>>, Option<HashPosition>) {
    (page.handles.into_iter().map(|at| pair(data, Place::from_bits(at))).collect(), page.next)
}
