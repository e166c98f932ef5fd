//! The audit log, which records who changed what in the cluster metadata, and when.
//!
//! Entries never contain token hashes or the values of settings. Rejected commands are not recorded. Neither are routine ones
//! (in-sync set changes, role renewals, clean stops and caches filling up), which would push out all other entries.

use crate::{Action, ClusterState, NewToken, PlacementChange, PlacementKind, User, UserRole};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of audit entries. The oldest is dropped first.
pub const MAX_AUDIT_ENTRIES: usize = 1000;

/// The audit log's record of one accepted metadata command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuditEntry {
    /// The command's index in the Raft log.
    pub index: u64,
    /// When the command was proposed, in milliseconds since the Unix epoch, by the proposer's clock.
    pub at_ms: u64,
    /// The user or node that requested the change.
    pub actor: String,
    /// The action's serialised name.
    pub action: String,
    /// A description of what was changed. The text is replicated state, so rewording it needs a new metadata version.
    pub subject: String,
}

/// Appends an entry, and drops the oldest if the log is full.
pub(crate) fn record(log: &mut VecDeque<AuditEntry>, entry: AuditEntry) {
    while log.len() >= MAX_AUDIT_ENTRIES {
        log.pop_front();
    }
    log.push_back(entry);
}

/// Describes what an action changes, or returns `None` if it is not audited. Call it before applying the action.
pub(crate) fn subject(state: &ClusterState, action: &Action) -> Option<String> {
    Some(match action {
        Action::CreateCluster { info, .. } => format!("cluster {}", info.id),
        Action::IssueNode { member } => format!("node {} {}", member.id, member.name),
        Action::Boot { node, incarnation, .. }
        | Action::NodeDown { node, incarnation }
        | Action::Depose { node, incarnation } => {
            format!("node {node}/{incarnation}")
        }
        Action::SetDiskFailing { node, incarnation, failing } => {
            format!("node {node}/{incarnation} disk {}", if *failing { "failing" } else { "healthy" })
        }
        Action::SetMode { node, mode } => format!("node {node} {mode}"),
        Action::RemoveNode { node } => format!("node {node}"),
        Action::SetWeight { node, weight } => format!("node {node} {weight}"),
        Action::Place { changes } => describe_placement(changes),
        Action::ChangeInSync { .. } | Action::Stopping { .. } | Action::SetFullCache { .. } => return None,
        Action::CreateTenant { tenant } => format!("tenant {} {}", tenant.id, tenant.name),
        Action::RemoveTenant { tenant, with_users: true } => format!("tenant {tenant} and its users"),
        Action::UpdateTenant { tenant, .. } | Action::RemoveTenant { tenant, .. } => {
            format!("tenant {tenant}")
        }
        Action::CreateUser { user } => format!("user {} tenant {} {}", user.name, user.tenant, user.role),
        Action::UpdateUser { name, role, enabled } => describe_user_update(name, *role, *enabled),
        Action::RemoveUser { name } => format!("user {name}"),
        Action::AddToken { user, token: NewToken { id, .. }, others_expire_at_ms: Some(end) } => {
            format!("user {user} token {id}, others until {end}")
        }
        Action::AddToken { user, token: NewToken { id, .. }, .. } | Action::RevokeToken { user, id } => {
            format!("user {user} token {id}")
        }
        Action::ChangeUsers { users, .. } => describe_users(users),
        Action::SetConfig { key, .. } => format!("config {key}"),
        Action::AcquireRole { token, .. } if *token != state.next_fencing_token => return None,
        Action::AcquireRole { role, holder, .. } | Action::ReleaseRole { role, holder, .. } => {
            format!("role {role} {holder}")
        }
        Action::AddModel { id, tenant, .. } => format!("model {} tenant {tenant}", short_id(id)),
        Action::TryModel { id, share, .. } => format!("model {} for {share} of 10000 keys", short_id(id)),
        Action::PromoteModel { id, reason }
        | Action::RefuseModel { id, reason }
        | Action::RollBackModel { id, reason } => format!("model {}: {reason}", short_id(id)),
        Action::SetIndex { tenant, name, definition, expect } => {
            let change = match (expect, definition) {
                (_, None) => "drop",
                (None, _) => "create",
                _ => "alter",
            };
            format!("{change} index {name} of tenant {tenant}")
        }
        Action::DropIndexes { tenant } => format!("tenant {tenant}"),
        Action::ChangeLibraries { tenant, texts, .. } => {
            format!("{} of the libraries of tenant {tenant}", texts.len())
        }
    })
}

/// Abbreviates a model id to a prefix that is long enough to tell models apart.
fn short_id(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

fn describe_user_update(name: &str, role: Option<UserRole>, enabled: Option<bool>) -> String {
    let mut text = format!("user {name}");
    if let Some(role) = role {
        text.push_str(&format!(" {role}"));
    }
    if let Some(enabled) = enabled {
        text.push_str(if enabled { " enabled" } else { " disabled" });
    }
    text
}

fn describe_users(users: &BTreeMap<String, Option<User>>) -> String {
    const SHOWN: usize = 8;
    let describe = |(name, user): (&String, &Option<User>)| match user {
        None => format!("user {name} removed"),
        Some(user) => {
            let role = user.has_role_commands().then_some(user.role);
            describe_user_update(name, role, Some(user.enabled))
        }
    };
    let mut parts: Vec<String> = users.iter().take(SHOWN).map(describe).collect();
    if users.len() > SHOWN {
        parts.push(format!("{} more", users.len() - SHOWN));
    }
    if parts.is_empty() { "the history of ACL files".to_owned() } else { parts.join(", ") }
}

fn describe_placement(changes: &[PlacementChange]) -> String {
    let [mut promoted, mut restarted, mut handed_over] = [0; 3];
    for change in changes {
        match change.kind {
            PlacementKind::Promote { .. } => promoted += 1,
            PlacementKind::Restart { .. } | PlacementKind::Resume { .. } => restarted += 1,
            PlacementKind::HandOver { .. } => handed_over += 1,
            PlacementKind::Seats => {}
        }
    }
    let partitions = changes.len();
    format!("{partitions} partitions: {promoted} promoted, {restarted} restarted, {handed_over} handed over")
}
