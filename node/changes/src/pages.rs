//! Reads a shard in pages, for full syncs, saves and backups. A page is a batch of keys in hash order, as effects that set
//! them.

use crate::Change;
use bytes::Bytes;
use predis_replica::Cursor;
use predis_shard::{
    DeleteReason, DeviceFailed, Effect, Effects, HashPosition, POSITION_BITS, Page, PageEntry, PolicyClock,
    Shard, Unread, Value,
};
use predis_types::{
    Database, TenantId,
    planted::{self, Bug},
};
use std::collections::BTreeSet;

/// The maximum number of keys in a page.
const PAGE_KEYS: usize = 128;

/// A scan position that is greater than the position of any key, and so marks the end of a tenant's keys.
const END: u64 = 1 << POSITION_BITS;

/// The progress of a reader of pages.
///
/// The receiver of a full sync, and the replay of a log, apply changes between the pages, but [only to the keys](restrict) that
/// they have been sent. A rename may bring a value from an unread key to one that the cursor has passed. The pager
/// [notes](Pager::follow) such a destination, and reads it after the tenant's last key. No key is unread by then, so the pages
/// end however many keys are renamed.
///
/// A swap of databases moves no key in hash order, provided that the receiver numbers the databases as the reader's shard does.
/// So a tenant's first page begins with the swaps that have been made.
#[derive(Clone, Debug)]
pub struct Pager {
    /// The position of the first key that has not been read, or `None` after the last page.
    cursor: Option<Cursor>,
    /// The remainders of large collections. They are read as `Edit` effects, before any further key.
    unread: Vec<Unread>,
    /// The keys of the cursor's tenant that have to be read although the cursor has passed them.
    renamed: BTreeSet<Bytes>,
    /// Whether the receiver applies changes by the cursor, and therefore needs the swaps.
    sends_swaps: bool,
}

impl Default for Pager {
    fn default() -> Pager {
        Pager {
            cursor: Some(Cursor::default()),
            unread: Vec::new(),
            renamed: BTreeSet::new(),
            sends_swaps: true,
        }
    }
}

/// Returns true if a key's page begins before `cursor`.
fn is_passed(cursor: Cursor, shard: &Shard, tenant: TenantId, key: &[u8]) -> bool {
    Cursor { tenant, position: shard.position(tenant, key).bits() } < cursor
}

/// Returns what an effect does to the keys before `cursor`, if anything. Later pages bring the other keys.
pub fn restrict<'a>(
    effect: Effect<&'a [u8]>,
    cursor: Cursor,
    shard: &Shard,
    tenant: TenantId,
) -> Option<Effect<&'a [u8]>> {
    let mut passed = effect.keys().filter(|key| is_passed(cursor, shard, tenant, key));
    match (effect, passed.next(), passed.next()) {
        (Effect::Rename { .. }, Some(key), None) => {
            Some(Effect::Delete { key, reason: DeleteReason::Deleted })
        }
        (Effect::Swap(_), ..) => (Cursor { tenant, position: 0 } < cursor).then_some(effect),
        (Effect::Flush, ..) | (_, Some(_), _) => Some(effect),
        _ => None,
    }
}

impl Pager {
    /// Creates a pager for a backup or for saved keys, whose pages have only absolute effects.
    pub fn absolute() -> Pager {
        Pager { sends_swaps: false, ..Pager::default() }
    }

    /// Returns where the next page begins, or `None` after the last one.
    pub fn cursor(&self) -> Option<Cursor> {
        self.cursor
    }

    /// Returns the large collections that have been read in part.
    pub fn unread(&self) -> &[Unread] {
        &self.unread
    }

    /// Reads a page of about `bytes`. Returns the keys' tenant, and the effects that recreate them. The page has the keys'
    /// access profiles if `clock_of` returns the clock of their tenant's pool.
    ///
    /// # Errors
    /// Fails if [`Shard::iterate`] does. The pager cannot continue then.
    pub fn read(
        &mut self,
        shard: &Shard,
        bytes: u64,
        clock_of: impl FnOnce(TenantId) -> Option<PolicyClock>,
    ) -> Result<(TenantId, Effects), DeviceFailed> {
        let mut effects = Effects::new();
        let Some(from) = self.cursor else { return Ok((TenantId::default(), effects)) };
        if !self.unread.is_empty() {
            shard
                .read_on(from.tenant, &mut self.unread, bytes)
                .into_iter()
                .for_each(|piece| effects.push(piece));
            return Ok((from.tenant, effects));
        }
        let mut tenants = shard.tenants().filter(|tenant| Cursor { tenant: *tenant, position: END } > from);
        let tenant = tenants.next();
        if tenant != Some(from.tenant) && !self.renamed.is_empty() {
            return Ok((from.tenant, self.read_renamed(shard, from.tenant, bytes, clock_of(from.tenant))?));
        }
        let Some(tenant) = tenant else {
            self.cursor = None;
            return Ok((from.tenant, effects));
        };
        let position = if tenant == from.tenant { from.position } else { 0 };
        let page = read_keys(shard, Cursor { tenant, position }, bytes)?;
        let next = page.next;
        if self.sends_swaps && position == 0 {
            shard.database_swaps(tenant).into_iter().for_each(|pair| effects.push(Effect::Swap(pair)));
        }
        self.add(page, clock_of(tenant), &mut effects);
        self.cursor = match next {
            Some(position) => Some(Cursor { tenant, position: position.bits() }),
            None if self.unread.is_empty() && self.renamed.is_empty() => {
                tenants.next().map(|tenant| Cursor { tenant, position: 0 })
            }
            None => Some(Cursor { tenant, position: END }),
        };
        Ok((tenant, effects))
    }

    /// Returns true if the next page has further keys of `tenant`, so that it can be joined to that tenant's previous page.
    pub fn has_more_keys(&self, shard: &Shard, tenant: TenantId) -> bool {
        self.unread.is_empty()
            && !shard.is_empty(tenant)
            && self.cursor.is_some_and(|cursor| cursor.tenant == tenant && cursor.position < END)
    }

    /// Takes account of the renames and swaps in the change that `shard` has applied last. The receiver applies that change
    /// before the next page.
    pub fn follow(&mut self, shard: &Shard, change: &Change<'_>) {
        let Some(cursor) = self.cursor.filter(|cursor| cursor.tenant == change.tenant) else { return };
        // The shard knows positions only by the numbers that the databases have after the change, so all keys are given those.
        let swaps = change.effects.iter().filter_map(|effect| match effect {
            Effect::Swap(pair) => Some(*pair),
            _ => None,
        });
        let swaps: Vec<[Database; 2]> = swaps.collect();
        if !swaps.is_empty() {
            self.renamed = self.renamed.iter().map(|key| after_swaps(key, &swaps)).collect();
            self.unread.iter_mut().for_each(|unread| unread.rename(&after_swaps(unread.key(), &swaps)));
        }
        let mut later_swaps = &swaps[..];
        for effect in &change.effects {
            match effect {
                Effect::Swap(_) => later_swaps = &later_swaps[1..],
                Effect::Rename { from, to } => self.follow_rename(
                    shard,
                    cursor,
                    &after_swaps(from, later_swaps),
                    after_swaps(to, later_swaps),
                ),
                _ => {}
            }
        }
    }

    fn follow_rename(&mut self, shard: &Shard, cursor: Cursor, from: &[u8], to: Bytes) {
        self.renamed.remove(&to);
        self.unread.retain(|unread| unread.key() != to);
        let is_missing = self.renamed.remove(from) || !is_passed(cursor, shard, cursor.tenant, from);
        if !is_passed(cursor, shard, cursor.tenant, &to) {
            self.unread.retain(|unread| unread.key() != from);
        } else if is_missing && !planted::active(Bug::RenameNotFollowed) {
            self.renamed.insert(to);
        } else if let Some(unread) = self.unread.iter_mut().find(|unread| unread.key() == from) {
            unread.rename(&to);
        }
    }

    /// Reads a page of about `bytes` from the destinations of renames.
    fn read_renamed(
        &mut self,
        shard: &Shard,
        tenant: TenantId,
        bytes: u64,
        clock: Option<PolicyClock>,
    ) -> Result<Effects, DeviceFailed> {
        let mut effects = Effects::new();
        let mut size_bytes = 0;
        while size_bytes < bytes
            && self.unread.is_empty()
            && let Some(key) = self.renamed.pop_first()
        {
            let page = shard.read_key(tenant, &key, bytes)?;
            size_bytes += page.entries.iter().map(size).sum::<u64>().max(1);
            self.add(page, clock, &mut effects);
        }
        Ok(effects)
    }

    /// Adds the keys of a page to `effects`, and keeps the remainders of its large collections.
    fn add(&mut self, page: Page, clock: Option<PolicyClock>, effects: &mut Effects) {
        if let Some(clock) = clock {
            effects.add_profiles(page.profiles(clock));
        }
        self.unread = page.unread;
        page.entries.into_iter().for_each(|entry| effects.push(entry.into()));
    }
}

/// Returns the key under which a value is stored after some swaps.
fn after_swaps(key: &[u8], swaps: &[[Database; 2]]) -> Bytes {
    let swapped = |database: Database| swaps.iter().fold(database, |database, pair| database.swapped(*pair));
    Bytes::copy_from_slice(&Database::renumber(key, swapped))
}

/// Reads about `bytes` of one tenant's keys.
fn read_keys(shard: &Shard, Cursor { tenant, position }: Cursor, bytes: u64) -> Result<Page, DeviceFailed> {
    let stats = shard.stats(tenant);
    let mean_bytes = (stats.cost / stats.keys.max(1)).max(1);
    let keys = usize::try_from(bytes / mean_bytes).unwrap_or(PAGE_KEYS).clamp(1, PAGE_KEYS);
    let position = HashPosition::from_bits(position).unwrap_or(HashPosition::START);
    let page = shard.iterate(tenant, position, keys, bytes)?;
    // The mean size is a poor estimate if a few values are much larger, so an oversized page is read again with fewer keys.
    match fitting(&page.entries, bytes).filter(|keys| *keys < page.entries.len()) {
        Some(keys) => shard.iterate(tenant, position, keys, bytes),
        None => Ok(page),
    }
}

fn size(entry: &PageEntry) -> u64 {
    (entry.key.len() + entry.value.size_bytes()) as u64
}

/// Turns the pages of a [`Pager`] into the pages of a backup.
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
    /// Adds a batch of keys from a [`Pager`]; `unread` lists its partly read collections. Returns the effects to write to the backup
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
