//! Decides how to replay one command from the source. It uses the command table and keeps no state.

use crate::{Key, database_of, deadlines::option};
use bytes::Bytes;
use predis_rdb::IndexChange;
use predis_resp::{lookup, parse_integer};
use predis_types::{Database, Slot, key_slot};

/// The note about the source's script cache.
pub(crate) const SCRIPTS: &str = "cached scripts are not imported: clients load them again on NOSCRIPT";

/// An action on keys of one hash slot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send a command to the cluster. `name` is lowercase.
    Send { database: Database, name: &'static str, args: Vec<Bytes>, keys: Vec<Key> },
    /// Copy a key from the source with DUMP and RESTORE.
    Copy(Key),
}

impl Step {
    pub(crate) fn slot(&self) -> Option<Slot> {
        match self {
            Step::Send { keys, .. } => keys.first().map(|(_, key)| key_slot(key)),
            Step::Copy((_, key)) => Some(key_slot(key)),
        }
    }
}

/// How to apply one command to the cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    Nothing,
    /// Only report this note.
    Note(&'static str),
    Select(i64),
    /// Flush one database, or all of them.
    Flush(Option<Database>),
    Swap,
    Load(Bytes),
    /// A FUNCTION subcommand other than LOAD.
    Function,
    Index(IndexChange),
    Steps(Vec<Step>),
    /// A script that is replicated verbatim instead of by its effects, as Redis 4 does.
    Script(Database),
    /// A command whose keys only the source can determine.
    Unknown(Database),
    /// A write to a database number that Predis does not have.
    Outside,
}

/// Plans a command that the source executed in the database `selected`.
pub(crate) fn plan(selected: i64, args: &[Bytes]) -> Plan {
    let Some((name, rest)) = args.split_first() else { return Plan::Nothing };
    if let Some(change) = IndexChange::of_command(args) {
        return Plan::Index(change);
    }
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    match (name.as_str(), rest) {
        // An import ends at an offset that the source reported, which is never inside a transaction.
        ("ping" | "replconf" | "multi" | "exec", _) => Plan::Nothing,
        ("publish" | "spublish", _) => Plan::Note("pub/sub messages are not forwarded"),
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

/// Plans a command on keys. Returns `None` if it names a database that Predis does not have.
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
        // The source replicates these only if they took effect.
        ("mset" | "msetnx" | "setnx", pairs) => pairs.chunks(2).map(|pair| single("set", pair)).collect(),
        // The same holds for MSETEX, so its condition is dropped.
        ("msetex", _) => {
            let spec = lookup(args).ok()?;
            let is_condition =
                |option: &&Bytes| option.eq_ignore_ascii_case(b"NX") || option.eq_ignore_ascii_case(b"XX");
            let options = spec.options_after_pairs(args).iter().filter(|option| !is_condition(option));
            let set = |at: usize| args[at..at + 2].iter().chain(options.clone()).cloned().collect::<Vec<_>>();
            spec.keys_of(args).map(|at| single("set", &set(at))).collect()
        }
        ("json.mset", triples) => triples.chunks(3).map(|triple| single("json.set", triple)).collect(),
        ("move", [key, to, ..]) => vec![copy(database, key), copy(database_of(to)?, key)],
        ("copy", [_, key, ..]) => match option(args, "db") {
            Some(at) => vec![copy(database_of(args.get(at + 1)?)?, key)],
            None => vec![copy(database, key)],
        },
        // These can set expiry times on hash fields, which only a copy of the key reveals.
        ("restore" | "restore-asking", [key, ..]) => vec![copy(database, key)],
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
            ("MSETEX 2 a 1 b 2 NX PXAT 5", "set set"),
            ("HSETEX a PXAT 5 FIELDS 1 f v", "hsetex"),
            ("HGETDEL a FIELDS 1 f", "hgetdel"),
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
        let Plan::Steps(steps) = planned(0, "MSETEX 1 a 1 NX PXAT 5") else { panic!("steps") };
        assert!(
            matches!(&steps[..], [Step::Send { args, .. }] if args[..] == ["set", "a", "1", "PXAT", "5"])
        );
        assert!(matches!(planned(0, "JSON.MSET a $ 1 b $ 2"), Plan::Steps(steps) if steps.len() == 2));
        assert_eq!(planned(0, "BF.ADD a 1"), Plan::Unknown(Database::FIRST));
        assert_eq!([planned(16, "INCR a"), planned(0, "MOVE a 16")], [Plan::Outside, Plan::Outside]);
    }
}
