//! Stores rows of a ring as strings, with a copy that the device does by itself.

use crate::executor::{Executor, Rejection, batch::Batch, operation::Operation};
use crate::partitions::{Caller, LockScope};
use predis_device::{DeviceQueue, Ticket};
use predis_kernels::{Keys, Rows};
use predis_types::PartitionId;

/// One operation stores at most this many keys and, unless it stores only one, this many bytes. Keys are evicted between
/// operations, so this bounds both the time under the lock and how far the budget is exceeded.
const MAX_OPERATION_KEYS: usize = 1024;
const MAX_OPERATION_BYTES: usize = 16 << 20;

/// Rows to store.
#[derive(Clone, Copy)]
pub struct DevicePut<'a> {
    /// The client.
    pub caller: Caller,
    /// The device that can access the ring.
    pub device: &'a DeviceQueue,
    /// The key of each row.
    pub keys: &'a Keys,
    /// The rows.
    pub rows: Rows,
    /// The time to live of the keys.
    pub ttl_ms: Option<u64>,
}

impl DevicePut<'_> {
    /// Stores the rows at `indexes` in order until one cannot be stored in this way, and returns how many were.
    fn store(&self, operation: &mut Operation<'_>, indexes: &[usize], copies: &mut Ticket) -> usize {
        // A replica, a backup, an export or a subscriber needs the value in host memory.
        if operation.effects.draft.is_some()
            || operation.effects.recorded.is_some()
            || operation.shard.has_exports()
        {
            return 0;
        }
        let Operation { shard, cx, effects, .. } = operation;
        let store = |index: &&usize| {
            let (key, row) = (self.keys.get(**index), self.rows.row(**index));
            shard.admits_string(cx, key.len(), row.bytes)
                && shard.set_from_device(cx, key, row.bytes, self.ttl_ms, *effects, |space, expire_at_ms| {
                    let (address, ticket) = self.device.put_from_ring(space, key, row, expire_at_ms)?;
                    copies.append(ticket);
                    Some(address)
                })
        };
        indexes.iter().take_while(store).count()
    }
}

impl Executor {
    /// Stores the rows at `indexes`, whose keys are all in `partition`, in order. Stops at the first row that has to pass through
    /// the host or that would be rejected, and returns the number of rows before it. The caller writes the others with a
    /// command. The ring must not change until `copies` is complete, even after an error.
    ///
    /// # Errors
    /// A rejection after which rows may or may not have been stored.
    pub async fn put_from_device(
        &self,
        put: DevicePut<'_>,
        partition: PartitionId,
        indexes: &[usize],
        copies: &mut Ticket,
    ) -> Result<usize, Rejection> {
        let row_bytes = put.rows.row_bytes as usize;
        let mut stored = 0;
        for indexes in indexes.chunks((MAX_OPERATION_BYTES / row_bytes.max(1)).clamp(1, MAX_OPERATION_KEYS)) {
            let scope = || LockScope::of_keys(indexes.iter().map(|index| put.keys.get(*index)));
            let write = |batch: &mut Batch<'_>| {
                let store = |operation: &mut Operation<'_>| Ok(put.store(operation, indexes, copies));
                batch.run(partition, true, scope, store, || indexes.len() * row_bytes)
            };
            let count = match self.run_one(put.caller, partition, write).await {
                Err(rejection) if rejection.was_executed() => return Err(rejection),
                result => result.unwrap_or(0),
            };
            stored += count;
            if count < indexes.len() {
                break;
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(stored)
    }
}
