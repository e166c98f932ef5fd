//! The commands that change the cluster metadata. Nodes propose them, and Raft replicates them.
//!
//! The proposer computes all ids, times and placements, and puts them in the command. The state machine only checks that the
//! command is still valid, so different releases reach the same state.

use crate::{
    Addresses, ClusterInfo, Mode, NewMember, NewTenant, NewToken, NewUser, TenantSettings, UserRole,
};
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica, TenantId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A proposed change to the cluster metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MetaCommand {
    /// The proposer's clock at the time of the proposal, in Unix milliseconds. The state machine uses it as the current time.
    pub at_ms: u64,
    /// The user or node that requested the change: 1 to 80 visible ASCII characters.
    pub actor: String,
    /// The change to make.
    pub action: Action,
}

const NODE_ACTOR_PREFIX: &str = "node:";

/// Returns the [`MetaCommand::actor`] for commands that a node proposes by itself, rather than for a user.
pub fn node_actor(node: NodeId) -> String {
    format!("{NODE_ACTOR_PREFIX}{node}")
}

impl MetaCommand {
    /// Returns true if a node has proposed the command on its own behalf.
    pub fn is_from_node(&self) -> bool {
        self.actor.starts_with(NODE_ACTOR_PREFIX)
    }
}

/// The change that a [`MetaCommand`] makes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[allow(
    clippy::large_enum_variant,
    reason = "commands are handled one at a time, and the largest occurs only at bootstrap"
)]
pub enum Action {
    /// Bootstraps the cluster. Only valid as the first command. The bootstrap node is up immediately.
    CreateCluster {
        /// The cluster's immutable parameters.
        info: ClusterInfo,
        /// The bootstrap node, with id 1.
        founder: NewMember,
        /// The bootstrap node's boot counter, at least 1.
        incarnation: Incarnation,
        /// The default tenant, id 0.
        tenant: NewTenant,
        /// The assigned replicas, indexed by partition. `[founder.id]` makes the bootstrap node the primary in epoch 1, and
        /// `[]` leaves the partition unassigned in epoch 0.
        placement: Vec<Vec<NodeId>>,
        /// The initial cluster settings.
        config: BTreeMap<String, String>,
        /// The initial users, at most [`crate::limits::MAX_INITIAL_USERS`]. All belong to the default tenant.
        users: Vec<NewUser>,
    },
    /// Adds a member and allocates its node id. The member counts as down until its first [`Action::Boot`].
    IssueNode {
        /// The joining node. Its id must equal [`crate::ClusterState::next_node_id`].
        member: NewMember,
    },
    /// Records a new incarnation (run) of a node. Its previous run loses its primary roles and leaves all in-sync sets.
    Boot {
        /// The node.
        node: NodeId,
        /// The node's new boot counter, which must be greater than the stored one.
        incarnation: Incarnation,
        /// The node's current advertised addresses.
        addrs: Addresses,
        /// The node's current zone.
        zone: String,
        /// The node's current region.
        region: String,
        /// The newest metadata format version that the node now supports. It must be at least
        /// [`crate::ClusterState::metadata_version`].
        metadata_version: u32,
    },
    /// Declares a node dead: it loses its primary roles and leaves all in-sync sets. The node stays down until its next
    /// [`Action::Boot`].
    NodeDown {
        /// The node.
        node: NodeId,
        /// The boot counter of the run that died. The command is rejected if the node has restarted since.
        incarnation: Incarnation,
    },
    /// Announces a graceful shutdown. The node stays a primary or replica until it is declared down. Its partitions then wait
    /// longer for it to return than after a crash.
    Stopping {
        /// The node.
        node: NodeId,
        /// The node's boot counter. The command is rejected if the node has restarted since.
        incarnation: Incarnation,
    },
    /// Removes a node as the primary of its partitions, once it can no longer acknowledge writes. The node stays up,
    /// and stays in the in-sync sets of other partitions.
    Depose {
        /// The node.
        node: NodeId,
        /// The node's boot counter. The command is rejected if the node is down or has restarted since.
        incarnation: Incarnation,
    },
    /// Records that a node's disk has begun or ceased to fail. The node's next boot clears the flag.
    SetDiskFailing {
        /// The node.
        node: NodeId,
        /// The node's boot counter. The command is rejected if the node is down or has restarted since.
        incarnation: Incarnation,
        /// The new value of [`crate::Member::disk_failing`].
        failing: bool,
    },
    /// Starts draining a member (`Draining`) or removing it (`Leaving`), or cancels either (`Active`).
    SetMode {
        /// The member.
        node: NodeId,
        /// The new mode.
        mode: Mode,
    },
    /// Removes a member. It must be leaving or down, and have no assigned replicas.
    RemoveNode {
        /// The member.
        node: NodeId,
    },
    /// Changes a member's share of the partitions.
    SetWeight {
        /// The member.
        node: NodeId,
        /// The new weight, from 1 to 10000.
        weight: u32,
    },
    /// Changes assigned replicas and primaries atomically. If one change is invalid, none is applied.
    Place {
        /// 1 to [`crate::limits::MAX_PLACEMENT_CHANGES`] changes, each for a different partition.
        changes: Vec<PlacementChange>,
    },
    /// Replaces in-sync sets. Valid changes are applied even if others are invalid, and the command is rejected only if all are
    /// invalid.
    ChangeInSync {
        /// 1 to [`crate::limits::MAX_PLACEMENT_CHANGES`] changes, each for a different partition. A full batch may exceed the
        /// size limit of a Raft log entry if its sets have more than five replicas.
        changes: Vec<InSyncChange>,
    },
    /// Creates a tenant.
    CreateTenant {
        /// The tenant to create. Its id must equal [`crate::ClusterState::next_tenant_id`].
        tenant: NewTenant,
    },
    /// Replaces a tenant's settings.
    UpdateTenant {
        /// The tenant.
        tenant: TenantId,
        /// The complete new settings.
        settings: TenantSettings,
        /// The expected current settings, for a compare-and-set. `None` makes the update unconditional.
        expect: Option<TenantSettings>,
    },
    /// Records whether a tenant is a *full cache*, which means that it has filled its memory budget and evicts keys.
    SetFullCache {
        /// The tenant.
        tenant: TenantId,
        /// The new value of [`crate::Tenant::full_cache`].
        full: bool,
    },
    /// Removes a tenant. The default tenant cannot be removed.
    RemoveTenant {
        /// The tenant.
        tenant: TenantId,
        /// Whether to remove the tenant's users too. If false, it must have no users.
        with_users: bool,
    },
    /// Creates a user.
    CreateUser {
        /// The user, with a name that is not taken.
        user: NewUser,
    },
    /// Changes a user's permissions. Fields that are `None` stay unchanged, so concurrent updates of different fields do not
    /// overwrite each other.
    UpdateUser {
        /// The user's name.
        name: String,
        /// The new role. It replaces the user's ACL command rules and selectors.
        role: Option<UserRole>,
        /// Whether the user is enabled.
        enabled: Option<bool>,
    },
    /// Removes a user and its tokens.
    RemoveUser {
        /// The user's name.
        name: String,
    },
    /// Adds a token to a user, and removes the user's expired tokens.
    AddToken {
        /// The user's name.
        user: String,
        /// The token, with a name that none of the user's tokens has.
        token: NewToken,
        /// The time by which the user's other tokens expire, in Unix milliseconds. Earlier expiry times are kept, and `None`
        /// changes none.
        others_expire_at_ms: Option<u64>,
    },
    /// Revokes one of a user's tokens.
    RevokeToken {
        /// The user's name.
        user: String,
        /// The token's name.
        id: String,
    },
    /// Creates, replaces and removes users, all or none of them.
    ChangeUsers {
        /// The [`crate::ClusterState::users_digest`] on which the change is based.
        expect: u64,
        /// The new state of each user, or `None` to remove it. A user's tenant cannot change.
        users: BTreeMap<String, Option<crate::User>>,
        /// The new [`crate::ClusterState::acl_history`], if it changes.
        acl_history: Option<Vec<u64>>,
    },
    /// Sets or removes a cluster setting.
    SetConfig {
        /// The setting's name.
        key: String,
        /// The new value, or `None` to remove the setting.
        value: Option<String>,
        /// The expected current value, for a compare-and-set.
        expect: Expect,
    },
    /// Acquires the lease on a job that only one node may run at a time, such as training eviction models. Renews the lease if
    /// `holder` and `token` match the current one.
    AcquireRole {
        /// The name of the job whose lease is requested.
        role: String,
        /// The requesting node and its boot counter. The node must be up, and must not have restarted since.
        holder: Replica,
        /// The fencing token: the state's `next_fencing_token` for a new lease, or the lease's token for a renewal.
        token: u64,
        /// The lease's expiry time in Unix milliseconds. It must be after `at_ms`.
        until_ms: u64,
    },
    /// Releases a lease taken with [`Action::AcquireRole`], so that another node can take over the job.
    ReleaseRole {
        /// The name of the job whose lease is released.
        role: String,
        /// The lease's current holder.
        holder: Replica,
        /// The fencing token with which the lease was acquired.
        token: u64,
    },
    /// Stores a model for the `learned` eviction policy. It is not used until [`Action::TryModel`] starts an experiment.
    AddModel {
        /// The model's SHA-256, 64 lower-case hexadecimal digits.
        id: String,
        /// The tenant that the model is for.
        tenant: TenantId,
        /// The serialised model.
        document: String,
        /// The description of the training data, copied from the serialised model.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        source: String,
    },
    /// Starts an A/B test in which a candidate model decides evictions for some keys, or updates its share and deadline.
    TryModel {
        /// The id of the eviction model to test.
        id: String,
        /// The share of keys on which the model is tested: 1 to 5000 of every 10,000.
        share: u16,
        /// The hash salt that selects the keys on which the model is tested. It is ignored if the experiment is already running.
        salt: u64,
        /// The experiment's deadline in Unix milliseconds. It must be after `at_ms`.
        ends_at_ms: u64,
    },
    /// Promotes a model from its experiment to production, where it applies to all of the tenant's keys.
    PromoteModel {
        /// The id of the eviction model to promote.
        id: String,
        /// Why the model is promoted, in up to 200 characters.
        reason: String,
    },
    /// Rejects a candidate model, and ends its experiment if it has one.
    RefuseModel {
        /// The id of the eviction model to reject.
        id: String,
        /// Why the model is rejected, in up to 200 characters.
        reason: String,
    },
    /// Withdraws the eviction model that is in production. The previous model takes over if its content is still stored.
    RollBackModel {
        /// The id of the eviction model to withdraw.
        id: String,
        /// Why the model is withdrawn, in up to 200 characters.
        reason: String,
    },
    /// Loads, replaces and removes libraries of functions.
    ChangeLibraries {
        /// The tenant that owns the libraries.
        tenant: TenantId,
        /// The expected current [`crate::Libraries::version`], for a compare-and-set.
        version: u64,
        /// The new source code by library name. `None` removes the library.
        texts: BTreeMap<String, Option<String>>,
    },
    /// Creates, changes or drops a search index.
    SetIndex {
        /// The tenant that owns the index.
        tenant: TenantId,
        /// Its name.
        name: String,
        /// The arguments of FT.CREATE that follow the name. `None` drops the index and its aliases.
        definition: Option<Vec<String>>,
        /// The expected current definition, for a compare-and-set.
        expect: Option<Vec<String>>,
    },
    /// Drops all search indexes and aliases of a tenant.
    DropIndexes {
        /// The tenant that owns them.
        tenant: TenantId,
    },
}

/// The precondition for changing a cluster setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expect {
    /// The change is unconditional.
    Any,
    /// The setting must be unset.
    Absent,
    /// The setting must have exactly this value.
    Value(String),
}

/// A replacement of one partition's in-sync set. It applies only if the epoch and the in-sync set version are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InSyncChange {
    /// The partition.
    pub partition: PartitionId,
    /// The expected current epoch.
    pub epoch: Epoch,
    /// The expected current version of the in-sync set.
    pub version: u64,
    /// The new in-sync set, including the primary. Each entry must be an assigned node that is up, with its current boot counter.
    pub in_sync: BTreeSet<Replica>,
}

/// A change of one partition's assigned replicas, and optionally of its primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlacementChange {
    /// The partition.
    pub partition: PartitionId,
    /// The expected current epoch.
    pub epoch: Epoch,
    /// The expected current version of the in-sync set.
    pub version: u64,
    /// All assigned replicas after the change: distinct members, primary first. An unassigned replica leaves the in-sync set.
    pub replicas: Vec<NodeId>,
    /// Whether and how the partition's primary changes.
    pub kind: PlacementKind,
}

/// What a placement change does to a partition's primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PlacementKind {
    /// Makes an in-sync replica the primary in a new epoch. Replicas that remain assigned stay in sync. It has three uses:
    ///
    /// 1. Failover, when the partition has lost its primary.
    /// 2. Fencing: promoting the current primary invalidates all proposals from the old epoch.
    /// 3. Switchover: the old primary proposes it after it has stopped serving and all in-sync replicas have caught up. It then
    ///    continues as an in-sync replica.
    Promote {
        /// The new primary.
        to: Replica,
    },
    /// Restarts a partition empty when it has no primary and no in-sync replica. This counts as data loss, unless the partition
    /// was never served.
    Restart {
        /// The new primary.
        to: Replica,
    },
    /// Gives a partition without in-sync replicas a primary that still has its data in memory or on disk. No loss is counted.
    Resume {
        /// The new primary.
        to: Replica,
    },
    /// Transfers an empty partition, which its primary has stopped serving, to a node that need not be in sync. It occurs only
    /// in old logs: a partition that may have keys changes its primary with `Promote`.
    HandOver {
        /// The current primary, which gives up the partition.
        from: Replica,
        /// The new primary.
        to: Replica,
    },
    /// Changes only the assigned replicas. The primary, if any, must stay assigned, and the in-sync set must not become empty.
    Seats,
}

impl Action {
    /// Returns the action's serialised name.
    pub fn name(&self) -> &'static str {
        match self {
            Action::CreateCluster { .. } => "create_cluster",
            Action::IssueNode { .. } => "issue_node",
            Action::Boot { .. } => "boot",
            Action::NodeDown { .. } => "node_down",
            Action::Stopping { .. } => "stopping",
            Action::Depose { .. } => "depose",
            Action::SetDiskFailing { .. } => "set_disk_failing",
            Action::SetMode { .. } => "set_mode",
            Action::RemoveNode { .. } => "remove_node",
            Action::SetWeight { .. } => "set_weight",
            Action::Place { .. } => "place",
            Action::ChangeInSync { .. } => "change_in_sync",
            Action::CreateTenant { .. } => "create_tenant",
            Action::UpdateTenant { .. } => "update_tenant",
            Action::SetFullCache { .. } => "set_full_cache",
            Action::RemoveTenant { .. } => "remove_tenant",
            Action::CreateUser { .. } => "create_user",
            Action::UpdateUser { .. } => "update_user",
            Action::RemoveUser { .. } => "remove_user",
            Action::AddToken { .. } => "add_token",
            Action::RevokeToken { .. } => "revoke_token",
            Action::ChangeUsers { .. } => "change_users",
            Action::SetConfig { .. } => "set_config",
            Action::AcquireRole { .. } => "acquire_role",
            Action::ReleaseRole { .. } => "release_role",
            Action::AddModel { .. } => "add_model",
            Action::TryModel { .. } => "try_model",
            Action::PromoteModel { .. } => "promote_model",
            Action::RefuseModel { .. } => "refuse_model",
            Action::RollBackModel { .. } => "roll_back_model",
            Action::ChangeLibraries { .. } => "change_libraries",
            Action::SetIndex { .. } => "set_index",
            Action::DropIndexes { .. } => "drop_indexes",
        }
    }
}
