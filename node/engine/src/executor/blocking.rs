//! Blocking commands. One that finds nothing waits with its partition, and is carried out within the step that brings something:
//! so nobody comes between, and replicas get both as one change.

use super::{
    batch::Batch,
    operation::{Operation, borrowed},
    request::{OwnedCommand, Rejection},
    serve::Executor,
};
use crate::partitions::{Caller, Partition, Waiter};
use predis_resp::{CommandSpec, Reply};
use predis_types::{Epoch, PartitionId, TenantId};
use std::{pin::pin, time::Duration};
use tokio::sync::oneshot;

/// How often a command that waits looks whether the node still has its lease.
const LOOK: Duration = Duration::from_secs(1);

/// A place among a partition's waiters, given up when dropped.
struct Waiting<'a> {
    partition: &'a Partition,
    id: u64,
    epoch: Epoch,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.partition.lock().waiters.remove(self.id);
    }
}

impl Executor {
    /// Carries out a command, once it finds something; `None` if `over` comes first. Ids that mean "now" are replaced in `call`, so
    /// that it can be made again.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn block(
        &self,
        caller: Caller,
        id: PartitionId,
        call: &mut OwnedCommand,
        over: impl Future<Output = ()>,
    ) -> Result<Option<Reply>, Rejection> {
        let (partition, writes, mut over) =
            (self.partitions.get(id).ok_or(Rejection::ClusterDown)?, call.spec.may_write(), pin!(over));
        loop {
            let mut entered = None;
            let attempt = |batch: &mut Batch<'_>| {
                if batch.run(id, writes, |operation| Ok(runs_long(operation, call)), || 0)? {
                    let take = |operation: &mut Operation<'_>| (Ok(execute(operation, caller, call)), None);
                    let reply = batch.run_unlocked(id, writes, take, || 0)?;
                    if reply != Reply::Null {
                        return Ok(reply);
                    }
                }
                let take_or_wait = |operation: &mut Operation<'_>| {
                    let reply = execute(operation, caller, call);
                    entered = (reply == Reply::Null).then(|| enter(operation, partition, caller, call));
                    Ok(reply)
                };
                batch.run(id, writes, take_or_wait, || 0)
            };
            let reply = self.once(caller, id, attempt).await?;
            let Some((waiting, mut answer)) = entered else { return Ok(Some(reply)) };
            let (epoch, mut is_over) = (waiting.epoch, false);
            let served = tokio::select! {
                biased;
                served = &mut answer => served.ok(),
                () = self.lease_lost() => None,
                () = &mut over => {
                    is_over = true;
                    None
                }
            };
            // Nobody serves it from here on; somebody may have until now.
            drop(waiting);
            match served.or_else(|| answer.try_recv().ok()) {
                Some(reply) => {
                    return self
                        .wait_for_woken(caller.tenant, partition, epoch, writes)
                        .await
                        .map(|()| Some(reply));
                }
                None if is_over => return Ok(None),
                None => {}
            }
        }
    }

    /// For how many keys a tenant's clients wait here with some commands.
    pub fn blocking_keys(&self, tenant: TenantId, counts: fn(&CommandSpec) -> bool) -> usize {
        self.partitions.all().iter().map(|partition| partition.lock().waiters.key_count(tenant, counts)).sum()
    }

    async fn lease_lost(&self) {
        while self.partitions.lease.is_valid() {
            tokio::time::sleep(LOOK).await;
        }
    }
}

fn runs_long(operation: &Operation<'_>, call: &OwnedCommand) -> bool {
    operation.shard.runs_long(operation.cx.tenant, &operation.shard.request(call.spec, &borrowed(&call.args)))
}

fn execute(operation: &mut Operation<'_>, caller: Caller, call: &OwnedCommand) -> Reply {
    operation.execute_to_value(&caller, &operation.shard.request(call.spec, &borrowed(&call.args)))
}

fn enter<'p>(
    operation: &mut Operation<'_>,
    partition: &'p Partition,
    caller: Caller,
    call: &mut OwnedCommand,
) -> (Waiting<'p>, oneshot::Receiver<Reply>) {
    let (spec, given) = (call.spec, call.args.clone());
    let args = operation.executor.in_database(
        caller.database,
        &operation.shard.request(spec, &borrowed(&given)),
        |request| operation.shard.pinned(&operation.cx, request, operation.effects),
    );
    let ids = spec.keys_of(&args).last().map_or(0, |last| last + 1)..;
    call.args[ids.clone()].clone_from_slice(&args[ids]);
    let (answer, answered) = oneshot::channel();
    (
        Waiting {
            partition,
            id: operation.waiters.add(Waiter { caller, spec, args, answer }),
            epoch: operation.epoch,
        },
        answered,
    )
}
