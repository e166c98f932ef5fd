//! Blocking pops in a batch. A worker of a busy queue usually finds a job, and then needs none of the work of [blocking].

use super::{Pipeline, PlannedCommand, blocking, routing::Location};
use predis_engine::{Batch, KeptLock};

fn is_nil(reply: &[u8]) -> bool {
    matches!(reply, b"_\r\n" | b"*-1\r\n" | b"$-1\r\n")
}

impl Pipeline<'_> {
    /// Executes the next request, which may block, and buffers its reply. Returns false, and stays at the request, if it has
    /// found no data or cannot be executed right now.
    #[inline(never)]
    pub(super) fn try_pop(&mut self, batch: &mut Batch<'_>, command: &PlannedCommand<'_>) -> bool {
        // If XREAD found no data here, the blocking path would count its keyspace misses again.
        let may_try = command.spec.may_write()
            && command.is_local
            && self.forwarded.is_empty()
            && self.unserved.is_empty()
            && !blocking::is_gated(self.connection, command.spec);
        if !may_try {
            return false;
        }
        let start = self.connection.output.bytes.len();
        match self.execute_on_engine(batch, &mut KeptLock::default(), command, false) {
            Ok(()) if is_nil(&self.connection.output.bytes[start..]) => {
                self.connection.output.truncate(start);
                return false;
            }
            Ok(()) => self.complete_executed(command, start),
            Err(rejection) if rejection.was_executed() => {
                let &PlannedCommand { spec, slot, partition, .. } = command;
                self.complete_rejected(spec, Location { slot, partition }, rejection);
            }
            Err(_) => return false,
        }
        true
    }
}
