//! Commits a new incarnation (run) of this node to the cluster metadata, and verifies that it belongs to this process.
//!
//! A copied data directory has the same boot counter as its original, so two processes could propose the same incarnation. Each
//! process therefore proposes under a unique actor name, and stops if its incarnation was committed under another.

use super::{Lifecycle, incarnation_of};
use crate::boot::{
    BootError,
    duplicate::{LocalProcess, find_duplicate},
};
use predis_cluster::agent::end_draining;
use predis_meta::{Action, Rejected, VERSION};
use predis_raft::{ProposeError, Published};
use predis_rollout::Labels;
use predis_types::{
    Incarnation, NodeId, Replica,
    planted::{self, Bug},
};

/// Returns the name under which the audit log records one process: that of its node, with a random suffix.
pub fn announcer(node: NodeId, random: u64) -> String {
    format!("{}#{:08x}", predis_meta::node_actor(node), random >> 32)
}

impl Lifecycle {
    /// Commits this incarnation, and returns the locally applied metadata that includes it, so that a new lease is never used
    /// with older metadata (rule R7 in `node/replica/src/lease/mod.rs`). Returns `None` if the node is no longer a member.
    pub(super) async fn announce(&self, incarnation: Incarnation) -> Result<Option<Published>, String> {
        let me = self.identity.node;
        let boot = Action::Boot {
            node: me,
            incarnation,
            addrs: self.addrs.clone(),
            zone: self.config.zone.clone(),
            region: self.config.region.clone(),
            metadata_version: VERSION,
        };
        let mut is_labelled = false;
        let mut may_boot = self.status.latest.load().is_some() || !self.log.exists().await?;
        loop {
            let published = self.meta.published();
            let is_booted = incarnation_of(&published, me) == Some(incarnation);
            let state = &published.state;
            if self.config.standalone.is_some() {
                crate::standalone::ensure_colocated(state)?;
            }
            if !is_booted {
                self.ensure_no_duplicate(&published).await?;
            }
            // The labels name the node's rollout group. They are committed before `Boot`, because the leader assigns partitions
            // by group as soon as the node is up.
            let client_address =
                self.status.standalone().map(|standalone| standalone.client_address(&self.addrs.grpc));
            let labels = Labels { client_address, ..self.labels.clone() };
            if let Some(action) = labels
                .announce(state, me)
                .filter(|_| is_booted || !is_labelled)
                .or_else(|| end_draining(state, me).filter(|_| is_booted))
            {
                match self.propose(&self.announcer, action).await {
                    Ok(_) => is_labelled = true,
                    Err(ProposeError::Rejected(rejected)) if !rejected.may_retry() => {
                        return Err(format!("the cluster rejected this node: {rejected}"));
                    }
                    Err(_) => self.wait_before_retry().await,
                }
                continue;
            }
            if is_booted {
                return self.verify_own_boot(published, incarnation).map(Some);
            }
            if !may_boot {
                may_boot = self.wait_for_primaries(incarnation).await;
                continue;
            }
            match self.propose(&self.announcer, boot.clone()).await {
                Ok(_) => {}
                Err(ProposeError::Rejected(Rejected::UnknownNode { .. })) => return Ok(None),
                Err(ProposeError::Rejected(rejected)) => {
                    // The metadata that caused the rejection has been applied locally, so it shows the reason.
                    let published = self.meta.published();
                    match incarnation_of(&published, me) {
                        None => return Ok(None),
                        Some(seen) if seen == incarnation => {
                            return self.verify_own_boot(published, seen).map(Some);
                        }
                        Some(seen) if seen > incarnation => return Err(duplicate_error(me, seen)),
                        _ if rejected.may_retry() => self.wait_before_retry().await,
                        _ => return Err(format!("the cluster rejected this node: {rejected}")),
                    }
                }
                Err(error) => {
                    tracing::info!(%error, "cannot register with the cluster yet, retrying");
                    self.wait_before_retry().await;
                }
            }
        }
    }

    /// Returns `published`, unless its audit log shows that another process committed this incarnation.
    fn verify_own_boot(&self, published: Published, incarnation: Incarnation) -> Result<Published, String> {
        let node = self.identity.node;
        let subject = format!("node {}", Replica { node, incarnation });
        let mut audit = published.state.audit().iter().rev();
        let boot = audit.find(|entry| entry.action == "boot" && entry.subject == subject);
        // The bootstrap node's first incarnation has no `boot` entry, because it is part of `CreateCluster`.
        if boot.is_none_or(|boot| boot.actor == self.announcer) || planted::active(Bug::IncarnationReused) {
            return Ok(published);
        }
        Err(duplicate_error(node, incarnation))
    }

    /// Fails if another process is running as this node. The check at startup can miss that, if no member was reachable or both
    /// processes started together. The local metadata may not show it either, because Raft replicates to only one of the two.
    async fn ensure_no_duplicate(&self, published: &Published) -> Result<(), String> {
        let cluster = self.identity.cluster;
        let node = self.identity.node;
        let me = LocalProcess { cluster, node, grpc_addr: &self.addrs.grpc, process: &self.announcer };
        let members = published.addresses.iter().map(|(node, addr)| (*node, addr.clone())).collect();
        match find_duplicate(self.meta.channels(), members, me, self.config.profile.round_trip).await {
            Some(addr) => Err(BootError::RunsElsewhere { node, cluster, addr }.to_string()),
            None => Ok(()),
        }
    }
}

fn duplicate_error(node: NodeId, seen: Incarnation) -> String {
    format!(
        "another process has started as node {node} (incarnation {seen}): two processes are using copies of \
         one data directory; delete the copy"
    )
}
