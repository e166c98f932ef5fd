//! Errors of a RESP client connection. Each message names the server.

use predis_resp::ProtocolError;
use std::io;

/// An error on a connection to a RESP server.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The TCP connection or the TLS handshake failed.
    #[error("cannot connect to {addr}")]
    Connect {
        /// The server's address.
        addr: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A read or write failed.
    #[error("lost the connection to {addr}")]
    Broken {
        /// The server's address.
        addr: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The server closed the connection while replies were outstanding.
    #[error("{addr} closed the connection")]
    Closed {
        /// The server's address.
        addr: String,
    },
    /// The server sent bytes that are not valid RESP.
    #[error("{addr} sent a reply that is not valid Redis protocol (RESP)")]
    Protocol {
        /// The server's address.
        addr: String,
        /// The decoding error.
        source: ProtocolError,
    },
    /// The server sent an error reply to a command that must succeed.
    #[error("{addr} rejected {what}: {message}")]
    Refused {
        /// The server's address.
        addr: String,
        /// The name of the command.
        what: &'static str,
        /// The error reply.
        message: String,
    },
    /// The server's reply does not have the expected structure.
    #[error("{addr} sent an unexpected reply to {what}")]
    Unexpected {
        /// The server's address.
        addr: String,
        /// The name of the command.
        what: &'static str,
    },
}
