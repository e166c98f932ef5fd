//! Reads the options of a command one after another.

use crate::error::{Error, excerpt};
use bytes::Bytes;
use std::ops::RangeInclusive;

/// The arguments that have not been read yet.
pub(crate) struct Args<'a>(pub(crate) &'a [Bytes]);

impl<'a> Args<'a> {
    pub(crate) fn next(&mut self) -> Option<&'a Bytes> {
        self.0.split_off_first()
    }

    /// Returns the next argument in upper case, without consuming it.
    pub(crate) fn peek_keyword(&self) -> Option<String> {
        self.0.first().map(|arg| excerpt(arg).to_ascii_uppercase())
    }

    /// Reads the next argument in upper case.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.next().map(|arg| excerpt(arg).to_ascii_uppercase())
    }

    /// Consumes the next argument if it is `keyword`.
    pub(crate) fn accept(&mut self, keyword: &str) -> bool {
        self.0.first().is_some_and(|arg| arg.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.next().is_some()
    }

    pub(crate) fn value(&mut self, option: &str) -> Result<&'a Bytes, Error> {
        self.next().ok_or_else(|| bad(option, "an argument is missing"))
    }

    /// Reads a value that must be one of `choices`, ignoring case.
    pub(crate) fn choice<T: Copy>(&mut self, option: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let value = self.value(option)?;
        let found = choices.iter().find(|(name, _)| value.eq_ignore_ascii_case(name.as_bytes()));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            Error::Invalid(format!("{option} {} is not supported: use {}", excerpt(value), names.join(", ")))
        })
    }

    pub(crate) fn integer(&mut self, option: &str, range: RangeInclusive<usize>) -> Result<usize, Error> {
        integer(option, self.value(option)?, range)
    }

    pub(crate) fn non_negative(&mut self, option: &str) -> Result<f64, Error> {
        non_negative(option, self.value(option)?)
    }

    /// Reads a count, and as many arguments.
    pub(crate) fn list(&mut self, option: &str) -> Result<&'a [Bytes], Error> {
        let count = self.integer(option, 0..=usize::MAX)?;
        self.0.split_off(..count).ok_or_else(|| bad(option, &format!("fewer than {count} arguments follow")))
    }
}

pub(crate) fn bad(option: &str, problem: &str) -> Error {
    Error::Invalid(format!("Bad arguments for {option}: {problem}"))
}

pub(crate) fn integer(option: &str, text: &[u8], range: RangeInclusive<usize>) -> Result<usize, Error> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.filter(|number| range.contains(number)).ok_or_else(|| {
        let bounds = match range.into_inner() {
            (min, usize::MAX) => format!("of at least {min}"),
            (min, max) => format!("from {min} to {max}"),
        };
        bad(option, &format!("'{}' is not an integer {bounds}", excerpt(text)))
    })
}

/// Parses a number, which may be infinite. It is never NaN or a negative zero, so that equal numbers have equal bits.
pub(crate) fn number(text: &[u8]) -> Option<f64> {
    let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number + 0.0)
}

pub(crate) fn non_negative(option: &str, text: &[u8]) -> Result<f64, Error> {
    let valid = number(text).filter(|number| number.is_finite() && *number >= 0.0);
    valid.ok_or_else(|| bad(option, &format!("'{}' is not a number of at least 0", excerpt(text))))
}

/// Returns the name of one of the `choices` of [`Args::choice`].
pub(crate) fn name_of<T: PartialEq>(choices: &[(&'static str, T)], choice: T) -> &'static str {
    choices.iter().find(|(_, other)| *other == choice).map_or("", |(name, _)| name)
}
