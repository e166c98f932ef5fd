//! The commands that search and change arrays.

use super::get::parse_format;
use super::{Matches, Outcome, Target, count, integer, is_keyword, optional_path};
use crate::path::{Path, from_start};
use crate::render::{Format, Renderer};
use crate::splice::check_depth;
use crate::value::{Equality, Type, Value};
use crate::{Error, parse};
use predis_resp::Reply;

/// Returns the index of the element that is nearest to `index`, or 0 in an empty array.
fn nearest(index: i64, len: usize) -> usize {
    from_start(index, || len).min(len.saturating_sub(1))
}

/// `JSON.ARRINDEX key path value [start [stop]]`. The stop is exclusive, and 0 means the end.
pub(super) fn index(
    document: Target<'_>,
    path: &Path,
    wanted: &[u8],
    bounds: &[&[u8]],
) -> Result<Reply, Error> {
    let (start, stop) = match bounds {
        [] => (0, 0),
        [start] => (integer(start)?, 0),
        [start, stop] => (integer(start)?, integer(stop)?),
        _ => return Err(Error::Arity),
    };
    let wanted = parse(wanted)?;
    document.ok_or(Error::NoPath)?;
    Matches::find(document, path)?.reply_for_type(Type::Array, Error::WrongType("array"), |array| {
        let len = array.children().count();
        let stop = if stop == 0 { len } else { from_start(stop, || len) };
        let mut candidates = array.children().enumerate().take(stop).skip(nearest(start, len));
        let found = candidates.find(|(_, element)| element.equals(Value::root(&wanted), Equality::SameType));
        Ok(found.map_or(Reply::Integer(-1), |(index, _)| count(index)))
    })
}

/// `JSON.ARRINSERT key path index value [value ...]` and, without an index, JSON.ARRAPPEND.
pub(super) fn insert<'a>(
    document: Target<'_>,
    path: &Path,
    index: Option<i64>,
    values: &[&[u8]],
) -> Result<Outcome<'a>, Error> {
    let values = values.iter().map(|value| parse(value)).collect::<Result<Vec<_>, _>>()?;
    let height = values.iter().map(|value| Value::root(value).height()).max().ok_or(Error::Arity)?;
    let elements = values.join(&b',');
    Matches::find(document, path)?.edit(Type::Array, |array, editor| {
        let len = array.children().count();
        if index.is_some_and(|index| index.unsigned_abs() > len as u64) {
            return Err(Error::Other("index out of bounds"));
        }
        check_depth(array.depth + 1, height)?;
        match index.and_then(|index| array.children().nth(from_start(index, || len))) {
            Some(next) => editor.replace(next.start..next.start, [&elements[..], b","].concat())?,
            None => editor.append(array, &elements)?,
        }
        Ok(count(len + values.len()))
    })
}

/// `JSON.ARRPOP key [FORMAT format] [path [index]]`
pub(super) fn pop<'a>(document: Target<'_>, args: &[&[u8]]) -> Result<Outcome<'a>, Error> {
    let (format, args) = match args {
        [option, name, rest @ ..] if is_keyword(option, "FORMAT") => (parse_format(name, "STRINGS")?, rest),
        _ => (Format::Text, args),
    };
    let (path, index) = match args {
        [path, index] => (Path::parse(path)?, integer(index)?),
        _ => (optional_path(args)?, -1),
    };
    if path.is_legacy && format != Format::Text {
        return Err(Error::Other("Legacy paths are supported only with FORMAT STRINGS"));
    }
    let mut renderer = Renderer::new(format);
    Matches::find(document, &path)?.edit(Type::Array, |array, editor| {
        let Some(element) = array.children().nth(nearest(index, array.children().count())) else {
            return Ok(Reply::Null);
        };
        editor.remove(&[element]);
        renderer.value(element)
    })
}

/// `JSON.ARRTRIM key path start stop`. Both bounds are inclusive.
pub(super) fn trim<'a>(
    document: Target<'_>,
    path: &Path,
    start: i64,
    stop: i64,
) -> Result<Outcome<'a>, Error> {
    Matches::find(document, path)?.edit(Type::Array, |array, editor| {
        let len = array.children().count();
        let indexes = from_start(start, || len)..nearest(stop, len) + 1;
        let kept = array.children().take(indexes.end).skip(indexes.start).map(Value::range);
        let inner = array.inner_range();
        let Some(kept) = kept.reduce(|first, last| first.start..last.end) else {
            return editor.replace(inner, "").map(|()| count(0));
        };
        editor.replace(inner.start..kept.start, "")?;
        editor.replace(kept.end..inner.end, "")?;
        Ok(count(indexes.len()))
    })
}
