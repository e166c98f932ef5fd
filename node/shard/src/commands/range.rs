//! APPEND, SETRANGE, GETRANGE, SUBSTR.

use bytes::Bytes;
use predis_resp::Reply;
use predis_types::limits::MAX_BULK_BYTES;

use super::{integer, length};
use crate::error::CommandError;
use crate::request::{Key, Request};
use crate::store::Store;

/// The length of the key's string, or nothing if there is no key.
fn len_of(store: &mut Store<'_>, key: Key<'_>) -> Result<Option<usize>, CommandError> {
    let Some(at) = store.lookup(key) else { return Ok(None) };
    Ok(Some(store.entry(at).string_len()?))
}

fn write(store: &mut Store<'_>, key: Key<'_>, offset: usize, bytes: &[u8]) -> Result<(), CommandError> {
    if offset.saturating_add(bytes.len()) > MAX_BULK_BYTES {
        return Err(CommandError::StringTooLong);
    }
    store.write(key, offset as u64, bytes);
    Ok(())
}

/// `APPEND key value`
pub(crate) fn append(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (key, suffix) = (request.key(), request.args[2]);
    match len_of(store, key)? {
        None => {
            store.set(key, request.value(2), None);
            Ok(Reply::Integer(length(suffix.len())))
        }
        Some(len) => {
            write(store, key, len, suffix)?;
            Ok(Reply::Integer(length(len + suffix.len())))
        }
    }
}

/// `SETRANGE key offset value`
pub(crate) fn setrange(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (key, patch) = (request.key(), request.args[3]);
    let offset = usize::try_from(integer(request.args[2])?).map_err(|_| CommandError::OffsetOutOfRange)?;
    let len = len_of(store, key)?.unwrap_or(0);
    if patch.is_empty() {
        return Ok(Reply::Integer(length(len)));
    }
    write(store, key, offset, patch)?;
    Ok(Reply::Integer(length(len.max(offset + patch.len()))))
}

/// The bytes that GETRANGE's inclusive ends mean in a string of this length; negative ones count from its end.
pub(super) fn span(start: i64, end: i64, len: usize) -> std::ops::Range<usize> {
    let len = length(len);
    if len == 0 || (start < 0 && end < 0 && start > end) {
        return 0..0;
    }
    let from_end = |at: i64| if at < 0 { at.saturating_add(len).max(0) } else { at };
    let (start, end) = (from_end(start), from_end(end).min(len - 1));
    if start > end { 0..0 } else { start as usize..end as usize + 1 }
}

/// `GETRANGE key start end`, `SUBSTR key start end`
pub(crate) fn getrange(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (start, end) = (integer(request.args[2])?, integer(request.args[3])?);
    let Some(at) = store.read(request.key()) else { return Ok(Reply::Bulk(Bytes::new())) };
    let entry = store.entry(at);
    Ok(Reply::Bulk(entry.substring(span(start, end, entry.string_len()?))))
}
