//! Records the console's actions that do not change the cluster metadata, and so are missing from the cluster's audit log.

use crate::{
    series::UnixSeconds,
    store::{Store, Table},
};
use predis_types::lock;
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, sync::Mutex};

/// The number of records that are kept of each action. With one limit for all, commands would displace the rarer actions.
const MAX_RECORDS_PER_ACTION: usize = 1000;

/// A longer subject is cut off, so that the log stays small whatever a viewer types.
const MAX_SUBJECT_CHARS: usize = 500;

/// Something that a viewer did.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// Increases with each record.
    pub(super) id: u64,
    pub(super) at: UnixSeconds,
    pub(super) actor: String,
    pub(super) action: String,
    pub(super) subject: String,
}

impl Record {
    /// Returns the key in the store, which sorts like the id.
    fn key(&self) -> String {
        format!("{:020}", self.id)
    }
}

/// The console's own audit log.
pub(crate) struct ConsoleAudit {
    table: Table<Record>,
    /// Oldest first.
    records: Mutex<VecDeque<Record>>,
}

impl ConsoleAudit {
    pub(crate) fn open(store: &Store) -> ConsoleAudit {
        let table = store.table("audit");
        let records = table.load().into_iter().map(|(_, record)| record).collect();
        ConsoleAudit { table, records: Mutex::new(records) }
    }

    /// Records that `actor` has just done something. `action` is a short identifier, such as `command`. `subject` must not
    /// contain a secret.
    pub(crate) fn record(&self, actor: &str, action: &str, subject: &str) {
        let subject = match subject.char_indices().nth(MAX_SUBJECT_CHARS) {
            Some((end, _)) => format!("{}…", &subject[..end]),
            None => subject.to_owned(),
        };
        let mut records = lock(&self.records);
        let id = records.back().map_or(1, |last| last.id + 1);
        // Like the cluster's entries, a record is timed to the millisecond.
        let at = (crate::now() * 1000.0).round() / 1000.0;
        let record = Record { id, at, actor: actor.to_owned(), action: action.to_owned(), subject };
        self.table.put(record.key(), &record);
        records.push_back(record);

        let is_alike = |record: &Record| record.action == action;
        if records.iter().filter(|record| is_alike(record)).count() > MAX_RECORDS_PER_ACTION
            && let Some(oldest) = records.iter().position(is_alike).and_then(|index| records.remove(index))
        {
            self.table.remove(oldest.key());
        }
    }

    /// Returns all records, oldest first.
    pub(super) fn records(&self) -> Vec<Record> {
        lock(&self.records).iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_stored_and_many_commands_do_not_displace_other_actions() {
        let store = Store::in_memory();
        let audit = ConsoleAudit::open(&store);
        audit.record("user:ann", "acknowledge_incident", "incident 1");
        for number in 0..MAX_RECORDS_PER_ACTION + 5 {
            audit.record("user:bob", "command", &format!("DEL {number}"));
        }
        let records = ConsoleAudit::open(&store).records();
        assert_eq!(records, audit.records());
        assert_eq!(records.len(), MAX_RECORDS_PER_ACTION + 1);
        assert_eq!([&records[0].subject, &records[1].subject], ["incident 1", "DEL 5"]);
    }

    #[test]
    fn a_long_subject_is_cut_at_a_character() {
        let audit = ConsoleAudit::open(&Store::in_memory());
        audit.record("default", "command", &"é".repeat(10_000));
        assert_eq!(audit.records()[0].subject, "é".repeat(MAX_SUBJECT_CHARS) + "…");
    }
}
