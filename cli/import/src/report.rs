//! The outcome of an import: counters, skipped data, notes, and the comparison of key counts.

use serde::Serialize;
use std::fmt;

/// The maximum number of messages to keep of each kind. Further ones are only counted.
const NAMED: usize = 100;
/// The maximum number of bytes of a key to show.
const SHOWN_BYTES: usize = 100;

/// Describes a key for a message.
pub(crate) fn named(database: impl fmt::Display, key: &[u8]) -> String {
    format!("key \"{}\" of database {database}", key[..key.len().min(SHOWN_BYTES)].escape_ascii())
}

/// The number of keys in one database at the end of an import.
#[derive(Debug, Serialize)]
pub struct Count {
    /// The database number.
    pub database: u8,
    /// The number of keys in the source.
    pub source: u64,
    /// The number of keys in the cluster.
    pub cluster: u64,
    /// The number of the source's keys that the cluster may already have expired.
    pub expiring: u64,
    /// The number of keys that the cluster had before the import.
    pub before: u64,
}

impl Count {
    /// Returns true if expiry and pre-existing keys can explain any difference between source and cluster.
    pub fn agrees(&self) -> bool {
        (self.source.saturating_sub(self.expiring)..=self.source.saturating_add(self.before))
            .contains(&self.cluster)
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Count { database, source, cluster, expiring, before } = self;
        write!(f, "database {database}: {source} keys in the source, {cluster} in the cluster")?;
        if *expiring > 0 {
            write!(f, ", {expiring} expired or about to")?;
        }
        if *before > 0 {
            write!(f, ", which had {before} before")?;
        }
        Ok(())
    }
}

/// A bounded list of distinct messages.
#[derive(Debug, Default, Serialize)]
pub struct Messages {
    /// The first 100 distinct messages.
    pub named: Vec<String>,
    /// The number of further messages.
    pub more: u64,
}

impl Messages {
    /// Records a message. Returns true if it was added to the list, and false if it is a duplicate or only counted.
    pub(crate) fn add(&mut self, message: &str) -> bool {
        if self.named.iter().any(|known| known == message) {
            return false;
        }
        if self.named.len() == NAMED {
            self.more += 1;
            return false;
        }
        self.named.push(message.to_owned());
        true
    }

    fn count(&self) -> u64 {
        self.named.len() as u64 + self.more
    }
}

/// What an import has done so far.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of keys that were written from the snapshot.
    pub keys: u64,
    /// The number of keys in the snapshot that had already expired.
    pub expired: u64,
    /// The number of function libraries that were loaded.
    pub libraries: u64,
    /// The number of commands that were replayed.
    pub replayed: u64,
    /// The number of times that a key was copied because a command on it could not be replayed.
    pub copied_again: u64,
    /// The number of keys that the counts may not reveal as missing: those of the snapshot that a lookup did not find in a tenant
    /// that had other keys, and those that the cluster evicted during the replay.
    pub missing: u64,
    /// Data that could not be imported. Any entry makes the import fail at its end.
    pub skipped: Messages,
    /// Omissions that do not make the import fail, such as cached scripts.
    pub notes: Messages,
}

impl Report {
    /// Describes how the cluster differs from the source. The result is empty if the import succeeded. With `allow_partial`,
    /// missing keys are no difference.
    pub fn differences(&self, counts: &[Count], allow_partial: bool) -> Vec<String> {
        let skipped = self
            .skipped
            .named
            .first()
            .map(|first| format!("{} skipped, first {first}", self.skipped.count()));
        let missing = (self.missing > 0 && !allow_partial)
            .then(|| format!("{} keys were evicted or deleted", self.missing));
        let differs = |count: &&Count| !(count.agrees() || allow_partial && count.cluster < count.source);
        counts.iter().filter(differs).map(Count::to_string).chain(missing).chain(skipped).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_deduplicated_and_bounded() {
        let mut messages = Messages::default();
        assert!(messages.add("0") && !messages.add("0"));
        let listed = (1..=NAMED).filter(|number| messages.add(&number.to_string())).count();
        assert_eq!((listed, messages.named.len(), messages.more), (NAMED - 1, NAMED, 1));
    }
}
