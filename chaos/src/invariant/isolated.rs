//! A region that is cut off from the majority acknowledges nothing any more, once the leases that it had are over.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::World,
};
use predis_node::Profile;
use predis_types::probe::Event;
use std::{collections::BTreeMap, time::Duration};

/// A node's clock may be slow by one part in this number.
const DRIFT: u32 = 100;

#[derive(Default)]
pub struct IsolatedIsSilent {
    // Since when each node's region has been cut off.
    since: BTreeMap<u64, Duration>,
    // How long a lease lasts at most.
    lease: Duration,
}

impl Invariant for IsolatedIsSilent {
    fn name(&self) -> &'static str {
        "isolated-is-silent"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let lease_us = Profile::lan().with_round_trip(world.round_trip()).lease.lease_us;
        self.lease = Duration::from_micros(lease_us);
        let (now, isolated) = (world.elapsed(), world.isolated());
        self.since.retain(|node, _| isolated.contains(node));
        for node in isolated {
            self.since.entry(node).or_insert(now);
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Observed::Probe(Event::Acknowledged { partition, .. }) = entry.what else { return Ok(()) };
        let Some(since) = self.since.get(&entry.who) else { return Ok(()) };
        if entry.at <= *since + self.lease + self.lease / DRIFT {
            return Ok(());
        }
        Err(format!(
            "node {} acknowledged for partition {partition}, its region has been cut off from the majority since \
             {since:?}",
            entry.who
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Epoch, PartitionId};

    #[test]
    fn only_a_lease_outlasts_a_cut() {
        let ms = Duration::from_millis;
        let mut invariant = IsolatedIsSilent { since: [(2, ms(500))].into(), lease: ms(1_000) };
        let mut acknowledged = |who, at| {
            let event = Event::Acknowledged { partition: PartitionId(0), epoch: Epoch(1), sequence: 1 };
            invariant.observe(&Entry { at: ms(at), who, what: Observed::Probe(event) })
        };
        assert_eq!(acknowledged(2, 1_509), Ok(()));
        assert_eq!(acknowledged(1, 9_000), Ok(()), "its region is not");
        assert!(acknowledged(2, 1_511).unwrap_err().contains("since 500ms"));
    }
}
