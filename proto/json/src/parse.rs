//! Validates JSON (RFC 8259), and converts it to canonical text in the same pass.
//!
//! The parser copies nothing until it meets the first spelling that is not canonical. It is ours because `serde_json` needs
//! workspace-wide features to keep the order of members and to round floats correctly.

use crate::value::{Value, object_of};
use crate::{Error, MAX_BYTES, MAX_DEPTH, string};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// A decimal with at most this many digits is the shortest one for its float.
const EXACT_FLOAT_DIGITS: usize = 15;

/// An integer with at most this many digits fits into 64 bits.
const EXACT_INTEGER_DIGITS: usize = 18;

/// Returns the canonical text of a JSON document.
///
/// # Errors
/// The text is not JSON, or exceeds the limits on size and depth.
pub fn parse(text: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let mut parser = Parser { text, at: 0, out: Vec::new(), copied: 0, name_hashes: SmallVec::new() };
    let checked = match str::from_utf8(text) {
        Ok(_) => parser.document(),
        Err(error) => {
            parser.at = error.valid_up_to();
            Err(parser.invalid("invalid UTF-8"))
        }
    };
    checked.map_err(|error| *error)?;
    if parser.copied == 0 {
        return Ok(Cow::Borrowed(text));
    }
    parser.omit_from(parser.at);
    Ok(Cow::Owned(parser.out))
}

/// The error is boxed so that a result fits into a register.
type Parsed<T = ()> = Result<T, Box<Error>>;

/// The canonical text so far is `out` followed by `text[copied..at]`.
struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    out: Vec<u8>,
    copied: usize,
    /// The hashes of the names in all objects that are open.
    name_hashes: SmallVec<u64, 64>,
}

impl Parser<'_> {
    /// Returns the error for the current byte.
    #[cold]
    fn invalid(&self, problem: &'static str) -> Box<Error> {
        let read = &self.text[..self.text.len().min(self.at + 1)];
        let line = 1 + read.iter().filter(|byte| **byte == b'\n').count();
        let column = read.iter().rev().take_while(|byte| **byte != b'\n').count();
        Box::new(Error::InvalidJson { problem, line, column })
    }

    #[cold]
    fn invalid_value(&self, problem: &'static str) -> Box<Error> {
        self.invalid(if self.peek().is_some() { problem } else { "EOF while parsing a value" })
    }

    #[inline(always)]
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    #[inline(always)]
    fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[inline(always)]
    fn canonical_len(&self) -> usize {
        self.out.len() + self.at - self.copied
    }

    #[inline(always)]
    fn check_size(&self) -> Parsed {
        if self.canonical_len() > MAX_BYTES { Err(Box::new(Error::TooLarge)) } else { Ok(()) }
    }

    /// Copies the text up to `start`, and leaves out what has been read since. Its replacement can then be appended to `out`.
    #[inline]
    fn omit_from(&mut self, start: usize) {
        if self.copied == 0 {
            self.out.reserve(self.text.len().min(MAX_BYTES));
        }
        self.out.extend_from_slice(&self.text[self.copied..start]);
        self.copied = self.at;
    }

    /// Skips whitespace, and returns the byte after it.
    #[inline(always)]
    fn next_token(&mut self) -> Option<u8> {
        if let token @ Some(b'!'..) = self.peek() {
            return token;
        }
        let start = self.at;
        while matches!(self.peek(), Some(b' ' | b'\n' | b'\r' | b'\t')) {
            self.at += 1;
        }
        if self.at > start {
            self.omit_from(start);
        }
        self.peek()
    }

    fn document(&mut self) -> Parsed {
        self.value(0)?;
        if self.next_token().is_some() { Err(self.invalid("trailing characters")) } else { self.check_size() }
    }

    #[inline(always)]
    fn value(&mut self, depth: usize) -> Parsed {
        match self.next_token() {
            Some(b'"') => self.string(),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b'[' | b'{') if depth == MAX_DEPTH => Err(Box::new(Error::TooDeep)),
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b't') => self.keyword(b"true"),
            Some(b'f') => self.keyword(b"false"),
            Some(b'n') => self.keyword(b"null"),
            _ => Err(self.invalid_value("expected value")),
        }
    }

    fn keyword(&mut self, keyword: &[u8]) -> Parsed {
        let is_complete = keyword.iter().all(|letter| self.accept(*letter));
        if is_complete { Ok(()) } else { Err(self.invalid_value("expected ident")) }
    }

    /// Reads up to the next element or member. Returns false if the container has ended with `closer` instead.
    #[inline(always)]
    fn has_next(&mut self, closer: u8, is_first: bool) -> Parsed<bool> {
        match self.next_token() {
            Some(token) if token == closer => {
                self.at += 1;
                Ok(false)
            }
            Some(_) if is_first => Ok(true),
            Some(b',') => {
                self.at += 1;
                self.check_size()?;
                if self.next_token() == Some(closer) { Err(self.invalid("trailing comma")) } else { Ok(true) }
            }
            Some(_) if closer == b']' => Err(self.invalid("expected `,` or `]`")),
            Some(_) => Err(self.invalid("expected `,` or `}`")),
            None if closer == b']' => Err(self.invalid("EOF while parsing a list")),
            None => Err(self.invalid("EOF while parsing an object")),
        }
    }

    fn array(&mut self, depth: usize) -> Parsed {
        self.at += 1;
        let mut has_next = self.has_next(b']', true)?;
        while has_next {
            self.value(depth)?;
            has_next = self.has_next(b']', false)?;
        }
        Ok(())
    }

    fn object(&mut self, depth: usize) -> Parsed {
        let start = self.canonical_len();
        let first_name = self.name_hashes.len();
        // One bit for each name proves for most objects that their names differ.
        let mut seen = [0_u64; 16];
        let mut has_collision = false;
        self.at += 1;
        let mut has_next = self.has_next(b'}', true)?;
        while has_next {
            let hash = self.name()?;
            self.name_hashes.push(hash);
            let word = &mut seen[(hash >> 60) as usize];
            has_collision |= *word >> (hash % 64) & 1 == 1;
            *word |= 1 << (hash % 64);
            match self.next_token() {
                Some(b':') => self.at += 1,
                Some(_) => return Err(self.invalid("expected `:`")),
                None => return Err(self.invalid("EOF while parsing an object")),
            }
            self.value(depth)?;
            has_next = self.has_next(b'}', false)?;
        }
        if has_collision {
            let hashes = &mut self.name_hashes[first_name..];
            hashes.sort_unstable();
            if hashes.windows(2).any(|pair| pair[0] == pair[1]) {
                self.remove_duplicates(start);
            }
        }
        self.name_hashes.truncate(first_name);
        Ok(())
    }

    /// Reads the name of a member, and returns the hash of its canonical text.
    #[inline(always)]
    fn name(&mut self) -> Parsed<u64> {
        if self.peek() != Some(b'"') {
            return Err(self.invalid_value("key must be a string"));
        }
        let start = self.at;
        let canonical_start = self.canonical_len();
        self.string()?;
        if self.copied <= start {
            return Ok(xxh3_64(&self.text[start..self.at]));
        }
        self.omit_from(self.at);
        Ok(xxh3_64(&self.out[canonical_start..]))
    }

    /// Rewrites the object that has just ended. As in Redis, a name keeps its first position and its last value.
    #[cold]
    fn remove_duplicates(&mut self, start: usize) {
        self.omit_from(self.at);
        let object = self.out.split_off(start);
        let members = || Value::root(&object).children().map(|member| (member.name, member.text));
        let mut last_values = BTreeMap::new();
        last_values.extend(members());
        self.out.extend(object_of(members().filter_map(|(name, _)| last_values.remove_entry(name))));
    }

    #[inline(always)]
    fn string(&mut self) -> Parsed {
        self.at += 1;
        loop {
            self.at = string::next_special(self.text, self.at);
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(());
                }
                Some(b'\\') => self.escape()?,
                _ => {
                    let problem = "control character (\\u0000-\\u001F) found while parsing a string";
                    return Err(self.invalid_string(problem));
                }
            }
        }
    }

    #[cold]
    fn invalid_string(&self, problem: &'static str) -> Box<Error> {
        self.invalid(if self.peek().is_some() { problem } else { "EOF while parsing a string" })
    }

    fn escape(&mut self) -> Parsed {
        let start = self.at;
        self.at += 1;
        if self.peek().and_then(string::short_escape).is_some() {
            self.at += 1;
            return Ok(());
        }
        let character = if self.accept(b'/') {
            '/'
        } else if self.accept(b'u') {
            self.escaped_character()?
        } else {
            return Err(self.invalid_string("invalid escape"));
        };
        self.omit_from(start);
        string::escape(character.encode_utf8(&mut [0; 4]).as_bytes(), &mut self.out);
        Ok(())
    }

    /// Reads what follows `\u`, including the second half of a surrogate pair.
    fn escaped_character(&mut self) -> Parsed<char> {
        let mut code = self.code_unit()?;
        if let high @ 0xd800..0xdc00 = code {
            if !(self.accept(b'\\') && self.accept(b'u')) {
                return Err(self.invalid_string("unexpected end of hex escape"));
            }
            if let low @ 0xdc00..0xe000 = self.code_unit()? {
                code = 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
            }
        }
        char::from_u32(code).ok_or_else(|| {
            self.at -= 1;
            self.invalid("lone leading surrogate in hex escape")
        })
    }

    fn code_unit(&mut self) -> Parsed<u32> {
        let unit = self.text.get(self.at..self.at + 4).and_then(string::code_unit);
        // An error names the last digit.
        self.at += 3;
        let unit = unit.ok_or_else(|| self.invalid_string("invalid escape"))?;
        self.at += 1;
        Ok(unit)
    }

    /// Reads one digit or more, and returns their number.
    #[inline(always)]
    fn digits(&mut self) -> Parsed<usize> {
        let count = self.text[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { Err(self.invalid_value("invalid number")) } else { Ok(count) }
    }

    fn number(&mut self) -> Parsed {
        let start = self.at;
        let is_negative = self.accept(b'-');
        let first_digit = self.at;
        let whole_digits = self.digits()?;
        if whole_digits > 1 && self.text[first_digit] == b'0' {
            self.at = first_digit + 1;
            return Err(self.invalid("invalid number"));
        }
        let fraction_digits = if self.accept(b'.') { self.digits()? } else { 0 };
        if self.accept(b'e') || self.accept(b'E') {
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits()?;
            return self.respell_as_float(start);
        }
        let magnitude = &self.text[first_digit..self.at];
        let is_canonical = if fraction_digits == 0 {
            let max = if is_negative { i64::MIN.unsigned_abs() } else { u64::MAX };
            let fits = || String::from_utf8_lossy(magnitude).parse().is_ok_and(|number: u64| number <= max);
            !(is_negative && magnitude == b"0") && (whole_digits <= EXACT_INTEGER_DIGITS || fits())
        } else {
            whole_digits + fraction_digits <= EXACT_FLOAT_DIGITS
                && (fraction_digits == 1 || !magnitude.ends_with(b"0"))
                // Smaller numbers are spelled with an exponent.
                && !magnitude.starts_with(b"0.00000")
        };
        if is_canonical { Ok(()) } else { self.respell_as_float(start) }
    }

    fn respell_as_float(&mut self, start: usize) -> Parsed {
        let spelling = &self.text[start..self.at];
        let float = str::from_utf8(spelling).ok().and_then(|text| text.parse::<f64>().ok());
        let Some(float) = float.filter(|float| float.is_finite()) else {
            self.at -= 1;
            return Err(self.invalid("number out of range"));
        };
        let mut buffer = ryu::Buffer::new();
        let canonical = buffer.format_finite(float).as_bytes();
        if canonical != spelling {
            self.omit_from(start);
            self.out.extend_from_slice(canonical);
        }
        Ok(())
    }
}
