//! Talks to a Redis or Valkey server as its replica. `predis ctl import` and REPLICAOF both use it.
//!
//! ```text
//! Link: TLS, AUTH, PSYNC -> Download: the snapshot -> Feed: the commands after it -> Interpreter: what they ask for
//! ```
//! Nothing that the server sends is trusted. This crate does not store or apply anything.

mod download;
mod feed;
#[cfg(test)]
mod fuzz;
mod interpreter;
mod link;
mod tls;

pub use download::{Download, Position, Resync};
pub use feed::{Feed, strings};
pub use interpreter::{Interpreter, Step};
pub use link::{Endpoint, Link};
pub use tls::{Tls, Verification};

/// Why talking to the server has failed. The text never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The connection could not be opened, or has broken. What was received before is valid.
    #[error("{0}")]
    Connection(String),
    /// The server has sent something that the protocol does not allow.
    #[error("{0}")]
    Protocol(String),
    /// The server has replied to a command with an error.
    #[error("the source rejected {what}: {reply}")]
    Rejected {
        /// The command, or a description of it.
        what: &'static str,
        /// The error reply.
        reply: String,
    },
}

/// Returns the start of a text from the server, without control characters, so that it is safe in a log and in a reply.
pub fn printable(text: &[u8]) -> String {
    const MAX_CHARACTERS: usize = 200;
    let text = String::from_utf8_lossy(&text[..text.len().min(4 * MAX_CHARACTERS)]);
    text.chars()
        .take(MAX_CHARACTERS)
        .map(|character| if character.is_control() { ' ' } else { character })
        .collect()
}
