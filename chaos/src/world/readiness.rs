//! The conditions that some scenarios wait for before their faults begin.

use super::{host::Host, state::World};

impl World {
    /// Checks that all nodes have joined and vote, and that all partitions are in place.
    pub(crate) fn check_settled(&self) -> Result<(), String> {
        let state = self.latest_metadata().ok_or("no node runs")?.state;
        let is_ready = |host: &Host| host.has_lease() && host.is_settled(&state);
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

    /// Checks that all replicas are in sync and that every node's log has its first snapshot. The log's guarantees apply
    /// from then on.
    ///
    /// # Errors
    /// What is still missing.
    pub(crate) fn check_logs_ready(&self) -> Result<(), String> {
        self.hosts.values().try_for_each(check_log_ready)
    }
}

fn check_log_ready(host: &Host) -> Result<(), String> {
    let node = host.node();
    let Some(engine) = host.engine().filter(|_| host.has_lease()) else {
        return Err(format!("node {node} has no lease"));
    };
    let status = engine.log.status();
    let is_first_snapshot = status.is_compacting && status.compactions == 0;
    if !status.is_enabled || status.loading.is_some() || status.write_error.is_some() || is_first_snapshot {
        return Err(format!("the log of node {node} is not ready: {status:?}"));
    }
    let state = host.metadata();
    if !state.is_some_and(|state| host.is_settled(&state)) {
        return Err(format!("node {node} knows of replicas that are missing or not in sync"));
    }
    Ok(())
}
