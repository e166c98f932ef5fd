//! SORT and SORT_RO, of lists, sets and sorted sets.

use std::ops::Range;

use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_double};
use predis_types::limits::MAX_BULK_BYTES;
use predis_types::{Database, key_slot};

use super::{Kind, field_expiry, list};
use crate::collection::{MAX_FIELDS, Pair};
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

impl<'a> Options<'a> {
    /// Returns the pattern that names the weights, or `None` if BY turns sorting off.
    fn weights(&self) -> Option<&'a [u8]> {
        self.by.map_or(Some(b"#"), |by| star(by).map(|_| by))
    }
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
        return field_expiry::read_hash(store, key).ok()?.value_of(field).map(Bytes::copy_from_slice);
    }
    store.keyspace.fetch_from_device([key.bytes].into_iter()).ok()?;
    store
        .read(key)
        .map(|at| store.entry(at))
        .filter(|entry| entry.form().is_string())
        .map(|entry| entry.to_bytes())
}

/// Returns the ranks that LIMIT selects among `len` elements.
fn selected_ranks(limit: Option<(i64, i64)>, len: usize) -> Range<usize> {
    let (offset, count) = limit.unwrap_or((0, -1));
    let start = len.min(offset.max(0) as usize);
    start..usize::try_from(count).map_or(len, |count| len.min(start.saturating_add(count)))
}

/// The elements that a SORT has read.
enum Elements {
    /// All of them, still to be sorted.
    All(Vec<Bytes>),
    /// Those that LIMIT selects in the key's own order.
    Selected(Vec<Bytes>),
}

/// Reads a key's elements. If they are not to be sorted, it reads only the selected part of a list or a sorted set.
fn read_elements(
    store: &mut Store<'_>,
    request: &Request<'_>,
    options: &Options<'_>,
) -> Result<Elements, CommandError> {
    let Some(entry) = store.read(request.key()).map(|at| store.entry(at)) else {
        return Ok(Elements::Selected(Vec::new()));
    };
    let kind = entry.form().kind().filter(|kind| matches!(*kind, Kind::LIST | Kind::SORTED_SET | Kind::SET));
    let kind = kind.ok_or(CommandError::WrongType)?;
    let fields = entry.fields(kind)?;
    let copy =
        |(name, value): Pair<'_>| Bytes::copy_from_slice(if kind == Kind::LIST { value } else { name });
    let limit = store.limits().base;
    if kind == Kind::SET || options.weights().is_some() {
        limit.ensure_whole(fields)?;
        return Ok(Elements::All(fields.iter().map(copy).collect()));
    }
    let len = fields.len();
    let Range { start, end } = selected_ranks(options.limit, len);
    let ranks = if options.backwards { len - end..len - start } else { start..end };
    let selected = fields.take_within(ranks, usize::MAX, options.backwards, limit)?;
    Ok(Elements::Selected(selected.into_iter().map(copy).collect()))
}

/// Sorts elements by their weights, which `look_up` finds, and returns those that LIMIT selects.
fn sort_and_select(
    mut elements: Vec<Bytes>,
    options: &Options<'_>,
    mut look_up: impl FnMut(&[u8], &Bytes) -> Result<Option<Bytes>, CommandError>,
) -> Result<Vec<Bytes>, CommandError> {
    if let Some(pattern) = options.weights() {
        let mut weighed = Vec::with_capacity(elements.len());
        for element in elements {
            let mut weight = look_up(pattern, &element)?;
            let text = weight.take_if(|_| !options.by_bytes).filter(|text| !text.is_empty());
            let number = text.map_or(Some(0.0), |text| parse_double(text.trim_ascii_start()));
            weighed.push((
                number.ok_or(CommandError::Other("ERR One or more scores can't be converted into double"))?
                    + 0.0,
                (weight, element),
            ));
        }
        weighed.sort_unstable_by(|one, other| one.0.total_cmp(&other.0).then_with(|| one.1.cmp(&other.1)));
        elements = weighed.into_iter().map(|(_, (_, element))| element).collect();
    } else {
        elements.sort_unstable();
    }
    if options.backwards {
        elements.reverse();
    }
    Ok(elements.drain(selected_ranks(options.limit, elements.len())).collect())
}

/// Returns how many elements a SORT reads at most.
pub(crate) fn visited_elements(request: &Request<'_>) -> usize {
    let Ok(options) = options(request.command.id, request.args) else { return 0 };
    if options.weights().is_some() { usize::MAX } else { selected_ranks(options.limit, usize::MAX).len() }
}

/// `SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA] [STORE destination]`
pub(crate) fn sort(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let options = options(request.command.id, request.args)?;
    let gets = if options.gets.is_empty() { &[&b"#"[..]] } else { &options.gets[..] };
    let elements = read_elements(store, request, &options)?;
    let (Elements::All(read) | Elements::Selected(read)) = &elements;
    store.effects.record_work(read.len() * gets.len());
    let (database, mut room) = (Database::split(request.args[1]).0, 2 * MAX_BULK_BYTES);
    let mut look_up = |pattern: &[u8], element: &Bytes| {
        let found = named(store, database, pattern, element);
        room = room
            .checked_sub(pattern.len() + found.as_ref().map_or(0, Bytes::len))
            .ok_or(CommandError::ReplyTooLong)?;
        Ok::<_, CommandError>(found)
    };
    let chosen = match elements {
        Elements::All(all) => sort_and_select(all, &options, &mut look_up)?,
        Elements::Selected(selected) => selected,
    };
    ensure(chosen.len() * gets.len() <= MAX_FIELDS, "ERR SORT may answer 2097152 elements at most")?;
    let pairs = chosen.iter().flat_map(|element| gets.iter().map(move |get| (get, element)));
    let found: Vec<Option<Bytes>> =
        pairs.map(|(get, element)| look_up(get, element)).collect::<Result<_, _>>()?;
    let Some(destination) = options.destination else {
        return Ok(Reply::Array(found.into_iter().map(|one| one.map_or(Reply::Null, Reply::Bulk)).collect()));
    };
    let fields = list::pack(found.iter().map(|one| one.as_deref().unwrap_or_default()), 0);
    store.set_result(store.key(destination), Kind::LIST, &fields, None).map(|()| length(found.len()).into())
}
