//! Edits of canonical text. A command collects all of its splices before any is applied, so an error changes nothing.

use crate::value::Value;
use crate::{Error, MAX_BYTES, MAX_DEPTH};
use std::cmp::Reverse;
use std::ops::Range;

/// Replaces a range of a document's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The bytes to remove, by their offsets before any splice is applied.
    pub range: Range<usize>,
    /// The bytes to put in their place.
    pub text: Vec<u8>,
}

/// Returns the part `window` of a document after splices, which must be within it, ascending and disjoint.
pub fn apply(document: &[u8], window: Range<usize>, splices: &[Splice]) -> Vec<u8> {
    let added_bytes: usize = splices.iter().map(|splice| splice.text.len()).sum();
    let mut text = Vec::with_capacity(window.len() + added_bytes);
    let mut at = window.start;
    for splice in splices {
        text.extend_from_slice(&document[at..splice.range.start]);
        text.extend_from_slice(&splice.text);
        at = splice.range.end;
    }
    text.extend_from_slice(&document[at..window.end]);
    text
}

/// Returns the length of a text after splices within it.
pub fn len_after(len: usize, splices: &[Splice]) -> usize {
    splices.iter().fold(len, |len, splice| len + splice.text.len() - splice.range.len())
}

/// Collects the splices of one command, in any order.
pub(crate) struct Editor<'a> {
    document: &'a [u8],
    splices: Vec<Splice>,
    added_bytes: usize,
}

impl<'a> Editor<'a> {
    pub(crate) fn new(document: &'a [u8]) -> Editor<'a> {
        Editor { document, splices: Vec::new(), added_bytes: 0 }
    }

    pub(crate) fn replace(&mut self, range: Range<usize>, text: impl Into<Vec<u8>>) -> Result<(), Error> {
        let text = text.into();
        // A path may multiply a value, so the check cannot wait until the end.
        self.added_bytes += text.len();
        self.splices.push(Splice { range, text });
        if self.added_bytes > MAX_BYTES { Err(Error::TooLarge) } else { Ok(()) }
    }

    /// Adds one or more children, with commas between them, to the end of a container.
    pub(crate) fn append(&mut self, container: Value<'_>, children: &[u8]) -> Result<(), Error> {
        let inner = container.inner_range();
        let comma: &[u8] = if inner.is_empty() { b"" } else { b"," };
        self.replace(inner.end..inner.end, [comma, children].concat())
    }

    /// Removes values from their containers. They must be ascending and disjoint, and must not include the root.
    pub(crate) fn remove(&mut self, values: &[Value<'_>]) {
        let are_neighbours =
            |left: &Value<'_>, right: &Value<'_>| left.range().end + 1 == right.range_with_name().start;
        for run in values.chunk_by(are_neighbours) {
            let mut range = run[0].range_with_name().start..run[run.len() - 1].range().end;
            if self.document.get(range.end) == Some(&b',') {
                range.end += 1;
            } else if self.document[..range.start].ends_with(b",") {
                range.start -= 1;
            }
            self.splices.push(Splice { range, text: Vec::new() });
        }
    }

    /// Returns ascending, disjoint splices. One that repeats another, or edits text that another removes, is dropped.
    pub(crate) fn finish(self) -> Result<Vec<Splice>, Error> {
        let mut splices = self.splices;
        splices.sort_by_key(|splice| (splice.range.start, Reverse(splice.range.end)));
        splices.dedup_by(|later, kept| later.range.start < kept.range.end || later.range == kept.range);
        if len_after(self.document.len(), &splices) > MAX_BYTES { Err(Error::TooLarge) } else { Ok(splices) }
    }
}

/// Fails if a value of this [height](Value::height) cannot be placed inside `depth` containers.
pub(crate) fn check_depth(depth: usize, height: usize) -> Result<(), Error> {
    if depth + height > MAX_DEPTH { Err(Error::TooDeep) } else { Ok(()) }
}

/// Returns the values that are not inside another one of them, in ascending order and without repetitions.
pub(crate) fn outermost(mut values: Vec<Value<'_>>) -> Vec<Value<'_>> {
    values.sort_by_key(|value| value.start);
    values.dedup_by(|later, kept| later.start < kept.range().end);
    values
}
