//! Answers questions about the regions of a simulated cluster: where its home is, and which links work.

use super::{DAMPING, Host, World, host_name};
use predis_meta::ClusterState;
use predis_node::is_settled;
use predis_types::{Clock, NodeId};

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
            && is_settled(state, &DAMPING, host.clock().wall_ms())
    }

    /// Checks that all nodes have joined and vote, and that all partitions are in place.
    pub(crate) fn check_settled(&self) -> Result<(), String> {
        let state = self.latest_metadata().ok_or("no node runs")?.state;
        let is_ready = |host: &Host| host.has_lease() && is_settled(&state, &DAMPING, host.clock().wall_ms());
        if self.voters().len() == self.hosts.len() && self.hosts.values().all(is_ready) {
            return Ok(());
        }
        Err("the cluster has not settled".to_owned())
    }

    /// Checks that all nodes have joined, and that the layout's settings have taken effect.
    pub(crate) fn check_regions_ready(&self) -> Result<(), String> {
        if let Some(host) = self.hosts.values().find(|host| !host.has_lease()) {
            return Err(format!("node {} has no lease", host.node()));
        }
        let state = self.latest_metadata().ok_or("no node runs")?.state;
        let has_settings = self.layout().settings.iter().all(|(name, _)| state.config().contains_key(*name));
        if has_settings && self.is_settled_at_home(&state) {
            return Ok(());
        }
        Err("the partitions have not settled in the home region".to_owned())
    }
}
