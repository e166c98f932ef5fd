//! Reads the tokens of a query, and substitutes its parameters. A parameter's value is never parsed as syntax.

use crate::error::{Error, excerpt};
use crate::text::{escaped, is_word_byte, take_while};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The maximum size of a query, including each use of a parameter.
const MAX_QUERY_BYTES: usize = 1 << 20;

pub(crate) struct Scanner<'a> {
    len: usize,
    pub(crate) rest: &'a [u8],
    parameters: &'a BTreeMap<Bytes, Bytes>,
    expanded_bytes: usize,
    /// Whether an apostrophe between words is only punctuation, as in dialect 1, and begins no phrase.
    pub(super) skips_apostrophes: bool,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(text: &'a [u8], parameters: &'a BTreeMap<Bytes, Bytes>) -> Result<Scanner<'a>, Error> {
        let mut scanner =
            Scanner { len: text.len(), rest: text, parameters, expanded_bytes: 0, skips_apostrophes: false };
        scanner.count(text.len())?;
        Ok(scanner)
    }

    fn count(&mut self, bytes: usize) -> Result<(), Error> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > MAX_QUERY_BYTES {
            return Err(Error::invalid("a query and its parameters may have at most 1 MiB"));
        }
        Ok(())
    }

    pub(super) fn offset(&self) -> usize {
        self.len - self.rest.len()
    }

    pub(crate) fn error(&self, problem: impl Into<String>) -> Error {
        Error::Syntax { offset: self.offset(), near: excerpt(self.rest), problem: problem.into() }
    }

    /// Skips whitespace, and returns the next byte.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    /// Skips the punctuation that has no meaning between words, and returns the next byte.
    pub(super) fn skip_separators(&mut self) -> Option<u8> {
        loop {
            let is_separator = match self.rest {
                // This is the sign of a number, and no negation.
                [b'-', next, ..] => next.is_ascii_digit(),
                [b'=', b'>', ..] | [] => false,
                [b'\'', rest @ ..] => self.skips_apostrophes || !rest.contains(&b'\''),
                [b'\\', ..] => !self.is_at_word(),
                [byte, ..] => byte.is_ascii_control() || b" .,!?#&+/<=>^`".contains(byte),
            };
            if !is_separator {
                return self.rest.first().copied();
            }
            self.rest = &self.rest[1..];
        }
    }

    /// Consumes `token` if it follows immediately, ignoring case.
    pub(crate) fn accept_adjacent(&mut self, token: &str) -> bool {
        let is_next =
            self.rest.get(..token.len()).is_some_and(|next| next.eq_ignore_ascii_case(token.as_bytes()));
        is_next && self.rest.split_off(..token.len()).is_some()
    }

    /// Consumes `token` if only whitespace comes before it.
    pub(crate) fn accept(&mut self, token: &str) -> bool {
        self.peek().is_some() && self.accept_adjacent(token)
    }

    /// Consumes all of the tokens or none of them.
    pub(crate) fn accept_all(&mut self, tokens: &[&str]) -> bool {
        let start = self.rest;
        let are_next = tokens.iter().all(|token| self.accept(token));
        if !are_next {
            self.rest = start;
        }
        are_next
    }

    pub(crate) fn expect(&mut self, token: &str) -> Result<(), Error> {
        if self.accept(token) { Ok(()) } else { Err(self.error(format!("expected '{token}'"))) }
    }

    pub(crate) fn is_at_word(&self) -> bool {
        self.rest.first().is_some_and(|byte| is_word_byte(*byte)) || escaped(self.rest).is_some()
    }

    pub(crate) fn word(&mut self) -> Result<Vec<u8>, Error> {
        if self.is_at_word() {
            Ok(take_while(&mut self.rest, is_word_byte))
        } else {
            Err(self.error("expected a word"))
        }
    }

    /// Reads `$name` if it follows immediately, and returns the parameter's value.
    pub(super) fn parameter(&mut self) -> Result<Option<Vec<u8>>, Error> {
        if !self.accept_adjacent("$") {
            return Ok(None);
        }
        let name = self.word()?;
        let value = self.parameters.get(&name[..]);
        let value = value.ok_or_else(|| Error::Invalid(format!("No such parameter `{}`", excerpt(&name))))?;
        self.count(value.len())?;
        Ok(Some(value.to_vec()))
    }

    /// Reads a parameter, a name or a number.
    pub(super) fn value(&mut self) -> Result<Vec<u8>, Error> {
        self.peek();
        if let Some(value) = self.parameter()? {
            return Ok(value);
        }
        let value = take_while(&mut self.rest, |byte| is_word_byte(byte) || b"+-.".contains(&byte));
        if value.is_empty() { Err(self.error("expected a value")) } else { Ok(value) }
    }

    /// Reads a text in quotes if one follows immediately, and returns it with its escapes.
    pub(crate) fn quoted(&mut self) -> Result<Option<&'a [u8]>, Error> {
        let [quote @ (b'"' | b'\''), inside @ ..] = self.rest else { return Ok(None) };
        let mut end = inside;
        take_while(&mut end, |byte| byte != *quote);
        self.rest = end.get(1..).ok_or_else(|| self.error("the closing quote is missing"))?;
        // The apostrophes of two words would otherwise turn the text between them into a phrase.
        if *quote == b'\'' && self.is_at_word() {
            return Err(self.error("escape an apostrophe with a backslash"));
        }
        Ok(Some(&inside[..inside.len() - end.len()]))
    }

    /// Reads `=>{$name: value; ...}` if it follows, and returns the names in upper case.
    pub(super) fn attributes(&mut self) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let mut attributes = Vec::new();
        let has_attributes = self.accept_all(&["=>", "{"]);
        while has_attributes && !self.accept("}") {
            self.expect("$")?;
            let name = excerpt(&self.word()?).to_ascii_uppercase();
            self.expect(":")?;
            attributes.push((name, self.value()?));
            self.accept(";");
        }
        Ok(attributes)
    }

    /// Reads `w'pattern'` if it follows immediately, and returns it as a glob-style pattern in which only `*` and `?` are special.
    pub(super) fn wildcard(&mut self) -> Result<Option<Vec<u8>>, Error> {
        if !self.rest.starts_with(b"w'") {
            return Ok(None);
        }
        self.rest = &self.rest[1..];
        let mut text = self.quoted()?.unwrap_or_default().to_vec();
        if let Some(value) = text.strip_prefix(b"$").and_then(|name| self.parameters.get(name)) {
            self.count(value.len())?;
            text = value.to_vec();
        }
        let mut pattern = Vec::new();
        let mut is_escaped = false;
        for byte in text {
            pattern.extend((byte == b'[' && !is_escaped).then_some(b'\\'));
            pattern.push(byte);
            is_escaped = byte == b'\\' && !is_escaped;
        }
        Ok(Some(pattern))
    }
}
