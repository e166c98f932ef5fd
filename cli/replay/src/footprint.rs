//! Measures a workload's footprint: the cache capacity needed to hold every distinct object that it requests.
//!
//! Stores 16 bytes per distinct key.

use std::collections::HashMap;

use predis_shard::Cost;

use predis_trace::{Request, key_hash};

/// The footprint of the requests counted so far. Keys are identified by 64-bit hashes, so collisions hide about `n * n
/// / 2^65` of `n` keys.
#[derive(Debug)]
pub struct Footprint {
    cost: Cost,
    costs: HashMap<u64, u64>,
    total: u64,
}

impl Footprint {
    /// Creates an empty footprint that measures objects by `cost`.
    pub fn new(cost: Cost) -> Self {
        Footprint { cost, costs: HashMap::new(), total: 0 }
    }

    /// Adds a request. An object whose size changes counts with its most recent size.
    pub fn count(&mut self, request: &Request) {
        if !request.operation.stores() {
            return;
        }
        let size_bytes = usize::try_from(request.size_bytes).unwrap_or(usize::MAX);
        let cost = self.cost.of(request.key.len(), size_bytes, false);
        let known = self.costs.entry(key_hash(&request.key)).or_default();
        // The total is no less than any one cost in it, unless it is cut off at the largest number there is.
        self.total = self.total.saturating_sub(*known).saturating_add(cost);
        *known = cost;
    }

    /// Returns the total cost of all distinct objects, saturating at `u64::MAX`.
    pub fn total(&self) -> u64 {
        self.total
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn unique_keys_are_counted_with_their_last_size() {
        let total = |cost: Cost, sizes: &[(&'static str, u64)]| {
            let mut footprint = Footprint::new(cost);
            for (key, size_bytes) in sizes {
                let key = Bytes::from_static(key.as_bytes());
                footprint.count(&Request::read(0, key, *size_bytes));
            }
            footprint.total()
        };
        let asked = [("a", 10), ("b", 20), ("a", 10), ("b", 5)];
        assert_eq!((total(Cost::Object, &asked), total(Cost::Value, &asked)), (2, 15));
        let memory = Cost::Memory.of(1, 10, false) + Cost::Memory.of(1, 5, false);
        assert_eq!(total(Cost::Memory, &asked), memory);
        assert_eq!(total(Cost::Value, &[("a", 1), ("c", u64::MAX)]), u64::MAX);
    }
}
