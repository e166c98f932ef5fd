//! Links: framed connections between members, for replication and the cluster bus.
//!
//! A link shares the gRPC port and its TLS. It has no task of its own, so the task that handles a message also reads it and writes
//! the reply.
//!
//! ```text
//! caller     PREFACE, generation (8 bytes)     request frame, request frame, ...
//! receiver   PREFACE, an empty Reply frame     Reply frame,   Reply frame,   ...      or an Error frame, and then the end
//!
//! frame      length of the payload (4 bytes), kind (1 byte), payload                  all numbers are big-endian
//! ```

mod accepted;
mod buffers;
mod frame;
mod outgoing;
mod stream;
#[cfg(test)]
mod tests;

pub use accepted::{AcceptedLink, is_link};
pub use buffers::Buffers;
pub use frame::{Frame, HEADER_BYTES, Kind};
pub use outgoing::{Link, OPEN_METHOD};

/// The first bytes in both directions. They are longer than HTTP/2's preface and end like a request of HTTP/1, so a server or proxy
/// that expects either rejects them without waiting for more.
pub const PREFACE: &[u8] = b"#predis member link 1\r\n\r\n";
