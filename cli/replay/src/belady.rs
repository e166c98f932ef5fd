//! Belady's optimal policy ("A study of replacement algorithms for a virtual-storage computer", 1966): evicts the
//! object whose next request is furthest in the future.
//!
//! It needs a first pass over the trace to find each key's next request, so it is a baseline only and no node can run
//! it.

use std::collections::{BTreeMap, HashMap};

use predis_shard::Cost;
use predis_types::limits::MAX_BULK_BYTES;

use crate::cache::Tally;
use predis_trace::{Operation, Request};

/// How far it is from each request to the next one with its key: the future, in four bytes a request.
#[derive(Debug, Default)]
pub(crate) struct Future {
    distances: Vec<u32>,
    /// The last request for each key, by the key's hash.
    last: HashMap<u64, usize>,
}

/// Never again, or further away than matters.
const NEVER: u32 = u32::MAX;

impl Future {
    /// Notes the next request, for a key with this hash. An object is of no use if it is replaced or deleted before it is read.
    pub(crate) fn note(&mut self, hash: u64, operation: Operation) {
        let number = self.distances.len();
        // The optimum ignores TTLs.
        if operation != Operation::Expire
            && let Some(last) = self.last.insert(hash, number).filter(|_| operation.reads())
        {
            self.distances[last] = u32::try_from(number - last).unwrap_or(NEVER);
        }
        self.distances.push(NEVER);
    }

    /// The number of the request that asks next for what this one asks for; without one, a number beyond all.
    fn next(&self, number: u64) -> u64 {
        let distance = usize::try_from(number).ok().and_then(|at| self.distances.get(at));
        match distance {
            Some(distance) if *distance != NEVER => number + u64::from(*distance),
            _ => u64::MAX - number,
        }
    }
}

/// A cache that knows what will be asked for.
#[derive(Debug)]
pub(crate) struct Belady {
    cost: Cost,
    size: u64,
    used: u64,
    /// What each object costs, by the number of the request that asks for it next.
    held: BTreeMap<u64, u64>,
    /// The number of the next request. The tally counts only reads.
    number: u64,
    tally: Tally,
}

impl Belady {
    /// An empty cache with room for objects that cost `size` together.
    pub(crate) fn new(cost: Cost, size: u64) -> Belady {
        Belady { cost, size, used: 0, held: BTreeMap::new(), number: 0, tally: Tally::default() }
    }

    /// What became of the requests until now.
    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    /// One request: finds its object or, like any policy's cache, stores it, and makes room for it before.
    pub(crate) fn request(&mut self, request: &Request, future: &Future) {
        let number = self.number;
        self.number += 1;
        let held = self.held.remove(&number);
        self.tally.count(request, held.is_some());
        if let Some(cost) = held {
            self.held.insert(future.next(number), cost);
            return;
        }
        if !request.operation.stores() {
            return;
        }
        let length_bytes = usize::try_from(request.size_bytes).unwrap_or(usize::MAX);
        let cost = self.cost.of(request.key.len(), length_bytes, false);
        if length_bytes > MAX_BULK_BYTES || cost > self.size {
            self.tally.refused += 1;
            return;
        }
        while self.used > self.size - cost
            && let Some((_, freed)) = self.held.pop_last()
        {
            self.used -= freed;
            self.tally.evictions += 1;
        }
        self.used += cost;
        self.held.insert(future.next(number), cost);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    fn replay(keys: &[(u8, u64)], cost: Cost, size: u64) -> Tally {
        let (mut future, mut cache) = (Future::default(), Belady::new(cost, size));
        keys.iter().for_each(|(key, _)| future.note(u64::from(*key), Operation::Read));
        for (key, size_bytes) in keys {
            let key = Bytes::copy_from_slice(&[*key]);
            cache.request(&Request::read(0, key, *size_bytes), &future);
        }
        cache.tally()
    }

    #[test]
    fn the_golden_trace_is_as_computed_by_hand() {
        let golden =
            [(b'a', 10), (b'b', 20), (b'c', 30), (b'a', 10), (b'd', 40), (b'a', 10), (b'b', 20), (b'c', 30)];
        // abc, hit a; d pushes out c, which is asked for last; hit a, hit b; c pushes one out.
        let tally = replay(&golden, Cost::Object, 3);
        let all = Tally { requests: 8, bytes: 170, ..Tally::default() };
        assert_eq!(tally, Tally { hits: 3, hit_bytes: 40, evictions: 2, ..all });
        // abc, hit a; d pushes out c and b: ad, hit a; b pushes out one that never comes again, and so does c.
        let tally = replay(&golden, Cost::Value, 60);
        assert_eq!((tally.hits, tally.refused), (2, 0));
        assert_eq!(replay(&golden, Cost::Value, 30).refused, 1, "d never fits");
    }

    /// The most hits that any order of evictions comes to, tried out.
    fn best(keys: &[u8], held: &mut Vec<u8>, size: usize) -> u64 {
        let Some((key, rest)) = keys.split_first() else { return 0 };
        if held.contains(key) {
            return 1 + best(rest, held, size);
        }
        if held.len() < size {
            held.push(*key);
            let hits = best(rest, held, size);
            held.pop();
            return hits;
        }
        let instead_of = |at| {
            let gone = std::mem::replace(&mut held[at], *key);
            let hits = best(rest, held, size);
            held[at] = gone;
            hits
        };
        (0..size).map(instead_of).max().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn nothing_hits_more_often(keys in prop::collection::vec(0..6u8, 0..14), size in 1..4usize) {
            let asked: Vec<(u8, u64)> = keys.iter().map(|key| (*key, 1)).collect();
            prop_assert_eq!(replay(&asked, Cost::Object, size as u64).hits, best(&keys, &mut Vec::new(), size));
        }
    }
}
