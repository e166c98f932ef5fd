//! The series that the history contains, and the numbers that stand for their names.

use super::tier::SeriesNumber;
use crate::series::SeriesId;
use std::collections::{BTreeMap, BTreeSet};

/// What is known about a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::store) struct CatalogEntry {
    pub(in crate::store) number: SeriesNumber,
    /// The length that the hourly tier had reached when the series was last measured.
    pub(in crate::store) last_hour: u64,
}

/// The entries that differ from what is on disk.
pub(in crate::store) struct CatalogChange {
    /// A series without an entry has expired.
    pub(in crate::store) entries: BTreeMap<SeriesId, Option<CatalogEntry>>,
    pub(in crate::store) next_number: SeriesNumber,
}

#[derive(Debug, Default)]
pub(in crate::store) struct Catalog {
    entries: BTreeMap<SeriesId, CatalogEntry>,
    /// Numbers are never reused, so a new series cannot inherit the values of one that has expired.
    next_number: SeriesNumber,
    changed: BTreeSet<SeriesId>,
}

impl Catalog {
    pub(in crate::store) fn restore(
        entries: BTreeMap<SeriesId, CatalogEntry>,
        next_number: SeriesNumber,
    ) -> Catalog {
        let next_number = entries.values().map(|entry| entry.number + 1).fold(next_number, SeriesNumber::max);
        Catalog { entries, next_number, changed: BTreeSet::new() }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &SeriesId> {
        self.entries.keys()
    }

    pub(super) fn number(&self, id: &SeriesId) -> Option<SeriesNumber> {
        self.entries.get(id).map(|entry| entry.number)
    }

    /// Notes that a series has been measured, and returns its number.
    pub(super) fn register(&mut self, id: &SeriesId, hour: u64) -> SeriesNumber {
        let number = match self.entries.get(id) {
            Some(entry) if entry.last_hour == hour => return entry.number,
            Some(entry) => entry.number,
            None => {
                self.next_number += 1;
                self.next_number - 1
            }
        };
        self.entries.insert(id.clone(), CatalogEntry { number, last_hour: hour });
        self.changed.insert(id.clone());
        number
    }

    /// Forgets the series that were last measured before an hour.
    pub(super) fn expire(&mut self, hour: u64) {
        self.entries.retain(|id, entry| {
            let has_expired = entry.last_hour < hour;
            if has_expired {
                self.changed.insert(id.clone());
            }
            !has_expired
        });
    }

    pub(in crate::store) fn change(&self) -> CatalogChange {
        let entries = self.changed.iter().map(|id| (id.clone(), self.entries.get(id).copied()));
        CatalogChange { entries: entries.collect(), next_number: self.next_number }
    }

    pub(in crate::store) fn mark_stored(&mut self, change: &CatalogChange) {
        for (id, entry) in &change.entries {
            if self.entries.get(id) == entry.as_ref() {
                self.changed.remove(id);
            }
        }
    }
}
