//! The commands on keys, one family a file, and what several families read the same way.
//!
//! A command looks, decides, and commits effects; it checks everything that can fail before the first one. Knows
//! neither tenants nor budgets.

pub(crate) mod counter;
mod deadline;
pub(crate) mod decimal;
pub(crate) mod expire;
pub(crate) mod generic;
pub(crate) mod glob;
pub(crate) mod lcs;
pub(crate) mod object;
pub(crate) mod range;
pub(crate) mod rename;
pub(crate) mod scan;
pub(crate) mod string_get;
pub(crate) mod string_set;

use predis_resp::{Reply, parse_integer};

use crate::arena::Place;
use crate::error::CommandError;
use crate::store::Store;

/// What a command answers.
pub(crate) enum Answer {
    /// This.
    Reply(Reply),
    /// OK.
    Done,
}

impl From<Reply> for Answer {
    fn from(reply: Reply) -> Answer {
        Answer::Reply(reply)
    }
}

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
