//! RENAME, RENAMENX, COPY.

use predis_resp::Reply;

use super::integer;
use crate::arena::Place;
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;
use crate::value::Value;

/// How many databases Redis has unless told otherwise; COPY knows them only to refuse all but 0.
const DATABASES: i64 = 16;

/// Gives `to` the value and the time of expiry of the entry.
fn duplicate(store: &mut Store<'_>, at: Place, to: Key<'_>) -> Result<(), CommandError> {
    let entry = store.entry(at);
    let (value, expire_at_ms) = (entry.to_value(), entry.expire_at_ms());
    match value {
        Value::String(bytes) => store.set(to, &bytes, expire_at_ms),
        Value::Collection(kind, fields) => store.set_fields(to, kind, &fields, expire_at_ms)?,
    }
    Ok(())
}

/// Renames unless `only_new` and the new name is taken; whether it did. A key renamed to itself is not.
fn rename_to(store: &mut Store<'_>, request: &Request<'_>, only_new: bool) -> Result<bool, CommandError> {
    let (from, to) = (request.key(), store.key(request.args[2]));
    let at = store.lookup(from).ok_or(CommandError::NoSuchKey)?;
    if from.bytes == to.bytes || (only_new && store.lookup(to).is_some()) {
        return Ok(false);
    }
    duplicate(store, at, to)?;
    store.delete(from);
    Ok(true)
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

/// The options of COPY: whether it replaces. The only database there is to copy to is 0.
fn copy_replaces(options: &[&[u8]]) -> Result<bool, CommandError> {
    let (mut replaces, mut database) = (false, 0);
    let mut rest = options.iter();
    while let Some(option) = rest.next() {
        if option.eq_ignore_ascii_case(b"REPLACE") {
            replaces = true;
        } else if option.eq_ignore_ascii_case(b"DB")
            && let Some(number) = rest.next()
        {
            database = integer(number)?;
            if i32::try_from(database).is_err() {
                return Err(CommandError::NotAnInt);
            }
            if !(0..DATABASES).contains(&database) {
                return Err(CommandError::DatabaseOutOfRange);
            }
        } else {
            return Err(CommandError::Syntax);
        }
    }
    if database == 0 { Ok(replaces) } else { Err(CommandError::OtherDatabase) }
}

/// `COPY source destination [DB 0] [REPLACE]`
pub(crate) fn copy(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let replaces = copy_replaces(&request.args[3..])?;
    let (from, to) = (request.key(), store.key(request.args[2]));
    if from.bytes == to.bytes {
        return Err(CommandError::SameObject);
    }
    let Some(at) = store.read(from) else { return Ok(Reply::Integer(0)) };
    if store.lookup(to).is_some() && !replaces {
        return Ok(Reply::Integer(0));
    }
    duplicate(store, at, to)?;
    Ok(Reply::Integer(1))
}
