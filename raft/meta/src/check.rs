//! The invariants of the cluster metadata.
//!
//! They are checked whenever a state is decoded and, in tests, after every command. Invariants of transitions are not checked
//! here, because they involve two states.

use crate::{
    ClusterInfo, ClusterState, MAX_AUDIT_ENTRIES, Model, ModelStatus, OLDEST_WRITTEN, PartitionState,
    limits::MAX_ASSIGNED_REPLICAS,
};
use predis_types::{
    Epoch, Incarnation, PartitionId, TenantId,
    limits::{MAX_COPIES, MAX_TOKENS},
};
use std::collections::BTreeSet;

type CheckResult = Result<(), String>;

fn rule(holds: bool, violation: impl FnOnce() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(violation()) }
}

impl ClusterState {
    /// Checks all invariants, and returns a description of the first violation.
    pub fn check(&self) -> CheckResult {
        self.check_audit()?;
        let Some(info) = &self.cluster else {
            let empty = self.nodes.is_empty() && self.partitions.is_empty() && self.tenants.is_empty();
            let unset = self.users.is_empty() && self.config.is_empty();
            let unset = unset && self.roles.is_empty() && self.models.is_empty();
            return rule(empty && unset, || "the metadata has entries but no cluster".into());
        };
        self.check_cluster(info)?;
        self.check_members()?;
        self.check_tenants()?;
        self.check_users()?;
        self.check_roles()?;
        self.check_models()?;
        rule(self.indexes.keys().all(|tenant| self.tenants.contains_key(tenant)), || {
            "search indexes belong to an unknown tenant".to_owned()
        })?;
        rule(self.libraries.keys().all(|tenant| self.tenants.contains_key(tenant)), || {
            "function libraries belong to an unknown tenant".to_owned()
        })?;
        for (id, partition) in self.partitions_with_ids() {
            self.check_partition(partition).map_err(|violation| format!("partition {id}: {violation}"))?;
        }
        Ok(())
    }

    /// Asserts in debug builds that a partition's in-sync set has its primary, and only live, assigned replicas.
    pub(crate) fn debug_assert_in_sync(&self, id: PartitionId) {
        let Some(partition) = self.partition(id) else { return };
        debug_assert!(
            partition
                .in_sync
                .iter()
                .all(|&replica| partition.is_assigned(replica.node) && self.is_live(replica)),
            "partition {id}: an in-sync replica must be assigned and live"
        );
        debug_assert!(
            partition.primary.is_none_or(|primary| partition.in_sync.contains(&primary)),
            "partition {id}: the primary must be in sync"
        );
    }

    fn check_cluster(&self, info: &ClusterInfo) -> CheckResult {
        let copies = info.copies;
        rule((1..=MAX_COPIES).contains(&copies), || format!("invalid replication factor {copies}"))?;
        let count = self.partitions.len();
        let expected = usize::from(info.partitions.get());
        rule(count == expected, || format!("{count} partitions instead of {expected}"))
    }

    fn check_members(&self) -> CheckResult {
        let mut names = BTreeSet::new();
        for (&id, member) in &self.nodes {
            rule(member.id == id, || format!("node {id} is stored with id {}", member.id))?;
            rule(id < self.next_node_id, || format!("node {id} has an id that was not issued"))?;
            let version = member.metadata_version;
            rule(version >= OLDEST_WRITTEN, || {
                format!("node {id} has the invalid metadata version {version}")
            })?;
            if member.is_up() {
                rule(member.incarnation > Incarnation(0), || {
                    format!("node {id} is up without an incarnation")
                })?;
                rule(names.insert(&member.name), || format!("two nodes named {} are up", member.name))?;
            }
        }
        Ok(())
    }

    fn check_partition(&self, partition: &PartitionState) -> CheckResult {
        let PartitionState { epoch, primary, replicas, in_sync, version, lost, lost_at_ms, .. } = partition;
        rule(primary.is_none() || partition.last_holders.is_empty(), || {
            "it has both a primary and last holders".into()
        })?;
        for node in partition.last_holders.iter().map(|holder| &holder.node).chain(&partition.former_replicas)
        {
            rule(self.nodes.contains_key(node), || format!("last holder {node} is not a member"))?;
        }
        let assigned: BTreeSet<_> = replicas.iter().collect();
        rule(assigned.len() == replicas.len(), || {
            format!("assigned replicas {replicas:?} are not distinct")
        })?;
        rule(assigned.len() <= MAX_ASSIGNED_REPLICAS, || {
            format!("too many assigned replicas: {}", assigned.len())
        })?;
        for &node in &assigned {
            rule(self.nodes.contains_key(node), || {
                format!("a replica is assigned to node {node}, which is not a member")
            })?;
        }
        for &replica in in_sync {
            rule(assigned.contains(&replica.node), || {
                format!("{replica} is in sync, but is not an assigned replica")
            })?;
            rule(self.is_live(replica), || format!("{replica} is in sync, but not live"))?;
        }
        if let Some(primary) = primary {
            rule(in_sync.contains(primary), || format!("primary {primary} is not in sync"))?;
            rule(replicas.first() == Some(&primary.node), || {
                format!("primary {primary} is not the first assigned replica")
            })?;
        }
        let served = !in_sync.is_empty() || *lost > 0;
        rule(!served || (*epoch > Epoch(0) && *version > 0), || {
            "it was served in epoch or version 0".into()
        })?;
        rule(*lost <= epoch.0, || format!("lost {lost} times by epoch {epoch}"))?;
        rule((*lost > 0) == lost_at_ms.is_some(), || "the loss count and the loss time disagree".into())
    }

    fn check_tenants(&self) -> CheckResult {
        rule(self.tenants.contains_key(&TenantId::default()), || "there is no default tenant".into())?;
        let mut names = BTreeSet::new();
        for (&id, tenant) in &self.tenants {
            rule(tenant.id == id, || format!("tenant {id} is stored with id {}", tenant.id))?;
            rule(id < self.next_tenant_id, || format!("tenant {id} has an id that was not issued"))?;
            rule(names.insert(&tenant.name), || format!("two tenants are named {}", tenant.name))?;
        }
        Ok(())
    }

    fn check_users(&self) -> CheckResult {
        let mut hashes = BTreeSet::new();
        for (name, user) in &self.users {
            rule(user.name == *name, || format!("user {name} is stored with name {}", user.name))?;
            let tenant = user.tenant;
            let count = user.tokens.len();
            rule(self.tenants.contains_key(&tenant), || format!("user {name}: there is no tenant {tenant}"))?;
            rule(count <= MAX_TOKENS, || format!("user {name} has {count} tokens"))?;
            let mut ids = BTreeSet::new();
            for token in &user.tokens {
                rule(ids.insert(&token.id), || format!("user {name} has two tokens named {}", token.id))?;
                rule(hashes.insert(&token.hash), || format!("user {name}: token {} exists twice", token.id))?;
            }
        }
        Ok(())
    }

    fn check_roles(&self) -> CheckResult {
        let mut tokens = BTreeSet::new();
        for (role, lease) in &self.roles {
            let token = lease.token;
            rule(token < self.next_fencing_token, || format!("role {role}: token {token} was not issued"))?;
            rule(tokens.insert(token), || format!("token {token} was issued twice"))?;
            let holder = lease.holder;
            rule(self.nodes.contains_key(&holder.node), || format!("role {role}: {holder} is not a member"))?;
        }
        Ok(())
    }

    fn check_models(&self) -> CheckResult {
        let mut active = BTreeSet::new();
        for (id, Model { tenant, status, trial, document, .. }) in &self.models {
            let name = || format!("model {id}");
            rule(self.tenants.contains_key(tenant), || format!("{}: there is no tenant {tenant}", name()))?;
            let is_trial = *status == ModelStatus::Trial;
            rule(trial.is_some() == is_trial, || format!("{} is {status}, and trial is {trial:?}", name()))?;
            if is_trial || *status == ModelStatus::Production {
                rule(document.is_some(), || format!("{} is {status}, but has no document", name()))?;
                rule(active.insert((tenant, status)), || {
                    format!("{}: another model of the tenant is also {status}", name())
                })?;
            }
        }
        Ok(())
    }

    fn check_audit(&self) -> CheckResult {
        let count = self.audit.len();
        rule(count <= MAX_AUDIT_ENTRIES, || format!("{count} audit entries"))?;
        let mut previous = 0;
        for entry in &self.audit {
            rule(entry.index > previous, || format!("audit entry {} follows {previous}", entry.index))?;
            previous = entry.index;
        }
        rule(previous <= self.applied_index, || format!("audit entry {previous} was not applied"))
    }
}
