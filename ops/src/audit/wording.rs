//! Turns audit entries into sentences, with names in place of ids. An entry of an unknown form is shown as it was logged.

use predis_proto::admin::{Event, Refusal, StatusReply};
use std::collections::BTreeMap;

/// The names of nodes and tenants, by their ids as the audit log writes them.
#[derive(Debug, Default)]
pub(super) struct Names {
    nodes: BTreeMap<String, String>,
    tenants: BTreeMap<String, String>,
}

impl Names {
    /// Takes the names from the cluster's status, and those of removed nodes and tenants from the changes that added them.
    pub(super) fn new(status: &StatusReply, changes: &[Event]) -> Names {
        let mut names = Names::default();
        for change in changes {
            match (change.action.as_str(), &words(&change.subject)[..]) {
                ("issue_node", ["node", id, name]) => names.nodes.insert(id.to_string(), name.to_string()),
                ("create_tenant", ["tenant", id, name]) => {
                    names.tenants.insert(id.to_string(), name.to_string())
                }
                _ => None,
            };
        }
        names.nodes.extend(status.nodes.iter().map(|node| (node.id.to_string(), node.name.clone())));
        names
            .tenants
            .extend(status.tenants.iter().map(|tenant| (tenant.id.to_string(), tenant.name.clone())));
        names
    }

    /// Returns the name for a node's id, which may be followed by a slash and an incarnation.
    pub(super) fn node(&self, id: &str) -> String {
        let id = id.split_once('/').map_or(id, |(id, _)| id);
        self.nodes.get(id).cloned().unwrap_or_else(|| format!("node {id}"))
    }

    fn tenant<'n>(&'n self, id: &'n str) -> &'n str {
        self.tenants.get(id).map_or(id, String::as_str)
    }
}

fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}

fn capitalized(text: &str) -> String {
    let mut characters = text.chars();
    characters.next().into_iter().flat_map(char::to_uppercase).chain(characters).collect()
}

fn as_logged(action: &str, subject: &str) -> String {
    format!("{}: {subject}", capitalized(&action.replace(['_', '-'], " ")))
}

/// Returns the name of the user, node or part of the cluster that made a change.
pub(super) fn actor(actor: &str, names: &Names) -> String {
    match actor.split_once(':') {
        Some(("user", name)) => name.to_owned(),
        // A starting node appends a number that is unique to its process.
        Some(("node", rest)) => names.node(rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or(rest)),
        _ => actor.to_owned(),
    }
}

/// Describes a change of the cluster metadata.
pub(super) fn change(event: &Event, names: &Names) -> String {
    let Event { action, subject, .. } = event;
    let words = words(subject);
    let described = match words.first().copied() {
        _ if action == "place" => placement(&words),
        _ if action == "set_config" => Some(setting(subject, names)),
        Some("node") => node_change(event, &words, names),
        Some("user") => user_change(action, &words, names),
        Some("model") => model_change(action, subject, names),
        _ => other_change(action, &words, names),
    };
    described.unwrap_or_else(|| as_logged(action, subject))
}

fn node_change(event: &Event, words: &[&str], names: &Names) -> Option<String> {
    let node = names.node(words.get(1)?);
    Some(match (event.action.as_str(), &words[2..]) {
        ("issue_node", [_]) => format!("Added {node} to the cluster"),
        ("boot", []) => format!("Started {node} (incarnation {})", words[1].split_once('/')?.1),
        ("node_down", []) if event.actor.starts_with("node:") => format!("Stopped {node} cleanly"),
        ("node_down", []) => format!("Declared {node} down"),
        ("set_mode", ["draining"]) => format!("Began to drain {node}"),
        ("set_mode", ["leaving"]) => format!("Told {node} to leave the cluster"),
        ("set_mode", ["active"]) => format!("Activated {node}"),
        ("set_weight", [weight]) => format!("Set the weight of {node} to {weight}"),
        ("remove_node", []) => format!("Removed {node} from the cluster"),
        _ => return None,
    })
}

fn placement(words: &[&str]) -> Option<String> {
    let [all, "partitions:", promoted, "promoted,", restarted, "restarted,", handed_over, ..] = words else {
        return None;
    };
    let count = |word: &str| word.parse::<u32>().ok();
    let moved = count(promoted)?.checked_add(count(handed_over)?)?;
    let restarted = count(restarted)?;
    let reassigned = count(all)?.checked_sub(moved)?.checked_sub(restarted)?;
    let parts = [
        (moved, "promoted a primary for"),
        (restarted, "started or resumed"),
        (reassigned, "reassigned the replicas of"),
    ];
    let parts = parts.into_iter().filter(|(count, _)| *count > 0);
    let parts =
        parts.map(|(count, verb)| format!("{verb} {count} partition{}", if count == 1 { "" } else { "s" }));
    Some(capitalized(&parts.collect::<Vec<_>>().join(", and ")))
}

/// Rollouts and recoveries are stored as settings. The node replaces their subject with a sentence while it still has one.
fn setting(subject: &str, names: &Names) -> String {
    match subject.strip_prefix("config ") {
        Some("rollout") => "Changed a rollout".to_owned(),
        Some(name) => match name.strip_prefix("labels-of-node-") {
            Some(id) => format!("Updated the group and addresses of {}", names.node(id)),
            None => format!("Changed the setting {name}"),
        },
        None => capitalized(subject),
    }
}

fn user_change(action: &str, words: &[&str], names: &Names) -> Option<String> {
    let user = words.get(1)?;
    Some(match (action, &words[2..]) {
        ("create_user", ["tenant", tenant, role]) => {
            format!("Created user {user} with the role {role} in tenant {}", names.tenant(tenant))
        }
        ("update_user", [state @ ("enabled" | "disabled")]) => format!("{} user {user}", capitalized(state)),
        ("update_user", [role]) => format!("Gave user {user} the role {role}"),
        ("update_user", [role, state]) => format!("{} user {user} with the role {role}", capitalized(state)),
        ("remove_user", []) => format!("Removed user {user}"),
        ("add_token", ["token", id]) => format!("Added token {id} to user {user}"),
        ("add_token", ["token", id, "others", "until", until_ms]) => {
            let until = crate::utc(until_ms.parse::<f64>().ok()? / 1000.0, "%Y-%m-%d %H:%M:%S UTC");
            format!(
                "Added token {} to user {user}, whose other tokens expire by {until}",
                id.trim_end_matches(',')
            )
        }
        ("revoke_token", ["token", id]) => format!("Revoked token {id} of user {user}"),
        _ => return None,
    })
}

fn model_change(action: &str, subject: &str, names: &Names) -> Option<String> {
    let with_reason = subject.strip_suffix(": ").unwrap_or(subject);
    Some(match (action, &words(subject)[1..]) {
        ("add_model", [id, "tenant", tenant]) => {
            format!("Added model {id} as a candidate for tenant {}", names.tenant(tenant))
        }
        ("try_model", [id, "for", share, ..]) => {
            format!("Tried model {id} on {}% of the keys", share.parse::<f64>().ok()? / 100.0)
        }
        ("promote_model", _) => format!("Promoted {with_reason}"),
        ("refuse_model", _) => format!("Rejected {with_reason}"),
        ("roll_back_model", _) => format!("Rolled back {with_reason}"),
        _ => return None,
    })
}

fn other_change(action: &str, words: &[&str], names: &Names) -> Option<String> {
    Some(match (action, words) {
        ("create_cluster", _) => "Created the cluster".to_owned(),
        ("create_tenant", ["tenant", _, name]) => format!("Created tenant {name}"),
        ("update_tenant", ["tenant", id]) => format!("Changed the settings of tenant {}", names.tenant(id)),
        ("remove_tenant", ["tenant", id]) => format!("Removed tenant {}", names.tenant(id)),
        ("remove_tenant", ["tenant", id, ..]) => format!("Removed tenant {} and its users", names.tenant(id)),
        ("acquire_role", ["role", role, holder]) => {
            format!("Acquired the {role} lease on {}", names.node(holder))
        }
        ("release_role", ["role", role, _]) => format!("Released the {role} lease"),
        ("drop_indexes", ["tenant", tenant]) => {
            format!("Dropped all search indexes of tenant {}", names.tenant(tenant))
        }
        ("set_index", [change, "index", name @ .., "of", "tenant", tenant]) => {
            let verb = match *change {
                "create" => "Created",
                "drop" => "Dropped",
                _ => "Changed",
            };
            format!("{verb} the search index {} of tenant {}", name.join(" "), names.tenant(tenant))
        }
        ("change_libraries", [count, .., tenant]) => {
            format!("Changed {count} of the function libraries of tenant {}", names.tenant(tenant))
        }
        _ => return None,
    })
}

/// Describes a denied request.
pub(super) fn refusal(refusal: &Refusal) -> String {
    let what = match refusal.object.as_str() {
        "" => "a connection",
        object => object.strip_prefix("predis.admin.v1.").unwrap_or(object),
    };
    let why = match refusal.reason.as_str() {
        "certificate" => "the certificate was missing or invalid",
        "auth" => "the token was missing or invalid",
        "command" => "the user's role does not allow it",
        "tenant" => "it reaches beyond the user's tenant",
        "quota" => "the tenant's quota was exceeded",
        other => other,
    };
    format!("Denied {what}: {why}")
}

/// Describes something that a viewer did in the console.
pub(super) fn console_action(action: &str, subject: &str) -> String {
    match action {
        "command" => format!("Ran {subject}"),
        "acknowledge_incident" => format!("Acknowledged {subject}"),
        "set-prices" => format!("Changed the prices for savings: {subject}"),
        _ => as_logged(action, subject),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::{Node, Tenant};

    fn event(actor: &str, action: &str, subject: &str) -> Event {
        Event { actor: actor.into(), action: action.into(), subject: subject.into(), ..Event::default() }
    }

    fn names() -> Names {
        let status = StatusReply {
            nodes: vec![Node { id: 2, name: "east-2".into(), ..Node::default() }],
            tenants: vec![Tenant { id: 0, name: "default".into(), ..Tenant::default() }],
            ..StatusReply::default()
        };
        Names::new(
            &status,
            &[event("", "issue_node", "node 3 gone"), event("", "create_tenant", "tenant 4 shop")],
        )
    }

    #[test]
    fn changes_become_sentences_with_names() {
        for (action, subject, expected) in [
            ("create_cluster", "cluster 0123", "Created the cluster"),
            ("issue_node", "node 3 gone", "Added gone to the cluster"),
            ("boot", "node 2/5", "Started east-2 (incarnation 5)"),
            ("node_down", "node 2/5", "Declared east-2 down"),
            ("set_mode", "node 2 draining", "Began to drain east-2"),
            ("set_weight", "node 9 50", "Set the weight of node 9 to 50"),
            ("remove_node", "node 3", "Removed gone from the cluster"),
            (
                "place",
                "9 partitions: 1 promoted, 0 restarted, 0 handed over",
                "Promoted a primary for 1 partition, and reassigned the replicas of 8 partitions",
            ),
            ("remove_tenant", "tenant 4 and its users", "Removed tenant shop and its users"),
            (
                "create_user",
                "user ann tenant 0 admin",
                "Created user ann with the role admin in tenant default",
            ),
            ("update_user", "user ann disabled", "Disabled user ann"),
            ("update_user", "user ann operator", "Gave user ann the role operator"),
            (
                "add_token",
                "user ann token t2, others until 86400000",
                "Added token t2 to user ann, whose other tokens expire by 1970-01-02 00:00:00 UTC",
            ),
            ("set_config", "config require-auth", "Changed the setting require-auth"),
            ("set_config", "rollout 1 pauses", "Rollout 1 pauses"),
            ("acquire_role", "role trainer 2/1", "Acquired the trainer lease on east-2"),
            ("try_model", "model ab12 for 250 of 10000 keys", "Tried model ab12 on 2.5% of the keys"),
            ("roll_back_model", "model ab12: too slow", "Rolled back model ab12: too slow"),
            ("drop_indexes", "tenant 4", "Dropped all search indexes of tenant shop"),
            ("set_index", "drop index a b of tenant 4", "Dropped the search index a b of tenant shop"),
            (
                "change_libraries",
                "2 of the libraries of tenant 4",
                "Changed 2 of the function libraries of tenant shop",
            ),
        ] {
            assert_eq!(change(&event("supervisor", action, subject), &names()), expected);
        }
        assert_eq!(change(&event("node:2", "node_down", "node 2/5"), &names()), "Stopped east-2 cleanly");
    }

    #[test]
    fn an_unknown_or_malformed_change_is_shown_as_logged() {
        for (action, subject, expected) in [
            ("split_partition", "partition 7", "Split partition: partition 7"),
            ("set_mode", "node", "Set mode: node"),
            ("try_model", "model", "Try model: model"),
            ("place", "", "Place: "),
        ] {
            assert_eq!(change(&event("", action, subject), &names()), expected);
        }
    }

    #[test]
    fn actors_are_named() {
        let named = ["user:ann", "node:2", "node:2#9f3a", "supervisor"].map(|logged| actor(logged, &names()));
        assert_eq!(named, ["ann", "east-2", "east-2", "supervisor"]);
    }
}
