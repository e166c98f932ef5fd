//! Estimates distances from copies of the vectors with one byte for each element.
//!
//! Walking a graph is limited by the speed of memory, and these copies have a quarter of the size. Where the rounding could matter, as
//! between close vectors, the exact distance is used instead. So the graph's quality does not depend on how the vectors are distributed.

use super::distance::{byte_dot_product, prefetch};
use super::options::Metric;
use super::store::{Probe, Store};
use super::{Neighbour, VectorId};
use std::borrow::Cow;

/// An estimate is used if the distance between the two vectors is at least this many times its standard error.
const MIN_PRECISION: f32 = 200.0;

/// How the bytes of a sketch relate to its vector. For the cosine, that vector is normalized first.
#[derive(Clone, Copy, Default)]
pub(super) struct Scaling {
    /// The value for which the byte 1 stands.
    step: f32,
    squared_length: f32,
}

pub(super) struct Sketch<'a> {
    pub(super) codes: Cow<'a, [i8]>,
    pub(super) scaling: Scaling,
}

impl Sketch<'_> {
    pub(super) fn new(probe: &Probe<'_>, metric: Metric) -> Sketch<'static> {
        let Probe { values, scale } = probe;
        let step = values.iter().fold(0.0, |max: f32, value| max.max(value.abs())) / f32::from(i8::MAX);
        let factor = if metric == Metric::Cosine { *scale } else { 1.0 };
        Sketch {
            codes: values.iter().map(|value| (value / step).round() as i8).collect(),
            scaling: Scaling {
                step: step * factor,
                squared_length: values.iter().map(|value| (value * factor).powi(2)).sum(),
            },
        }
    }
}

/// Measures the distances from one vector to the stored ones.
pub(super) struct Estimator<'a> {
    pub(super) store: &'a Store,
    sketch: Sketch<'a>,
    origin: Origin<'a>,
}

enum Origin<'a> {
    Stored(VectorId),
    Query(&'a Probe<'a>),
}

impl<'a> Estimator<'a> {
    pub(super) fn of_stored(store: &'a Store, id: VectorId) -> Estimator<'a> {
        Estimator { store, sketch: store.sketch(id), origin: Origin::Stored(id) }
    }

    pub(super) fn of_query(store: &'a Store, probe: &'a Probe<'a>) -> Estimator<'a> {
        Estimator { store, sketch: Sketch::new(probe, store.metric), origin: Origin::Query(probe) }
    }

    #[inline]
    pub(super) fn measure(&self, id: VectorId) -> Neighbour {
        let other = self.store.sketch(id);
        let (left, right) = (self.sketch.scaling, other.scaling);
        let dot = byte_dot_product(self.store.arch, &self.sketch.codes, &other.codes) as f32
            * (left.step * right.step);
        let squared_distance = left.squared_length + right.squared_length - 2.0 * dot;
        // Each element's rounding error is uniform within one step, and the dot product counts twice.
        let variance =
            (left.step.powi(2) * right.squared_length + right.step.powi(2) * left.squared_length) / 3.0;
        if squared_distance > MIN_PRECISION * variance.sqrt() && squared_distance.is_finite() {
            let distance = if self.store.metric == Metric::L2 { squared_distance } else { 1.0 - dot };
            return Neighbour { distance, id };
        }
        match self.origin {
            Origin::Stored(origin) => self.store.measure(&self.store.probe(origin), id),
            Origin::Query(probe) => self.store.measure(probe, id),
        }
    }

    #[inline]
    pub(super) fn measure_all(&self, ids: &[VectorId], visit: impl FnMut(Neighbour)) {
        ids.iter().for_each(|id| prefetch(&self.store.sketch(*id).codes));
        ids.iter().map(|id| self.measure(*id)).for_each(visit);
    }

    /// Returns vectors in the order of their distance.
    pub(super) fn rank(&self, ids: &[VectorId]) -> Vec<Neighbour> {
        let mut ranked = Vec::with_capacity(ids.len());
        self.measure_all(ids, |neighbour| ranked.push(neighbour));
        ranked.sort_unstable();
        ranked
    }
}
