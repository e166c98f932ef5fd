//! The index of a NUMERIC field.

use crate::query::Bounds;
use crate::{Budget, DocId, Error, row_of};
use roaring::RoaringBitmap;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

/// The memory of one number in the tree.
const NUMBER_BYTES: usize = 36;

/// The work of testing one document.
const NUMBER_WORK: u64 = 16;

#[derive(Default)]
pub(super) struct Numbers {
    /// Each number, as its [`rank`], with its document.
    ordered: BTreeSet<(i64, DocId)>,
    /// The numbers of each document.
    values: Vec<SmallVec<f64, 1>>,
}

/// Maps numbers to integers in the same order.
fn rank(number: f64) -> i64 {
    let magnitude = number.abs().to_bits() as i64;
    if number < 0.0 { -magnitude } else { magnitude }
}

impl Numbers {
    /// Sets the numbers of a document, and returns the memory that they take.
    pub(super) fn set(&mut self, id: DocId, numbers: &[f64]) -> usize {
        for previous in std::mem::replace(row_of(&mut self.values, id), numbers.into()) {
            self.ordered.remove(&(rank(previous), id));
        }
        self.ordered.extend(numbers.iter().map(|number| (rank(*number), id)));
        NUMBER_BYTES * numbers.len()
    }

    pub(super) fn of(&self, id: DocId) -> &[f64] {
        self.values.get(id as usize).map_or(&[], |numbers| numbers)
    }

    /// Returns the documents in `within` that have a number within the bounds.
    pub(super) fn in_range(
        &self,
        bounds: Bounds,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let inclusive = |bound: Bound<f64>, inwards: i64| match bound {
            Bound::Included(number) => rank(number),
            Bound::Excluded(number) => rank(number) + inwards,
            Bound::Unbounded => -inwards * i64::MAX,
        };
        let max = inclusive(bounds.1, -1);
        let mut found = Vec::new();
        for (_, id) in self.ordered.range((inclusive(bounds.0, 1), 0)..).take_while(|(rank, _)| *rank <= max)
        {
            // For a wide range, it is quicker to test each candidate.
            if found.len() as u64 > within.len() / 8 {
                budget.spend(NUMBER_WORK * within.len())?;
                return Ok(within
                    .iter()
                    .filter(|id| self.of(*id).iter().any(|number| bounds.contains(number)))
                    .collect());
            }
            budget.spend(2 * NUMBER_WORK)?;
            found.push(*id);
        }
        found.sort_unstable();
        Ok(RoaringBitmap::from_iter(found) & within)
    }
}
