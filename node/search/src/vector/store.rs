//! Stores vectors without gaps, so that a scan reads memory in order and a removal gives memory back.

use super::distance::{dot_products, squared_distances};
use super::options::{Element, Metric};
use super::sketch::{Scaling, Sketch};
use super::{Neighbour, VectorId, VectorOptions};
use crate::row_of;
use half::{bf16, f16, slice::HalfFloatSliceExt};
use pulp::Arch;
use std::borrow::Cow;

/// Rows are allocated in chunks, so that growing never copies all of them.
const CHUNK_ROWS: usize = 128;

/// The number of rows whose distances are computed together.
const GROUP_ROWS: usize = 4;

/// A vector from which distances are measured.
pub(crate) struct Probe<'a> {
    pub(super) values: Cow<'a, [f32]>,
    /// The inverse of its length, or 0 for a vector of zeros.
    pub(super) scale: f32,
}

impl<'a> Probe<'a> {
    pub(crate) fn new(values: &'a [f32]) -> Probe<'a> {
        let length = values.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt();
        Probe { values: values.into(), scale: if length > 0.0 { length.recip() as f32 } else { 0.0 } }
    }
}

#[derive(Clone, Copy, Default)]
struct Place {
    row: u32,
    scale: f32,
    scaling: Scaling,
}

struct Matrix<T> {
    width: usize,
    chunks: Vec<Vec<T>>,
}

impl<T: Copy> Matrix<T> {
    fn new(width: usize) -> Matrix<T> {
        Matrix { width, chunks: Vec::new() }
    }

    #[inline]
    fn row(&self, row: usize) -> &[T] {
        &self.chunks[row / CHUNK_ROWS][row % CHUNK_ROWS * self.width..][..self.width]
    }

    fn push(&mut self, values: impl Iterator<Item = T>) {
        match self.chunks.last_mut().filter(|chunk| chunk.len() < CHUNK_ROWS * self.width) {
            Some(chunk) => chunk.extend(values),
            None => self.chunks.push(values.collect()),
        }
    }

    /// Removes a row, and moves the last one into its place.
    fn swap_remove(&mut self, row: usize) {
        let Some(chunk) = self.chunks.last_mut() else { return };
        let last = chunk.split_off(chunk.len() - self.width);
        let start = row % CHUNK_ROWS * self.width;
        if let Some(gap) = self.chunks[row / CHUNK_ROWS].get_mut(start..start + self.width) {
            gap.copy_from_slice(&last);
        }
        self.chunks.pop_if(|chunk| chunk.is_empty());
    }
}

enum Rows {
    Float32(Matrix<f32>),
    Float16(Matrix<f16>),
    BFloat16(Matrix<bf16>),
    /// Each element is its byte plus this offset.
    Bytes(Matrix<u8>, f32),
}

/// The vectors of one field. The methods that take a number require that it is in use.
pub(super) struct Store {
    pub(super) arch: Arch,
    pub(super) metric: Metric,
    rows: Rows,
    /// The same rows as sketches. Only a field with a graph has any.
    sketches: Matrix<i8>,
    has_graph: bool,
    /// The vector of each row.
    ids: Vec<VectorId>,
    /// The place of each vector.
    places: Vec<Place>,
    /// The work of one distance.
    pub(super) work: u64,
}

impl Store {
    pub(super) fn new(options: VectorOptions) -> Store {
        let width = options.dimensions;
        Store {
            arch: Arch::new(),
            metric: options.metric,
            rows: match options.element {
                Element::Float32 | Element::Float64 => Rows::Float32(Matrix::new(width)),
                Element::Float16 => Rows::Float16(Matrix::new(width)),
                Element::BFloat16 => Rows::BFloat16(Matrix::new(width)),
                Element::Int8 => Rows::Bytes(Matrix::new(width), i8::MIN.into()),
                Element::UInt8 => Rows::Bytes(Matrix::new(width), 0.0),
            },
            sketches: Matrix::new(width),
            has_graph: options.graph.is_some(),
            ids: Vec::new(),
            places: Vec::new(),
            work: 16 + width as u64 / 4,
        }
    }

    /// Returns all vectors, in the order in which they are quickest to read.
    pub(super) fn ids(&self) -> &[VectorId] {
        &self.ids
    }

    pub(super) fn insert(&mut self, id: VectorId, values: &[f32]) {
        let probe = Probe::new(values);
        let mut place = Place { row: self.ids.len() as u32, scale: probe.scale, scaling: Scaling::default() };
        if self.has_graph {
            let sketch = Sketch::new(&probe, self.metric);
            self.sketches.push(sketch.codes.iter().copied());
            place.scaling = sketch.scaling;
        }
        *row_of(&mut self.places, id) = place;
        self.ids.push(id);
        match &mut self.rows {
            Rows::Float32(matrix) => matrix.push(values.iter().copied()),
            Rows::Float16(matrix) => matrix.push(values.iter().copied().map(f16::from_f32)),
            Rows::BFloat16(matrix) => matrix.push(values.iter().copied().map(bf16::from_f32)),
            Rows::Bytes(matrix, offset) => matrix.push(values.iter().map(|value| (value - *offset) as u8)),
        }
    }

    pub(super) fn remove(&mut self, id: VectorId) {
        let row = self.places[id as usize].row;
        let removed = self.ids.swap_remove(row as usize);
        debug_assert_eq!(removed, id);
        if let Some(moved) = self.ids.get(row as usize) {
            self.places[*moved as usize].row = row;
        }
        self.sketches.swap_remove(row as usize);
        match &mut self.rows {
            Rows::Float32(matrix) => matrix.swap_remove(row as usize),
            Rows::Float16(matrix) => matrix.swap_remove(row as usize),
            Rows::BFloat16(matrix) => matrix.swap_remove(row as usize),
            Rows::Bytes(matrix, _) => matrix.swap_remove(row as usize),
        }
    }

    pub(super) fn has_values(&self, id: VectorId, values: &[f32]) -> bool {
        self.probe(id).values == values
    }

    #[inline]
    pub(super) fn probe(&self, id: VectorId) -> Probe<'_> {
        let Place { row, scale, .. } = self.places[id as usize];
        let values = match &self.rows {
            Rows::Float32(matrix) => matrix.row(row as usize).into(),
            Rows::Float16(matrix) => matrix.row(row as usize).to_f32_vec().into(),
            Rows::BFloat16(matrix) => matrix.row(row as usize).to_f32_vec().into(),
            Rows::Bytes(matrix, offset) => {
                matrix.row(row as usize).iter().map(|byte| f32::from(*byte) + offset).collect()
            }
        };
        Probe { values, scale }
    }

    #[inline]
    pub(super) fn sketch(&self, id: VectorId) -> Sketch<'_> {
        let Place { row, scaling, .. } = self.places[id as usize];
        Sketch { codes: self.sketches.row(row as usize).into(), scaling }
    }

    pub(super) fn measure(&self, probe: &Probe<'_>, id: VectorId) -> Neighbour {
        self.measure_group(probe, [id])[0]
    }

    #[inline]
    pub(super) fn measure_all(&self, probe: &Probe<'_>, ids: &[VectorId], mut visit: impl FnMut(Neighbour)) {
        let (groups, rest) = ids.as_chunks::<GROUP_ROWS>();
        for group in groups {
            self.measure_group(probe, *group).into_iter().for_each(&mut visit);
        }
        rest.iter().for_each(|id| visit(self.measure(probe, *id)));
    }

    fn measure_group<const N: usize>(&self, probe: &Probe<'_>, ids: [VectorId; N]) -> [Neighbour; N] {
        let others = ids.map(|id| self.probe(id));
        let rows = others.each_ref().map(|other| &*other.values);
        let sums = match self.metric {
            Metric::L2 => squared_distances(self.arch, &probe.values, rows),
            Metric::InnerProduct | Metric::Cosine => dot_products(self.arch, &probe.values, rows),
        };
        std::array::from_fn(|at| {
            let distance = match self.metric {
                Metric::L2 => sums[at],
                Metric::InnerProduct => 1.0 - sums[at],
                Metric::Cosine => cosine_distance(sums[at] * (probe.scale * others[at].scale)),
            };
            // Huge values can overflow.
            Neighbour { distance: if distance.is_nan() { f32::INFINITY } else { distance }, id: ids[at] }
        })
    }
}

/// A distance within the rounding error is 0, so that a vector is found within a radius of 0 around itself.
fn cosine_distance(cosine: f32) -> f32 {
    if cosine >= 1.0 - 4.0 * f32::EPSILON { 0.0 } else { (1.0 - cosine).min(2.0) }
}
