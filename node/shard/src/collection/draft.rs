//! How a [leaf](super::leaf) is changed. Does not know in which order it has its fields.

use std::ops::Range;

use super::leaf::{HEAD_BYTES, Leaf, holds, width, written};
use super::order::Pair;

/// A leaf that is being changed: where it lies, until that has no room.
pub(super) struct Draft<'a> {
    own: &'a mut [u8],
    anew: Option<Vec<u8>>,
    /// Room goes no further.
    most_bytes: usize,
}

impl<'a> Draft<'a> {
    pub(super) fn new(own: &'a mut [u8], most_bytes: usize) -> Draft<'a> {
        Draft { own, anew: None, most_bytes }
    }

    #[inline]
    pub(super) fn leaf(&self) -> Leaf<'_> {
        Leaf(self.anew.as_deref().unwrap_or(self.own))
    }

    #[inline]
    fn bytes(&mut self) -> &mut [u8] {
        self.anew.as_deref_mut().unwrap_or(self.own)
    }

    /// Whether it has more than so many fields, or more bytes than it may have room for.
    #[inline]
    pub(super) fn exceeds(&self, fields: usize) -> bool {
        self.leaf().len() > fields || self.leaf().0.len() > self.most_bytes
    }

    /// Moves its first bytes to where there is room for so many, and for some more: most changes are then made in place.
    fn move_to(&mut self, kept_bytes: usize, size_bytes: usize) {
        let room_bytes = (size_bytes + size_bytes / 8 + 8).min(self.most_bytes).max(size_bytes);
        let mut bytes = Vec::with_capacity(room_bytes);
        bytes.extend_from_slice(&self.leaf().0[..kept_bytes]);
        bytes.resize(room_bytes, 0);
        self.anew = Some(bytes);
    }

    /// Returns the bytes that hold the name lengths, the value lengths and the contents of the fields with these ranks, and
    /// the offset at which the leaf ends.
    #[inline(always)]
    fn places(&self, ranks: Range<usize>) -> ([Range<usize>; 3], usize) {
        let leaf = self.leaf();
        let name_width = width(leaf.0[1]);
        let value_width = width(leaf.0[2]);
        let column = |offset: usize, width: usize| offset + ranks.start * width..offset + ranks.end * width;
        let start = leaf.pairs().behind(ranks.start);
        let end = start.clone().behind(ranks.len());
        let places = [
            column(HEAD_BYTES, name_width),
            column(HEAD_BYTES + leaf.len() * name_width, value_width),
            leaf.offset_of(&start)..leaf.offset_of(&end),
        ];
        (places, leaf.offset_of(&end.behind(usize::MAX)))
    }

    /// Puts a field before that of a rank.
    pub(super) fn insert(&mut self, rank: usize, (name, value): Pair<'_>) {
        let leaf = self.leaf();
        if !matches!(*leaf.0, [1..=u8::MAX, names, values, ..] if holds(names, name.len()) && holds(values, value.len()))
        {
            let pairs = leaf.pairs().take(rank).chain([(name, value)]).chain(leaf.pairs().behind(rank));
            self.anew = Some(written(pairs));
            return;
        }
        let ([of_name, of_value, field], mut end) = self.places(rank..rank);
        let name_width = width(leaf.0[1]);
        let value_width = width(leaf.0[2]);
        let mut shift = name_width + value_width + name.len() + value.len();
        if end + shift > leaf.0.len() {
            self.move_to(end, end + shift);
        }
        let (bytes, lengths) = (self.bytes(), [name, value].map(|part| (part.len() as u32).to_le_bytes()));
        bytes[0] += 1;
        for (at, new) in [
            (field.start, value),
            (field.start, name),
            (of_value.start, &lengths[1][..value_width]),
            (of_name.start, &lengths[0][..name_width]),
        ] {
            if !new.is_empty() {
                bytes.copy_within(at..end, at + shift);
                (end, shift) = (at, shift - new.len());
                bytes[at + shift..][..new.len()].copy_from_slice(new);
            }
        }
    }

    /// Removes the fields that have these ranks.
    pub(super) fn remove(&mut self, ranks: Range<usize>) {
        let ([of_name, of_value, field], end) = self.places(ranks.clone());
        let (bytes, mut shift) = (self.bytes(), 0);
        bytes[0] -= ranks.len() as u8;
        for (gone, next) in [(of_name, of_value.start), (of_value, field.start), (field, end)] {
            shift += gone.len();
            if shift > 0 {
                bytes.copy_within(gone.end..next, gone.end - shift);
            }
        }
    }

    /// Sets or removes the field that has or gets a rank; `old_bytes` is the length of its value, if it is there.
    #[inline]
    pub(super) fn put(&mut self, rank: usize, old_bytes: Option<usize>, name: &[u8], value: Option<&[u8]>) {
        if let Some(value) = value.filter(|value| old_bytes == Some(value.len())) {
            let end = self.leaf().offset_of(&self.leaf().pairs().behind(rank + 1));
            return self.bytes()[end - value.len()..end].copy_from_slice(value);
        }
        if old_bytes.is_some() {
            self.remove(rank..rank + 1);
        }
        if let Some(value) = value {
            self.insert(rank, (name, value));
        }
    }

    /// Its bytes, if it has left its place. One that `has_shrunk` leaves a place that is far too large.
    #[inline]
    pub(super) fn finish(mut self, has_shrunk: bool) -> Option<Vec<u8>> {
        if has_shrunk
            && let size_bytes = self.leaf().size_bytes()
            && self.leaf().0.len() > size_bytes + size_bytes / 4 + 32
        {
            self.move_to(size_bytes, size_bytes);
        }
        self.anew
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn a_leaf_agrees_with_a_list_in_every_form() {
        const LENGTHS: [&[usize]; 5] = [&[0], &[7], &[253, 254], &[0, 1, 9, 255], &[3, 3, 3, 256, 70_000]];
        for seed in 0..50 {
            let (mut rng, mut bytes, mut model) =
                (SplitMix64::new(seed), Vec::new(), Vec::<[Vec<u8>; 2]>::new());
            for step in 0..300 {
                let [name, value] = [seed % 5, seed / 5 % 5].map(|which| {
                    let lengths = LENGTHS[which as usize];
                    vec![rng.below(256) as u8; lengths[rng.below(lengths.len() as u64) as usize]]
                });
                let (rank, mut draft) =
                    (rng.below(model.len() as u64 + 1) as usize, Draft::new(&mut bytes, 2048));
                match (rng.below(if step < 200 { 4 } else { 2 }), model.get(rank).cloned()) {
                    (choice @ ..2, Some([name, old])) => {
                        let new = (choice == 1).then_some(value);
                        draft.put(rank, Some(old.len()), &name, new.as_deref());
                        model.splice(rank..=rank, new.map(|value| [name, value]));
                    }
                    _ => {
                        draft.insert(rank, (&name, &value));
                        model.insert(rank, [name, value]);
                    }
                }
                bytes = draft.finish(true).unwrap_or(bytes);
                let (leaf, pairs) =
                    (Leaf(&bytes), || model.iter().map(|[name, value]| (&name[..], &value[..])));
                assert!(
                    leaf.pairs().eq(pairs()) && leaf.at(rank) == pairs().nth(rank),
                    "seed {seed}, step {step}"
                );
                assert!(bytes.len() <= leaf.size_bytes() * 5 / 4 + 32);
                let middle = rank.min(model.len()) / 2..rank.min(model.len());
                if !middle.is_empty() {
                    assert_eq!(
                        leaf.copy(middle.clone()),
                        written(pairs().take(middle.end).skip(middle.start))
                    );
                }
                let wanted = leaf.at(rank).unwrap_or_default().0;
                let first = pairs().enumerate().find(|(_, (name, _))| *name == wanted);
                assert_eq!(leaf.find(wanted), first.map(|(rank, (_, value))| (rank, value)));
            }
        }
    }
}
