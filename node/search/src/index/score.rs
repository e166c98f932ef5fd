//! Scores documents, by default with Okapi BM25. All terms that one word of the query matches, such as its inflections, count as one term.

use super::terms::{TermId, Terms};
use super::{Index, Scope};
use crate::query::Filter;
use crate::request::Scoring;
use crate::schema::FieldKind;
use crate::{Budget, DocId, Error, Search};
use bytes::Bytes;
use roaring::RoaringBitmap;
use std::collections::BTreeMap;
use std::rc::Rc;

/// How quickly repetitions of a word stop counting, and how much a document's length matters. Redis uses the same values.
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// The divisor of a score before its hyperbolic tangent is taken, which is Redis's default.
const TANH_STRETCH: f64 = 4.0;

/// The counts on which a query's scores depend. Those of all nodes are added up, so that a score does not depend on where its
/// document is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    documents: u64,
    /// The number of words in all documents.
    length: u64,
    /// The number of documents that have each word of the query.
    frequencies: Vec<u64>,
}

impl Statistics {
    /// Adds the counts of another node.
    pub fn add(&mut self, other: &Statistics) {
        self.documents += other.documents;
        self.length += other.length;
        self.frequencies.resize(other.frequencies.len(), 0);
        self.frequencies.iter_mut().zip(&other.frequencies).for_each(|(sum, count)| *sum += count);
    }

    /// Encodes the counts for another node.
    pub fn encode(&self) -> Bytes {
        [self.documents, self.length]
            .iter()
            .chain(&self.frequencies)
            .flat_map(|count| count.to_le_bytes())
            .collect()
    }

    /// Decodes the result of [`Statistics::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Statistics> {
        let mut counts = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        Some(Statistics { documents: counts.next()?, length: counts.next()?, frequencies: counts.collect() })
    }
}

impl Index {
    /// Returns this node's part of the statistics for a search.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn statistics(
        &self,
        search: &Search,
        scope: Scope<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Statistics, Error> {
        let visible = self.visible(scope);
        let mut frequencies = Vec::new();
        for word in search.query.filter.scored_words() {
            let documents: RoaringBitmap = self.with_term(word.fields, word.pattern, budget)?;
            frequencies.push(documents.intersection_len(&visible));
        }
        Ok(Statistics {
            documents: self.listings(scope.partitions).map(|listing| listing.ids.len() as u64).sum(),
            length: self.listings(scope.partitions).map(|listing| listing.length).sum(),
            frequencies,
        })
    }
}

/// The terms of one field that the query matches.
struct ScoredField<'a> {
    terms: &'a Terms,
    weight: f64,
    /// The positions of the query's words that match each term.
    words: BTreeMap<TermId, Vec<usize>>,
    /// Has the bit `term % 128` of each of those terms. It rules out most terms without a lookup.
    mask: u128,
}

pub(super) struct Scorer<'a> {
    index: &'a Index,
    search: &'a Search,
    /// For each word of the query, the documents that match the clauses around it. `None` stands for all.
    pub(super) gates: Vec<Option<Rc<RoaringBitmap>>>,
    fields: BTreeMap<usize, ScoredField<'a>>,
    /// The weight of each word of the query, times its inverse document frequency. It is empty if all scores are equal.
    weights: Vec<f64>,
    mean_length: f64,
}

impl<'a> Scorer<'a> {
    pub(super) fn new(
        index: &'a Index,
        search: &'a Search,
        statistics: &Statistics,
        budget: &mut Budget<'_>,
    ) -> Result<Scorer<'a>, Error> {
        let documents = statistics.documents.max(1) as f64;
        let mean_length = statistics.length.max(1) as f64 / documents;
        let mut scorer = Scorer {
            index,
            search,
            gates: Vec::new(),
            fields: BTreeMap::new(),
            weights: Vec::new(),
            mean_length,
        };
        for (word, frequency) in search.query.filter.scored_words().iter().zip(&statistics.frequencies) {
            for &field in word.fields {
                let FieldKind::Text { weight } = index.schema.fields[field].kind else { continue };
                let terms = &index.fields[field].terms;
                for term in terms.expand(word.pattern, budget)? {
                    let empty = || ScoredField { terms, weight, words: BTreeMap::new(), mask: 0 };
                    let scored = scorer.fields.entry(field).or_insert_with(empty);
                    scored.words.entry(term).or_default().push(scorer.weights.len());
                    scored.mask |= 1 << (term % u128::BITS);
                }
            }
            let frequency = *frequency as f64;
            let rarity = match search.scoring {
                Scoring::Bm25 | Scoring::Bm25Tanh => {
                    ((documents - frequency + 0.5) / (frequency + 0.5)).ln_1p()
                }
                Scoring::DisMax => 1.0,
                _ => (1.0 + documents / frequency.max(1.0)).log2(),
            };
            scorer.weights.push(word.weight * rarity);
        }
        Ok(scorer)
    }

    /// Returns true if documents can have different scores.
    pub(super) fn has_words(&self) -> bool {
        !self.weights.is_empty()
    }

    pub(super) fn score(&self, id: DocId, budget: &mut Budget<'_>) -> Result<f64, Error> {
        if !self.has_words() {
            return Ok(self.index.schema.score);
        }
        let length = self.index.entries[id as usize].length;
        budget.spend(2 * (length + self.weights.len() as u64))?;
        let mut counts = vec![0.0; self.weights.len()];
        for field in self.fields.values() {
            let likely =
                field.terms.sequence(id).iter().filter(|term| field.mask >> (*term % u128::BITS) & 1 == 1);
            for words in likely.filter_map(|term| field.words.get(term)) {
                budget.spend(words.len() as u64)?;
                words.iter().for_each(|word| counts[*word] += field.weight);
            }
        }
        for (count, gate) in counts.iter_mut().zip(&self.gates) {
            if gate.as_ref().is_some_and(|gate| !gate.contains(id)) {
                *count = 0.0;
            }
        }
        let sum = |part: &dyn Fn(f64) -> f64| {
            self.weights.iter().zip(&counts).map(|(weight, count)| weight * part(*count)).sum::<f64>()
        };
        let damping = K1 * (1.0 - B + B * length as f64 / self.mean_length);
        let bm25 = |count: f64| count * (K1 + 1.0) / (count + damping);
        let factor = self.index.schema.score;
        let score = match self.search.scoring {
            Scoring::Bm25 => factor * sum(&bm25),
            Scoring::Bm25Tanh => (factor * sum(&bm25) / TANH_STRETCH).tanh(),
            Scoring::LegacyBm25 => {
                factor * sum(&|count| count / (count + K1 * (1.0 + self.mean_length) / 2.0))
            }
            Scoring::TfIdf => {
                budget.spend(16 * length)?;
                factor * sum(&|count| count) / self.max_frequency(id)
            }
            Scoring::TfIdfByLength => factor * sum(&|count| count) / length as f64,
            Scoring::DisMax => {
                let mut parts = self.weights.iter().zip(&counts).map(|(weight, count)| weight * count);
                best_alternatives(&self.search.query.filter, &mut parts)
            }
            Scoring::Fixed => factor,
        };
        // An empty document, or absurd weights, can give NaN, which `max` replaces.
        Ok(score.max(0.0))
    }

    /// Returns the weighted count of a document's most frequent word in any field.
    fn max_frequency(&self, id: DocId) -> f64 {
        let fields = self.index.schema.fields.iter().zip(&self.index.fields);
        let frequencies = fields.filter_map(|(field, index)| match field.kind {
            FieldKind::Text { weight } => Some(weight * index.terms.max_frequency(id) as f64),
            _ => None,
        });
        frequencies.fold(0.0, f64::max)
    }
}

/// Adds up the scores of the query's words, which `parts` has in their order, but takes only the best alternative of each union.
fn best_alternatives(filter: &Filter, parts: &mut dyn Iterator<Item = f64>) -> f64 {
    match filter {
        Filter::And(all) => all.iter().map(|part| best_alternatives(part, parts)).sum(),
        Filter::Or(all) => all.iter().map(|part| best_alternatives(part, parts)).fold(0.0, f64::max),
        Filter::Optional(inner) | Filter::Weighted(_, inner) | Filter::Close(_, inner) => {
            best_alternatives(inner, parts)
        }
        _ => parts.take(filter.scored_words().len()).sum(),
    }
}
