//! The definitions of search indexes in an RDB file or a replication stream. Their syntax is not checked here.
//!
//! Predis writes each into an auxiliary field, which a Redis skips whether or not it has the search module. In a stream, it
//! sends each change as the argument of a PING, for the same reason. Redis replicates no client's PING, so none can forge one.

use crate::Encoder;
use bytes::{Bytes, BytesMut};
use predis_resp::{Limits, RequestDecoder, encode_command};
use predis_types::{IndexDefinitions, index_alias};
use std::collections::BTreeSet;

/// The auxiliary field. Its value is the index's name and its definition, encoded like a command.
pub(crate) const INDEX_FIELD: &str = "predis-index";

/// One change of the definitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexChange {
    /// An index gets these arguments of FT.CREATE, or an alias gets its [definition](index_alias).
    Define(String, Vec<String>),
    /// An index gains these fields.
    AddFields(String, Vec<String>),
    /// An index is dropped together with its aliases.
    DropIndex(String),
    /// An alias is dropped.
    DropAlias(String),
    /// All are dropped, by a flush.
    DropAll,
    /// Something is left behind, which this describes.
    Omit(String),
}

impl IndexChange {
    /// Interprets a command that has succeeded on a Redis. Returns `None` unless it belongs to the search module and writes no key.
    pub fn of_command(args: &[Bytes]) -> Option<IndexChange> {
        match args {
            [name, wrapped] if name.eq_ignore_ascii_case(b"PING") => {
                IndexChange::of_search_command(&decode(wrapped))
            }
            _ => IndexChange::of_search_command(args),
        }
    }

    fn of_search_command(args: &[Bytes]) -> Option<IndexChange> {
        let (command, rest) = args
            .split_first()
            .filter(|(name, _)| name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case(b"FT.")))?;
        let command = String::from_utf8_lossy(command).to_ascii_uppercase();
        let mut texts: Vec<String> =
            rest.iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect();
        let name = if texts.is_empty() { String::new() } else { texts.remove(0) };
        // Redis replicates variants that tolerate a repetition, such as `FT._CREATEIFNX`.
        let verb =
            command["FT.".len()..].trim_start_matches('_').trim_end_matches("IFNX").trim_end_matches("IFX");
        Some(match (verb, &texts[..]) {
            ("SUGADD" | "SUGDEL", _) => return None,
            ("CREATE", _) => IndexChange::Define(name, texts),
            ("ALTER", _) => {
                let start = texts.iter().position(|word| word.eq_ignore_ascii_case("ADD"))?;
                IndexChange::AddFields(name, texts.split_off(start + 1))
            }
            // The deletions of DD are replicated by themselves.
            ("DROP" | "DROPINDEX", _) => IndexChange::DropIndex(name),
            ("ALIASADD" | "ALIASUPDATE", [index]) => {
                IndexChange::Define(name, index_alias::definition(index))
            }
            ("ALIASDEL", _) => IndexChange::DropAlias(name),
            _ => IndexChange::Omit(format!("the effect of {command} on {name:?}")),
        })
    }

    /// Returns the command that makes the change, unless a flush does or nothing does.
    pub fn to_command(&self) -> Option<Vec<Bytes>> {
        let command = |start: &[&str], rest: &[String]| {
            start
                .iter()
                .copied()
                .chain(rest.iter().map(String::as_str))
                .map(|word| word.to_owned().into())
                .collect()
        };
        Some(match self {
            IndexChange::Define(name, definition) => match index_alias::target(definition) {
                Some(index) => command(&["FT.ALIASUPDATE", name, index], &[]),
                None => command(&["FT.CREATE", name], definition),
            },
            IndexChange::AddFields(name, fields) => command(&["FT.ALTER", name, "SCHEMA", "ADD"], fields),
            IndexChange::DropIndex(name) => command(&["FT.DROPINDEX", name], &[]),
            IndexChange::DropAlias(name) => command(&["FT.ALIASDEL", name], &[]),
            IndexChange::DropAll | IndexChange::Omit(_) => return None,
        })
    }

    /// Returns the PING that carries the change in a replication stream.
    pub fn to_ping(&self) -> Option<[Bytes; 2]> {
        let mut wrapped = BytesMut::new();
        encode_command(&self.to_command()?, &mut wrapped);
        Some([Bytes::from_static(b"PING"), wrapped.freeze()])
    }

    /// Applies the change, and returns the names whose definitions may differ afterwards.
    pub fn apply_to(self, indexes: &mut IndexDefinitions) -> Vec<String> {
        match self {
            IndexChange::Define(name, definition) => {
                indexes.insert(&name, &definition);
                vec![name]
            }
            IndexChange::AddFields(name, fields) => {
                let name = indexes.resolve(&name).to_owned();
                let Some(definition) = indexes.get(&name) else { return Vec::new() };
                IndexChange::Define(name, [&definition[..], &fields].concat()).apply_to(indexes)
            }
            IndexChange::DropIndex(name) => {
                let name = indexes.resolve(&name).to_owned();
                indexes.remove(&name);
                vec![name]
            }
            IndexChange::DropAlias(name) if indexes.get(&name).is_some() => {
                indexes.remove(&name);
                vec![name]
            }
            IndexChange::DropAll => std::mem::take(indexes).iter().map(|(name, _)| name.to_owned()).collect(),
            IndexChange::DropAlias(_) | IndexChange::Omit(_) => Vec::new(),
        }
    }

    /// Returns the changes that turn one set of definitions into another. An index that differs is dropped and created again.
    pub fn between(before: &IndexDefinitions, after: &IndexDefinitions) -> Vec<IndexChange> {
        let differing = after.changed_since(before);
        // Indexes come first. An alias is dropped together with its index, so it counts as changed with it.
        let changed = |all: &IndexDefinitions| {
            let aliases = differing.iter().flat_map(|name| all.aliases_of(name));
            let names: BTreeSet<_> = aliases.chain(differing.iter().cloned()).collect();
            let mut changed: Vec<(String, Vec<String>)> =
                names.iter().filter_map(|name| Some((name.to_string(), all.get(name)?.to_vec()))).collect();
            changed.sort_by_key(|(_, definition)| index_alias::target(definition).is_some());
            changed
        };
        let dropped = changed(before).into_iter().rev().map(|(name, definition)| {
            match index_alias::target(&definition) {
                Some(_) => IndexChange::DropAlias(name),
                None => IndexChange::DropIndex(name),
            }
        });
        dropped
            .chain(changed(after).into_iter().map(|(name, definition)| IndexChange::Define(name, definition)))
            .collect()
    }

    /// Reads the value of [`INDEX_FIELD`].
    pub(crate) fn of_field(value: &[u8]) -> IndexChange {
        let args = decode(value);
        let mut texts = args.iter().map(|arg| String::from_utf8_lossy(arg).into_owned());
        match texts.next() {
            Some(name) => IndexChange::Define(name, texts.collect()),
            None => IndexChange::Omit("a search index whose definition cannot be read".to_owned()),
        }
    }
}

/// Returns the arguments of an encoded command, or none if it is invalid.
fn decode(encoded: &[u8]) -> Vec<Bytes> {
    RequestDecoder::new(Limits::default())
        .decode(&mut BytesMut::from(encoded))
        .ok()
        .flatten()
        .unwrap_or_default()
}

impl Encoder {
    /// Appends the definitions of search indexes. Aliases come last, so that a reader can create them in order.
    pub fn indexes<'a>(&mut self, all: impl Iterator<Item = (&'a str, &'a [String])>) {
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|(_, definition)| index_alias::target(definition).is_some());
        for (name, definition) in all {
            let mut value = BytesMut::new();
            encode_command(
                &[name].into_iter().chain(definition.iter().map(String::as_str)).collect::<Vec<_>>(),
                &mut value,
            );
            self.aux(INDEX_FIELD, value);
        }
    }
}

/// Formats a command for a message, as one would type it into `redis-cli`.
pub fn quote_command(words: &[impl AsRef<str>]) -> String {
    let quote = |word: &str| {
        let is_plain =
            !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"'\\".contains(&byte));
        if is_plain { word.to_owned() } else { format!("\"{}\"", word.as_bytes().escape_ascii()) }
    };
    words.iter().map(|word| quote(word.as_ref())).collect::<Vec<_>>().join(" ")
}
