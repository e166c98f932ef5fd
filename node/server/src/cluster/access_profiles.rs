//! Sends the access profiles of the primaries' keys to their replicas in the same region, over the cluster bus.
//!
//! They do not belong in the replication stream: a read must not write to the append-only log, or wait for a quorum.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use predis_engine::ProfileSync;
use predis_io::Pending;
use predis_proto::replica::Topic;
use predis_types::{NodeId, PartitionId, TenantId};

use super::cluster_bus::{Scope, bus_message};
use crate::{Server, context::NodeContext};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// A message is sent once it has this size, so that its receiver applies it in about a millisecond.
const MESSAGE_BYTES: usize = 32 << 10;

/// Runs until the task is cancelled.
pub fn send_access_profiles(context: Arc<NodeContext>) -> Pending<'static, ()> {
    Box::pin(async move {
        let mut sync = ProfileSync::default();
        loop {
            context.engine.activity.next_tick(ROUND_INTERVAL).await;
            if context.topology.load().nodes.len() > 1 {
                send_round(&context, &mut sync).await;
            }
        }
    })
}

async fn send_round(context: &NodeContext, sync: &mut ProfileSync) {
    let bus = &context.channels.bus;
    let send = |(node, tenant): (NodeId, TenantId), args: &[Bytes]| {
        bus.send_to(node, &bus_message(tenant, Topic::AccessProfiles, args));
    };
    let mut unsent: BTreeMap<(NodeId, TenantId), Vec<Bytes>> = BTreeMap::new();
    context.engine.memory.begin_profile_round(sync);
    while let Some(batch) = context.engine.memory.next_profile_batch(sync) {
        let arg = Bytes::from([&batch.partition.0.to_le_bytes()[..], &batch.records].concat());
        for node in batch.replicas.into_iter().filter(|node| !bus.is_beyond(Scope::Region, *node)) {
            let args = unsent.entry((node, batch.tenant)).or_default();
            args.push(arg.clone());
            if args.iter().map(Bytes::len).sum::<usize>() >= MESSAGE_BYTES {
                send((node, batch.tenant), &std::mem::take(args));
            }
        }
        tokio::task::yield_now().await;
    }
    unsent
        .into_iter()
        .filter(|(_, args)| !args.is_empty())
        .for_each(|(recipient, args)| send(recipient, &args));
}

impl Server {
    /// Applies the arguments of another node's message.
    pub(crate) fn receive_access_profiles(&self, tenant: TenantId, args: &[Bytes]) {
        for (partition, records) in args.iter().filter_map(|arg| arg.split_first_chunk()) {
            self.context.engine.memory.import_profiles(
                tenant,
                PartitionId(u16::from_le_bytes(*partition)),
                records,
            );
        }
    }
}
