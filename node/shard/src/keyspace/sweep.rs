//! Strings change their tier without changing: nobody is told, and it is no use of them.

use bytes::Bytes;
use predis_types::TenantId;

use super::Keyspace;
use crate::arena::Place;
use crate::context::Context;
use crate::data::Content;
use crate::effect::Effects;
use crate::record::Parts;
use crate::shard::Shard;
use crate::tier::Resident;

/// A string that a sweep has met, and that lies on the device or belongs there.
#[derive(Clone, Debug)]
pub struct Met {
    /// Its key.
    pub key: Bytes,
    /// Its length.
    pub value_bytes: usize,
    /// By [`predis_policy::Pool::warmth`].
    pub warmth: u64,
    /// Whether it lies on the device.
    pub is_resident: bool,
    /// Whether it is in the device's own table, which a large string never is.
    pub is_listed: bool,
}

impl Shard {
    /// Meets about `limit` of the tenant's keys from where the last sweep stopped, and moves strings within the device
    /// where it `compacts`.
    pub fn sweep(&mut self, cx: &Context<'_>, limit: usize, compacts: bool) -> Vec<Met> {
        self.aside(cx, |keyspace| keyspace.sweep(cx, limit, compacts))
    }

    /// Puts a key's string on the device; `false` if it finds no room.
    pub fn promote(&mut self, cx: &Context<'_>, key: &[u8]) -> bool {
        self.aside(cx, |keyspace| keyspace.promote(cx, key))
    }

    /// Takes these keys' strings to the host, and blocks the thread for one batch.
    pub fn demote(&mut self, cx: &Context<'_>, keys: &[Bytes]) {
        self.aside(cx, |keyspace| keyspace.demote(cx, keys));
    }

    /// Returns the location of a key's string if the string is on the device.
    pub fn resident(&self, tenant: TenantId, key: &[u8]) -> Option<Resident> {
        self.entry(tenant, key)?.resident()
    }

    /// Like [`Shard::demote`], for a string that the caller has fetched. The key must still hold that string.
    pub fn demote_fetched(&mut self, cx: &Context<'_>, key: &[u8], value: &Bytes) {
        self.aside(cx, |keyspace| {
            if let Some(at) = keyspace.find(keyspace.hash(key), key) {
                keyspace.lay(cx, (key, at), Content::string(value, Some(value)));
                keyspace.data.tiered.iter_mut().for_each(|tiered| tiered.unsettle());
            }
        });
    }

    /// Leaves the partition's time as it is: a replica's is its primary's.
    fn aside<R>(&mut self, cx: &Context<'_>, work: impl FnOnce(&mut Keyspace) -> R) -> R {
        self.with_store_at(cx, self.time_ms(), (&mut Effects::new(), true), |store| work(store.keyspace))
    }
}

impl Keyspace {
    fn sweep(&mut self, cx: &Context<'_>, limit: usize, compacts: bool) -> Vec<Met> {
        let Some((tier, hand)) = self.tiered().map(|tiered| (tiered.tier.clone(), tiered.hand)) else {
            return Vec::new();
        };
        let (page, mut met) = (self.page(hand, limit), Vec::new());
        for at in page.handles.into_iter().map(Place::from_bits) {
            let entry = self.entry(at);
            let Some(value_bytes) =
                entry.string_len().ok().filter(|bytes| tier.takes(entry.key().len(), *bytes))
            else {
                continue;
            };
            let (key, resident) = (Bytes::copy_from_slice(entry.key()), entry.resident());
            let warmth = cx.pool.warmth(entry.rank(), self.data.cost_of(at));
            if let Some(resident) = resident.filter(|_| compacts)
                && let Some(address) = tier.relocate(resident)
            {
                let Parts { rank, is_apart, form, expire_at_ms, miss_cost, .. } =
                    self.data.arena.record(at).parts();
                let payload = &Resident { address, ..resident }.payload();
                self.data.arena.write_over(
                    at,
                    &Parts { rank, key: &key, payload, is_apart, form, expire_at_ms, miss_cost },
                );
            }
            let is_listed = resident.is_some_and(|resident| tier.is_listed(resident));
            let key = if self.is_renumbered() { self.key(at).into_owned().into() } else { key };
            met.push(Met { key, value_bytes, warmth, is_resident: resident.is_some(), is_listed });
        }
        if let Some(tiered) = &mut self.data.tiered {
            if met.iter().any(|one| !one.is_resident) {
                tiered.unsettle();
            }
            tiered.hand = page.next.unwrap_or_default();
            tiered.rounds = tiered.rounds.saturating_sub(page.next.is_none().into());
        }
        met
    }

    fn promote(&mut self, cx: &Context<'_>, key: &[u8]) -> bool {
        let found = self.seek(self.hash(key), key);
        let Some((at, entry)) =
            found.filter(|(_, entry)| entry.form().is_string() && entry.resident().is_none())
        else {
            return true;
        };
        let (value, expire_at_ms) = (entry.to_bytes(), entry.expire_at_ms());
        let content = self.data.put_on_device(key, &value, Some(&value), expire_at_ms);
        content.map(|content| self.lay(cx, (key, at), content)).is_some()
    }

    fn demote(&mut self, cx: &Context<'_>, keys: &[Bytes]) {
        if self.fetch_from_device(keys.iter().map(|key| &key[..])).is_err() {
            return;
        }
        for key in keys {
            if let Some((at, entry)) =
                self.seek(self.hash(key), key).filter(|(_, entry)| entry.resident().is_some())
            {
                let value = entry.to_bytes();
                self.lay(cx, (key, at), Content::string(&value, None));
            }
        }
        self.data.tiered.iter_mut().for_each(|tiered| tiered.unsettle());
    }

    /// Has an entry's string lie elsewhere.
    fn lay(&mut self, cx: &Context<'_>, (key, at): (&[u8], Place), content: Content<'_>) {
        let entry = self.entry(at);
        self.rewrite(
            cx,
            (self.hash(key), at, self.data.cost_of(at)),
            key,
            content,
            entry.expire_at_ms(),
            entry.form(),
        );
    }
}
