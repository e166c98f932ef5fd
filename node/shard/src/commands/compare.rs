//! Conditions on a string's value, and the commands DIGEST, DELEX and DELIFEQ.

use predis_resp::{Reply, WrongArity};

use super::{ensure, word};
use crate::collection::work;
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

/// How a string is compared with an argument.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Comparison {
    /// Returns the comparison that an option of SET or DELEX names.
    pub(crate) fn named(option: &[u8]) -> Option<Comparison> {
        match &*word(option) {
            b"IFEQ" => Some(Comparison::Equal),
            b"IFNE" => Some(Comparison::NotEqual),
            b"IFDEQ" => Some(Comparison::DigestEqual),
            b"IFDNE" => Some(Comparison::DigestNotEqual),
            _ => None,
        }
    }

    /// Returns true if the condition holds. A missing value equals nothing.
    pub(super) fn holds(self, value: Option<&[u8]>, argument: &[u8]) -> Result<bool, CommandError> {
        let is_equal = match (value, self) {
            (None, _) => false,
            (Some(value), Comparison::Equal | Comparison::NotEqual) => value == argument,
            (Some(value), Comparison::DigestEqual | Comparison::DigestNotEqual) => {
                ensure(argument.len() == 16, "ERR must be exactly 16 hexadecimal characters")?;
                digest_of(value).as_bytes().eq_ignore_ascii_case(argument)
            }
        };
        Ok(is_equal == matches!(self, Comparison::Equal | Comparison::DigestEqual))
    }
}

/// Clients compute this digest themselves, so it must be Redis's.
fn digest_of(value: &[u8]) -> String {
    format!("{:016x}", xxhash_rust::xxh3::xxh3_64(value))
}

/// `DIGEST key`
pub(crate) fn digest(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let Some(at) = store.read(request.key()) else { return Ok(Reply::Null) };
    let value = store.keyspace.entry(at).string()?;
    store.effects.record_work(work(value.len()));
    Ok(Reply::bulk(digest_of(value)))
}

/// `DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]`
pub(crate) fn delex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (option, argument) = match request.args[2..] {
        [] => return super::generic::del(store, request),
        [option, argument] => (option, argument),
        _ => return Err(WrongArity { name: request.command.name }.into()),
    };
    let Some(at) = store.lookup(request.key()) else { return Ok(Reply::Integer(0)) };
    let value = store
        .entry(at)
        .string()
        .map_err(|_| CommandError::Other("ERR Key should be of string type if conditions are specified"))?;
    let comparison = Comparison::named(option)
        .ok_or(CommandError::Other("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"))?;
    let holds = comparison.holds(Some(value), argument)?;
    Ok(delete_if(store, request, holds))
}

/// `DELIFEQ key value`
pub(crate) fn delifeq(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let value = store.lookup(request.key()).map(|at| store.entry(at).string()).transpose()?;
    let holds = value == Some(request.args[2]);
    Ok(delete_if(store, request, holds))
}

fn delete_if(store: &mut Store<'_>, request: &Request<'_>, condition: bool) -> Reply {
    if condition {
        store.delete(request.key());
    }
    Reply::Integer(condition.into())
}
