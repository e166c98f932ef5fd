//! Writes CSV files (RFC 4180) that are safe to open in a spreadsheet.

use axum::{
    http::header::{CONTENT_DISPOSITION, CONTENT_TYPE},
    response::{IntoResponse, Response},
};

/// Without it, Excel reads the file in the system's code page.
const BYTE_ORDER_MARK: char = '\u{feff}';

pub(crate) enum Cell {
    /// Stays text in a spreadsheet, whatever it begins with.
    Text(String),
    Number(f64),
    Empty,
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::Text(text.to_owned())
    }
}

impl From<Option<f64>> for Cell {
    fn from(value: Option<f64>) -> Cell {
        value.map_or(Cell::Empty, Cell::Number)
    }
}

impl Cell {
    fn encode(&self) -> String {
        match self {
            // Adding zero turns a negative zero into a positive one.
            Cell::Number(value) if value.is_finite() => (value + 0.0).to_string(),
            Cell::Number(_) | Cell::Empty => String::new(),
            Cell::Text(text) => format!("\"{}\"", without_formulas(text).replace('"', "\"\"")),
        }
    }
}

/// Puts an apostrophe wherever a spreadsheet could see the start of a formula.
///
/// That is not only the start of the text: where the list separator is a semicolon, a spreadsheet ignores the quotes
/// around all but a line's first cell, and begins a new cell after each semicolon or line break.
fn without_formulas(text: &str) -> String {
    let is_formula = |part: &str| {
        let is_skipped =
            |character: char| character.is_whitespace() || character.is_control() || character == '"';
        part.trim_start_matches(is_skipped).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
    };
    let parts = text.split_inclusive([';', '\t', '\r', '\n']);
    parts.flat_map(|part| [if is_formula(part) { "'" } else { "" }, part]).collect()
}

/// Returns the text of a file with these rows.
pub(crate) fn document(rows: impl IntoIterator<Item = Vec<Cell>>) -> String {
    let mut text = String::from(BYTE_ORDER_MARK);
    for row in rows {
        text += &row.iter().map(Cell::encode).collect::<Vec<_>>().join(",");
        text += "\r\n";
    }
    text
}

/// Returns a response that the browser saves as `file_name`, which must not contain quotes.
pub(crate) fn download(file_name: &str, body: String) -> Response {
    let disposition = format!("attachment; filename=\"{file_name}\"");
    ([(CONTENT_TYPE, "text/csv; charset=utf-8"), (CONTENT_DISPOSITION, &disposition)], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stay_numbers_and_text_is_quoted() {
        let numbers = vec![Cell::Number(-1.5), Cell::Number(-0.0), Cell::Number(f64::NAN), Cell::Empty];
        let texts = vec!["a,\"b\"\nc".into(), "x - y".into()];
        assert_eq!(document([numbers, texts]), "\u{feff}-1.5,0,,\r\n\"a,\"\"b\"\"\nc\",\"x - y\"\r\n");
    }

    #[test]
    fn text_never_becomes_a_formula() {
        for (text, expected) in [
            ("=1+1", "'=1+1"),
            ("+1", "'+1"),
            ("-1", "'-1"),
            ("@SUM(A1)", "'@SUM(A1)"),
            ("  =1", "'  =1"),
            ("\t=1", "\t'=1"),
            ("＝1", "'＝1"),
            ("a;=1\n\"@b", "a;'=1\n'\"@b"),
        ] {
            assert_eq!(without_formulas(text), expected);
        }
    }
}
