//! Refuses a leave for which the remaining nodes lack memory. It could never finish, and what it moved would fill those nodes.

use super::Shared;
use futures_util::future::join_all;
use predis_cluster::redundancy::{may_evict_for_leave, successors};
use predis_meta::{ClusterState, Member, Mode};
use predis_proto::node::{TenantUtilization, UtilizationRequest, node_client::NodeClient};
use predis_types::NodeId;
use std::sync::atomic::Ordering::Relaxed;
use tonic::Status;

const MIB: f64 = (1 << 20) as f64;

/// Fails if keys that may not be evicted would not fit without `node`. If a member does not reply, the leave may go ahead.
pub(super) async fn ensure_keys_fit(
    shared: &Shared,
    state: &ClusterState,
    node: NodeId,
) -> Result<(), Status> {
    let Some(leaver) = state.node(node).filter(|member| member.is_up() && member.mode != Mode::Leaving)
    else {
        return Ok(());
    };
    let remaining = successors(state, node);
    let is_going = |member: &&Member| {
        member.id == node || member.is_up() && member.mode != Mode::Active && member.region == leaver.region
    };
    let going: Vec<&Member> = state.nodes().values().filter(is_going).collect();
    let (Some(going), Some(remaining)) =
        tokio::join!(memory_of(shared, &going), memory_of(shared, &remaining))
    else {
        return Ok(());
    };
    for tenant in state.tenants().values().filter(|tenant| !may_evict_for_leave(state, tenant)) {
        let of_tenant = |memory: &&TenantUtilization| memory.tenant == tenant.id.0;
        let moved_bytes: u64 = going.iter().filter(of_tenant).map(|memory| memory.used_bytes).sum();
        let free = |memory: &TenantUtilization| {
            (memory.budget_bytes > 0).then(|| memory.budget_bytes.saturating_sub(memory.used_bytes))
        };
        let free_bytes: Option<u64> = remaining.iter().filter(of_tenant).map(free).sum();
        if let Some(free_bytes) =
            free_bytes.filter(|free_bytes| !remaining.is_empty() && *free_bytes < moved_bytes)
        {
            shared.status.refused_leaves.fetch_add(1, Relaxed);
            return Err(Status::failed_precondition(format!(
                "{} cannot leave: {:.1} MiB of tenant {} would have to move, the other nodes have {:.1} MiB free, and its keys \
                 may not be evicted; add memory or a node, delete keys, or allow eviction with a policy and `evict-for-moves`",
                leaver.name,
                moved_bytes as f64 / MIB,
                tenant.name,
                free_bytes as f64 / MIB,
            )));
        }
    }
    Ok(())
}

/// Returns the memory of each tenant on each of `members`, or `None` if one does not reply.
async fn memory_of(shared: &Shared, members: &[&Member]) -> Option<Vec<TenantUtilization>> {
    let calls = members.iter().map(|member| {
        let call = |channel| async move { NodeClient::new(channel).utilization(UtilizationRequest {}).await };
        shared.meta.channels().call(&member.addrs.grpc, shared.timeout / 2, call)
    });
    let replies: Result<Vec<_>, _> = join_all(calls).await.into_iter().collect();
    Some(replies.ok()?.into_iter().flat_map(|reply| reply.tenants).collect())
}
