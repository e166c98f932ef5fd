//! Parses a path by recursive descent. Libraries for RFC 9535 reject paths that Redis accepts, such as `.`, `$.a-b` and `=~`.

use super::{Comparison, Filter, Operand, Path, Step};
use crate::{Error, string};
use predis_resp::{is_legacy_json_path, is_root_json_path};

const MAX_PATH_BYTES: usize = 1 << 20;

/// The maximum number of nested filters and parentheses.
const MAX_NESTING: usize = 32;

/// The ASCII characters besides letters and digits that a name may have without quotes.
const NAME_PUNCTUATION: &[u8] = b"#$%+-/:^_`~";

/// An operator comes before those that are its prefixes.
const COMPARISONS: [(&str, Comparison); 7] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("=~", Comparison::Matches),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

impl Path {
    /// Parses a path in either syntax.
    ///
    /// # Errors
    /// The path is malformed, or too long.
    pub fn parse(text: &[u8]) -> Result<Path, Error> {
        let is_legacy = is_legacy_json_path(text);
        if is_root_json_path(text) {
            return Ok(Path { steps: Vec::new(), is_legacy });
        }
        if text.len() > MAX_PATH_BYTES {
            return Err(Error::Other("a JSON path may have 1 MiB at most"));
        }
        if let Err(error) = str::from_utf8(text) {
            return Err(Error::InvalidPath { position: error.valid_up_to(), expected: "UTF-8" });
        }
        let mut parser = Parser { text, at: usize::from(!is_legacy), nesting: 0 };
        let steps = parser.steps()?;
        if steps.is_empty() || parser.peek().is_some() {
            return Err(parser.expected("'.' or '['"));
        }
        Ok(Path { steps, is_legacy })
    }
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    nesting: usize,
}

impl<'a> Parser<'a> {
    fn expected(&self, expected: &'static str) -> Error {
        Error::InvalidPath { position: self.at, expected }
    }

    fn take_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> &'a [u8] {
        let start = self.at;
        self.at += self.text[start..].iter().take_while(|byte| is_wanted(**byte)).count();
        &self.text[start..self.at]
    }

    /// Skips spaces, and returns the byte after them.
    fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte == b' ');
        self.text.get(self.at).copied()
    }

    fn accept(&mut self, token: &str) -> bool {
        let is_next = self.peek().is_some() && self.text[self.at..].starts_with(token.as_bytes());
        if is_next {
            self.at += token.len();
        }
        is_next
    }

    /// Reads one item or more.
    fn separated<T>(
        &mut self,
        separator: &str,
        item: impl Fn(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut items = vec![item(self)?];
        while self.accept(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads steps until something else follows. The first needs no dot.
    fn steps(&mut self) -> Result<Vec<Step>, Error> {
        let mut steps = Vec::from_iter(self.unquoted_step());
        loop {
            if self.accept("..") {
                steps.push(Step::Descend);
            } else if !self.accept(".") && self.peek() != Some(b'[') {
                return Ok(steps);
            }
            let step = if self.accept("[") { Some(self.bracketed_step()?) } else { self.unquoted_step() };
            steps.push(step.ok_or_else(|| self.expected("a name, '*' or '['"))?);
        }
    }

    fn unquoted_step(&mut self) -> Option<Step> {
        if self.accept("*") {
            return Some(Step::Children);
        }
        let name = self.take_while(|byte| {
            byte.is_ascii_alphanumeric() || !byte.is_ascii() || NAME_PUNCTUATION.contains(&byte)
        });
        (!name.is_empty()).then(|| Step::Names(vec![string::quote(name)]))
    }

    fn bracketed_step(&mut self) -> Result<Step, Error> {
        let step = if self.accept("*") {
            Step::Children
        } else if self.accept("?") {
            Step::Filter(Box::new(self.filter()?))
        } else if matches!(self.peek(), Some(b'"' | b'\'')) {
            Step::Names(self.separated(",", Self::string)?)
        } else {
            self.indexes_or_slice()?
        };
        if self.accept("]") { Ok(step) } else { Err(self.expected("']'")) }
    }

    fn indexes_or_slice(&mut self) -> Result<Step, Error> {
        let position = self.at;
        let start = self.integer();
        if !self.accept(":") {
            self.at = position;
            let expected = "an index, a slice, a quoted name, '*' or '?'";
            let index = |parser: &mut Self| parser.integer().ok_or_else(|| parser.expected(expected));
            return self.separated(",", index).map(Step::Indexes);
        }
        let end = self.integer();
        let stride = if self.accept(":") { self.integer().unwrap_or(1) } else { 1 };
        if stride < 1 {
            return Err(self.expected("a positive step"));
        }
        Ok(Step::Slice { start: start.unwrap_or(0), end: end.unwrap_or(i64::MAX), stride: stride as usize })
    }

    /// Reads an integer if one follows. It saturates, because any huge index is out of range.
    fn integer(&mut self) -> Option<i64> {
        let position = self.at;
        let sign = if self.accept("-") { -1 } else { 1 };
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        if digits.is_empty() {
            self.at = position;
            return None;
        }
        let shift_in =
            |number: i64, digit: &u8| number.saturating_mul(10).saturating_add((digit - b'0').into());
        Some(sign * digits.iter().fold(0, shift_in))
    }

    /// Reads a string in single or double quotes, and returns its canonical text.
    fn string(&mut self) -> Result<Vec<u8>, Error> {
        let Some(quote @ (b'"' | b'\'')) = self.peek() else { return Err(self.expected("a quoted name")) };
        self.at += 1;
        let mut contents = Vec::new();
        loop {
            contents.extend_from_slice(self.take_while(|byte| byte != quote && byte != b'\\'));
            match self.text[self.at..] {
                [] => return Err(self.expected("a closing quote")),
                [b'\\', escaped, ..] if escaped == quote || escaped == b'\\' => contents.push(escaped),
                [b'\\', ..] => return Err(self.expected("a quote or a backslash after the backslash")),
                _ => {
                    self.at += 1;
                    return Ok(string::quote(&contents));
                }
            }
            self.at += 2;
        }
    }

    fn filter(&mut self) -> Result<Filter, Error> {
        if self.nesting == MAX_NESTING {
            return Err(self.expected("at most 32 nested filters and parentheses"));
        }
        self.nesting += 1;
        let alternatives =
            self.separated("||", |parser| parser.separated("&&", Self::condition).map(Filter::All))?;
        self.nesting -= 1;
        Ok(Filter::Any(alternatives))
    }

    fn condition(&mut self) -> Result<Filter, Error> {
        if self.accept("(") {
            let filter = self.filter()?;
            return if self.accept(")") {
                Ok(filter)
            } else {
                Err(self.expected("a comparison, '&&', '||' or ')'"))
            };
        }
        let left = self.operand()?;
        Ok(match COMPARISONS.iter().find(|(token, _)| self.accept(token)) {
            Some((_, comparison)) => Filter::Compare(left, *comparison, self.operand()?),
            None => Filter::Exists(left),
        })
    }

    fn operand(&mut self) -> Result<Operand, Error> {
        if self.accept("@") {
            return self.steps().map(Operand::Relative);
        }
        if self.accept("$") {
            return Ok(Operand::Absolute { position: self.at, steps: self.steps()? });
        }
        if matches!(self.peek(), Some(b'"' | b'\'')) {
            return self.string().map(Operand::Literal);
        }
        let error = self.expected("'@', '$', a number, a quoted string, true, false or null");
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        crate::parse(word).map(|text| Operand::Literal(text.into_owned())).map_err(|_| error)
    }
}
