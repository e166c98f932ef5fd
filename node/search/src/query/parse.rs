//! Parses the structure of a query: its operators, its fields, and its words.
//!
//! ```text
//! dialect 2:  a b | c d  =  (a b) | (c d)          -a b  =  (-a) b      @f:a b  =  (@f:a) b
//! dialect 1:  (a) b | c (d)  =  a (b | c) d        -a b  =  -(a b)      @f:a b  =  @f:(a b)
//! ```
//! A clause of only stop words is `None`, and the operators around it ignore it.

use super::scanner::Scanner;
use super::{Filter, Pattern, PatternKind, Proximity, Query, VectorClause};
use crate::args::{Args, non_negative, number};
use crate::error::{Error, excerpt};
use crate::schema::{FieldFlag, FieldKind, Schema};
use crate::text::{blank_out_punctuation, lowercase, words};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The maximum nesting of a query, which bounds all recursion over it.
const MAX_DEPTH: usize = 128;

const MAX_EDITS: usize = 3;

/// The options of FT.SEARCH that affect how its query is read.
#[derive(Default)]
pub(crate) struct QueryOptions {
    pub(crate) dialect: usize,
    pub(crate) parameters: BTreeMap<Bytes, Bytes>,
    pub(crate) is_verbatim: bool,
    pub(crate) keeps_stop_words: bool,
    /// The fields in which words are looked for. It is empty for all TEXT fields.
    pub(crate) in_fields: Vec<Bytes>,
    /// It applies to every intersection.
    pub(crate) proximity: Proximity,
}

pub(super) struct Parser<'a> {
    pub(super) scanner: Scanner<'a>,
    pub(super) schema: &'a Schema,
    pub(super) vectors: Vec<VectorClause>,
    options: &'a QueryOptions,
    /// The TEXT fields to which a word applies here.
    fields: Arc<[usize]>,
    depth: usize,
    named_fields: usize,
}

type Clause = Result<Option<Filter>, Error>;

pub(crate) fn parse(schema: &Schema, text: &[u8], options: &QueryOptions) -> Result<Query, Error> {
    let is_searched = |position: &usize| {
        let field = &schema.fields[*position];
        field.is_text() && (options.in_fields.is_empty() || options.in_fields.contains(&field.name))
    };
    let mut parser = Parser {
        scanner: Scanner::new(text, &options.parameters)?,
        schema,
        vectors: Vec::new(),
        options,
        fields: (0..schema.fields.len()).filter(is_searched).collect(),
        depth: 0,
        named_fields: options
            .in_fields
            .iter()
            .filter_map(|name| schema.position(name))
            .max()
            .map_or(0, |last| last + 1),
    };
    parser.scanner.skips_apostrophes = options.dialect == 1;
    let filter = if parser.scanner.skip_separators().is_some() { parser.expression()? } else { None };
    let neighbours = parser.scanner.accept_all(&["=>", "["]).then(|| parser.nearest()).transpose()?;
    if parser.scanner.peek().is_some() {
        return Err(parser.scanner.error("expected the end of the query"));
    }
    let Parser { vectors, named_fields, .. } = parser;
    Ok(Query { filter: filter.unwrap_or(Filter::Or(Vec::new())), vectors, neighbours, named_fields })
}

/// Parses a slop. A negative one is no limit.
pub(crate) fn parse_slop(text: &[u8]) -> Result<Option<usize>, Error> {
    let slop = number(text).filter(|slop| slop.fract() == 0.0);
    let slop =
        slop.ok_or_else(|| Error::Invalid(format!("The slop '{}' is not an integer", excerpt(text))))?;
    Ok((slop >= 0.0).then_some(slop as usize))
}

fn any_of(mut parts: Vec<Filter>) -> Option<Filter> {
    if parts.len() > 1 { Some(Filter::Or(parts)) } else { parts.pop() }
}

impl Parser<'_> {
    fn expression(&mut self) -> Clause {
        if self.options.dialect == 1 {
            self.intersection(|parser| parser.union(Self::unary))
        } else {
            self.union(|parser| parser.intersection(Self::unary))
        }
    }

    fn union(&mut self, operand: fn(&mut Self) -> Clause) -> Clause {
        let mut parts = Vec::from_iter(operand(self)?);
        while self.scanner.skip_separators().is_some() && self.scanner.accept("|") {
            parts.extend(operand(self)?);
        }
        Ok(any_of(parts))
    }

    fn intersection(&mut self, operand: fn(&mut Self) -> Clause) -> Clause {
        let mut parts = Vec::from_iter(operand(self)?);
        while !matches!(self.scanner.skip_separators(), None | Some(b')' | b'|' | b'=')) {
            parts.extend(operand(self)?);
        }
        Ok(self.all_of(parts))
    }

    fn all_of(&self, mut parts: Vec<Filter>) -> Option<Filter> {
        if parts.len() > 1 {
            Some(Filter::all_of(parts).with_proximity(self.options.proximity))
        } else {
            parts.pop()
        }
    }

    fn unary(&mut self) -> Clause {
        if self.depth == MAX_DEPTH {
            return Err(self.scanner.error(format!("the query has more than {MAX_DEPTH} levels")));
        }
        self.depth += 1;
        self.scanner.skip_separators();
        let mut clause = if self.scanner.accept("-") {
            self.unary()?.map(|inner| Filter::Not(inner.into()))
        } else if self.scanner.accept("~") {
            self.unary()?.map(|inner| Filter::Optional(inner.into()))
        } else {
            self.atom()?
        };
        self.depth -= 1;
        let mut weight = None;
        let mut proximity = Proximity::default();
        for (name, value) in self.scanner.attributes()? {
            match (&*name, &clause) {
                ("WEIGHT", _) => weight = Some(non_negative("$weight", &value)?),
                ("SLOP", _) => proximity.slop = parse_slop(&value)?,
                ("INORDER", _) => {
                    let choices = [("true", true), ("false", false), ("1", true), ("0", false)];
                    proximity.is_in_order = Args(&[value.into()]).choice("$inorder", &choices)?;
                }
                (_, Some(Filter::Near(position))) => self.vectors[*position].set(&name, value)?,
                _ => return Err(Error::Unsupported(format!("The attribute ${name}"))),
            }
        }
        clause = clause.map(|inner| inner.with_proximity(proximity));
        if let Some(weight) = weight {
            clause = clause.map(|inner| Filter::Weighted(weight, inner.into()));
        }
        Ok(clause)
    }

    fn atom(&mut self) -> Clause {
        if self.scanner.accept("(") {
            let inner = self.expression()?;
            self.scanner.expect(")")?;
            Ok(inner)
        } else if self.scanner.accept("@") {
            self.on_field()
        } else if self.scanner.accept_all(&["ismissing", "(", "@"]) {
            let field = self.field()?;
            self.scanner.expect(")")?;
            if !self.schema.fields[field].has(FieldFlag::IndexMissing) {
                let name = excerpt(&self.schema.fields[field].name);
                return Err(Error::Invalid(format!(
                    "'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'"
                )));
            }
            Ok(Some(Filter::Missing { field }))
        } else if let Some(text) = self.scanner.quoted()? {
            self.phrase(text)
        } else {
            let mut parts = Vec::from_iter(self.word()?);
            while self.options.dialect == 1
                && self.scanner.skip_separators().is_some()
                && self.scanner.is_at_word()
            {
                parts.extend(self.word()?);
            }
            Ok(self.all_of(parts))
        }
    }

    /// Reads the name of a field, and returns its position.
    pub(super) fn field(&mut self) -> Result<usize, Error> {
        let offset = self.scanner.offset().saturating_sub(1);
        let name = self.scanner.word()?;
        let unknown = || Error::Invalid(format!("Unknown field at offset {offset} near {}", excerpt(&name)));
        let position = self.schema.position(&name).ok_or_else(unknown)?;
        self.named_fields = self.named_fields.max(position + 1);
        Ok(position)
    }

    /// Parses what follows an `@`.
    fn on_field(&mut self) -> Clause {
        let field = self.field()?;
        let kind = self.schema.fields[field].kind;
        let filter = match kind {
            FieldKind::Text { .. } => return self.on_text_fields(field),
            FieldKind::Tag { .. } if self.scanner.accept_all(&[":", "{"]) => self.tags(field)?,
            FieldKind::Tag { .. } => return Err(self.scanner.error("a TAG field is followed by :{tag}")),
            FieldKind::Numeric => self.numbers(field)?,
            FieldKind::Geo if self.scanner.accept_all(&[":", "["]) => self.around(field)?,
            FieldKind::Geo => {
                return Err(self
                    .scanner
                    .error("a GEO field is followed by :[longitude latitude radius unit]"));
            }
            FieldKind::Vector(_) if self.scanner.accept_all(&[":", "[", "VECTOR_RANGE"]) => {
                self.near(field)?
            }
            FieldKind::Vector(_) => {
                return Err(self
                    .scanner
                    .error("a VECTOR field is followed by :[VECTOR_RANGE radius $vector]"));
            }
        };
        Ok(Some(filter))
    }

    fn on_text_fields(&mut self, first: usize) -> Clause {
        let mut named = vec![first];
        while self.scanner.accept("|") {
            named.push(self.field()?);
        }
        self.scanner.expect(":")?;
        if !named.iter().all(|field| self.schema.fields[*field].is_text()) {
            return Err(self.scanner.error("only TEXT fields can be combined"));
        }
        if matches!(self.scanner.peek(), Some(b'{' | b'[')) {
            return Err(self.scanner.error("a TEXT field is followed by words, not by tags or a range"));
        }
        let inner = self.fields.iter().copied().filter(|field| named.contains(field)).collect();
        let outer = std::mem::replace(&mut self.fields, inner);
        let mut parts = Vec::from_iter(self.unary()?);
        while self.options.dialect == 1 && self.accept_alternative_word() {
            parts.extend(self.unary()?);
        }
        self.fields = outer;
        Ok(any_of(parts))
    }

    /// Consumes a `|` that a word follows. In dialect 1, a field applies to that word too.
    fn accept_alternative_word(&mut self) -> bool {
        let start = self.scanner.rest;
        let is_next = self.scanner.accept("|") && self.scanner.peek().is_some() && self.scanner.is_at_word();
        if !is_next {
            self.scanner.rest = start;
        }
        is_next
    }

    fn phrase(&mut self, text: &[u8]) -> Clause {
        let exact = |text| Pattern { text, kind: PatternKind::Exact };
        let fields = self.fields.clone();
        if text.starts_with(b"w'") {
            let pattern = Scanner::new(text, &self.options.parameters)?.wildcard()?;
            return Ok(pattern.map(|text| self.matching(lowercase(text), PatternKind::Wildcard)));
        }
        if text.is_empty() {
            self.ensure_indexes_empty(&fields)?;
            return Ok(Some(Filter::Word { fields, pattern: exact(Vec::new()) }));
        }
        let words: Vec<Pattern> = words(text).filter(|word| !self.is_stop_word(word)).map(exact).collect();
        // A phrase of stop words matches nothing. Ignoring it would turn a test for equality into no test at all.
        Ok(Some(if words.is_empty() { Filter::Or(Vec::new()) } else { Filter::Phrase { fields, words } }))
    }

    /// Parses `word`, `word*`, `*word`, `%word%`, `w'pattern'` or `*`.
    fn word(&mut self) -> Clause {
        let scanner = &mut self.scanner;
        if let Some(pattern) = scanner.wildcard()? {
            return Ok(Some(self.matching(lowercase(pattern), PatternKind::Wildcard)));
        }
        let edits = (0..MAX_EDITS).take_while(|_| scanner.accept("%")).count();
        let has_star = edits == 0 && scanner.accept("*");
        let parameter = scanner.parameter()?;
        let is_literal = parameter.is_none();
        if has_star && is_literal && !scanner.is_at_word() {
            return Ok(Some(Filter::All));
        }
        let text = lowercase(parameter.map_or_else(|| scanner.word(), Ok)?);
        let kind = if edits > 0 {
            scanner.expect(&"%".repeat(edits))?;
            PatternKind::Fuzzy(edits)
        } else if let Some(kind) = PatternKind::of_stars(has_star, scanner.accept_adjacent("*")) {
            kind
        } else if is_literal && self.is_stop_word(&text) {
            return Ok(None);
        } else {
            self.plain_kind()
        };
        Ok(Some(if is_literal { self.matching(text, kind) } else { self.users_text(text, kind) }))
    }

    fn plain_kind(&self) -> PatternKind {
        if self.options.is_verbatim { PatternKind::Exact } else { PatternKind::Stem }
    }

    fn matching(&self, text: Vec<u8>, kind: PatternKind) -> Filter {
        Filter::Word { fields: self.fields.clone(), pattern: Pattern { text, kind } }
    }

    /// Returns the clause for a parameter's text, which matches as one term, as in Redis, or by all of its words. A star applies to the
    /// word beside it. Only stop words match nothing, so that a user's text never turns into no test at all.
    fn users_text(&self, text: Vec<u8>, kind: PatternKind) -> Filter {
        // A document may have the same typographic punctuation, which is then part of its words, or plain punctuation instead.
        let mut splits: Vec<Vec<Vec<u8>>> =
            vec![words(&text).collect(), words(&blank_out_punctuation(&text)).collect()];
        splits.dedup();
        splits.retain(|words| !words.is_empty() && words[..] != *std::slice::from_ref(&text));
        let mut choices: Vec<Filter> =
            splits.into_iter().filter_map(|words| self.all_words(words, kind)).collect();
        let whole = self.matching(text, kind);
        if choices.is_empty() {
            return whole;
        }
        choices.push(whole);
        Filter::Or(choices)
    }

    fn all_words(&self, words: Vec<Vec<u8>>, kind: PatternKind) -> Option<Filter> {
        let last = words.len() - 1;
        let parts = words.into_iter().enumerate().filter_map(|(position, word)| {
            let has_star_before = position == 0 && matches!(kind, PatternKind::Suffix | PatternKind::Infix);
            let has_star_after = position == last && matches!(kind, PatternKind::Prefix | PatternKind::Infix);
            let plain = if let PatternKind::Fuzzy(_) = kind { kind } else { self.plain_kind() };
            let kind = PatternKind::of_stars(has_star_before, has_star_after);
            kind.or((!self.is_stop_word(&word)).then_some(plain)).map(|kind| self.matching(word, kind))
        });
        self.all_of(parts.collect())
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.keeps_stop_words && self.schema.is_stop_word(word)
    }

    pub(super) fn ensure_indexes_empty(&self, fields: &[usize]) -> Result<(), Error> {
        if fields.iter().any(|field| self.schema.fields[*field].has(FieldFlag::IndexEmpty)) {
            return Ok(());
        }
        Err(Error::invalid(
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings",
        ))
    }
}
