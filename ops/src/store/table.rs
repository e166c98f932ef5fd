//! Tables: small sets of JSON records that are loaded at startup and written in the background.

use predis_types::lock;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    marker::PhantomData,
    sync::{Arc, Mutex},
};

/// Identifies a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecordKey {
    pub(super) table: String,
    pub(super) key: String,
}

/// A record that differs from what is on disk.
pub(super) struct RecordChange {
    pub(super) key: RecordKey,
    /// `None` if the record was removed.
    pub(super) json: Option<Arc<[u8]>>,
}

/// The records of all tables.
#[derive(Default)]
pub(super) struct Tables {
    records: BTreeMap<RecordKey, Arc<[u8]>>,
    changed: BTreeSet<RecordKey>,
}

impl Tables {
    /// Adds a record from the disk, unless this process has already replaced or removed it.
    pub(super) fn restore(&mut self, key: RecordKey, json: Arc<[u8]>) {
        if !self.changed.contains(&key) {
            self.records.insert(key, json);
        }
    }

    pub(super) fn changes(&self) -> Vec<RecordChange> {
        let change =
            |key: &RecordKey| RecordChange { key: key.clone(), json: self.records.get(key).cloned() };
        self.changed.iter().map(change).collect()
    }

    /// Notes that a change is on disk. A record that has changed again in the meantime still has to be written.
    pub(super) fn mark_stored(&mut self, change: &RecordChange) {
        if self.records.get(&change.key) == change.json.as_ref() {
            self.changed.remove(&change.key);
        }
    }
}

/// A durable map from strings to records. Changes reach the disk within about a second, each record atomically.
pub(crate) struct Table<T> {
    name: String,
    tables: Arc<Mutex<Tables>>,
    record: PhantomData<fn(T) -> T>,
}

impl<T> Clone for Table<T> {
    fn clone(&self) -> Table<T> {
        Table::new(&self.name, self.tables.clone())
    }
}

impl<T> Table<T> {
    pub(super) fn new(name: &str, tables: Arc<Mutex<Tables>>) -> Table<T> {
        Table { name: name.to_owned(), tables, record: PhantomData }
    }

    fn record_key(&self, key: &str) -> RecordKey {
        RecordKey { table: self.name.clone(), key: key.to_owned() }
    }

    pub(crate) fn remove(&self, key: impl AsRef<str>) {
        let key = self.record_key(key.as_ref());
        let mut tables = lock(&self.tables);
        tables.records.remove(&key);
        tables.changed.insert(key);
    }
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Returns all records in key order. A record that is not a valid `T` is logged and skipped.
    pub(crate) fn load(&self) -> Vec<(String, T)> {
        let tables = lock(&self.tables);
        let records =
            tables.records.range(self.record_key("")..).take_while(|(key, _)| key.table == self.name);
        records.filter_map(|(key, json)| Some((key.key.clone(), decode(key, json)?))).collect()
    }

    pub(crate) fn get(&self, key: impl AsRef<str>) -> Option<T> {
        let key = self.record_key(key.as_ref());
        decode(&key, lock(&self.tables).records.get(&key)?)
    }

    /// Adds or replaces a record. Putting an unchanged record writes nothing.
    pub(crate) fn put(&self, key: impl AsRef<str>, record: &T) {
        let key = self.record_key(key.as_ref());
        let json: Arc<[u8]> = match serde_json::to_vec(record) {
            Ok(json) => json.into(),
            Err(error) => return tracing::error!(key.table, key.key, %error, "cannot encode a record"),
        };
        let mut tables = lock(&self.tables);
        if tables.records.get(&key) != Some(&json) {
            tables.records.insert(key.clone(), json);
            tables.changed.insert(key);
        }
    }
}

fn decode<T: DeserializeOwned>(key: &RecordKey, json: &[u8]) -> Option<T> {
    serde_json::from_slice(json)
        .inspect_err(|error| tracing::warn!(key.table, key.key, %error, "skipping an unreadable record"))
        .ok()
}
