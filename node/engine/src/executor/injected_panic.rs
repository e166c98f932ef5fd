//! Injects a panic into an operation, for tests and the simulator. No client command leads here.

use super::{Executor, OwnedCommand, Rejection, batch::Outcome, operation::Operation};
use crate::partitions::{Caller, LockScope};
use predis_types::PartitionId;

/// How the operation that panics holds its partition.
#[derive(Clone, Copy, Debug)]
pub enum PanicSite {
    /// It holds the partition's lock, as most commands do.
    Locked,
    /// It has checked the shard out, as a long-running command does.
    CheckedOut,
}

impl Executor {
    /// Executes a write and panics before it is replicated or logged. Returns only if the operation is rejected.
    ///
    /// # Panics
    /// If this node accepts writes to the partition.
    pub fn panic_after(
        &self,
        caller: Caller,
        partition: PartitionId,
        command: &OwnedCommand,
        site: PanicSite,
    ) -> Rejection {
        let args = command.borrowed_args();
        let body = |operation: &mut Operation<'_>| -> Outcome<!> {
            let request = operation.shard.request(command.spec, &args);
            operation.execute_to_value(&caller, &request);
            panic!("injected panic in partition {partition}");
        };
        let scope = || LockScope::of_keys(command.keys());
        let mut batch = self.batch(caller, self.partitions.clock.mono_us());
        let Err(rejection) = match site {
            PanicSite::Locked => batch.run_resumable(partition, true, scope, body, || 0),
            PanicSite::CheckedOut => batch.run_unlocked(partition, true, scope, body, || 0),
        };
        rejection
    }
}
