//! Commands on all of a tenant's keys in one partition, such as DBSIZE, SCAN and FLUSHALL.
//!
//! The caller has already locked the partition and checked the lease.

use super::{operation::Operation, request::Rejection};
use crate::partitions::LockTarget;
use bytes::Bytes;
use predis_resp::{CommandId, Reply};
use predis_shard::{
    Context, Discarded, Effect, HashPosition, Journal, LONG_WORK, Loaded, PageEntry, PieceError, ScanOptions,
    ScanPage, Shard,
};
use predis_types::{Database, ScanCursor, Slot};

/// A command on a tenant's keys in one partition. Commands that count or list keys see only the caller's database.
#[derive(Clone, Debug)]
pub enum KeyspaceCommand {
    /// Counts the keys. Returns [`KeyspaceReply::Count`].
    Len,
    /// Deletes the keys of all databases. Returns [`KeyspaceReply::Done`].
    Flush,
    /// Deletes the keys of the caller's database. Returns [`KeyspaceReply::Done`].
    FlushDatabase,
    /// Restores keys from a backup, overwriting existing keys and skipping expired entries. Returns the number of keys that
    /// were set as [`KeyspaceReply::Count`]. No key is set if any entry is larger than the tenant's memory budget.
    Put(Vec<PageEntry>),
    /// Restores a further piece of a collection whose first piece was set by [`KeyspaceCommand::Put`]. Returns
    /// [`KeyspaceReply::Appended`].
    Append {
        /// The key, and the fields to add.
        piece: PageEntry,
        /// The number of fields in the earlier pieces.
        fields_before: u64,
    },
    /// Sets keys from an RDB file, as [`Shard::load`] does. Returns [`KeyspaceReply::Done`].
    Load(Vec<Loaded>),
    /// Executes writes that a Redis has executed, each in its database, as one change. Returns [`KeyspaceReply::Failures`].
    Replay(Vec<(Database, Vec<Bytes>)>),
    /// Looks up keys, which carry their database's prefix. Returns [`KeyspaceReply::Sizes`].
    Measure(Vec<Bytes>),
    /// Runs one iteration of SCAN. Returns [`KeyspaceReply::Page`].
    Scan {
        /// The position in hash order at which to continue.
        from: HashPosition,
        /// The filters, and the number of keys to examine.
        options: ScanOptions,
    },
    /// Lists the keys that match a pattern. Returns [`KeyspaceReply::Keys`].
    Keys {
        /// The glob-style pattern.
        pattern: Bytes,
    },
    /// Picks a random key. Returns [`KeyspaceReply::Key`].
    RandomKey,
    /// Counts the keys in a slot. Returns [`KeyspaceReply::Count`].
    CountKeysInSlot(Slot),
    /// Lists the keys in a slot. Returns [`KeyspaceReply::Keys`].
    KeysInSlot {
        /// The hash slot.
        slot: Slot,
        /// The maximum number of keys to return.
        limit: usize,
    },
}

/// The result of a [`KeyspaceCommand`].
#[derive(Clone, Debug, PartialEq)]
pub enum KeyspaceReply {
    /// A number of keys.
    Count(u64),
    /// The keys from one iteration of SCAN, and the position at which to continue.
    Page(ScanPage),
    /// Keys in no particular order.
    Keys(Vec<Bytes>),
    /// A key, or `None` if there are no keys.
    Key(Option<Bytes>),
    /// Whether a piece was added to its collection.
    Appended(Result<(), PieceError>),
    /// The memory that each key takes, in bytes, or 0 for one that does not exist.
    Sizes(Vec<u64>),
    /// The name and the error reply of each replayed command that has failed.
    Failures(Vec<(Bytes, String)>),
    /// The command succeeded and has no result.
    Done,
}

impl KeyspaceReply {
    /// Converts the result to a RESP reply. `cursor` converts a position in hash order to the SCAN cursor for the client.
    pub fn into_reply(self, cursor: impl FnOnce(u64) -> u64) -> Reply {
        let array = |keys: Vec<Bytes>| Reply::Array(keys.into_iter().map(Reply::Bulk).collect());
        match self {
            KeyspaceReply::Count(count) => Reply::Integer(count as i64),
            KeyspaceReply::Sizes(sizes) => {
                Reply::Array(sizes.into_iter().map(|size| Reply::Integer(size as i64)).collect())
            }
            KeyspaceReply::Keys(keys) => array(keys),
            KeyspaceReply::Key(key) => key.map_or(Reply::Null, Reply::Bulk),
            // Cursor 0 means that the partition is finished. This is unambiguous, because a scan never continues at 0.
            KeyspaceReply::Page(page) => Reply::Array(vec![
                Reply::bulk(page.next.map_or(0, |next| cursor(next.bits())).to_string()),
                array(page.keys),
            ]),
            KeyspaceReply::Appended(Err(error)) => Reply::error(format!("ERR {error}")),
            KeyspaceReply::Failures(failures) => {
                failures.into_iter().next().map_or(Reply::ok(), |(_, error)| Reply::error(error))
            }
            KeyspaceReply::Done | KeyspaceReply::Appended(Ok(())) => Reply::ok(),
        }
    }
}

impl KeyspaceCommand {
    /// Returns true for the Redis commands that operate on the whole keyspace.
    pub fn is_on_all_keys(id: CommandId) -> bool {
        use CommandId::*;
        matches!(id, Dbsize | Flushall | Flushdb | Keys | Randomkey | Scan)
    }

    /// Returns the keys that the command may access.
    pub(super) fn lock_target(&self) -> LockTarget {
        match self {
            KeyspaceCommand::Keys { pattern }
            | KeyspaceCommand::Scan { options: ScanOptions { pattern: Some(pattern), .. }, .. } => {
                LockTarget::pattern(pattern)
            }
            _ => LockTarget::ALL,
        }
    }

    /// Parses a command on the whole keyspace, for a tenant whose keys are all in one partition. Returns an error reply if the
    /// arguments are invalid, and `None` for any other command.
    pub(super) fn parse(id: CommandId, args: &[Bytes]) -> Option<Result<KeyspaceCommand, Reply>> {
        Some(Ok(match id {
            CommandId::Dbsize => KeyspaceCommand::Len,
            CommandId::Flushall => KeyspaceCommand::Flush,
            CommandId::Flushdb => KeyspaceCommand::FlushDatabase,
            CommandId::Keys => KeyspaceCommand::Keys { pattern: args[1].clone() },
            CommandId::Randomkey => KeyspaceCommand::RandomKey,
            CommandId::Scan => {
                let from =
                    ScanCursor::parse(&args[1]).and_then(|cursor| HashPosition::from_bits(cursor.position));
                let from = from.ok_or(Reply::error("ERR invalid cursor"));
                return Some(from.and_then(|from| {
                    Ok(KeyspaceCommand::Scan { from, options: ScanOptions::parse(&args[2..])? })
                }));
            }
            _ => return None,
        }))
    }

    /// Returns true if the command is a write. Removing expired keys during a read does not count.
    pub(super) fn writes(&self) -> bool {
        matches!(
            self,
            KeyspaceCommand::Flush
                | KeyspaceCommand::FlushDatabase
                | KeyspaceCommand::Put(_)
                | KeyspaceCommand::Append { .. }
                | KeyspaceCommand::Load(_)
                | KeyspaceCommand::Replay(_)
        )
    }

    /// Returns true if the command visits many keys.
    pub(super) fn runs_long(&self, operation: &Operation<'_>, database: Database) -> bool {
        let visited = match self {
            KeyspaceCommand::CountKeysInSlot(_) => operation.shard.len(operation.cx.tenant),
            KeyspaceCommand::Keys { .. }
            | KeyspaceCommand::KeysInSlot { .. }
            | KeyspaceCommand::FlushDatabase => operation.shard.walk_len(operation.cx.tenant, database),
            _ => 0,
        };
        visited >= LONG_WORK
    }

    /// Returns the total size of the keys and values that the command writes, in bytes.
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            KeyspaceCommand::Put(keys) => {
                keys.iter().map(|entry| entry.key.len() + entry.value.size_bytes()).sum()
            }
            KeyspaceCommand::Append { piece, .. } => piece.key.len() + piece.value.size_bytes(),
            KeyspaceCommand::Load(keys) => keys.iter().map(|key| key.effect.size_bytes()).sum(),
            KeyspaceCommand::Replay(commands) => {
                commands.iter().flat_map(|(_, args)| args).map(Bytes::len).sum()
            }
            _ => 0,
        }
    }

    /// Executes the command. A flush also returns the removed data, so that the caller can free it after unlocking the
    /// partition.
    pub(super) fn execute(
        &self,
        operation: &mut Operation<'_>,
        database: Database,
    ) -> Result<(KeyspaceReply, Option<Discarded>), Rejection> {
        // The sink is notified even if there are no keys to flush, in which case the flush may have no effect to report.
        if let (KeyspaceCommand::Flush | KeyspaceCommand::FlushDatabase, Some(sink)) =
            (self, operation.executor.replication.sink())
        {
            sink.flushed(operation.partition, operation.cx.tenant);
        }
        let shard = &mut *operation.shard;
        let cx = &operation.cx;
        let effects = &mut *operation.effects;
        let reply = match self {
            KeyspaceCommand::FlushDatabase => {
                let discarded = shard.flush_database(cx, database, effects);
                // Beside other databases the keys are deleted one by one, but a flush has no events in Redis.
                effects.skip_notifications();
                return Ok((KeyspaceReply::Done, discarded));
            }
            KeyspaceCommand::Flush => return Ok((KeyspaceReply::Done, Some(shard.flush(cx, effects)))),
            KeyspaceCommand::Len => KeyspaceReply::Count(shard.len_of(cx.tenant, database) as u64),
            KeyspaceCommand::Put(keys) => restore_keys(shard, cx, keys, effects)?,
            KeyspaceCommand::Append { piece, fields_before } => {
                if !shard.admits_all(cx, std::slice::from_ref(piece)) {
                    return Err(Rejection::OutOfMemory);
                }
                let piece =
                    PageEntry { expire_at_ms: steady_expiry(cx, piece.expire_at_ms), ..piece.clone() };
                KeyspaceReply::Appended(shard.append_piece(cx, &piece, *fields_before, effects))
            }
            KeyspaceCommand::Load(loaded) => {
                shard.admits_load(cx, loaded).map_err(|_| Rejection::OutOfMemory)?;
                shard.load(cx, loaded, effects);
                KeyspaceReply::Done
            }
            // Clients may write again, and must not be overwritten by what the source had still sent.
            KeyspaceCommand::Replay(_) if !operation.executor.partitions.tuning.follows_redis(cx.tenant) => {
                KeyspaceReply::Failures(Vec::new())
            }
            KeyspaceCommand::Replay(commands) => {
                let failure = |(database, args): &(Database, Vec<Bytes>)| {
                    Some((args[0].clone(), shard.replay(cx, *database, args, effects).err()?))
                };
                KeyspaceReply::Failures(commands.iter().filter_map(failure).collect())
            }
            KeyspaceCommand::Measure(keys) => {
                KeyspaceReply::Sizes(keys.iter().map(|key| shard.memory_cost_of(cx, key, effects)).collect())
            }
            KeyspaceCommand::Scan { from, options } => {
                KeyspaceReply::Page(shard.scan(cx, database, *from, options, effects))
            }
            KeyspaceCommand::Keys { pattern } => {
                KeyspaceReply::Keys(shard.keys(cx, database, pattern, effects))
            }
            KeyspaceCommand::RandomKey => KeyspaceReply::Key(shard.random_key(cx, database, effects)),
            KeyspaceCommand::CountKeysInSlot(slot) => {
                KeyspaceReply::Count(shard.count_keys_in_slot(cx.tenant, database, *slot) as u64)
            }
            KeyspaceCommand::KeysInSlot { slot, limit } => {
                KeyspaceReply::Keys(shard.keys_in_slot(cx, database, *slot, *limit, effects))
            }
        };
        Ok((reply, None))
    }
}

/// Converts an expiry time from the wall clock, which backups use, to the steady time, which shards use.
fn steady_expiry(cx: &Context<'_>, wall_ms: Option<u64>) -> Option<u64> {
    wall_ms.map(|at| at.saturating_add_signed(-cx.wall_ahead_ms))
}

/// Sets keys from a backup. The writes are recorded as effects, so they are replicated like those of any other command.
fn restore_keys(
    shard: &mut Shard,
    cx: &Context<'_>,
    keys: &[PageEntry],
    effects: &mut dyn Journal,
) -> Result<KeyspaceReply, Rejection> {
    if !shard.admits_all(cx, keys) {
        return Err(Rejection::OutOfMemory);
    }
    let now_ms = cx.now_ms.max(shard.time_ms());
    let mut count = 0;
    for PageEntry { key, value, expire_at_ms } in keys {
        let expire_at_ms = steady_expiry(cx, *expire_at_ms);
        if expire_at_ms.is_some_and(|at| now_ms > at) {
            continue;
        }
        let effect = Effect::Set { key: key.clone(), value: value.clone(), expire_at_ms };
        shard.apply(cx, &effect.borrowed(), None);
        effects.record(&effect.borrowed(), None);
        count += 1;
    }
    Ok(KeyspaceReply::Count(count))
}
