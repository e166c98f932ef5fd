//! How many keys each numbered database has.

use predis_types::Database;

use super::Keyspace;

/// By number, once there was a key in any but the first, which has the rest.
#[derive(Default)]
pub(super) struct Databases(Option<Box<[usize; Database::COUNT]>>);

impl Databases {
    #[inline]
    pub(super) fn count(&mut self, key: &[u8], more: isize) {
        let (database, _) = Database::split(key);
        if database != Database::FIRST {
            let count = &mut self.0.get_or_insert_default()[usize::from(database.number())];
            *count = count.saturating_add_signed(more);
        }
    }
}

impl Keyspace {
    /// The keys of a database, expired ones that nobody has met yet included.
    pub(crate) fn len_of(&self, database: Database) -> usize {
        let others = self.databases.0.as_deref().unwrap_or(&[0; Database::COUNT]);
        match database {
            Database::FIRST => self.len() - others.iter().sum::<usize>(),
            _ => others[usize::from(database.number())],
        }
    }
}
