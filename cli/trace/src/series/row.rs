//! The rows and cells of a series file, as text.

use std::borrow::Cow;

use super::{calendar, decimal};
use crate::error::{BadLine, Fault};
use crate::layout::is_remark;
use crate::records::Records;

/// What programs and people write in place of a value that is missing, in any case.
const MISSING: [&str; 10] = ["", "-", "na", "n/a", "#n/a", "nan", "null", "none", "\\n", "undefined"];

pub(super) fn is_missing(text: &str) -> bool {
    MISSING.iter().any(|marker| marker.eq_ignore_ascii_case(text))
}

/// Returns true if the text labels a row that summarizes the others, as spreadsheets have below a table.
pub(super) fn is_summary_label(text: &str) -> bool {
    let label = text.trim_end_matches(':');
    ["total", "grand total", "sum", "average", "mean"].iter().any(|known| known.eq_ignore_ascii_case(label))
}

/// Returns true if a cell could be a time or a value.
pub(super) fn is_data(text: &str) -> bool {
    decimal::is_number(text) || calendar::is_date(text)
}

/// One cell, with the number of its line.
pub(super) struct Cell {
    pub(super) line: u64,
    pub(super) text: String,
}

impl Cell {
    /// Returns the error for a cell that violates a rule. `field` says what the cell should contain.
    pub(super) fn error(&self, field: &'static str, rule: impl Into<Cow<'static, str>>) -> Fault {
        Fault::BadLine(self.line, BadLine::new(field, self.text.as_bytes(), rule))
    }
}

/// One record.
#[derive(Clone)]
pub(super) struct Row {
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
}

impl Row {
    /// Copies the record that was read last.
    pub(super) fn of(records: &Records) -> Row {
        let cell = |column: usize| {
            // Files that were concatenated have byte order marks after their first line too.
            let is_padding = |letter: char| letter.is_whitespace() || letter == '\u{feff}';
            decode(records.span(column, column)).trim_matches(is_padding).to_owned()
        };
        Row { line: records.line_number(), cells: (0..records.width()).map(cell).collect() }
    }

    /// Returns a cell's text. Some programs leave out the empty cells at the end of a row.
    pub(super) fn get(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }

    /// Returns the number of cells up to the last one that is not empty.
    pub(super) fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)
    }

    pub(super) fn is_blank(&self) -> bool {
        self.width() == 0
    }

    pub(super) fn is_comment(&self) -> bool {
        // A first cell of only number signs is a row counter's name, or a date that did not fit its column.
        let first = self.get(0);
        let is_cell = self.width() > 1 && (first.bytes().all(|byte| byte == b'#') || is_missing(first));
        is_remark(first.as_bytes()) && !is_cell
    }

    /// Returns the number of cells that could be a time or a value.
    pub(super) fn data_cells(&self) -> usize {
        self.cells.iter().filter(|cell| is_data(cell)).count()
    }

    /// Returns the error for a row that violates a rule. `field` says what the row is.
    pub(super) fn error(
        &self,
        field: &'static str,
        separator: u8,
        rule: impl Into<Cow<'static, str>>,
    ) -> Fault {
        let text = self.cells.join(&char::from(separator).to_string());
        Cell { line: self.line, text }.error(field, rule)
    }
}

/// Decodes UTF-8, or else Latin-1, which agrees with Windows-1252 on letters and on the no-break space.
fn decode(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(text) => Cow::Borrowed(text),
        Err(_) => Cow::Owned(bytes.iter().copied().map(char::from).collect()),
    }
}
