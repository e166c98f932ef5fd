//! The keyspaces of one partition, by tenant. Knows nothing of what is in them.

use predis_types::TenantId;
use smallvec::SmallVec;

use crate::keyspace::Keyspace;

/// Each tenant's keys, by tenant. Most clusters have one tenant, which is then at hand; each is allocated by itself, since a
/// list that grew with every tenant would leave the allocator with memory of every size.
#[derive(Default)]
pub(crate) struct Keyspaces(SmallVec<(TenantId, Box<Keyspace>), 1>);

/// Where a tenant's is, or belongs.
#[inline(never)]
fn position(all: &[(TenantId, Box<Keyspace>)], tenant: TenantId) -> Result<usize, usize> {
    all.binary_search_by_key(&tenant, |(tenant, _)| *tenant)
}

/// Where a tenant's is; the first is found without a search.
#[inline(always)]
fn place(all: &[(TenantId, Box<Keyspace>)], tenant: TenantId) -> Option<usize> {
    if all.first()?.0 == tenant { Some(0) } else { position(all, tenant).ok() }
}

impl Keyspaces {
    #[inline]
    pub(crate) fn get(&self, tenant: TenantId) -> Option<&Keyspace> {
        let all = &self.0[..];
        Some(&all[place(all, tenant)?].1)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, tenant: TenantId) -> Option<&mut Keyspace> {
        let all = &mut self.0[..];
        Some(&mut all[place(all, tenant)?].1)
    }

    /// Adds that of a tenant who has none.
    #[cold]
    pub(crate) fn insert(&mut self, tenant: TenantId, keyspace: Box<Keyspace>) -> &mut Keyspace {
        let (Ok(at) | Err(at)) = position(&self.0, tenant);
        self.0.insert(at, (tenant, keyspace));
        &mut self.0[at].1
    }

    pub(crate) fn remove(&mut self, tenant: TenantId) {
        if let Ok(at) = position(&self.0, tenant) {
            self.0.remove(at);
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Keyspace> {
        self.0.iter().map(|(_, keyspace)| &**keyspace)
    }

    /// All that were used and not removed, ascending.
    pub(crate) fn tenants(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.0.iter().map(|(tenant, _)| *tenant)
    }
}
