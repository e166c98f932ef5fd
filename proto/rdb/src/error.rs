//! Why bytes were refused. Does not know Redis's words for it.

use std::{fmt::Display, io};

/// The most bytes of a name that a message shows.
const SHOWN_BYTES: usize = 64;

/// Why a payload or a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A payload's version is not known, or its checksum is wrong.
    #[error("the payload's version or checksum is wrong")]
    Envelope,
    /// More bytes were announced than there are.
    #[error("unexpected end of data")]
    Truncated,
    /// A rule of the format is broken.
    #[error("{thing} {value} {rule}")]
    Invalid {
        /// What breaks it.
        thing: &'static str,
        /// What that is.
        value: String,
        /// The rule.
        rule: &'static str,
    },
    /// A collection has nothing in it.
    #[error("a {kind} must not be empty")]
    Empty {
        /// Its type.
        kind: &'static str,
    },
    /// An object expands to more than is allowed.
    #[error("a value must have at most {limit} {unit}")]
    TooLarge {
        /// Bytes or elements.
        unit: &'static str,
        /// How many are allowed.
        limit: usize,
    },
    /// A sound value that no [`Object`](crate::Object) holds.
    #[error("Predis does not support the type {name}")]
    Foreign {
        /// The type, as Redis's TYPE names it.
        name: String,
    },
    /// The value of a key in a file was refused.
    #[error("key {key}: {cause}")]
    Key {
        /// How the key begins, quoted.
        key: String,
        /// Why.
        cause: Box<Error>,
    },
    /// Whoever gives the bytes failed; its words.
    #[error("{0}")]
    Unreadable(String),
}

impl Error {
    pub(crate) fn invalid(thing: &'static str, value: impl Display, rule: &'static str) -> Error {
        Error::Invalid { thing, value: value.to_string(), rule }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::Truncated,
            _ => Error::Unreadable(error.to_string()),
        }
    }
}

/// Refuses unless a rule holds.
pub(crate) fn ensure(
    holds: bool,
    thing: &'static str,
    value: impl Display,
    rule: &'static str,
) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::invalid(thing, value, rule)) }
}

/// How a name begins, fit for a message.
pub(crate) fn shown(name: &[u8]) -> String {
    format!("\"{}\"", name[..name.len().min(SHOWN_BYTES)].escape_ascii())
}
