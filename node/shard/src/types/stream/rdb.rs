//! A stream as [`predis_rdb`] has it, both ways.

use predis_rdb as rdb;

use super::layout::{ALL, Consumer, Edit, Group, Head, Id, Pending, Stream, contents_of, id_of};
use crate::collection::{self, Edited, Fields, Leaf, Order, Pair};
use crate::error::CommandError;
use crate::hashing::KeyHasher;
use crate::types::ordinal::Short;

/// A node ends early at this size, because the size of a listpack has only 32 bits.
const MAX_NODE_BYTES: usize = 256 << 20;

pub(in crate::types) fn export(fields: Fields<'_>) -> rdb::Stream {
    let stream = Stream(fields);
    let entries = fields
        .range(stream.entries(ALL))
        .map(|field| (id_of(field), stream.contents(field.1).into_iter().map(Vec::from).collect()));
    rdb::Stream { entries: entries.collect(), ..export_without_entries(stream) }
}

fn export_without_entries(stream: Stream<'_>) -> rdb::Stream {
    let groups = stream.groups().map(|(group, Group { last, read })| {
        let consumers = stream.stored_consumers(group).map(|(name, Consumer { seen_ms, active_ms })| {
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
        entries: Vec::new(),
        last_id: last,
        max_deleted_id: max_deleted,
        entries_added: added,
        groups: groups.collect(),
    }
}

/// Returns the DUMP payload of a stream that is given as packed fields.
pub(crate) fn payload_of(packed: &[u8], hasher: KeyHasher) -> Vec<u8> {
    let mut stream = match collection::edit(&mut [], packed, Order::Name, hasher).0 {
        Edited::Table(table) => export(Fields::Table(&table)),
        Edited::Leaf(leaf) => export(Fields::Leaf(Leaf(&leaf))),
        Edited::InPlace => rdb::Stream::default(),
    };
    // A large trim sets the stream with one empty entry, which its next effect removes.
    stream.entries.retain(|(_, contents)| !contents.is_empty());
    rdb::dump(&rdb::Object::Stream(stream))
}

/// Writes a stream's record in an RDB file, one entry at a time. The number of nodes precedes them, so it is chosen first.
pub(crate) struct StreamWriter {
    /// The counters and the groups.
    end: rdb::Stream,
    entry_count: usize,
    first_id: Id,
    usual_names: Option<Vec<u8>>,
    entries_left: usize,
    nodes_left: usize,
    /// The ids and stored values of the entries of the next node.
    node: Vec<(Id, Vec<u8>)>,
    node_bytes: usize,
}

impl StreamWriter {
    /// Keeps everything but the entries of a stream as it is now.
    pub(crate) fn new(fields: Fields<'_>) -> StreamWriter {
        let stream = Stream(fields);
        let entries = stream.entries(ALL);
        let mean_bytes = (fields.cost() as usize / fields.len().max(1)).max(1);
        StreamWriter {
            end: export_without_entries(stream),
            entry_count: entries.len(),
            first_id: fields.range(entries.clone()).next().map_or(0, id_of),
            usual_names: stream.usual_names().map(Vec::from),
            entries_left: entries.len(),
            nodes_left: entries.len().div_ceil((rdb::NODE_BYTES / mean_bytes).clamp(1, rdb::NODE_ENTRIES)),
            node: Vec::new(),
            node_bytes: 0,
        }
    }

    pub(crate) fn entries_left(&self) -> usize {
        self.entries_left
    }

    pub(crate) fn nodes_left(&self) -> usize {
        self.nodes_left
    }

    /// Adds the next entry, and writes a node if that completes one.
    pub(crate) fn add(&mut self, entry: Pair<'_>, out: &mut rdb::Encoder) {
        self.node.push((id_of(entry), entry.1.to_vec()));
        self.node_bytes += entry.1.len();
        let is_full = self.node.len() >= self.entries_left.div_ceil(self.nodes_left)
            || self.nodes_left > 1 && self.node_bytes >= MAX_NODE_BYTES;
        if is_full {
            let usual_names = self.usual_names.as_deref();
            let entries: Vec<_> =
                self.node.iter().map(|(id, entry)| (*id, contents_of(usual_names, entry))).collect();
            out.stream_node(&entries);
            self.entries_left -= self.node.len();
            self.nodes_left -= 1;
            self.node.clear();
            self.node_bytes = 0;
        }
    }

    /// Writes what follows the last entry.
    pub(crate) fn finish(self, out: &mut rdb::Encoder) {
        out.stream_end(&self.end, self.entry_count, self.first_id);
    }
}

/// What the next piece of a stream needs to know of the pieces before it.
#[derive(Default)]
pub(crate) struct EarlierPieces {
    usual_names: Option<Short>,
    last_id: Id,
}

impl EarlierPieces {
    pub(in crate::types) fn of(fields: Fields<'_>) -> EarlierPieces {
        let stream = Stream(fields);
        EarlierPieces { usual_names: stream.usual_names().map(Short::from), last_id: stream.head().last }
    }
}

/// Returns the packed fields of a stream or of its next piece, and updates `earlier`.
pub(in crate::types) fn import(
    stream: &rdb::Stream,
    earlier: &mut EarlierPieces,
) -> Result<Vec<u8>, CommandError> {
    let mut edit = Edit::default();
    // A piece that arrives a second time must not take the stream's last id back.
    if stream.last_id >= earlier.last_id {
        earlier.last_id = stream.last_id;
        edit.head(Head {
            last: stream.last_id,
            max_deleted: stream.max_deleted_id,
            added: stream.entries_added,
        });
    }
    for (id, contents) in &stream.entries {
        let contents: Vec<&[u8]> = contents.iter().map(Vec::as_slice).collect();
        if let Some(names) = edit.entry(earlier.usual_names.as_deref(), *id, &contents) {
            earlier.usual_names = Some(names);
        }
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
