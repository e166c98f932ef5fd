//! A stream as [`predis_rdb`] has it, both ways.

use predis_rdb as rdb;

use super::layout::{ALL, Consumer, Edit, Group, Head, Pending, Stream, id_of};
use crate::collection::Fields;
use crate::error::CommandError;
use crate::types::ordinal::Short;

pub(in crate::types) fn export(fields: Fields<'_>) -> rdb::Stream {
    let stream = Stream(fields);
    let entries = fields
        .range(stream.entries(ALL))
        .map(|field| (id_of(field), stream.contents(field.1).into_iter().map(Vec::from).collect()));
    let groups = stream.groups().map(|(group, Group { last, read })| {
        let consumers = stream.consumers(group).map(|(name, Consumer { seen_ms, active_ms })| {
            let pending = stream.all_pending(group, Some(name), ALL);
            let pending = pending.map(|Pending { id, delivered_ms, deliveries, .. }| rdb::Pending {
                id,
                delivered_ms,
                deliveries,
            });
            rdb::Consumer { name: name.to_vec(), seen_ms, active_ms, pending: pending.collect() }
        });
        rdb::Group { name: group.to_vec(), last_id: last, entries_read: read, consumers: consumers.collect() }
    });
    let Head { last, max_deleted, added } = stream.head();
    rdb::Stream {
        entries: entries.collect(),
        last_id: last,
        max_deleted_id: max_deleted,
        entries_added: added,
        groups: groups.collect(),
    }
}

/// Its packed fields. If it is a piece of a larger stream, `earlier` holds the pieces before it.
pub(in crate::types) fn import(stream: &rdb::Stream, earlier: Fields<'_>) -> Result<Vec<u8>, CommandError> {
    let mut edit = Edit::default();
    let mut usual = Stream(earlier).usual_names().map(Short::from_slice);
    // A piece that arrives a second time must not take the stream's last id back.
    if stream.last_id >= Stream(earlier).head().last {
        edit.head(Head {
            last: stream.last_id,
            max_deleted: stream.max_deleted_id,
            added: stream.entries_added,
        });
    }
    for (id, contents) in &stream.entries {
        let contents: Vec<&[u8]> = contents.iter().map(Vec::as_slice).collect();
        usual = edit.entry(usual.as_deref(), *id, &contents).or(usual);
    }
    for group in &stream.groups {
        edit.group(&group.name, Some(Group { last: group.last_id, read: group.entries_read }));
        for &rdb::Consumer { ref name, seen_ms, active_ms, ref pending } in &group.consumers {
            super::ensure_short_names(&group.name, name)?;
            edit.consumer(&group.name, name, Some(Consumer { seen_ms, active_ms }));
            for &rdb::Pending { id, delivered_ms, deliveries } in pending {
                edit.pending(
                    &group.name,
                    None,
                    Some(Pending { id, delivered_ms, deliveries, consumer: name }),
                );
            }
        }
    }
    Ok(edit.0)
}
