//! A collection as commands read it, however it lies.

use std::collections::BTreeSet;

use predis_types::packed::{Unpack, pack};
use predis_types::{Rng, SplitMix64};

use super::Table;
use crate::arena::Place;
use crate::hashing::HashPosition;

/// The name and the value of a field.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// The fields of one key.
#[derive(Clone, Copy)]
pub(crate) enum Fields<'a> {
    Packed(&'a [u8]),
    Table(&'a Table),
}

impl<'a> Fields<'a> {
    pub(crate) fn len(self) -> usize {
        match self {
            Fields::Packed(packed) => Unpack(packed).count(),
            Fields::Table(table) => table.data.index.len(),
        }
    }

    /// The [work](crate::Journal::worked) of going over all of them.
    pub(crate) fn work(self) -> usize {
        self.len()
            + super::work(match self {
                Fields::Packed(packed) => packed.len(),
                Fields::Table(table) => table.cost() as usize,
            })
    }

    pub(crate) fn get(self, name: &[u8]) -> Option<&'a [u8]> {
        match self {
            Fields::Packed(packed) => Unpack(packed).find(|(known, _)| *known == name)?.1,
            Fields::Table(Table { data, .. }) => {
                data.seek(data.hasher.hash(name), name).map(|(_, entry)| entry.value())
            }
        }
    }

    /// All of them, in the same order until one changes.
    pub(crate) fn iter(self) -> impl Iterator<Item = Pair<'a>> {
        let (packed, table) = match self {
            Fields::Packed(packed) => (packed, None),
            Fields::Table(table) => (&[][..], Some(table)),
        };
        let large = table
            .into_iter()
            .flat_map(|table| table.data.index.handles().map(|at| table.pair(Place::from_bits(at))));
        Unpack(packed).filter_map(|(name, value)| Some((name, value?))).chain(large)
    }

    pub(crate) fn pack(self) -> Vec<u8> {
        pack(self.iter().map(|(name, value)| (name, Some(value))))
    }

    /// About so many from a position on, and where to go on. A small collection comes whole.
    pub(crate) fn page(self, from: HashPosition, count: usize) -> (Vec<Pair<'a>>, Option<HashPosition>) {
        let Fields::Table(table) = self else { return (self.iter().collect(), None) };
        let page = table.data.page(from, count);
        (page.handles.into_iter().map(|at| table.pair(Place::from_bits(at))).collect(), page.next)
    }

    /// Draws one after the other, each from all.
    pub(crate) fn draws(self, seed: u64) -> impl Iterator<Item = Pair<'a>> {
        let few: Vec<Pair<'a>> =
            if self.len() <= super::PACKED_FIELDS { self.iter().collect() } else { Vec::new() };
        let mut rng = SplitMix64::new(seed);
        std::iter::from_fn(move || match self {
            Fields::Table(table) if few.is_empty() => {
                table.data.random(rng.next_u64()).map(|at| table.pair(at))
            }
            _ => few.get(rng.below(few.len().max(1) as u64) as usize).copied(),
        })
    }

    /// Draws so many different ones, or all.
    pub(crate) fn sample(self, count: usize, seed: u64) -> Vec<Pair<'a>> {
        if count <= self.len() / 16 {
            let mut drawn = BTreeSet::new();
            return self.draws(seed).filter(|(name, _)| drawn.insert(name.as_ptr())).take(count).collect();
        }
        let (mut all, mut rng): (Vec<_>, _) = (self.iter().collect(), SplitMix64::new(seed));
        while all.len() > count {
            all.swap_remove(rng.below(all.len() as u64) as usize);
        }
        all
    }
}
