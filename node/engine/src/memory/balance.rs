//! Room for copies on nodes with less memory: they say how full their part for copies is, and the primaries whose copies
//! they hold use less of their own.
//!
//! A primary stops growing as soon as one of its replicas is too full, and then cuts back by as much. The cap is lifted as soon as
//! all of them have room again, so that nothing is evicted needlessly. Primaries do this without speaking to each other.

use super::{table::WHOLE, tenancy::Memory};
use crate::partitions::Queue;
use predis_types::TenantId;
use std::collections::BTreeMap;

/// How full a part for copies should be. Where nodes have as much memory as each other, it is full when they are.
const AIM: u32 = 960;

/// From here on it is too full.
const HIGH: u32 = 1_020;

/// Up to here there is room for more. In between nothing changes, or everybody would go up and down for ever.
const LOW: u32 = 890;

/// What counts as half full or less, is not told.
const UNTOLD: u32 = 500;

/// Nobody is made to give up more than this leaves.
const LEAST: u32 = 10;

/// How much of its part a primary should use next, in thousandths, when it uses `room` and the fullest of its replicas has
/// its part for copies filled to `fullest`.
fn next(room: u32, fullest: u32) -> u32 {
    let next = match fullest {
        // Not by more than half at once: a node that is about to get fewer copies is full for a moment.
        fullest if fullest > HIGH => (room * AIM / fullest).max(room / 2),
        fullest if fullest >= LOW => room,
        _ => WHOLE,
    };
    next.clamp(LEAST, WHOLE)
}

impl Memory {
    /// How full the part for copies is, in thousandths, of those tenants whose is more than half full.
    pub fn copies_full(&self) -> Vec<(TenantId, u32)> {
        let table = self.tenants.load();
        table.ids().map(|id| (id, table.copies_full(id))).filter(|(_, full)| *full > UNTOLD).collect()
    }

    /// A replica said how full its part for copies is. One that holds none of this node any more is not heeded: nobody
    /// would hear when it is less full.
    pub fn told_full(&self, queue: &Queue, full: BTreeMap<TenantId, u32>) {
        let mut known = self.full.lock();
        if queue.is_closed() {
            return;
        }
        let is_too_full =
            |full: &BTreeMap<TenantId, u32>, id: &TenantId| full.get(id).is_some_and(|full| *full > HIGH);
        let was_too_full = |id: &TenantId| known.get(&queue.to).is_some_and(|before| is_too_full(before, id));
        let overflowing: Vec<TenantId> =
            full.keys().copied().filter(|id| is_too_full(&full, id) && !was_too_full(id)).collect();
        known.insert(queue.to, full);
        drop(known);
        // The primaries stop growing at once. Until the next cut they could overfill a small node many times.
        if !overflowing.is_empty() {
            let _changing = self.tenants.change();
            self.tenants.set_rooms(
                |id, room, used| if overflowing.contains(&id) { room.min(used.max(LEAST)) } else { room },
            );
        }
    }

    /// Has every tenant use as much as its replicas have room for. To be called every half second or so: what replicas say
    /// must show the last change.
    pub fn leave_room(&self) {
        // In this order, so that a cap that `told_full` has just set is not lifted on older news.
        let changing = self.tenants.change();
        let fullest = fullest(self.full.lock().values());
        self.tenants.set_rooms(|id, room, used| match fullest.get(&id).copied().unwrap_or(UNTOLD) {
            fullest if fullest > HIGH => next(room.min(used), fullest),
            fullest => next(room, fullest),
        });
        drop(changing);
        self.rebalance();
    }
}

/// The fullest by tenant.
fn fullest<'a>(replicas: impl Iterator<Item = &'a BTreeMap<TenantId, u32>>) -> BTreeMap<TenantId, u32> {
    let mut fullest = BTreeMap::new();
    for (id, full) in replicas.flatten() {
        let known = fullest.entry(*id).or_insert(0);
        *known = (*known).max(*full);
    }
    fullest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Primaries that grow as far as they may, each with a budget of so many bytes, and replicas on one node that has `copies`
    /// bytes for them. Returns how full that node is at each look, and the primaries' caps in the end. If reports are `late`, a
    /// cut shows only a look later.
    fn looks(parts: &[u64], copies: u64, late: bool) -> (Vec<u32>, Vec<u32>) {
        let (mut rooms, mut used) = (vec![WHOLE; parts.len()], vec![0; parts.len()]);
        let full = |used: &[u32]| {
            let bytes: u64 = parts.iter().zip(used).map(|(part, used)| part * u64::from(*used) / 1_000).sum();
            u32::try_from(bytes * 1_000 / copies).unwrap()
        };
        let (mut said, mut seen) = (0, Vec::new());
        for _ in 0..200 {
            used = used.iter().zip(&rooms).map(|(used, room)| *used.min(room)).collect();
            while used != rooms && full(&used) <= HIGH {
                used = used.iter().zip(&rooms).map(|(used, room)| (used + 1).min(*room)).collect();
            }
            let heard = if late { said.max(full(&used)) } else { full(&used) };
            said = full(&used);
            seen.push(said);
            rooms = used.iter().map(|used| next(*used, heard)).collect();
        }
        (seen, rooms)
    }

    #[test]
    fn the_smallest_bounds_its_primaries_and_nobody_swings() {
        for (parts, copies) in
            [(&[100_000u64][..], 25_000), (&[100_000, 30_000], 60_000), (&[9_000_000], 100_000)]
        {
            for late in [false, true] {
                let (seen, _) = looks(parts, copies, late);
                let settled = &seen[60..];
                assert!(settled.iter().all(|full| (LOW - 10..=HIGH).contains(full)), "{parts:?}: {seen:?}");
                assert!(settled.windows(2).all(|pair| pair[0] == pair[1]), "it comes to rest: {seen:?}");
            }
        }
    }

    #[test]
    fn where_there_is_room_all_is_used() {
        let (seen, rooms) = looks(&[100_000, 100_000], 240_000, false);
        assert_eq!((rooms, seen.iter().max()), (vec![WHOLE; 2], Some(&833)));
        assert_eq!(next(100, LOW - 1), WHOLE, "a cap is lifted as soon as there is room");
    }

    #[test]
    fn no_more_than_half_is_given_up_at_once_and_never_all() {
        assert_eq!(next(WHOLE, u32::MAX / WHOLE), 500);
        assert_eq!(next(LEAST, 5_000), LEAST);
    }
}
