//! The errors of a deployment.

use std::{fmt::Display, path::Path};

/// Why a deployment stopped. Each message says what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is invalid, so a retry will not help.
    #[error("{0}")]
    Refused(String),
    /// A step failed.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Returns an error about a file.
    pub(crate) fn at(path: &Path, error: impl Display) -> Error {
        Error::Failed(format!("{}: {error}", path.display()))
    }

    /// Returns the error of a failed check.
    pub(crate) fn check(name: &str, problem: impl Display, remedy: &str) -> Error {
        Error::Failed(format!("{name}: {problem}; {remedy}"))
    }

    /// Appends advice to the message.
    pub(crate) fn hint(self, hint: impl Display) -> Error {
        Error::Failed(format!("{self}; {hint}"))
    }
}

impl From<minijinja::Error> for Error {
    fn from(error: minijinja::Error) -> Error {
        Error::Failed(format!("cannot render a template: {error}"))
    }
}
