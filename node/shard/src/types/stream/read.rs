//! XREAD and XREADGROUP, as far as there is something to read now.

use std::ops::RangeInclusive;

use bytes::Bytes;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::TenantId;

use super::groups::{Counts, see};
use super::layout::{ALL, Edit, Id, Pending, Stream, id_of};
use super::{STREAM, find_group, id_text, parse_id, say_entries, say_entry};
use crate::collection::Limit;
use crate::commands::{ensure, integer, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::shard::Shard;
use crate::store::Store;
use crate::types::replies::key_name;

/// That a consumer found nothing is noted so often at most: it is a change, and every change has those ask again that wait.
const SEEN_MS: u64 = 50;

/// A blocked XREADGROUP with CLAIM scans the pending entries at most this often, unless the stream changes.
const MIN_RETRY_MS: u64 = 20;

struct Options<'a> {
    /// The group and its consumer.
    reader: Option<(&'a [u8], &'a [u8])>,
    count: usize,
    is_acknowledged: bool,
    /// How long a pending entry must have been idle to be claimed, from CLAIM.
    min_idle_ms: Option<u64>,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
}

fn options<'a>(request: &Request<'a>) -> Result<Options<'a>, CommandError> {
    let (args, has_group) = (&mut &request.args[1..], request.command.id == CommandId::Xreadgroup);
    let (mut reader, mut count, mut is_acknowledged) = (None, 0, false);
    let mut min_idle_ms = None;
    loop {
        match &*word(next(args)?) {
            b"BLOCK" => next(args).and_then(|_| {
                request.command.timeout_of(request.args).map(drop).map_err(CommandError::Other)
            })?,
            b"COUNT" => count = integer(next(args)?)?,
            option @ (b"GROUP" | b"NOACK" | b"CLAIM") if !has_group => {
                let option = option.escape_ascii();
                return Err(CommandError::Worded(format!(
                    "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
                )));
            }
            b"GROUP" => reader = Some((next(args)?, next(args)?)),
            b"NOACK" => is_acknowledged = true,
            b"CLAIM" => {
                let ms = parse_integer(next(args)?)
                    .ok_or(CommandError::Other("ERR min-idle-time is not an integer or out of range"))?;
                ensure(ms >= 0, "ERR min-idle-time must be a positive integer")?;
                min_idle_ms = Some(ms.unsigned_abs());
            }
            b"STREAMS" if !args.is_empty() => break,
            _ => return Err(CommandError::Syntax),
        }
    }
    if args.len() % 2 == 1 {
        let (name, sign) = (request.command.name, if has_group { '>' } else { '$' });
        return Err(CommandError::Worded(format!(
            "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{sign}' must be specified."
        )));
    }
    ensure(reader.is_some() == has_group, "ERR Missing GROUP option for XREADGROUP")?;
    reader.map_or(Ok(()), |(group, consumer)| super::ensure_short_names(group, consumer))?;
    let (keys, ids) = args.split_at(args.len() / 2);
    // No other keys may be read than the request was routed by.
    ensure(request.keys().eq(keys.iter().copied()), "ERR syntax error")?;
    Ok(Options {
        reader,
        count: if count > 0 { count as usize } else { usize::MAX },
        is_acknowledged,
        min_idle_ms,
        keys,
        ids,
    })
}

fn behind(id: Id) -> RangeInclusive<Id> {
    id.checked_add(1).map_or(RangeInclusive::new(1, 0), |first| first..=Id::MAX)
}

/// The id behind which is read; `None`: the group's.
fn start(stream: Stream<'_>, id: &[u8], has_group: bool) -> Result<Option<Id>, CommandError> {
    match (id, has_group) {
        (b">", true) => Ok(None),
        (b">", false) => Err(CommandError::Other(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
        )),
        (b"$", false) => Ok(Some(stream.head().last)),
        (b"+", false) => {
            Ok(Some(stream.0.take(stream.entries(ALL), 1, true).pop().map_or(0, id_of).saturating_sub(1)))
        }
        ([sign @ (b'$' | b'+')], true) => Err(CommandError::Worded(format!(
            "ERR The {0} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
             specifying a proper ID, or use the > ID to get new messages. The {0} ID would just return an empty result set.",
            char::from(*sign)
        ))),
        _ => parse_id(id, 0).map(Some),
    }
}

/// Puts ids in place of `$` and `+` among the arguments of an XREAD that is about to wait: they mean this moment.
pub(crate) fn pin_ids(store: &mut Store<'_>, request: &Request<'_>, args: &mut [Bytes]) {
    let Ok(Options { keys, .. }) = options(request) else { return };
    for (key, id) in keys.iter().rev().zip(args.iter_mut().rev()) {
        if let Ok(Some(start)) =
            store.lookup_fields(store.key(key), STREAM).and_then(|fields| start(Stream(fields), id, false))
        {
            *id = id_text(start).into_vec().into();
        }
    }
}

/// How many entries the request would read from its stream number `position`.
pub(super) fn readable(stream: Stream<'_>, request: &Request<'_>, position: usize) -> Option<usize> {
    let Options { reader, count, ids, min_idle_ms, .. } = options(request).ok()?;
    let available = match (start(stream, ids.get(position)?, reader.is_some()).ok()?, reader) {
        (Some(_), Some((group, consumer))) => stream.pending_count(group, Some(consumer)),
        (Some(start), None) => stream.entries(behind(start)).len(),
        (None, _) => stream.entries(behind(stream.group(reader?.0)?.last)).len(),
    };
    let scanned = min_idle_ms.and(reader).map_or(0, |(group, _)| stream.pending_count(group, None));
    Some(available.min(count) + scanned)
}

/// Returns after how many milliseconds an XREADGROUP with CLAIM that found nothing should be executed again, because an entry may
/// have become idle. Returns `None` for any other request.
pub(crate) fn retry_after_ms(store: &mut Store<'_>, request: &Request<'_>) -> Option<u64> {
    let Options { reader, min_idle_ms, keys, .. } = options(request).ok()?;
    // Without a minimum, only a change of the stream can give it something to claim.
    let ((group, _), min_idle_ms @ 1..) = reader.zip(min_idle_ms)? else { return None };
    let now_ms = store.activity_ms();
    // An entry that is delivered from now on cannot be idle any sooner.
    let mut wait_ms = min_idle_ms;
    for key in keys {
        let stream = Stream(store.lookup_fields(store.key(key), STREAM).ok()?);
        let waits = claimable(stream, group)
            .map(|old| old.delivered_ms.saturating_add(min_idle_ms).saturating_sub(now_ms));
        wait_ms = waits.fold(wait_ms, u64::min);
    }
    Some(wait_ms.max(MIN_RETRY_MS))
}

/// Returns the pending entries of a group that have not been deleted.
fn claimable<'a>(stream: Stream<'a>, group: &[u8]) -> impl Iterator<Item = Pending<'a>> {
    stream.all_pending(group, None, ALL).filter(move |pending| stream.entry(pending.id).is_some())
}

/// Returns an entry as XREADGROUP replies it with CLAIM.
fn claimed_entry(stream: Stream<'_>, id: Id, idle_ms: u64, deliveries: u64) -> Reply {
    let mut reply = say_entry(stream, id, stream.entry(id));
    if let Reply::Array(items) = &mut reply {
        items.extend([idle_ms, deliveries].map(|number| Reply::Integer(number as i64)));
    }
    reply
}

/// Transfers to the consumer the pending entries that have been idle for longest. Returns their replies.
fn claim_idle(
    stream: Stream<'_>,
    options: &Options<'_>,
    now_ms: u64,
    limit: Limit,
    edit: &mut Edit,
) -> Vec<Reply> {
    let Some(((group, consumer), min_idle_ms)) = options.reader.zip(options.min_idle_ms) else {
        return Vec::new();
    };
    let mut idle: Vec<Pending<'_>> = stream
        .all_pending(group, None, ALL)
        .filter(|old| old.is_idle(now_ms, min_idle_ms) && stream.entry(old.id).is_some())
        .collect();
    idle.sort_by_key(|old| old.delivered_ms);
    let mut replies = Vec::new();
    let mut size_bytes = 0;
    for old in idle.into_iter().take(options.count.min(limit.fields)) {
        if size_bytes > limit.bytes {
            break;
        }
        size_bytes += stream.entry(old.id).map_or(0, <[u8]>::len) as u64;
        let new = Pending { id: old.id, delivered_ms: now_ms, deliveries: old.next_delivery(), consumer };
        edit.pending(group, Some(old), Some(new));
        replies.push(claimed_entry(stream, old.id, now_ms.saturating_sub(old.delivered_ms), old.deliveries));
    }
    replies
}

/// Returns how many of the entries after `last` one request reads. What exceeds `limit` is left for the next request.
fn batch_len(stream: Stream<'_>, last: Id, count: usize, limit: Limit) -> usize {
    if limit.holds(stream.0) {
        return count;
    }
    let ranks = stream.entries(behind(last));
    limit.fitting(stream.0, ranks.start..ranks.start + count.min(ranks.len()))
}

/// Gives a consumer new entries, or again those behind an id that are pending for it.
fn deliver(
    stream: Stream<'_>,
    options: &Options<'_>,
    start: Option<Id>,
    now_ms: u64,
    limit: Limit,
    edit: &mut Edit,
) -> Option<Vec<Reply>> {
    let ((name, consumer), mut said) = (options.reader?, Vec::new());
    if let Some(start) = start {
        let mut size_bytes = 0;
        for old in stream
            .all_pending(name, Some(consumer), behind(start))
            .filter(|old| !old.is_released())
            .take(options.count.min(limit.fields))
        {
            if size_bytes > limit.bytes {
                break;
            }
            let entry = stream.entry(old.id);
            size_bytes += entry.map_or(0, <[u8]>::len) as u64;
            edit.pending(
                name,
                None,
                entry.map(|_| Pending { delivered_ms: now_ms, deliveries: old.next_delivery(), ..old }),
            );
            said.push(say_entry(stream, old.id, entry));
        }
        see(stream, (name, consumer), now_ms, false, edit);
        return Some(said);
    }
    let (mut group, counts) = (stream.group(name)?, Counts::of(stream));
    said = claim_idle(stream, options, now_ms, limit, edit);
    let has_claimed = !said.is_empty();
    let count = batch_len(stream, group.last, options.count - said.len(), limit);
    for field in stream.0.range(stream.entries(behind(group.last))).take(count) {
        let id = id_of(field);
        group = counts.advance(group, id);
        if !options.is_acknowledged {
            edit.pending(
                name,
                stream.pending(name, id),
                Some(Pending { id, delivered_ms: now_ms, deliveries: 1, consumer }),
            );
        }
        said.push(match options.min_idle_ms {
            Some(_) => claimed_entry(stream, id, 0, 0),
            None => say_entry(stream, id, Some(field.1)),
        });
    }
    if !said.is_empty()
        || stream.consumer(name, consumer).is_none_or(|known| known.seen_ms.abs_diff(now_ms) >= SEEN_MS)
    {
        edit.group(name, Some(group));
        see(
            stream,
            (name, consumer),
            now_ms,
            has_claimed || !said.is_empty() && !options.is_acknowledged,
            edit,
        );
    }
    Some(said).filter(|said| !said.is_empty())
}

/// `[GROUP group consumer] [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]`
pub(crate) fn run(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (options, now_ms) = (options(request)?, store.activity_ms());
    let mut starts = Vec::with_capacity(options.keys.len());
    for (key, id) in options.keys.iter().zip(options.ids) {
        let stream = Stream(store.read_fields(store.key(key), STREAM)?);
        let group = options.reader.map(|(group, _)| find_group(stream, request, key, group)).transpose()?;
        starts.push(start(stream, id, group.is_some())?);
    }
    let limit = store.limits().base;
    let (mut said, mut count) = (Vec::new(), 0);
    for (key, start) in options.keys.iter().zip(starts) {
        let (key, mut edit) = (store.key(key), Edit::default());
        let stream = Stream(store.lookup_fields(key, STREAM)?);
        let entries = match start.filter(|_| options.reader.is_none()) {
            Some(start) => {
                let count = batch_len(stream, start, options.count, limit);
                Some(say_entries(stream, behind(start), count, false, limit)?).filter(|said| !said.is_empty())
            }
            None => deliver(stream, &options, start, now_ms, limit, &mut edit),
        };
        store.edit_packed(key, STREAM, &edit.0)?;
        count += entries.as_ref().map_or(0, Vec::len);
        said.extend(entries.map(|entries| (key_name(key.bytes), Reply::Array(entries))));
        // One stream may be named many times; what is left is read by the next request.
        if count > limit.fields {
            break;
        }
    }
    store.effects.record_work(count);
    Ok(if said.is_empty() { Reply::Null } else { Reply::Map(said) })
}

impl Shard {
    /// The keys of a request that have not the consumer which it reads or claims for.
    pub fn lacking_consumer<'a>(&self, tenant: TenantId, request: &Request<'a>) -> Vec<&'a [u8]> {
        let reader = match request.command.id {
            CommandId::Xreadgroup => options(request).ok().and_then(|options| options.reader),
            CommandId::Xclaim | CommandId::Xautoclaim => Some((request.args[2], request.args[3])),
            _ => None,
        };
        let Some(((group, consumer), keyspace)) = reader.zip(self.tenants.get(tenant)) else {
            return Vec::new();
        };
        let find = |key| {
            Stream(keyspace.seek(keyspace.hash(key), key)?.1.fields(STREAM).ok()?).consumer(group, consumer)
        };
        request.keys().filter(|key| find(key).is_none()).collect()
    }
}
