//! Tells the primaries that the pieces of an MGET across slots have missed several keys together.
//!
//! An application computes those keys in one query, so they share its time. Each primary sees only its own pieces, and would
//! charge the whole time to every key.

use crate::{Server, cluster::cluster_bus::bus_message};
use bytes::Bytes;
use predis_engine::OwnedCommand;
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply};
use predis_types::TenantId;

impl Server {
    /// Reports the keys that a forwarded command has missed, if it is an MGET and they are several.
    pub(crate) fn report_shared_misses(&self, tenant: TenantId, command: &OwnedCommand, reply: &Reply) {
        let (CommandId::Mget | CommandId::JsonMget, Reply::Array(values)) = (command.spec.id, reply) else {
            return;
        };
        let engine = &self.context.engine;
        let missed = command.args[1..].iter().zip(values).filter(|(_, value)| **value == Reply::Null);
        let hashes: Vec<u64> = missed.map(|(key, _)| engine.partitions.hash(key)).collect();
        if hashes.len() > 1 {
            engine.memory.note_missed_together(tenant, &hashes);
            let packed: Bytes = hashes.iter().flat_map(|hash| hash.to_le_bytes()).collect();
            self.context.channels.bus.broadcast_in_region(&bus_message(
                tenant,
                Topic::MissedTogether,
                &[packed],
            ));
        }
    }

    /// Applies another node's report.
    pub(crate) fn receive_shared_misses(&self, tenant: TenantId, packed: &[u8]) {
        let hashes: Vec<u64> = packed.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        self.context.engine.memory.note_missed_together(tenant, &hashes);
    }
}
