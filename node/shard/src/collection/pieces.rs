//! A large collection read a piece at a time, while it changes. A field that is there throughout is in exactly one piece.

use std::ops::Range;

use super::limits::count_within;
use super::{Fields, Order, Pair};
use crate::hashing::{HashPosition, KeyHasher};

/// The fields that are still to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Left {
    From(HashPosition),
    /// Read from the last on, so that what is appended meanwhile cannot outrun the reader.
    Named(Range<Vec<u8>>),
}

impl Fields<'_> {
    /// All that there are now.
    pub(crate) fn all_left(self, order: Order) -> Left {
        let name = |rank| self.at(rank).unwrap_or_default().0;
        match order {
            Order::Name => Left::Named(name(0).to_vec()..[name(self.len().saturating_sub(1)), &[0]].concat()),
            _ => Left::From(HashPosition::START),
        }
    }

    /// About so many bytes of what is left, packed, and what is left then.
    pub(crate) fn piece(self, left: Left, bytes: u64, hasher: KeyHasher) -> (Vec<u8>, Option<Left>) {
        let count = match self {
            Fields::Leaf(_) => usize::MAX,
            Fields::Table(table) => (bytes.saturating_mul(self.len() as u64) / table.cost()).max(1) as usize,
        };
        // The count assumes fields of average size. Where they are much larger, the piece is cut short.
        let fitting = |pairs: &[Pair<'_>]| match self {
            Fields::Leaf(_) => pairs.len(),
            Fields::Table(_) => count_within(pairs.iter().copied(), bytes.saturating_mul(2)),
        };
        let (pairs, left) = match left {
            Left::From(from) => {
                let (mut pairs, mut next) = self.page(from, count, hasher);
                let shorter = fitting(&pairs);
                if shorter < pairs.len() {
                    (pairs, next) = self.page(from, shorter, hasher);
                }
                (pairs, next.map(Left::From))
            }
            Left::Named(names) => {
                let [first, end] =
                    [&names.start, &names.end].map(|bound| self.rank(|(name, _)| name < &bound[..]));
                let mut pairs = self.take(first..end, count, true);
                pairs.truncate(fitting(&pairs));
                let lowest =
                    pairs.last().filter(|_| pairs.len() < end - first).map(|(name, _)| name.to_vec());
                (pairs, lowest.map(|lowest| Left::Named(names.start..lowest)))
            }
        };
        (self.pack_some(pairs.into_iter()), left)
    }
}
