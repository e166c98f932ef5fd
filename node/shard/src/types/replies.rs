//! What several types answer in the same way: fields as replies, random ones, a removal, a step of a scan.

use bytes::Bytes;
use predis_resp::Reply;
use predis_types::limits::MAX_BULK_BYTES;

use super::Kind;
use crate::collection::{MAX_FIELDS, Pair};
use crate::commands::integer;
use crate::commands::scan::{ScanOptions, key_matches};
use crate::error::CommandError;
use crate::hashing::HashPosition;
use crate::request::{Key, Request};
use crate::store::Store;

pub(super) fn bulk(bytes: &[u8]) -> Reply {
    Reply::Bulk(Bytes::copy_from_slice(bytes))
}

/// Refuses a reply of strings of these lengths before it is made: a short request may name a long field many times.
pub(super) fn ensure_short(lengths: impl Iterator<Item = usize>) -> Result<(), CommandError> {
    if lengths.sum::<usize>() <= MAX_BULK_BYTES { Ok(()) } else { Err(CommandError::ReplyTooLong) }
}

/// How many fields are to be drawn.
pub(super) fn count(text: &[u8]) -> Result<i64, CommandError> {
    Some(integer(text)?)
        .filter(|count| *count >= -(MAX_FIELDS as i64))
        .ok_or(CommandError::Other("ERR value is out of range"))
}

/// So many different fields; of a negative count, so many that may repeat; without one, a single field or nil.
pub(super) fn drawn(
    store: &mut Store<'_>,
    key: Key<'_>,
    kind: Kind,
    count: Option<i64>,
    say: impl Fn(Pair<'_>) -> Reply,
) -> Result<Reply, CommandError> {
    let (wanted, seed) = (count.map_or(1, i64::unsigned_abs) as usize, store.cx.rng);
    let may_repeat = count.is_none_or(i64::is_negative);
    store.effects.worked(if may_repeat { wanted } else { 0 });
    let fields = store.walk_fields(key, kind, wanted)?;
    let drawn =
        if may_repeat { fields.draws(seed).take(wanted).collect() } else { fields.sample(wanted, seed) };
    ensure_short(drawn.iter().map(|(name, value)| name.len() + value.len()))?;
    let mut said = drawn.into_iter().map(say);
    Ok(if count.is_some() { Reply::Array(said.collect()) } else { said.next().unwrap_or(Reply::Null) })
}

/// `key name [name ...]`: removes these fields, and answers how many were there.
pub(super) fn remove(
    store: &mut Store<'_>,
    request: &Request<'_>,
    kind: Kind,
) -> Result<Reply, CommandError> {
    let grown = store.edit(request.key(), kind, request.args[2..].iter().map(|name| (*name, None)))?;
    Ok(Reply::Integer(-grown))
}

/// `key cursor [MATCH pattern] [COUNT count]`; `say` makes the replies of a field.
pub(super) fn scan<const N: usize>(
    store: &mut Store<'_>,
    request: &Request<'_>,
    kind: Kind,
    say: fn(Pair<'_>) -> [Reply; N],
) -> Result<Reply, CommandError> {
    let cursor = std::str::from_utf8(request.args[2]).ok().and_then(|text| text.parse().ok());
    let from = cursor.and_then(HashPosition::from_bits).ok_or(CommandError::Other("ERR invalid cursor"))?;
    // Redis reads no options for a key that is not there.
    let options = if store.lookup_fields(request.key(), kind)?.len() == 0 { &[] } else { &request.args[3..] };
    let options: Vec<Bytes> = options.iter().map(|option| Bytes::copy_from_slice(option)).collect();
    let ScanOptions { pattern, count, type_name: None } = ScanOptions::read(&options)? else {
        return Err(CommandError::Syntax);
    };
    let (page, next) = store.walk_fields(request.key(), kind, count)?.page(from, count);
    let found = page
        .into_iter()
        .filter(|(name, _)| pattern.as_ref().is_none_or(|pattern| key_matches(pattern, name)));
    let next = next.unwrap_or(HashPosition::START).bits().to_string();
    Ok(Reply::Array(vec![Reply::bulk(next), Reply::Array(found.flat_map(say).collect())]))
}
