//! INCR, DECR, INCRBY, DECRBY, INCRBYFLOAT.

use predis_policy::WriteKind;
use predis_resp::{IntegerText, Reply, parse_integer};

use super::{decimal, integer};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

fn add(store: &mut Store<'_>, key: Key<'_>, increment: i64) -> Result<Reply, CommandError> {
    let found = store.lookup(key).map(|at| store.entry(at));
    let expire_at_ms = found.and_then(|entry| entry.expire_at_ms());
    let value = match found {
        Some(entry) => parse_integer(entry.string()?).ok_or(CommandError::NotAnInteger)?,
        None => 0,
    };
    let sum = value.checked_add(increment).ok_or(CommandError::Overflow)?;
    store.declare(WriteKind::Count);
    store.set(key, IntegerText::new(sum).as_bytes(), expire_at_ms);
    Ok(Reply::Integer(sum))
}

/// `INCR key`
pub(crate) fn incr(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    add(store, request.key(), 1)
}

/// `DECR key`
pub(crate) fn decr(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    add(store, request.key(), -1)
}

/// `INCRBY key increment`
pub(crate) fn incrby(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    add(store, request.key(), integer(request.args[2])?)
}

/// `DECRBY key decrement`
pub(crate) fn decrby(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let decrement = integer(request.args[2])?;
    add(store, request.key(), decrement.checked_neg().ok_or(CommandError::DecrementOverflow)?)
}

/// `INCRBYFLOAT key increment`
pub(crate) fn incrbyfloat(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.lookup(request.key()).map(|at| store.entry(at));
    let expire_at_ms = found.and_then(|entry| entry.expire_at_ms());
    let value = found.map_or(Ok(&b"0"[..]), |entry| entry.string())?;
    let sum = decimal::add(value, request.args[2])?;
    store.declare(WriteKind::Count);
    store.set(request.key(), sum.as_bytes(), expire_at_ms);
    Ok(Reply::bulk(sum))
}
