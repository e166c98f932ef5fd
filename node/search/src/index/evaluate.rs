//! Runs a search on an index: filters its documents, finds the nearest among them, and sorts those.

use super::score::Scorer;
use super::{Entry, Index, Scope, Statistics};
use crate::query::{Filter, Pattern};
use crate::request::Order;
use crate::results::SortKey;
use crate::schema::FieldFlag;
use crate::vector::{Probe, VectorQuery};
use crate::{Budget, DocId, Document, Error, Hit, Schema, Search};
use bytes::Bytes;
use predis_types::PartitionId;
use roaring::RoaringBitmap;
use std::borrow::Cow;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// The work of ranking one document, and of returning one.
const RANK_WORK: u64 = 48;
const HIT_WORK: u64 = 512;

/// A result whose fields have yet to be read from its key.
#[derive(Clone, Debug)]
pub struct Match {
    /// The partition of its key.
    pub partition: PartitionId,
    /// The version that has matched.
    pub version: u64,
    /// The result, without fields.
    pub hit: Hit,
}

/// The documents that have matched a search, and have yet to be read. The index may change meanwhile.
#[derive(Clone, Debug)]
pub struct Selection {
    ids: RoaringBitmap,
    /// The value of [`Index::changes`] when they matched.
    as_of: u64,
    /// The number of further matches, which cannot be on the client's page.
    pub skipped: u64,
}

impl Selection {
    /// Returns true if all documents have been returned.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }
}

impl Index {
    /// Selects the matches of a search that feeds an aggregation.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn select(
        &self,
        search: &Search,
        scope: Scope<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Selection, Error> {
        let mut evaluation = Evaluation::new(self, search, &Statistics::default(), budget)?;
        let mut ids = evaluation.matches(&self.visible(scope))?.into_owned();
        let total = ids.len();
        if total > search.page.end as u64 {
            ids = evaluation.rank(&ids, search.page.end)?.into_iter().map(|(_, id)| id).collect();
        }
        Ok(Selection { skipped: total - ids.len(), ids, as_of: self.changes })
    }

    /// Returns those of the next `count` documents of a selection that still match, and the rest of the selection.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn next_matches(
        &self,
        search: &Search,
        statistics: &Statistics,
        selection: &Selection,
        count: usize,
        budget: &mut Budget<'_>,
    ) -> Result<(Vec<Match>, Selection), Error> {
        let mut next: RoaringBitmap = selection.ids.iter().take(count).collect();
        let rest = Selection { ids: &selection.ids - &next, ..*selection };
        next &= &self.live;
        let since = |time: fn(&Entry) -> u64| -> RoaringBitmap {
            next.iter().filter(|id| time(&self.entries[*id as usize]) > selection.as_of).collect()
        };
        // A number that was given to another key could make that key count twice.
        let (added, changed) = (since(|entry| entry.added_at), since(|entry| entry.changed_at));
        let mut evaluation = Evaluation::new(self, search, statistics, budget)?;
        let matches = (next - &changed) | evaluation.filter(&search.query.filter, &(changed - added))?;
        evaluation.gate_scores(&matches)?;
        let described = matches.iter().map(|id| evaluation.describe(id, SortKey::Missing));
        Ok((described.collect::<Result<_, _>>()?, rest))
    }

    /// Returns the number of matching documents, and those that may be on the client's page. `statistics` must be empty unless
    /// [`Search::needs_statistics`].
    ///
    /// # Errors
    /// The budget is used up.
    pub fn search(
        &self,
        search: &Search,
        scope: Scope<'_>,
        statistics: &Statistics,
        is_only_node: bool,
        budget: &mut Budget<'_>,
    ) -> Result<(u64, Vec<Match>), Error> {
        Evaluation::new(self, search, statistics, budget)?
            .run(&self.visible(scope), search.local_page(is_only_node))
    }

    /// Evaluates a search on a single document, which has changed since it matched. Returns `None` if it no longer matches.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn recheck(
        schema: &Arc<Schema>,
        search: &Search,
        statistics: &Statistics,
        key: &[u8],
        document: Document<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Option<Hit>, Error> {
        let mut index = Index::new(schema.clone());
        index.set(PartitionId::default(), key, document);
        let (_, mut matches) = Evaluation::new(&index, search, statistics, budget)?.run(&index.live, 0..1)?;
        Ok(matches.pop().map(|found| found.hit))
    }

    /// Returns the documents that have a matching term in one of the fields.
    pub(super) fn with_term(
        &self,
        fields: &[usize],
        pattern: &Pattern,
        budget: &mut Budget<'_>,
    ) -> Result<RoaringBitmap, Error> {
        fields.iter().try_fold(RoaringBitmap::new(), |found, field| {
            let terms = &self.fields[*field].terms;
            Ok(found | terms.documents(&terms.expand(pattern, budget)?, budget)?)
        })
    }
}

/// A document with the value by which it is sorted.
type Ranked<'a> = (SortKey<&'a [u8]>, DocId);

struct Evaluation<'a, 'b> {
    index: &'a Index,
    search: &'a Search,
    scorer: Scorer<'a>,
    /// One for each vector of the query.
    probes: Vec<Probe<'a>>,
    budget: &'a mut Budget<'b>,
}

impl<'a, 'b> Evaluation<'a, 'b> {
    fn new(
        index: &'a Index,
        search: &'a Search,
        statistics: &Statistics,
        budget: &'a mut Budget<'b>,
    ) -> Result<Self, Error> {
        let probes = search.query.vectors.iter().map(|clause| Probe::new(&clause.values)).collect();
        Ok(Evaluation {
            index,
            search,
            scorer: Scorer::new(index, search, statistics, budget)?,
            probes,
            budget,
        })
    }

    fn run(mut self, visible: &RoaringBitmap, page: Range<usize>) -> Result<(u64, Vec<Match>), Error> {
        let matches = self.matches(visible)?;
        if page.is_empty() {
            return Ok((matches.len(), Vec::new()));
        }
        self.gate_scores(&matches)?;
        let best = self.rank(&matches, page.end)?.into_iter().skip(page.start);
        Ok((matches.len(), best.map(|(sort_key, id)| self.describe(id, sort_key)).collect::<Result<_, _>>()?))
    }

    fn matches<'v>(&mut self, visible: &'v RoaringBitmap) -> Result<Cow<'v, RoaringBitmap>, Error> {
        let matches = match &self.search.query.filter {
            Filter::All => Cow::Borrowed(visible),
            filter => Cow::Owned(self.filter(filter, visible)?),
        };
        if let Some(((clause, count), probe)) = self.search.nearest().zip(self.probes.last())
            && let Some(vectors) = &self.index.fields[clause.field].vectors
        {
            let query = VectorQuery { probe, effort: clause.effort, within: &matches };
            return vectors.nearest(query, count, self.budget).map(Cow::Owned);
        }
        Ok(matches)
    }

    /// Tells the scorer for which of the matches each word counts.
    fn gate_scores(&mut self, matches: &RoaringBitmap) -> Result<(), Error> {
        if self.scorer.has_words() {
            self.add_gates(&self.search.query.filter, matches, None, true)
        } else {
            Ok(())
        }
    }

    /// Adds the gates of the words in `filter`. `gate` has the matches that satisfy the clauses around it, and `is_required` says that
    /// these satisfy `filter` too.
    fn add_gates(
        &mut self,
        filter: &Filter,
        matches: &RoaringBitmap,
        mut gate: Option<Rc<RoaringBitmap>>,
        is_required: bool,
    ) -> Result<(), Error> {
        // A document that has a word does not match the intersection or the phrase around it for that alone.
        let is_compound = matches!(filter, Filter::And(_) | Filter::Phrase { .. } | Filter::Close(..));
        if is_compound && !is_required && !filter.scored_words().is_empty() {
            gate = Some(Rc::new(self.filter(filter, gate.as_deref().unwrap_or(matches))?));
        }
        match filter {
            Filter::And(parts) => {
                parts.iter().try_for_each(|part| self.add_gates(part, matches, gate.clone(), true))
            }
            Filter::Or(parts) => {
                parts.iter().try_for_each(|part| self.add_gates(part, matches, gate.clone(), false))
            }
            Filter::Optional(inner) => self.add_gates(inner, matches, gate, false),
            Filter::Close(_, inner) => self.add_gates(inner, matches, gate, true),
            Filter::Weighted(_, inner) => self.add_gates(inner, matches, gate, is_required),
            _ => {
                self.scorer.gates.extend(std::iter::repeat_n(gate, filter.scored_words().len()));
                Ok(())
            }
        }
    }

    /// Returns the documents in `within` that satisfy a filter.
    fn filter(&mut self, filter: &Filter, within: &RoaringBitmap) -> Result<RoaringBitmap, Error> {
        let index = self.index;
        let none = RoaringBitmap::new();
        self.budget.spend(RANK_WORK + within.len() / 64)?;
        match filter {
            _ if within.is_empty() => Ok(none),
            Filter::All | Filter::Optional(_) => Ok(within.clone()),
            Filter::Weighted(_, inner) => self.filter(inner, within),
            Filter::Not(inner) => Ok(within - self.filter(inner, within)?),
            Filter::And(parts) => {
                parts.iter().try_fold(within.clone(), |left, part| self.filter(part, &left))
            }
            Filter::Or(parts) => {
                parts.iter().try_fold(none, |found, part| Ok(found | self.filter(part, within)?))
            }
            Filter::Word { fields, pattern } => Ok(index.with_term(fields, pattern, self.budget)? & within),
            Filter::Phrase { fields, words } => fields.iter().try_fold(none, |found, field| {
                Ok(found | index.fields[*field].terms.with_phrase(words, within, self.budget)?)
            }),
            Filter::Tags { field, patterns } => patterns.iter().try_fold(none, |found, pattern| {
                Ok(found | (index.with_term(&[*field], pattern, self.budget)? & within))
            }),
            Filter::Close(proximity, inner) => {
                let matches = self.filter(inner, within)?;
                index.with_proximity(inner, *proximity, matches, self.budget)
            }
            Filter::Range { field, .. } | Filter::Around { field, .. }
                if index.schema.fields[*field].has(FieldFlag::NoIndex) =>
            {
                Ok(none)
            }
            Filter::Range { field, bounds } => {
                index.fields[*field].numbers.in_range(*bounds, within, self.budget)
            }
            Filter::Around { field, circle } => {
                index.fields[*field].points.in_circle(*circle, within, self.budget)
            }
            Filter::Missing { field } => Ok(within - &index.fields[*field].present),
            Filter::Near(position) => {
                let clause = &self.search.query.vectors[*position];
                index.fields[clause.field].vectors.as_ref().map_or(Ok(none), |vectors| {
                    let query = VectorQuery { probe: &self.probes[*position], effort: clause.effort, within };
                    vectors.in_range(query, clause.radius, self.budget)
                })
            }
            Filter::Keys(keys) => {
                self.budget.spend(RANK_WORK * within.len())?;
                Ok(within.iter().filter(|id| keys.contains(&*index.entries[*id as usize].key)).collect())
            }
        }
    }

    /// Returns the first `count` matches in their order. Ties are sorted by key, so pages do not depend on the node.
    fn rank(&mut self, matches: &RoaringBitmap, count: usize) -> Result<Vec<Ranked<'a>>, Error> {
        self.budget.require(RANK_WORK * matches.len())?;
        let entries = &self.index.entries;
        let is_descending = self.search.is_descending;
        let compare = |(left, left_id): &Ranked<'_>, (right, right_id): &Ranked<'_>| {
            let by_key = || entries[*left_id as usize].key.cmp(&entries[*right_id as usize].key);
            left.compare(right, is_descending).then_with(by_key)
        };
        let mut best = Vec::new();
        // The best document that is known not to be on the page.
        let mut cutoff = None;
        for id in matches {
            let candidate = (self.sort_key(id)?, id);
            if cutoff.is_none_or(|cutoff| compare(&candidate, &cutoff).is_lt()) {
                best.push(candidate);
            }
            if best.len() / 2 > count {
                cutoff = Some(*best.select_nth_unstable_by(count, compare).1);
                best.truncate(count);
            }
        }
        self.budget.spend(HIT_WORK * best.len() as u64)?;
        best.sort_unstable_by(compare);
        best.truncate(count);
        Ok(best)
    }

    fn sort_key(&mut self, id: DocId) -> Result<SortKey<&'a [u8]>, Error> {
        self.budget.spend(RANK_WORK)?;
        Ok(match self.search.order {
            Order::Score => SortKey::Number(self.scorer.score(id, self.budget)?),
            Order::Key => SortKey::Missing,
            Order::Field(field) => self.index.fields[field].sort_key(id),
            Order::Distance(position) => {
                self.distance(position, id).map(f64::from).map_or(SortKey::Missing, SortKey::Number)
            }
        })
    }

    fn distance(&self, position: usize, id: DocId) -> Option<f32> {
        let clause = &self.search.query.vectors[position];
        let distance =
            self.index.fields[clause.field].vectors.as_ref()?.distance(&self.probes[position], id)?;
        (distance <= clause.radius).then_some(distance)
    }

    fn describe(&mut self, id: DocId, sort_key: SortKey<&[u8]>) -> Result<Match, Error> {
        let entry = &self.index.entries[id as usize];
        let hit = Hit {
            key: Bytes::copy_from_slice(&entry.key),
            score: self.scorer.score(id, self.budget)?,
            distances: (0..self.probes.len()).map(|position| self.distance(position, id)).collect(),
            sort_key: match sort_key {
                SortKey::Number(number) => SortKey::Number(number),
                SortKey::Text(text) => SortKey::Text(Bytes::copy_from_slice(text)),
                SortKey::Missing => SortKey::Missing,
            },
            fields: Vec::new(),
        };
        Ok(Match { partition: entry.partition, version: entry.version, hit })
    }
}
