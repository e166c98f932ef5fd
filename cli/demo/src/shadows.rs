//! The baseline caches: one per classic policy, each with the memory of all nodes, fed the same requests as the
//! cluster.
//!
//! They are the caches of `predis replay`: a node's shard and policy code with a single partition.

use super::score::SHADOWS;
use predis_replay::cache::Cache;
use predis_shard::Cost;
use predis_trace::Request;
use predis_types::PartitionCount;

/// One baseline cache per policy.
pub struct Shadows(Vec<Cache>);

impl Shadows {
    /// Creates empty caches with a budget of `memory_bytes` each, accounted as on a node.
    pub fn new(memory_bytes: u64) -> Shadows {
        let one = PartitionCount::new(1).expect("one is a power of two");
        Shadows(SHADOWS.map(|kind| Cache::new(kind, Cost::Memory, memory_bytes, one)).into())
    }

    /// One request to each.
    pub(crate) fn request(&mut self, request: &Request) {
        self.0.iter_mut().for_each(|cache| _ = cache.request(request));
    }

    /// How many requests each found, in the order of [`SHADOWS`].
    pub(crate) fn hits(&self) -> [u64; SHADOWS.len()] {
        let mut hits = [0; SHADOWS.len()];
        hits.iter_mut().zip(&self.0).for_each(|(hits, cache)| *hits = cache.tally().hits);
        hits
    }
}
