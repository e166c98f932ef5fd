//! The inverted index of a TEXT or TAG field. A *term* is a word or a tag.
//!
//! Each document's terms are also kept in their order. Phrases and scores are computed from them, and a removal needs them
//! because the key's old value is gone by then.

use crate::query::{Pattern, PatternKind};
use crate::text::{is_within_edits, stem};
use crate::{Budget, DocId, Error, row_of};
use frostem::Algorithm;
use predis_resp::glob_matches;
use roaring::{MultiOps, RoaringBitmap};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

pub(super) type TermId = u32;

/// Stands between two strings of a JSON array, so that no phrase spans them.
const BREAK: TermId = TermId::MAX;

/// The memory of a term besides its text: its entries here, and the smallest bitmap.
const TERM_BYTES: usize = 256;

/// The memory of one document in a term's bitmap.
const POSTING_BYTES: usize = 3;

/// The work of finding a term, or of testing one against a pattern.
const TERM_WORK: u64 = 64;

#[derive(Default)]
struct Term {
    text: Arc<[u8]>,
    documents: RoaringBitmap,
}

#[derive(Default)]
pub(super) struct Terms {
    /// It is `None` if terms are not stemmed.
    language: Option<Algorithm>,
    ids: BTreeMap<Arc<[u8]>, TermId>,
    terms: Vec<Term>,
    free_ids: Vec<TermId>,
    /// The terms that differ from their stem, by that stem.
    by_stem: BTreeSet<(Vec<u8>, TermId)>,
    /// The terms of each document.
    sequences: Vec<Box<[TermId]>>,
    /// The sum of the numbers of documents of all terms.
    pub(super) postings: u64,
}

impl Terms {
    pub(super) fn new(language: Option<Algorithm>) -> Terms {
        Terms { language, ..Terms::default() }
    }

    /// Sets the terms of a document, given those of each of its strings. Returns the memory that they take.
    pub(super) fn set(
        &mut self,
        id: DocId,
        strings: impl Iterator<Item = impl Iterator<Item = Vec<u8>>>,
    ) -> usize {
        let mut sequence = Vec::new();
        for terms in strings {
            if !sequence.is_empty() {
                sequence.push(BREAK);
            }
            sequence.extend(terms.map(|text| self.intern(text)));
        }
        let present = distinct(&sequence);
        let mut size_bytes = size_of_val(&sequence[..]);
        for term in &present {
            let Term { text, documents } = &mut self.terms[*term as usize];
            self.postings += u64::from(documents.insert(id));
            size_bytes += POSTING_BYTES + (TERM_BYTES + text.len()) / documents.len() as usize;
        }
        let previous = std::mem::replace(row_of(&mut self.sequences, id), sequence.into());
        for term in distinct(&previous).into_iter().filter(|term| present.binary_search(term).is_err()) {
            self.release(term, id);
        }
        size_bytes
    }

    pub(super) fn remove(&mut self, id: DocId) {
        let previous = self.sequences.get_mut(id as usize).map(std::mem::take).unwrap_or_default();
        distinct(&previous).into_iter().for_each(|term| self.release(term, id));
    }

    fn intern(&mut self, text: Vec<u8>) -> TermId {
        if let Some(term) = self.ids.get(&text[..]) {
            return *term;
        }
        let term = self.free_ids.pop().unwrap_or(self.terms.len() as TermId);
        self.by_stem.extend(self.stem_of(&text).map(|stem| (stem, term)));
        let text: Arc<[u8]> = text.into();
        self.ids.insert(text.clone(), term);
        row_of(&mut self.terms, term).text = text;
        term
    }

    fn release(&mut self, term: TermId, id: DocId) {
        let entry = &mut self.terms[term as usize];
        self.postings -= u64::from(entry.documents.remove(id));
        if entry.documents.is_empty() {
            let text = std::mem::take(entry).text;
            if let Some(stem) = self.stem_of(&text) {
                self.by_stem.remove(&(stem, term));
            }
            self.ids.remove(&text);
            self.free_ids.push(term);
        }
    }

    fn stem_of(&self, word: &[u8]) -> Option<Vec<u8>> {
        stem(self.language?, word)
    }

    /// Returns the number of different terms.
    pub(super) fn count(&self) -> u64 {
        self.ids.len() as u64
    }

    /// Returns how often a document has its most frequent term.
    pub(super) fn max_frequency(&self, id: DocId) -> usize {
        let mut terms: Vec<TermId> =
            self.sequence(id).iter().copied().filter(|term| *term != BREAK).collect();
        terms.sort_unstable();
        terms.chunk_by(PartialEq::eq).map(<[TermId]>::len).max().unwrap_or(0)
    }

    /// Returns the terms of each string of a document.
    pub(super) fn strings(&self, id: DocId) -> impl Iterator<Item = &[TermId]> {
        self.sequence(id).split(|term| *term == BREAK)
    }

    pub(super) fn sequence(&self, id: DocId) -> &[TermId] {
        self.sequences.get(id as usize).map_or(&[], |sequence| sequence)
    }

    /// Returns the number of terms in a document, including repeated ones.
    pub(super) fn length(&self, id: DocId) -> usize {
        self.sequence(id).iter().filter(|term| **term != BREAK).count()
    }

    /// Returns the terms that match a pattern, each once.
    pub(super) fn expand(&self, pattern: &Pattern, budget: &mut Budget<'_>) -> Result<Vec<TermId>, Error> {
        let text = &pattern.text[..];
        budget.spend(4 * TERM_WORK)?;
        match pattern.kind {
            PatternKind::Exact => Ok(self.ids.get(text).copied().into_iter().collect()),
            PatternKind::Stem => {
                let stem = self.stem_of(text).unwrap_or_else(|| text.to_vec());
                let inflected = self.by_stem.range((stem.clone(), 0)..=(stem.clone(), TermId::MAX));
                Ok(inflected.map(|(_, term)| term).chain(self.ids.get(&stem[..])).copied().collect())
            }
            PatternKind::Prefix => {
                let following = self.ids.range::<[u8], _>((Included(text), Unbounded));
                let matching = following.take_while(|(term, _)| term.starts_with(text));
                matching.map(|(_, term)| budget.spend(TERM_WORK).map(|()| *term)).collect()
            }
            PatternKind::Suffix => self.scan(TERM_WORK, budget, |term| term.ends_with(text)),
            PatternKind::Infix => {
                let finder = memchr::memmem::Finder::new(text);
                self.scan(TERM_WORK, budget, |term| finder.find(term).is_some())
            }
            PatternKind::Wildcard => {
                self.scan(TERM_WORK + 16 * text.len() as u64, budget, |term| glob_matches(text, term))
            }
            PatternKind::Fuzzy(edits) => {
                let characters = |text: &[u8]| String::from_utf8_lossy(text).chars().collect::<Vec<char>>();
                let wanted = characters(text);
                self.scan(4 * TERM_WORK, budget, |term| is_within_edits(&wanted, &characters(term), edits))
            }
        }
    }

    fn scan(
        &self,
        work: u64,
        budget: &mut Budget<'_>,
        matches: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<TermId>, Error> {
        budget.require(work * self.ids.len() as u64)?;
        let mut found = Vec::new();
        for (text, term) in &self.ids {
            budget.spend(work + text.len() as u64)?;
            found.extend(matches(text).then_some(*term));
        }
        Ok(found)
    }

    /// Returns the documents that have any of the terms.
    pub(super) fn documents(
        &self,
        terms: &[TermId],
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let bitmaps = || terms.iter().map(|term| &self.terms[*term as usize].documents);
        budget.spend(bitmaps().map(|documents| TERM_WORK + documents.len() / 8).sum())?;
        Ok(bitmaps().union())
    }

    /// Returns the documents in `within` in which the words follow each other. There must be at least one word.
    pub(super) fn with_phrase(
        &self,
        words: &[Pattern],
        within: &RoaringBitmap,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        let mut matches = RoaringBitmap::new();
        budget.spend((TERM_WORK + within.len() / 64) * words.len() as u64)?;
        let phrase: Option<Vec<TermId>> =
            words.iter().map(|word| self.ids.get(&word.text[..]).copied()).collect();
        let Some(phrase) = phrase else { return Ok(matches) };
        let postings = phrase.iter().map(|term| &self.terms[*term as usize].documents);
        for id in postings.fold(within.clone(), |candidates, documents| candidates & documents) {
            budget.spend(TERM_WORK + self.sequence(id).len() as u64)?;
            for window in self.sequence(id).windows(phrase.len()).filter(|window| window[0] == phrase[0]) {
                budget.spend(phrase.len() as u64)?;
                if window == phrase {
                    matches.insert(id);
                    break;
                }
            }
        }
        Ok(matches)
    }
}

/// Returns the terms of a sequence in ascending order, each once.
fn distinct(sequence: &[TermId]) -> Vec<TermId> {
    let mut terms = sequence.to_vec();
    terms.sort_unstable();
    terms.dedup();
    terms.pop_if(|term| *term == BREAK);
    terms
}
