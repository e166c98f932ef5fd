//! The options of a VECTOR field, and how its values are read.

use half::{bf16, f16};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Element {
    Float32,
    /// The index keeps it in single precision.
    Float64,
    Float16,
    BFloat16,
    Int8,
    UInt8,
}

pub(crate) const ELEMENTS: &[(&str, Element)] = &[
    ("FLOAT32", Element::Float32),
    ("FLOAT64", Element::Float64),
    ("FLOAT16", Element::Float16),
    ("BFLOAT16", Element::BFloat16),
    ("INT8", Element::Int8),
    ("UINT8", Element::UInt8),
];

impl Element {
    /// Returns its size in a client's vector.
    fn size_bytes(self) -> usize {
        match self {
            Element::Float64 => 8,
            Element::Float32 => 4,
            Element::Float16 | Element::BFloat16 => 2,
            Element::Int8 | Element::UInt8 => 1,
        }
    }

    /// Rounds a number to the precision of an element. The result is not finite if no element can hold the number.
    pub(crate) fn round(self, number: f64) -> f32 {
        let integer = |min, max| {
            if number.fract() == 0.0 && (min..=max).contains(&number) { number as f32 } else { f32::NAN }
        };
        match self {
            Element::Float32 | Element::Float64 => number as f32,
            Element::Float16 => f16::from_f64(number).into(),
            Element::BFloat16 => bf16::from_f64(number).into(),
            Element::Int8 => integer(-128.0, 127.0),
            Element::UInt8 => integer(0.0, 255.0),
        }
    }
}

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
    /// Returns the size of one vector's values in the index.
    pub(super) fn stored_bytes(self) -> usize {
        self.dimensions * self.element.size_bytes().min(size_of::<f32>())
    }

    /// Reads a vector of little-endian elements.
    pub(crate) fn decode(self, blob: &[u8]) -> Result<Vec<f32>, String> {
        fn each<const N: usize>(blob: &[u8], read: impl Fn([u8; N]) -> f32) -> Vec<f32> {
            blob.as_chunks().0.iter().copied().map(read).collect()
        }
        let expected = self.dimensions * self.element.size_bytes();
        if blob.len() != expected {
            let size = blob.len();
            return Err(format!(
                "vector blob size ({size}) does not match index's expected size ({expected})"
            ));
        }
        self.validate(match self.element {
            Element::Float32 => each(blob, f32::from_le_bytes),
            Element::Float64 => each(blob, |bytes| f64::from_le_bytes(bytes) as f32),
            Element::Float16 => each(blob, |bytes| f16::from_le_bytes(bytes).into()),
            Element::BFloat16 => each(blob, |bytes| bf16::from_le_bytes(bytes).into()),
            Element::Int8 => each(blob, |bytes| i8::from_le_bytes(bytes).into()),
            Element::UInt8 => each(blob, |[byte]| byte.into()),
        })
    }

    pub(crate) fn validate(self, values: Vec<f32>) -> Result<Vec<f32>, String> {
        if values.len() != self.dimensions {
            Err(format!("vector has {} dimensions instead of {}", values.len(), self.dimensions))
        } else if values.iter().all(|value| value.is_finite()) {
            Ok(values)
        } else {
            Err("vector has an element that is not a finite number of the field's type".to_owned())
        }
    }
}
