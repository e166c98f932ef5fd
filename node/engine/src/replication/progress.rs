//! How far the copies are of the partitions whose primary this node is, for those who look.

use super::tell::Replication;
use crate::partitions::PrimaryState;
use predis_replica::Cursor;
use predis_shard::{POSITION_BITS, Shard};
use predis_types::{PartitionId, Replica};
use std::cmp::Ordering;

/// All of them together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// How many entries the in-sync replica that has the fewest is behind, at most over the partitions.
    pub lag: u64,
    /// How many entries their streams have had.
    pub offset: u64,
    /// How many copies are being made.
    pub copying: usize,
    /// What the logs take, in bytes.
    pub log_bytes: usize,
}

/// A copy that is being made.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Copying {
    /// Of which partition.
    pub partition: PartitionId,
    /// Whose it will be.
    pub to: Replica,
    /// How much of it is there, from 0 to 1.
    pub share: f64,
    /// Whether it cannot start, because it does not fit into that node's memory.
    pub no_room: bool,
}

impl Replication {
    /// The copies that are being made at this moment.
    pub fn copies(&self) -> Vec<Copying> {
        let mut copies = Vec::new();
        for partition in self.partitions.all() {
            let guarded = partition.lock();
            let Some(copy) = &guarded.replica else { continue };
            let under_way = copy.leading().into_iter().flat_map(|leading| leading.lead.copies());
            copies.extend(under_way.map(|(to, from)| Copying {
                partition: partition.id,
                to,
                share: share(&copy.shard, from),
                no_room: false,
            }));
            let blocked = copy.leading().into_iter().flat_map(|leading| &leading.without_room);
            copies.extend(blocked.map(|to| Copying {
                partition: partition.id,
                to: *to,
                share: 0.0,
                no_room: true,
            }));
        }
        copies
    }

    /// How far they are at this moment.
    pub fn progress(&self) -> Progress {
        let mut progress = Progress::default();
        for partition in self.partitions.all() {
            if let Some(PrimaryState { lead, .. }) = partition.lock().primary() {
                progress.lag = progress.lag.max(lead.lag());
                progress.offset += lead.last().0;
                progress.copying += lead.copies().count();
                progress.log_bytes += lead.log_bytes();
            }
        }
        progress
    }
}

/// How many of a partition's keys lie before a place, of all: keys are spread evenly over hash positions.
fn share(shard: &Shard, from: Cursor) -> f64 {
    let (mut before, mut all) = (0.0, 0.0);
    for tenant in shard.tenants() {
        let keys = shard.stats(tenant).keys as f64;
        all += keys;
        before += match tenant.cmp(&from.tenant) {
            Ordering::Less => keys,
            Ordering::Equal => keys * from.position as f64 / (1u64 << POSITION_BITS) as f64,
            Ordering::Greater => 0.0,
        };
    }
    if all == 0.0 { 0.0 } else { before / all }
}
