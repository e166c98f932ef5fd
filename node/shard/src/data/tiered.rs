//! Entries whose strings lie on the device: how they get there, are brought for a step, and leave.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use predis_types::{PartitionId, TenantId};

use super::{Content, Data};
use crate::arena::Place;
use crate::entry::Apart;
use crate::hashing::HashPosition;
use crate::tier::{DeviceFailed, Resident, Space, Tier};

/// What a keyspace has on a node with a device.
pub(crate) struct Tiered {
    pub(crate) tier: Arc<dyn Tier>,
    pub(crate) space: Space,
    /// Strings that this step may read as if they were on the host, by address.
    pub(crate) brought: BTreeMap<u32, Apart>,
    /// Where the sweep goes on.
    pub(crate) hand: HashPosition,
    /// For how many more rounds it looks for strings on the host that belong on the device.
    pub(crate) rounds: u8,
    /// The number of strings in the device's own table.
    pub(crate) listed: usize,
    /// The number of strings that have left that table.
    pub(crate) removals: u64,
}

impl Tiered {
    pub(crate) fn new(tier: Arc<dyn Tier>, tenant: TenantId, partition: PartitionId) -> Box<Tiered> {
        let space = Space { tenant, partition, number: tier.new_space() };
        Box::new(Tiered {
            tier,
            space,
            brought: BTreeMap::new(),
            hand: HashPosition::START,
            rounds: 0,
            listed: 0,
            removals: 0,
        })
    }

    /// The same after a flush.
    pub(crate) fn anew(&self) -> Box<Tiered> {
        Tiered::new(self.tier.clone(), self.space.tenant, self.space.partition)
    }

    /// Drops what was brought.
    #[inline(never)]
    pub(crate) fn end_step(&mut self) {
        self.brought.clear();
    }

    /// Notes a string on the host: the rest of this round and one more will come by it.
    pub(crate) fn unsettle(&mut self) {
        self.rounds = 2;
    }

    /// Puts a string on the device, if it belongs there and finds room.
    #[inline(never)]
    fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        owned: Option<&Bytes>,
        expire_at_ms: Option<u64>,
    ) -> Option<Content<'static>> {
        if !self.tier.takes(key.len(), value.len()) {
            return None;
        }
        let Some(address) = self.tier.put(self.space, key, value, owned, expire_at_ms) else {
            self.unsettle();
            return None;
        };
        Some(self.adopt(Resident { address, key_bytes: key.len(), value_bytes: value.len() }))
    }

    /// Takes over a string that was just stored on the device, and returns it as the content of a record.
    pub(crate) fn adopt(&mut self, resident: Resident) -> Content<'static> {
        self.listed += usize::from(self.tier.is_listed(resident));
        Content::Resident(resident)
    }

    /// Removes a string from the device.
    #[inline(never)]
    pub(crate) fn remove(&mut self, resident: Resident) {
        if self.tier.is_listed(resident) {
            self.listed -= 1;
            self.removals += 1;
        }
        self.brought.remove(&resident.address);
        self.tier.remove(resident);
    }
}

impl Data {
    /// Puts the string of a logical key on the device, if there is one and the string belongs there and finds room.
    #[inline(always)]
    pub(crate) fn put_on_device(
        &mut self,
        key: &[u8],
        value: &[u8],
        owned: Option<&Bytes>,
        expire_at_ms: Option<u64>,
    ) -> Option<Content<'static>> {
        self.tiered.as_mut()?.put(&self.database_map.physical_key(key), value, owned, expire_at_ms)
    }

    /// Brings those of these entries' strings that lie on the device, in one batch, until the step ends.
    pub(crate) fn bring(&mut self, places: &[Place]) -> Result<(), DeviceFailed> {
        let away: Vec<Resident> = places.iter().filter_map(|at| self.entry(*at).unfetched()).collect();
        let Some(tiered) = self.tiered.as_mut().filter(|_| !away.is_empty()) else { return Ok(()) };
        for (resident, bytes) in away.iter().zip(tiered.tier.read(&away)?) {
            tiered.brought.insert(resident.address, Apart::String { capacity_bytes: bytes.len(), bytes });
        }
        Ok(())
    }

    /// Removes all strings from the device, and gives up the device tier. The entries must not be read afterwards.
    pub(super) fn remove_residents(&mut self) {
        let Some(tiered) = self.tiered.take() else { return };
        let residents = self.places().filter_map(|at| self.arena.record(at).resident());
        residents.for_each(|resident| tiered.tier.remove(resident));
    }
}

impl Drop for Data {
    fn drop(&mut self) {
        self.remove_residents();
    }
}
