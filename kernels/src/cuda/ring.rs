//! The memory of a ring, as kernels see it.

use super::driver::{Memory, Registered};

pub(super) enum RingMemory {
    Device(Memory),
    Host(Registered),
}

impl RingMemory {
    pub(super) fn start(&self) -> u64 {
        match self {
            RingMemory::Device(memory) => memory.start,
            RingMemory::Host(registered) => registered.start,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            RingMemory::Device(memory) => memory.bytes,
            RingMemory::Host(registered) => registered.mapping.len() as u64,
        }
    }
}
