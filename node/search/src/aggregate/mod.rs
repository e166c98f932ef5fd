//! FT.AGGREGATE: a search whose documents become rows, which then pass through steps.
//!
//! ```text
//! each node:    documents -> APPLY, FILTER -> GROUPBY, or SORTBY and LIMIT      the first stage gives a `Partial`
//! coordinator:  merge the partials -> the further stages -> a `Table`, read at once or through a cursor
//! ```
//! A *stage* is some steps on single rows, and then one that needs all rows. So a node keeps only its groups or its best rows.

mod expression;
mod functions;
mod parse;
mod reducers;
mod stage;
mod table;
mod value;

pub use table::{Page, Table};

use crate::{Budget, Error, Hit, Search};
use bytes::Bytes;
use predis_resp::Reply;
use stage::{Collected, Stage};
use std::collections::BTreeMap;
use value::{Row, Value};

/// A parsed FT.AGGREGATE.
#[derive(Debug)]
pub struct Aggregation {
    /// The search that finds the documents and loads their fields.
    pub search: Search,
    /// The options of WITHCURSOR, if that is given.
    pub cursor: Option<CursorOptions>,
    /// Where the values of a document's row come from.
    sources: BTreeMap<Bytes, Source>,
    /// There is at least one, and the last ends with sorting.
    stages: Vec<Stage>,
    /// The names of the last stage's columns.
    columns: Vec<Bytes>,
}

/// How the rows of an aggregation are read through a cursor.
#[derive(Clone, Copy, Debug)]
pub struct CursorOptions {
    /// The number of rows in a reply.
    pub count: usize,
    /// How long the cursor is kept without being read.
    pub max_idle_ms: u64,
}

#[derive(Clone, Copy, Debug)]
struct Source {
    column: usize,
    kind: SourceKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SourceKind {
    Key,
    Score,
    /// The returned field of the same name.
    Field,
    /// The same, for a NUMERIC field.
    Number,
}

/// The result of the first stage for the documents of one node, or of several.
#[derive(Debug)]
pub struct Partial {
    collected: Collected,
}

/// Removes the `@` that may precede a property's name.
fn property_name(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"@").unwrap_or(text)
}

impl Aggregation {
    /// Returns the result for no documents. It may grow to `max_bytes`.
    pub fn begin(&self, max_bytes: usize) -> Partial {
        Partial { collected: Collected::new(max_bytes) }
    }

    /// Counts matches that were not read, because they cannot be among the results.
    pub fn skip(&self, partial: &mut Partial, count: u64) {
        partial.collected.entered += count;
    }

    /// Adds documents.
    ///
    /// # Errors
    /// An expression fails, or the budget or the memory is used up.
    pub fn add(&self, partial: &mut Partial, hits: Vec<Hit>, budget: &mut Budget<'_>) -> Result<(), Error> {
        hits.into_iter()
            .try_for_each(|hit| self.stages[0].add(&mut partial.collected, self.row_of(hit), budget))
    }

    fn row_of(&self, hit: Hit) -> Row {
        let mut row = Row { order: Value::Text(hit.key.clone()), ..Row::default() };
        for source in self.sources.values() {
            match source.kind {
                SourceKind::Key => row.set(source.column, row.order.clone()),
                SourceKind::Score => row.set(source.column, Value::Number(hit.score)),
                SourceKind::Field | SourceKind::Number => {}
            }
        }
        for (name, value) in hit.fields {
            let Reply::Bulk(name) = name else { continue };
            let value = Value::decode(value);
            match self.sources.get(&name) {
                Some(Source { column, kind: SourceKind::Number }) => {
                    row.set(*column, value.as_number().map_or(value, Value::Number));
                }
                Some(Source { column, kind: SourceKind::Field }) => row.set(*column, value),
                Some(_) => {}
                None => row.others.extend([Value::Text(name), value]),
            }
        }
        row
    }

    /// Encodes one node's result for the node that merges them.
    pub fn encode(&self, partial: Partial) -> Reply {
        self.stages[0].encode(partial.collected).encode()
    }

    /// Merges the results of [`Aggregation::encode`], as they arrive in RESP3, and runs the further stages.
    ///
    /// # Errors
    /// A result is malformed, an expression fails, or the budget or the memory is used up.
    pub fn finish(
        &self,
        parts: Vec<Reply>,
        max_bytes: usize,
        budget: &mut Budget<'_>,
    ) -> Result<Table, Error> {
        let mut collected = Collected::new(max_bytes);
        for part in parts {
            self.stages[0].merge(&mut collected, Value::decode(part))?;
        }
        let mut total = collected.entered;
        for (stage, next) in self.stages.iter().zip(&self.stages[1..]) {
            let rows = stage.finish(std::mem::replace(&mut collected, Collected::new(max_bytes)));
            for (position, row) in rows.into_iter().enumerate() {
                next.add(&mut collected, Row { order: Value::Number(position as f64), ..row }, budget)?;
            }
            // The total is the number of rows before the client's last LIMIT, unless a later step removes any.
            if !(stage.is_clients_page() && next.keeps_all_rows()) {
                total = collected.entered;
            }
        }
        let rows = self.stages[self.stages.len() - 1].finish(collected);
        Ok(Table::new(self.columns.clone(), rows, total))
    }
}
