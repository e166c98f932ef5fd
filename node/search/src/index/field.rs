//! The index of one field, of any type.

use super::numbers::Numbers;
use super::points::Points;
use super::terms::Terms;
use crate::document::FieldValue;
use crate::results::SortKey;
use crate::schema::{Field, FieldFlag, FieldKind, Schema};
use crate::text::{lowercase, words};
use crate::vector::Vectors;
use crate::{DocId, row_of};
use roaring::RoaringBitmap;
use std::borrow::Cow;

/// How much of a string is kept for SORTBY, unless its field is SORTABLE.
const SORT_PREFIX_BYTES: usize = 256;

/// The memory of a document's rows in the tables of one field.
const ROW_BYTES: usize = 40;

/// Only the structure that suits the field's type has any contents.
pub(super) struct FieldIndex {
    pub(super) terms: Terms,
    pub(super) numbers: Numbers,
    pub(super) points: Points,
    pub(super) vectors: Option<Vectors>,
    /// The documents that have the field.
    pub(super) present: RoaringBitmap,
    /// The string by which each document is sorted.
    sort_texts: Vec<Option<Box<[u8]>>>,
}

impl FieldIndex {
    pub(super) fn new(schema: &Schema, field: &Field) -> FieldIndex {
        FieldIndex {
            terms: Terms::new((field.is_text() && !field.has(FieldFlag::NoStem)).then_some(schema.language)),
            numbers: Numbers::default(),
            points: Points::default(),
            vectors: if let FieldKind::Vector(options) = field.kind {
                Some(Vectors::new(options))
            } else {
                None
            },
            present: RoaringBitmap::new(),
            sort_texts: Vec::new(),
        }
    }

    /// Sets a document's value, and returns the memory that it takes.
    pub(super) fn set(&mut self, schema: &Schema, field: &Field, id: DocId, value: &FieldValue<'_>) -> usize {
        let value_bytes = match value {
            FieldValue::Missing => {
                self.remove(field, id);
                return ROW_BYTES;
            }
            FieldValue::Numbers(numbers) => self.numbers.set(id, numbers),
            FieldValue::Points(points) => self.points.set(id, points),
            FieldValue::Vectors(values) => self.vectors.as_mut().map_or(0, |vectors| vectors.set(id, values)),
            FieldValue::Strings(strings) => {
                let sort_text = strings.first().map(|text| sort_text(field, text));
                let sort_bytes = sort_text.as_ref().map_or(0, |text| text.len().next_multiple_of(16));
                *row_of(&mut self.sort_texts, id) = sort_text;
                sort_bytes + self.set_terms(schema, field, id, strings)
            }
        };
        self.present.insert(id);
        ROW_BYTES + value_bytes
    }

    fn set_terms(&mut self, schema: &Schema, field: &Field, id: DocId, strings: &[Cow<'_, [u8]>]) -> usize {
        let keeps_empty = field.has(FieldFlag::IndexEmpty);
        match field.kind {
            _ if field.has(FieldFlag::NoIndex) => 0,
            FieldKind::Tag { separator } => {
                let keeps_case = field.has(FieldFlag::CaseSensitive);
                let tags = strings
                    .iter()
                    .flat_map(|text| text.split(|byte| Some(*byte) == separator))
                    .map(|tag| tag.trim_ascii().to_vec())
                    .filter(|tag| keeps_empty || !tag.is_empty())
                    .map(|tag| if keeps_case { tag } else { lowercase(tag) });
                self.terms.set(id, std::iter::once(tags))
            }
            _ => {
                let texts = strings.iter().map(|text| {
                    let empty = (keeps_empty && text.is_empty()).then(Vec::new);
                    words(text).filter(|word| !schema.is_stop_word(word)).chain(empty)
                });
                self.terms.set(id, texts)
            }
        }
    }

    pub(super) fn remove(&mut self, field: &Field, id: DocId) {
        if !self.present.remove(id) {
            return;
        }
        match field.kind {
            FieldKind::Vector(_) => self.vectors.iter_mut().for_each(|vectors| vectors.remove(id)),
            FieldKind::Numeric => _ = self.numbers.set(id, &[]),
            FieldKind::Geo => _ = self.points.set(id, &[]),
            FieldKind::Text { .. } | FieldKind::Tag { .. } => {
                self.sort_texts[id as usize] = None;
                self.terms.remove(id);
            }
        }
    }

    pub(super) fn sort_key(&self, id: DocId) -> SortKey<&[u8]> {
        match (self.numbers.of(id).first(), self.sort_texts.get(id as usize)) {
            (Some(number), _) => SortKey::Number(*number),
            (_, Some(Some(text))) => SortKey::Text(text),
            _ => SortKey::Missing,
        }
    }
}

fn sort_text(field: &Field, text: &[u8]) -> Box<[u8]> {
    if !field.has(FieldFlag::Sortable) {
        text[..text.len().min(SORT_PREFIX_BYTES)].into()
    } else if field.has(FieldFlag::Unnormalized) {
        text.into()
    } else {
        lowercase(text.to_vec()).into()
    }
}
