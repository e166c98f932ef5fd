//! Numbered databases. A key of any but database 0 is stored behind a prefix:
//!
//! ```text
//!   ff 00 'd' 'b' fe | number | CRC-16 of these six bytes | the key
//! ```
//! Bytes followed by their CRC have the CRC 0, which is where every CRC begins: so a key has the same slot with its prefix and
//! without, and placement, replication and backups know nothing of databases.

use crate::slot::crc16;
use std::borrow::Cow;

const MAGIC: [u8; 5] = *b"\xff\0db\xfe";
const PREFIX_BYTES: usize = 8;

/// One of a tenant's databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Database(u8);

impl Database {
    /// How many a tenant has.
    pub const COUNT: usize = 16;

    /// The one that a connection begins with.
    pub const FIRST: Database = Database(0);

    /// The one with this number, if there is one.
    pub fn new(number: i64) -> Option<Database> {
        (0..Database::COUNT as i64).contains(&number).then_some(Database(number as u8))
    }

    /// Its number.
    pub fn number(self) -> u8 {
        self.0
    }

    /// Returns all databases, in ascending order.
    pub fn all() -> impl Iterator<Item = Database> {
        (0..Database::COUNT as u8).map(Database)
    }

    /// Returns the database that has this one's keys after `pair` has been swapped.
    pub fn swapped(self, [first, second]: [Database; 2]) -> Database {
        match self {
            database if database == first => second,
            database if database == second => first,
            database => database,
        }
    }

    /// Returns the stored key that has the same name as `stored`, in the database to which `map` sends its own.
    pub fn renumber(stored: &[u8], map: impl FnOnce(Database) -> Database) -> Cow<'_, [u8]> {
        let (old, key) = Database::split(stored);
        let new = map(old);
        if new == old { stored.into() } else { new.stored(key) }
    }

    fn prefix(self) -> [u8; PREFIX_BYTES] {
        let [a, b, c, d, e] = MAGIC;
        let [high, low] = crc16(&[a, b, c, d, e, self.0]).to_be_bytes();
        [a, b, c, d, e, self.0, high, low]
    }

    /// A key of it as it is stored.
    pub fn stored(self, key: &[u8]) -> Cow<'_, [u8]> {
        if self == Database::FIRST { key.into() } else { [&self.prefix(), key].concat().into() }
    }

    /// The database of a stored key, and the key as its users name it.
    #[inline]
    pub fn split(stored: &[u8]) -> (Database, &[u8]) {
        if stored.first() == Some(&MAGIC[0]) { Database::split_prefix(stored) } else { None }
            .unwrap_or((Database::FIRST, stored))
    }

    #[cold]
    fn split_prefix(stored: &[u8]) -> Option<(Database, &[u8])> {
        let database =
            Database::new((*stored.get(MAGIC.len())?).into()).filter(|found| *found != Database::FIRST)?;
        Some((database, stored.strip_prefix(&database.prefix())?))
    }
}

#[cfg(test)]
mod tests {
    use super::Database;
    use crate::key_slot;

    #[test]
    fn a_key_has_one_slot_in_all_databases() {
        for database in Database::all() {
            for key in [&b""[..], b"key", b"a{tag}b", b"a}b", b"{}x"] {
                let stored = database.stored(key);
                assert_eq!((Database::split(&stored), key_slot(&stored)), ((database, key), key_slot(key)));
            }
        }
    }
}
