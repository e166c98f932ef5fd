//! Tests whether the words of an intersection are near each other.

use super::Index;
use super::terms::TermId;
use crate::query::{Filter, Proximity};
use crate::{Budget, Error};
use roaring::RoaringBitmap;
use std::collections::{BTreeMap, BTreeSet};

/// The work of comparing one term of a document with one part of the query.
const TERM_WORK: u64 = 8;

impl Index {
    /// Returns the documents in `matches` that have one string in which the parts of `intersection` are near each other. A part with
    /// several words may match by any of them.
    pub(super) fn with_proximity(
        &self,
        intersection: &Filter,
        proximity: Proximity,
        matches: RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let Filter::And(parts) = intersection else { return Ok(matches) };
        let required = parts.iter().filter(|part| !matches!(part, Filter::Optional(_)));
        let parts: Vec<_> = required.map(Filter::scored_words).filter(|words| !words.is_empty()).collect();
        if parts.len() < 2 {
            return Ok(matches);
        }
        // For each field, the terms by which each part matches.
        let mut wanted: BTreeMap<usize, Vec<BTreeSet<TermId>>> = BTreeMap::new();
        for (position, words) in parts.iter().enumerate() {
            for (field, word) in
                words.iter().flat_map(|word| word.fields.iter().map(move |field| (*field, word)))
            {
                let terms = self.fields[field].terms.expand(word.pattern, budget)?;
                wanted.entry(field).or_insert_with(|| vec![BTreeSet::new(); parts.len()])[position]
                    .extend(terms);
            }
        }
        let mut found = RoaringBitmap::new();
        for (field, parts) in &wanted {
            for id in &matches {
                let terms = &self.fields[*field].terms;
                budget.spend(TERM_WORK * (terms.sequence(id).len() * parts.len()) as u64)?;
                if terms.strings(id).any(|string| are_near(string, parts, proximity)) {
                    found.insert(id);
                }
            }
        }
        Ok(found)
    }
}

fn are_near(string: &[TermId], parts: &[BTreeSet<TermId>], proximity: Proximity) -> bool {
    // In order, this is the latest position at which the parts up to each one can begin. Otherwise it is each one's latest position.
    let mut starts: Vec<Option<usize>> = vec![None; parts.len()];
    string.iter().enumerate().any(|(position, term)| {
        for part in (0..parts.len()).rev().filter(|part| parts[*part].contains(term)) {
            starts[part] = if proximity.is_in_order && part > 0 { starts[part - 1] } else { Some(position) };
        }
        let start = starts.iter().copied().min().flatten();
        let between = start.map(|start| (position + 1 - start).saturating_sub(parts.len()));
        between.is_some_and(|between| proximity.slop.is_none_or(|slop| between <= slop))
    })
}
