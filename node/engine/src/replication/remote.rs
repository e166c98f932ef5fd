//! Builds the messages to a replica in another region, several of which are in flight at once.
//!
//! The link may be the bottleneck, so full syncs get only the space that changes leave. Otherwise the full sync of one partition
//! could make others fall behind their logs, and need full syncs in turn.

use super::{messages::PartitionUpdate, primary::Replication};
use crate::partitions::ReplicationQueue;
use predis_replica::PipelineStatus;
use predis_types::{PartitionId, Replica};

/// A message to a replica in another region, and what building it has shown about the load on the link.
#[derive(Default)]
pub struct RemoteMessage {
    /// The message's parts. A partition may have one with changes, and a later one with a page.
    pub updates: Vec<PartitionUpdate>,
    /// How many of the due partitions were processed. The others are marked in the queue again.
    pub processed: usize,
    /// The size of the changes that were made since the last message, whether or not they are sent.
    pub written_bytes: u64,
    /// Whether a log has dropped changes before they could be sent.
    pub has_overrun: bool,
    /// Whether changes were left for a later message.
    pub is_behind: bool,
}

impl Replication {
    /// Returns how many bytes the node's memory budget allows in flight to one replica in another region.
    pub fn max_in_flight_bytes(&self) -> usize {
        self.partitions.buffer_limits.in_flight_bytes(self.replica_count())
    }

    /// Like [`Replication::build_message`], but earlier messages may still be in flight. They must be delivered, and their outcomes
    /// reported, in order. Unless `may_begin_syncs`, an asynchronous replica that needs a full sync keeps its old data.
    pub fn build_remote_message(
        &self,
        queue: &ReplicationQueue,
        due: &[(PartitionId, bool)],
        max_bytes: usize,
        may_begin_syncs: bool,
    ) -> RemoteMessage {
        let mut message = RemoteMessage::default();
        let mut syncs = Vec::new();
        for &(id, _) in due {
            let Some((status, is_async)) = self.poll_pipeline(id, queue.to) else { continue };
            message.written_bytes += status.written_bytes;
            message.has_overrun |= status.has_overrun && is_async;
            syncs.extend(status.next_page.map(|index| (index == 0, is_async, id)));
        }

        let lease_valid = self.partitions.lease.is_valid();
        let mut remaining_bytes = max_bytes;
        while let Some(&(id, heartbeat_due)) = due.get(message.processed).filter(|_| remaining_bytes > 0) {
            message.processed += 1;
            let update = self.build_update(id, queue, remaining_bytes, heartbeat_due, lease_valid, false);
            let Some(update) = update else { continue };
            remaining_bytes = remaining_bytes.saturating_sub(update.size_bytes());
            let part = &update.part;
            if !part.entries.is_empty() && part.first.0 + part.entries.len() as u64 <= part.last.0 {
                queue.mark(id);
                message.is_behind = true;
                remaining_bytes = 0;
            }
            message.updates.push(update);
        }
        due[message.processed..].iter().for_each(|(id, _)| queue.mark(*id));
        message.is_behind |= message.processed < due.len();
        if message.is_behind {
            queue.request_flush();
        }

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

    /// Records that the replica of `queue` is unreachable, so that commits stop waiting for it where it was only about to join the
    /// in-sync set.
    pub fn handle_link_failure(&self, queue: &ReplicationQueue) {
        for partition in self.partitions.all() {
            let locked = partition.lock();
            let joining = locked.primary().filter(|primary| primary.stream.is_joining(queue.to));
            let Some(epoch) = joining.map(|primary| primary.stream.epoch()) else { continue };
            drop(locked);
            self.handle_send_failure(queue, partition.id, epoch);
        }
    }

    /// Returns a replica's status, and whether it is asynchronous.
    fn poll_pipeline(&self, id: PartitionId, to: Replica) -> Option<(PipelineStatus, bool)> {
        let mut locked = self.partitions.get(id)?.lock();
        let stream = &mut locked.replica.as_mut()?.as_primary_mut()?.stream;
        Some((stream.poll_pipeline(to)?, stream.members().asynchronous.contains(&to)))
    }
}
