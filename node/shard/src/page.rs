//! Entries as an iteration over a partition hands them out.

use bytes::Bytes;

use predis_policy::{AccessProfile, MissCost, PolicyClock, Rank};
use predis_types::TenantId;

use crate::arena::Place;
use crate::collection::{Fields, Left};
use crate::effect::Effect;
use crate::entry::Entry;
use crate::hashing::HashPosition;
use crate::index::IndexPage;
use crate::keyspace::Keyspace;
use crate::shard::Shard;
use crate::tier::{DeviceFailed, Resident};
use crate::types::Kind;
use crate::value::Value;

/// A key as an iteration hands it out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageEntry {
    /// The key.
    pub key: Bytes,
    /// Its value; a long string shares its bytes with the shard.
    pub value: Value,
    /// When it expires, in milliseconds since the Unix epoch; `None`: never. May have passed.
    pub expire_at_ms: Option<u64>,
}

impl From<PageEntry> for Effect {
    fn from(PageEntry { key, value, expire_at_ms }: PageEntry) -> Effect {
        Effect::Set { key, value, expire_at_ms }
    }
}

/// Entries in hash order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// In hash order.
    pub entries: Vec<PageEntry>,
    /// Where to go on; `None`: the partition is done.
    pub next: Option<HashPosition>,
    /// What these entries lack.
    pub unread: Vec<Unread>,
    /// The rank and the miss cost of each entry.
    ranks: Vec<(Rank, MissCost)>,
}

impl Page {
    /// Returns the profile of each entry. `clock` must belong to the pool that the entries are in.
    pub fn profiles(&self, clock: PolicyClock) -> impl Iterator<Item = AccessProfile> + '_ {
        self.ranks
            .iter()
            .map(move |&(rank, miss_cost)| AccessProfile { history: clock.history(rank), miss_cost })
    }
}

/// The rest of a large collection; see [`Shard::read_on`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unread {
    key: Bytes,
    kind: Kind,
    left: Left,
    exceeds_one_value: bool,
}

impl Unread {
    /// Returns the collection's key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Continues under the key to which the collection has been renamed.
    pub fn rename(&mut self, key: &[u8]) {
        self.key = Bytes::copy_from_slice(key);
    }

    /// Returns true if the collection was too large to be restored as one value when its first piece was read.
    pub fn exceeds_one_value(&self) -> bool {
        self.exceeds_one_value
    }
}

impl Shard {
    /// At least `limit` of the tenant's entries (fewer at the end) in hash order from a position on; more only when
    /// several share a position. Every key that is there throughout a walk is returned exactly once, whatever else
    /// comes and goes. Expired keys that nobody has met yet are included. Of a collection there are about `piece_bytes`,
    /// and the page ends early once its strings on a device add up to that much.
    ///
    /// # Errors
    /// Strings on a device are read in one batch, which blocks the thread and may fail.
    pub fn iterate(
        &self,
        tenant: TenantId,
        from: HashPosition,
        limit: usize,
        piece_bytes: u64,
    ) -> Result<Page, DeviceFailed> {
        let Some(keyspace) = self.tenants.get(tenant) else { return Ok(Page::default()) };
        let mut page = keyspace.page(from, limit);
        if keyspace.tiered().is_some() {
            let mut device_bytes = 0;
            let last = page.handles.iter().position(|place| {
                let resident = keyspace.entry(Place::from_bits(*place)).unfetched();
                device_bytes += resident.map_or(0, |resident| resident.value_bytes as u64);
                device_bytes > piece_bytes
            });
            if let Some(last) = last {
                page = keyspace.page(from, last + 1);
            }
        }
        self.read_entries(keyspace, &page, piece_bytes)
    }

    /// Like [`Shard::iterate`], for one key. The page is empty if the key does not exist.
    ///
    /// # Errors
    /// See [`Shard::iterate`].
    pub fn read_key(&self, tenant: TenantId, key: &[u8], piece_bytes: u64) -> Result<Page, DeviceFailed> {
        let Some(keyspace) = self.tenants.get(tenant) else { return Ok(Page::default()) };
        let handles = keyspace.find(keyspace.hash(key), key).map(Place::bits).into_iter().collect();
        self.read_entries(keyspace, &IndexPage { handles, next: None }, piece_bytes)
    }

    /// Returns true if a key holds a collection that is too large to be set in one change.
    pub fn exceeds_one_change(&self, tenant: TenantId, key: &[u8]) -> bool {
        self.entry(tenant, key).is_some_and(|entry| self.tuning.limits().ensure_copyable(entry).is_err())
    }

    fn read_entries(
        &self,
        keyspace: &Keyspace,
        page: &IndexPage,
        piece_bytes: u64,
    ) -> Result<Page, DeviceFailed> {
        let entries = || page.handles.iter().map(|place| keyspace.entry(Place::from_bits(*place)));
        let away: Vec<Resident> = entries().filter_map(|entry| entry.unfetched()).collect();
        let mut read =
            keyspace.tiered().map(|tiered| tiered.tier.read(&away)).transpose()?.into_iter().flatten();
        let key_of =
            |entry: Entry<'_>| Bytes::copy_from_slice(&keyspace.data().database_map.logical_key(entry.key()));
        let mut unread = Vec::new();
        let mut value = |entry: Entry<'_>| match entry.form().kind().zip(entry.table()) {
            Some((kind, table)) if table.cost() > piece_bytes => {
                let fields = Fields::Table(table);
                let (piece, left) = fields.piece(fields.all_left(kind.order()), piece_bytes, self.hasher);
                unread.extend(left.map(|left| Unread {
                    key: key_of(entry),
                    kind,
                    left,
                    exceeds_one_value: !self.tuning.limits().legacy(kind).holds(fields),
                }));
                Value::Collection(kind, piece.into())
            }
            _ => entry.to_value(),
        };
        let ranks = entries().map(|entry| (entry.rank(), entry.miss_cost())).collect();
        let entries = entries().map(|entry| PageEntry {
            key: key_of(entry),
            value: entry.unfetched().and_then(|_| read.next()).map_or_else(|| value(entry), Value::String),
            expire_at_ms: entry.expire_at_ms(),
        });
        Ok(Page { entries: entries.collect(), next: page.next, unread, ranks })
    }

    /// Takes the next piece of the last of these collections, unless that is gone. The pieces and the effects since the first of
    /// them make the collection.
    pub fn read_on(&self, tenant: TenantId, unread: &mut Vec<Unread>, piece_bytes: u64) -> Option<Effect> {
        let Unread { key, kind, left, exceeds_one_value } = unread.pop()?;
        let entry = self.entry(tenant, &key)?;
        // A conversion leaves every field at its position.
        let is_converted = kind == Kind::HASH && entry.form().kind() == Some(Kind::EXPIRING_HASH);
        let kind = if is_converted { Kind::EXPIRING_HASH } else { kind };
        let (piece, left) = entry.fields(kind).ok()?.piece(left, piece_bytes, self.hasher);
        unread.extend(left.map(|left| Unread { key: key.clone(), kind, left, exceeds_one_value }));
        Some(Effect::Edit { key, kind, fields: piece.into() })
    }
}
