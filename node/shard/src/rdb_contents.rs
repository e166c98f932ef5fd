//! Sorts the records of an RDB file into keys that a shard can load, and everything else.

use std::collections::VecDeque;

use predis_policy::{AccessProfile, History};
use predis_rdb::{Dialect, Entry, Error, IndexChange, Libraries, PieceSize, Record};
use predis_types::{Database, IndexDefinitions};

use crate::{Loaded, RdbConverter};

/// The most bytes of a key that a message shows.
const SHOWN_BYTES: usize = 100;

/// The most omissions that are recorded.
const MAX_OMISSIONS: usize = 20;

/// The auxiliary field that holds the access profiles of the keys that follow it, one for each key. Redis ignores it.
pub(crate) const PROFILES_FIELD: &str = "predis-profiles";

/// The first byte of that field, which is its version. Tools that print auxiliary fields as C strings stop at it.
pub(crate) const PROFILES_VERSION: u8 = 0;

/// What happens to the keys of a file whose expiry time has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiredKeys {
    /// They are loaded, because commands follow the file that may extend their lives.
    Keep,
    /// They are dropped, as of this time in milliseconds since the Unix epoch.
    DropAt(u64),
}

/// What an RDB file has besides its keys.
#[derive(Debug, Default)]
pub struct RdbContents {
    /// The number of keys that were returned.
    pub keys: u64,
    /// The number of keys that were dropped because they had expired.
    pub expired: u64,
    /// The function libraries.
    pub libraries: Libraries,
    /// The definitions of search indexes.
    pub indexes: IndexDefinitions,
    /// The dialect of the server that wrote the file.
    pub origin: Dialect,
    /// The database that is selected when the replication stream after the file begins.
    pub selected: i64,
    /// What was left out without making the file unusable. There is one message of each kind.
    pub omissions: Vec<String>,
    /// The profiles of the next keys.
    profiles: VecDeque<AccessProfile>,
}

impl RdbContents {
    /// The size of the pieces in which a large collection should be read. Each is applied under the partition's lock.
    pub const PIECE_SIZE: PieceSize = PieceSize { elements: 16 << 10, bytes: 1 << 20 };

    /// Creates the contents of a file whose signature stands for `origin`.
    pub fn new(origin: Dialect) -> RdbContents {
        RdbContents { origin, ..RdbContents::default() }
    }

    /// Records that something was left out.
    pub fn omit(&mut self, what: &str) {
        if self.omissions.len() < MAX_OMISSIONS && !self.omissions.iter().any(|known| known == what) {
            self.omissions.push(what.to_owned());
        }
    }

    /// Applies a change of the search indexes.
    pub fn change_indexes(&mut self, change: IndexChange) {
        match change {
            IndexChange::Omit(what) => self.omit(&what),
            change => drop(change.apply_to(&mut self.indexes)),
        }
    }

    /// Takes in the next record. Returns it if it is a key that is to be loaded, or a piece of one.
    ///
    /// # Errors
    /// The reason why Predis cannot store the record.
    pub fn add(
        &mut self,
        record: Record,
        expired_keys: ExpiredKeys,
        converter: &mut RdbConverter,
    ) -> Result<Option<Loaded>, String> {
        match record {
            Record::Entry(entry) => return self.add_key(entry, expired_keys, converter),
            Record::Library(code) => self.libraries.add(code)?,
            Record::Indexes(changes) => changes.into_iter().for_each(|change| self.change_indexes(change)),
            Record::ModuleData(name) => self.omit(&format!("the auxiliary data of module {name}")),
            Record::Aux { name, value } if name == b"repl-stream-db" => {
                self.selected = predis_resp::parse_integer(&value).unwrap_or(0).max(0);
            }
            Record::Aux { name, value } if name == PROFILES_FIELD.as_bytes() => {
                self.profiles =
                    AccessProfile::decode_all(value.strip_prefix(&[PROFILES_VERSION]).unwrap_or(&[]))
                        .collect();
            }
            Record::Aux { name, .. } => self.origin = Dialect::of_field(&name).unwrap_or(self.origin),
        }
        Ok(None)
    }

    fn add_key(
        &mut self,
        Entry { database, key, expire_at_ms, access, object, left_out, piece }: Entry,
        expired_keys: ExpiredKeys,
        converter: &mut RdbConverter,
    ) -> Result<Option<Loaded>, String> {
        let is_first_piece = piece.is_none_or(|piece| piece.offset == 0);
        let history = History::from_redis(access.idle_s, access.frequency);
        let profile = is_first_piece
            .then(|| self.profiles.pop_front())
            .flatten()
            .unwrap_or(AccessProfile { history, ..Default::default() });
        if matches!((expired_keys, expire_at_ms), (ExpiredKeys::DropAt(now_ms), Some(at_ms)) if at_ms < now_ms)
        {
            self.expired += u64::from(is_first_piece);
            return Ok(None);
        }
        if let Some(what) = left_out {
            self.omit(what);
        }
        let unsupported = |reason: &dyn std::fmt::Display| {
            let shown = key[..key.len().min(SHOWN_BYTES)].escape_ascii();
            format!("key \"{shown}\" of database {database}: {reason}")
        };
        let object = match object {
            // Redis skips such keys too.
            Err(Error::Empty { .. }) => return Ok(None),
            object => object.map_err(|error| unsupported(&error))?,
        };
        let known = i64::try_from(database).ok().and_then(Database::new);
        let known =
            known.ok_or_else(|| unsupported(&format_args!("Predis has {} databases", Database::COUNT)))?;
        self.keys += u64::from(is_first_piece);
        converter
            .convert(known, key, object, piece, expire_at_ms)
            .map(|effect| Some(Loaded { effect, profile }))
    }
}
