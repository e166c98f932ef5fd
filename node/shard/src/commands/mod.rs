//! The commands on keys, with one file per family, and the helpers that several families share.
//!
//! A command looks up its keys, decides what to do, and commits effects. It checks everything that can fail before it
//! commits the first effect. Commands do not deal with tenants or budgets.

pub(crate) mod bit_field;
pub(crate) mod bits;
pub(crate) mod bounded_counter;
pub(crate) mod compare;
pub(crate) mod counter;
pub(crate) mod deadline;
pub(crate) mod decimal;
pub(crate) mod expire;
pub(crate) mod generic;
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

/// Returns the string at `at` as an owned reply, which stays valid if the key changes. Returns nil for `None`.
fn bulk(store: &Store<'_>, at: Option<Place>) -> Result<Reply, CommandError> {
    let Some(at) = at else { return Ok(Reply::Null) };
    let entry = store.entry(at);
    entry.string()?;
    Ok(Reply::Bulk(entry.to_bytes()))
}

/// Parses an argument as a 64-bit integer.
pub(crate) fn integer(text: &[u8]) -> Result<i64, CommandError> {
    parse_integer(text).ok_or(CommandError::NotAnInteger)
}

/// Converts a length to a reply integer, saturating at `i64::MAX`.
pub(crate) fn length(len: usize) -> i64 {
    i64::try_from(len).unwrap_or(i64::MAX)
}

/// Parses an argument as a floating-point number.
pub(crate) fn double(text: &[u8]) -> Result<f64, CommandError> {
    parse_double(text).ok_or(CommandError::NotAFloat)
}

/// Parses an argument as an integer of at least `min`. Any other argument fails with the error text `message`.
pub(crate) fn at_least(min: i64, text: &[u8], message: &'static str) -> Result<usize, CommandError> {
    parse_integer(text)
        .filter(|number| *number >= min)
        .map(|number| number as usize)
        .ok_or(CommandError::Other(message))
}

/// Returns an option name in uppercase, truncated to 16 bytes, which is longer than any valid option.
pub(crate) fn word(arg: &[u8]) -> SmallVec<u8, 16> {
    let mut word = [0; 16];
    let len = arg.len().min(word.len());
    word[..len].copy_from_slice(&arg[..len]);
    word.make_ascii_uppercase();
    let mut word = SmallVec::from(word);
    word.truncate(len);
    word
}

/// Removes and returns the first of `args`, or returns a syntax error if there is none.
pub(crate) fn next<'a>(args: &mut &[&'a [u8]]) -> Result<&'a [u8], CommandError> {
    args.split_off_first().copied().ok_or(CommandError::Syntax)
}

/// Fails with the error text `message` unless `condition` is true.
pub(crate) fn ensure(condition: bool, message: &'static str) -> Result<(), CommandError> {
    if condition { Ok(()) } else { Err(CommandError::Other(message)) }
}

/// Looks up a string with [`Store::read`]. A missing key reads as an empty string.
fn read_string<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<&'s [u8], CommandError> {
    store.read(key).map_or(Ok(&[]), |at| store.entry(at).string())
}

/// Looks up a string with [`Store::lookup`]. A missing key reads as an empty string.
fn lookup_string<'s>(store: &'s mut Store<'_>, key: Key<'_>) -> Result<&'s [u8], CommandError> {
    store.lookup(key).map_or(Ok(&[]), |at| store.entry(at).string())
}
