//! Applies the bootstrap command, which creates the cluster with its initial settings and users.
//!
//! It succeeds only once, and every other command is rejected until then.

use super::{config, users};
use crate::{
    ClusterInfo, ClusterState, Expect, NewMember, NewTenant, NewUser, Outcome, PartitionState, Rejected,
    Status,
    limits::{self, MAX_INITIAL_USERS, ensure},
};
use predis_types::{Epoch, Incarnation, NodeId, Replica, TenantId, limits::MAX_COPIES};
use std::collections::{BTreeMap, BTreeSet};

#[allow(clippy::too_many_arguments, reason = "takes the fields of `Action::CreateCluster`")]
pub(super) fn create(
    state: &mut ClusterState,
    at_ms: u64,
    info: &ClusterInfo,
    first_node: &NewMember,
    incarnation: Incarnation,
    tenant: &NewTenant,
    users: &[NewUser],
    placement: &[Vec<NodeId>],
    config: &BTreeMap<String, String>,
) -> Result<Outcome, Rejected> {
    if state.cluster.is_some() {
        return Err(Rejected::ClusterExists);
    }
    ensure((1..=MAX_COPIES).contains(&info.copies), "copies", info.copies, "must be 1 to 5")?;
    if first_node.id != state.next_node_id {
        return Err(Rejected::NodeIdMoved { given: first_node.id, next: state.next_node_id });
    }
    limits::member(first_node)?;
    ensure(incarnation > Incarnation(0), "incarnation", incarnation, "must be above 0")?;
    if tenant.id != state.next_tenant_id {
        return Err(Rejected::TenantIdMoved { given: tenant.id, next: state.next_tenant_id });
    }
    limits::tenant(tenant)?;
    let is_complete = placement.len() == usize::from(info.partitions.get());
    ensure(is_complete, "placement", placement.len(), "must have an entry for every partition")?;
    let only_first_node =
        placement.iter().all(|replicas| replicas.is_empty() || replicas[..] == [first_node.id]);
    ensure(only_first_node, "placement", "another node", "must assign replicas only to the bootstrap node")?;
    let initial = initial_state(at_ms, tenant, users, config)?;

    let primary = Replica { node: first_node.id, incarnation };
    state.partitions = placement.iter().map(|replicas| initial_partition(replicas, primary)).collect();
    let mut member = first_node.clone().into_member(at_ms);
    member.status = Status::Up;
    member.incarnation = incarnation;
    state.next_node_id = NodeId(first_node.id.0.saturating_add(1));
    state.nodes.insert(member.id, member);
    state.next_tenant_id = TenantId(tenant.id.0.saturating_add(1));
    state.tenants = initial.tenants;
    state.users = initial.users;
    state.config = initial.config;
    state.cluster = Some(info.clone());
    Ok(Outcome::Done)
}

/// Builds the initial tenant, users and settings in a scratch state, so that a rejection leaves the real state unchanged.
fn initial_state(
    at_ms: u64,
    tenant: &NewTenant,
    users: &[NewUser],
    config: &BTreeMap<String, String>,
) -> Result<ClusterState, Rejected> {
    ensure(users.len() <= MAX_INITIAL_USERS, "users", users.len(), "must be at most 16")?;
    let mut initial = ClusterState::default();
    initial.tenants.insert(tenant.id, tenant.clone().into_tenant(at_ms));
    for user in users {
        users::create(&mut initial, at_ms, user)?;
    }
    for (key, value) in config {
        config::set(&mut initial, key, Some(value), &Expect::Absent)?;
    }
    Ok(initial)
}

fn initial_partition(replicas: &[NodeId], primary: Replica) -> PartitionState {
    if replicas.is_empty() {
        return PartitionState::default();
    }
    PartitionState {
        epoch: Epoch(1),
        primary: Some(primary),
        replicas: replicas.to_vec(),
        in_sync: BTreeSet::from([primary]),
        version: 1,
        ..PartitionState::default()
    }
}
