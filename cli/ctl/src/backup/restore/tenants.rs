//! Matches the tenants of a backup with those of the cluster by name, and creates the missing ones.

use crate::session::Session;
use predis_backup::{Index, Key};
use predis_cli_common::failure::Failure;
use predis_proto::admin::{
    CreateTenantRequest, Placement, RemoveTenantRequest, SearchIndex, StatusReply, WriteIndexRequest,
    WriteLibraryRequest, backup_client::BackupClient, tenants_client::TenantsClient,
};
use predis_router::colocated_partition;
use predis_types::{PartitionCount, TenantId, key_slot};
use std::{cell::RefCell, collections::BTreeMap};

/// The keys of one tenant in one partition of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) partition: u32,
    pub(super) tenant: u32,
}

/// A tenant of the cluster that receives keys.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) id: u32,
    /// The partition of all its keys, if it is colocated.
    pub(super) colocated_in: Option<u32>,
    pub(super) is_quorum: bool,
}

/// Where the keys of a backup go.
pub(super) struct Layout {
    partitions: PartitionCount,
    /// By the tenant's id in the backup.
    targets: BTreeMap<u32, Target>,
}

impl Layout {
    /// Returns the layout for those tenants of the backup that the cluster has.
    pub(super) fn existing(index: &Index, status: &StatusReply, partitions: PartitionCount) -> Layout {
        let mut layout = Layout { partitions, targets: BTreeMap::new() };
        for tenant in &index.tenants {
            if let Some(existing) = status.tenants.iter().find(|existing| existing.name == tenant.name) {
                layout.insert(tenant, existing.id, existing.placement(), &existing.ack);
            }
        }
        layout
    }

    fn insert(&mut self, tenant: &predis_backup::Tenant, id: u32, placement: Placement, ack: &str) {
        let colocated_in = (placement == Placement::Colocated)
            .then(|| colocated_partition(TenantId(id), self.partitions).0.into());
        self.targets.insert(
            tenant.id,
            Target { name: tenant.name.clone(), id, colocated_in, is_quorum: ack == "quorum" },
        );
    }

    pub(super) fn tenants(&self) -> impl Iterator<Item = &Target> {
        self.targets.values()
    }

    /// Returns the target of the tenant that has this id in the backup.
    pub(super) fn target_of(&self, tenant: u32) -> Option<&Target> {
        self.targets.get(&tenant)
    }

    /// Returns where a key goes, or `None` if its tenant has not been created yet.
    pub(super) fn place_of(&self, key: &Key) -> Option<Place> {
        let target = self.target_of(key.tenant)?;
        let partition =
            target.colocated_in.unwrap_or_else(|| self.partitions.partition_of(key_slot(&key.key)).0.into());
        Some(Place { partition, tenant: target.id })
    }
}

/// Creates the missing tenants with their backed-up settings, and adds their names to `created`. In a different cluster the memory
/// budget is omitted, because on smaller nodes it would evict other tenants' keys. Existing tenants keep their settings, which the
/// operator may have changed on purpose.
pub(super) async fn create_missing(
    session: &Session,
    index: &Index,
    status: &StatusReply,
    layout: &mut Layout,
    created: &RefCell<Vec<String>>,
) -> Result<(), Failure> {
    let is_same_cluster = index.cluster.to_string() == status.cluster;
    for tenant in &index.tenants {
        if layout.target_of(tenant.id).is_some() {
            continue;
        }
        let request = CreateTenantRequest {
            name: tenant.name.clone(),
            placement: tenant.placement.clone(),
            policy: tenant.policy.clone(),
            ack: tenant.ack.clone(),
            objective: tenant.objective.clone().unwrap_or_default(),
            cross_slot: tenant.cross_slot.clone().unwrap_or_default(),
            memory_bytes: tenant.memory_bytes.filter(|_| is_same_cluster),
            max_ops_per_second: tenant.max_ops_per_second,
            max_connections: tenant.max_connections,
        };
        let reply = TenantsClient::new(session.channel.clone()).create(request).await;
        let id = reply.map_err(|status| session.failure(&status))?.into_inner().id;
        created.borrow_mut().push(tenant.name.clone());
        layout.insert(tenant, id, Placement::from_wire(&tenant.placement), &tenant.ack);
    }
    Ok(())
}

/// Removes the tenants in `created`, which have no keys yet. Those that cannot be removed stay in the list.
pub(super) async fn remove_created(session: &Session, created: &RefCell<Vec<String>>) {
    let names = created.borrow().clone();
    for name in names {
        let request = RemoveTenantRequest { name: name.clone() };
        if TenantsClient::new(session.channel.clone()).remove(request).await.is_ok() {
            created.borrow_mut().retain(|other| *other != name);
        }
    }
}

/// Loads the function libraries and search indexes of all tenants. With `replace`, they replace those of the same name.
pub(super) async fn load_definitions(
    session: &Session,
    index: &Index,
    layout: &Layout,
    token: u64,
    replace: bool,
) -> Result<(), Failure> {
    for (tenant, target) in
        index.tenants.iter().filter_map(|tenant| Some((tenant, layout.target_of(tenant.id)?)))
    {
        for text in tenant.libraries.iter().cloned() {
            let request = WriteLibraryRequest { token, tenant: target.id, text, replace };
            let written = BackupClient::new(session.channel.clone()).write_library(request).await;
            written.map_err(|status| {
                session
                    .failure(&status)
                    .map_message(|message| format!("functions of tenant {}: {message}", target.name))
            })?;
        }
        for (name, definition) in &tenant.search_indexes {
            let index = Some(SearchIndex { name: name.clone(), definition: definition.clone() });
            let request = WriteIndexRequest { token, tenant: target.id, index, replace };
            let written = BackupClient::new(session.channel.clone()).write_index(request).await;
            let describe = |message| format!("search index {name:?} of tenant {}: {message}", target.name);
            written.map_err(|status| session.failure(&status).map_message(describe))?;
        }
    }
    Ok(())
}
