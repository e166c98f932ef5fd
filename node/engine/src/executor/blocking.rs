//! Blocking commands, such as BLPOP and XREAD BLOCK.
//!
//! A command that finds nothing registers as a waiter with its partition. It is then executed within the operation that adds
//! data, so no other client can take the data first, and replicas receive the push and the pop as one change.

use super::{
    Executor, OwnedCommand, Rejection,
    batch::{Batch, Outcome},
    operation::Operation,
    request::borrowed,
};
use crate::partitions::{BlockingKeys, Caller, LockScope, Partition, Waiter};
use bytes::Bytes;
use predis_resp::{Group, Reply};
use predis_types::{Epoch, PartitionId, TenantId};
use smallvec::SmallVec;
use std::{pin::pin, time::Duration};
use tokio::sync::oneshot;

/// How often a blocked command checks that the node still has its lease.
const LEASE_POLL: Duration = Duration::from_secs(1);

/// A blocked command's entry among its partition's waiters. Dropping it removes the entry.
struct Registration<'a> {
    partition: &'a Partition,
    id: u64,
    epoch: Epoch,
    /// When to execute the command again even if no key has changed.
    retry_after: Option<Duration>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.partition.lock().waiters.remove(self.id);
    }
}

impl Executor {
    /// Executes a blocking command as soon as it finds data. Returns `None` if `cancelled` resolves first.
    ///
    /// Stream ids that mean "from now on", such as `$`, are resolved in `command`, so that it can be retried on another node
    /// without skipping entries.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn block(
        &self,
        caller: Caller,
        id: PartitionId,
        command: &mut OwnedCommand,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Option<Reply>, Rejection> {
        let partition = self.partitions.get(id).ok_or(Rejection::ClusterDown)?;
        let writes = command.spec.may_write();
        let keys: SmallVec<Bytes, 1> = command.owned_keys().collect();
        let scope = || LockScope::of_keys(keys.iter().map(AsRef::as_ref));
        let mut cancelled = pin!(cancelled);
        loop {
            let mut registered = None;
            let attempt = |batch: &mut Batch<'_>| {
                if batch.run(
                    id,
                    writes,
                    scope,
                    |operation| Ok(runs_long(operation, caller, command)),
                    || 0,
                )? {
                    let take = |operation: &mut Operation<'_>| {
                        Outcome::Done(Ok(execute(operation, caller, command)))
                    };
                    let reply = batch.run_unlocked(id, writes, scope, take, || 0)?;
                    if reply != Reply::Null {
                        return Ok(reply);
                    }
                }
                // Finding nothing and registering happen under one lock, so that no push falls in between.
                let take_or_register = |operation: &mut Operation<'_>| {
                    let reply = execute(operation, caller, command);
                    registered = (reply == Reply::Null)
                        .then(|| register(operation, partition, caller, command, false));
                    Ok(reply)
                };
                batch.run(id, writes, scope, take_or_register, || 0)
            };
            // The steps before and after the wait are boxed, so that their state takes no memory during it.
            let reply = Box::pin(self.run_one(caller, id, attempt)).await?;
            let Some((registration, mut woken)) = registered else { return Ok(Some(reply)) };

            let epoch = registration.epoch;
            let mut is_cancelled = false;
            let reply = tokio::select! {
                biased;
                reply = &mut woken => reply.ok(),
                () = self.retry_is_due(registration.retry_after) => None,
                () = &mut cancelled => {
                    is_cancelled = true;
                    None
                }
            };
            // The command may have been served until it was deregistered, and that reply must not be lost.
            drop(registration);
            match reply.or_else(|| woken.try_recv().ok()) {
                Some(reply) => {
                    return Box::pin(self.wait_for_woken(caller.tenant, partition, epoch, writes))
                        .await
                        .map(|()| Some(reply));
                }
                None if is_cancelled => return Ok(None),
                // An entry may have become idle, or the partition or the lease may be gone. The next attempt finds out.
                None => {}
            }
        }
    }

    /// Waits until a blocking pop or XREAD would find data, without taking any. It also returns if the partition or the lease is
    /// lost, so the caller has to check for itself.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn wait_for_data(
        &self,
        caller: Caller,
        id: PartitionId,
        mut command: OwnedCommand,
    ) -> Result<(), Rejection> {
        let partition = self.partitions.get(id).ok_or(Rejection::ClusterDown)?;
        let keys: SmallVec<Bytes, 1> = command.owned_keys().collect();
        // XREAD takes nothing, so it can wait like any other command.
        let is_watcher = command.spec.group != Group::Stream;
        let attempt = |batch: &mut Batch<'_>| {
            let register_if_empty = |operation: &mut Operation<'_>| {
                let has_data = if is_watcher {
                    let wakes = |key: &[u8]| {
                        operation.shard.wakes(caller.tenant, &caller.database.stored(key), command.spec)
                    };
                    command.keys().any(wakes)
                } else {
                    execute(operation, caller, &command) != Reply::Null
                };
                Ok((!has_data).then(|| register(operation, partition, caller, &mut command, is_watcher)))
            };
            batch.run(
                id,
                false,
                || LockScope::of_keys(keys.iter().map(AsRef::as_ref)),
                register_if_empty,
                || 0,
            )
        };
        if let Some((_registration, woken)) = self.run_one(caller, id, attempt).await? {
            tokio::select! {
                biased;
                _ = woken => {}
                () = self.retry_is_due(None) => {}
            }
        }
        Ok(())
    }

    /// Returns the number of keys on which a tenant's clients are blocked.
    pub fn blocking_keys(&self, tenant: TenantId) -> BlockingKeys {
        let mut sum = BlockingKeys::default();
        for partition in self.partitions.all() {
            let keys = partition.lock().waiters.blocking_keys(tenant);
            sum.total += keys.total;
            sum.with_group_readers += keys.with_group_readers;
        }
        sum
    }

    /// Resolves when the node has lost its lease, or when `retry_after` has passed.
    async fn retry_is_due(&self, retry_after: Option<Duration>) {
        let mut left = retry_after.unwrap_or(Duration::MAX);
        while !left.is_zero() && !self.partitions.lease.is_lost() {
            tokio::time::sleep(left.min(LEASE_POLL)).await;
            left = left.saturating_sub(LEASE_POLL);
        }
    }
}

fn runs_long(operation: &Operation<'_>, caller: Caller, command: &OwnedCommand) -> bool {
    operation.runs_long(caller.database, &operation.shard.request(command.spec, &command.borrowed_args()))
}

fn execute(operation: &mut Operation<'_>, caller: Caller, command: &OwnedCommand) -> Reply {
    operation.execute_to_value(&caller, &operation.shard.request(command.spec, &command.borrowed_args()))
}

/// Adds a command to the partition's waiters, and returns its registration and the channel on which its reply will arrive.
fn register<'p>(
    operation: &mut Operation<'_>,
    partition: &'p Partition,
    caller: Caller,
    command: &mut OwnedCommand,
    is_watcher: bool,
) -> (Registration<'p>, oneshot::Receiver<Reply>) {
    let spec = command.spec;
    let given = command.args.clone();
    let given = borrowed(&given);
    let request = operation.shard.request(spec, &given);
    let (args, retry_after) = operation.executor.in_database(caller.database, &request, |request| {
        let args = operation.shard.pinned(&operation.cx, request, operation.effects);
        (args, operation.shard.retry_after(&operation.cx, request, operation.effects))
    });
    // Only the resolved ids are copied back. The caller's keys must stay without the database's prefix.
    let ids = spec.keys_of(&args).last().map_or(0, |last| last + 1)..;
    command.args[ids.clone()].clone_from_slice(&args[ids]);
    let (reply_sender, woken) = oneshot::channel();
    let id = operation.waiters.add(Waiter { caller, spec, args, is_watcher, reply_sender });
    (Registration { partition, id, epoch: operation.epoch, retry_after }, woken)
}
