//! The definition of an index: which keys it covers, and which of their fields it indexes in which way.

mod parse;

pub use parse::{is_extended, validate_definition};

use crate::text::is_default_stop_word;
use crate::vector::VectorOptions;
use bytes::Bytes;
use frostem::Algorithm;
use predis_json::Path;
use std::collections::BTreeSet;

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Hashes.
    Hash,
    /// JSON documents.
    Json,
}

pub(crate) const SOURCES: &[(&str, Source)] = &[("HASH", Source::Hash), ("JSON", Source::Json)];

/// The definition of an index.
#[derive(Debug)]
pub struct Schema {
    /// The type of its keys.
    pub source: Source,
    /// A key must begin with one of these. There is at least one, which may be empty.
    pub prefixes: Vec<Bytes>,
    /// The result of [`Schema::digest_of`].
    pub digest: u64,
    pub(crate) language: Algorithm,
    /// The factor of every document's score.
    pub(crate) score: f64,
    /// `None` stands for the default stop words.
    pub(crate) stop_words: Option<BTreeSet<Vec<u8>>>,
    /// The options with which Redis saves memory. They are only reported.
    pub(crate) options: Vec<String>,
    pub(crate) fields: Vec<Field>,
}

#[derive(Debug)]
pub(crate) struct Field {
    /// The name of the hash's field, or the text of `path`.
    pub(crate) identifier: Bytes,
    /// It is set in an index of JSON documents.
    pub(crate) path: Option<Path>,
    /// The name in queries.
    pub(crate) name: Bytes,
    pub(crate) kind: FieldKind,
    pub(crate) flags: BTreeSet<FieldFlag>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FieldKind {
    Text { weight: f64 },
    Tag { separator: Option<u8> },
    Numeric,
    Geo,
    Vector(VectorOptions),
}

/// The options of a field that have no value, in the order in which FT.INFO lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FieldFlag {
    CaseSensitive,
    Sortable,
    Unnormalized,
    NoStem,
    NoIndex,
    SuffixTrie,
    IndexEmpty,
    IndexMissing,
}

pub(crate) const FIELD_FLAGS: &[(&str, FieldFlag)] = &[
    ("CASESENSITIVE", FieldFlag::CaseSensitive),
    ("SORTABLE", FieldFlag::Sortable),
    ("UNF", FieldFlag::Unnormalized),
    ("NOSTEM", FieldFlag::NoStem),
    ("NOINDEX", FieldFlag::NoIndex),
    ("WITHSUFFIXTRIE", FieldFlag::SuffixTrie),
    ("INDEXEMPTY", FieldFlag::IndexEmpty),
    ("INDEXMISSING", FieldFlag::IndexMissing),
];

impl Field {
    pub(crate) fn has(&self, flag: FieldFlag) -> bool {
        self.flags.contains(&flag)
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.kind, FieldKind::Text { .. })
    }
}

impl FieldKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            FieldKind::Text { .. } => "TEXT",
            FieldKind::Tag { .. } => "TAG",
            FieldKind::Numeric => "NUMERIC",
            FieldKind::Geo => "GEO",
            FieldKind::Vector(_) => "VECTOR",
        }
    }
}

impl Schema {
    /// Returns a hash of a definition, by which nodes check that they use the same one.
    pub fn digest_of(definition: &[String]) -> u64 {
        definition.iter().fold(0, |seed, arg| xxhash_rust::xxh3::xxh3_64_with_seed(arg.as_bytes(), seed))
    }

    /// Returns the names of the [fields of a document](crate::Document::fields) that the index needs.
    pub fn stored_fields(&self) -> Vec<Bytes> {
        if self.source == Source::Json {
            return vec![Bytes::from_static(b"$")];
        }
        let names: BTreeSet<&Bytes> = self.fields.iter().map(|field| &field.identifier).collect();
        names.into_iter().cloned().collect()
    }

    /// Returns the number of its fields.
    pub fn field_count(&self) -> usize {
        self.fields.len()
    }

    /// Returns the position of the field that queries call `name`.
    pub(crate) fn position(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }

    pub(crate) fn is_stop_word(&self, word: &[u8]) -> bool {
        self.stop_words.as_ref().map_or_else(|| is_default_stop_word(word), |words| words.contains(word))
    }
}
