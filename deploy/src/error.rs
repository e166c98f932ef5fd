//! Why a deployment does not go on.

use std::{fmt::Display, path::Path};

/// In words that say what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// What was asked for cannot be.
    #[error("{0}")]
    Refused(String),
    /// A step failed.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Of a file.
    pub(crate) fn at(path: &Path, error: impl Display) -> Error {
        Error::Failed(format!("{}: {error}", path.display()))
    }

    /// The same, with what to do about it.
    pub(crate) fn hint(self, hint: impl Display) -> Error {
        Error::Failed(format!("{self}; {hint}"))
    }
}

impl From<minijinja::Error> for Error {
    fn from(error: minijinja::Error) -> Error {
        Error::Failed(format!("cannot render a template: {error}"))
    }
}
