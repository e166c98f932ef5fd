//! Reads an RDB file record by record, holding one at a time. Does not know where the bytes come from.

use crate::{
    error::{Error, ensure, shown},
    foreign,
    format::{CRC, Dialect, VALKEY_VERSION, mark},
    indexes::{INDEX_FIELD, IndexChange},
    input::Input,
    object::Object,
    pieces::{Piece, PieceSize, Pieces},
    read,
};
use crc::{Digest, Table};
use std::io::{self, Read};

/// The first version whose files end with a checksum.
const SUMMED_VERSION: u16 = 5;

/// What a file holds.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// A key.
    Entry(Entry),
    /// The source of a library of functions.
    Library(Vec<u8>),
    /// A fact about the file or its writer.
    Aux {
        /// Such as `redis-ver`.
        name: Vec<u8>,
        /// Its value.
        value: Vec<u8>,
    },
    /// Definitions of search indexes.
    Indexes(Vec<IndexChange>),
    /// What a module keeps beside keys was stepped over; the name of its type.
    ModuleData(String),
}

/// What Redis's eviction policy knows about a key. Redis writes only the field that its policy uses, and ignores the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// The seconds since the key's last access.
    pub idle_s: Option<u64>,
    /// The key's logarithmic LFU counter.
    pub frequency: Option<u8>,
}

/// A key in a file.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The number of its database.
    pub database: u64,
    /// Its name.
    pub key: Vec<u8>,
    /// When it expires, in Unix time; that may have passed.
    pub expire_at_ms: Option<u64>,
    /// Its idle time and its LFU counter. Only the first piece of a value has them.
    pub access: Access,
    /// Its value, or why that was stepped over: [`Error::Foreign`] or [`Error::Empty`].
    pub object: Result<Object, Error>,
    /// In words, what it had that an object has no place for.
    pub left_out: Option<&'static str>,
    /// Where `object` belongs, if it is only a piece of the value; see [`Reader::in_pieces`].
    pub piece: Option<Piece>,
}

/// A key whose value may have further pieces.
struct OpenKey {
    key: Vec<u8>,
    expire_at_ms: Option<u64>,
    pieces: Pieces,
}

fn in_key(key: &[u8], cause: Error) -> Error {
    Error::Key { key: shown(key), cause: Box::new(cause) }
}

/// Counts and sums what is read.
struct Summed<R> {
    source: R,
    sum: Digest<'static, u64, Table<16>>,
    count: u64,
}

impl<R: Read> Read for Summed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.sum.update(&buffer[..count]);
        self.count += count as u64;
        Ok(count)
    }
}

/// The records of a file; none follows an error. The checksum is checked after the last. Reads few bytes at a time, and
/// none behind the file's end.
pub struct Reader<R> {
    input: Input<Summed<R>>,
    version: u16,
    database: u64,
    ended: bool,
    piece_size: Option<PieceSize>,
    open_key: Option<OpenKey>,
}

impl<R: Read> Reader<R> {
    /// Reads the header of a file. A version that is newer than any known one is accepted, because the format has so far only
    /// gained encodings, and an unknown encoding is an error where it occurs.
    ///
    /// # Errors
    /// Fails if it is no RDB file.
    pub fn open(source: R) -> Result<Reader<R>, Error> {
        let mut input = Input::new(Summed { source, sum: CRC.digest(), count: 0 }, Dialect::Redis);
        let head: [u8; 9] = input.array()?;
        let version_after = |name: &str| {
            let digits = std::str::from_utf8(&head).ok()?.strip_prefix(name)?;
            digits.parse::<u16>().ok().filter(|_| !digits.starts_with('+'))
        };
        let version = match (version_after("REDIS"), version_after("VALKEY")) {
            (Some(version @ 1..), _) => version,
            (_, Some(version @ VALKEY_VERSION..)) => {
                input.dialect = Dialect::Valkey;
                version
            }
            _ => {
                let rule = "must be an RDB signature, such as REDIS0012 or VALKEY080";
                return Err(Error::invalid("the file header", shown(&head), rule));
            }
        };
        Ok(Reader { input, version, database: 0, ended: false, piece_size: None, open_key: None })
    }

    /// Returns each large collection as consecutive entries of the same key, which lifts the limits on its size.
    #[must_use]
    pub fn in_pieces(mut self, size: PieceSize) -> Reader<R> {
        self.piece_size = Some(size);
        self
    }

    /// How many bytes were read.
    pub fn position(&self) -> u64 {
        self.input.source.count
    }

    /// Returns the dialect that the file's signature stands for.
    pub fn dialect(&self) -> Dialect {
        self.input.dialect
    }

    /// Returns the source. After the last record, it stands directly behind the RDB data.
    pub fn into_source(self) -> R {
        self.input.source.source
    }

    fn record(&mut self) -> Result<Option<Record>, Error> {
        if let Some(entry) = self.next_piece()? {
            return Ok(Some(Record::Entry(entry)));
        }
        let mut expire_at_ms = None;
        let mut access = Access::default();
        self.input.renew();
        loop {
            let input = &mut self.input;
            match input.byte()? {
                mark::END => return self.check_sum().map(|()| None),
                mark::AUX => {
                    return Ok(Some(match (input.string()?, input.string()?) {
                        (name, value) if name == INDEX_FIELD.as_bytes() => {
                            Record::Indexes(vec![IndexChange::of_field(&value)])
                        }
                        (name, value) => Record::Aux { name, value },
                    }));
                }
                mark::LIBRARY => return Ok(Some(Record::Library(input.string()?))),
                mark::MODULE_DATA => return foreign::module(input).map(Some),
                mark::DATABASE => self.database = input.number()?,
                mark::EXPIRY_MS => expire_at_ms = Some(input.time()?.unwrap_or(0)),
                mark::EXPIRY_SECONDS => {
                    expire_at_ms = Some(u64::from(u32::from_le_bytes(input.array()?)) * 1000)
                }
                mark::FREQUENCY => access.frequency = Some(input.byte()?),
                mark::IDLE => access.idle_s = Some(input.number()?),
                mark::SIZES => input.skip_numbers(2)?,
                mark::SLOT_SIZES => input.skip_numbers(3)?,
                mark::VALKEY_SLOT_IMPORT if input.is_valkey() => {
                    // A name, and ranges of slots.
                    input.blob()?;
                    let ranges = input.number()?;
                    input.skip_numbers(ranges.saturating_mul(2))?;
                }
                mark::KEY_METADATA => foreign::key_metadata(input)?,
                code => return Ok(Some(Record::Entry(self.entry(code, expire_at_ms, access)?))),
            }
        }
    }

    fn entry(&mut self, code: u8, expire_at_ms: Option<u64>, access: Access) -> Result<Entry, Error> {
        let key = self.input.blob()?;
        let first = match self.piece_size {
            None => read::object(&mut self.input, code).map(|object| (object, None)),
            Some(size) => Pieces::begin(&mut self.input, code, size).and_then(|mut pieces| {
                let first = pieces.next(&mut self.input)?.ok_or(Error::Truncated)?;
                self.open_key = first.1.map(|_| OpenKey { key: key.clone(), expire_at_ms, pieces });
                Ok(first)
            }),
        };
        let (object, piece) = match first {
            Ok((object, piece)) => (Ok(object), piece),
            Err(passed @ (Error::Foreign { .. } | Error::Empty { .. })) => (Err(passed), None),
            Err(cause) => return Err(in_key(&key, cause)),
        };
        Ok(Entry {
            database: self.database,
            key,
            expire_at_ms,
            access,
            object,
            left_out: self.input.left_out.take(),
            piece,
        })
    }

    /// Returns the next piece of the previous entry's value, if there is one.
    fn next_piece(&mut self) -> Result<Option<Entry>, Error> {
        let Some(OpenKey { key, expire_at_ms, pieces }) = &mut self.open_key else { return Ok(None) };
        let Some((object, piece)) = pieces.next(&mut self.input).map_err(|cause| in_key(key, cause))? else {
            self.open_key = None;
            return Ok(None);
        };
        Ok(Some(Entry {
            database: self.database,
            key: key.clone(),
            expire_at_ms: *expire_at_ms,
            access: Access::default(),
            object: Ok(object),
            left_out: self.input.left_out.take(),
            piece,
        }))
    }

    fn check_sum(&mut self) -> Result<(), Error> {
        if self.version < SUMMED_VERSION {
            return Ok(());
        }
        let found = std::mem::replace(&mut self.input.source.sum, CRC.digest()).finalize();
        let stated = u64::from_le_bytes(self.input.array()?);
        // A server that is told to make none writes 0.
        ensure(
            stated == found || stated == 0,
            "checksum",
            format!("{stated:016x}"),
            "must match the file's contents",
        )
    }
}

impl<R: Read> Iterator for Reader<R> {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let record = self.record().transpose();
        self.ended = !matches!(record, Some(Ok(_)));
        record
    }
}
