//! Translates an edit of a list into commands.
//!
//! An edit names positions, which only Predis knows. At the ends of a list it becomes pushes and pops. Redis's commands for the
//! middle search by value, so the element in question is first replaced with a unique marker.

use std::collections::BTreeMap;

use predis_types::packed::Unpack;

use super::feed::{Commands, number};
use crate::collection::{Fields, Order};

/// An edit in terms of the indexes that the elements had before it. All three parts are in ascending order.
#[derive(Default)]
struct Changes<'a> {
    replaced: BTreeMap<usize, &'a [u8]>,
    removed: Vec<usize>,
    /// Each new element, with the number of old elements before it.
    inserted: Vec<(usize, &'a [u8])>,
}

impl<'a> Changes<'a> {
    fn of(list: Fields<'_>, edit: &'a [u8]) -> Changes<'a> {
        let mut changes = Changes::default();
        // If a position is named twice, the later field counts.
        for (name, value) in Unpack(edit).collect::<BTreeMap<_, _>>() {
            let index = list.rank_of(Order::Name, (name, &[]));
            let exists = list.at(index).is_some_and(|(found, _)| found == name);
            match (exists, value) {
                (true, Some(value)) => _ = changes.replaced.insert(index, value),
                (true, None) => changes.removed.push(index),
                (false, Some(value)) => changes.inserted.push((index, value)),
                (false, None) => {}
            }
        }
        changes
    }
}

/// Adds the commands for an edit that is about to be applied to `list`. `marker` returns a string that no element equals.
pub(super) fn edit(
    out: &mut Commands,
    key: &[u8],
    list: Fields<'_>,
    edit: &[u8],
    mut marker: impl FnMut() -> Vec<u8>,
) {
    let Changes { replaced, removed, inserted } = Changes::of(list, edit);
    for (index, element) in &replaced {
        out.add(&[b"LSET", key, number(*index).as_bytes(), element]);
    }
    remove(out, key, list.len(), &removed, &mut marker);

    // Insertions go from the tail to the head, so that the indexes of the remaining ones stay valid.
    let length = list.len() - removed.len();
    let index_now = |old_index: usize| old_index - removed.partition_point(|gone| *gone < old_index);
    for run in inserted.chunk_by(|left, right| index_now(left.0) == index_now(right.0)).rev() {
        let index = index_now(run[0].0);
        let mut elements: Vec<&[u8]> = run.iter().map(|(_, element)| *element).collect();
        if index == length {
            out.add_chunked(&[b"RPUSH", key], &elements);
        } else if index == 0 {
            elements.reverse();
            out.add_chunked(&[b"LPUSH", key], &elements);
        } else {
            let next = (run[0].0..).find(|index| removed.binary_search(index).is_err()).unwrap_or_default();
            let pivot = replaced.get(&next).copied().or(list.at(next).map(|(_, element)| element));
            let marker = marker();
            out.add(&[b"LSET", key, number(index).as_bytes(), &marker]);
            elements.iter().for_each(|element| out.add(&[b"LINSERT", key, b"BEFORE", &marker, element]));
            out.add(&[b"LSET", key, number(index + elements.len()).as_bytes(), pivot.unwrap_or_default()]);
        }
    }
}

/// Removes the elements with the ascending `indexes` from a list of `length` elements.
fn remove(
    out: &mut Commands,
    key: &[u8],
    length: usize,
    indexes: &[usize],
    marker: impl FnOnce() -> Vec<u8>,
) {
    let at_head = indexes.iter().zip(0..).take_while(|(index, rank)| *index == rank).count();
    let rest = &indexes[at_head..];
    let at_tail = rest.iter().rev().zip((0..length).rev()).take_while(|(index, rank)| *index == rank).count();
    let middle = &rest[..rest.len() - at_tail];
    if !middle.is_empty() {
        let marker = marker();
        middle.iter().for_each(|index| out.add(&[b"LSET", key, number(*index).as_bytes(), &marker]));
        // A negative count searches from the tail, which is where job queues remove their elements.
        let is_near_tail = middle[0] > length / 2;
        let count = if is_near_tail { -(middle.len() as i64) } else { middle.len() as i64 };
        out.add(&[b"LREM", key, number(count).as_bytes(), &marker]);
    }
    match (at_head, at_tail) {
        (0, 0) => {}
        (1, 0) => out.add(&[b"LPOP", key]),
        (0, 1) => out.add(&[b"RPOP", key]),
        _ => out.add(&[b"LTRIM", key, number(at_head).as_bytes(), number(-1 - at_tail as i64).as_bytes()]),
    }
}
