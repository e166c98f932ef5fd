//! Streams: entries by id, and the groups of consumers that read them. Here is what their commands share.

pub(crate) mod claim;
pub(crate) mod deletion;
pub(crate) mod entries;
mod estimate;
mod feed;
pub(crate) mod groups;
pub(crate) mod info;
mod layout;
mod rdb;
pub(crate) mod read;
pub(crate) mod release;

use std::ops::RangeInclusive;

use predis_resp::{CommandId, Group, Reply};

use super::ordinal::Short;
use super::replies::bulk;
use super::{Kind, Type};
use crate::collection::{Limit, Order};
use crate::commands::length;
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;
use layout::{ALL, Id, Stream};

pub(crate) use estimate::visited_entries;
pub(crate) use feed::translate_edit;
pub(crate) use rdb::{EarlierPieces, StreamWriter, payload_of};
pub(super) use rdb::{export, import};
pub(crate) use read::{pin_ids, retry_after_ms};

pub(super) const TYPE: Type = Type {
    name: "stream",
    encodings: ["stream", "stream"],
    order: Order::Name,
    group: Group::Stream,
    level: 6,
};

const STREAM: Kind = Kind::STREAM;

/// `XLEN key`
pub(crate) fn xlen(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(length(read(store, request)?.entries(ALL).len()).into())
}

fn read<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Stream<'s>, CommandError> {
    store.read_fields(request.key(), STREAM).map(Stream)
}

fn lookup<'s>(store: &'s mut Store<'_>, request: &Request<'_>) -> Result<Stream<'s>, CommandError> {
    store.lookup_fields(request.key(), STREAM).map(Stream)
}

fn existing(stream: Stream<'_>) -> Result<Stream<'_>, CommandError> {
    if stream.0.is_empty() { Err(CommandError::NoSuchKey) } else { Ok(stream) }
}

/// `milliseconds[-sequence]`, with the sequence number that counts where none is given.
fn parse_id(text: &[u8], sequence: u64) -> Result<Id, CommandError> {
    let mut parts =
        text.splitn(2, |byte| *byte == b'-').map(|part| std::str::from_utf8(part).ok()?.parse::<u64>().ok());
    let id = parts.next().flatten().zip(parts.next().unwrap_or(Some(sequence)));
    id.map(|(ms, sequence)| Id::from(ms) << 64 | Id::from(sequence))
        .ok_or(CommandError::Other("ERR Invalid stream ID specified as stream command argument"))
}

fn parse_ids(texts: &[&[u8]]) -> Result<std::collections::BTreeSet<Id>, CommandError> {
    texts.iter().map(|text| parse_id(text, 0)).collect()
}

/// The ids between two ends: `-`, `+`, an id, or `(` and one that is left out.
fn parse_range(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Id>, CommandError> {
    let parse = |text: &[u8], sequence, step, rule| match text {
        b"-" => Ok(0),
        b"+" => Ok(Id::MAX),
        [b'(', id @ ..] => parse_id(id, sequence)?.checked_add_signed(step).ok_or(CommandError::Other(rule)),
        id => parse_id(id, sequence),
    };
    Ok(parse(start, 0, 1, "ERR invalid start ID for the interval")?
        ..=parse(end, u64::MAX, -1, "ERR invalid end ID for the interval")?)
}

/// Returns an id as `milliseconds-sequence`.
fn id_text(id: Id) -> Short {
    // Two numbers of up to 20 digits and a hyphen, written from the end.
    let mut text = [b'-'; 41];
    let sequence_start = write_digits(id as u64, &mut text);
    let start = write_digits((id >> 64) as u64, &mut text[..sequence_start - 1]);
    Short::from(&text[start..])
}

/// Writes a number in decimal at the end of `out`, and returns the index of its first digit.
fn write_digits(mut number: u64, out: &mut [u8]) -> usize {
    let mut start = out.len();
    loop {
        start -= 1;
        out[start] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            return start;
        }
    }
}

fn say_id(id: Id) -> Reply {
    bulk(&id_text(id))
}

/// An entry, which may have been deleted.
fn say_entry(stream: Stream<'_>, id: Id, entry: Option<&[u8]>) -> Reply {
    let contents = entry.map(|entry| stream.contents(entry).into_iter().map(bulk).collect());
    Reply::Array(vec![say_id(id), contents.map_or(Reply::Null, Reply::Array)])
}

fn say_entries(
    stream: Stream<'_>,
    ids: RangeInclusive<Id>,
    count: usize,
    backwards: bool,
    limit: Limit,
) -> Result<Vec<Reply>, CommandError> {
    let taken = stream.0.take_within(stream.entries(ids), count, backwards, limit)?;
    Ok(taken.into_iter().map(|field| say_entry(stream, layout::id_of(field), Some(field.1))).collect())
}

/// A name as an error has it.
fn quoted(name: &[u8]) -> std::borrow::Cow<'_, str> {
    let name = predis_types::Database::split(name).1;
    String::from_utf8_lossy(&name[..name.len().min(1024)])
}

/// A group that must be there, in the words that the command has for it.
fn find_group(
    stream: Stream<'_>,
    request: &Request<'_>,
    key: &[u8],
    name: &[u8],
) -> Result<layout::Group, CommandError> {
    stream.group(name).ok_or_else(|| {
        let (key, name) = (quoted(key), quoted(name));
        CommandError::Worded(match request.command.id {
            CommandId::Xreadgroup => format!(
                "NOGROUP No such key '{key}' or consumer group '{name}' in XREADGROUP with GROUP option"
            ),
            CommandId::Xpending | CommandId::Xclaim | CommandId::Xautoclaim | CommandId::Xnack => {
                format!("NOGROUP No such key '{key}' or consumer group '{name}'")
            }
            _ => format!("NOGROUP No such consumer group '{name}' for key name '{key}'"),
        })
    })
}

fn bad_options(request: &Request<'_>) -> CommandError {
    let (name, container) = (quoted(request.args[1]), quoted(request.args[0]).to_uppercase());
    CommandError::Worded(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {container} HELP."
    ))
}

/// Every pending entry repeats these names.
fn ensure_short_names(group: &[u8], consumer: &[u8]) -> Result<(), CommandError> {
    crate::commands::ensure(
        group.len() + consumer.len() <= 1024,
        "ERR the names of a group and its consumer may have 1024 bytes together",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_every_length_are_written_in_decimal() {
        for (ms, sequence) in [(0, 0), (10, 9), (1_700_000_000_000, 100), (u64::MAX, u64::MAX)] {
            let id = Id::from(ms) << 64 | Id::from(sequence);
            assert_eq!(id_text(id)[..], *format!("{ms}-{sequence}").as_bytes());
        }
    }
}
