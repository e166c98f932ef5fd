//! What is to be done about one command of a source. Knows the command table, and nothing of what came before.

use super::{Key, database_of, deadlines::option};
use bytes::Bytes;
use predis_resp::{lookup, parse_integer};
use predis_types::{Database, Slot, key_slot};

/// What is said of the source's cache of scripts.
pub(super) const SCRIPTS: &str = "cached scripts are left out: clients load them again on NOSCRIPT";

/// Work on the keys of one slot.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Send a command, named in small letters.
    Send { database: Database, name: &'static str, args: Vec<Bytes>, keys: Vec<Key> },
    /// Take a key from the source.
    Copy(Key),
}

impl Step {
    pub(super) fn slot(&self) -> Option<Slot> {
        match self {
            Step::Send { keys, .. } => keys.first().map(|(_, key)| key_slot(key)),
            Step::Copy((_, key)) => Some(key_slot(key)),
        }
    }
}

/// What a command means for the cluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Nothing,
    /// Nothing but to say so.
    Note(&'static str),
    Select(i64),
    /// Of one database, or all.
    Flush(Option<Database>),
    Swap,
    Load(Bytes),
    /// Another change of functions.
    Function,
    Steps(Vec<Step>),
    /// A script instead of its effects, as Redis 4 sends it.
    Script(Database),
    /// Only the source knows its keys.
    Unknown(Database),
    /// It writes to a database that no tenant has.
    Outside,
}

/// Plans a command that was given in the database `selected`.
pub(super) fn plan(selected: i64, args: &[Bytes]) -> Plan {
    let Some((name, rest)) = args.split_first() else { return Plan::Nothing };
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    match (name.as_str(), rest) {
        // An import ends at an offset that the source told, which is never within a transaction.
        ("ping" | "replconf" | "multi" | "exec", _) => Plan::Nothing,
        ("publish" | "spublish", _) => Plan::Note("published messages are not passed on"),
        ("script", _) => Plan::Note(SCRIPTS),
        ("select", [number]) => Plan::Select(parse_integer(number).unwrap_or(-1)),
        ("flushall", _) => Plan::Flush(None),
        ("swapdb", _) => Plan::Swap,
        ("function", [verb, .., code]) if verb.eq_ignore_ascii_case(b"load") => Plan::Load(code.clone()),
        ("function", _) => Plan::Function,
        _ => Database::new(selected)
            .and_then(|database| within(database, &name, args))
            .unwrap_or(Plan::Outside),
    }
}

/// `None` if it names a database that no tenant has.
fn within(database: Database, name: &str, args: &[Bytes]) -> Option<Plan> {
    let copy = |database: Database, key: &Bytes| Step::Copy((database, key.to_vec()));
    let single = |name: &'static str, rest: &[Bytes]| {
        let args = std::iter::once(Bytes::from(name)).chain(rest.iter().cloned()).collect();
        Step::Send { database, name, args, keys: vec![(database, rest[0].to_vec())] }
    };
    Some(Plan::Steps(match (name, &args[1..]) {
        ("flushdb", _) => return Some(Plan::Flush(Some(database))),
        ("eval" | "evalsha", _) => return Some(Plan::Script(database)),
        // It may read keys that it does not name.
        ("sort", _) => return Some(Plan::Unknown(database)),
        ("del" | "unlink", keys) => keys.chunks(1).map(|key| single("del", key)).collect(),
        // A source passes on only what took effect.
        ("mset" | "msetnx" | "setnx", pairs) => pairs.chunks(2).map(|pair| single("set", pair)).collect(),
        ("move", [key, to, ..]) => vec![copy(database, key), copy(database_of(to)?, key)],
        ("copy", [_, key, ..]) => match option(args, "db") {
            Some(at) => vec![copy(database_of(args.get(at + 1)?)?, key)],
            None => vec![copy(database, key)],
        },
        // These bring deadlines of fields, which a copy tells.
        ("restore" | "restore-asking" | "hsetex", [key, ..]) => vec![copy(database, key)],
        _ => {
            let Ok(spec) = lookup(args) else { return Some(Plan::Unknown(database)) };
            let keys: Vec<Key> = spec.keys_of(args).map(|at| (database, args[at].to_vec())).collect();
            let Some(slot) = keys.first().map(|(_, key)| key_slot(key)) else {
                return Some(Plan::Unknown(database));
            };
            if keys.iter().all(|(_, key)| key_slot(key) == slot) {
                vec![Step::Send { database, name: spec.name, args: args.to_vec(), keys }]
            } else {
                keys.into_iter().map(Step::Copy).collect()
            }
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(selected: i64, line: &'static str) -> Plan {
        plan(selected, &line.split(' ').map(Bytes::from).collect::<Vec<_>>())
    }

    #[test]
    fn what_one_slot_cannot_replay_is_split_or_copied() {
        for (line, wanted) in [
            ("INCR a", "incr"),
            ("MSET a 1 b 2", "set set"),
            ("UNLINK a b", "del del"),
            ("RENAME {a}1 {a}2", "rename"),
            ("RENAME a b", "0:a 0:b"),
            ("MOVE a 3", "0:a 3:a"),
            ("COPY a db DB 2", "2:db"),
        ] {
            let Plan::Steps(steps) = planned(0, line) else { panic!("{line}") };
            let words = steps.into_iter().map(|step| match step {
                Step::Send { name, .. } => name.to_owned(),
                Step::Copy((database, key)) => format!("{}:{}", database.number(), key.escape_ascii()),
            });
            assert_eq!(words.collect::<Vec<_>>().join(" "), wanted);
        }
        assert_eq!(planned(0, "JSON.SET a $ 1"), Plan::Unknown(Database::FIRST));
        assert_eq!([planned(16, "INCR a"), planned(0, "MOVE a 16")], [Plan::Outside, Plan::Outside]);
    }
}
