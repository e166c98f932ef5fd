//! The order of a collection's fields, and the comparison of fields in that order.

use std::cmp::Ordering;

/// The name and the value of a field.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// The order in which a type stores its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// In order of insertion while the collection is small, and unordered afterwards.
    Arrival,
    /// By name.
    Name,
    /// By [score], then by name.
    Score,
    /// The fields have [expiry times](super::expiry). A leaf is ordered by those, as Redis's compact encoding is.
    Expiry,
}

impl Order {
    /// Returns the order of the fields while the collection is a single leaf.
    #[inline]
    pub(super) fn in_leaf(self) -> Order {
        if self == Order::Expiry { Order::Score } else { self }
    }

    /// Returns true if a compact table has a tree in the order of names, although the collection has no such order.
    pub(super) fn is_compact_by_name(self) -> bool {
        matches!(self, Order::Arrival | Order::Expiry)
    }

    /// Sorts fields with different names. The order must not be [`Order::Arrival`].
    pub(super) fn sort(self, pairs: &mut [Pair<'_>]) {
        pairs.sort_unstable_by(|left, right| Target::new(self, *right).position_of(*left));
    }

    /// Returns the first eight bytes of a field's sort key as an integer, padded with zeros. Fields with different prefixes
    /// are ordered like their prefixes, so most comparisons need nothing else.
    #[inline(always)]
    pub(super) fn prefix(self, (name, value): Pair<'_>) -> u64 {
        let bytes = if self == Order::Score { value } else { name };
        if let Some(word) = bytes.first_chunk() {
            return u64::from_be_bytes(*word);
        }
        // Shorter keys are read as pieces that may overlap, which avoids a loop.
        let len = bytes.len();
        if let (Some(high), Some(low)) = (bytes.first_chunk(), bytes.last_chunk()) {
            let high = u64::from(u32::from_be_bytes(*high));
            let low = u64::from(u32::from_be_bytes(*low));
            return high << 32 | low << (64 - 8 * len);
        }
        let byte = |index: usize| u64::from(bytes[index]) << (56 - 8 * index);
        if len == 0 { 0 } else { byte(0) | byte(len / 2) | byte(len - 1) }
    }
}

/// A field that is searched for in an ordered collection. Under [`Order::Name`] its value is ignored.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) order: Order,
    pub(super) pair: Pair<'a>,
    /// The [`Order::prefix`] of `pair`.
    pub(super) prefix: u64,
}

impl<'a> Target<'a> {
    #[inline(always)]
    pub(super) fn new(order: Order, pair: Pair<'a>) -> Target<'a> {
        Target { order, pair, prefix: order.prefix(pair) }
    }

    /// Returns `Less` if `field` comes before the target, and `Greater` if it comes after it.
    #[inline(always)]
    pub(super) fn position_of(&self, field: Pair<'_>) -> Ordering {
        self.order.prefix(field).cmp(&self.prefix).then_with(|| self.break_tie(field))
    }

    /// Compares a field that has the same prefix. Two keys within the prefix can then differ only by trailing zeros.
    #[inline]
    fn break_tie(&self, (name, value): Pair<'_>) -> Ordering {
        let (own_name, own_value) = self.pair;
        match self.order {
            Order::Score => score(value).len().cmp(&score(own_value).len()).then_with(|| name.cmp(own_name)),
            _ if name.len().min(own_name.len()) <= 8 => name.len().cmp(&own_name.len()),
            _ => name.cmp(own_name),
        }
    }
}

/// Returns the first eight bytes of a value.
pub(super) fn score(value: &[u8]) -> &[u8] {
    &value[..value.len().min(8)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Strings around the length of a prefix, which often tie or end in zeros.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop_oneof![8 => Just(0), 1 => Just(1), 1 => Just(255)], 0..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        #[test]
        fn prefixes_do_not_change_the_order(
            [name, value, target_name, target_value] in [key(), key(), key(), key()],
        ) {
            let position = |order| Target::new(order, (&target_name, &target_value)).position_of((&name, &value));
            prop_assert_eq!(position(Order::Name), name.cmp(&target_name));
            prop_assert_eq!(position(Order::Score), (score(&value), &name).cmp(&(score(&target_value), &target_name)));
        }
    }
}
