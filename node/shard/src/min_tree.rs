//! A list of numbers that finds its smallest one in logarithmic time.
//!
//! Each group of [`FAN_OUT`] numbers has its minimum in a parent list, which is a tree of the same kind. A short list has no
//! parent, and takes no more memory than its numbers.

/// How many numbers share one entry of the parent.
const FAN_OUT: usize = 32;

/// A growing list of numbers.
#[derive(Default)]
pub(crate) struct MinTree {
    values: Vec<u64>,
    /// The minimum of each group of `values`, if there are several groups.
    parent: Option<Box<MinTree>>,
}

impl MinTree {
    /// Appends a number.
    pub(crate) fn push(&mut self, value: u64) {
        let index = self.values.len();
        if index == 0 {
            // Most keyspaces of a small tenant need only one number.
            self.values.reserve_exact(1);
        }
        if index == FAN_OUT {
            let values = self.min().into_iter().collect();
            self.parent = Some(Box::new(MinTree { values, parent: None }));
        }
        self.values.push(value);
        match &mut self.parent {
            Some(parent) if index.is_multiple_of(FAN_OUT) => parent.push(value),
            Some(parent) => parent.lower(index / FAN_OUT, value),
            None => {}
        }
    }

    /// Sets the number at `index` to `value`, unless it is already smaller.
    #[inline]
    pub(crate) fn lower(&mut self, index: usize, value: u64) {
        if value < self.values[index] {
            self.values[index] = value;
            if let Some(parent) = &mut self.parent {
                parent.lower(index / FAN_OUT, value);
            }
        }
    }

    /// Sets the number at `index`.
    pub(crate) fn set(&mut self, index: usize, value: u64) {
        let previous = std::mem::replace(&mut self.values[index], value);
        if let Some(parent) = self.parent.as_mut().filter(|_| previous != value) {
            let group = index / FAN_OUT;
            let members = self.values[group * FAN_OUT..].iter().take(FAN_OUT);
            parent.set(group, members.copied().fold(value, u64::min));
        }
    }

    /// Returns the smallest number, or `None` if the list is empty.
    pub(crate) fn min(&self) -> Option<u64> {
        match &self.parent {
            Some(parent) => parent.min(),
            None => self.values.iter().copied().min(),
        }
    }

    /// Returns the index of the first smallest number, or `None` if the list is empty.
    pub(crate) fn index_of_min(&self) -> Option<usize> {
        let start = match &self.parent {
            Some(parent) => parent.index_of_min()? * FAN_OUT,
            None => 0,
        };
        (start..self.values.len().min(start + FAN_OUT)).min_by_key(|index| self.values[*index])
    }

    /// Returns the memory that the tree has allocated, in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let parent = self.parent.as_ref().map_or(0, |parent| size_of::<MinTree>() + parent.allocated_bytes());
        self.values.capacity() * size_of::<u64>() + parent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn agrees_with_a_linear_search_at_every_size() {
        let mut rng = SplitMix64::new(1);
        let mut tree = MinTree::default();
        let mut model: Vec<u64> = Vec::new();
        assert_eq!((tree.min(), tree.index_of_min()), (None, None));
        while model.len() < 2 * FAN_OUT * FAN_OUT {
            let value = rng.below(5_000);
            match (rng.below(3), tree.index_of_min()) {
                (0, Some(smallest)) => {
                    tree.set(smallest, value);
                    model[smallest] = value;
                }
                (1, Some(_)) => {
                    let index = rng.below(model.len() as u64) as usize;
                    tree.lower(index, value);
                    model[index] = model[index].min(value);
                }
                _ => {
                    tree.push(value);
                    model.push(value);
                }
            }
            assert_eq!(tree.min(), model.iter().copied().min());
            assert_eq!(tree.index_of_min(), (0..model.len()).min_by_key(|index| model[*index]));
        }
    }
}
