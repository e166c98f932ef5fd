//! SORT and SORT_RO, of lists, sets and sorted sets.

use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_double};
use predis_types::limits::MAX_BULK_BYTES;
use predis_types::{Database, key_slot};

use super::{Kind, field_expiry, list};
use crate::collection::MAX_FIELDS;
use crate::commands::{ensure, integer, length, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

#[derive(Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    gets: Vec<&'a [u8]>,
    limit: Option<(i64, i64)>,
    backwards: bool,
    by_bytes: bool,
    destination: Option<&'a [u8]>,
}

fn options<'a>(command: CommandId, args: &'a [&'a [u8]]) -> Result<Options<'a>, CommandError> {
    let (args, mut options) = (&mut args.get(2..).unwrap_or_default(), Options::default());
    while let Ok(option) = next(args) {
        match &*word(option) {
            b"ASC" => options.backwards = false,
            b"DESC" => options.backwards = true,
            b"ALPHA" => options.by_bytes = true,
            b"LIMIT" if args.len() > 1 => {
                options.limit = Some((integer(next(args)?)?, integer(next(args)?)?))
            }
            b"STORE" if command == CommandId::Sort => options.destination = Some(next(args)?),
            b"BY" => options.by = Some(next(args)?),
            b"GET" => options.gets.push(next(args)?),
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(options)
}

fn star(pattern: &[u8]) -> Option<usize> {
    pattern.iter().position(|byte| *byte == b'*')
}

/// A BY or GET pattern that has a star.
struct Pattern<'a> {
    /// The parts of the key before and after the element.
    head: &'a [u8],
    tail: &'a [u8],
    /// The name of a hash field, if the pattern has one.
    field: Option<&'a [u8]>,
}

fn split_pattern(pattern: &[u8]) -> Option<Pattern<'_>> {
    let (head, tail) = star(pattern).map(|at| (&pattern[..at], &pattern[at + 1..]))?;
    let arrow = tail.windows(3).position(|three| three.starts_with(b"->"));
    let field = arrow.map(|arrow| &tail[arrow + 2..]);
    Some(Pattern { head, tail: &tail[..arrow.unwrap_or(tail.len())], field })
}

/// Returns the keys that the BY and GET patterns of a SORT name for its elements.
pub fn pattern_keys(command: CommandId, args: &[&[u8]], elements: &[Bytes]) -> Vec<Bytes> {
    let Ok(Options { by, gets, .. }) = options(command, args) else { return Vec::new() };
    let patterns = by.into_iter().chain(gets).filter_map(split_pattern);
    let keys = patterns.flat_map(|Pattern { head, tail, .. }| {
        elements.iter().map(move |element| [head, element, tail].concat().into())
    });
    keys.collect()
}

/// Rejects a SORT whose patterns may name keys of another slot. Other commands pass.
///
/// # Errors
/// Redis's error text, without its code.
pub fn ensure_patterns_in_slot(command: CommandId, args: &[&[u8]]) -> Result<(), String> {
    if !matches!(command, CommandId::Sort | CommandId::SortRo) {
        return Ok(());
    }
    let Ok(Options { by, gets, .. }) = options(command, args) else { return Ok(()) };
    // Only a whole hash tag before the star gives the same slot whatever follows.
    let leaves =
        |head: &[u8]| [b"a", b"b"].iter().any(|tail| key_slot(&[head, *tail].concat()) != key_slot(args[1]));
    let mut patterns = by.map(|by| ("BY", by)).into_iter().chain(gets.into_iter().map(|get| ("GET", get)));
    patterns.find(|(_, pattern)| star(pattern).is_some_and(|at| leaves(&pattern[..at]))).map_or(Ok(()), |(option, _)| {
        Err(format!("{option} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."))
    })
}

/// What a pattern names for an element: itself, a string, or a field of a hash.
fn named(store: &mut Store<'_>, database: Database, pattern: &[u8], element: &Bytes) -> Option<Bytes> {
    if pattern == b"#" {
        return Some(element.clone());
    }
    let Pattern { head, tail, field } = split_pattern(pattern)?;
    let name = [&database.stored(head), &element[..], tail].concat();
    let key = store.key(&name);
    if let Some(field) = field {
        let kind = field_expiry::kind_of(store, key);
        let value = store.read_fields(key, kind).ok()?.get(field)?;
        return Some(Bytes::copy_from_slice(field_expiry::split(kind, value).1));
    }
    store.keyspace.fetch_from_device([key.bytes].into_iter()).ok()?;
    store
        .read(key)
        .map(|at| store.entry(at))
        .filter(|entry| entry.form().is_string())
        .map(|entry| entry.to_bytes())
}

/// A key's elements, and whether they have an order of their own.
fn elements(store: &mut Store<'_>, request: &Request<'_>) -> Result<(Vec<Bytes>, bool), CommandError> {
    let Some(entry) = store.read(request.key()).map(|at| store.entry(at)) else {
        return Ok((Vec::new(), true));
    };
    let kind = entry.form().kind().ok_or(CommandError::WrongType)?;
    let (fields, copy) = (entry.fields(kind)?, Bytes::copy_from_slice);
    if matches!(kind, Kind::LIST | Kind::SORTED_SET | Kind::SET) {
        store.limits().base.ensure_whole(fields)?;
    }
    match kind {
        Kind::LIST => Ok((fields.iter().map(|(_, element)| copy(element)).collect(), true)),
        Kind::SORTED_SET => Ok((fields.range(0..usize::MAX).map(|(member, _)| copy(member)).collect(), true)),
        Kind::SET => Ok((fields.iter().map(|(member, _)| copy(member)).collect(), false)),
        _ => Err(CommandError::WrongType),
    }
}

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE destination]`
pub(crate) fn sort(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let Options { by, mut gets, limit, backwards, by_bytes, destination } =
        options(request.command.id, request.args)?;
    gets.extend(gets.is_empty().then_some(&b"#"[..]));
    let (mut elements, is_ordered) = elements(store, request)?;
    store.effects.record_work(elements.len() * gets.len());
    let (database, mut room) = (Database::split(request.args[1]).0, 2 * MAX_BULK_BYTES);
    let mut look_up = |pattern: &[u8], element: &Bytes| {
        let found = named(store, database, pattern, element);
        room = room
            .checked_sub(pattern.len() + found.as_ref().map_or(0, Bytes::len))
            .ok_or(CommandError::ReplyTooLong)?;
        Ok::<_, CommandError>(found)
    };
    if by.is_none_or(|by| star(by).is_some()) {
        let mut weighed = Vec::with_capacity(elements.len());
        for element in elements {
            let mut weight = look_up(by.unwrap_or(b"#"), &element)?;
            let text = weight.take_if(|_| !by_bytes).filter(|text| !text.is_empty());
            let number = text.map_or(Some(0.0), |text| parse_double(text.trim_ascii_start()));
            weighed.push((
                number.ok_or(CommandError::Other("ERR One or more scores can't be converted into double"))?
                    + 0.0,
                (weight, element),
            ));
        }
        weighed.sort_unstable_by(|one, other| one.0.total_cmp(&other.0).then_with(|| one.1.cmp(&other.1)));
        elements = weighed.into_iter().map(|(_, (_, element))| element).collect();
    } else if !is_ordered {
        elements.sort_unstable();
    }
    if backwards {
        elements.reverse();
    }
    let (offset, count) = limit.unwrap_or((0, -1));
    let chosen = elements.iter().skip(offset.max(0) as usize).take(count as usize);
    ensure(chosen.len() * gets.len() <= MAX_FIELDS, "ERR SORT may answer 2097152 elements at most")?;
    let pairs = chosen.flat_map(|element| gets.iter().map(move |get| (get, element)));
    let found: Vec<Option<Bytes>> =
        pairs.map(|(get, element)| look_up(get, element)).collect::<Result<_, _>>()?;
    let Some(destination) = destination else {
        return Ok(Reply::Array(found.into_iter().map(|one| one.map_or(Reply::Null, Reply::Bulk)).collect()));
    };
    let fields = list::pack(found.iter().map(|one| one.as_deref().unwrap_or_default()), 0);
    store.set_result(store.key(destination), Kind::LIST, &fields, None).map(|()| length(found.len()).into())
}
