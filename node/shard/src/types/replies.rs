//! What several types answer in the same way: fields as replies, random ones, removals, ranks, a step of a scan.

use std::ops::Range;

use bytes::Bytes;
use predis_resp::{Aggregate, Reply};
use predis_types::Database;
use predis_types::limits::MAX_BULK_BYTES;

use super::Kind;
use crate::collection::{MAX_FIELDS, Pair, pack_edit};
use crate::commands::scan::{ScanOptions, key_matches};
use crate::commands::{at_least, ensure, integer, length, word};
use crate::error::CommandError;
use crate::hashing::HashPosition;
use crate::request::{Key, Request};
use crate::responder::ReplyRef;
use crate::store::Store;

pub(super) fn bulk(bytes: &[u8]) -> Reply {
    Reply::Bulk(Bytes::copy_from_slice(bytes))
}

/// So many strings as an array.
pub(super) fn array<'a>(len: usize, strings: impl Iterator<Item = &'a [u8]>) -> ReplyRef<'a> {
    let mut all = Vec::with_capacity(len);
    all.extend(strings);
    ReplyRef::Strings(Aggregate::Array, all)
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
    store.effects.record_work(if may_repeat { wanted } else { 0 });
    let fields = store.walk_fields(key, kind, wanted)?;
    let drawn =
        if may_repeat { fields.draws(seed).take(wanted).collect() } else { fields.sample(wanted, seed) };
    ensure_short(drawn.iter().map(|(name, value)| name.len() + value.len()))?;
    let timed = fields.timed(kind.order());
    let mut said = drawn.into_iter().map(|(name, value)| say((name, timed.value(value))));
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

/// The result of one call of HSCAN, SSCAN or ZSCAN.
pub(super) struct Scanned<'a> {
    /// The fields that match the pattern, without their expiry times.
    pub(super) fields: Vec<Pair<'a>>,
    /// Whether this one call has visited the whole collection.
    pub(super) is_whole: bool,
    next: HashPosition,
}

impl Scanned<'_> {
    /// Returns the reply, in which `say` gives the elements for each field.
    pub(super) fn into_reply<const N: usize>(self, say: impl Fn(Pair<'_>) -> [Reply; N]) -> Reply {
        let elements = self.fields.into_iter().flat_map(say).collect();
        Reply::Array(vec![Reply::bulk(self.next.bits().to_string()), Reply::Array(elements)])
    }
}

/// `key cursor [MATCH pattern] [COUNT count]`
pub(super) fn scan<'s>(
    store: &'s mut Store<'_>,
    request: &Request<'_>,
    kind: Kind,
) -> Result<Scanned<'s>, CommandError> {
    let cursor = std::str::from_utf8(request.args[2]).ok().and_then(|text| text.parse().ok());
    let from = cursor.and_then(HashPosition::from_bits).ok_or(CommandError::Other("ERR invalid cursor"))?;
    // Redis reads no options for a key that is not there.
    let options = if store.lookup_fields(request.key(), kind)?.is_empty() { &[] } else { &request.args[3..] };
    let options: Vec<Bytes> = options.iter().map(|option| Bytes::copy_from_slice(option)).collect();
    let ScanOptions { pattern, count, type_name: None } = ScanOptions::read(&options)? else {
        return Err(CommandError::Syntax);
    };
    let timed = store.walk_fields(request.key(), kind, count)?.timed(kind.order());
    let (mut fields, next) = timed.fields.scan(from, count);
    fields.retain(|(name, _)| pattern.as_ref().is_none_or(|pattern| key_matches(pattern, name)));
    fields.iter_mut().for_each(|(_, value)| *value = timed.value(value));
    let is_whole = from == HashPosition::START && next.is_none();
    Ok(Scanned { fields, is_whole, next: next.unwrap_or(HashPosition::START) })
}

/// A key as its users name it.
pub(super) fn key_name(key: &[u8]) -> Reply {
    bulk(Database::split(key).1)
}

/// The edit that removes these fields.
pub(super) fn removal<'a>(fields: impl IntoIterator<Item = Pair<'a>>) -> Vec<u8> {
    pack_edit(fields.into_iter().map(|(name, _)| (name, None)))
}

/// The ranks from one index to another, both included, among so many; negative ones count from the end.
pub(super) fn ranks((start, stop): (i64, i64), len: usize) -> Range<usize> {
    let from_end = |at: i64| if at < 0 { at + length(len) } else { at };
    let end = from_end(stop).saturating_add(1).clamp(0, length(len));
    from_end(start).clamp(0, end) as usize..end as usize
}

/// How many are to be popped.
pub(super) fn pop_count(text: &[u8]) -> Result<usize, CommandError> {
    at_least(0, text, "ERR value is out of range, must be positive")
}

/// `key [count [option]]`: how many fields are to be drawn, and whether the option is there.
pub(super) fn draw_options(
    request: &Request<'_>,
    option: &[u8],
) -> Result<(Option<i64>, bool), CommandError> {
    let count = request.args.get(2).copied().map(count).transpose()?;
    match request.args[2..] {
        [] | [_] => Ok((count, false)),
        [_, given] if given.eq_ignore_ascii_case(option) => Ok((count, true)),
        _ => Err(CommandError::Syntax),
    }
}

/// Whether an argument is the second of two words, of which it must be one.
pub(super) fn is_second(arg: &[u8], words: [&str; 2]) -> Result<bool, CommandError> {
    words
        .iter()
        .position(|word| arg.eq_ignore_ascii_case(word.as_bytes()))
        .map(|at| at == 1)
        .ok_or(CommandError::Syntax)
}

/// Takes up to so many elements from the beginning of a key's collection, or from its end.
pub(super) type Pop = fn(&mut Store<'_>, Key<'_>, usize, bool) -> Result<Vec<Reply>, CommandError>;

/// Pops from the first of a request's keys that has elements; `say` gets its name and them.
pub(super) fn pop_first(
    store: &mut Store<'_>,
    request: &Request<'_>,
    (pop, count, from_end): (Pop, usize, bool),
    say: impl FnOnce(Reply, Vec<Reply>) -> Vec<Reply>,
) -> Result<Reply, CommandError> {
    request.command.timeout_of(request.args).map_err(CommandError::Other)?;
    for key in request.keys() {
        let popped = pop(store, store.key(key), count, from_end)?;
        if !popped.is_empty() {
            return Ok(Reply::Array(say(key_name(key), popped)));
        }
    }
    Ok(Reply::Null)
}

/// `[timeout] numkeys key [key ...] end [COUNT count]`
pub(super) fn pop_many(
    store: &mut Store<'_>,
    request: &Request<'_>,
    pop: Pop,
    ends: [&str; 2],
) -> Result<Reply, CommandError> {
    let args = &request.args[1 + usize::from(request.command.flags.contains(predis_resp::Flag::Blocking))..];
    let keys = at_least(1, args[0], "ERR numkeys should be greater than 0")?;
    let Some([end, options @ ..]) = args[1..].get(keys..) else { return Err(CommandError::Syntax) };
    let from_end = is_second(end, ends)?;
    let count = match options {
        [] => 1,
        [option, count, ..] if *word(option) == *b"COUNT" => {
            at_least(1, count, "ERR count should be greater than 0")?
        }
        _ => return Err(CommandError::Syntax),
    };
    ensure(options.len() <= 2, "ERR syntax error")?;
    pop_first(store, request, (pop, count, from_end), |key, popped| vec![key, Reply::Array(popped)])
}
