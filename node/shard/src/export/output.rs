//! A buffer of RDB records, in which long strings are shared with the shard instead of copied.

use std::mem::take;

use bytes::Bytes;
use predis_policy::{AccessProfile, PolicyClock, PolicyKind};
use predis_rdb::{Access, Encoder, Shape};
use predis_resp::LONG_BYTES;
use predis_types::Database;

use crate::database_map::DatabaseMap;
use crate::entry::Entry;
use crate::rdb_contents::{PROFILES_FIELD, PROFILES_VERSION};

/// What a key's record says besides its name and its value.
#[derive(Clone, Copy)]
pub(super) struct KeyHead {
    database: Database,
    /// The expiry time by the wall clock.
    expire_at_ms: Option<u64>,
    access: Access,
    profile: AccessProfile,
    /// Whether the profile says more than `access`.
    needs_profile: bool,
}

impl KeyHead {
    pub(super) fn of(
        entry: &Entry<'_>,
        databases: DatabaseMap,
        clock: &PolicyClock,
        wall_ahead_ms: i64,
    ) -> KeyHead {
        let policy = clock.kind();
        let profile = AccessProfile { history: clock.history(entry.rank()), miss_cost: entry.miss_cost() };
        let is_redis_policy = policy == PolicyKind::Lru || PolicyKind::REDIS.contains(&policy);
        KeyHead {
            database: databases.logical(Database::split(entry.key()).0),
            expire_at_ms: entry.expire_at_ms().map(|at_ms| at_ms.saturating_add_signed(wall_ahead_ms)),
            access: Access {
                idle_s: profile
                    .history
                    .idle_s()
                    .filter(|_| !policy.is_redis_lfu() && policy != PolicyKind::Noeviction),
                frequency: profile.history.counter().map(|counter| counter.0),
            },
            profile,
            needs_profile: !is_redis_policy || !profile.miss_cost.is_empty(),
        }
    }
}

#[derive(Default)]
pub(super) struct Output {
    chunks: Vec<Bytes>,
    chunk_bytes: usize,
    /// The bytes that follow `chunks`.
    pub(super) encoder: Encoder,
    /// The selected database. It is unknown at first, because other records may be written before this buffer.
    database: Option<Database>,
}

impl Output {
    pub(super) fn size_bytes(&self) -> usize {
        self.chunk_bytes + self.encoder.size_bytes()
    }

    /// Writes the access profiles of the keys whose records follow, if they have more to say than those records.
    pub(super) fn profiles(&mut self, heads: impl Iterator<Item = KeyHead> + Clone) {
        if heads.clone().any(|head| head.needs_profile) {
            let mut value = vec![PROFILES_VERSION];
            heads.for_each(|head| value.extend(head.profile.to_bytes()));
            self.encoder.aux(PROFILES_FIELD, value);
        }
    }

    /// Begins the record of a stored key, in the database that `head` names.
    pub(super) fn key(&mut self, stored_key: &[u8], head: &KeyHead, shape: Shape) {
        let (_, key) = Database::split(stored_key);
        if self.database.replace(head.database) != Some(head.database) {
            self.encoder.select(head.database.number());
        }
        self.encoder.key(key, head.expire_at_ms, head.access, shape);
    }

    /// Appends a string. `share` returns the same bytes without copying them.
    pub(super) fn string(&mut self, string: &[u8], share: impl FnOnce() -> Bytes) {
        if string.len() < LONG_BYTES {
            return self.encoder.string(string);
        }
        self.encoder.string_length(string.len());
        self.end_chunk();
        self.chunk_bytes += string.len();
        self.chunks.push(share());
    }

    /// Moves the contents of `other` to the end of this buffer.
    pub(super) fn append(&mut self, other: &mut Output) {
        self.end_chunk();
        self.chunk_bytes += other.size_bytes();
        self.chunks.extend(take(other).into_chunks());
        self.database = None;
    }

    pub(super) fn into_chunks(mut self) -> Vec<Bytes> {
        self.end_chunk();
        self.chunks
    }

    fn end_chunk(&mut self) {
        if self.encoder.size_bytes() > 0 {
            self.chunk_bytes += self.encoder.size_bytes();
            self.chunks.push(take(&mut self.encoder).into_bytes().into());
        }
    }
}
