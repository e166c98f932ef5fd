//! The home region serves every partition while it reaches a majority of the voters in both directions.
//!
//! The check applies to drawn layouts, for as long as only links between regions have failed.

use super::definition::Invariant;
use crate::world::{Host, World, region_of};
use predis_meta::ClusterState;
use predis_types::lock;
use std::time::Duration;

/// How long after a link has changed the home must serve.
const AFTER_CHANGE: Duration = Duration::from_secs(10);

/// How long after regaining a majority it must serve. Its nodes must also rejoin and resume their partitions.
const AFTER_OUTAGE: Duration = Duration::from_secs(15);

/// How long a partition may be unserved later on, because rebalancing switches it over.
const SWITCHOVER: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The kinds of faults that change a link.
const LINK_FAULTS: [&str; 2] = ["partition", "region-link"];

/// Checks that the home serves from a deadline on, which each change of a link postpones.
#[derive(Default)]
pub struct HomeServes {
    next_poll: Duration,
    link_changes: u64,
    deadline: Duration,
    /// When the home last served every partition.
    served_at: Duration,
}

impl Invariant for HomeServes {
    fn name(&self) -> &'static str {
        "home-serves"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let now = world.elapsed();
        if !world.layout().is_drawn() || now < self.next_poll {
            return Ok(());
        }
        self.next_poll = now + POLL_INTERVAL;
        let link_changes = count_link_changes(world);
        if link_changes == 0 || world.has_fired(&["crash"]) {
            return Ok(());
        }
        if link_changes > self.link_changes {
            self.link_changes = link_changes;
            self.deadline = self.deadline.max(now + AFTER_CHANGE);
        }
        let Some(latest) = world.latest_metadata() else { return Ok(()) };
        let Some(home) = world.home(&latest.state) else { return Ok(()) };
        let hosts = world.hosts_in(home);
        // While the voters change, the leader may know a newer set than the home does.
        let leader = world.leader().and_then(|leader| world.hosts().get(&leader));
        if !hosts.iter().copied().chain(leader).all(|host| reaches_majority(world, &latest.state, home, host))
        {
            self.deadline = now + AFTER_OUTAGE;
        }
        let engines = hosts.into_iter().filter(|host| host.has_lease()).filter_map(Host::engine);
        let served: usize = engines.map(|engine| engine.partitions.served().len()).sum();
        if served >= latest.state.partitions().len() {
            self.served_at = now;
        }
        if now < self.deadline || now <= self.served_at + SWITCHOVER {
            return Ok(());
        }
        Err(format!(
            "{home} reaches a majority, but has not served all partitions since {:?}; the leader is {:?}, and the voters are {:?}",
            self.served_at,
            world.leader(),
            world.voters()
        ))
    }
}

fn count_link_changes(world: &World) -> u64 {
    let oracle = world.oracle();
    let oracle = lock(&oracle);
    LINK_FAULTS.iter().filter_map(|kind| oracle.faults().get(*kind)).sum()
}

/// Returns true if `home` is connected to a majority of the voters that `host` knows.
fn reaches_majority(world: &World, state: &ClusterState, home: &str, host: &Host) -> bool {
    let voters = host.with(|node| node.meta().members().0).unwrap_or_default();
    let regions = voters.iter().filter_map(|voter| region_of(state, *voter));
    2 * regions.filter(|region| world.are_connected(home, region)).count() > voters.len()
}
