//! Encodes the records of an RDB file. The elements of a value are appended with the methods in `write.rs`.
//!
//! ```text
//! header | aux ... | library ... | (database | key, elements ...) ... | end | CRC-64
//! ```

use crate::{
    file::Access,
    format::{CRC, Dialect, kind, mark},
    write::{Encoder, HashEncoding},
};
use crc::{Digest, Table};

/// The auxiliary field that marks a file which Predis wrote for Valkey. Most such files have the signature of Redis.
const VALKEY_DIALECT_FIELD: &str = "predis-valkey";

/// The auxiliary field that every file of Predis has near its start. Its value is the release.
pub const WRITER_FIELD: &str = "predis-ver";

impl Dialect {
    /// Returns the dialect of a file's writer, if an auxiliary field of this name reveals it.
    pub fn of_field(name: &[u8]) -> Option<Dialect> {
        (name == b"valkey-ver" || name == VALKEY_DIALECT_FIELD.as_bytes()).then_some(Dialect::Valkey)
    }
}

/// The type of a value, with what precedes its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One [`Encoder::string`].
    String,
    /// This many [`Encoder::string`]s.
    List(usize),
    /// This many [`Encoder::string`]s.
    Set(usize),
    /// This many [`Encoder::scored`] members.
    SortedSet(usize),
    /// This many [`Encoder::field`]s.
    Hash(usize, HashEncoding),
    /// This many [`Encoder::stream_node`]s, and then [`Encoder::stream_end`].
    Stream(usize),
    /// This many bytes of [`Encoder::json_text`], and then [`Encoder::json_end`].
    Json(usize),
}

impl Shape {
    /// Returns the type's number, and the first version with DUMP that has it.
    pub(crate) fn code_and_version(self) -> (u8, u16) {
        match self {
            Shape::String => (kind::STRING, 6),
            Shape::List(_) => (kind::LIST, 6),
            Shape::Set(_) => (kind::SET, 6),
            Shape::SortedSet(_) => (kind::SORTED, 8),
            Shape::Hash(_, encoding) => encoding.code_and_version(),
            Shape::Stream(_) => (kind::STREAM_ACTIVE, 11),
            Shape::Json(_) => (kind::MODULE, 8),
        }
    }
}

impl Encoder {
    /// Begins a file. Unless a hash has expiring fields, it gets version 11, which Redis since 7.2 and every Valkey can read.
    pub fn header(&mut self, dialect: Dialect, has_field_expiry: bool) {
        self.0.extend_from_slice(match (has_field_expiry, dialect) {
            (false, _) => b"REDIS0011",
            (true, Dialect::Redis) => b"REDIS0012",
            (true, Dialect::Valkey) => b"VALKEY080",
        });
    }

    /// Appends a fact about the file. Readers ignore the names that they do not know.
    pub fn aux(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.0.push(mark::AUX);
        self.string(name.as_bytes());
        self.string(value.as_ref());
    }

    /// Appends when the file was written and by which program, and the dialect that it is meant for.
    pub fn origin(&mut self, dialect: Dialect, time_s: u64) {
        self.aux("ctime", time_s.to_string());
        self.aux(WRITER_FIELD, env!("CARGO_PKG_VERSION"));
        if dialect == Dialect::Valkey {
            self.aux(VALKEY_DIALECT_FIELD, "1");
        }
    }

    /// Appends the source code of a function library.
    pub fn library(&mut self, code: &[u8]) {
        self.0.push(mark::LIBRARY);
        self.string(code);
    }

    /// Selects the database of the following keys. A database may be selected more than once.
    pub fn select(&mut self, database: u8) {
        self.0.push(mark::DATABASE);
        self.number(database.into());
    }

    /// Announces the size of the selected database, so that a reader can allocate its tables at once.
    pub fn sizes(&mut self, keys: u64, expiring_keys: u64) {
        self.0.push(mark::SIZES);
        self.number(keys);
        self.number(expiring_keys);
    }

    /// Begins a key. The elements that `shape` announces must follow.
    pub fn key(&mut self, key: &[u8], expire_at_ms: Option<u64>, access: Access, shape: Shape) {
        if let Some(at_ms) = expire_at_ms {
            self.0.push(mark::EXPIRY_MS);
            self.0.extend(i64::try_from(at_ms).unwrap_or(i64::MAX).to_le_bytes());
        }
        if let Some(idle_s) = access.idle_s {
            self.0.push(mark::IDLE);
            self.number(idle_s);
        }
        if let Some(frequency) = access.frequency {
            self.0.extend([mark::FREQUENCY, frequency]);
        }
        self.0.push(shape.code_and_version().0);
        self.string(key);
        self.value_header(shape);
    }

    /// Appends what precedes the elements of a value.
    pub(crate) fn value_header(&mut self, shape: Shape) {
        match shape {
            Shape::String => {}
            Shape::Json(size_bytes) => self.json_header(size_bytes),
            Shape::Hash(count, encoding) => self.hash_header(encoding, count),
            Shape::List(count) | Shape::Set(count) | Shape::SortedSet(count) | Shape::Stream(count) => {
                self.number(count as u64);
            }
        }
    }
}

/// The checksum of a file that is being written.
pub struct Checksum(Digest<'static, u64, Table<16>>);

impl Default for Checksum {
    fn default() -> Checksum {
        Checksum(CRC.digest())
    }
}

impl Checksum {
    /// Adds the next bytes of the file.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the last bytes of the file: the end mark and the checksum.
    pub fn into_trailer(mut self) -> [u8; 9] {
        let mut trailer = [mark::END; 9];
        self.0.update(&trailer[..1]);
        trailer[1..].copy_from_slice(&self.0.finalize().to_le_bytes());
        trailer
    }
}
