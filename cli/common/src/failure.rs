//! The error type of all subcommands, and its exit status: 1 for a runtime failure, 2 for a usage or configuration
//! error.

use std::fmt;
use std::process::ExitCode;

/// The reason why a subcommand did not succeed.
#[derive(Debug)]
pub enum Failure {
    /// The arguments or the configuration are invalid: exit status 2.
    Usage(anyhow::Error),
    /// The request was valid but failed: exit status 1.
    Failed(anyhow::Error),
}

impl Failure {
    /// Creates a usage or configuration error.
    pub fn usage(error: impl Into<anyhow::Error>) -> Self {
        Failure::Usage(error.into())
    }

    /// Creates a runtime failure.
    pub fn failed(error: impl Into<anyhow::Error>) -> Self {
        Failure::Failed(error.into())
    }

    /// Rewrites the message with `words` and keeps the exit status.
    pub fn map_message(self, words: impl FnOnce(String) -> String) -> Self {
        match self {
            Failure::Usage(error) => Failure::usage(anyhow::anyhow!(words(format!("{error:#}")))),
            Failure::Failed(error) => Failure::failed(anyhow::anyhow!(words(format!("{error:#}")))),
        }
    }

    /// Returns the exit status for the process.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Failure::Usage(_) => ExitCode::from(2),
            Failure::Failed(_) => ExitCode::from(1),
        }
    }
}

impl fmt::Display for Failure {
    /// Writes the error and its causes on one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Failure::Usage(error) | Failure::Failed(error)) = self;
        write!(f, "{error:#}")
    }
}
