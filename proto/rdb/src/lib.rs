//! Redis's serialisation: the payloads of DUMP and RESTORE, RDB files, and append-only files.
//!
//! ```text
//! payload: type | value | version, 2 bytes | CRC-64             dump, undump
//! file:    REDIS0012 or VALKEY080 | records ... | ff | CRC-64   Reader, Encoder
//! ```
//!
//! Reads every encoding of Redis 4 to 8 and Valkey 7 to 9, trusting none of it, and writes the plainest. Deliberately knows
//! nothing of how Predis stores a value, nor what time it is: what has expired is given like the rest.

pub mod aof;
mod error;
mod file;
mod foreign;
mod format;
pub mod framing;
mod indexes;
mod input;
mod json;
mod libraries;
mod listpack;
mod lzf;
mod object;
mod packed;
mod payload;
mod pieces;
mod read;
mod read_stream;
mod search_module;
mod split;
mod write;
mod write_file;

#[cfg(test)]
mod tests;

pub use error::Error;
pub use file::{Access, Entry, Reader, Record};
pub use format::Dialect;
pub use indexes::{IndexChange, quote_command};
pub use input::{MAX_BYTES, MAX_ELEMENTS};
pub use libraries::Libraries;
pub use object::{Consumer, Group, HashField, Object, Pending, Stream};
pub use payload::{
    dump, dump_elements, dump_for, dump_functions, undump, undump_functions, undump_noting, undump_pieces,
};
pub use pieces::{Piece, PieceSize};
pub use write::{Encoder, HashEncoding, NODE_BYTES, NODE_ENTRIES};
pub use write_file::{Checksum, Shape, WRITER_FIELD};
