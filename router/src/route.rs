//! Maps a command's keys to their common hash slot, and a colocated (single-partition) tenant to its partition.
//!
//! `Topology::route` then finds the node that serves the slot.

use predis_types::{PartitionCount, PartitionId, Slot, TenantId, mix64};

/// The keys of one command are in different slots. The message begins with Redis's text, and adds how to avoid the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "CROSSSLOT Keys in request don't hash to the same slot. Give the keys a common {{tag}} prefix, or use a colocated tenant."
)]
pub struct CrossSlot;

/// Returns the common slot of a command's keys, or `None` for a command without keys.
///
/// As in Redis, different slots are rejected even if they are in the same partition. Whether a command is allowed must not
/// depend on the number of partitions.
pub fn route_keys(slots: impl IntoIterator<Item = Slot>) -> Result<Option<Slot>, CrossSlot> {
    let mut slots = slots.into_iter();
    let Some(first) = slots.next() else { return Ok(None) };
    if slots.all(|slot| slot == first) { Ok(Some(first)) } else { Err(CrossSlot) }
}

/// Returns the partition of a tenant that keeps all its keys in one. Changing this hash would make stored keys unreachable.
pub fn colocated_partition(tenant: TenantId, partitions: PartitionCount) -> PartitionId {
    let index = mix64(u64::from(tenant.0)) % u64::from(partitions.get());
    PartitionId(u16::try_from(index).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::key_slot;

    #[test]
    fn keys_must_share_a_slot() {
        let slots = |keys: &[&str]| keys.iter().map(|k| key_slot(k.as_bytes())).collect::<Vec<_>>();
        assert_eq!(route_keys(slots(&[])), Ok(None));
        assert_eq!(route_keys(slots(&["foo"])), Ok(Some(key_slot(b"foo"))));
        assert_eq!(route_keys(slots(&["{a}1", "{a}2", "a"])), Ok(Some(key_slot(b"a"))));
        assert_eq!(route_keys(slots(&["foo", "bar"])), Err(CrossSlot));
        assert_eq!(route_keys(slots(&["foo", "foo", "bar"])), Err(CrossSlot));
    }

    #[test]
    fn colocated_tenants_are_spread_over_the_partitions() {
        let partitions = PartitionCount::new(16).unwrap();
        let homes: Vec<u16> = (0..160).map(|id| colocated_partition(TenantId(id), partitions).0).collect();
        let max_tenants = (0..16).map(|p| homes.iter().filter(|home| **home == p).count()).max();
        assert!(homes.iter().all(|home| *home < 16) && max_tenants < Some(25), "{homes:?}");
        // These values must never change, or existing tenants would lose their keys.
        assert_eq!(homes[..4], [15, 1, 14, 13]);
    }

    #[test]
    fn different_slots_of_one_partition_are_rejected() {
        let a = Slot::new(0).unwrap();
        let b = Slot::new(1).unwrap();
        assert_eq!(route_keys([a, b]), Err(CrossSlot));
    }
}
