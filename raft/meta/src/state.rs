//! The cluster metadata and its accessors.
//!
//! Only [`ClusterState::apply`] changes the metadata. This module does not depend on the Raft log that replicates it.

use crate::{
    Action, AuditEntry, ClusterInfo, Expect, HOLDERS_VERSION, Libraries, Member, Model, ModelStatus,
    OLDEST_WRITTEN, PartitionState, RoleLease, Tenant, User, partition::History,
};
use crate::{EXTENDED_SEARCH_VERSION, SEARCH_VERSION};
use predis_types::{Incarnation, IndexDefinitions, NodeId, PartitionId, Replica, TenantId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The cluster metadata: Raft's state machine. Nodes that have applied the same commands have equal states.
///
/// [`ClusterState::check`] lists its invariants.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterState {
    pub(crate) cluster: Option<ClusterInfo>,
    pub(crate) nodes: BTreeMap<NodeId, Member>,
    pub(crate) next_node_id: NodeId,
    pub(crate) partitions: Vec<PartitionState>,
    pub(crate) tenants: BTreeMap<TenantId, Tenant>,
    pub(crate) next_tenant_id: TenantId,
    pub(crate) users: BTreeMap<String, User>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) acl_history: Vec<u64>,
    pub(crate) config: BTreeMap<String, String>,
    pub(crate) roles: BTreeMap<String, RoleLease>,
    pub(crate) next_fencing_token: u64,
    pub(crate) models: BTreeMap<String, Model>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) libraries: BTreeMap<TenantId, Libraries>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) indexes: BTreeMap<TenantId, Arc<IndexDefinitions>>,
    pub(crate) audit: VecDeque<AuditEntry>,
    pub(crate) applied_index: u64,
    /// The node on which this copy of the metadata is kept. The field is not replicated, so the encoding and the digest omit it.
    #[serde(skip)]
    pub(crate) local_node: Option<NodeId>,
}

impl Default for ClusterState {
    /// Returns the empty state that precedes bootstrap.
    fn default() -> Self {
        ClusterState {
            cluster: None,
            nodes: BTreeMap::new(),
            next_node_id: NodeId(1),
            partitions: Vec::new(),
            tenants: BTreeMap::new(),
            next_tenant_id: TenantId(0),
            users: BTreeMap::new(),
            acl_history: Vec::new(),
            config: BTreeMap::new(),
            roles: BTreeMap::new(),
            next_fencing_token: 1,
            models: BTreeMap::new(),
            libraries: BTreeMap::new(),
            indexes: BTreeMap::new(),
            audit: VecDeque::new(),
            applied_index: 0,
            local_node: None,
        }
    }
}

impl ClusterState {
    /// Returns the empty state that precedes bootstrap.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the cluster's immutable parameters, or `None` before bootstrap.
    pub fn cluster(&self) -> Option<&ClusterInfo> {
        self.cluster.as_ref()
    }

    /// Returns all members by id.
    pub fn nodes(&self) -> &BTreeMap<NodeId, Member> {
        &self.nodes
    }

    /// Returns true if the members are in more than one region.
    pub fn spans_regions(&self) -> bool {
        let mut regions = self.nodes.values().map(|member| &member.region);
        let first = regions.next();
        regions.any(|region| Some(region) != first)
    }

    /// Returns the member with this id.
    pub fn node(&self, id: NodeId) -> Option<&Member> {
        self.nodes.get(&id)
    }

    /// Returns the member with this name. If there are several, prefers the one that is up, then the one that joined last.
    pub fn node_named(&self, name: &str) -> Option<&Member> {
        let mut named = self.nodes.values().rev().filter(|member| member.name == name);
        let last = named.next()?;
        if last.is_up() { Some(last) } else { named.find(|member| member.is_up()).or(Some(last)) }
    }

    /// Returns the id that the next member will get.
    pub fn next_node_id(&self) -> NodeId {
        self.next_node_id
    }

    /// Returns all partitions, indexed by id. There are none before bootstrap.
    pub fn partitions(&self) -> &[PartitionState] {
        &self.partitions
    }

    /// Returns the partition with this id.
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionState> {
        self.partitions.get(usize::from(id.0))
    }

    /// Returns the partitions of which `node` is an assigned replica, in ascending order.
    pub fn assigned_partitions(&self, node: NodeId) -> impl Iterator<Item = PartitionId> + '_ {
        self.partitions_with_ids().filter(move |(_, partition)| partition.is_assigned(node)).map(|(id, _)| id)
    }

    /// Returns the partitions whose primary is `replica`, in ascending order.
    pub fn primaries_of(&self, replica: Replica) -> impl Iterator<Item = PartitionId> + '_ {
        self.partitions_with_ids()
            .filter(move |(_, partition)| partition.primary == Some(replica))
            .map(|(id, _)| id)
    }

    /// Returns true if the node is up, and `replica` has its current boot counter. Only then may it be a primary or in sync.
    pub fn is_live(&self, replica: Replica) -> bool {
        self.node(replica.node).is_some_and(|m| m.is_up() && m.incarnation == replica.incarnation)
    }

    /// Returns all tenants by id.
    pub fn tenants(&self) -> &BTreeMap<TenantId, Tenant> {
        &self.tenants
    }

    /// Returns the tenant with this name.
    pub fn tenant_named(&self, name: &str) -> Option<&Tenant> {
        self.tenants.values().find(|tenant| tenant.name == name)
    }

    /// Returns all users by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// Returns fingerprints of the user definitions that nodes have loaded from files or saved to them, oldest first. By these, a
    /// starting node tells an edited file from a stale one.
    pub fn acl_history(&self) -> &[u64] {
        &self.acl_history
    }

    /// Returns a tenant's users, sorted by name.
    pub fn users_of(&self, tenant: TenantId) -> impl Iterator<Item = &User> + '_ {
        self.users.values().filter(move |user| user.tenant == tenant)
    }

    /// Returns the id that the next tenant will get.
    pub fn next_tenant_id(&self) -> TenantId {
        self.next_tenant_id
    }

    /// Returns all cluster settings.
    pub fn config(&self) -> &BTreeMap<String, String> {
        &self.config
    }

    /// Returns the action that sets or removes a cluster setting, and is rejected if the setting has changed since this state.
    pub fn plan_config_change(&self, key: &str, value: Option<String>) -> Action {
        let expect = self.config.get(key).cloned().map_or(Expect::Absent, Expect::Value);
        Action::SetConfig { key: key.to_owned(), value, expect }
    }

    /// Returns the leases on jobs that only one node may run at a time, including expired leases that were never released.
    pub fn roles(&self) -> &BTreeMap<String, RoleLease> {
        &self.roles
    }

    /// Returns the fencing token for the next new lease taken with [`crate::Action::AcquireRole`].
    pub fn next_fencing_token(&self) -> u64 {
        self.next_fencing_token
    }

    /// Returns the search indexes of the tenants that have any.
    pub fn indexes(&self) -> &BTreeMap<TenantId, Arc<IndexDefinitions>> {
        &self.indexes
    }

    /// Iterates over the names and definitions of a tenant's search indexes and their aliases.
    pub fn indexes_of(&self, tenant: TenantId) -> impl Iterator<Item = (&str, &[String])> {
        self.indexes.get(&tenant).into_iter().flat_map(|own| own.iter())
    }

    /// Returns the definition of a search index.
    pub fn index(&self, tenant: TenantId, name: &str) -> Option<&[String]> {
        Some(self.indexes.get(&tenant)?.get(name)?)
    }

    /// Checks that all members know search, and with `is_extended` also the features of [`EXTENDED_SEARCH_VERSION`].
    ///
    /// # Errors
    /// The message for the client.
    pub fn ensure_search(&self, is_extended: bool) -> Result<(), &'static str> {
        match self.metadata_version() {
            ..SEARCH_VERSION => Err("indexes cannot be used until all nodes are upgraded"),
            ..EXTENDED_SEARCH_VERSION if is_extended => Err(
                "FT.AGGREGATE, aliases, GEO fields, and the further vector types and languages cannot be used until all nodes are upgraded",
            ),
            _ => Ok(()),
        }
    }

    /// Returns the action that gives a search index a definition or drops it, unless that would change nothing.
    pub fn plan_index_change(
        &self,
        tenant: TenantId,
        name: &str,
        definition: Option<Vec<String>>,
    ) -> Option<Action> {
        let expect = self.index(tenant, name).map(<[String]>::to_vec);
        (definition != expect).then(|| Action::SetIndex { tenant, name: name.to_owned(), definition, expect })
    }

    /// Returns the next action that drops a tenant's search indexes, if it has any. Older members can drop only one at a time.
    pub fn plan_dropping_indexes(&self, tenant: TenantId) -> Option<Action> {
        let (first, _) = self.indexes_of(tenant).next()?;
        if self.metadata_version() < EXTENDED_SEARCH_VERSION {
            self.plan_index_change(tenant, first, None)
        } else {
            Some(Action::DropIndexes { tenant })
        }
    }

    /// Returns a tenant's function libraries, or `None` if it has never had any.
    pub fn libraries(&self, tenant: TenantId) -> Option<&Libraries> {
        self.libraries.get(&tenant)
    }

    /// Returns all eviction models by id.
    pub fn models(&self) -> &BTreeMap<String, Model> {
        &self.models
    }

    /// Returns the tenant's first model with this status. At most one is in production, and at most one in an experiment.
    pub fn model_of(&self, tenant: TenantId, status: ModelStatus) -> Option<(&str, &Model)> {
        let mut models = self.models.iter().map(|(id, model)| (id.as_str(), model));
        models.find(|(_, model)| model.tenant == tenant && model.status == status)
    }

    /// Returns the audit log, oldest entry first.
    pub fn audit(&self) -> &VecDeque<AuditEntry> {
        &self.audit
    }

    /// Returns the version in which commands and snapshots must be written so that every member can read them.
    ///
    /// This is the minimum over all members that have ever started. It cannot decrease while one of them remains, because nodes
    /// with an older version are rejected. Without such members, it is [`OLDEST_WRITTEN`].
    pub fn metadata_version(&self) -> u32 {
        let booted = self.nodes.values().filter(|member| member.incarnation > Incarnation(0));
        booted.map(|member| member.metadata_version).min().unwrap_or(OLDEST_WRITTEN)
    }

    pub(crate) fn history(&self) -> History {
        match &self.cluster {
            Some(cluster) if self.metadata_version() >= HOLDERS_VERSION => {
                History::Recorded { replication_factor: cluster.copies.into() }
            }
            _ => History::NotRecorded,
        }
    }

    /// Returns the index of the last applied Raft log entry.
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// Records on which node this copy of the metadata is kept. The value is neither replicated nor encoded.
    pub fn set_local_node(&mut self, node: Option<NodeId>) {
        self.local_node = node;
    }

    pub(crate) fn partitions_with_ids(&self) -> impl Iterator<Item = (PartitionId, &PartitionState)> {
        (0..=u16::MAX).map(PartitionId).zip(&self.partitions)
    }
}
