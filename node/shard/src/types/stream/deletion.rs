//! XDEL, XDELEX and XACKDEL, and what deleting an entry means for the groups that refer to it.

use std::collections::BTreeSet;

use predis_resp::Reply;

use super::layout::{Edit, Head, Id, Stream};
use super::{STREAM, existing, lookup, parse_id, parse_ids};
use crate::commands::{at_least, length, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

/// The replies of XDELEX and XACKDEL for one id.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_REFERENCED: i64 = 2;

/// What happens to an entry that is to be deleted while groups refer to it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum References {
    /// It is deleted and stays pending, from KEEPREF.
    #[default]
    Keep,
    /// It is deleted and no longer pending in any group, from DELREF.
    Delete,
    /// It stays until every group has read and acknowledged it, from ACKED.
    Respect,
}

impl References {
    /// Returns the choice that an option in uppercase names.
    pub(super) fn named(option: &[u8]) -> Option<References> {
        match option {
            b"KEEPREF" => Some(References::Keep),
            b"DELREF" => Some(References::Delete),
            b"ACKED" => Some(References::Respect),
            _ => None,
        }
    }
}

/// The groups of a stream, for finding those that refer to an entry.
pub(super) struct Readers<'a> {
    stream: Stream<'a>,
    names: Vec<&'a [u8]>,
    /// The highest id that every group has read.
    pub(super) read_by_all: Id,
}

impl<'a> Readers<'a> {
    pub(super) fn of(stream: Stream<'a>) -> Readers<'a> {
        Readers {
            stream,
            names: stream.groups().map(|(name, _)| name).collect(),
            read_by_all: stream.groups().map(|(_, group)| group.last).min().unwrap_or(Id::MAX),
        }
    }

    /// Returns true if a group has not read the entry yet, or if it is pending in a group other than `acknowledging`.
    pub(super) fn refer_to(&self, id: Id, acknowledging: Option<&[u8]>) -> bool {
        let is_pending =
            |name: &&[u8]| Some(*name) != acknowledging && self.stream.pending(name, id).is_some();
        id > self.read_by_all || self.names.iter().any(is_pending)
    }

    /// Removes an entry from the pending entries of all groups.
    pub(super) fn forget(&self, id: Id, edit: &mut Edit) {
        self.names.iter().for_each(|name| edit.pending(name, self.stream.pending(name, id), None));
    }
}

/// Returns the edit that deletes existing entries.
fn delete_entries(stream: Stream<'_>, ids: &BTreeSet<Id>) -> Edit {
    let mut edit = Edit::default();
    if let Some(highest) = ids.last() {
        let head = stream.head();
        edit.head(Head { max_deleted: head.max_deleted.max(*highest), ..head });
        ids.iter().for_each(|id| edit.remove_entry(*id));
    }
    edit
}

/// `XDEL key id [id ...]`
pub(crate) fn xdel(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let Ok(stream) = existing(lookup(store, request)?) else { return Ok(Reply::Integer(0)) };
    let mut ids = parse_ids(&request.args[2..])?;
    ids.retain(|id| stream.entry(*id).is_some());
    let edit = delete_entries(stream, &ids);
    store.commit_edit(request.key(), STREAM, &edit.0);
    Ok(length(ids.len()).into())
}

/// `XDELEX key [KEEPREF|DELREF|ACKED] IDS count id [id ...]`
pub(crate) fn xdelex(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    delete(store, request, None, &request.args[2..])
}

/// `XACKDEL key group [KEEPREF|DELREF|ACKED] IDS count id [id ...]`
pub(crate) fn xackdel(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    delete(store, request, Some(request.args[2]), &request.args[3..])
}

fn parse_options<'a>(mut args: &'a [&'a [u8]]) -> Result<(References, &'a [&'a [u8]]), CommandError> {
    let mut references = None;
    let mut ids = None;
    while let Ok(option) = next(&mut args) {
        let option = &*word(option);
        if option == b"IDS" {
            let count = at_least(1, next(&mut args)?, "ERR Number of IDs must be a positive integer")?;
            let too_few =
                CommandError::Other("ERR The `numids` parameter must match the number of arguments");
            ids = Some(args.split_off(..count).ok_or(too_few)?);
        } else {
            references =
                Some(References::named(option).filter(|_| references.is_none()).ok_or(CommandError::Syntax)?);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or(CommandError::Other("ERR IDS option is required"))?))
}

/// Executes XDELEX, or with a `group` XACKDEL, which concerns only the entries that are pending in that group.
fn delete(
    store: &mut Store<'_>,
    request: &Request<'_>,
    group: Option<&[u8]>,
    args: &[&[u8]],
) -> Result<Reply, CommandError> {
    let stream = lookup(store, request)?;
    let (references, ids) = parse_options(args)?;
    if stream.0.is_empty() || group.is_some_and(|name| stream.group(name).is_none()) {
        return Ok(Reply::Array(vec![NOT_FOUND.into(); ids.len()]));
    }
    let readers = Readers::of(stream);
    let mut deleted = BTreeSet::new();
    let mut acknowledged = BTreeSet::new();
    let mut pending_edit = Edit::default();
    let mut replies = Vec::with_capacity(ids.len());
    for id in ids {
        let id = parse_id(id, 0)?;
        if let Some(group) = group {
            let Some(pending) = stream.pending(group, id).filter(|_| acknowledged.insert(id)) else {
                replies.push(NOT_FOUND.into());
                continue;
            };
            pending_edit.pending(group, Some(pending), None);
        }
        if references == References::Respect && readers.refer_to(id, group) {
            replies.push(STILL_REFERENCED.into());
            continue;
        }
        if references == References::Delete {
            readers.forget(id, &mut pending_edit);
        }
        let is_deleted = stream.entry(id).is_some() && deleted.insert(id);
        replies.push(if is_deleted || group.is_some() { DELETED } else { NOT_FOUND }.into());
    }
    let mut edit = delete_entries(stream, &deleted);
    edit.0.extend(pending_edit.0);
    store.commit_removal(request.key(), STREAM, &edit.0, deleted.len())?;
    Ok(Reply::Array(replies))
}
