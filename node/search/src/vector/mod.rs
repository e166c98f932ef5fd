//! The index of a VECTOR field. FLAT compares the query with every vector, and HNSW follows a graph.
//!
//! ```text
//! set --> unlinked --link--> linked --remove--> retired --repair--> free
//! ```
//! Linking a vector and repairing the graph around a removed one are slow, so both happen in the background. Until then, a search
//! compares an unlinked vector directly, and passes through a retired one. So a search is complete at any time, and waits for neither.

mod distance;
mod graph;
mod options;
mod sketch;
mod store;

pub(crate) use options::{ELEMENTS, Element, GraphOptions, METRICS, VectorOptions};
pub(crate) use store::Probe;

use crate::{Budget, DocId, Error, row_of};
use graph::{Graph, Walk};
use roaring::RoaringBitmap;
use sketch::Estimator;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cmp::Ordering;
use store::Store;

/// The number of a vector within one field. A document may have several.
type VectorId = u32;

/// The owner of a vector that no document has any more.
const NOBODY: DocId = DocId::MAX;

/// Up to this many candidates are always compared directly.
const MAX_ALWAYS_EXACT: u64 = 1_000;

/// The number of vectors that a scan compares between two checks of its budget.
const SCAN_STEP: usize = 256;

/// One step in the background links vectors with this many dimensions in all, or repairs twice as many. A search may wait for one step.
const DIMENSIONS_PER_STEP: usize = 256;
const MAX_LINKS_PER_STEP: usize = 4;

/// The memory of a vector besides its values, and that of a graph's node besides its links.
const PLACE_BYTES: usize = 48;
const NODE_BYTES: usize = 96;

/// How a query trades time for accuracy in a graph. `None` stands for the field's own value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effort {
    pub(crate) ef_runtime: Option<usize>,
    pub(crate) epsilon: Option<f64>,
    pub(crate) is_exact: bool,
}

/// A vector and its distance from another. The distance is never NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Neighbour {
    distance: f32,
    id: VectorId,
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
    of_document: Vec<SmallVec<VectorId, 2>>,
    /// The document of each vector.
    owners: Vec<DocId>,
    /// The vectors that have yet to be linked into the graph.
    unlinked: RoaringBitmap,
    /// The vectors that are only in the graph, and no longer in a document.
    retired: RoaringBitmap,
    /// The unused numbers below the length of `owners`.
    free: RoaringBitmap,
}

/// What one search asks for.
#[derive(Clone, Copy)]
pub(crate) struct VectorQuery<'a> {
    pub(crate) probe: &'a Probe<'a>,
    pub(crate) effort: Effort,
    /// The documents that may be found.
    pub(crate) within: &'a RoaringBitmap,
}

impl Vectors {
    pub(crate) fn new(options: VectorOptions) -> Vectors {
        Vectors {
            options,
            store: Store::new(options),
            graph: options.graph.map(Graph::new),
            members: RoaringBitmap::new(),
            of_document: Vec::new(),
            owners: Vec::new(),
            unlinked: RoaringBitmap::new(),
            retired: RoaringBitmap::new(),
            free: RoaringBitmap::new(),
        }
    }

    /// Sets a document's vectors, and returns the memory that they take.
    pub(crate) fn set(&mut self, document: DocId, vectors: &[Vec<f32>]) -> usize {
        let present = self.of(document);
        let is_unchanged = present.len() == vectors.len()
            && present.iter().zip(vectors).all(|(id, values)| self.store.has_values(*id, values));
        if !is_unchanged {
            self.remove(document);
            *row_of(&mut self.of_document, document) =
                vectors.iter().map(|values| self.add(document, values)).collect();
            self.members.insert(document);
        }
        vectors.len() * self.vector_bytes()
    }

    fn add(&mut self, document: DocId, values: &[f32]) -> VectorId {
        let id = self.free.min().unwrap_or(self.owners.len() as VectorId);
        self.free.remove(id);
        *row_of(&mut self.owners, id) = document;
        self.store.insert(id, values);
        self.unlinked.extend(self.graph.is_some().then_some(id));
        id
    }

    pub(crate) fn remove(&mut self, document: DocId) {
        if !self.members.remove(document) {
            return;
        }
        for id in std::mem::take(&mut self.of_document[document as usize]) {
            self.owners[id as usize] = NOBODY;
            if self.graph.is_some() && !self.unlinked.remove(id) {
                self.retired.insert(id);
            } else {
                self.release(id);
            }
        }
    }

    fn release(&mut self, id: VectorId) {
        self.store.remove(id);
        self.free.insert(id);
    }

    fn of(&self, document: DocId) -> &[VectorId] {
        self.of_document.get(document as usize).map_or(&[], |ids| ids)
    }

    fn vector_bytes(&self) -> usize {
        // A node has up to twice `links` links, and both ends store each one.
        let link_bytes = |graph: GraphOptions| 4 * graph.links * size_of::<VectorId>();
        let sketch_bytes = self.options.dimensions;
        let node_bytes = self.options.graph.map_or(0, |graph| NODE_BYTES + link_bytes(graph) + sketch_bytes);
        self.options.stored_bytes() + PLACE_BYTES + node_bytes
    }

    /// Returns the memory of all vectors, including the retired ones.
    pub(crate) fn size_bytes(&self) -> u64 {
        (self.store.ids().len() * self.vector_bytes()) as u64
    }

    pub(crate) fn unlinked_len(&self) -> u64 {
        self.unlinked.len()
    }

    pub(crate) fn retired_len(&self) -> u64 {
        self.retired.len()
    }

    /// Returns the number of vectors that are in the graph and in a document.
    fn linked_len(&self) -> u64 {
        self.store.ids().len() as u64 - self.unlinked.len() - self.retired.len()
    }

    /// Does one step of work on the graph. Repairs come first, because they give memory back.
    pub(crate) fn maintain(&mut self) {
        let links = (DIMENSIONS_PER_STEP / self.options.dimensions).clamp(1, MAX_LINKS_PER_STEP);
        if !self.retired.is_empty() {
            return (0..2 * links).for_each(|_| self.repair_next());
        }
        for _ in 0..links {
            let (Some(graph), Some(id)) = (&mut self.graph, self.unlinked.min()) else { return };
            graph.insert(&self.store, id);
            self.unlinked.remove(id);
        }
    }

    fn repair_next(&mut self) {
        let (Some(graph), Some(retired)) = (&mut self.graph, self.retired.max()) else { return };
        let is_live = |id: VectorId| self.owners[id as usize] != NOBODY;
        // A node that has lost most of its neighbours could be missed, so it is linked anew. A node that this leaves as weak stays.
        for weak in graph.remove(&self.store, retired, &is_live) {
            if self.unlinked.insert(weak) {
                graph.remove(&self.store, weak, &is_live);
            }
        }
        self.retired.remove(retired);
        self.release(retired);
    }

    /// Returns the distance of a document's nearest vector.
    pub(crate) fn distance(&self, probe: &Probe<'_>, document: DocId) -> Option<f32> {
        self.of(document)
            .iter()
            .map(|id| self.store.measure(probe, *id))
            .min()
            .map(|nearest| nearest.distance)
    }

    /// Returns the `count` documents with the nearest vectors.
    pub(crate) fn nearest(
        &self,
        query: VectorQuery<'_>,
        count: usize,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let mut best = Vec::new();
        // The farthest vector that can still be among the results.
        let mut cutoff = None;
        let mut offer = |neighbour: Neighbour| {
            if cutoff.is_none_or(|cutoff| neighbour < cutoff) {
                best.push(neighbour);
            }
            if best.len() / 2 > count {
                self.keep_nearest(&mut best, count);
                cutoff = best.last().copied().filter(|_| best.len() == count);
            }
        };
        let has_enough = |found: &[Neighbour]| self.documents_of(found).len() >= count as u64;
        self.search(query, count, has_enough, budget, &mut offer)?;
        self.keep_nearest(&mut best, count);
        Ok(self.documents_of(&best))
    }

    /// Keeps the nearest vector of each of the `count` nearest documents.
    fn keep_nearest(&self, neighbours: &mut Vec<Neighbour>, count: usize) {
        neighbours.sort_unstable();
        let mut seen = RoaringBitmap::new();
        neighbours.retain(|neighbour| seen.insert(self.owners[neighbour.id as usize]));
        neighbours.truncate(count);
    }

    fn documents_of(&self, neighbours: &[Neighbour]) -> RoaringBitmap {
        neighbours.iter().map(|neighbour| self.owners[neighbour.id as usize]).collect()
    }

    /// Returns the documents that have a vector at a distance of at most `radius`.
    pub(crate) fn in_range(
        &self,
        query: VectorQuery<'_>,
        radius: f32,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let mut matches = RoaringBitmap::new();
        let mut offer = |neighbour: Neighbour| {
            if neighbour.distance <= radius {
                matches.insert(self.owners[neighbour.id as usize]);
            }
        };
        let epsilon = query.effort.epsilon.unwrap_or(self.options.graph.unwrap_or_default().epsilon);
        // The farthest results of a search are the least reliable, so half of them must be outside the range.
        let has_enough =
            |found: &[Neighbour]| found[found.len() / 2].distance > radius * (1.0 + epsilon as f32);
        self.search(query, 1, has_enough, budget, &mut offer)?;
        Ok(matches)
    }

    /// Offers the results of ever wider searches of the graph once `has_enough` accepts them, and then the unlinked vectors. Offers
    /// all vectors if that is quicker.
    fn search(
        &self,
        query: VectorQuery<'_>,
        mut breadth: usize,
        has_enough: impl Fn(&[Neighbour]) -> bool,
        budget: &mut Budget<'_>,
        offer: &mut impl FnMut(Neighbour),
    ) -> Result<(), Error> {
        let candidates = self.members.intersection_len(query.within);
        let is_unfiltered = candidates == self.members.len();
        let accepts = |id: VectorId| {
            let owner = self.owners[id as usize];
            owner != NOBODY && (is_unfiltered || query.within.contains(owner))
        };
        while let Some(found) = self.search_graph(query, breadth, candidates, &accepts, budget)? {
            if has_enough(&found) {
                found.into_iter().for_each(&mut *offer);
                budget.spend(4 * self.unlinked.len())?;
                let unlinked: Vec<VectorId> = self.unlinked.iter().filter(|id| accepts(*id)).collect();
                return self.scan(query.probe, &unlinked, budget, offer);
            }
            breadth = 4 * found.len();
        }
        budget.require(self.store.work * candidates)?;
        let all: Cow<'_, [VectorId]> = if is_unfiltered && self.retired.is_empty() {
            self.store.ids().into()
        } else {
            (&self.members & query.within).iter().flat_map(|document| self.of(document)).copied().collect()
        };
        self.scan(query.probe, &all, budget, offer)
    }

    /// Finds at least `count` near vectors among the linked ones of `documents` documents. Returns `None` if a scan is quicker, or is
    /// necessary.
    fn search_graph(
        &self,
        query: VectorQuery<'_>,
        count: usize,
        documents: u64,
        accepts: &dyn Fn(VectorId) -> bool,
        budget: &mut Budget<'_>,
    ) -> Result<Option<Vec<Neighbour>>, Error> {
        let Some(graph) = self.graph.as_ref().filter(|_| !query.effort.is_exact) else { return Ok(None) };
        let breadth = query.effort.ef_runtime.unwrap_or(graph.options.ef_runtime).max(count);
        let nodes = (self.linked_len() + self.retired.len()) as f64;
        let candidates = self.linked_len() as f64 * documents as f64 / self.members.len().max(1) as f64;
        // The stricter the filter, the more nodes a search passes before it has enough results.
        let visits = breadth as f64 * graph.options.links as f64 * nodes / candidates;
        if candidates <= MAX_ALWAYS_EXACT as f64 || visits >= candidates {
            return Ok(None);
        }
        let walk = Walk { from: Estimator::of_query(&self.store, query.probe), breadth, accepts };
        let ids: Vec<VectorId> = graph.search(&walk, budget)?.iter().map(|neighbour| neighbour.id).collect();
        let mut found = Vec::with_capacity(ids.len());
        self.scan(query.probe, &ids, budget, &mut |exact| found.push(exact))?;
        found.sort_unstable();
        Ok((found.len() >= breadth).then_some(found))
    }

    fn scan(
        &self,
        probe: &Probe<'_>,
        ids: &[VectorId],
        budget: &mut Budget<'_>,
        visit: &mut impl FnMut(Neighbour),
    ) -> Result<(), Error> {
        budget.require(self.store.work * ids.len() as u64)?;
        for step in ids.chunks(SCAN_STEP) {
            budget.spend(self.store.work * step.len() as u64)?;
            self.store.measure_all(probe, step, &mut *visit);
        }
        Ok(())
    }
}
