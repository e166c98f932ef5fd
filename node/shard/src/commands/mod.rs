//! The commands on keys, one family a file, and what several families read the same way.
//!
//! A command looks, decides, and commits effects; it checks everything that can fail before the first one. Knows
//! neither tenants nor budgets.

pub(crate) mod bit_field;
pub(crate) mod bits;
pub(crate) mod counter;
mod deadline;
pub(crate) mod decimal;
pub(crate) mod expire;
pub(crate) mod generic;
pub(crate) mod glob;
pub(crate) mod hyperloglog;
pub(crate) mod lcs;
pub(crate) mod object;
pub(crate) mod range;
pub(crate) mod rename;
pub(crate) mod scan;
pub(crate) mod string_get;
pub(crate) mod string_set;

use predis_resp::{Reply, parse_double, parse_integer};
use smallvec::SmallVec;

use crate::arena::Place;
use crate::error::CommandError;
use crate::request::Key;
use crate::store::Store;

/// The string at a place as a reply, to be kept when it is changed; nothing where there is none.
fn bulk(store: &Store<'_>, at: Option<Place>) -> Result<Reply, CommandError> {
    let Some(at) = at else { return Ok(Reply::Null) };
    let entry = store.entry(at);
    entry.string()?;
    Ok(Reply::Bulk(entry.to_bytes()))
}

/// An argument that must be a 64-bit integer.
pub(crate) fn integer(text: &[u8]) -> Result<i64, CommandError> {
    parse_integer(text).ok_or(CommandError::NotAnInteger)
}

/// A length as a reply's integer.
pub(crate) fn length(len: usize) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

/// An argument that must be a number.
pub(crate) fn double(text: &[u8]) -> Result<f64, CommandError> {
    parse_double(text).ok_or(CommandError::NotAFloat)
}

/// An argument that must be an integer from `least` on; `rule` is the error of any other.
pub(crate) fn at_least(least: i64, text: &[u8], rule: &'static str) -> Result<usize, CommandError> {
    parse_integer(text)
        .filter(|number| *number >= least)
        .map(|number| number as usize)
        .ok_or(CommandError::Other(rule))
}

/// An option in capitals; one that is longer than any is cut.
pub(crate) fn word(arg: &[u8]) -> SmallVec<[u8; 16]> {
    arg.iter().take(16).map(u8::to_ascii_uppercase).collect()
}

/// Takes the next argument, which must be there.
pub(crate) fn next<'a>(args: &mut &[&'a [u8]]) -> Result<&'a [u8], CommandError> {
    args.split_off_first().copied().ok_or(CommandError::Syntax)
}

/// Refuses with this line unless something holds.
pub(crate) fn ensure(holds: bool, rule: &'static str) -> Result<(), CommandError> {
    if holds { Ok(()) } else { Err(CommandError::Other(rule)) }
}

/// A key's string as by [`Store::read`]; empty where there is none.
fn read_string<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<&'s [u8], CommandError> {
    store.read(key).map_or(Ok(&[]), |at| store.entry(at).string())
}

/// The same as by [`Store::lookup`].
fn lookup_string<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<&'s [u8], CommandError> {
    store.lookup(key).map_or(Ok(&[]), |at| store.entry(at).string())
}
