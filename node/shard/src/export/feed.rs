//! Translates effects into the commands that have the same result on a Redis or Valkey replica.
//!
//! The commands are unconditional, and their times are absolute. Those of one change are wrapped in MULTI and EXEC.

use std::sync::Weak;

use bytes::BytesMut;
use predis_resp::{IntegerText, double_text, encode_array_len, encode_bulk};
use predis_types::Database;
use predis_types::packed::{Field, Unpack};

use super::feed_list;
use crate::collection::Fields;
use crate::context::Context;
use crate::data::Data;
use crate::effect::Effect;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::types::{Kind, field_expiry, json, sorted_set, stream};
use crate::value::Value;

/// The most elements in one command, so that a large collection does not hold up the replica.
const COMMAND_ELEMENTS: usize = 512;

/// A buffer that has grown beyond this size is freed after its change.
const KEPT_BUFFER_BYTES: usize = 64 << 10;

/// Receives the changes to a keyspace as commands. It is called under the partition's lock, so it must not block.
pub trait CommandSink: Send + Sync {
    /// Takes the encoded commands of one change, which are the concatenation of `parts`.
    fn send(&self, parts: &[&[u8]]);

    /// Reports that no further commands will follow.
    fn close(&self, reason: &'static str);
}

/// A change that no sequence of commands reproduces.
pub(crate) struct Untranslatable;

/// The commands of the current change.
#[derive(Default)]
pub(crate) struct Commands {
    bytes: BytesMut,
    /// The number of commands other than SELECT.
    count: usize,
    selected: Option<Database>,
}

impl Commands {
    /// Adds a command that consists of `words` and then `rest`.
    pub(crate) fn add_with<A: AsRef<[u8]>>(&mut self, words: &[&[u8]], rest: &[A]) {
        self.count += 1;
        encode_array_len(words.len() + rest.len(), &mut self.bytes);
        let args = words.iter().copied().chain(rest.iter().map(AsRef::as_ref));
        args.for_each(|arg| encode_bulk(arg, &mut self.bytes));
    }

    pub(crate) fn add(&mut self, words: &[&[u8]]) {
        self.add_with::<&[u8]>(words, &[]);
    }

    /// Adds as many commands as `elements` need. Each begins with `words`.
    pub(crate) fn add_chunked<A: AsRef<[u8]>>(&mut self, words: &[&[u8]], elements: &[A]) {
        elements.chunks(COMMAND_ELEMENTS).for_each(|chunk| self.add_with(words, chunk));
    }

    /// Selects the database of a stored key, and returns the key's name in it.
    fn select<'k>(&mut self, stored_key: &'k [u8]) -> &'k [u8] {
        let (database, key) = Database::split(stored_key);
        if self.selected.replace(database) != Some(database) {
            self.add(&[b"SELECT", number(database.number()).as_bytes()]);
            self.count -= 1;
        }
        key
    }

    /// Sets a key's expiry time, which is a time of the wall clock.
    fn expire(&mut self, key: &[u8], at_ms: Option<u64>) {
        if let Some(at_ms) = at_ms {
            self.add(&[b"PEXPIREAT", key, number(at_ms).as_bytes()]);
        }
    }
}

/// Formats an argument. A number that Redis cannot parse becomes the highest that it can.
pub(crate) fn number(number: impl TryInto<i64>) -> IntegerText {
    IntegerText::new(number.try_into().unwrap_or(i64::MAX))
}

/// Makes strings that no list contains, because they are derived from the cluster's secret hash key and are never repeated.
pub(super) struct Markers {
    next: u64,
}

impl Markers {
    pub(super) fn draw(&mut self, hasher: KeyHasher) -> Vec<u8> {
        self.next = self.next.wrapping_add(1);
        let half = |index: u8| hasher.hash(&[&self.next.to_le_bytes()[..], &[index]].concat());
        format!("predis-marker-{:016x}{:016x}", half(0), half(1)).into_bytes()
    }
}

pub(super) struct Feed {
    sink: Weak<dyn CommandSink>,
    commands: Commands,
    markers: Markers,
    is_broken: bool,
}

impl Feed {
    pub(super) fn new(sink: Weak<dyn CommandSink>, seed: u64) -> Feed {
        Feed { sink, commands: Commands::default(), markers: Markers { next: seed }, is_broken: false }
    }

    pub(super) fn sends_to(&self, sink: &Weak<dyn CommandSink>) -> bool {
        self.sink.ptr_eq(sink)
    }

    /// Makes the next command select its database.
    pub(super) fn forget_database(&mut self) {
        self.commands.selected = None;
    }

    /// Sends the commands of the change. Returns false if the feed has ended.
    pub(super) fn end_change(&mut self) -> bool {
        let Some(sink) = self.sink.upgrade() else { return false };
        let Commands { bytes, count, .. } = &mut self.commands;
        match std::mem::take(count) {
            _ if self.is_broken => sink.close("a change cannot be expressed as commands"),
            0 | 1 if bytes.is_empty() => {}
            0 | 1 => sink.send(&[bytes]),
            _ => sink.send(&[b"*1\r\n$5\r\nMULTI\r\n", bytes, b"*1\r\n$4\r\nEXEC\r\n"]),
        }
        bytes.clear();
        if bytes.capacity() > KEPT_BUFFER_BYTES {
            *bytes = BytesMut::new();
        }
        !self.is_broken
    }

    /// Adds the commands for an effect that is about to be applied to `data`.
    pub(super) fn translate(&mut self, data: &Data, cx: &Context<'_>, hash: u64, effect: &Effect<&[u8]>) {
        let out = &mut self.commands;
        match *effect {
            Effect::Rename { from, to } => return rename(out, from, to),
            Effect::Swap(pair) => {
                let [first, second] = pair.map(|database| number(database.number()));
                return out.add(&[b"SWAPDB", first.as_bytes(), second.as_bytes()]);
            }
            _ => {}
        }
        let Some(stored_key) = effect.key() else { return out.add(&[b"FLUSHALL"]) };
        let key = out.select(stored_key);
        let old = || data.seek(hash, stored_key).map(|(_, entry)| entry);
        let wall = |at_ms: Option<u64>| at_ms.map(|at_ms| at_ms.saturating_add_signed(cx.wall_ahead_ms));
        match *effect {
            Effect::Set { value: Value::String(value), expire_at_ms, .. } => match wall(expire_at_ms) {
                Some(at_ms) => out.add(&[b"SET", key, value, b"PXAT", number(at_ms.max(1)).as_bytes()]),
                None => out.add(&[b"SET", key, value]),
            },
            Effect::Set { value: Value::Collection(Kind::STREAM, packed), expire_at_ms, .. } => {
                let payload = stream::payload_of(packed, data.hasher);
                out.add(&[b"RESTORE", key, b"0", &payload, b"REPLACE"]);
                out.expire(key, wall(expire_at_ms));
            }
            Effect::Set { value: Value::Collection(kind, packed), expire_at_ms, .. } => {
                if old().is_some() {
                    out.add(&[b"UNLINK", key]);
                }
                self.edit(key, kind, Fields::NONE, packed, data.hasher);
                self.commands.expire(key, wall(expire_at_ms));
            }
            Effect::Edit { kind, fields: edit, .. } => {
                let old = old();
                let fields = old.and_then(|entry| entry.fields(kind).ok());
                if old.is_some() && fields.is_none() {
                    out.add(&[b"UNLINK", key]);
                }
                self.edit(key, kind, fields.unwrap_or(Fields::NONE), edit, data.hasher);
                // Redis deletes a collection that becomes empty between two of the commands, and with it the expiry time.
                // A JSON document that is restored in pieces reaches it only with the last one.
                if let Some(at_ms) = old
                    .filter(|_| fields.is_some() && kind != Kind::STREAM)
                    .and_then(|entry| entry.expire_at_ms())
                    && (kind == Kind::JSON || Unpack(edit).any(|(_, value)| value.is_none()))
                    && Unpack(edit).any(|(_, value)| value.is_some())
                {
                    self.commands.expire(key, wall(Some(at_ms)));
                }
            }
            Effect::Write { offset, bytes, .. } => write(out, key, old(), offset, bytes),
            Effect::Expire { at: None, .. } => out.add(&[b"PERSIST", key]),
            Effect::Expire { at, .. } => out.expire(key, wall(at)),
            Effect::Delete { .. } => out.add(&[b"UNLINK", key]),
            Effect::Rename { .. } | Effect::Convert { .. } | Effect::Swap(_) | Effect::Flush => {}
        }
    }

    fn edit(&mut self, key: &[u8], kind: Kind, old: Fields<'_>, edit: &[u8], hasher: KeyHasher) {
        let out = &mut self.commands;
        match kind {
            Kind::LIST => feed_list::edit(out, key, old, edit, || self.markers.draw(hasher)),
            // An edit names chunks of text and no path, so the replica gets the whole document.
            Kind::JSON => {
                if let Some(text) = json::chunks::text_after(old, edit) {
                    out.add(&[b"JSON.SET", key, b"$", &text]);
                }
            }
            Kind::STREAM => self.is_broken |= stream::translate_edit(out, key, old, edit).is_err(),
            _ => {
                let fields: Vec<Field<'_>> = Unpack(edit).collect();
                let runs = fields.chunk_by(|left, right| left.1.is_some() == right.1.is_some());
                runs.flat_map(|run| run.chunks(COMMAND_ELEMENTS))
                    .for_each(|run| edit_by_name(out, key, kind, run));
            }
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        if let Some(sink) = self.sink.upgrade() {
            sink.close("this node's replica was replaced");
        }
    }
}

/// Adds the command for a rename. Only MOVE changes a key's database, and it neither changes the name nor replaces a key.
fn rename(out: &mut Commands, from: &[u8], to: &[u8]) {
    let name = out.select(from);
    match Database::split(to) {
        (database, new_name) if Some(database) == out.selected => out.add(&[b"RENAME", name, new_name]),
        (database, _) => out.add(&[b"MOVE", name, number(database.number()).as_bytes()]),
    }
}

fn write(out: &mut Commands, key: &[u8], old: Option<Entry<'_>>, offset: u64, bytes: &[u8]) {
    // With no bytes to write, SETRANGE would neither create nor extend the string.
    let length = old.and_then(|entry| entry.string_len().ok()).unwrap_or(0) as u64;
    if offset == length {
        out.add(&[b"APPEND", key, bytes]);
    } else if bytes.is_empty() && offset > length {
        out.add(&[b"SETRANGE", key, number(offset - 1).as_bytes(), b"\0"]);
    } else {
        out.add(&[b"SETRANGE", key, number(offset).as_bytes(), bytes]);
    }
}

/// Adds the commands for fields of a set, sorted set or hash that are either all set or all removed.
fn edit_by_name(out: &mut Commands, key: &[u8], kind: Kind, run: &[Field<'_>]) {
    let names: Vec<&[u8]> = run.iter().map(|(name, _)| *name).collect();
    let set = || run.iter().filter_map(|(name, value)| Some((*name, (*value)?)));
    match (kind, run[0].1.is_some()) {
        (Kind::SET, true) => out.add_with(&[b"SADD", key], &names),
        (Kind::SET, false) => out.add_with(&[b"SREM", key], &names),
        (Kind::SORTED_SET, true) => {
            let scores: Vec<String> = set().map(|(_, value)| double_text(sorted_set::score(value))).collect();
            let args: Vec<&[u8]> =
                scores.iter().zip(names).flat_map(|(score, name)| [score.as_bytes(), name]).collect();
            out.add_with(&[b"ZADD", key], &args);
        }
        (Kind::SORTED_SET, false) => out.add_with(&[b"ZREM", key], &names),
        (_, false) => out.add_with(&[b"HDEL", key], &names),
        (_, true) => {
            let fields: Vec<_> =
                set().map(|(name, value)| (name, field_expiry::split(kind, value))).collect();
            for same_time in fields.chunk_by(|(_, (left_ms, _)), (_, (right_ms, _))| left_ms == right_ms) {
                let pairs: Vec<&[u8]> =
                    same_time.iter().flat_map(|(name, (_, value))| [*name, *value]).collect();
                out.add_with(&[b"HSET", key], &pairs);
                if let (_, (Some(at_ms), _)) = same_time[0] {
                    let names: Vec<&[u8]> = same_time.iter().map(|(name, _)| *name).collect();
                    let count = number(names.len());
                    out.add_with(
                        &[b"HPEXPIREAT", key, number(at_ms).as_bytes(), b"FIELDS", count.as_bytes()],
                        &names,
                    );
                }
            }
        }
    }
}
