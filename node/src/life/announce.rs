//! How a new incarnation is agreed on, and that it is this process that has it.
//!
//! A data directory that was copied counts the same boots as the one that it was copied from. So a boot is proposed in a
//! name that no other process has, and whoever finds its incarnation agreed on in another one's is not who it says.

use super::{Lives, current};
use crate::agent::end_draining;
use crate::boot::{
    BootError,
    elsewhere::{Me, runs_at},
};
use predis_meta::{Action, Rejected, VERSION};
use predis_raft::{ProposeError, Published};
use predis_types::{
    Incarnation, NodeId, Replica,
    planted::{self, Bug},
};

/// The name in which one process of a node announces itself, made with a random word.
pub fn announcer(node: NodeId, random: u64) -> String {
    format!("{}#{:08x}", predis_meta::node_actor(node), random >> 32)
}

impl Lives {
    /// Commits this incarnation and waits until the state that has it is applied here; `None` when the node is no
    /// member any more.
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
            let (is_booted, state) = (current(&published, me) == Some(incarnation), &published.state);
            if self.config.standalone.is_some() {
                crate::standalone::ensure_colocated(state)?;
            }
            if !is_booted {
                self.ensure_alone(&published).await?;
            }
            // Before the boot: once it is up it is given partitions by its group.
            if let Some(action) = self
                .labels
                .announce(state, me)
                .filter(|_| is_booted || !is_labelled)
                .or_else(|| end_draining(state, me).filter(|_| is_booted))
            {
                match self.propose(&self.announcer, action).await {
                    Ok(_) => is_labelled = true,
                    Err(ProposeError::Rejected(rejected)) if !rejected.may_retry() => {
                        return Err(format!("the cluster rejected this node: {rejected}"));
                    }
                    Err(_) => self.pause().await,
                }
                continue;
            }
            if is_booted {
                return self.own(published, incarnation).map(Some);
            }
            if !may_boot {
                may_boot = self.wait_for_primaries(incarnation).await;
                continue;
            }
            match self.propose(&self.announcer, boot.clone()).await {
                Ok(_) => {}
                Err(ProposeError::Rejected(Rejected::UnknownNode { .. })) => return Ok(None),
                Err(ProposeError::Rejected(rejected)) => {
                    // The state that refused is applied here: it says what is wrong.
                    let published = self.meta.published();
                    match current(&published, me) {
                        None => return Ok(None),
                        Some(seen) if seen == incarnation => return self.own(published, seen).map(Some),
                        Some(seen) if seen > incarnation => return Err(another(me, seen)),
                        _ if rejected.may_retry() => self.pause().await,
                        _ => return Err(format!("the cluster rejected this node: {rejected}")),
                    }
                }
                Err(error) => {
                    tracing::info!(%error, "cannot register with the cluster yet, retrying");
                    self.pause().await;
                }
            }
        }
    }

    /// The state, which has this incarnation, unless another process booted as it.
    fn own(&self, published: Published, incarnation: Incarnation) -> Result<Published, String> {
        let node = self.identity.node;
        let subject = format!("node {}", Replica { node, incarnation });
        let mut audit = published.state.audit().iter().rev();
        let boot = audit.find(|entry| entry.action == "boot" && entry.subject == subject);
        // The founder's first boot is that of the cluster.
        if boot.is_none_or(|boot| boot.actor == self.announcer) || planted::active(Bug::IncarnationReused) {
            return Ok(published);
        }
        Err(another(node, incarnation))
    }

    /// Refuses to take over from a process that runs as this node: when this one was started, nobody may have been there to
    /// ask, or both were. The others speak to one of the two only, and the state here may be what it was.
    async fn ensure_alone(&self, published: &Published) -> Result<(), String> {
        let (cluster, node) = (self.identity.cluster, self.identity.node);
        let me = Me { cluster, node, here: &self.addrs.grpc, process: &self.announcer };
        let members = published.addresses.iter().map(|(node, addr)| (*node, addr.clone())).collect();
        match runs_at(self.meta.channels(), members, me, self.config.profile.round_trip).await {
            Some(addr) => Err(BootError::RunsElsewhere { node, cluster, addr }.to_string()),
            None => Ok(()),
        }
    }
}

fn another(node: NodeId, seen: Incarnation) -> String {
    format!(
        "another process has started as node {node} (incarnation {seen}): two processes are using copies of \
         one data directory; delete the copy"
    )
}
