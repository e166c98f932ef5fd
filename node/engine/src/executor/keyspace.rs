//! Work on all keys that a database of a tenant has in a partition.
//!
//! Knows nothing of locks or leases.

use super::{operation::Operation, request::Rejection};
use bytes::Bytes;
use predis_resp::{CommandId, Reply};
use predis_shard::{
    Context, Discarded, Effect, HashPosition, Journal, LONG_WORK, PageEntry, ScanOptions, ScanPage, Shard,
    Stats,
};
use predis_types::{Database, ScanCursor, Slot};

/// What is to be done.
#[derive(Clone, Debug)]
pub enum KeyspaceCommand {
    /// How many keys there are: [`KeyspaceReply::Count`].
    Len,
    /// Delete every key of every database: [`KeyspaceReply::Done`].
    Flush,
    /// The same of the caller's database.
    FlushDatabase,
    /// Set these keys, whatever they held, but those whose time has come: [`KeyspaceReply::Count`] of those that were set. None is
    /// set when one is larger than the tenant's budget.
    Put(Vec<PageEntry>),
    /// One step of SCAN: [`KeyspaceReply::Page`].
    Scan {
        /// Where to go on.
        from: HashPosition,
        /// Which keys, and how many to look at.
        options: ScanOptions,
    },
    /// Every key that matches: [`KeyspaceReply::Keys`].
    Keys {
        /// A glob.
        pattern: Bytes,
    },
    /// A key chosen by chance: [`KeyspaceReply::Key`].
    RandomKey,
    /// How many keys a slot has: [`KeyspaceReply::Count`].
    CountKeysInSlot(Slot),
    /// Keys of a slot: [`KeyspaceReply::Keys`].
    KeysInSlot {
        /// Which slot.
        slot: Slot,
        /// At most so many.
        limit: usize,
    },
    /// Counts and sums: [`KeyspaceReply::Stats`].
    Stats,
    /// Set the counters to zero: [`KeyspaceReply::Done`].
    ResetCounters,
}

/// What came of it.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyspaceReply {
    /// A number of keys.
    Count(u64),
    /// A step of SCAN.
    Page(ScanPage),
    /// Keys in hash order.
    Keys(Vec<Bytes>),
    /// A key, if there is one.
    Key(Option<Bytes>),
    /// Counts and sums.
    Stats(Stats),
    /// It was done.
    Done,
}

impl KeyspaceReply {
    /// As a client is told it; `cursor` says a place in hash order.
    pub fn into_reply(self, cursor: impl FnOnce(u64) -> u64) -> Reply {
        let all = |keys: Vec<Bytes>| Reply::Array(keys.into_iter().map(Reply::Bulk).collect());
        match self {
            KeyspaceReply::Count(count) => Reply::Integer(count as i64),
            KeyspaceReply::Keys(keys) => all(keys),
            KeyspaceReply::Key(key) => key.map_or(Reply::Null, Reply::Bulk),
            // 0 says that the partition is done: it is where one begins, never where one goes on.
            KeyspaceReply::Page(page) => Reply::Array(vec![
                Reply::bulk(page.next.map_or(0, |next| cursor(next.bits())).to_string()),
                all(page.keys),
            ]),
            KeyspaceReply::Done | KeyspaceReply::Stats(_) => Reply::ok(),
        }
    }
}

impl KeyspaceCommand {
    /// Whether a command is on all keys.
    pub fn is_on_all_keys(id: CommandId) -> bool {
        use CommandId::*;
        matches!(id, Dbsize | Flushall | Flushdb | Keys | Randomkey | Scan)
    }

    /// What a command on all keys asks of the one partition that has them, or its error; `None` for any other command.
    pub(super) fn of(id: CommandId, args: &[Bytes]) -> Option<Result<KeyspaceCommand, Reply>> {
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

    /// Whether it may change keys on behalf of whoever asks.
    pub(super) fn writes(&self) -> bool {
        matches!(self, KeyspaceCommand::Flush | KeyspaceCommand::FlushDatabase | KeyspaceCommand::Put(_))
    }

    /// Whether it visits every key of a large keyspace.
    pub(super) fn runs_long(&self, operation: &Operation<'_>) -> bool {
        let visits_all = matches!(
            self,
            KeyspaceCommand::Keys { .. }
                | KeyspaceCommand::CountKeysInSlot(_)
                | KeyspaceCommand::KeysInSlot { .. }
                | KeyspaceCommand::FlushDatabase
        );
        visits_all && operation.shard.len(operation.cx.tenant) >= LONG_WORK
    }

    /// How many bytes it brings.
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            KeyspaceCommand::Put(keys) => {
                keys.iter().map(|entry| entry.key.len() + entry.value.size_bytes()).sum()
            }
            _ => 0,
        }
    }

    /// Does it; also what a flush removed, to be dropped once the partition is unlocked.
    pub(super) fn on(
        &self,
        operation: &mut Operation<'_>,
        database: Database,
    ) -> Result<(KeyspaceReply, Option<Discarded>), Rejection> {
        if let (KeyspaceCommand::Flush | KeyspaceCommand::FlushDatabase, Some(sink)) =
            (self, operation.executor.replication.sink())
        {
            sink.flushed(operation.partition, operation.cx.tenant);
        }
        let (shard, cx, effects) = (&mut *operation.shard, &operation.cx, &mut *operation.effects);
        let answer = match self {
            KeyspaceCommand::FlushDatabase => {
                return Ok((KeyspaceReply::Done, shard.flush_database(cx, database, effects)));
            }
            KeyspaceCommand::Flush => return Ok((KeyspaceReply::Done, Some(shard.flush(cx, effects)))),
            KeyspaceCommand::Len => KeyspaceReply::Count(shard.len_of(cx.tenant, database) as u64),
            KeyspaceCommand::Put(keys) => put(shard, cx, keys, effects)?,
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
            KeyspaceCommand::Stats => KeyspaceReply::Stats(shard.stats(cx.tenant)),
            KeyspaceCommand::ResetCounters => {
                shard.reset_counters(cx.tenant);
                KeyspaceReply::Done
            }
        };
        Ok((answer, None))
    }
}

/// Sets keys that come out of a backup, as effects like those of any command.
fn put(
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
        // A backup says when a key expires by the wall clock.
        let expire_at_ms = expire_at_ms.map(|at| at.saturating_add_signed(-cx.wall_ahead_ms));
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
