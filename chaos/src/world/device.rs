//! A simulated GPU, which runs the CPU reference implementation until a fault breaks it.

use predis_kernels::{About, Batch, Device, Done, Error, Handle, Layout, RingId, Twin};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

pub(super) struct SimDevice {
    twin: Twin,
    is_broken: Arc<AtomicBool>,
}

impl SimDevice {
    pub(super) fn new(bytes: u64, is_broken: Arc<AtomicBool>) -> SimDevice {
        SimDevice { twin: Twin::new(Layout::within(bytes, 0)), is_broken }
    }
}

impl Device for SimDevice {
    fn about(&self) -> &About {
        self.twin.about()
    }

    fn submit(&mut self, batch: &Batch) -> Result<(), Error> {
        self.twin.submit(batch)
    }

    fn poll(&mut self) -> Result<Option<Done>, Error> {
        if self.is_broken.load(Relaxed) {
            Err(Error::new("a batch", "the device is broken"))
        } else {
            self.twin.poll()
        }
    }

    fn open_ring(&mut self, ring: RingId, bytes: u64) -> Result<Handle, Error> {
        self.twin.open_ring(ring, bytes)
    }

    fn open_event(&mut self, ring: RingId) -> Result<Handle, Error> {
        self.twin.open_event(ring)
    }

    fn is_event_complete(&mut self, ring: RingId) -> Result<bool, Error> {
        self.twin.is_event_complete(ring)
    }

    fn close_ring(&mut self, ring: RingId) -> Result<(), Error> {
        self.twin.close_ring(ring)
    }
}
