//! Reads a shard in pages, for full syncs, saves and backups. A page is a batch of keys in hash order, as effects that set
//! them.

use predis_replica::Cursor;
use predis_shard::{
    DeviceFailed, Effect, Effects, HashPosition, POSITION_BITS, PageEntry, PolicyClock, Shard, Unread, Value,
};
use predis_types::TenantId;

/// The maximum number of keys in a page.
const PAGE_KEYS: usize = 128;

/// A scan position that is greater than the position of any key, and so marks the end of a tenant's keys.
const END: u64 = 1 << POSITION_BITS;

/// Reads a page (a batch of keys) of about `bytes`, starting at `from`. Returns the keys' tenant, the effects that recreate them,
/// and the cursor of the next page, if any.
///
/// The remainder of each large collection is recorded in `unread`. The following calls return it as `Edit` effects, without
/// advancing the cursor. The page has the keys' access profiles if `clock_of` returns the clock of their tenant's pool.
///
/// # Errors
/// Fails if [`Shard::iterate`] does.
pub fn page(
    shard: &Shard,
    from: Cursor,
    unread: &mut Vec<Unread>,
    bytes: u64,
    clock_of: impl FnOnce(TenantId) -> Option<PolicyClock>,
) -> Result<(TenantId, Effects, Option<Cursor>), DeviceFailed> {
    let mut effects = Effects::new();
    if !unread.is_empty() {
        shard.read_on(from.tenant, unread, bytes).into_iter().for_each(|piece| effects.push(piece));
        return Ok((from.tenant, effects, Some(from)));
    }
    let mut tenants = shard.tenants().filter(|tenant| Cursor { tenant: *tenant, position: END } > from);
    let Some(tenant) = tenants.next() else { return Ok((from.tenant, effects, None)) };
    let position = if tenant == from.tenant { from.position } else { 0 };
    let stats = shard.stats(tenant);
    let mean_bytes = (stats.cost / stats.keys.max(1)).max(1);
    let keys = usize::try_from(bytes / mean_bytes).unwrap_or(PAGE_KEYS).clamp(1, PAGE_KEYS);
    let position = HashPosition::from_bits(position).unwrap_or(HashPosition::START);
    let mut page = shard.iterate(tenant, position, keys, bytes)?;
    // The mean size is a poor estimate if a few values are much larger, so an oversized page is read again with fewer keys.
    if let Some(keys) = fitting(&page.entries, bytes).filter(|keys| *keys < page.entries.len()) {
        page = shard.iterate(tenant, position, keys, bytes)?;
    }
    if let Some(clock) = clock_of(tenant) {
        effects.add_profiles(page.profiles(clock));
    }
    *unread = page.unread;
    for entry in page.entries {
        effects.push(Effect::Set { key: entry.key, value: entry.value, expire_at_ms: entry.expire_at_ms });
    }
    let next = match page.next {
        Some(position) => Some(Cursor { tenant, position: position.bits() }),
        None if !unread.is_empty() => Some(Cursor { tenant, position: END }),
        None => tenants.next().map(|tenant| Cursor { tenant, position: 0 }),
    };
    Ok((tenant, effects, next))
}

/// Turns the results of [`page`] into the pages of a backup.
///
/// A large collection is read in pieces. If it is small enough to be restored as one value, the pieces are joined, because every
/// release can read that form. Otherwise each piece stays a separate page, so that page sizes remain bounded.
#[derive(Default)]
pub struct PageAssembler {
    /// The effects that are held back until all pieces of the current page's large collections have been read.
    pending: Vec<Effect>,
    /// Whether the current page has a collection that is too large to join, so that its pieces are returned as they are read.
    is_streaming: bool,
}

impl PageAssembler {
    /// Adds a batch of keys from [`page`]; `unread` lists its partly read collections. Returns the effects to write to the backup
    /// now, which are none while the pieces of a collection are being gathered.
    pub fn add(&mut self, effects: Effects, unread: &[Unread]) -> Effects {
        if self.is_streaming || self.pending.is_empty() && unread.iter().any(Unread::exceeds_one_value) {
            self.is_streaming = !unread.is_empty();
            return effects;
        }
        self.pending.extend(effects);
        if unread.is_empty() { joined(&std::mem::take(&mut self.pending)) } else { Effects::new() }
    }
}

/// Merges a page with the `Edit` effects that continue its collections, so that each key has one complete `Set`.
pub fn joined(pages: &[Effect]) -> Effects {
    let (sets, edits) = pages.split_at(pages.partition_point(|effect| matches!(effect, Effect::Set { .. })));
    let mut whole = Effects::new();
    for mut set in sets.iter().cloned() {
        if let Effect::Set { key, value: Value::Collection(_, first), .. } = &mut set
            && !edits.is_empty()
        {
            let pieces = edits.iter().filter_map(|edit| match edit {
                Effect::Edit { key: edited, fields, .. } if edited == key => Some(&fields[..]),
                _ => None,
            });
            *first = [&first[..]].into_iter().chain(pieces).collect::<Vec<_>>().concat().into();
        }
        whole.push(set);
    }
    whole
}

/// Returns how many of `entries` to keep so that their size just reaches `bytes`, at least one. Returns `None` if all may stay,
/// because there is only one or their total size is at most twice `bytes`.
fn fitting(entries: &[PageEntry], bytes: u64) -> Option<usize> {
    let size = |entry: &PageEntry| (entry.key.len() + entry.value.size_bytes()) as u64;
    if entries.len() < 2 || entries.iter().map(size).sum::<u64>() <= bytes.saturating_mul(2) {
        return None;
    }
    let mut before = 0;
    let fits = entries.iter().take_while(|entry| {
        let fits = before < bytes;
        before += size(entry);
        fits
    });
    Some(fits.count().max(1))
}
