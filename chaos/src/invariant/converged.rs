//! Nodes that applied the same log hold the same state, and in the end all nodes have applied it all, every slot is served,
//! and every copy that there is to be is in sync. Only a move that an idle, full cache has no memory for may stay pending.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use predis_meta::{ClusterState, Mode};
use predis_types::{SLOTS, probe::Event};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long the metadata must be unchanged before pending moves count as blocked.
const BLOCKED_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Converged {
    // Log index -> the digest after it, and whose it was.
    digests: BTreeMap<u64, (u64, u64)>,
    last_applied_at: Duration,
}

impl Converged {
    /// An idle, full cache evicts keys to regain its replicas, and to let a node leave, but not to even out the nodes' shares.
    fn is_only_unbalanced(&self, world: &World, state: &ClusterState) -> bool {
        let copies = state.cluster().map_or(0, |cluster| usize::from(cluster.copies));
        world.has_fired(&["weight", "leave", "disk-full"])
            && state.nodes().values().all(|member| member.mode != Mode::Leaving)
            && world.elapsed() >= self.last_applied_at + BLOCKED_AFTER
            && state.tenants().values().any(|tenant| tenant.full_cache)
            && state.partitions().iter().all(|partition| partition.in_sync.len() >= copies)
    }
}

impl Invariant for Converged {
    fn name(&self) -> &'static str {
        "converged"
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Observed::Probe(Event::Applied { index, digest }) = entry.what else { return Ok(()) };
        self.last_applied_at = entry.at;
        let (first, by) = *self.digests.entry(index).or_insert((digest, entry.who));
        if first == digest {
            return Ok(());
        }
        Err(format!("after entry {index} node {} has state {digest:x}, node {by} had {first:x}", entry.who))
    }

    fn settled(&self, world: &World) -> Result<(), String> {
        let mut indexes = BTreeSet::new();
        let mut digests = BTreeSet::new();
        let mut slots = 0;
        for host in world.hosts().values().filter(|host| !host.has_left() && !host.is_given_up()) {
            let node = host.node();
            let look = host.with(|running| {
                let serving = running.status().running().ok_or("it does not serve")?.serving.clone();
                if !serving.lease.is_valid() {
                    return Err(format!("node {node}: {}", serving.lease.not_ready_reason()));
                }
                let published = running.meta().published();
                if !host.is_settled(&published.state) && !self.is_only_unbalanced(world, &published.state) {
                    return Err(format!("node {node}: copies are missing or not in sync, or on their way"));
                }
                if running.meta().is_joint() {
                    return Err(format!("node {node}: a change of the voters is half done"));
                }
                let count = serving.engine.partitions.count().get();
                let served = serving.engine.partitions.served().len() as u32 * u32::from(SLOTS / count);
                Ok::<_, String>((published.index, published.state.digest(), served))
            });
            let (index, digest, served) = look.ok_or_else(|| format!("node {node} does not run"))??;
            indexes.insert(index);
            digests.insert(digest);
            slots += served;
        }
        if indexes.len() > 1 || digests.len() > 1 {
            return Err(format!("nodes have applied {indexes:?}, to {} states", digests.len()));
        }
        if slots != u32::from(SLOTS) {
            return Err(format!("{slots} slots are served"));
        }
        Ok(())
    }
}
