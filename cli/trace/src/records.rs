//! Splits text into records and fields. A record is one line, or several if a quoted field contains line breaks.
//!
//! Most lines contain no quotes and are split directly. The others are unquoted by `csv-core`.

use std::io::{BufRead, Read};

use csv_core::{ReadFieldResult, ReaderBuilder, Terminator};

use super::error::{BadLine, Fault};

/// A longer line is refused before it is read to its end, and so is a longer record.
pub(super) const MAX_LINE_BYTES: usize = 1024 * 1024;

/// Reads one record after the other.
pub(super) struct Records {
    bytes: Box<dyn BufRead + Send>,
    separator: u8,
    line_end: u8,
    is_quoted: bool,
    unquoting: csv_core::Reader,
    /// The record, without quotation marks around its fields.
    text: Vec<u8>,
    /// Where in the text the fields begin and end.
    fields: Vec<(usize, usize)>,
    unquoted: Vec<u8>,
    /// How many lines were read, and which of them was the record's first.
    lines: u64,
    first_line: u64,
}

impl Records {
    /// The records of a text with this separator and this end of a line; `is_quoted` if it may have quotation marks.
    pub(super) fn new(bytes: Box<dyn BufRead + Send>, separator: u8, line_end: u8, is_quoted: bool) -> Self {
        let mut rules = ReaderBuilder::new();
        rules.delimiter(separator).terminator(Terminator::Any(line_end));
        Records {
            bytes,
            separator,
            line_end,
            is_quoted,
            unquoting: rules.build(),
            text: Vec::new(),
            fields: Vec::new(),
            unquoted: Vec::new(),
            lines: 0,
            first_line: 0,
        }
    }

    /// Passes over lines, whatever they say.
    pub(super) fn skip(&mut self, lines: usize) -> Result<(), Fault> {
        for _ in 0..lines {
            self.read_line()?;
        }
        Ok(())
    }

    /// Reads the next record; `false` at the end of the text.
    pub(super) fn advance(&mut self) -> Result<bool, Fault> {
        if !self.read_line()? {
            return Ok(false);
        }
        self.first_line = self.lines;
        self.split();
        if self.is_quoted && self.text.contains(&b'"') {
            self.unquote()?;
        }
        Ok(true)
    }

    /// The line at which the record begins, counted from 1.
    pub(super) fn line_number(&self) -> u64 {
        self.first_line
    }

    /// The whole record.
    pub(super) fn text(&self) -> &[u8] {
        self.text.trim_ascii()
    }

    /// How many fields the record has; at least one.
    pub(super) fn width(&self) -> usize {
        self.fields.len()
    }

    /// The fields from one to another, with the separators between them but without the spaces around them.
    pub(super) fn span(&self, first: usize, last: usize) -> &[u8] {
        self.text[self.fields[first].0..self.fields[last].1].trim_ascii()
    }

    /// Whether the fields after the first `count` have nothing in them.
    pub(super) fn is_blank_after(&self, count: usize) -> bool {
        (count..self.width()).all(|at| self.span(at, at).is_empty())
    }

    /// Whether the record is nothing but spaces and separators.
    pub(super) fn is_blank(&self) -> bool {
        self.is_blank_after(0)
    }

    /// Reads the next line without its end; `false` at the end of the text.
    fn read_line(&mut self) -> Result<bool, Fault> {
        self.text.clear();
        let mut bounded = self.bytes.by_ref().take(MAX_LINE_BYTES as u64 + 1);
        if bounded.read_until(self.line_end, &mut self.text)? == 0 {
            return Ok(false);
        }
        self.lines += 1;
        if self.text.len() > MAX_LINE_BYTES {
            let wrong = BadLine::new("line", &self.text, "must be at most 1 MiB long");
            return Err(Fault::BadLine(self.lines, wrong));
        }
        if self.text.last() == Some(&self.line_end) {
            self.text.pop();
        }
        Ok(true)
    }

    /// Finds the fields of the line as it stands.
    fn split(&mut self) {
        let separator = self.separator;
        let mut start = 0;
        self.fields.clear();
        for field in self.text.split(|byte| *byte == separator) {
            self.fields.push((start, start + field.len()));
            start += field.len() + 1;
        }
    }

    /// Finds the fields anew, and undoes their quotation marks. Reads on where a quoted field does.
    fn unquote(&mut self) -> Result<(), Fault> {
        let spaces = |text: &[u8]| text.iter().take_while(|byte| **byte == b' ').count();
        self.unquoting.reset();
        self.fields.clear();
        self.text.push(self.line_end);
        // Spaces before a quotation mark are no part of the field.
        let (mut at, mut start, mut end) = (spaces(&self.text), 0, 0);
        let mut is_continued = false;
        loop {
            // No field becomes longer than it was.
            self.unquoted.resize(end + self.text.len() - at, 0);
            let (found, read, written) =
                self.unquoting.read_field(&self.text[at..], &mut self.unquoted[end..]);
            at += read;
            end += written;
            match found {
                // What was taken for the last mark is the first one of another field, perhaps many rows below.
                ReadFieldResult::Field { .. } if is_continued && !ends_marked(&self.text[..at]) => {
                    return Err(self.unclosed(end));
                }
                ReadFieldResult::Field { record_end } => {
                    self.fields.push((start, end));
                    if record_end {
                        break;
                    }
                    self.unquoted[end] = self.separator;
                    end += 1;
                    start = end;
                    at += spaces(&self.text[at..]);
                    is_continued = false;
                }
                // The line is over, and a quoted field is not.
                _ => {
                    if end > MAX_LINE_BYTES || !self.read_line()? {
                        return Err(self.unclosed(end));
                    }
                    self.text.push(self.line_end);
                    at = 0;
                    is_continued = true;
                }
            }
        }
        self.unquoted.truncate(end);
        std::mem::swap(&mut self.text, &mut self.unquoted);
        Ok(())
    }

    /// The fault of a record with a field that begins with a quotation mark and does not end with one, lines below.
    fn unclosed(&self, end: usize) -> Fault {
        let rule = "has an unterminated quoted field: the closing quote must end the field, within 1 MiB";
        Fault::BadLine(self.first_line, BadLine::new("line", &self.unquoted[..end], rule))
    }
}

/// Whether a field, with the byte that ended it, has a quotation mark at its end.
fn ends_marked(field: &[u8]) -> bool {
    matches!(field, [field @ .., _] if field.trim_ascii_end().ends_with(b"\""))
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;

    use super::*;

    /// All records with the lines where they begin, or the error's words.
    fn all(text: &[u8], separator: u8) -> Result<Vec<(u64, Vec<String>)>, String> {
        let words = |fault| format!("{:#}", anyhow::Error::from(fault));
        let mut records = Records::new(Box::new(Cursor::new(text.to_vec())), separator, b'\n', true);
        let mut found = Vec::new();
        while records.advance().map_err(words)? {
            let field = |at| String::from_utf8_lossy(records.span(at, at)).into_owned();
            found.push((records.line_number(), (0..records.width()).map(field).collect()));
        }
        Ok(found)
    }

    fn one(text: &str) -> Vec<String> {
        let mut records = all(text.as_bytes(), b',').unwrap();
        assert_eq!(records.len(), 1, "{records:?}");
        records.remove(0).1
    }

    #[test]
    fn fields_are_what_stands_between_separators() {
        assert_eq!(one("a,b c,d"), ["a", "b c", "d"]);
        assert_eq!(one("a, b ,\tc\r\n"), ["a", "b", "c"]);
        assert_eq!(one(",a\"b,"), ["", "a\"b", ""]);
        assert_eq!(all(b"a|b\nc", b'|').unwrap().len(), 2);
        assert_eq!(one("  "), [""]);
    }

    #[test]
    fn quotation_marks_are_undone() {
        assert_eq!(one("\"a\",\"b,c\",d\r\n"), ["a", "b,c", "d"]);
        assert_eq!(one("\"a\" , \"b\"\"c\", \"\""), ["a", "b\"c", ""]);
        assert_eq!(one(" ,\"a\""), ["", "a"]);
        assert_eq!(one("\"a\" b,c"), ["a b", "c"]);
        let found = all(b"\"a\nb\n\",1\n\"c\",2\n", b',').unwrap();
        let row = |line, fields: [&str; 2]| (line, fields.map(str::to_owned).to_vec());
        assert_eq!(found, [row(1, ["a\nb", "1"]), row(4, ["c", "2"])]);
    }

    #[test]
    fn what_has_no_end_is_refused_where_it_begins() {
        let words = all(b"a\n\"b\nc\n", b',').unwrap_err();
        assert!(words.starts_with("line 2: line 'b\\nc\\n' has an unterminated quoted field"), "{words}");
        // The second mark begins another key. Without a word, three records would be one.
        let words = all(b"a,1\n\"b,2\nc,3\n\"d,4\n", b',').unwrap_err();
        assert!(
            words.starts_with("line 2: line 'b,2\\nc,3\\nd' has an unterminated quoted field"),
            "{words}"
        );
        let unclosed = [b"\"", &b"c\n".repeat(MAX_LINE_BYTES)[..]].concat();
        assert!(all(&unclosed, b',').unwrap_err().starts_with("line 1: line 'c\\nc"));
        let long = all(&vec![b'x'; 2 * MAX_LINE_BYTES], b',').unwrap_err();
        assert!(long.ends_with("...' must be at most 1 MiB long"), "{long}");
    }

    proptest! {
        #[test]
        fn quoted_fields_are_read_back(fields in prop::collection::vec("[a-z,;\"\n]{0,6}", 1..6)) {
            let quoted: Vec<String> =
                fields.iter().map(|field| format!("\"{}\"", field.replace('"', "\"\""))).collect();
            let expected: Vec<&str> = fields.iter().map(|field| field.trim_ascii()).collect();
            prop_assert_eq!(one(&quoted.join(",")), expected);
        }

        #[test]
        fn any_text_is_read_or_refused(text in "[ab\", \r\n]{0,60}") {
            let _ = all(text.as_bytes(), b',');
        }
    }
}
