//! Detects the layout of a text trace: its field separator, line ending, header line and columns.

use std::borrow::Cow;

use super::columns::Columns;
use super::error::{BadLine, Fault};
use super::open::Input;

/// What may stand between fields.
pub(super) const SEPARATORS: [u8; 4] = *b",;\t|";
/// What a trace without a header is told.
const NO_HEADER: &str = "must list the column names and include key, for example time,key,size";
/// What bytes are told that are none.
const NO_TEXT: &str = "must be UTF-8 text: the only supported binary format is oracleGeneral";

/// The layout of a text.
pub(super) struct Layout {
    /// What stands between fields.
    pub(super) separator: u8,
    /// What ends a line; a carriage return may stand before a line feed.
    pub(super) line_end: u8,
    /// How many lines stand above the first row.
    pub(super) lines_above: usize,
    /// What the fields of a row are.
    pub(super) columns: Columns,
}

impl Layout {
    /// Finds the layout by the beginning of a text; nothing if that is blank.
    pub(super) fn of(text: &Input) -> Result<Option<Layout>, Fault> {
        let beginning = &text.beginning[..];
        let line_end = text.line_end();
        let mut lines: Vec<&[u8]> = beginning.split(|byte| *byte == line_end).collect();
        if !text.is_whole() && lines.len() > 1 {
            // The beginning ends somewhere in this line.
            lines.pop();
        }
        let Some(first) = lines.iter().position(|line| !line.trim_ascii().is_empty()) else {
            return Ok(None);
        };
        let twitters =
            |separator: u8| Some((separator, first, Columns::of_twitter(lines[first], separator)?));
        let (separator, lines_above, columns) = match SEPARATORS.into_iter().find_map(twitters) {
            Some(found) => found,
            None => header(&lines, first)?,
        };
        Ok(Some(Layout { separator, line_end, lines_above, columns }))
    }
}

/// Finds the header, and with it the separator; and how many lines there are to its end.
fn header(lines: &[&[u8]], first: usize) -> Result<(u8, usize, Columns), Fault> {
    let refused = |at: usize, rule: Cow<'static, str>| {
        Fault::BadLine(at as u64 + 1, BadLine::new("header", lines[at].trim_ascii(), rule))
    };
    let (remarks, others): (Vec<usize>, Vec<usize>) = (0..lines.len()).partition(|at| is_remark(lines[*at]));
    // numpy makes a remark of the header, so it may be one if nothing else is.
    for at in others.iter().chain(&remarks).copied() {
        for separator in SEPARATORS {
            let fields: Vec<&[u8]> = lines[at].split(|byte| *byte == separator).collect();
            let columns = Columns::of_header(&fields).map_err(|rule| refused(at, rule.into()))?;
            let Some(columns) = columns else { continue };
            // Titles may stand above a header, but rows must not be taken for titles.
            let is_row = |above: &usize| *above < at && filled(lines[*above], separator) >= columns.width;
            let row = others.iter().copied().find(is_row);
            return match row {
                Some(row) => Err(refused(row, NO_HEADER.into())),
                None => Ok((separator, at + 1, columns)),
            };
        }
    }
    let rule = if lines[first].contains(&0) { NO_TEXT } else { NO_HEADER };
    Err(refused(first, rule.into()))
}

/// Whether a line is a comment, or tells a spreadsheet the separator.
pub(super) fn is_remark(line: &[u8]) -> bool {
    line.starts_with(b"#") || line.starts_with(b"sep=")
}

/// How many fields of a line have something in them.
fn filled(line: &[u8], separator: u8) -> usize {
    line.split(|byte| *byte == separator).filter(|field| !field.trim_ascii().is_empty()).count()
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// The separator, the lines above the first row, and the number of columns; or the error's words.
    fn of(text: &str) -> Result<Option<(char, usize, usize)>, String> {
        let input = Input::new(Cursor::new(text.to_owned())).unwrap();
        let found = Layout::of(&input).map_err(|fault| format!("{:#}", anyhow::Error::from(fault)))?;
        Ok(found.map(|layout| (char::from(layout.separator), layout.lines_above, layout.columns.width)))
    }

    #[test]
    fn separators_and_headers_are_found() {
        for (text, expected) in [
            ("time,key,size\n0,a,1\n", (',', 1, 3)),
            ("time;key;size\r\n0;a;1\r\n", (';', 1, 3)),
            ("time\tkey\r0\ta\r", ('\t', 1, 2)),
            ("\n\nkey | size\n", ('|', 3, 2)),
            ("sep=;\ntime;key;size\n", (';', 2, 3)),
            ("Cache report,,\n,,\n# key,size\ntime,key,size\n", (',', 4, 3)),
            ("# time,key,size\n0,5,1\n", (',', 1, 3)),
            ("0,k,3,0,1,get,0\n0,key,3,0,1,get,0\n", (',', 0, 7)),
            ("0;k,k;3;0;1;get;0\n", (';', 0, 7)),
        ] {
            assert_eq!(of(text), Ok(Some(expected)), "{text}");
        }
        assert_eq!((of(""), of("\r\n \n")), (Ok(None), Ok(None)));
    }

    #[test]
    fn rows_are_no_titles() {
        for text in ["0,a,1\n", "\n0,a,1\ntime,key,size\n", "\n0,a,1\n1,key,2\n"] {
            let line = if text.starts_with('\n') { 2 } else { 1 };
            assert_eq!(of(text), Err(format!("line {line}: header '0,a,1' {NO_HEADER}")), "{text}");
        }
        let twice = of("My report\ntime;key;bytes;length\n").unwrap_err();
        assert!(twice.starts_with("line 2: header 'time;key;bytes;length' has several columns"), "{twice}");
    }

    #[test]
    fn what_is_no_text_is_told_so() {
        for bytes in ["\u{7f}ELF\u{2}\0\0\0", "t\0i\0m\0e\0,\0k\0e\0y\0\n\0"] {
            assert!(of(bytes).unwrap_err().ends_with(NO_TEXT), "{bytes:?}");
        }
    }

    #[test]
    fn a_header_is_looked_for_in_the_beginning_only() {
        let rows = "0,a,1\n".repeat(20_000);
        assert!(of(&format!("time,key,size\n{rows}")).is_ok());
        assert!(of(&format!("{rows}time,key,size\n")).is_err());
        let title = "x".repeat(100_000);
        assert!(of(&format!("{title}\ntime,key,size\n")).is_err());
    }
}
