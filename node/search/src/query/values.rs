//! Parses the conditions on TAG, NUMERIC and GEO fields.

use super::parse::Parser;
use super::{Filter, Pattern, PatternKind};
use crate::args::number;
use crate::error::{Error, excerpt};
use crate::geo::Circle;
use crate::schema::FieldFlag;
use crate::text::{lowercase, take_while};
use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// Parses a number, which is excluded from its range if `(` precedes it.
pub(crate) fn parse_bound(text: &[u8]) -> Result<Bound<f64>, Error> {
    let bound = match text {
        [b'(', rest @ ..] => number(rest).map(Excluded),
        _ => number(text).map(Included),
    };
    bound.ok_or_else(|| Error::Invalid(format!("Bad range: '{}' is not a number", excerpt(text))))
}

impl Parser<'_> {
    /// Parses what follows the `{` of `@field:{a | b*}`.
    pub(super) fn tags(&mut self, field: usize) -> Result<Filter, Error> {
        let mut patterns = vec![self.tag(field)?];
        while self.scanner.accept("|") {
            patterns.push(self.tag(field)?);
        }
        self.scanner.expect("}")?;
        Ok(Filter::Tags { field, patterns })
    }

    fn tag(&mut self, field: usize) -> Result<Pattern, Error> {
        let scanner = &mut self.scanner;
        let keeps_case = self.schema.fields[field].has(FieldFlag::CaseSensitive);
        let pattern = |text, kind| Pattern { text: if keeps_case { text } else { lowercase(text) }, kind };
        let has_star = scanner.accept("*");
        if !has_star && let Some(text) = scanner.wildcard()? {
            return Ok(pattern(text, PatternKind::Wildcard));
        }
        let mut text = if let Some(value) = scanner.parameter()? {
            value
        } else if let Some(mut quoted) = scanner.quoted()? {
            take_while(&mut quoted, |_| true)
        } else {
            let text = take_while(&mut scanner.rest, |byte| !b"{}|*".contains(&byte));
            if text.is_empty() {
                return Err(scanner.error("expected a tag"));
            }
            text
        };
        let kind =
            PatternKind::of_stars(has_star, scanner.accept_adjacent("*")).unwrap_or(PatternKind::Exact);
        // Tags are indexed without the whitespace around them.
        if matches!(kind, PatternKind::Exact | PatternKind::Suffix) {
            text.truncate(text.trim_ascii_end().len());
        }
        if text.is_empty() {
            self.ensure_indexes_empty(&[field])?;
        }
        Ok(pattern(text, kind))
    }

    /// Parses what follows the `[` of `@field:[longitude latitude radius unit]`.
    pub(super) fn around(&mut self, field: usize) -> Result<Filter, Error> {
        let scanner = &mut self.scanner;
        let values = [scanner.value()?, scanner.value()?, scanner.value()?, scanner.value()?];
        scanner.expect("]")?;
        Ok(Filter::Around { field, circle: Circle::parse(values.each_ref().map(|value| &value[..]))? })
    }

    /// Parses what follows the name in `@field:[min max]`, `@field:[value]` or a comparison such as `@field>=value`.
    pub(super) fn numbers(&mut self, field: usize) -> Result<Filter, Error> {
        let range = |min, max| Filter::Range { field, bounds: (min, max) };
        if self.scanner.accept_all(&[":", "["]) {
            let min = self.bound()?;
            self.scanner.accept(",");
            let is_single = matches!(min, Included(_)) && self.scanner.peek() == Some(b']');
            let max = if is_single { min } else { self.bound()? };
            self.scanner.expect("]")?;
            return Ok(range(min, max));
        }
        let operator =
            ["==", "!=", "<=", ">=", "<", ">"].into_iter().find(|token| self.scanner.accept(token));
        let operator = operator
            .ok_or_else(|| self.scanner.error("a NUMERIC field is followed by :[min max] or a comparison"))?;
        let Included(value) = self.bound()? else { return Err(self.scanner.error("expected a number")) };
        Ok(match operator {
            "==" => range(Included(value), Included(value)),
            "!=" => Filter::Not(range(Included(value), Included(value)).into()),
            "<=" => range(Unbounded, Included(value)),
            ">=" => range(Included(value), Unbounded),
            "<" => range(Unbounded, Excluded(value)),
            _ => range(Excluded(value), Unbounded),
        })
    }

    fn bound(&mut self) -> Result<Bound<f64>, Error> {
        let is_excluded = self.scanner.accept("(");
        // A parameter may have a sign too.
        let is_negated = !self.scanner.accept("+") && self.scanner.accept("-");
        let bound =
            parse_bound(&self.scanner.value()?)?.map(|value| if is_negated { 0.0 - value } else { value });
        Ok(match bound {
            Included(value) if is_excluded => Excluded(value),
            bound => bound,
        })
    }
}
