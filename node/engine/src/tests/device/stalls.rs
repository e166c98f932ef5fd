//! A primary whose device stops must leave its replicas in sync, because it is about to lose its own data.

use super::NEXT;
use crate::tests::{ME, OTHER, Rig, members};
use predis_device::DeviceQueue;
use predis_kernels::{About, Batch, Device, Done, Error, Handle, Layout, RingId, Twin};
use predis_types::{ManualClock, PartitionId};
use std::{sync::Arc, time::Duration};

/// A device that completes no batch.
struct Stalled(Twin);

impl Device for Stalled {
    fn about(&self) -> &About {
        self.0.about()
    }

    fn submit(&mut self, _: &Batch) -> Result<(), Error> {
        Ok(())
    }

    fn poll(&mut self) -> Result<Option<Done>, Error> {
        Ok(None)
    }

    fn open_ring(&mut self, _: RingId, _: u64) -> Result<Handle, Error> {
        unreachable!("the test has no ring")
    }

    fn open_event(&mut self, _: RingId) -> Result<Handle, Error> {
        unreachable!("the test has no ring")
    }

    fn is_event_complete(&mut self, _: RingId) -> Result<bool, Error> {
        unreachable!("the test has no ring")
    }

    fn close_ring(&mut self, _: RingId) -> Result<(), Error> {
        unreachable!("the test has no ring")
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_or_failed_device_suspends_the_timeouts_of_replicas() {
    for (stalled_ms, removes_replica) in [(0, true), (500, false), (5000, false)] {
        let device = Box::new(Stalled(Twin::new(Layout::within(4 << 20, 0))));
        NEXT.set(Some(DeviceQueue::threaded(device, Arc::new(ManualClock::new(0))).unwrap()));
        let rig = Rig::of(ME);
        rig.hold(0, Some(ME), 1, members(1, &[ME, OTHER]));
        rig.call("SET k v");
        let _ = tokio::time::timeout(Duration::from_millis(stalled_ms), rig.device().failed()).await;
        rig.clock.advance_ms(1000);
        let actions = rig.engine.replication.check_in_sync_sets(&[PartitionId(0)], None);
        assert_eq!(!actions.is_empty(), removes_replica, "{stalled_ms} ms");
    }
}
