//! Version 4: the states and commands of the first release, which had no eviction models.
//!
//! The types are frozen: change only the conversions to and from version 5 (`next`). Types with the same encoding in both
//! versions are converted through JSON.

mod bootstrap;

use super::chain::{Unsupported, Versioned};
use crate as next;
use predis_types::{ClusterId, Epoch, Incarnation, NodeId, PartitionCount, PartitionId, Replica, TenantId};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Converts between two types that have the same JSON encoding.
fn transcode<A: Serialize, B: DeserializeOwned>(value: &A) -> serde_json::Result<B> {
    serde_json::from_slice(&serde_json::to_vec(value)?)
}

/// Converts a value to version 5. This cannot fail, because version 5 is a superset of version 4.
fn upgrade<A: Serialize, B: DeserializeOwned>(value: &A) -> B {
    transcode(value).expect("version 5 has all words of version 4")
}

/// Declares serialisable enums without fields.
macro_rules! stored_enums {
    ($($name:ident { $($variant:ident)+ })+) => {
        $(
            #[derive(Serialize, Deserialize)]
            #[serde(rename_all = "snake_case")]
            enum $name { $($variant,)+ }
        )+
    };
}

stored_enums! {
    Mode { Active Draining Leaving }
    Status { Up Down }
    TenantPlacement { Spread Colocated }
    Ack { Async Quorum }
    UserRole { ReadOnly ReadWrite Operator Admin }
}

/// Declares serialisable structs that reject unknown fields.
macro_rules! stored_structs {
    ($($name:ident { $($field:ident: $type:ty,)+ })+) => {
        $(
            #[derive(Serialize, Deserialize)]
            #[serde(deny_unknown_fields)]
            pub(crate) struct $name { $($field: $type,)+ }
        )+
    };
}

stored_structs! {
    ClusterState {
        cluster: Option<ClusterInfo>,
        nodes: BTreeMap<NodeId, Member>,
        next_node_id: NodeId,
        partitions: Vec<PartitionState>,
        tenants: BTreeMap<TenantId, Tenant>,
        next_tenant_id: TenantId,
        users: BTreeMap<String, User>,
        config: BTreeMap<String, String>,
        roles: BTreeMap<String, RoleLease>,
        next_fencing_token: u64,
        audit: VecDeque<AuditEntry>,
        applied_index: u64,
    }
    ClusterInfo {
        id: ClusterId,
        created_at_ms: u64,
        partitions: PartitionCount,
        copies: u8,
        hash_key: [u64; 2],
    }
    Addresses {
        resp: String,
        grpc: String,
        metrics: String,
    }
    Member {
        id: NodeId,
        name: String,
        addrs: Addresses,
        zone: String,
        region: String,
        weight: u32,
        mode: Mode,
        status: Status,
        incarnation: Incarnation,
        metadata_version: u32,
        joined_at_ms: u64,
        changed_at_ms: u64,
    }
    PartitionState {
        epoch: Epoch,
        primary: Option<Replica>,
        replicas: Vec<NodeId>,
        in_sync: BTreeSet<Replica>,
        version: u64,
        lost: u64,
        lost_at_ms: Option<u64>,
    }
    TenantSettings {
        ack: Ack,
        policy: String,
        memory_bytes: Option<u64>,
        max_ops_per_second: Option<u64>,
        max_connections: Option<u64>,
    }
    Tenant {
        id: TenantId,
        name: String,
        placement: TenantPlacement,
        settings: TenantSettings,
        created_at_ms: u64,
    }
    Token {
        id: String,
        hash: String,
        created_at_ms: u64,
        expires_at_ms: Option<u64>,
    }
    User {
        name: String,
        tenant: TenantId,
        role: UserRole,
        enabled: bool,
        tokens: Vec<Token>,
        created_at_ms: u64,
    }
    RoleLease {
        holder: Replica,
        token: u64,
        until_ms: u64,
    }
    AuditEntry {
        index: u64,
        at_ms: u64,
        actor: String,
        action: String,
        subject: String,
    }
    MetaCommand {
        at_ms: u64,
        actor: String,
        action: Action,
    }
    NewMember {
        id: NodeId,
        name: String,
        addrs: Addresses,
        zone: String,
        region: String,
        weight: u32,
        metadata_version: u32,
    }
    NewTenant {
        id: TenantId,
        name: String,
        placement: TenantPlacement,
        settings: TenantSettings,
    }
    NewToken {
        id: String,
        hash: String,
        expires_at_ms: Option<u64>,
    }
    NewUser {
        name: String,
        tenant: TenantId,
        role: UserRole,
        tokens: Vec<NewToken>,
    }
    InSyncChange {
        partition: PartitionId,
        epoch: Epoch,
        version: u64,
        in_sync: BTreeSet<Replica>,
    }
    PlacementChange {
        partition: PartitionId,
        epoch: Epoch,
        version: u64,
        replicas: Vec<NodeId>,
        kind: PlacementKind,
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Expect {
    Any,
    Absent,
    Value(String),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum PlacementKind {
    Promote { to: Replica },
    Restart { to: Replica },
    HandOver { from: Replica, to: Replica },
    Seats,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[allow(clippy::large_enum_variant, reason = "commands are handled one at a time")]
enum Action {
    CreateCluster {
        info: ClusterInfo,
        founder: NewMember,
        incarnation: Incarnation,
        tenant: NewTenant,
        placement: Vec<Vec<NodeId>>,
        config: BTreeMap<String, String>,
        users: Vec<NewUser>,
    },
    IssueNode {
        member: NewMember,
    },
    Boot {
        node: NodeId,
        incarnation: Incarnation,
        addrs: Addresses,
        zone: String,
        region: String,
        metadata_version: u32,
    },
    NodeDown {
        node: NodeId,
        incarnation: Incarnation,
    },
    SetMode {
        node: NodeId,
        mode: Mode,
    },
    RemoveNode {
        node: NodeId,
    },
    SetWeight {
        node: NodeId,
        weight: u32,
    },
    Place {
        changes: Vec<PlacementChange>,
    },
    ChangeInSync {
        changes: Vec<InSyncChange>,
    },
    CreateTenant {
        tenant: NewTenant,
    },
    UpdateTenant {
        tenant: TenantId,
        settings: TenantSettings,
        expect: Option<TenantSettings>,
    },
    RemoveTenant {
        tenant: TenantId,
        with_users: bool,
    },
    CreateUser {
        user: NewUser,
    },
    UpdateUser {
        name: String,
        role: Option<UserRole>,
        enabled: Option<bool>,
    },
    RemoveUser {
        name: String,
    },
    AddToken {
        user: String,
        token: NewToken,
        others_expire_at_ms: Option<u64>,
    },
    RevokeToken {
        user: String,
        id: String,
    },
    SetConfig {
        key: String,
        value: Option<String>,
        expect: Expect,
    },
    AcquireRole {
        role: String,
        holder: Replica,
        token: u64,
        until_ms: u64,
    },
    ReleaseRole {
        role: String,
        holder: Replica,
        token: u64,
    },
}

impl Versioned for ClusterState {
    const VERSION: u32 = 4;
    type Previous = super::chain::Nothing;

    fn migrate(previous: Self::Previous) -> Self {
        match previous {}
    }
}

impl Versioned for MetaCommand {
    const VERSION: u32 = 4;
    type Previous = bootstrap::MetaCommand;

    fn migrate(previous: bootstrap::MetaCommand) -> Self {
        previous.into_next()
    }
}

impl ClusterState {
    pub(super) fn into_next(self) -> next::ClusterState {
        next::ClusterState {
            cluster: upgrade(&self.cluster),
            nodes: upgrade(&self.nodes),
            next_node_id: self.next_node_id,
            partitions: upgrade(&self.partitions),
            tenants: upgrade(&self.tenants),
            next_tenant_id: self.next_tenant_id,
            users: upgrade(&self.users),
            acl_history: Vec::new(),
            config: self.config,
            roles: upgrade(&self.roles),
            next_fencing_token: self.next_fencing_token,
            models: BTreeMap::new(),
            libraries: BTreeMap::new(),
            indexes: BTreeMap::new(),
            audit: upgrade(&self.audit),
            applied_index: self.applied_index,
            local_node: None,
        }
    }

    pub(super) fn from_next(next: &next::ClusterState) -> Result<ClusterState, Unsupported> {
        if !next.models.is_empty() {
            return Err(Unsupported("models"));
        }
        let convert = || -> serde_json::Result<ClusterState> {
            Ok(ClusterState {
                cluster: transcode(&next.cluster)?,
                nodes: transcode(&next.nodes)?,
                next_node_id: next.next_node_id,
                partitions: transcode(&next.partitions)?,
                tenants: transcode(&next.tenants)?,
                next_tenant_id: next.next_tenant_id,
                users: transcode(&next.users)?,
                config: next.config.clone(),
                roles: transcode(&next.roles)?,
                next_fencing_token: next.next_fencing_token,
                audit: transcode(&next.audit)?,
                applied_index: next.applied_index,
            })
        };
        convert().map_err(|_| Unsupported("this state"))
    }
}

impl MetaCommand {
    pub(super) fn into_next(self) -> next::MetaCommand {
        upgrade(&self)
    }

    pub(super) fn from_next(next: &next::MetaCommand) -> Result<MetaCommand, Unsupported> {
        transcode(next).map_err(|_| Unsupported("changes to models"))
    }
}
