//! Executes commands on a temporary, empty shard. A command whose keys are in several slots runs there on copies of them, so it
//! needs no second implementation.

use super::{Executor, OwnedCommand};
use crate::threads::block_in_place;
use predis_policy::{PolicyKind, Pool};
use predis_resp::Reply;
use predis_shard::{Effects, Shard};
use predis_types::TenantId;

/// Commands with more bytes of arguments may keep their thread for milliseconds.
const LONG_BYTES: usize = 64 << 10;

impl Executor {
    /// Executes commands on keys in order, on a shard that exists only for them, and returns their replies.
    pub fn execute_in_scratch(&self, tenant: TenantId, commands: &[OwnedCommand]) -> Vec<Reply> {
        let execute_all = || {
            let mut shard = self.partitions.scratch_shard();
            let pool = Pool::new(PolicyKind::Lru, 1, u64::MAX);
            let now = self.partitions.timestamp_at(self.partitions.clock.mono_us());
            let cx = now.context(tenant, 0, &pool);
            let execute = |OwnedCommand { spec, args }: &OwnedCommand| {
                shard.execute(&cx, spec, args, &mut Effects::new())
            };
            commands.iter().map(execute).collect()
        };
        let size_bytes: usize = commands.iter().flat_map(|command| &command.args).map(|arg| arg.len()).sum();
        let is_long =
            size_bytes > LONG_BYTES || commands.iter().any(|command| Shard::takes_long(command.spec.id));
        if is_long { block_in_place(execute_all) } else { execute_all() }
    }
}
