//! Errors in certificate and key files. Each names the setting, the file and the problem, and never quotes a private key.

use std::{io, path::PathBuf};

/// What is wrong with the files that [`TlsConfig`](super::TlsConfig) names.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{field} {}: cannot be read", path.display())]
    Unreadable {
        /// The setting that names the file.
        field: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Users other than its owner can access a private key file.
    #[error(
        "{field} {}: its mode is {mode:03o}, but a private key must be accessible only to its owner: run \
         chmod 600 on it",
        path.display()
    )]
    Exposed {
        /// The setting that names the file.
        field: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// A file's contents are malformed, or are not valid for this setting.
    #[error("{field} {}: {problem}", path.display())]
    Unusable {
        /// The setting that names the file.
        field: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// A description of what is required and what was found.
        problem: String,
    },
}
