//! JSON documents, their paths, and the JSON commands of Redis.
//!
//! A document is stored as *canonical text*: JSON without whitespace or duplicate names, in which each string and each number has
//! only one spelling. Members keep their order, and `1` differs from `1.0`.
//!
//! ```text
//!   a client's text -> parse.rs -> canonical text -> value.rs reads it in place -> path/ selects values
//!                                                                               -> commands/ replies, or returns splices
//! ```
//! The crate does not know how the text is stored. Text that is not canonical gives meaningless results, but never a panic.

mod cbor;
mod commands;
mod error;
mod number;
mod parse;
mod path;
mod render;
mod splice;
mod string;
mod value;

#[cfg(test)]
mod tests;

pub use cbor::from_cbor;
pub use commands::{Change, Document, Outcome, get_path, read, write};
pub use error::Error;
pub use parse::parse;
pub use path::Path;
pub use splice::{Splice, apply, len_after};
pub use value::{Type, Value, array_of};

/// The name of the type in replies to TYPE, and in RDB files.
pub const TYPE_NAME: &str = "ReJSON-RL";

/// The maximum size of a document's canonical text.
pub const MAX_BYTES: usize = 64 << 20;

/// The maximum number of nested arrays and objects, which is that of Redis.
pub const MAX_DEPTH: usize = 127;

/// The most values that a path may match, or that a reply may have.
const MAX_VALUES: usize = 1 << 22;
