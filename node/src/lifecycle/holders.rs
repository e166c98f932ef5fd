//! Delays a restarted node's `Boot` command, so that its partitions can still resume from its append-only log.
//!
//! `Boot` takes the node's previous run out of all in-sync sets. If the metadata still names a primary at that moment, that
//! primary may commit writes without this replica, so its log no longer counts as complete. After a crash of all nodes, the
//! primary is dead too. So the boot waits until every primary is known to be alive or has lost its role.

use super::Lifecycle;
use predis_cluster::replication::live_members;
use predis_meta::{Action, DEPOSE_VERSION};
use predis_proto::node::{RenewRequest, node_client::NodeClient};
use predis_raft::ProposeError;
use predis_types::{Incarnation, Replica};
use std::time::Duration;

impl Lifecycle {
    /// Waits until this node's former primaries are known to be alive or have lost their roles, or until the leader declares this
    /// node's previous run dead. Returns true if run number `next` may be committed, and false if the caller should retry.
    pub(super) async fn wait_for_primaries(&self, next: Incarnation) -> bool {
        let node = self.identity.node;
        let state = self.meta.published().state;
        let Some(member) = state.node(node).filter(|member| member.incarnation < next) else { return true };
        if state.metadata_version() < DEPOSE_VERSION || state.nodes().len() == 1 {
            return true;
        }
        let previous = Replica { node, incarnation: member.incarnation };
        // Give up this node's old primary roles, as other restarting nodes may wait for that. This also refreshes local metadata.
        match self.propose(&self.announcer, Action::Depose { node, incarnation: previous.incarnation }).await
        {
            Ok(()) => {}
            Err(ProposeError::Unavailable(_) | ProposeError::Unknown(_)) => {
                self.wait_before_retry().await;
                return false;
            }
            Err(_) => {
                return super::incarnation_of(&self.meta.published(), node) == Some(previous.incarnation);
            }
        }
        loop {
            let alive = live_members(&self.meta, &self.lease_manager, self.config.profile.round_trip).await;
            let state = self.meta.published().state;
            let replicated =
                state.partitions().iter().filter(|partition| partition.in_sync.contains(&previous));
            if replicated
                .filter_map(|partition| partition.primary)
                .all(|primary| primary == previous || alive.contains(&primary))
            {
                return true;
            }
            self.contact_leader(next).await;
            self.wait_before_retry().await;
        }
    }

    /// Requests a lease, which is denied before `Boot`, only to show the leader that this node can reach it. A leader that gets
    /// no renewals from a majority would step down instead of declaring the absent primaries dead.
    async fn contact_leader(&self, next: Incarnation) {
        let leader = self.meta.leadership().leader.filter(|leader| *leader != self.identity.node);
        let Some(addr) = leader.and_then(|leader| self.meta.address(leader)) else { return };
        let request = RenewRequest {
            cluster: self.identity.cluster.to_string(),
            node_id: self.identity.node.0,
            incarnation: next.0,
            ..RenewRequest::default()
        };
        let timeout = Duration::from_micros(self.config.profile.lease.renew_every_us);
        let renew = |channel| async move { NodeClient::new(channel).renew(request).await };
        let _ = self.meta.channels().call(&addr, timeout, renew).await;
    }
}
