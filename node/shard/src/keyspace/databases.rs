//! Counts the keys of each numbered database, and those among them that expire.

use predis_types::{Database, TenantId};

use super::Keyspace;
use crate::Shard;
use crate::stats::DatabaseStats;

/// The counts by database number. They are allocated when a database other than the first gets a key. The first database is
/// not counted: it has whatever the others do not.
#[derive(Default)]
pub(super) struct Databases(Option<Box<[DatabaseStats; Database::COUNT]>>);

impl Databases {
    /// Adds `more` to the number of keys in the database of a stored key.
    #[inline]
    pub(super) fn count(&mut self, key: &[u8], more: isize) {
        if let Some(stats) = self.of_key(key) {
            stats.keys = stats.keys.saturating_add_signed(more as i64);
        }
    }

    /// Records that a key's expiry time has changed. `key` is only called if there are keys outside the first database.
    #[inline]
    pub(super) fn change_expiry<'k>(
        &mut self,
        key: impl FnOnce() -> &'k [u8],
        before_ms: Option<u64>,
        after_ms: Option<u64>,
    ) {
        if self.0.is_none() || before_ms == after_ms {
            return;
        }
        let Some(stats) = self.of_key(key()) else { return };
        if let Some(at_ms) = before_ms {
            stats.expiring -= 1;
            stats.expire_at_sum_ms -= u128::from(at_ms);
        }
        if let Some(at_ms) = after_ms {
            stats.expiring += 1;
            stats.expire_at_sum_ms += u128::from(at_ms);
        }
    }

    /// Returns the counts of a stored key's database, or `None` if that is the first.
    #[inline]
    fn of_key(&mut self, key: &[u8]) -> Option<&mut DatabaseStats> {
        let (database, _) = Database::split(key);
        (database != Database::FIRST)
            .then(|| &mut self.0.get_or_insert_default()[usize::from(database.number())])
    }
}

impl Keyspace {
    /// Returns the number of keys in a database, including expired keys that have not been removed yet.
    pub(crate) fn len_of(&self, database: Database) -> usize {
        match (&self.databases.0, database == Database::FIRST) {
            (None, true) => self.len(),
            (None, false) => 0,
            (Some(_), _) => self.database_stats()[usize::from(database.number())].keys as usize,
        }
    }

    fn database_stats(&self) -> [DatabaseStats; Database::COUNT] {
        let mut all = self.databases.0.as_deref().copied().unwrap_or_default();
        let mut others = DatabaseStats::default();
        all.iter().for_each(|stats| others += *stats);
        all[0] = DatabaseStats {
            keys: self.len() as u64 - others.keys,
            expiring: self.expiring.keys() - others.expiring,
            expire_at_sum_ms: self.expiring.sum_ms() - others.expire_at_sum_ms,
        };
        all
    }
}

impl Shard {
    /// Returns the statistics of each of a tenant's databases, indexed by database number.
    pub fn database_stats(&self, tenant: TenantId) -> [DatabaseStats; Database::COUNT] {
        self.tenants.get(tenant).map(|keyspace| keyspace.database_stats()).unwrap_or_default()
    }
}
