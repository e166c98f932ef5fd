//! Some fields in one run of bytes: a small collection, or a leaf of a large one's tree.
//!
//! ```text
//!   | count | form of names | form of values | lengths of names | lengths of values | name value name value ... | room |
//! ```
//! A form is the length that all have, and then there are no lengths; or it says that each takes one byte, or four. Lengths lie
//! together, so a field is reached by a sum and found by halving. This never leaves the node: [packed](predis_types::packed)
//! fields do.

use std::cmp::Ordering;
use std::ops::Range;

use super::order::{Pair, Target};
use crate::same::same;

pub(super) const HEAD_BYTES: usize = 3;

/// The forms that are no length.
const IN_BYTES: u8 = 254;
const IN_WORDS: u8 = 255;

/// How many bytes a length takes.
#[inline]
pub(super) fn width(form: u8) -> usize {
    usize::from(form == IN_BYTES) + 4 * usize::from(form == IN_WORDS)
}

#[inline]
pub(super) fn holds(form: u8, length: usize) -> bool {
    match form {
        IN_BYTES => length <= u8::MAX.into(),
        IN_WORDS => true,
        all => length == all.into(),
    }
}

/// The shortest form that holds these lengths.
fn form_of(lengths: impl Iterator<Item = usize>) -> u8 {
    let (least, most) = lengths.fold((usize::MAX, 0), |(least, most), one| (one.min(least), one.max(most)));
    match u8::try_from(most) {
        Ok(all @ ..IN_BYTES) if least >= most => all,
        Ok(_) => IN_BYTES,
        Err(_) => IN_WORDS,
    }
}

/// The lengths of names or of values, from some field on.
#[derive(Clone, Copy, Default)]
struct Lengths<'a> {
    form: u8,
    each: &'a [u8],
}

impl Lengths<'_> {
    #[inline(always)]
    fn next(&mut self) -> usize {
        match self.form {
            ..IN_BYTES => self.form.into(),
            IN_BYTES => self.each.split_off_first().map_or(0, |length| usize::from(*length)),
            IN_WORDS => self.pass_words(1),
        }
    }

    /// Passes over so many; their sum.
    #[inline(always)]
    fn pass(&mut self, count: usize) -> usize {
        match self.form {
            ..IN_BYTES => count * usize::from(self.form),
            IN_BYTES => crate::machine::sum(self.each.split_off(..count).unwrap_or_default()),
            IN_WORDS => self.pass_words(count),
        }
    }

    /// Returns only the first `count` lengths.
    fn first(self, count: usize) -> Self {
        Lengths { each: &self.each[..count * width(self.form)], ..self }
    }

    /// Returns the shortest form that holds these lengths.
    fn shortest_form(self) -> u8 {
        match self.form {
            ..IN_BYTES => self.form,
            IN_BYTES => form_of(self.each.iter().map(|length| usize::from(*length))),
            IN_WORDS => form_of(self.each.chunks(4).map(sum_of_words)),
        }
    }

    /// Appends the lengths to `out`, encoded in `form`. It must be able to hold them, and not be wider than their current form.
    fn write(self, form: u8, out: &mut Vec<u8>) {
        match form {
            ..IN_BYTES => {}
            _ if form == self.form => out.extend_from_slice(self.each),
            // Words are little-endian, so each begins with its low byte.
            _ => out.extend(self.each.iter().step_by(4)),
        }
    }

    #[inline(always)]
    fn pass_words(&mut self, count: usize) -> usize {
        sum_of_words(self.each.split_off(..4 * count).unwrap_or_default())
    }
}

#[inline(never)]
fn sum_of_words(words: &[u8]) -> usize {
    words.as_chunks().0.iter().map(|word| u32::from_le_bytes(*word) as usize).sum()
}

/// The fields of a leaf, from one on.
#[derive(Clone, Default)]
pub(super) struct Pairs<'a> {
    names: Lengths<'a>,
    values: Lengths<'a>,
    /// With the room behind them.
    bytes: &'a [u8],
    left: usize,
}

impl<'a> Pairs<'a> {
    #[inline(always)]
    pub(super) fn is_empty(&self) -> bool {
        self.left == 0
    }

    #[inline(always)]
    fn find_target(self, target: &Target<'_>) -> (usize, Option<&'a [u8]>) {
        self.search_by(
            #[inline(always)]
            |field| target.position_of(field),
        )
    }

    /// A binary search. Returns the number of fields that are `Less`, and the value of the one that is `Equal`.
    #[inline(always)]
    fn search_by(self, position_of: impl Fn(Pair<'_>) -> Ordering) -> (usize, Option<&'a [u8]>) {
        // The candidates are the first `count` fields of `low`.
        let len = self.left;
        let mut low = self;
        let mut count = len;
        // Queues and logs are used at their ends, so the first field is tried first, and then the last.
        let mut skipped = 0;
        let mut is_first_probe = true;
        while count > 0 {
            let mut rest = low.clone().behind(skipped);
            let Some(field) = rest.next() else { break };
            match position_of(field) {
                Ordering::Less => (low, count) = (rest, count - skipped - 1),
                Ordering::Equal => return (len - rest.left - 1, Some(field.1)),
                Ordering::Greater => count = skipped,
            }
            skipped = if is_first_probe { count.saturating_sub(1) } else { count / 2 };
            is_first_probe = false;
        }
        (len - low.left, None)
    }

    /// Without the first so many.
    #[inline(always)]
    pub(super) fn behind(mut self, count: usize) -> Self {
        let count = count.min(self.left);
        self.bytes = &self.bytes[self.names.pass(count) + self.values.pass(count)..];
        self.left -= count;
        self
    }
}

impl<'a> Iterator for Pairs<'a> {
    type Item = Pair<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Pair<'a>> {
        self.left = self.left.checked_sub(1)?;
        Some((self.bytes.split_off(..self.names.next())?, self.bytes.split_off(..self.values.next())?))
    }
}

/// Up to 255 fields. No bytes are a leaf without any.
#[derive(Clone, Copy)]
pub(crate) struct Leaf<'a>(pub(crate) &'a [u8]);

impl<'a> Leaf<'a> {
    #[inline]
    pub(super) fn len(self) -> usize {
        self.0.first().map_or(0, |count| usize::from(*count))
    }

    #[inline(always)]
    pub(super) fn pairs(self) -> Pairs<'a> {
        let [count, names, values, ref rest @ ..] = *self.0 else { return Pairs::default() };
        let left = usize::from(count);
        let (of_names, rest) = rest.split_at(left * width(names));
        let (of_values, bytes) = rest.split_at(left * width(values));
        let [names, values] =
            [(names, of_names), (values, of_values)].map(|(form, each)| Lengths { form, each });
        Pairs { names, values, bytes, left }
    }

    #[inline]
    pub(super) fn at(self, rank: usize) -> Option<Pair<'a>> {
        self.pairs().behind(rank).next()
    }

    /// Where some of its fields begin.
    #[inline]
    pub(super) fn offset_of(self, pairs: &Pairs<'_>) -> usize {
        self.0.len() - pairs.bytes.len()
    }

    /// What it takes without its room.
    pub(crate) fn size_bytes(self) -> usize {
        self.offset_of(&self.pairs().behind(usize::MAX))
    }

    /// The rank and the value of the field with this name, whatever their order.
    pub(super) fn find(self, name: &[u8]) -> Option<(usize, &'a [u8])> {
        let Pairs { mut names, mut values, bytes, left } = self.pairs();
        // A loop for each usual form, which then asks for none.
        match (names.form, values.form) {
            (form, _) if !holds(form, name.len()) => None,
            (..IN_BYTES, all @ ..IN_BYTES) => {
                search(bytes, (0..left).map(|_| (name.len(), all.into())), name)
            }
            (..IN_BYTES, IN_BYTES) => {
                search(bytes, values.each.iter().map(|one| (name.len(), (*one).into())), name)
            }
            _ => search(bytes, (0..left).map(|_| (names.next(), values.next())), name),
        }
    }

    /// Returns the rank at which `target` belongs, and its value if the leaf has it.
    pub(super) fn place_of(self, target: &Target<'_>) -> (usize, Option<&'a [u8]>) {
        let pairs = self.pairs();
        // Each arm gets its own copy of the search, in which the compiler knows the forms and tests them no more.
        match (pairs.names.form, pairs.values.form) {
            (..IN_BYTES, ..IN_BYTES) => pairs.find_target(target),
            (..IN_BYTES, IN_BYTES) => pairs.find_target(target),
            _ => pairs.find_target(target),
        }
    }

    /// Returns the number of leading fields for which `is_before` is true.
    #[inline]
    pub(super) fn count_before(self, is_before: impl Fn(Pair<'_>) -> bool) -> usize {
        self.pairs().search_by(|field| if is_before(field) { Ordering::Less } else { Ordering::Greater }).0
    }

    /// Returns a new leaf, without room, of the fields that have these ranks.
    pub(super) fn copy(self, ranks: Range<usize>) -> Vec<u8> {
        let count = ranks.len();
        let start = self.pairs().behind(ranks.start);
        let end = start.clone().behind(count);
        let fields = &start.bytes[..start.bytes.len() - end.bytes.len()];
        let names = start.names.first(count);
        let values = start.values.first(count);
        let forms = [names.shortest_form(), values.shortest_form()];
        let mut bytes =
            Vec::with_capacity(HEAD_BYTES + count * (width(forms[0]) + width(forms[1])) + fields.len());
        bytes.extend([count as u8, forms[0], forms[1]]);
        names.write(forms[0], &mut bytes);
        values.write(forms[1], &mut bytes);
        bytes.extend_from_slice(fields);
        bytes
    }
}

/// Looks for a name among fields whose names and values have these lengths. Names that are alike mostly differ at their ends.
#[inline(always)]
fn search<'a>(
    bytes: &'a [u8],
    lengths: impl Iterator<Item = (usize, usize)>,
    name: &[u8],
) -> Option<(usize, &'a [u8])> {
    let (last, mut end) = (name.last_chunk::<4>(), 0);
    for (rank, (name_bytes, value_bytes)) in lengths.enumerate() {
        end += name_bytes;
        if name_bytes == name.len()
            && last.is_none_or(|last| bytes[end - 4..end] == *last)
            && same(&bytes[end - name_bytes..end], name)
        {
            return Some((rank, &bytes[end..end + value_bytes]));
        }
        end += value_bytes;
    }
    None
}

fn write_lengths(lengths: impl Iterator<Item = usize>, form: u8, out: &mut Vec<u8>) {
    match form {
        ..IN_BYTES => {}
        IN_BYTES => out.extend(lengths.map(|length| length as u8)),
        IN_WORDS => out.extend(lengths.flat_map(|length| (length as u32).to_le_bytes())),
    }
}

/// Returns a leaf of these fields, without spare capacity.
pub(super) fn written<'a>(pairs: impl Iterator<Item = Pair<'a>> + Clone) -> Vec<u8> {
    let count = pairs.clone().count();
    let names = pairs.clone().map(|(name, _)| name.len());
    let values = pairs.clone().map(|(_, value)| value.len());
    let forms = [form_of(names.clone()), form_of(values.clone())];
    let fields_bytes: usize = names.clone().chain(values.clone()).sum();
    let mut bytes =
        Vec::with_capacity(HEAD_BYTES + count * (width(forms[0]) + width(forms[1])) + fields_bytes);
    bytes.extend([count as u8, forms[0], forms[1]]);
    write_lengths(names, forms[0], &mut bytes);
    write_lengths(values, forms[1], &mut bytes);
    for (name, value) in pairs {
        bytes.extend_from_slice(name);
        bytes.extend_from_slice(value);
    }
    bytes
}
