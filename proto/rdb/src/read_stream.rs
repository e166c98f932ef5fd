//! Reads streams: nodes of entries, counters, groups. A node is an id and a listpack:
//!
//! ```text
//! head:  live | deleted | n | n names | 0
//! entry: flags | ms and sequence, from the node's | n values, or m and m pairs | how many items that were
//! ```

use crate::{
    error::{Error, ensure},
    foreign,
    format::{flag, kind},
    input::Input,
    object::{Consumer, Extent, Group, Id, Pending, Stream},
    packed::{Items, Packing},
};
use std::{collections::BTreeMap, io::Read};

/// Reads a stream of the type `code`.
pub(crate) fn stream<R: Read>(input: &mut Input<R>, code: u8) -> Result<Stream, Error> {
    let mut stream = Stream::default();
    for _ in 0..input.number()? {
        node(input, &mut stream)?;
    }
    let (count, first_id) = (stream.entries.len() as u64, stream.first_id());
    tail(input, code, &mut stream, count, first_id)?;
    Ok(stream)
}

/// Reads the counters and groups that follow the nodes. The nodes had `count` entries, beginning with `first_id`.
pub(crate) fn tail<R: Read>(
    input: &mut Input<R>,
    code: u8,
    stream: &mut Stream,
    count: u64,
    first_id: u128,
) -> Result<(), Error> {
    let length = input.number()?;
    ensure(length == count, "length of a stream", length, "must match the number of entries")?;
    stream.last_id = id(input)?;
    stream.entries_added = length;
    if code >= kind::STREAM_COUNTERS {
        // The first id, which the entries tell too.
        id(input)?;
        stream.max_deleted_id = id(input)?;
        stream.entries_added = input.number()?;
    }
    let extent = Extent { count, first_id, last_id: stream.last_id };
    stream.groups = input.many(|input| group(input, code, extent))?;
    if code >= kind::STREAM_PRODUCERS {
        foreign::producers(input)?;
    }
    Ok(())
}

fn join(ms: u64, sequence: u64) -> u128 {
    (u128::from(ms) << 64) | u128::from(sequence)
}

fn id<R: Read>(input: &mut Input<R>) -> Result<u128, Error> {
    Ok(join(input.number()?, input.number()?))
}

/// Reads a node and adds its entries to `stream`.
pub(crate) fn node<R: Read>(input: &mut Input<R>, stream: &mut Stream) -> Result<(), Error> {
    let base = <[u8; 16]>::try_from(input.blob()?).map(u128::from_be_bytes);
    let base = base.map_err(|id| Error::invalid("size of an id", id.len(), "must be 16"))?;
    let blob = input.blob()?;
    let mut items = Items::open(Packing::Listpack, &blob)?;
    let announced = [items.unsigned()?, items.unsigned()?];
    let shared = items.unsigned()?;
    let at_names = items.clone();
    (0..shared).try_for_each(|_| items.item().map(drop))?;
    let end = items.integer()?;
    ensure(end == 0, "terminator of a stream node's header", end, "must be 0")?;
    let mut found = [0_u64; 2];
    while items.has_more()? {
        let began = items.taken;
        let flags = items.integer()?;
        let (deleted, same) = (flags & flag::DELETED != 0, flags & flag::SAME_NAMES != 0);
        let ms = ((base >> 64) as u64).wrapping_add_signed(items.integer()?);
        let id = join(ms, (base as u64).wrapping_add_signed(items.integer()?));
        let pairs = if same { shared } else { items.unsigned()? };
        ensure(pairs > 0, "entry", Id(id), "must have a field")?;
        let (mut names, mut fields) = (at_names.clone(), Vec::new());
        for _ in 0..pairs {
            let name = if same { names.item()? } else { items.item()? };
            let value = items.item()?;
            if !deleted {
                input.charge(1)?;
                fields.extend([input.keep(name)?, input.keep(value)?]);
            }
        }
        let taken = (items.taken - began) as u64;
        ensure(items.unsigned()? == taken, "entry", Id(id), "must end with the count of its items")?;
        found[usize::from(deleted)] += 1;
        if !deleted {
            stream.entries.push((id, fields));
        }
    }
    ensure(found == announced, "node", Id(base), "must have as many entries as its header declares")
}

fn group<R: Read>(input: &mut Input<R>, code: u8, extent: Extent) -> Result<Group, Error> {
    let (name, last_id) = (input.string()?, id(input)?);
    let entries_read = match code {
        kind::STREAM => extent.presumed_read(last_id),
        _ => Some(input.number()?).filter(|read| i64::try_from(*read).is_ok()),
    };
    let mut unowned = BTreeMap::new();
    input.many(|input| {
        let id = u128::from_be_bytes(input.array()?);
        let pending = Pending { id, delivered_ms: input.time()?.unwrap_or(0), deliveries: input.number()? };
        ensure(unowned.insert(id, pending).is_none(), "pending entry", Id(id), "must be unique")
    })?;
    let mut consumers = input.many(|input| {
        let (name, seen_ms) = (input.string()?, input.time()?.unwrap_or(0));
        let active_ms = if code >= kind::STREAM_ACTIVE { input.time()? } else { Some(seen_ms) };
        Ok(Consumer { name, seen_ms, active_ms, pending: claim(input, &mut unowned)? })
    })?;
    let released = if code >= kind::STREAM_RELEASED { claim(input, &mut unowned)? } else { Vec::new() };
    if !released.is_empty() {
        match consumers.iter().position(|consumer| consumer.name.is_empty()) {
            Some(nameless) => consumers[nameless].pending.extend(released),
            None => consumers.insert(0, Consumer { pending: released, ..Consumer::default() }),
        }
    }
    if let Some(id) = unowned.keys().next() {
        return Err(Error::invalid("pending entry", Id(*id), "must have a consumer"));
    }
    for consumer in &mut consumers {
        consumer.pending.sort_unstable_by_key(|pending| pending.id);
    }
    Ok(Group { name, last_id, entries_read, consumers })
}

/// Reads ids, and takes them out of those that have no consumer yet.
fn claim<R: Read>(
    input: &mut Input<R>,
    unowned: &mut BTreeMap<u128, Pending>,
) -> Result<Vec<Pending>, Error> {
    let mut claimed = Vec::new();
    for _ in 0..input.number()? {
        let id = u128::from_be_bytes(input.array()?);
        let refusal = || {
            Error::invalid(
                "pending entry",
                Id(id),
                "must be in its group's pending list and belong to exactly one consumer",
            )
        };
        claimed.push(unowned.remove(&id).ok_or_else(refusal)?);
    }
    Ok(claimed)
}
