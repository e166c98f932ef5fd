//! Formats the cluster metadata as readable text for the golden scripts.

use predis_meta::{ClusterState, Member, Model, PartitionState, Tenant, Trial, User};
use std::fmt::{Display, Write};

/// Joins items with commas.
pub fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

fn or_dash(value: Option<impl Display>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// Formats the state without its audit log.
pub fn state(state: &ClusterState) -> String {
    let mut text = String::new();
    let Some(info) = state.cluster() else { return "  no cluster\n".to_owned() };
    let partitions = info.partitions.get();
    writeln!(text, "  cluster {} partitions {partitions} copies {}", info.id, info.copies).unwrap();
    state.nodes().values().for_each(|member| text += &node(member));
    for (id, entry) in state.partitions().iter().enumerate() {
        text += &partition(id, entry);
    }
    state.tenants().values().for_each(|entry| text += &tenant(entry));
    state.users().values().for_each(|entry| text += &user(entry));
    for (key, value) in state.config() {
        writeln!(text, "  config {key} = {value}").unwrap();
    }
    for (role, lease) in state.roles() {
        writeln!(text, "  role {role} {} token {} until {}", lease.holder, lease.token, lease.until_ms)
            .unwrap();
    }
    for (id, model) in state.models() {
        let Model { tenant, status, trial, reason, document, source: _, added_at_ms, changed_at_ms } = model;
        let trial = trial.as_ref().map_or(String::new(), |trial| {
            let Trial { share, salt, began_at_ms, ends_at_ms } = trial;
            format!(" share {share} salt {salt} from {began_at_ms} to {ends_at_ms}")
        });
        let gone = if document.is_some() { "" } else { ", forgotten" };
        let times = format!("added {added_at_ms} changed {changed_at_ms}");
        writeln!(text, "  model {}.. tenant {tenant} {status}{gone}{trial} {times} {reason:?}", &id[..4])
            .unwrap();
    }
    let node = state.next_node_id();
    let tenant = state.next_tenant_id();
    writeln!(text, "  next node {node} tenant {tenant} token {}", state.next_fencing_token()).unwrap();
    text
}

fn node(member: &Member) -> String {
    let Member {
        id,
        name,
        addrs,
        zone,
        region,
        weight,
        mode,
        status,
        incarnation,
        metadata_version,
        joined_at_ms,
        changed_at_ms,
        stopping,
        disk_failing,
    } = member;
    let stopping = if *stopping { " stopping" } else { "" };
    let disk = if *disk_failing { " disk failing" } else { "" };
    format!(
        "  node {id}/{incarnation} {name} {status} {mode} weight {weight} understands {metadata_version} \
         zone {zone:?} region {region:?} at {} {} {} joined {joined_at_ms} changed {changed_at_ms}{stopping}{disk}\n",
        addrs.resp, addrs.grpc, addrs.metrics
    )
}

fn partition(id: usize, entry: &PartitionState) -> String {
    let PartitionState {
        epoch,
        primary,
        replicas,
        in_sync,
        version,
        lost,
        lost_at_ms,
        last_holders,
        former_replicas,
    } = entry;
    let history = [("last holders", list(last_holders)), ("former", list(former_replicas))];
    let history = history.iter().filter(|(_, nodes)| !nodes.is_empty());
    let history: String = history.map(|(name, nodes)| format!(" {name} [{nodes}]")).collect();
    let lost = lost_at_ms.map_or(String::new(), |at_ms| format!(" lost {lost} at {at_ms}"));
    format!(
        "  partition {id} epoch {epoch} version {version} primary {} seats [{}] in sync [{}]{lost}{history}\n",
        or_dash(*primary),
        list(replicas),
        list(in_sync)
    )
}

fn tenant(tenant: &Tenant) -> String {
    let settings = &tenant.settings;
    let placement = tenant.placement;
    let quota =
        |name: &str, limit: Option<u64>| limit.map_or(String::new(), |limit| format!(" {name} {limit}"));
    format!(
        "  tenant {} {} {placement} {} {} memory {}{}{} created {}\n",
        tenant.id,
        tenant.name,
        settings.ack,
        settings.policy,
        or_dash(settings.memory_bytes),
        quota("ops", settings.max_ops_per_second),
        quota("connections", settings.max_connections),
        tenant.created_at_ms
    )
}

fn user(user: &User) -> String {
    let User { name, tenant, role, enabled, tokens, created_at_ms, acl: _ } = user;
    let disabled = if *enabled { "" } else { " disabled" };
    let mut text = format!("  user {name} tenant {tenant} {role}{disabled} created {created_at_ms}\n");
    for token in tokens {
        let until = token.expires_at_ms.map_or(String::new(), |end| format!(" until {end}"));
        let id = &token.id;
        let hash = &token.hash[..8];
        writeln!(text, "    token {id} {hash}.. created {}{until}", token.created_at_ms).unwrap();
    }
    text
}

/// Formats the audit log.
pub fn audit(state: &ClusterState) -> String {
    let mut text = String::new();
    for entry in state.audit() {
        let index = entry.index;
        let at_ms = entry.at_ms;
        writeln!(text, "  {index} at {at_ms} {}: {} {}", entry.actor, entry.action, entry.subject).unwrap();
    }
    text
}
