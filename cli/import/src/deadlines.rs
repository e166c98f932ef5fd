//! Tracks when imported keys expire, by a hash of each key.
//!
//! The cluster expires keys by its own clock. A command that is replayed late may therefore miss a key that the source
//! still had, and the final counts may differ by such keys.

use bytes::Bytes;
use predis_resp::parse_integer;
use predis_types::Database;
use std::{collections::HashMap, hash::BuildHasher};

/// How far a node's clock may be ahead of this one.
const SKEW_MS: u64 = 1000;

/// The deadline of a key or field that does not expire.
pub(crate) const NEVER: u64 = u64::MAX;

/// When a key expires, and a lower bound on when any of its hash fields does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Deadline {
    pub(crate) key_ms: u64,
    pub(crate) field_ms: u64,
}

impl Deadline {
    pub(crate) const NONE: Deadline = Deadline { key_ms: NEVER, field_ms: NEVER };

    /// Returns true if the cluster may already have expired the key or one of its fields.
    pub(crate) fn is_due(self, now_ms: u64) -> bool {
        self.key_ms.min(self.field_ms) <= now_ms + SKEW_MS
    }

    /// Returns the deadline after a command that was sent at `now_ms`. `name` must be lowercase.
    pub(crate) fn after(self, name: &str, args: &[Bytes], now_ms: u64) -> Deadline {
        let at = |index: usize, unit_ms: u64, from_ms: u64| {
            let number = args.get(index).and_then(|arg| parse_integer(arg)).unwrap_or(0);
            u64::try_from(number).unwrap_or(0).saturating_mul(unit_ms).saturating_add(from_ms)
        };
        let given_by = |option: &dyn Fn(&str) -> Option<usize>| {
            let units = [("ex", 1000, now_ms), ("px", 1, now_ms), ("exat", 1000, 0), ("pxat", 1, 0)];
            let given =
                units.into_iter().find_map(|(word, unit, from)| Some(at(option(word)? + 1, unit, from)));
            given.unwrap_or(NEVER)
        };
        let key_ms = match name {
            "del" => return Deadline::NONE,
            "hpexpireat" => return Deadline { field_ms: self.field_ms.min(at(2, 1, 0)), ..self },
            "persist" | "getset" => NEVER,
            "expire" | "setex" => at(2, 1000, now_ms),
            "pexpire" | "psetex" => at(2, 1, now_ms),
            "expireat" => at(2, 1000, 0),
            "pexpireat" => at(2, 1, 0),
            "set" if option(args, "keepttl").is_none() => given_by(&|word| option(args, word)),
            "hsetex" => {
                let field_ms = self.field_ms.min(given_by(&|word| hsetex_option(args, word)));
                return Deadline { field_ms, ..self };
            }
            _ => self.key_ms,
        };
        Deadline { key_ms, ..self }
    }
}

/// Returns the position of `word` among the options of SET or COPY.
pub(crate) fn option(args: &[Bytes], word: &str) -> Option<usize> {
    (3..args.len()).find(|index| args[*index].eq_ignore_ascii_case(word.as_bytes()))
}

/// Returns the position of `word` among the options of HSETEX, which may come before or after the fields.
fn hsetex_option(args: &[Bytes], word: &str) -> Option<usize> {
    let is = |index: &usize, word: &str| args[*index].eq_ignore_ascii_case(word.as_bytes());
    let keyword = (2..args.len()).find(|index| is(index, "fields"))?;
    let count = usize::try_from(parse_integer(args.get(keyword + 1)?)?).ok()?;
    let after_fields = count.saturating_mul(2).saturating_add(keyword + 2);
    (2..keyword).chain(after_fields..args.len()).find(|index| is(index, word))
}

/// The deadlines of the keys that have one.
#[derive(Default)]
pub(crate) struct Deadlines([HashMap<u64, Deadline>; Database::COUNT]);

impl Deadlines {
    pub(crate) fn get(&self, database: Database, key: &[u8]) -> Deadline {
        let known = &self.0[usize::from(database.number())];
        known.get(&known.hasher().hash_one(key)).copied().unwrap_or(Deadline::NONE)
    }

    pub(crate) fn set(&mut self, database: Database, key: &[u8], deadline: Deadline) {
        let known = &mut self.0[usize::from(database.number())];
        let hash = known.hasher().hash_one(key);
        if deadline == Deadline::NONE {
            known.remove(&hash);
        } else {
            known.insert(hash, deadline);
        }
    }

    pub(crate) fn clear(&mut self, database: Database) {
        self.0[usize::from(database.number())].clear();
    }

    /// Returns how many keys the cluster may already have expired.
    pub(crate) fn due(&self, database: Database, now_ms: u64) -> u64 {
        self.0[usize::from(database.number())].values().filter(|deadline| deadline.is_due(now_ms)).count()
            as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hsetex_lowers_the_deadline_of_fields() {
        for (line, field_ms) in [
            ("hsetex k FNX PXAT 5 FIELDS 1 f v", 5),
            ("hsetex k FIELDS 1 f v PXAT 5", 5),
            ("hsetex k PXAT 50 FIELDS 1 f v", 9),
            ("hsetex k KEEPTTL FIELDS 1 pxat 5", 9),
        ] {
            let args: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            let before = Deadline { key_ms: 7, field_ms: 9 };
            assert_eq!(before.after("hsetex", &args, 100), Deadline { key_ms: 7, field_ms }, "{line}");
        }
    }

    #[test]
    fn commands_move_a_deadline() {
        for (line, key_ms) in [
            ("set k ex", NEVER),
            ("set k v NX PX 5", 105),
            ("set k v KEEPTTL", 7),
            ("expireat k 2", 2000),
            ("incr k", 7),
        ] {
            let args: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            let before = Deadline { key_ms: 7, field_ms: NEVER };
            assert_eq!(before.after(line.split(' ').next().unwrap(), &args, 100).key_ms, key_ms, "{line}");
        }
    }
}
