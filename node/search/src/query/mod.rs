//! A parsed query. Fields are given by their positions in the schema, and parameters have been substituted.

mod parse;
mod scanner;
mod values;
mod vectors;

pub(crate) use parse::{QueryOptions, parse, parse_slop};
pub(crate) use scanner::Scanner;
pub(crate) use values::parse_bound;

use crate::geo::Circle;
use crate::vector::Effort;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Query {
    pub(crate) filter: Filter,
    /// The vectors of all range clauses, and then that of the KNN clause.
    pub(crate) vectors: Vec<VectorClause>,
    /// The number of neighbours that the KNN clause asks for.
    pub(crate) neighbours: Option<usize>,
    /// One more than the position of the last field that the query names.
    pub(crate) named_fields: usize,
}

/// A condition on documents.
#[derive(Debug, Default)]
pub(crate) enum Filter {
    #[default]
    All,
    And(Vec<Filter>),
    Or(Vec<Filter>),
    Not(Box<Filter>),
    /// `~`, which only raises the score.
    Optional(Box<Filter>),
    Weighted(f64, Box<Filter>),
    Word {
        fields: Arc<[usize]>,
        pattern: Pattern,
    },
    /// Exact words that follow each other in one field.
    Phrase {
        fields: Arc<[usize]>,
        words: Vec<Pattern>,
    },
    /// An intersection or a phrase whose words are near each other in one field.
    Close(Proximity, Box<Filter>),
    Tags {
        field: usize,
        patterns: Vec<Pattern>,
    },
    Range {
        field: usize,
        bounds: Bounds,
    },
    Around {
        field: usize,
        circle: Circle,
    },
    Missing {
        field: usize,
    },
    /// The range clause at this position of [`Query::vectors`].
    Near(usize),
    Keys(BTreeSet<Bytes>),
}

pub(crate) type Bounds = (Bound<f64>, Bound<f64>);

/// How near each other the words of an intersection must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proximity {
    /// The most other words between the first and the last of them. `None` is no limit.
    pub(crate) slop: Option<usize>,
    pub(crate) is_in_order: bool,
}

/// A condition on a word or a tag.
#[derive(Debug)]
pub(crate) struct Pattern {
    pub(crate) text: Vec<u8>,
    pub(crate) kind: PatternKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatternKind {
    Exact,
    /// Any word with the same stem.
    Stem,
    Prefix,
    Suffix,
    Infix,
    /// A glob-style pattern.
    Wildcard,
    /// Any word within this many edits.
    Fuzzy(usize),
}

impl PatternKind {
    /// Returns the kind of a pattern with a star before it, after it, or both.
    fn of_stars(is_before: bool, is_after: bool) -> Option<PatternKind> {
        match (is_before, is_after) {
            (false, false) => None,
            (false, true) => Some(PatternKind::Prefix),
            (true, false) => Some(PatternKind::Suffix),
            (true, true) => Some(PatternKind::Infix),
        }
    }
}

#[derive(Debug)]
pub(crate) struct VectorClause {
    pub(crate) field: usize,
    pub(crate) values: Vec<f32>,
    /// It is infinite in a KNN clause.
    pub(crate) radius: f32,
    pub(crate) effort: Effort,
    /// The name under which results have their distance.
    pub(crate) name: Option<Bytes>,
}

/// A word of the query that adds to a document's score.
pub(crate) struct ScoredWord<'a> {
    pub(crate) fields: &'a [usize],
    pub(crate) pattern: &'a Pattern,
    pub(crate) weight: f64,
}

impl Filter {
    pub(crate) fn scored_words(&self) -> Vec<ScoredWord<'_>> {
        let mut words = Vec::new();
        self.collect_words(1.0, &mut words);
        words
    }

    fn collect_words<'a>(&'a self, weight: f64, out: &mut Vec<ScoredWord<'a>>) {
        match self {
            Filter::And(parts) | Filter::Or(parts) => {
                parts.iter().for_each(|part| part.collect_words(weight, out))
            }
            Filter::Optional(inner) | Filter::Close(_, inner) => inner.collect_words(weight, out),
            Filter::Weighted(factor, inner) => inner.collect_words(weight * factor, out),
            Filter::Word { fields, pattern } => out.push(ScoredWord { fields, pattern, weight }),
            Filter::Phrase { fields, words } => {
                out.extend(words.iter().map(|pattern| ScoredWord { fields, pattern, weight }));
            }
            _ => {}
        }
    }

    /// Ranks filters by their work for each document. An intersection applies the cheap ones first.
    fn expense(&self) -> u8 {
        match self {
            Filter::And(parts) | Filter::Or(parts) => parts.iter().map(Filter::expense).max().unwrap_or(0),
            Filter::Not(inner) | Filter::Weighted(_, inner) => inner.expense(),
            Filter::Range { .. } | Filter::Around { .. } => 1,
            Filter::Phrase { .. } | Filter::Close(..) | Filter::Keys(_) => 2,
            Filter::Near(_) => 3,
            _ => 0,
        }
    }

    /// Requires the words of an intersection or a phrase to be near each other. It has no effect on any other clause.
    pub(crate) fn with_proximity(self, proximity: Proximity) -> Filter {
        match self {
            _ if proximity == Proximity::default() => self,
            Filter::And(_) => Filter::Close(proximity, self.into()),
            Filter::Phrase { fields, words } if proximity.slop.is_some() => {
                let words = words.into_iter().map(|pattern| Filter::Word { fields: fields.clone(), pattern });
                Filter::And(words.collect()).with_proximity(Proximity { is_in_order: true, ..proximity })
            }
            other => other,
        }
    }

    pub(crate) fn all_of(mut parts: Vec<Filter>) -> Filter {
        parts.sort_by_cached_key(Filter::expense);
        Filter::And(parts)
    }
}
