//! How full replicas are of copies, as they say it.
//!
//! Does not know what follows from that.

use predis_types::{Replica, TenantId, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
};

/// How full replicas said that their parts for copies are, by tenant, in thousandths.
#[derive(Default)]
pub(super) struct Full(Mutex<BTreeMap<Replica, BTreeMap<TenantId, u32>>>);

impl Full {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<Replica, BTreeMap<TenantId, u32>>> {
        lock(&self.0)
    }

    /// Forgets all but these replicas.
    pub(super) fn keep(&self, replicas: &BTreeSet<Replica>) {
        self.lock().retain(|life, _| replicas.contains(life));
    }
}
