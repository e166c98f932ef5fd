//! Answers questions about the regions of a simulated cluster: where its home is, and which links work.

use super::{host::Host, state::World};
use crate::address::host_name;
use predis_meta::ClusterState;
use predis_types::NodeId;

/// Returns the region of a member.
pub(crate) fn region_of(state: &ClusterState, node: NodeId) -> Option<&str> {
    state.node(node).map(|member| member.region.as_str())
}

impl World {
    /// Returns the home region that `state` names, if the layout has that region.
    pub(crate) fn home(&self, state: &ClusterState) -> Option<&'static str> {
        let home = state.config().get("home-region")?;
        self.layout().regions.iter().copied().find(|region| *region == home.as_str())
    }

    /// Returns the machines in a region.
    pub(crate) fn hosts_in(&self, region: &str) -> Vec<&Host> {
        self.hosts.values().filter(|host| self.region(host.node()) == region).collect()
    }

    /// Returns every pair of a node in `from` and a node in `to`.
    pub(crate) fn links_between(&self, from: &str, to: &str) -> Vec<(u64, u64)> {
        let mut links = Vec::new();
        for source in self.hosts_in(from) {
            links.extend(self.hosts_in(to).iter().map(|target| (source.node(), target.node())));
        }
        links
    }

    /// Returns true if all links between two regions work in both directions.
    pub(crate) fn are_connected(&self, a: &str, b: &str) -> bool {
        self.links_between(a, b).iter().all(|(a, b)| self.links.of(&host_name(*a), &host_name(*b)).is_none())
    }

    /// Returns true if every partition is in place, with all of its in-sync replicas in the home region.
    pub(crate) fn is_settled_at_home(&self, state: &ClusterState) -> bool {
        let Some((home, host)) = self.home(state).zip(self.hosts.values().next()) else { return false };
        let mut in_sync = state.partitions().iter().flat_map(|partition| &partition.in_sync);
        state.partitions().iter().all(|partition| partition.primary.is_some())
            && in_sync.all(|replica| region_of(state, replica.node) == Some(home))
            && host.is_settled(state)
    }
}
