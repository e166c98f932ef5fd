//! Blocking commands that wait for keys of a partition, in the order in which they came. Does not know when they are served.

use super::caller::Caller;
use bytes::Bytes;
use predis_resp::{CommandSpec, Reply};
use predis_types::TenantId;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::oneshot;

/// One command. Dropping it has its client ask again.
pub(crate) struct Waiter {
    pub(crate) caller: Caller,
    pub(crate) spec: &'static CommandSpec,
    /// With its keys as they are stored.
    pub(crate) args: Vec<Bytes>,
    pub(crate) answer: oneshot::Sender<Reply>,
}

impl Waiter {
    fn keys(&self, id: u64) -> impl Iterator<Item = (TenantId, Bytes, u64)> {
        // Of two fixed keys, the second is where the element goes.
        let count = if self.spec.keys.last == 2 { 1 } else { usize::MAX };
        self.spec
            .keys_of(&self.args)
            .take(count)
            .map(move |at| (self.caller.tenant, self.args[at].clone(), id))
    }
}

/// Those of one partition.
#[derive(Default)]
pub(crate) struct Waiters {
    by_id: BTreeMap<u64, Waiter>,
    by_key: BTreeSet<(TenantId, Bytes, u64)>,
    last_id: u64,
}

impl Waiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Its id, which never returns.
    pub(crate) fn add(&mut self, waiter: Waiter) -> u64 {
        self.last_id += 1;
        self.by_key.extend(waiter.keys(self.last_id));
        self.by_id.insert(self.last_id, waiter);
        self.last_id
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<Waiter> {
        let waiter = self.by_id.remove(&id)?;
        for key in waiter.keys(id) {
            self.by_key.remove(&key);
        }
        Some(waiter)
    }

    pub(crate) fn clear(&mut self) {
        *self = Waiters { last_id: self.last_id, ..Waiters::default() };
    }

    /// The first that waits for a key and came after the one with this id.
    pub(crate) fn next(&self, tenant: TenantId, key: &Bytes, after: u64) -> Option<(u64, &Waiter)> {
        let (.., id) =
            self.by_key.range((tenant, key.clone(), after + 1)..(tenant, key.clone(), u64::MAX)).next()?;
        Some((*id, self.by_id.get(id)?))
    }

    /// For how many keys a tenant's clients wait with some commands.
    pub(crate) fn key_count(&self, tenant: TenantId, counts: fn(&CommandSpec) -> bool) -> usize {
        let counted = self.by_key.iter().filter(|(of, _, id)| *of == tenant && counts(self.by_id[id].spec));
        counted.map(|(_, key, _)| key).collect::<BTreeSet<_>>().len()
    }

    /// The keys that a tenant's clients wait for.
    pub(crate) fn keys(&self, tenant: TenantId) -> Vec<Bytes> {
        self.by_key.iter().filter(|(of, ..)| *of == tenant).map(|(_, key, _)| key.clone()).collect()
    }
}
