//! Builds the messages to a replica in another region.
//!
//! The link may be the bottleneck, so full syncs get only the space that changes leave. Otherwise the full sync of one partition
//! could make others fall behind their logs, and need full syncs in turn.

use super::{messages::Message, primary::Replication};
use crate::partitions::ReplicationQueue;
use predis_replica::RemoteStatus;
use predis_types::{PartitionId, Replica};

impl Replication {
    /// Like [`Replication::build_message`], for another region. Unless `may_begin_syncs`, an asynchronous replica that needs a full
    /// sync keeps its old data.
    pub fn build_remote_message(
        &self,
        queue: &ReplicationQueue,
        due: &[(PartitionId, bool)],
        max_bytes: usize,
        may_begin_syncs: bool,
    ) -> Message {
        let mut written_bytes = 0;
        let mut has_overrun = false;
        let mut syncs = Vec::new();
        for &(id, _) in due {
            let Some((status, is_async)) = self.poll_remote(id, queue.to) else { continue };
            written_bytes += status.written_bytes;
            has_overrun |= status.has_overrun && is_async;
            syncs.extend(status.next_page.map(|index| (index == 0, is_async, id)));
        }
        let mut message =
            Message { written_bytes, has_overrun, ..self.collect_updates(queue, due, max_bytes, false) };
        if message.is_behind {
            return message;
        }

        let lease_valid = self.partitions.lease.is_valid();
        let mut remaining_bytes = max_bytes.saturating_sub(message.size_bytes());
        // Syncs that have begun come first, so that few replicas are incomplete at a time.
        syncs.sort_unstable();
        for (is_first_page, is_async, id) in syncs {
            // A replica that is to join the in-sync set slows the writers down instead, so its sync always finishes.
            let is_postponed = is_first_page && is_async && (message.has_overrun || !may_begin_syncs);
            if remaining_bytes == 0 || is_postponed {
                break;
            }
            if let Some(update) = self.build_update(id, queue, remaining_bytes, false, lease_valid, true) {
                remaining_bytes = remaining_bytes.saturating_sub(update.size_bytes());
                message.updates.push(update);
                queue.mark(id);
                queue.request_flush();
            }
        }
        message
    }

    /// Returns a replica's status, and whether it is asynchronous.
    fn poll_remote(&self, id: PartitionId, to: Replica) -> Option<(RemoteStatus, bool)> {
        let mut locked = self.partitions.get(id)?.lock();
        let stream = &mut locked.replica.as_mut()?.as_primary_mut()?.stream;
        Some((stream.poll_remote(to)?, stream.members().asynchronous.contains(&to)))
    }
}
