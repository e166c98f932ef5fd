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

/// What the device's own table holds of a keyspace at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The keyspace's [`Space::number`], or 0 if the table must not be searched.
    pub space: u32,
    /// Whether every key is [listed](Tier::is_listed), so that a key that the table lacks does not exist.
    pub is_complete: bool,
    /// The number of strings that have left the table. If it has not changed, the table still has all that it had.
    pub removals: u64,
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

    /// Returns true if a stored string is in the device's own table. A large one is not: only the host can find it.
    fn is_listed(&self, resident: Resident) -> bool;

    /// Stores a string that it takes, and returns its address, or `None` if there is no free memory now. If `owned` holds
    /// the same bytes as `value`, a large string is shared instead of copied.
    fn put(
        &self,
        space: Space,
        key: &[u8],
        value: &[u8],
        owned: Option<&Bytes>,
        expire_at_ms: Option<u64>,
    ) -> Option<u32>;

    /// Sets when look-ups cease to find one.
    fn expire(&self, resident: Resident, at_ms: Option<u64>);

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
