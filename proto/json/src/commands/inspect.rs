//! The commands that describe values: their types, lengths, names, sizes and structure.

use super::{Matches, Target, count};
use crate::Error;
use crate::path::Path;
use crate::render::{Format, Renderer};
use crate::value::{Type, Value};
use predis_resp::Reply;

fn child_count(container: Value<'_>) -> Result<Reply, Error> {
    Ok(count(container.children().count()))
}

fn nil_if_no_path(result: Result<Reply, Error>) -> Result<Reply, Error> {
    if result == Err(Error::NoPath) { Ok(Reply::Null) } else { result }
}

/// `JSON.TYPE key [path]`. In RESP3, its reply is wrapped in one more array.
pub(super) fn type_name(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    let reply = match document {
        Some(_) => {
            nil_if_no_path(Matches::find(document, path)?.reply(|value| Ok(Reply::text(value.type_name()))))?
        }
        None => Reply::Null,
    };
    Ok(Reply::Array(vec![reply]))
}

/// `JSON.STRLEN key [path]`, which counts bytes.
pub(super) fn string_len(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    if document.is_none() && path.is_legacy {
        return Ok(Reply::Null);
    }
    let len = |string: Value<'_>| Ok(count(string.string().unwrap_or_default().len()));
    Matches::find(document, path)?.reply_for_type(Type::String, Error::WrongType("string"), len)
}

/// `JSON.ARRLEN key [path]`
pub(super) fn array_len(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    if document.is_none() && path.is_legacy {
        return Ok(Reply::Null);
    }
    Matches::find(document, path)?.reply_for_type(Type::Array, Error::NoPathTo("an array"), child_count)
}

/// `JSON.OBJLEN key [path]`
pub(super) fn object_len(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    if document.is_none() {
        return if path.is_legacy { Ok(Reply::Null) } else { Err(Error::NoPathTo("an object")) };
    }
    let matches = Matches::find(document, path)?;
    nil_if_no_path(matches.reply_for_type(Type::Object, Error::WrongType("object"), child_count))
}

/// `JSON.OBJKEYS key [path]`
pub(super) fn object_keys(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    if document.is_none() && path.is_legacy {
        return Ok(Reply::Null);
    }
    let mut renderer = Renderer::default();
    let names = |object: Value<'_>| {
        object.children().map(|member| renderer.name(member)).collect::<Result<_, _>>().map(Reply::Array)
    };
    nil_if_no_path(Matches::find(document, path)?.reply_for_type(
        Type::Object,
        Error::NoPathTo("an object"),
        names,
    ))
}

/// `JSON.RESP key [path]`
pub(super) fn resp(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    if document.is_none() {
        return Ok(Reply::Null);
    }
    let mut renderer = Renderer::new(Format::Bracketed);
    Matches::find(document, path)?.reply(|value| renderer.value(value))
}

/// `JSON.DEBUG MEMORY key [path]`
pub(super) fn memory(document: Target<'_>, path: &Path) -> Result<Reply, Error> {
    if document.is_none() {
        return Ok(if path.is_legacy { count(0) } else { Reply::Array(Vec::new()) });
    }
    Matches::find(document, path)?.reply(|value| Ok(count(value.text.len())))
}
