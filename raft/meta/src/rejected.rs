//! The reasons for which the state machine rejects a metadata command.
//!
//! A rejection is part of the reply to the proposer and is never stored in the cluster metadata, so the messages may be
//! reworded. Variant and field names are sent between nodes and must not change.

use crate::ModelStatus;
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica, TenantId};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use thiserror::Error;

/// Why a command was rejected. It changed nothing but the applied index.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum Rejected {
    #[error("log entry {index} was already applied: the applied index is {applied}")]
    AlreadyApplied { index: u64, applied: u64 },
    #[error("there is no cluster yet")]
    NoCluster,
    #[error("the cluster already exists")]
    ClusterExists,
    #[error("{field}: {rule}, got {value}")]
    Invalid { field: Cow<'static, str>, value: String, rule: Cow<'static, str> },
    #[error("cannot add another {what}: the limit is {limit}")]
    Full { what: Cow<'static, str>, limit: usize },
    #[error("there is no node {node}")]
    UnknownNode { node: NodeId },
    #[error("there is no partition {partition}")]
    UnknownPartition { partition: PartitionId },
    #[error("there is no tenant {tenant}")]
    UnknownTenant { tenant: TenantId },
    #[error("there is no user {name}")]
    UnknownUser { name: String },
    #[error("user {user} has no token {id}")]
    UnknownToken { user: String, id: String },
    #[error("tenant {tenant} still has the user {user}")]
    TenantHasUser { tenant: TenantId, user: String },
    #[error("node id {given} is not the next free id, which is {next}")]
    NodeIdMoved { given: NodeId, next: NodeId },
    #[error("tenant id {given} is not the next free id, which is {next}")]
    TenantIdMoved { given: TenantId, next: TenantId },
    #[error("the settings of tenant {tenant} have changed since they were read")]
    TenantMoved { tenant: TenantId },
    #[error("expected fencing token {expected}, got {given}")]
    TokenMoved { given: u64, expected: u64 },
    #[error("the {what} {name} is taken")]
    Taken { what: Cow<'static, str>, name: String },
    #[error("that token is in use already")]
    TokenInUse,
    #[error("the current incarnation of node {node} is {stored}, got {given}")]
    IncarnationMoved { node: NodeId, given: Incarnation, stored: Incarnation },
    #[error("node {node} is down")]
    NodeIsDown { node: NodeId },
    #[error("node {node} is active and up: let it leave first")]
    NodeIsActive { node: NodeId },
    #[error("node {node} is still assigned a replica of partition {partition}")]
    NodeHoldsPartition { node: NodeId, partition: PartitionId },
    #[error(
        "partition {partition} has changed: its epoch is {epoch} and its in-sync set version is {version}"
    )]
    PartitionMoved { partition: PartitionId, epoch: Epoch, version: u64 },
    #[error("partition {partition}: {replica} is not in the in-sync set")]
    NotInSync { partition: PartitionId, replica: Replica },
    #[error("partition {partition}: node {node} is not an assigned replica")]
    NotSeated { partition: PartitionId, node: NodeId },
    #[error("partition {partition}: {replica} is not the primary")]
    NotPrimary { partition: PartitionId, replica: Replica },
    #[error("partition {partition}: {replica} is already the primary")]
    AlreadyPrimary { partition: PartitionId, replica: Replica },
    #[error("partition {partition} has no primary")]
    NoPrimary { partition: PartitionId },
    #[error("partition {partition} still has a primary or an in-sync replica: it must not start empty")]
    HasSurvivor { partition: PartitionId },
    #[error("partition {partition}: the change would unassign the last in-sync replica")]
    WouldLose { partition: PartitionId },
    #[error("{key} does not have the expected value")]
    ConfigMoved { key: String },
    #[error("the default tenant cannot be removed")]
    DefaultTenant,
    #[error("there is no model {id}")]
    UnknownModel { id: String },
    #[error("the status of model {id} is {status}, which does not allow this change")]
    ModelMoved { id: String, status: ModelStatus },
    #[error("role {role} is held by {holder} until {until_ms}")]
    RoleHeld { role: String, holder: Replica, until_ms: u64 },
    #[error("role {role} is not held by {holder} under token {token}")]
    RoleNotHeld { role: String, holder: Replica, token: u64 },
}

impl Rejected {
    /// Returns true if the command was based on outdated metadata, so the proposer may read the metadata again and
    /// retry. Any other rejection repeats until the command or the cluster changes.
    pub fn may_retry(&self) -> bool {
        matches!(
            self,
            Rejected::NodeIdMoved { .. }
                | Rejected::TenantIdMoved { .. }
                | Rejected::TenantMoved { .. }
                | Rejected::TokenMoved { .. }
                | Rejected::IncarnationMoved { .. }
                | Rejected::PartitionMoved { .. }
                | Rejected::ConfigMoved { .. }
                | Rejected::RoleHeld { .. }
        )
    }
}
