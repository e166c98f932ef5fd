//! Search indexes over hashes and JSON documents, with the query language of Redis's FT commands.
//!
//! ```text
//!   FT.CREATE -> schema/ -----------.
//!   a key's fields -> document.rs -> index/ (terms, numbers, vector/) -> hits -> results.rs merges those of all nodes
//!   FT.SEARCH -> request.rs, query/ -'                                    '-> aggregate/ runs the steps of FT.AGGREGATE
//! ```
//! An [`Index`] covers the partitions of one node. It knows nothing of locks, of how keys are stored, or of other nodes.

mod aggregate;
mod args;
mod budget;
mod document;
mod error;
mod geo;
mod index;
mod info;
mod query;
mod request;
mod results;
mod schema;
mod text;
mod vector;

#[cfg(test)]
mod tests;

pub use aggregate::{Aggregation, CursorOptions, Page, Partial, Table};
pub use budget::Budget;
pub use document::Document;
pub use error::Error;
pub use index::{Index, Match, Scope, Selection, Statistics};
pub use info::{CursorCounts, Summary};
pub use request::Search;
pub use results::{Hit, Results};
pub use schema::{Schema, Source, is_extended, validate_definition};

/// The number of a document within one index. The number of a removed document is used again.
type DocId = u32;

/// Returns a document's row in a table, which grows if necessary.
fn row_of<T: Default>(table: &mut Vec<T>, id: DocId) -> &mut T {
    if table.len() <= id as usize {
        table.resize_with(id as usize + 1, T::default);
    }
    &mut table[id as usize]
}
