//! Extracts the values of a document's indexed fields.

use crate::args::number;
use crate::error::{Error, excerpt};
use crate::geo::{Point, parse_point};
use crate::schema::{Field, FieldKind};
use crate::vector::VectorOptions;
use bytes::Bytes;
use predis_json::{Path, Type, Value};
use std::borrow::Cow;

/// One version of a key.
#[derive(Clone, Copy, Debug)]
pub struct Document<'a> {
    /// The names and values of a hash's fields. A JSON document has one, named `$`, with its text.
    pub fields: &'a [(Bytes, Bytes)],
    /// The time after which searches omit it.
    pub expire_at_ms: Option<u64>,
    /// A number that [`Match`](crate::Match) repeats, so that the caller can tell whether the key has changed since.
    pub version: u64,
}

/// The value of an indexed field. In JSON, a path may match several values.
pub(crate) enum FieldValue<'a> {
    Missing,
    Strings(Vec<Cow<'a, [u8]>>),
    Numbers(Vec<f64>),
    Points(Vec<Point>),
    Vectors(Vec<Vec<f32>>),
}

pub(crate) fn parse_path(text: &[u8]) -> Result<Path, Error> {
    Path::parse(text).map_err(|_| Error::Invalid(format!("Invalid JSONPath '{}'", excerpt(text))))
}

impl<'a> Document<'a> {
    pub(crate) fn get(&self, name: &[u8]) -> Option<&'a Bytes> {
        self.fields.iter().find(|(other, _)| other == name).map(|(_, value)| value)
    }

    pub(crate) fn select(&self, path: &Path) -> Result<Vec<Value<'a>>, predis_json::Error> {
        self.get(b"$").map_or(Ok(Vec::new()), |text| path.select(text))
    }

    /// Returns the value of a field, or the reason why it does not have the field's type.
    pub(crate) fn value(&self, field: &Field) -> Result<FieldValue<'a>, String> {
        let value = match &field.path {
            Some(path) => self
                .select(path)
                .map_err(|error| error.to_string())
                .and_then(|found| from_json(field.kind, found)),
            None => self
                .get(&field.identifier)
                .map_or(Ok(FieldValue::Missing), |bytes| from_hash(field.kind, bytes)),
        };
        value.map_err(|reason| format!("Invalid value in field {}: {reason}", excerpt(&field.name)))
    }
}

fn from_hash(kind: FieldKind, bytes: &[u8]) -> Result<FieldValue<'_>, String> {
    Ok(match kind {
        FieldKind::Text { .. } | FieldKind::Tag { .. } => FieldValue::Strings(vec![bytes.into()]),
        FieldKind::Numeric => FieldValue::Numbers(vec![to_number(bytes)?]),
        FieldKind::Geo => FieldValue::Points(vec![parse_point(bytes)?]),
        FieldKind::Vector(options) => FieldValue::Vectors(vec![options.decode(bytes)?]),
    })
}

fn from_json(kind: FieldKind, mut matches: Vec<Value<'_>>) -> Result<FieldValue<'_>, String> {
    if matches.iter().all(|value| value.kind() == Type::Null) {
        return Ok(FieldValue::Missing);
    }
    if let [array] = matches[..]
        && array.kind() == Type::Array
    {
        matches = array.children().collect();
    }
    let values = matches.iter().copied().filter(|value| value.kind() != Type::Null);
    Ok(match kind {
        FieldKind::Vector(options) if matches.iter().any(|value| value.kind() == Type::Array) => {
            let vector = |array: Value<'_>| to_vector(options, array.children());
            FieldValue::Vectors(values.map(vector).collect::<Result<_, _>>()?)
        }
        FieldKind::Vector(options) => FieldValue::Vectors(vec![to_vector(options, matches.iter().copied())?]),
        FieldKind::Geo => FieldValue::Points(
            values.map(|value| parse_point(&to_string(kind, value)?)).collect::<Result<_, _>>()?,
        ),
        FieldKind::Numeric => {
            FieldValue::Numbers(values.map(|value| to_number(value.text)).collect::<Result<_, _>>()?)
        }
        _ => FieldValue::Strings(values.map(|value| to_string(kind, value)).collect::<Result<_, _>>()?),
    })
}

fn to_number(text: &[u8]) -> Result<f64, String> {
    number(text).ok_or_else(|| format!("'{}' is not a number", excerpt(text)))
}

fn to_string(kind: FieldKind, value: Value<'_>) -> Result<Cow<'_, [u8]>, String> {
    if matches!((kind, value.kind()), (FieldKind::Tag { .. }, Type::Boolean)) {
        return Ok(value.text.into());
    }
    value.string().ok_or_else(|| format!("{} is not a string", excerpt(value.text)))
}

fn to_vector<'a>(
    options: VectorOptions,
    elements: impl Iterator<Item = Value<'a>>,
) -> Result<Vec<f32>, String> {
    let numbers = elements.map(|element| to_number(element.text).map(|number| options.element.round(number)));
    options.validate(numbers.collect::<Result<_, _>>()?)
}
