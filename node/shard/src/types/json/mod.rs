//! JSON documents. [`predis_json`] evaluates the commands on a document's text, and this module stores their changes.

pub(crate) mod chunks;

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeMap;

use predis_json::{Change, Document, Error, Outcome, apply, len_after};
use predis_resp::{CommandId, Group, Reply, WrongArity, is_root_json_path};
use predis_types::limits::MAX_BULK_BYTES;

use super::{Kind, Type};
use crate::admission::max_entry_cost;
use crate::collection::{Fields, Order};
use crate::cost::Cost;
use crate::effect::Effect;
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;
use crate::value::Value;

pub(super) const TYPE: Type = Type {
    name: predis_json::TYPE_NAME,
    encodings: ["raw", "raw"],
    order: Order::Name,
    group: Group::Json,
    level: 8,
};

const INCOMPLETE: Error =
    Error::Other("the JSON document is incomplete, because its restore has not finished");

/// Scanning or parsing this many bytes takes about as long as visiting one element of a collection.
const BYTES_PER_ELEMENT: usize = 32;

/// A path with a filter, a wildcard or a descent is taken to cost this many scans of its document.
const SEARCH_SCANS: usize = 16;

/// A document in the keyspace. Its chunks are joined when a command first needs its text.
struct Stored<'a> {
    fields: Fields<'a>,
    text: OnceCell<Option<Cow<'a, [u8]>>>,
}

impl<'a> Stored<'a> {
    fn new(fields: Fields<'a>) -> Stored<'a> {
        Stored { fields, text: OnceCell::new() }
    }

    fn if_exists(&self) -> Option<&dyn Document> {
        (!self.fields.is_empty()).then_some(self)
    }

    /// Returns the work of scanning the document once.
    fn work(&self) -> usize {
        self.fields.cost() as usize / BYTES_PER_ELEMENT
    }

    /// Translates a change into fields. It fails if the document alone would exceed `max_cost`, because it would then evict all
    /// other keys and itself.
    fn prepare(&self, key: Key<'_>, change: &Change<'_>, max_cost: u64) -> Result<Write, CommandError> {
        let (len, write) = match change {
            Change::None => return Ok(Write::None),
            Change::Delete => return Ok(Write::Delete),
            Change::Replace(text) => (text.len(), Write::Set(chunks::pack(text))),
            Change::Edit(splices) => {
                let text = self.text()?;
                let replace = || Write::Set(chunks::pack(&apply(text, 0..text.len(), splices)));
                let write = chunks::edit(self.fields, text, splices).map_or_else(replace, Write::Edit);
                (len_after(text.len(), splices), write)
            }
        };
        let has_grown = len as u64 > self.fields.cost();
        if has_grown && Cost::Memory.of(key.bytes.len(), len, false) > max_cost {
            return Err(CommandError::OutOfMemory);
        }
        Ok(write)
    }
}

impl Document for Stored<'_> {
    fn text(&self) -> Result<&[u8], Error> {
        self.text.get_or_init(|| chunks::text(self.fields)).as_deref().ok_or(INCOMPLETE)
    }
}

/// A change as packed fields.
enum Write {
    None,
    Set(Vec<u8>),
    Edit(Vec<u8>),
    Delete,
}

impl Write {
    fn commit(self, store: &mut Store<'_>, key: Key<'_>) {
        match self {
            Write::None => {}
            Write::Set(fields) => {
                // Unlike SET, JSON.SET keeps the expiry time.
                let expire_at_ms = store.lookup(key).and_then(|at| store.entry(at).expire_at_ms());
                let value = Value::Collection(Kind::JSON, &fields[..]);
                store.effects.record_work(fields.len() / BYTES_PER_ELEMENT);
                store.commit(key.hash, Effect::Set { key: key.bytes, value, expire_at_ms }, None);
            }
            Write::Edit(fields) => _ = store.commit_edit(key, Kind::JSON, &fields),
            Write::Delete => store.delete(key),
        }
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        let code = if matches!(error, Error::WrongType(_)) { "WRONGTYPE" } else { "ERR" };
        CommandError::Worded(format!("{code} {error}"))
    }
}

fn error_of(request: &Request<'_>, error: Error) -> CommandError {
    if error == Error::Arity { WrongArity { name: request.command.name }.into() } else { error.into() }
}

/// Returns the text of a document.
pub(crate) fn text(fields: Fields<'_>) -> Result<Vec<u8>, CommandError> {
    Ok(chunks::text(fields).ok_or(INCOMPLETE)?.into_owned())
}

/// Executes a command that reads one document.
pub(crate) fn read(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (fields, journal) = store.lend_fields(request.key(), Kind::JSON)?;
    let stored = Stored::new(fields);
    journal.record_work(stored.work());
    let args = &request.args[request.command.keys.first + 1..];
    predis_json::read(request.command.id, stored.if_exists(), args).map_err(|error| error_of(request, error))
}

/// Executes a command that writes one document.
pub(crate) fn write(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    let max_cost = max_entry_cost(store.cx.pool);
    let stored = Stored::new(store.lookup_fields(key, Kind::JSON)?);
    let Outcome { reply, change } =
        predis_json::write(request.command.id, stored.if_exists(), &request.args[2..])
            .map_err(|error| error_of(request, error))?;
    let write = stored.prepare(key, &change, max_cost)?;
    let work = stored.work();
    store.effects.record_work(work);
    write.commit(store, key);
    Ok(reply)
}

/// `JSON.MGET key [key ...] path`. A key of another type reads as nil.
pub(crate) fn mget(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let path = request.args[request.args.len() - 1];
    let keys = store.prefetch(request.keys());
    let mut replies = Vec::with_capacity(keys.len());
    let mut size_bytes = 0;
    for key in &keys {
        let stored = Stored::new(store.read_fields(*key, Kind::JSON).unwrap_or(Fields::NONE));
        let text = stored.if_exists().map_or(Ok(None), |document| predis_json::get_path(document, path))?;
        let work = stored.work();
        store.effects.record_work(work);
        size_bytes += text.as_ref().map_or(0, Vec::len);
        if size_bytes > MAX_BULK_BYTES {
            return Err(CommandError::ReplyTooLong);
        }
        replies.push(text.map_or(Reply::Null, Reply::bulk));
    }
    if replies.contains(&Reply::Null) {
        store.note_batch(&keys);
    }
    Ok(Reply::Array(replies))
}

/// `JSON.MSET key path value [key path value ...]`. All triples are evaluated before the first is stored.
pub(crate) fn mset(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (triples, []) = request.args[1..].as_chunks::<3>() else {
        return Err(error_of(request, Error::Arity));
    };
    let keys = store.prefetch(request.keys());
    let mut by_key: BTreeMap<&[u8], Vec<usize>> = BTreeMap::new();
    for (index, key) in keys.iter().enumerate() {
        by_key.entry(key.bytes).or_default().push(index);
    }
    let mut groups: Vec<Vec<usize>> = by_key.into_values().collect();
    groups.sort_unstable_by_key(|indexes| indexes[0]);

    let max_cost = max_entry_cost(store.cx.pool);
    let mut writes = Vec::with_capacity(groups.len());
    let mut size_bytes = 0;
    for indexes in groups {
        let key = keys[indexes[0]];
        let stored = Stored::new(store.lookup_fields(key, Kind::JSON)?);
        let change = set_in_turn(&stored, indexes.iter().map(|index| &triples[*index][1..]))?;
        let write = stored.prepare(key, &change, max_cost)?;
        if let Write::Set(fields) | Write::Edit(fields) = &write {
            size_bytes += fields.len();
        }
        if size_bytes > MAX_BULK_BYTES {
            return Err(CommandError::Other("ERR JSON.MSET may write 512 MiB at most"));
        }
        writes.push((key, write));
    }
    store.note_batch(&keys);
    writes.into_iter().for_each(|(key, write)| write.commit(store, key));
    Ok(Reply::ok())
}

/// Returns the combined change of several JSON.SET on one document. Each sees the results of those before it.
fn set_in_turn<'a>(
    stored: &Stored<'_>,
    paths_and_values: impl Iterator<Item = &'a [&'a [u8]]>,
) -> Result<Change<'a>, Error> {
    let mut combined = Change::None;
    for args in paths_and_values {
        let text = match combined {
            Change::Replace(text) => text.into_owned(),
            Change::Edit(splices) => apply(stored.text()?, 0..stored.text()?.len(), &splices),
            Change::None | Change::Delete => {
                combined = predis_json::write(CommandId::JsonSet, stored.if_exists(), args)?.change;
                continue;
            }
        };
        combined = Change::Replace(match predis_json::write(CommandId::JsonSet, Some(&text), args)?.change {
            Change::Replace(text) => text,
            Change::Edit(splices) => apply(&text, 0..text.len(), &splices).into(),
            Change::None | Change::Delete => text.into(),
        });
    }
    Ok(combined)
}

/// Returns true for a command that replaces its whole document.
pub(crate) fn replaces_document(request: &Request<'_>) -> bool {
    request.command.id == CommandId::JsonSet
        && request.args.get(2).is_some_and(|path| is_root_json_path(path))
}

/// Estimates the work of a command, in elements, given the total size of its documents.
pub(crate) fn estimate(request: &Request<'_>, document_bytes: impl FnOnce() -> usize) -> usize {
    let argument_bytes: usize = request.args.iter().map(|arg| arg.len()).sum();
    if replaces_document(request) {
        return argument_bytes / BYTES_PER_ELEMENT;
    }
    // A value may be taken for a path here, which only makes the estimate too high.
    let searches = |arg: &&[u8]| {
        !matches!(arg.first(), Some(b'{' | b'"'))
            && arg.windows(2).take(256).any(|pair| matches!(pair, b".." | [_, b'?' | b'*']))
    };
    let scans = if request.args.iter().skip(2).any(searches) { SEARCH_SCANS } else { 1 };
    let paths = if request.command.id == CommandId::JsonGet { request.args.len().max(3) - 2 } else { 1 };
    (argument_bytes + paths * scans * document_bytes()) / BYTES_PER_ELEMENT
}
