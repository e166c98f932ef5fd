//! A shard without a node, which gives commands and stored values the same meaning as a server does.

use anyhow::Result;
use bytes::Bytes;
use predis_policy::{PolicyKind, Pool};
use predis_rdb::Dialect;
use predis_shard::{Context, KeyHasher, Loaded, NoJournal, Shard, SnapshotOptions, Source};
use predis_types::{Database, PartitionId, TenantId};
use std::hash::{BuildHasher, RandomState};
use std::io::Write;

/// The size of one write to the output, and of the pieces in which a large collection is encoded.
const STEP_BYTES: usize = 1 << 20;

/// The keys of one tenant. Nothing expires or is evicted here.
pub(crate) struct Keyspace {
    shard: Shard,
    pool: Pool,
    now_ms: u64,
}

fn context(pool: &Pool, now_ms: u64) -> Context<'_> {
    Context {
        tenant: TenantId::default(),
        now_ms,
        wall_ahead_ms: 0,
        tick: 0,
        rng: 0,
        pool,
        source: Source::ANONYMOUS,
    }
}

impl Keyspace {
    /// Creates an empty keyspace. Relative expiry times count from `now_ms`.
    pub(crate) fn new(now_ms: u64) -> Keyspace {
        // The seed is secret, so that no input can be made of colliding keys.
        let random = RandomState::new();
        let hasher = KeyHasher::new([random.hash_one(0), random.hash_one(1)]);
        let pool = Pool::new(PolicyKind::Noeviction, 1, u64::MAX);
        Keyspace { shard: Shard::new(PartitionId(0), hasher), pool, now_ms }
    }

    /// Sets a key, or adds a piece to it.
    pub(crate) fn load(&mut self, loaded: Loaded) {
        self.shard.load(&context(&self.pool, self.now_ms), &[loaded], &mut NoJournal);
    }

    /// Executes a write. The error is its error reply.
    pub(crate) fn replay(&mut self, database: Database, args: &[Bytes]) -> Result<(), String> {
        self.shard.replay(&context(&self.pool, self.now_ms), database, args, &mut NoJournal)
    }

    pub(crate) fn key_count(&self) -> u64 {
        self.shard.len(TenantId::default()) as u64
    }

    /// Writes the records of all keys, and calls `after_step` now and then. Returns true if a hash has expiring fields.
    pub(crate) fn write(
        mut self,
        dialect: Dialect,
        out: &mut impl Write,
        mut after_step: impl FnMut() -> Result<()>,
    ) -> Result<bool> {
        let options = SnapshotOptions {
            dialect,
            piece_bytes: STEP_BYTES as u64,
            max_backlog_bytes: 0,
            delays_writers: false,
        };
        let snapshot = self.shard.begin_snapshot(&context(&self.pool, self.now_ms), options);
        loop {
            let step = self.shard.continue_snapshot(&snapshot, STEP_BYTES)?;
            step.chunks.iter().try_for_each(|chunk| out.write_all(chunk))?;
            after_step()?;
            if step.is_last {
                return Ok(snapshot.has_field_expiry());
            }
        }
    }
}
