//! A ghost list that also stores each key's last access time, as LIRS requires.
//!
//! It is a ring in eviction order with a hash index, and takes about 24 bytes for each key. The pool's window decides when a
//! key is forgotten, so that the lists of all partitions behave as one. A fingerprint has 32 bits, as in the paper, so a
//! lookup has a false positive with a probability of `len / 2^32`.

use std::collections::VecDeque;

use hashbrown::HashTable;
use predis_types::mix64;

use crate::policy::Key;
use crate::pool::Pool;

/// An evicted key: its fingerprint, its cost, and its number in the pool's window.
#[derive(Clone, Copy, Debug)]
struct Departed {
    fingerprint: u32,
    cost: u32,
    number: u64,
}

/// The list of one partition.
#[derive(Debug, Default)]
pub(crate) struct Numbered {
    ring: VecDeque<Departed>,
    /// The position of the ring's first entry. Positions increase with each entry, and wrap around.
    first: u32,
    /// The positions of the ring's entries. A key that has returned leaves the index, but stays in the ring.
    index: HashTable<u32>,
}

/// Returns the part of a key's hash that is stored.
fn fingerprint(key_hash: u64) -> u32 {
    (mix64(key_hash) >> 32) as u32
}

/// Returns the index's hash of a fingerprint.
fn index_hash(fingerprint: u32) -> u64 {
    mix64(u64::from(fingerprint))
}

impl Numbered {
    /// Adds an evicted key with a number of at least `least`. All lists together hold keys that cost at most `capacity`. A
    /// key costs at least 1, so that the list stays bounded.
    pub(crate) fn remember(&mut self, pool: &Pool, key: Key, capacity: u64, least: u64) {
        let cost = u32::try_from(key.cost.max(1)).unwrap_or(u32::MAX);
        let number = pool.ghosts(0).enter(u64::from(cost), capacity, least).number;
        self.drop_forgotten(pool);
        let fingerprint = fingerprint(key.hash);
        let position = self.first.wrapping_add(self.ring.len() as u32);
        self.ring.push_back(Departed { fingerprint, cost, number });
        let (ring, first) = (&self.ring, self.first);
        self.index.insert_unique(index_hash(fingerprint), position, |other| {
            index_hash(ring[other.wrapping_sub(first) as usize].fingerprint)
        });
    }

    /// Removes a key, and returns its number if it was still remembered.
    pub(crate) fn take(&mut self, pool: &Pool, key_hash: u64) -> Option<u64> {
        self.drop_forgotten(pool);
        let fingerprint = fingerprint(key_hash);
        let (ring, first) = (&self.ring, self.first);
        let same = |position: &u32| ring[position.wrapping_sub(first) as usize].fingerprint == fingerprint;
        let found = self.index.find_entry(index_hash(fingerprint), same).ok()?;
        let (position, _) = found.remove();
        let departed = self.ring[position.wrapping_sub(self.first) as usize];
        pool.ghosts(0).take(departed.number, u64::from(departed.cost)).then_some(departed.number)
    }

    /// Drops the keys that the window has forgotten. This takes amortised constant time, because each key is dropped once.
    fn drop_forgotten(&mut self, pool: &Pool) {
        let floor = pool.ghosts(0).floor();
        while let Some(front) = self.ring.front().filter(|front| front.number < floor) {
            let first = self.first;
            if let Ok(found) = self.index.find_entry(index_hash(front.fingerprint), |at| *at == first) {
                found.remove();
            }
            self.ring.pop_front();
            self.first = first.wrapping_add(1);
        }
    }
}
