//! Executes a command on copies of its keys: fetches them with DUMP, runs the ordinary implementation on a scratch shard, and
//! stores the result with RESTORE.

use super::ensure_success;
use crate::transaction::{
    interactive::Interactive,
    locking::{Failure, number_arg},
    participant::CallOptions,
};
use bytes::Bytes;
use predis_engine::{LockTarget, OwnedCommand};
use predis_resp::{CommandId, Reply};
use predis_shard::pattern_keys;
use std::collections::BTreeSet;

/// The most memory that the keys of one command may take if it has to copy them between nodes. They are locked meanwhile.
const MAX_OPERAND_BYTES: u64 = 64 << 20;

/// The most keys that the patterns of a SORT across slots may name.
const MAX_PATTERN_KEYS: usize = 100_000;

/// Rejects a command whose operands take more than [`MAX_OPERAND_BYTES`].
pub(super) fn ensure_small(command: &OwnedCommand, size_bytes: u64) -> Result<(), Failure> {
    if size_bytes <= MAX_OPERAND_BYTES {
        return Ok(());
    }
    Err(Failure::Rejected(format!(
        "ERR '{}' across slots would have to copy {size_bytes} bytes, and the limit is {MAX_OPERAND_BYTES}. Give the keys a \
         common {{tag}} prefix, or use a colocated tenant.",
        command.spec.name
    )))
}

/// Returns the RESTORE that gives a key a value. `expire_at` is the reply to PEXPIRETIME.
pub(super) fn restore(key: Bytes, payload: Bytes, expire_at: &Reply) -> OwnedCommand {
    let expire_at_ms = if let Reply::Integer(ms) = expire_at { (*ms).max(0) } else { 0 };
    OwnedCommand::new("RESTORE", [key, number_arg(expire_at_ms), payload, "ABSTTL".into(), "REPLACE".into()])
}

/// Returns the index among a command's keys of the one that it stores its result in.
fn destination_index(command: &OwnedCommand, key_count: usize) -> Option<usize> {
    match command.spec.id {
        CommandId::Sort | CommandId::Georadius | CommandId::Georadiusbymember => {
            (key_count > 1).then(|| key_count - 1)
        }
        _ => command.spec.may_write().then_some(0),
    }
}

impl Interactive<'_> {
    /// Executes a command that reads several keys, and may replace one key by its result.
    pub(super) async fn execute_on_copies(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let mut sources: Vec<Bytes> = original.owned_keys().collect();
        let index = destination_index(original, sources.len());
        // PFMERGE also reads its destination, and keeps its expiry time.
        let is_merge = original.spec.id == CommandId::Pfmerge;
        let destination =
            index.map(|index| if is_merge { sources[index].clone() } else { sources.remove(index) });
        let mut size_bytes = 0;
        let mut steps = self.fetch(original, sources.into_iter().collect(), &mut size_bytes).await?;
        if matches!(original.spec.id, CommandId::Sort | CommandId::SortRo) {
            let keys = self.keys_of_patterns(original, &steps).await?;
            let missing = self.missing(keys.iter().map(|key| LockTarget::key(key)));
            self.lock_late(missing).await?;
            steps.extend(self.fetch(original, keys, &mut size_bytes).await?);
        }

        steps.push(original.clone());
        steps.extend(destination.iter().map(|key| OwnedCommand::new("DUMP", [key.clone()])));
        let mut replies = self.run_in_scratch(steps).await?;
        let Some(destination) = destination else { return replies.pop().ok_or(Failure::Ambiguous) };
        let (result, reply) = replies.pop().zip(replies.pop()).ok_or(Failure::Ambiguous)?;
        let store = match result {
            Reply::Bulk(payload) if is_merge => {
                let expire_at = self
                    .call_one(OwnedCommand::new("PEXPIRETIME", [destination.clone()]), self.options())
                    .await?;
                restore(destination, payload, &expire_at)
            }
            Reply::Bulk(payload) => restore(destination, payload, &Reply::Null),
            _ => OwnedCommand::new("DEL", [destination]),
        };
        let options = CallOptions { on_behalf_of: Some(original.spec.id), ..self.options() };
        ensure_success(self.call_one(store, options).await?).map(|_| reply)
    }

    /// Fails with the error that a command would have, and changes nothing.
    pub(super) async fn try_on_copies(&mut self, original: &OwnedCommand) -> Result<(), Failure> {
        let mut steps = self.fetch(original, original.owned_keys().collect(), &mut 0).await?;
        steps.push(original.clone());
        self.run_in_scratch(steps).await.map(drop)
    }

    /// Reads the keys that exist, and returns the commands that create their copies. Their memory is added to `size_bytes`.
    async fn fetch(
        &mut self,
        original: &OwnedCommand,
        keys: BTreeSet<Bytes>,
        size_bytes: &mut u64,
    ) -> Result<Vec<OwnedCommand>, Failure> {
        let keys: Vec<Bytes> = keys.into_iter().collect();
        let sizes = self.sizes(&keys).await?;
        *size_bytes += sizes.iter().flatten().sum::<u64>();
        ensure_small(original, *size_bytes)?;
        let existing: Vec<Bytes> =
            keys.into_iter().zip(sizes).filter_map(|(key, size)| size.map(|_| key)).collect();
        let dumps = existing.iter().map(|key| OwnedCommand::new("DUMP", [key.clone()])).collect();
        let payloads = self.call(dumps, self.options()).await?;
        let mut copies = Vec::with_capacity(existing.len());
        for (key, payload) in existing.into_iter().zip(payloads) {
            if let Reply::Bulk(payload) = ensure_success(payload)? {
                copies.push(restore(key, payload, &Reply::Null));
            }
        }
        Ok(copies)
    }

    /// Returns the keys that the patterns of a SORT name. `copies` creates the key that is sorted.
    async fn keys_of_patterns(
        &self,
        sort: &OwnedCommand,
        copies: &[OwnedCommand],
    ) -> Result<BTreeSet<Bytes>, Failure> {
        let args = sort.borrowed_args();
        let affixes = pattern_keys(sort.spec.id, &args, &[Bytes::new()]);
        if affixes.is_empty() {
            return Ok(BTreeSet::new());
        }
        let list = OwnedCommand::new("SORT_RO", [sort.args[1].clone(), "BY".into(), "nosort".into()]);
        let replies = self.run_in_scratch([copies, &[list]].concat()).await?;
        let Some(Reply::Array(elements)) = replies.into_iter().next_back() else {
            return Ok(BTreeSet::new());
        };
        let bulk = |element| if let Reply::Bulk(bytes) = element { Some(bytes) } else { None };
        let elements: Vec<Bytes> = elements.into_iter().filter_map(bulk).collect();
        if elements.len() * affixes.len() > MAX_PATTERN_KEYS {
            return Err(Failure::Rejected(format!(
                "ERR the patterns of a SORT across slots may name {MAX_PATTERN_KEYS} keys at most"
            )));
        }
        // The names of the keys can be far larger than the command and its list.
        let size_of = |parts: &[Bytes]| parts.iter().map(Bytes::len).sum::<usize>();
        ensure_small(sort, (size_of(&affixes) * elements.len() + size_of(&elements) * affixes.len()) as u64)?;
        Ok(pattern_keys(sort.spec.id, &args, &elements).into_iter().collect())
    }

    /// Executes commands on a scratch shard, and fails with the first error. They may run long, so another task executes them
    /// while this one renews the locks.
    async fn run_in_scratch(&self, commands: Vec<OwnedCommand>) -> Result<Vec<Reply>, Failure> {
        let server = self.server().clone();
        let tenant = self.caller.tenant;
        let task =
            tokio::spawn(async move { server.context.engine.executor.execute_in_scratch(tenant, &commands) });
        let replies = self.coordinator.while_renewing(task).await.map_err(|_| Failure::Ambiguous)?;
        replies.into_iter().map(ensure_success).collect()
    }
}
