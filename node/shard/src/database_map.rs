//! The numbers under which a keyspace stores its databases, so that SWAPDB need not change any key.
//!
//! Commands, effects and pages have *logical* keys, with the prefix of the database that clients see. Records have *physical* keys,
//! and a key's hash is that of its physical form. The two are equal until databases are swapped.

use std::borrow::Cow;

use predis_types::Database;

const BITS: u8 = 4;

const _: () = assert!(Database::COUNT == 1 << BITS);

/// A permutation of the databases. It has four bits for each logical number: the XOR of that and the physical number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatabaseMap(u64);

impl DatabaseMap {
    /// Returns true if every database is stored under its own number.
    #[inline(always)]
    pub(crate) fn is_identity(self) -> bool {
        self.0 == 0
    }

    #[inline]
    pub(crate) fn physical(self, logical: Database) -> Database {
        let difference = (self.0 >> (BITS * logical.number())) as u8 % Database::COUNT as u8;
        Database::new((logical.number() ^ difference).into()).unwrap_or(logical)
    }

    pub(crate) fn logical(self, physical: Database) -> Database {
        Database::all().find(|logical| self.physical(*logical) == physical).unwrap_or(physical)
    }

    #[inline(always)]
    pub(crate) fn physical_key(self, logical: &[u8]) -> Cow<'_, [u8]> {
        if self.is_identity() { logical.into() } else { self.renumber(logical, DatabaseMap::physical) }
    }

    #[inline(always)]
    pub(crate) fn logical_key(self, physical: &[u8]) -> Cow<'_, [u8]> {
        if self.is_identity() { physical.into() } else { self.renumber(physical, DatabaseMap::logical) }
    }

    #[cold]
    fn renumber(self, key: &[u8], map: fn(DatabaseMap, Database) -> Database) -> Cow<'_, [u8]> {
        Database::renumber(key, |database| map(self, database))
    }

    /// Exchanges the keys of two logical databases.
    pub(crate) fn swap(&mut self, pair: [Database; 2]) {
        let difference = u64::from(self.physical(pair[0]).number() ^ self.physical(pair[1]).number());
        pair.iter().for_each(|logical| self.0 ^= difference << (BITS * logical.number()));
    }

    /// Returns the swaps that turn the identity into this map. In reverse order, they turn it back.
    pub(crate) fn swaps(self) -> Vec<[Database; 2]> {
        let mut partial = DatabaseMap::default();
        let mut swaps = Vec::new();
        for logical in Database::all() {
            if partial.physical(logical) != self.physical(logical) {
                let pair = [logical, partial.logical(self.physical(logical))];
                partial.swap(pair);
                swaps.push(pair);
            }
        }
        swaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn a_map_agrees_with_an_array_and_can_be_rebuilt_from_its_swaps() {
        let mut rng = SplitMix64::new(1);
        let mut map = DatabaseMap::default();
        let mut model: Vec<Database> = Database::all().collect();
        for _ in 0..200 {
            let numbers = [rng.below(16), rng.below(16)];
            map.swap(numbers.map(|number| Database::new(number as i64).unwrap()));
            model.swap(numbers[0] as usize, numbers[1] as usize);
            for (logical, physical) in Database::all().zip(&model) {
                assert_eq!(map.physical_key(&logical.stored(b"key")), physical.stored(b"key"));
                assert_eq!(map.logical_key(&physical.stored(b"key")), logical.stored(b"key"));
            }
            let mut rebuilt = DatabaseMap::default();
            map.swaps().into_iter().for_each(|pair| rebuilt.swap(pair));
            assert_eq!(rebuilt, map);
            map.swaps().into_iter().rev().for_each(|pair| rebuilt.swap(pair));
            assert!(rebuilt.is_identity());
        }
    }
}
