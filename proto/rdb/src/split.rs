//! Splits an object that is in memory into pieces. That is needed for what cannot be read in pieces: a collection that is
//! packed into one string, and the pending entries of a stream.

use crate::{
    object::{Consumer, Group, Object, Stream},
    pieces::PieceSize,
};
use std::mem::replace;

/// Returns the number of an object's elements. A stream's elements are its entries and its pending entries.
pub(crate) fn element_count(object: &Object) -> usize {
    match object {
        Object::String(_) | Object::Json(_) => 1,
        Object::List(elements) | Object::Set(elements) => elements.len(),
        Object::SortedSet(members) => members.len(),
        Object::Hash(fields) => fields.len(),
        Object::Stream(stream) => {
            let consumers = stream.groups.iter().flat_map(|group| &group.consumers);
            stream.entries.len() + consumers.map(|consumer| consumer.pending.len()).sum::<usize>()
        }
    }
}

/// Splits an object that has more than twice the elements of a piece. Every piece but the last has at least one element.
pub(crate) fn split(object: Object, size: PieceSize) -> Vec<Object> {
    let max = size.elements.max(1);
    if element_count(&object) <= max.saturating_mul(2) {
        return vec![object];
    }
    match object {
        Object::String(_) | Object::Json(_) => vec![object],
        Object::List(elements) => chunks(elements, max).map(Object::List).collect(),
        Object::Set(members) => chunks(members, max).map(Object::Set).collect(),
        Object::SortedSet(members) => chunks(members, max).map(Object::SortedSet).collect(),
        Object::Hash(fields) => chunks(fields, max).map(Object::Hash).collect(),
        Object::Stream(stream) => split_stream(stream, max).into_iter().map(Object::Stream).collect(),
    }
}

fn chunks<T>(elements: Vec<T>, max: usize) -> impl Iterator<Item = Vec<T>> {
    let mut elements = elements.into_iter();
    std::iter::from_fn(move || {
        Some(elements.by_ref().take(max).collect::<Vec<T>>()).filter(|chunk| !chunk.is_empty())
    })
}

/// Returns pieces with the entries, followed by pieces with the groups. A group or consumer is repeated in each piece that
/// has pending entries of it.
fn split_stream(stream: Stream, max: usize) -> Vec<Stream> {
    let counters = Stream { entries: Vec::new(), groups: Vec::new(), ..stream };
    let mut pieces: Vec<Stream> =
        chunks(stream.entries, max).map(|entries| Stream { entries, ..counters.clone() }).collect();
    let mut current = counters.clone();
    let mut free = max;
    for Group { name, last_id, entries_read, consumers } in stream.groups {
        let group_with = |consumers| Group { name: name.clone(), last_id, entries_read, consumers };
        let mut in_current = Vec::new();
        for consumer in consumers {
            let mut rest = &consumer.pending[..];
            loop {
                let (pending, later) = rest.split_at(free.min(rest.len()));
                free -= pending.len();
                in_current.push(Consumer {
                    name: consumer.name.clone(),
                    pending: pending.to_vec(),
                    ..consumer
                });
                if later.is_empty() {
                    break;
                }
                current.groups.push(group_with(std::mem::take(&mut in_current)));
                pieces.push(replace(&mut current, counters.clone()));
                free = max;
                rest = later;
            }
        }
        current.groups.push(group_with(in_current));
    }
    if !current.groups.is_empty() {
        pieces.push(current);
    }
    pieces
}
