//! Which keys somebody watches, and when each was last changed, as numbers that only grow.
//!
//! A watcher remembers the number it was given, and nobody remembers the watcher: it may ask from anywhere, or never. What is
//! forgotten for want of room counts as changed.

use std::collections::BTreeMap;
use std::mem;

use predis_types::Database;

use crate::context::Context;
use crate::effect::Journal;
use crate::shard::Shard;

/// How many keys are remembered at least, in the order in which they were watched.
const LEAST: usize = 16_384;

/// The watched keys of one tenant in one partition, by hash, each with the number of its last change.
#[derive(Default)]
pub(crate) struct Watched {
    /// The highest number there is.
    last: u64,
    young: BTreeMap<u64, u64>,
    old: BTreeMap<u64, u64>,
    /// The number of each database's last swap, which counts as a change of all its keys.
    swaps: [u64; Database::COUNT],
}

impl Watched {
    /// Watches a key; the number by which [`Watched::is_unchanged`] is asked. `tick` grows from one life of a keyspace to the
    /// next, and the numbers with it.
    pub(crate) fn watch(&mut self, hash: u64, tick: u64) -> u64 {
        if !self.young.contains_key(&hash) {
            let changed = self.old.remove(&hash).unwrap_or_else(|| {
                self.last = tick.max(self.last + 1);
                self.last
            });
            if self.young.len() >= LEAST {
                self.old = mem::take(&mut self.young);
            }
            self.young.insert(hash, changed);
        }
        self.last
    }

    /// Whether a key is known not to have changed since it was given this number.
    pub(crate) fn is_unchanged(&self, hash: u64, since: u64) -> bool {
        let changed = self.young.get(&hash).or_else(|| self.old.get(&hash));
        changed.is_some_and(|changed| *changed <= since)
    }

    /// Returns the number of a watched key's last change.
    pub(crate) fn version(&mut self, hash: u64) -> Option<&mut u64> {
        self.young.get_mut(&hash).or_else(|| self.old.get_mut(&hash))
    }

    /// A key has changed.
    pub(crate) fn changed(&mut self, hash: u64) {
        let next = self.last + 1;
        if let Some(version) = self.version(hash) {
            *version = next;
            self.last = next;
        }
    }

    /// Records that two databases have been swapped.
    pub(crate) fn swapped(&mut self, pair: [Database; 2]) {
        self.last += 1;
        pair.iter().for_each(|database| self.swaps[usize::from(database.number())] = self.last);
    }

    /// Returns true if a database has been swapped since [`Watched::watch`] returned `since`.
    pub(crate) fn is_swapped(&self, database: Database, since: u64) -> bool {
        self.swaps[usize::from(database.number())] > since
    }

    /// All keys that are there go.
    pub(crate) fn flushed(&mut self, is_there: impl Fn(u64) -> bool) {
        self.last += 1;
        for (hash, changed) in self.young.iter_mut().chain(&mut self.old) {
            if is_there(*hash) {
                *changed = self.last;
            }
        }
    }
}

impl Shard {
    /// Watches keys: whether one has changed since, [`Shard::is_unchanged`] says by the number that this returns.
    pub fn watch(&mut self, cx: &Context<'_>, keys: &[&[u8]], effects: &mut dyn Journal) -> u64 {
        self.with_store(cx, effects, |store| {
            let watch = |last: u64, bytes: &&[u8]| {
                let key = store.key(bytes);
                // One whose time has come is no key: that it is removed later would be no change.
                store.lookup(key);
                store.keyspace.watch(key.hash, store.cx.tick).max(last)
            };
            keys.iter().fold(0, watch)
        })
    }

    /// Whether a key is known not to have changed since it was watched.
    pub fn is_unchanged(
        &mut self,
        cx: &Context<'_>,
        key: &[u8],
        since: u64,
        effects: &mut dyn Journal,
    ) -> bool {
        self.with_store(cx, effects, |store| {
            let key = store.key(key);
            store.lookup(key);
            store.keyspace.is_unchanged(key.hash, Database::split(key.bytes).0, since)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_watcher_learns_of_what_came_after_it_alone() {
        let mut watched = Watched::default();
        let first = watched.watch(1, 0);
        watched.changed(2);
        assert!(watched.is_unchanged(1, first) && !watched.is_unchanged(2, first), "2 was not watched");
        watched.changed(1);
        let second = watched.watch(1, 0);
        assert!(!watched.is_unchanged(1, first) && watched.is_unchanged(1, second));
        watched.watch(2, 0);
        watched.flushed(|hash| hash == 2);
        assert!(watched.is_unchanged(1, second), "it was not there");
        assert!(!watched.is_unchanged(2, second));
    }

    #[test]
    fn what_is_forgotten_counts_as_changed_and_numbers_never_come_back() {
        let mut watched = Watched::default();
        let first = watched.watch(0, 0);
        for hash in 1..=LEAST as u64 {
            watched.watch(hash, 0);
        }
        assert!(watched.is_unchanged(0, first), "as many are remembered at least");
        for hash in 1..=LEAST as u64 {
            watched.watch(LEAST as u64 + hash, 0);
        }
        assert!(!watched.is_unchanged(0, first));
        watched.watch(0, 0);
        assert!(!watched.is_unchanged(0, first), "who watches it now knows nothing of before");
        let mut next = Watched::default();
        next.watch(0, watched.last + 1);
        assert!(!next.is_unchanged(0, watched.last));
    }
}
