//! The index of a VECTOR field. FLAT compares the query with every vector, and HNSW follows a graph.
//!
//! Linking a vector into the graph is slow, so it happens later. Until then, every search compares that vector directly. A
//! search is therefore complete at any time, and only gets faster.

mod distance;
mod graph;
mod store;

pub(crate) use store::Probe;

use crate::{Budget, DocId, Error};
use graph::{Graph, Walk};
use half::f16;
use roaring::RoaringBitmap;
use std::cmp::Ordering;
use std::collections::BinaryHeap;
use store::Store;

/// Up to this many candidates are always compared directly.
const MAX_ALWAYS_EXACT: u64 = 1_000;

/// The number of vectors that a scan compares between two checks of its budget.
const SCAN_STEP: usize = 256;

/// The memory of a vector besides its values, and that of a graph's node besides its links.
const PLACE_BYTES: usize = 16;
const NODE_BYTES: usize = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Element {
    Float32,
    Float16,
}

pub(crate) const ELEMENTS: &[(&str, Element)] =
    &[("FLOAT32", Element::Float32), ("FLOAT16", Element::Float16)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the dot product.
    InnerProduct,
    /// One minus the cosine of the angle.
    Cosine,
}

pub(crate) const METRICS: &[(&str, Metric)] =
    &[("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];

#[derive(Clone, Copy, Debug)]
pub(crate) struct GraphOptions {
    /// `M`, the number of links that a new node gets.
    pub(crate) links: usize,
    pub(crate) ef_construction: usize,
    pub(crate) ef_runtime: usize,
    /// The fraction by which a range query looks beyond its radius.
    pub(crate) epsilon: f64,
}

impl Default for GraphOptions {
    fn default() -> GraphOptions {
        GraphOptions { links: 16, ef_construction: 200, ef_runtime: 50, epsilon: 0.01 }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct VectorOptions {
    pub(crate) element: Element,
    pub(crate) dimensions: usize,
    pub(crate) metric: Metric,
    /// It is `None` for FLAT.
    pub(crate) graph: Option<GraphOptions>,
}

impl VectorOptions {
    fn size_bytes(self) -> usize {
        self.dimensions * if self.element == Element::Float32 { size_of::<f32>() } else { size_of::<f16>() }
    }

    /// Reads a vector of little-endian elements.
    pub(crate) fn decode(self, blob: &[u8]) -> Result<Vec<f32>, String> {
        if blob.len() != self.size_bytes() {
            return Err(format!(
                "vector blob size ({}) does not match index's expected size ({})",
                blob.len(),
                self.size_bytes()
            ));
        }
        self.validate(match self.element {
            Element::Float32 => blob.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect(),
            Element::Float16 => {
                blob.as_chunks().0.iter().map(|bytes| f16::from_le_bytes(*bytes).into()).collect()
            }
        })
    }

    /// Rounds a number to the precision of an element.
    pub(crate) fn round(self, number: f64) -> f32 {
        if self.element == Element::Float32 { number as f32 } else { f16::from_f64(number).into() }
    }

    pub(crate) fn validate(self, values: Vec<f32>) -> Result<Vec<f32>, String> {
        if values.len() != self.dimensions {
            Err(format!("vector has {} dimensions instead of {}", values.len(), self.dimensions))
        } else if values.iter().all(|value| value.is_finite()) {
            Ok(values)
        } else {
            Err("vector has an element that is not a finite number".to_owned())
        }
    }
}

/// How a query trades time for accuracy in a graph. `None` stands for the field's own value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effort {
    pub(crate) ef_runtime: Option<usize>,
    pub(crate) epsilon: Option<f64>,
    pub(crate) is_exact: bool,
}

/// A document and its distance from some vector. The distance is never NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Neighbour {
    pub(crate) distance: f32,
    pub(crate) id: DocId,
}

impl Eq for Neighbour {}

impl Ord for Neighbour {
    fn cmp(&self, other: &Neighbour) -> Ordering {
        self.distance.total_cmp(&other.distance).then(self.id.cmp(&other.id))
    }
}

impl PartialOrd for Neighbour {
    fn partial_cmp(&self, other: &Neighbour) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The vectors of one field.
pub(crate) struct Vectors {
    options: VectorOptions,
    store: Store,
    graph: Option<Graph>,
    /// The documents that have a vector.
    members: RoaringBitmap,
    /// Those among them that have yet to be linked into the graph.
    unlinked: RoaringBitmap,
}

impl Vectors {
    pub(crate) fn new(options: VectorOptions) -> Vectors {
        Vectors {
            options,
            store: Store::new(options),
            graph: options.graph.map(Graph::new),
            members: RoaringBitmap::new(),
            unlinked: RoaringBitmap::new(),
        }
    }

    /// Sets a document's vector, and returns the memory that it takes.
    pub(crate) fn set(&mut self, id: DocId, values: &[f32]) -> usize {
        if !self.members.contains(id) || !self.store.has_values(id, values) {
            self.remove(id);
            self.members.insert(id);
            self.store.insert(id, values);
            self.unlinked.extend(self.graph.is_some().then_some(id));
        }
        // A node has up to twice `links` links, and both ends store each one.
        let node_bytes =
            self.options.graph.map_or(0, |graph| NODE_BYTES + 4 * graph.links * size_of::<DocId>());
        self.options.size_bytes() + PLACE_BYTES + node_bytes
    }

    pub(crate) fn remove(&mut self, id: DocId) {
        if !self.members.remove(id) {
            return;
        }
        if let Some(graph) = &mut self.graph
            && !self.unlinked.remove(id)
        {
            graph.remove(&self.store, id);
        }
        self.store.remove(id);
    }

    pub(crate) fn unlinked_len(&self) -> u64 {
        self.unlinked.len()
    }

    /// Links one vector into the graph. Returns false if there is none left.
    pub(crate) fn link_next(&mut self) -> bool {
        let (Some(graph), Some(id)) = (&mut self.graph, self.unlinked.min()) else { return false };
        graph.insert(&self.store, id);
        self.unlinked.remove(id)
    }

    pub(crate) fn distance(&self, probe: &Probe<'_>, id: DocId) -> Option<f32> {
        self.members.contains(id).then(|| self.store.measure(probe, id).distance)
    }

    /// Returns the `count` nearest of the documents in `within`, nearest first.
    pub(crate) fn nearest(
        &self,
        probe: &Probe<'_>,
        count: usize,
        effort: Effort,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<Vec<Neighbour>, Error> {
        let mut nearest = BinaryHeap::new();
        let mut offer = |neighbour: Neighbour| {
            if nearest.len() < count {
                nearest.push(neighbour);
            } else if let Some(mut farthest) = nearest.peek_mut().filter(|farthest| neighbour < **farthest) {
                *farthest = neighbour;
            }
        };
        let found = self.search_graph(probe, count, effort, within, budget)?;
        let unsearched = if found.is_some() { &self.unlinked } else { &self.members };
        found.into_iter().flatten().for_each(&mut offer);
        self.scan(probe, &(unsearched & within), budget, offer)?;
        Ok(nearest.into_sorted_vec())
    }

    /// Returns the documents in `within` whose distance is at most `radius`.
    pub(crate) fn in_range(
        &self,
        probe: &Probe<'_>,
        radius: f32,
        effort: Effort,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let mut matches = RoaringBitmap::new();
        let mut offer = |neighbour: Neighbour| {
            if neighbour.distance <= radius {
                matches.insert(neighbour.id);
            }
        };
        let epsilon = effort.epsilon.unwrap_or(self.options.graph.unwrap_or_default().epsilon);
        let mut unsearched = &self.members;
        let mut count = 1;
        while let Some(found) = self.search_graph(probe, count, effort, within, budget)? {
            // The farthest results of a search are the least reliable, so half of them must be outside the range.
            if found[found.len() / 2].distance > radius * (1.0 + epsilon as f32) {
                found.into_iter().for_each(&mut offer);
                unsearched = &self.unlinked;
                break;
            }
            count = 4 * found.len();
        }
        self.scan(probe, &(unsearched & within), budget, offer)?;
        Ok(matches)
    }

    /// Finds at least `count` near documents among the linked ones. Returns `None` if a scan is quicker, or is necessary.
    fn search_graph(
        &self,
        probe: &Probe<'_>,
        count: usize,
        effort: Effort,
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<Option<Vec<Neighbour>>, Error> {
        let Some(graph) = self.graph.as_ref().filter(|_| !effort.is_exact) else { return Ok(None) };
        let breadth = effort.ef_runtime.unwrap_or(graph.options.ef_runtime).max(count);
        let linked = self.members.len() - self.unlinked.len();
        let candidates = self.members.intersection_len(within) - self.unlinked.intersection_len(within);
        // The stricter the filter, the more nodes a search passes before it has enough results.
        let visits = breadth as f64 * graph.options.links as f64 * linked as f64 / candidates as f64;
        if candidates <= MAX_ALWAYS_EXACT || visits >= candidates as f64 {
            return Ok(None);
        }
        let accepts = |id| candidates == linked || within.contains(id);
        let found = graph.search(&Walk { store: &self.store, probe, breadth, accepts: &accepts }, budget)?;
        Ok((found.len() >= breadth).then_some(found))
    }

    fn scan(
        &self,
        probe: &Probe<'_>,
        ids: &RoaringBitmap,
        budget: &mut Budget<'_>,
        mut visit: impl FnMut(Neighbour),
    ) -> Result<(), Error> {
        budget.require(self.store.work * ids.len())?;
        let subset: Option<Vec<DocId>> = (ids.len() < self.members.len()).then(|| ids.iter().collect());
        for step in subset.as_deref().unwrap_or(self.store.documents()).chunks(SCAN_STEP) {
            budget.spend(self.store.work * step.len() as u64)?;
            self.store.measure_all(probe, step, &mut visit);
        }
        Ok(())
    }
}
