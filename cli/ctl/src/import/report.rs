//! What an import did and did not do, said at once and at the end. Does not know how it was done.

use crate::answer::Answer;
use predis_cli_common::output;
use serde::Serialize;
use serde_json::json;

/// How many things of a kind are named; the rest is counted.
const NAMED: usize = 100;
/// The most bytes of a key that are shown.
const SHOWN_BYTES: usize = 100;

/// A key, fit for a message.
pub(super) fn named(database: impl std::fmt::Display, key: &[u8]) -> String {
    format!("key \"{}\" of database {database}", key[..key.len().min(SHOWN_BYTES)].escape_ascii())
}

/// The keys of a database at the end.
#[derive(Serialize)]
pub(super) struct Count {
    pub(super) database: u8,
    pub(super) source: u64,
    pub(super) cluster: u64,
    /// Those of the source's that the cluster may have expired.
    pub(super) expiring: u64,
    /// Those that the cluster had before.
    pub(super) before: u64,
}

impl Count {
    pub(super) fn agrees(&self) -> bool {
        (self.source.saturating_sub(self.expiring)..=self.source.saturating_add(self.before))
            .contains(&self.cluster)
    }

    fn words(&self) -> String {
        let Count { database, source, cluster, expiring, before } = self;
        let mut words = format!("database {database}: {source} keys in the source, {cluster} in the cluster");
        if *expiring > 0 {
            words += &format!(", {expiring} expired or about to");
        }
        if *before > 0 {
            words += &format!(", which had {before} before");
        }
        words
    }
}

/// Things of a kind that the operator is told.
#[derive(Default, Serialize)]
struct Said {
    named: Vec<String>,
    more: u64,
}

impl Said {
    fn add(&mut self, kind: &str, words: String) {
        if self.named.contains(&words) {
            return;
        }
        if self.named.len() == NAMED {
            self.more += 1;
        } else {
            output::say(format!("{kind}: {words}"));
            self.named.push(words);
        }
    }

    fn count(&self) -> u64 {
        self.named.len() as u64 + self.more
    }
}

/// What has happened so far.
#[derive(Default)]
pub(super) struct Report {
    /// Keys of the snapshot that were written, and those that had expired.
    pub(super) keys: u64,
    pub(super) expired: u64,
    pub(super) libraries: u64,
    pub(super) replayed: u64,
    pub(super) copied_again: u64,
    skipped: Said,
    notes: Said,
}

impl Report {
    /// Data is missing: the import goes on, and fails at its end.
    pub(super) fn skip(&mut self, words: String) {
        self.skipped.add("skipped", words);
    }

    /// Something is left behind that is no key, value or function.
    pub(super) fn note(&mut self, words: impl Into<String>) {
        self.notes.add("note", words.into());
    }

    /// Why the import has failed; nothing if it has not.
    pub(super) fn differences(&self, counts: &[Count]) -> Vec<String> {
        let skipped = self
            .skipped
            .named
            .first()
            .map(|first| format!("{} skipped, first {first}", self.skipped.count()));
        counts.iter().filter(|count| !count.agrees()).map(Count::words).chain(skipped).collect()
    }

    pub(super) fn answer(&self, counts: &[Count]) -> Answer {
        let Report { keys, expired, libraries, replayed, copied_again, skipped, notes } = self;
        let verified = self.differences(counts).is_empty();
        let mut lines =
            vec![format!("imported {keys} keys and {libraries} libraries; {expired} keys had expired")];
        if replayed + copied_again > 0 {
            lines.push(format!("replayed {replayed} commands, copied {copied_again} keys again"));
        }
        lines.extend(counts.iter().map(Count::words));
        lines.extend((notes.more > 0).then(|| format!("{} more notes were not shown", notes.more)));
        lines.extend(verified.then(|| "counts verified".to_owned()));
        let json = json!({
            "keys": keys,
            "expired": expired,
            "libraries": libraries,
            "replayed": replayed,
            "copied_again": copied_again,
            "databases": counts,
            "skipped": skipped,
            "notes": notes,
            "verified": verified,
        });
        Answer::new(lines.join("\n"), json)
    }
}
