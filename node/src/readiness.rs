//! Whether an ordinary write to any key would be taken, and whether the next node may be restarted; pure.

use crate::{agent::min_in_sync, regions};
use predis_meta::{Ack, ClusterState};

/// What is missing for that, by the agreed state.
pub fn missing(state: &ClusterState) -> Option<String> {
    let is_quorum = state.tenants().values().any(|tenant| tenant.settings.ack == Ack::Quorum);
    let needed = if is_quorum { min_in_sync(state) } else { 0 };
    (0..).zip(state.partitions()).find_map(|(id, partition): (u16, _)| {
        let led = partition.primary.is_some_and(|primary| state.is_live(primary));
        let in_sync = partition.in_sync.len();
        match () {
            () if !led => Some(format!("partition {id} has no primary")),
            () if in_sync < needed => Some(format!(
                "partition {id} has {in_sync} copies in sync, writes under quorum need {needed}"
            )),
            () => None,
        }
    })
}

/// Names a partition that has a single replica in sync while another is on its way. A rolling restart must not go on then.
pub fn unreplicated(state: &ClusterState) -> Option<String> {
    let home = regions::home(state);
    (0..).zip(state.partitions()).find_map(|(id, partition): (u16, _)| {
        let assigned = partition.replicas.iter().filter_map(|node| state.node(*node));
        let expected = assigned.filter(|member| member.is_up() && !regions::is_apart(home, member)).count();
        (partition.in_sync.len() < expected.min(2))
            .then(|| format!("partition {id} has no replica in sync yet"))
    })
}
