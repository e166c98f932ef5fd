//! XGROUP and XACK, and how far a group has read.

use predis_resp::{CommandId, Reply};

use super::layout::{ALL, Consumer, Edit, Group, Head, Id, Stream, id_of};
use super::{STREAM, bad_options, find_group, lookup, parse_id, parse_ids, parse_range};
use crate::collection::Limit;
use crate::commands::{ensure, integer, length, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

const NO_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the \
                      MKSTREAM option to create an empty stream automatically.";

/// What is known of how many entries a stream had up to an id. Entries deleted from its middle leave that open.
pub(super) struct Counts {
    pub(super) head: Head,
    pub(super) len: u64,
    /// 0 without entries.
    pub(super) first: Id,
}

impl Counts {
    pub(super) fn of(stream: Stream<'_>) -> Counts {
        let all = stream.entries(ALL);
        Counts {
            head: stream.head(),
            len: all.len() as u64,
            first: stream.0.range(all).next().map_or(0, id_of),
        }
    }

    fn up_to(&self, id: Id) -> Option<u64> {
        let Head { last, max_deleted, added } = self.head;
        let at_front = || {
            (max_deleted < self.first && id <= self.first)
                .then(|| added.saturating_sub(self.len) + u64::from(id == self.first))
        };
        (id == last).then_some(added).or_else(at_front)
    }

    /// What a group says that it has read, unless entries that it has not are gone.
    fn trusted(&self, group: Group) -> Option<u64> {
        group.read.filter(|_| self.first <= group.last && self.head.max_deleted < group.last)
    }

    /// The group when it has read the next entry, which has this id.
    pub(super) fn advance(&self, group: Group, id: Id) -> Group {
        Group {
            last: id,
            read: self.trusted(group).map(|read| read.saturating_add(1)).or_else(|| self.up_to(id)),
        }
    }

    /// How many entries a group has still to read.
    pub(super) fn lag(&self, group: Group) -> Option<u64> {
        let read = self.trusted(group).or_else(|| self.up_to(group.last));
        if self.len == 0 { Some(0) } else { read.map(|read| self.head.added.saturating_sub(read)) }
    }
}

/// Notes that a consumer was seen, and perhaps got something.
pub(super) fn see(
    stream: Stream<'_>,
    (group, name): (&[u8], &[u8]),
    now_ms: u64,
    is_active: bool,
    edit: &mut Edit,
) {
    let active_ms =
        if is_active { Some(now_ms) } else { stream.consumer(group, name).and_then(|known| known.active_ms) };
    edit.consumer(group, name, Some(Consumer { seen_ms: now_ms, active_ms }));
}

/// `XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD count]`, `XGROUP SETID key group id|$ [ENTRIESREAD count]`
pub(crate) fn set(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (name, creates) = (request.args[3], request.command.id == CommandId::XgroupCreate);
    let (mut options, mut makes_stream, mut read) = (&request.args[5..], false, -1);
    while let Ok(option) = next(&mut options) {
        match &*word(option) {
            b"MKSTREAM" if creates => makes_stream = true,
            b"ENTRIESREAD" if !options.is_empty() => read = integer(next(&mut options)?)?,
            _ => return Err(bad_options(request)),
        }
        ensure(read >= -1, "ERR value for ENTRIESREAD must be positive or -1")?;
    }
    let (stream, mut edit) = (lookup(store, request)?, Edit::default());
    ensure(makes_stream || !stream.0.is_empty(), NO_KEY)?;
    if !creates {
        find_group(stream, request, request.args[2], name)?;
    }
    let last = match request.args[4] {
        b"$" => stream.head().last,
        end @ (b"-" | b"+") if !creates => *parse_range(end, end)?.start(),
        id => parse_id(id, 0)?,
    };
    ensure(!creates || stream.group(name).is_none(), "BUSYGROUP Consumer Group name already exists")?;
    edit.head(stream.head());
    edit.group(
        name,
        Some(Group { last, read: u64::try_from(read).ok().map(|read| read.min(stream.head().added)) }),
    );
    store.edit_packed(request.key(), STREAM, &edit.0).map(|_| Reply::ok())
}

/// `XGROUP DESTROY key group`, `XGROUP DELCONSUMER key group consumer`
pub(crate) fn remove(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (group, consumer) = (request.args[3], request.args.get(4).copied());
    let limit = store.limits().change(STREAM);
    let (stream, mut edit) = (lookup(store, request)?, Edit::default());
    ensure(!stream.0.is_empty(), NO_KEY)?;
    if let Err(error) = find_group(stream, request, request.args[2], group) {
        return consumer.map_or(Ok(Reply::Integer(0)), |_| Err(error));
    }
    if consumer.is_some_and(|name| stream.consumer(group, name).is_none()) {
        return Ok(Reply::Integer(0));
    }
    let pending_count = stream.pending_count(group, consumer);
    // Each pending entry is two fields.
    Limit { fields: limit.fields / 2, ..limit }.ensure_count(pending_count)?;
    let said = consumer.map_or(1, |_| pending_count);
    stream.all_pending(group, consumer, ALL).for_each(|pending| edit.pending(group, Some(pending), None));
    if let Some(name) = consumer {
        edit.consumer(group, name, None);
    } else {
        stream.stored_consumers(group).for_each(|(name, _)| edit.consumer(group, name, None));
        edit.group(group, None);
    }
    store.commit_removal(request.key(), STREAM, &edit.0, 2 * pending_count)?;
    Ok(length(said).into())
}

/// `XGROUP CREATECONSUMER key group consumer`
pub(crate) fn create_consumer(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (group, name, now_ms) = (request.args[3], request.args[4], store.activity_ms());
    let (stream, mut edit) = (lookup(store, request)?, Edit::default());
    ensure(!stream.0.is_empty(), NO_KEY)?;
    find_group(stream, request, request.args[2], group)?;
    super::ensure_short_names(group, name)?;
    if stream.consumer(group, name).is_none() {
        see(stream, (group, name), now_ms, false, &mut edit);
    }
    store.edit_packed(request.key(), STREAM, &edit.0).map(Reply::Integer)
}

/// `XACK key group id [id ...]`
pub(crate) fn acknowledge(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (stream, group, mut edit) = (lookup(store, request)?, request.args[2], Edit::default());
    let ids = parse_ids(if stream.group(group).is_some() { &request.args[3..] } else { &[] })?;
    let done: Vec<_> = ids.into_iter().filter_map(|id| stream.pending(group, id)).collect();
    done.iter().for_each(|pending| edit.pending(group, Some(*pending), None));
    let count = length(done.len());
    store.commit_edit(request.key(), STREAM, &edit.0);
    Ok(count.into())
}
