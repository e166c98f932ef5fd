//! Translates an edit of a stream into the commands that Redis itself sends to its replicas.
//!
//! As in Redis's replication, the times at which consumers were last seen are not carried over.

use std::collections::{BTreeMap, BTreeSet};

use predis_types::packed::Unpack;

use super::layout::{ALL, Change, Head, Id, Stream, contents_of};
use crate::collection::Fields;
use crate::export::feed::{Commands, Untranslatable, number};

/// The group with which a stream without entries is created.
const TEMPORARY_GROUP: &[u8] = b"predis-temporary";

fn text(id: Id) -> Vec<u8> {
    format!("{}-{}", id >> 64, id as u64).into_bytes()
}

/// Adds the commands for an edit that is about to be applied to the stream `old`, which may not exist yet.
pub(crate) fn translate_edit(
    out: &mut Commands,
    key: &[u8],
    old: Fields<'_>,
    edit: &[u8],
) -> Result<(), Untranslatable> {
    // If a field is named twice, the later one counts. In the order of their names, groups precede what belongs to them.
    let fields: BTreeMap<_, _> = Unpack(edit).collect();
    let changes: Vec<Change<'_>> = fields.into_iter().filter_map(Change::of).collect();
    let added = translate_entries(out, key, Stream(old), &changes)?;
    translate_groups(out, key, Stream(old), &changes, &added)
}

/// Adds the commands for the entries and the counters. Returns the ids of the new entries, in ascending order.
fn translate_entries(
    out: &mut Commands,
    key: &[u8],
    old: Stream<'_>,
    changes: &[Change<'_>],
) -> Result<Vec<Id>, Untranslatable> {
    // These are the counters that Redis has after the commands so far.
    let mut head = old.head();
    let mut new_head = head;
    let mut usual_names = old.usual_names();
    let mut added = Vec::new();
    let mut removed = Vec::new();
    for change in changes {
        match *change {
            Change::Head(counters) => new_head = counters,
            Change::UsualNames(names) => usual_names = Some(names),
            // Only a restore in pieces adds an entry before the last id.
            Change::Entry(id, Some(_)) if id <= head.last => return Err(Untranslatable),
            Change::Entry(id, Some(entry)) => {
                out.add_with(&[b"XADD", key, &text(id)], &contents_of(usual_names, entry));
                head = Head { last: id, added: head.added.wrapping_add(1), ..head };
                added.push(id);
            }
            Change::Entry(id, None) if old.entry(id).is_some() => removed.push(id),
            _ => {}
        }
    }
    if old.0.is_empty() && added.is_empty() {
        out.add(&[b"XGROUP", b"CREATE", key, TEMPORARY_GROUP, b"0", b"MKSTREAM"]);
        out.add(&[b"XGROUP", b"DESTROY", key, TEMPORARY_GROUP]);
    }
    if let Some(&highest) = removed.last() {
        // XDEL records the highest id that it deletes, and trimming does not.
        if old.entries(0..=highest).len() == removed.len() && new_head.max_deleted == head.max_deleted {
            let remaining = old.entries(ALL).len() + added.len() - removed.len();
            out.add(&[b"XTRIM", key, b"MAXLEN", number(remaining).as_bytes()]);
        } else {
            out.add_chunked(&[b"XDEL", key], &removed.iter().map(|id| text(*id)).collect::<Vec<_>>());
            head.max_deleted = head.max_deleted.max(highest);
        }
    }
    if head != new_head {
        let Head { last, max_deleted, added } = new_head;
        let added = number(added);
        out.add(&[
            b"XSETID",
            key,
            &text(last),
            b"ENTRIESADDED",
            added.as_bytes(),
            b"MAXDELETEDID",
            &text(max_deleted),
        ]);
    }
    Ok(added)
}

fn translate_groups(
    out: &mut Commands,
    key: &[u8],
    old: Stream<'_>,
    changes: &[Change<'_>],
    added: &[Id],
) -> Result<(), Untranslatable> {
    let mut destroyed = BTreeSet::new();
    for change in changes {
        match *change {
            Change::Group(name, None) => {
                destroyed.insert(name);
                out.add(&[b"XGROUP", b"DESTROY", key, name]);
            }
            Change::Group(name, Some(group)) => {
                let verb: &[u8] = if old.group(name).is_some() { b"SETID" } else { b"CREATE" };
                let read = group.read.map_or(number(-1), number);
                out.add(&[b"XGROUP", verb, key, name, &text(group.last), b"ENTRIESREAD", read.as_bytes()]);
            }
            Change::Consumer { group, .. } | Change::Pending { group, .. } if destroyed.contains(group) => {}
            Change::Consumer { group, name, exists } if exists != old.consumer(group, name).is_some() => {
                let verb: &[u8] = if exists { b"CREATECONSUMER" } else { b"DELCONSUMER" };
                out.add(&[b"XGROUP", verb, key, group, name]);
            }
            Change::Pending { group, id, pending: None } => out.add(&[b"XACK", key, group, &text(id)]),
            Change::Pending { group, id, pending: Some(pending) } => {
                // XCLAIM would drop a pending entry whose message has been deleted.
                if old.entry(id).is_none() && added.binary_search(&id).is_err() {
                    old.pending(group, id)
                        .filter(|old| old.consumer == pending.consumer)
                        .ok_or(Untranslatable)?;
                    continue;
                }
                let time = number(pending.delivered_ms);
                let deliveries = number(pending.deliveries);
                out.add_with(
                    &[b"XCLAIM", key, group, pending.consumer, b"0", &text(id)],
                    &[b"TIME", time.as_bytes(), b"RETRYCOUNT", deliveries.as_bytes(), b"FORCE", b"JUSTID"],
                );
            }
            _ => {}
        }
    }
    Ok(())
}
