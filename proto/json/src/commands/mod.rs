//! The JSON commands on one document. They take the arguments that follow the key, and reply in the shapes of RESP3.
//!
//! The replies for a missing key, a missing path and a wrong type differ between commands, as they do in Redis.

mod arrays;
mod get;
mod inspect;
mod scalars;
mod set;

pub use get::get_path;

use crate::path::{Path, Selector};
use crate::splice::Editor;
use crate::value::{Type, Value};
use crate::{Error, Splice};
use predis_resp::{CommandId, Reply, parse_integer};
use std::borrow::Cow;

/// A stored document. Assembling its text may be expensive, so a command that replaces it does not ask for that.
pub trait Document {
    /// Returns the canonical text.
    ///
    /// # Errors
    /// The text is not available.
    fn text(&self) -> Result<&[u8], Error>;
}

impl Document for Vec<u8> {
    fn text(&self) -> Result<&[u8], Error> {
        Ok(self)
    }
}

/// What a write does to its document.
#[derive(Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Nothing.
    None,
    /// Creates the document with this canonical text, or replaces it.
    Replace(Cow<'a, [u8]>),
    /// Applies these splices, which are ascending and disjoint.
    Edit(Vec<Splice>),
    /// Deletes the key.
    Delete,
}

/// The result of a write that succeeds.
#[derive(Debug)]
pub struct Outcome<'a> {
    /// The reply.
    pub reply: Reply,
    /// The change that the caller must apply.
    pub change: Change<'a>,
}

impl Outcome<'_> {
    fn unchanged(reply: Reply) -> Self {
        Outcome { reply, change: Change::None }
    }

    fn edited(reply: Reply, editor: Editor<'_>) -> Result<Self, Error> {
        let splices = editor.finish()?;
        Ok(Outcome { reply, change: if splices.is_empty() { Change::None } else { Change::Edit(splices) } })
    }
}

/// The document of a command's key, if the key exists.
type Target<'d> = Option<&'d dyn Document>;

/// Executes a JSON command that reads one key.
///
/// # Errors
/// The command's error.
pub fn read(id: CommandId, document: Option<&dyn Document>, args: &[&[u8]]) -> Result<Reply, Error> {
    use CommandId::*;
    match (id, args) {
        (JsonGet, _) => get::get(document, args),
        (JsonArrindex, [path, value, bounds @ ..]) => {
            arrays::index(document, &Path::parse(path)?, value, bounds)
        }
        (JsonArrlen, _) => inspect::array_len(document, &optional_path(args)?),
        (JsonDebugMemory, _) => inspect::memory(document, &optional_path(args)?),
        (JsonObjkeys, _) => inspect::object_keys(document, &optional_path(args)?),
        (JsonObjlen, _) => inspect::object_len(document, &optional_path(args)?),
        (JsonResp, _) => inspect::resp(document, &optional_path(args)?),
        (JsonStrlen, _) => inspect::string_len(document, &optional_path(args)?),
        (JsonType, _) => inspect::type_name(document, &optional_path(args)?),
        _ => Err(Error::Arity),
    }
}

/// Evaluates a JSON command that writes one key.
///
/// # Errors
/// The command's error.
pub fn write<'a>(
    id: CommandId,
    document: Option<&dyn Document>,
    args: &[&'a [u8]],
) -> Result<Outcome<'a>, Error> {
    use CommandId::*;
    match (id, args) {
        (JsonSet, [path, value, options @ ..]) => set::set(document, &Path::parse(path)?, value, options),
        (JsonMerge, [path, patch, options @ ..]) => set::merge(document, &Path::parse(path)?, patch, options),
        (JsonDel | JsonForget, _) => set::delete(document, &optional_path(args)?),
        (JsonClear, _) => set::clear(document, &optional_path(args)?),
        (JsonNumincrby | JsonNummultby | JsonNumpowby, [path, operand]) => {
            scalars::compute(id, document, &Path::parse(path)?, operand)
        }
        (JsonToggle, _) => scalars::toggle(document, &optional_path(args)?),
        (JsonStrappend, [path @ .., suffix]) => scalars::append(document, &optional_path(path)?, suffix),
        (JsonArrappend, [path, values @ ..]) => arrays::insert(document, &Path::parse(path)?, None, values),
        (JsonArrinsert, [path, index, values @ ..]) => {
            arrays::insert(document, &Path::parse(path)?, Some(integer(index)?), values)
        }
        (JsonArrpop, _) => arrays::pop(document, args),
        (JsonArrtrim, [path, start, stop]) => {
            arrays::trim(document, &Path::parse(path)?, integer(start)?, integer(stop)?)
        }
        _ => Err(Error::Arity),
    }
}

fn optional_path(args: &[&[u8]]) -> Result<Path, Error> {
    match args {
        [] => Path::parse(b"."),
        [path] => Path::parse(path),
        _ => Err(Error::Arity),
    }
}

fn integer(arg: &[u8]) -> Result<i64, Error> {
    parse_integer(arg).ok_or(Error::Other("Couldn't parse as integer"))
}

fn is_keyword(arg: &[u8], keyword: &str) -> bool {
    arg.eq_ignore_ascii_case(keyword.as_bytes())
}

fn count(count: usize) -> Reply {
    Reply::Integer(count as i64)
}

/// The matches of a path in a document that must exist.
struct Matches<'d> {
    document: &'d [u8],
    values: Vec<Value<'d>>,
    is_legacy: bool,
}

impl<'d> Matches<'d> {
    fn find(document: Target<'d>, path: &Path) -> Result<Matches<'d>, Error> {
        let document = document.ok_or(Error::NoKey)?.text()?;
        Ok(Matches {
            document,
            values: Selector::new(document).select(&path.steps)?,
            is_legacy: path.is_legacy,
        })
    }

    /// Returns the replies for all matches, or for the first match of a legacy path.
    fn reply(self, mut reply_for: impl FnMut(Value<'d>) -> Result<Reply, Error>) -> Result<Reply, Error> {
        if self.is_legacy {
            return reply_for(*self.values.first().ok_or(Error::NoPath)?);
        }
        self.values.into_iter().map(reply_for).collect::<Result<_, _>>().map(Reply::Array)
    }

    /// Like [`Matches::reply`], but a match of another type gets nil or, with a legacy path, the error `mismatch`.
    fn reply_for_type(
        self,
        kind: Type,
        mismatch: Error,
        mut reply_for: impl FnMut(Value<'d>) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        let otherwise = if self.is_legacy { Err(mismatch) } else { Ok(Reply::Null) };
        self.reply(|value| if value.kind() == kind { reply_for(value) } else { otherwise.clone() })
    }

    /// Edits all matches of one type. Other matches get nil. With a legacy path, the reply is that of the last edit.
    fn edit<'a>(
        self,
        kind: Type,
        mut edit_one: impl FnMut(Value<'d>, &mut Editor<'d>) -> Result<Reply, Error>,
    ) -> Result<Outcome<'a>, Error> {
        let mut editor = Editor::new(self.document);
        let mut replies = Vec::with_capacity(self.values.len());
        for value in self.values {
            if value.kind() == kind {
                replies.push(edit_one(value, &mut editor)?);
            } else if !self.is_legacy {
                replies.push(Reply::Null);
            }
        }
        let no_match = Error::NoPathTo(match kind {
            Type::Boolean => "a bool",
            Type::String => "a string",
            _ => "an array",
        });
        let reply = if self.is_legacy { replies.pop().ok_or(no_match)? } else { Reply::Array(replies) };
        Outcome::edited(reply, editor)
    }
}
