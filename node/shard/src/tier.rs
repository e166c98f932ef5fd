//! The device tier as a shard sees it: somewhere else for strings to lie. Does not know what a device is.

use bytes::Bytes;
use predis_types::{PartitionId, TenantId};

/// The keys of one tenant in one partition, from one flush to the next.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// Whose.
    pub tenant: TenantId,
    /// Where.
    pub partition: PartitionId,
    /// By [`Tier::new_space`]. A look-up names it, so a flush hides all records at once.
    pub number: u32,
}

/// A string on the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resident {
    /// Where its record lies.
    pub address: u32,
    /// The length of its key.
    pub key_bytes: usize,
    /// Its own.
    pub value_bytes: usize,
}

/// The device has failed for good: none of its strings can be read any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceFailed;

/// Keeps strings. What it is told takes effect in order, and only [`Tier::read`] waits.
pub trait Tier: Send + Sync {
    /// A number that no other space has; never 0.
    fn new_space(&self) -> u32;

    /// Whether a string of these lengths belongs there.
    fn takes(&self, key_bytes: usize, value_bytes: usize) -> bool;

    /// Stores one that it takes; its address, if there is room now.
    fn put(&self, space: Space, key: &[u8], value: &[u8], expire_at_ms: Option<u64>) -> Option<u32>;

    /// Sets when look-ups cease to find one.
    fn expire(&self, address: u32, at_ms: Option<u64>);

    /// Forgets one.
    fn remove(&self, resident: Resident);

    /// Moves one if that helps to make room; its new address.
    fn relocate(&self, resident: Resident) -> Option<u32>;

    /// Reads strings, and blocks the thread meanwhile.
    ///
    /// # Errors
    /// See [`DeviceFailed`].
    fn read(&self, residents: &[Resident]) -> Result<Vec<Bytes>, DeviceFailed>;
}

impl Resident {
    /// As the key's record on the host has it.
    pub(crate) fn payload(self) -> [u8; 8] {
        (u64::from(self.address) | (self.value_bytes as u64) << 32).to_le_bytes()
    }

    /// The other way; `None` for the shorter number of what lies apart on the host.
    pub(crate) fn of(key: &[u8], payload: &[u8]) -> Option<Resident> {
        let word = u64::from_le_bytes(payload.try_into().ok()?);
        Some(Resident { address: word as u32, key_bytes: key.len(), value_bytes: (word >> 32) as usize })
    }
}
