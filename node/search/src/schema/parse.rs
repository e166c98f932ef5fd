//! Parses the arguments of FT.CREATE. The cluster metadata stores them as they are, so what is valid once must stay valid.

use super::{FIELD_FLAGS, Field, FieldFlag, FieldKind, SOURCES, Schema, Source};
use crate::args::{Args, bad};
use crate::document::parse_path;
use crate::error::{Error, excerpt};
use crate::text::{FIRST_LANGUAGES, LANGUAGES, lowercase};
use crate::vector::{ELEMENTS, Element, GraphOptions, METRICS, VectorOptions};
use bytes::Bytes;
use frostem::Algorithm;
use std::collections::BTreeSet;

const MAX_FIELDS: usize = 1024;
const MAX_DIMENSIONS: usize = 32_768;
const MAX_LINKS: usize = 256;
const MAX_EF_CONSTRUCTION: usize = 4096;

impl Schema {
    /// Parses the arguments of FT.CREATE that follow the index's name.
    ///
    /// # Errors
    /// An argument is invalid, or names a feature that Predis lacks.
    pub fn parse(definition: &[String]) -> Result<Schema, Error> {
        let mut schema = Schema {
            source: Source::Hash,
            prefixes: Vec::new(),
            digest: Schema::digest_of(definition),
            language: Algorithm::English,
            score: 1.0,
            stop_words: None,
            options: Vec::new(),
            fields: Vec::new(),
        };
        let args: Vec<Bytes> = definition.iter().cloned().map(Bytes::from).collect();
        let mut args = Args(&args);
        while !args.accept("SCHEMA") {
            schema.parse_option(&mut args)?;
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Bytes::new());
        }
        while let Some(identifier) = args.next() {
            let field = parse_field(schema.source, identifier, &mut args)?;
            if schema.position(&field.name).is_some() {
                return Err(Error::Invalid(format!("Duplicate field in schema - {}", excerpt(&field.name))));
            }
            if schema.fields.len() == MAX_FIELDS {
                return Err(Error::Invalid(format!("Schema is limited to {MAX_FIELDS} fields")));
            }
            schema.fields.push(field);
        }
        if schema.fields.is_empty() {
            Err(Error::invalid("Fields arguments are missing"))
        } else {
            Ok(schema)
        }
    }

    /// Parses the arguments of FT.ALTER that follow ADD, and returns the number of fields.
    ///
    /// # Errors
    /// They are not fields by themselves, but for example further options of an earlier field.
    pub fn count_fields(added: &[String]) -> Result<usize, Error> {
        Ok(Schema::parse(&[&["SCHEMA".to_owned()], added].concat())?.fields.len())
    }

    fn parse_option(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        let option = args.keyword().ok_or_else(|| Error::invalid("No schema found"))?;
        match &*option {
            "ON" => self.source = args.choice(&option, SOURCES)?,
            "PREFIX" => self.prefixes = args.list(&option)?.to_vec(),
            "LANGUAGE" => self.language = args.choice(&option, LANGUAGES)?,
            "SCORE" => self.score = args.non_negative(&option)?,
            "STOPWORDS" => {
                self.stop_words =
                    Some(args.list(&option)?.iter().map(|word| lowercase(word.to_vec())).collect());
            }
            "MAXTEXTFIELDS" | "NOOFFSETS" | "NOHL" | "NOFIELDS" | "NOFREQS" => self.options.push(option),
            "INDEXALL" => args.choice(&option, &[("ENABLE", ()), ("DISABLE", ())])?,
            "FILTER" | "LANGUAGE_FIELD" | "SCORE_FIELD" | "PAYLOAD_FIELD" | "TEMPORARY"
            | "SKIPINITIALSCAN" => {
                return Err(Error::Unsupported(option));
            }
            _ => return Err(Error::Invalid(format!("Unknown argument `{option}` before SCHEMA"))),
        }
        Ok(())
    }
}

/// Checks a stored definition, which is that of an index or of an alias.
///
/// # Errors
/// As [`Schema::parse`].
pub fn validate_definition(definition: &[String]) -> Result<(), Error> {
    if predis_types::index_alias::target(definition).is_some() {
        Ok(())
    } else {
        Schema::parse(definition).map(drop)
    }
}

/// Returns true if a valid definition is that of an alias, or has a language or a type of field that the first release with search lacks.
pub fn is_extended(definition: &[String]) -> bool {
    let is_first_type = |field: &Field| match field.kind {
        FieldKind::Geo => false,
        FieldKind::Vector(options) => matches!(options.element, Element::Float32 | Element::Float16),
        _ => true,
    };
    !Schema::parse(definition).is_ok_and(|schema| {
        let is_first_language =
            LANGUAGES[..FIRST_LANGUAGES].iter().any(|(_, known)| *known == schema.language);
        is_first_language && schema.fields.iter().all(is_first_type)
    })
}

fn parse_field(source: Source, identifier: &Bytes, args: &mut Args<'_>) -> Result<Field, Error> {
    let name = if args.accept("AS") { args.value("AS")? } else { identifier };
    let mut kind = match args.keyword().as_deref() {
        Some("TEXT") => FieldKind::Text { weight: 1.0 },
        Some("TAG") => FieldKind::Tag { separator: (source == Source::Hash).then_some(b',') },
        Some("NUMERIC") => FieldKind::Numeric,
        Some("VECTOR") => FieldKind::Vector(parse_vector(args)?),
        Some("GEO") => FieldKind::Geo,
        Some("GEOSHAPE") => return Err(Error::Unsupported("The field type GEOSHAPE".to_owned())),
        _ => {
            let name = excerpt(name);
            return Err(Error::Invalid(format!(
                "Invalid field type for field `{name}`: use TEXT, TAG, NUMERIC, GEO or VECTOR"
            )));
        }
    };
    let mut flags = BTreeSet::new();
    while let Some(option) = args.peek_keyword().filter(|_| !begins_field(args.0)) {
        let flag = FIELD_FLAGS.iter().find(|(name, flag)| *name == option && applies_to(*flag, kind));
        let mut rest = Args(&args.0[1..]);
        match (&*option, &mut kind, flag) {
            (.., Some((_, flag))) => flags.extend([*flag]),
            ("WEIGHT", FieldKind::Text { weight }, _) => *weight = rest.non_negative(&option)?,
            ("SEPARATOR", FieldKind::Tag { separator }, _) => match rest.value(&option)?[..] {
                [byte] => *separator = Some(byte),
                _ => return Err(Error::invalid("Tag separator must be a single character")),
            },
            ("PHONETIC", FieldKind::Text { .. }, _) => return Err(Error::Unsupported(option)),
            _ => break,
        }
        *args = rest;
    }
    // As in Redis, only a hash's text and tags are sorted without regard to case.
    let keeps_case = source == Source::Json
        || matches!(kind, FieldKind::Numeric)
        || flags.contains(&FieldFlag::CaseSensitive);
    if keeps_case && flags.contains(&FieldFlag::Sortable) {
        flags.insert(FieldFlag::Unnormalized);
    }
    let path = (source == Source::Json).then(|| parse_path(identifier)).transpose()?;
    Ok(Field { identifier: identifier.clone(), path, name: name.clone(), kind, flags })
}

/// Returns true for a field that has the name of an option with a value, as in `weight NUMERIC`.
fn begins_field(args: &[Bytes]) -> bool {
    let mut args = Args(args);
    matches!(args.keyword().as_deref(), Some("WEIGHT" | "SEPARATOR" | "PHONETIC"))
        && matches!(args.keyword().as_deref(), Some("AS" | "TEXT" | "TAG" | "NUMERIC" | "GEO" | "VECTOR"))
}

fn applies_to(flag: FieldFlag, kind: FieldKind) -> bool {
    use FieldFlag::*;
    match kind {
        FieldKind::Text { .. } => flag != CaseSensitive,
        FieldKind::Tag { .. } => flag != NoStem,
        FieldKind::Numeric | FieldKind::Geo => {
            matches!(flag, Sortable | Unnormalized | NoIndex | IndexMissing)
        }
        FieldKind::Vector(_) => flag == IndexMissing,
    }
}

fn parse_vector(args: &mut Args<'_>) -> Result<VectorOptions, Error> {
    let mut graph = args.choice("VECTOR", &[("FLAT", None), ("HNSW", Some(GraphOptions::default()))])?;
    let mut args = Args(args.list("VECTOR")?);
    let mut element = None;
    let mut dimensions = None;
    let mut metric = None;
    while let Some(option) = args.keyword() {
        match (&*option, &mut graph) {
            ("TYPE", _) => element = Some(args.choice(&option, ELEMENTS)?),
            ("DIM", _) => dimensions = Some(args.integer(&option, 1..=MAX_DIMENSIONS)?),
            ("DISTANCE_METRIC", _) => metric = Some(args.choice(&option, METRICS)?),
            ("M", Some(graph)) => graph.links = args.integer(&option, 2..=MAX_LINKS)?,
            ("EF_CONSTRUCTION", Some(graph)) => {
                graph.ef_construction = args.integer(&option, 1..=MAX_EF_CONSTRUCTION)?;
            }
            ("EF_RUNTIME", Some(graph)) => graph.ef_runtime = args.integer(&option, 1..=u32::MAX as usize)?,
            ("EPSILON", Some(graph)) => graph.epsilon = args.non_negative(&option)?,
            // Memory is allocated as it is needed.
            ("INITIAL_CAP" | "BLOCK_SIZE", _) => _ = args.integer(&option, 0..=usize::MAX)?,
            _ => return Err(bad("VECTOR", &format!("this algorithm has no parameter {option}"))),
        }
    }
    let missing = |option: &str| bad("VECTOR", &format!("{option} is not among the counted parameters"));
    Ok(VectorOptions {
        element: element.ok_or_else(|| missing("TYPE"))?,
        dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
        metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
        graph,
    })
}
