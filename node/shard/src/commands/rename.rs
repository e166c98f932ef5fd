//! RENAME, RENAMENX, COPY, MOVE.

use predis_resp::Reply;
use predis_types::Database;

use super::{integer, next, word};
use crate::admission;
use crate::arena::Place;
use crate::cost::Cost;
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

/// Moves the entry of `from` to `to`, with its miss cost.
fn relocate(store: &mut Store<'_>, at: Place, from: Key<'_>, to: Key<'_>) -> Result<(), CommandError> {
    if !store.renames_in_place(at) {
        store.limits().ensure_copyable(store.entry(at))?;
    }
    let miss_cost = store.entry(at).miss_cost();
    store.rename(from, to);
    if let Some(moved) = (!miss_cost.is_empty()).then(|| store.lookup(to)).flatten() {
        store.set_miss_cost(to, moved, miss_cost);
    }
    Ok(())
}

/// Renames a key, unless the names are equal, or `only_new` is set and the destination exists. Returns true if it did.
fn rename_to(store: &mut Store<'_>, request: &Request<'_>, only_new: bool) -> Result<bool, CommandError> {
    let (from, to) = (request.key(), store.key(request.args[2]));
    let at = store.lookup(from).ok_or(CommandError::NoSuchKey)?;
    if from.bytes == to.bytes || (only_new && store.lookup(to).is_some()) {
        return Ok(false);
    }
    relocate(store, at, from, to).map(|()| true)
}

/// `RENAME key newkey`
pub(crate) fn rename(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    rename_to(store, request, false)?;
    Ok(Reply::ok())
}

/// `RENAMENX key newkey`
pub(crate) fn renamenx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(Reply::Integer(i64::from(rename_to(store, request, true)?)))
}

/// Returns the stored key that has the name of `key` in the database with this number.
fn in_database(store: &Store<'_>, number: &[u8], key: &[u8]) -> Result<Vec<u8>, CommandError> {
    let number = i32::try_from(integer(number)?).map_err(|_| CommandError::NotAnInt)?;
    let database = store.tuning.database(number.into()).ok_or(CommandError::DatabaseOutOfRange)?;
    Ok(database.stored(Database::split(key).1).into_owned())
}

/// Returns the place of the source, or `None` if it is missing, or if the destination exists and may not be replaced.
fn source(
    store: &mut Store<'_>,
    from: Key<'_>,
    to: Key<'_>,
    replaces: bool,
) -> Result<Option<Place>, CommandError> {
    if from.bytes == to.bytes {
        return Err(CommandError::SameObject);
    }
    Ok(store.read(from).filter(|_| store.lookup(to).is_none() || replaces))
}

/// `COPY source destination [DB database] [REPLACE]`
pub(crate) fn copy(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (mut options, mut to, mut replaces) = (&request.args[3..], request.args[2].to_vec(), false);
    while let Ok(option) = next(&mut options) {
        match &*word(option) {
            b"REPLACE" => replaces = true,
            b"DB" => to = in_database(store, next(&mut options)?, &to)?,
            _ => return Err(CommandError::Syntax),
        }
    }
    let to = store.key(&to);
    let Some(at) = source(store, request.key(), to, replaces)? else { return Ok(Reply::Integer(0)) };
    // If both cannot be stored together, every other key would be evicted, and then one of the two.
    if Cost::Memory.of_entry(&store.entry(at)).saturating_mul(2) > admission::max_entry_cost(store.cx.pool) {
        return Err(CommandError::OutOfMemory);
    }
    store.limits().ensure_copyable(store.entry(at))?;
    store.copy(at, to);
    Ok(Reply::Integer(1))
}

/// `MOVE key database`
pub(crate) fn move_key(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let to = in_database(store, request.args[2], request.args[1])?;
    let (from, to) = (request.key(), store.key(&to));
    let Some(at) = source(store, from, to, false)? else { return Ok(Reply::Integer(0)) };
    relocate(store, at, from, to).map(|()| Reply::Integer(1))
}
