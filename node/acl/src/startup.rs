//! Decides which of the users in a starting node's configuration are stored in the cluster metadata.
//!
//! The metadata outlives the process, and other nodes change it. A file may therefore be older than the users that it describes,
//! and must not bring back what was removed since. The cluster remembers every line that it has loaded or saved, so an edit can
//! be told from a stale line.

use crate::set_user::supports_rules;
use crate::user_list::{file_users, fingerprint, from_file, is_reserved, line_fingerprint};
use crate::{ChangeError, Definition, UserList, change_users};
use predis_meta::{Action, ClusterState, DEFAULT_USER, User};
use std::collections::{BTreeMap, BTreeSet};

/// What a starting node does with its configured users.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Startup {
    /// The change to commit, after which the plan must be made again.
    pub action: Option<Action>,
    /// The users that stay although their lines differ or are gone.
    pub skipped: Vec<String>,
}

/// Plans the start of a node. `list` is `None` if the node has neither an ACL file nor `user` lines. `requirepass` is the digest
/// of its password.
///
/// # Errors
/// Fails if the list restricts anything, and the cluster cannot store ACL rules yet.
pub fn plan_startup(
    state: &ClusterState,
    list: Option<&UserList>,
    requirepass: Option<&str>,
    now_ms: u64,
) -> Result<Startup, ChangeError> {
    let planner = Planner {
        state,
        history: state.acl_history().iter().copied().collect(),
        is_alone: state.nodes().len() == 1,
    };
    let Some(list) = list else { return planner.without_list() };
    if !supports_rules(state) {
        // Members of the previous release start with such a line, so a rolling upgrade has to as well.
        let is_compatible = |(name, definition): (&String, &Definition)| {
            name == DEFAULT_USER
                && definition.is_enabled
                && definition.nopass
                && definition.allows_all_but_channels()
        };
        return list.users.iter().all(is_compatible).then(Startup::default).ok_or(ChangeError::ClusterTooOld);
    }

    let mut users = BTreeMap::new();
    let mut skipped = Vec::new();
    for (name, definition) in &list.users {
        let stored = state.users().get(name);
        let is_default = name == DEFAULT_USER;
        let current = if is_default {
            Some(Definition::of_default_user(stored, None))
        } else {
            stored.map(Definition::of_user)
        };
        if is_reserved(state, name) {
            skipped.push(name.clone());
        } else if planner.applies(list, name, definition, current.as_ref()) {
            users.insert(name.clone(), from_file(state, name, definition, now_ms));
        } else if let Some(mut open) =
            current.filter(|current| is_default && current.nopass && !definition.nopass)
            && requirepass.is_none()
        {
            // A node whose file asks for a password never starts without one.
            open.nopass = false;
            open.passwords.clone_from(&definition.passwords);
            users.insert(name.clone(), crate::set_user::stored_user(name, &open, stored, now_ms));
        } else if !is_default || !is_same(definition, &Definition::of_default_user(stored, requirepass)) {
            skipped.push(name.clone());
        }
    }
    let is_new_list = !planner.history.contains(&list.fingerprint());
    for user in file_users(state).filter(|user| !list.users.contains_key(&user.name)) {
        let was_listed = planner.history.contains(&fingerprint(user.name.as_bytes()));
        let is_removed = if user.name == DEFAULT_USER {
            // That gives it all permissions, so it needs another password.
            is_new_list && planner.is_alone && is_from_file(user) && requirepass.is_some()
        } else if planner.is_alone {
            is_new_list || is_from_file(user)
        } else {
            // An empty file is more likely to be damaged than to speak for the whole cluster.
            is_new_list && !list.users.is_empty()
        };
        if was_listed && is_removed {
            users.insert(user.name.clone(), None);
        } else if was_listed && is_from_file(user) {
            skipped.push(user.name.clone());
        }
    }
    Ok(Startup { action: change_users(state, users, Some(list.extend_history(state)))?, skipped })
}

struct Planner<'s> {
    state: &'s ClusterState,
    history: BTreeSet<u64>,
    /// Whether the starting node is the only member, so that no other node can have a newer file.
    is_alone: bool,
}

impl Planner<'_> {
    /// Returns true if a line replaces the `current` definition of its user.
    fn applies(&self, list: &UserList, name: &str, line: &Definition, current: Option<&Definition>) -> bool {
        if current.is_some_and(|current| is_same(current, line)) {
            return true;
        }
        let grants_nothing_new = current.is_some_and(|current| line.is_within(current));
        let was_changed_by_command = match self.state.users().get(name) {
            Some(user) => !is_from_file(user),
            None => name != DEFAULT_USER && self.history.contains(&fingerprint(name.as_bytes())),
        };
        let was_seen = |line: &Definition| self.history.contains(&line_fingerprint(name, line));
        let other_reading = list.with_other_channels.get(name);
        // Only `acl-pubsub-default` has changed since the user was made from this line.
        if !was_changed_by_command
            && current.zip(other_reading).is_some_and(|(current, other)| is_same(current, other))
        {
            return self.is_alone || !was_seen(line);
        }
        if was_seen(line) || other_reading.is_some_and(was_seen) {
            // An earlier line is either stale or a deliberate return to it, and only taking rights away is safe in both cases.
            self.is_alone && !was_changed_by_command && grants_nothing_new
        } else {
            // With several nodes, a line that the cluster has not seen may still be older than the last command.
            self.is_alone || !was_changed_by_command || grants_nothing_new
        }
    }

    /// Plans the start of a node that has no users in its configuration. A sole member drops those that came from a file, as
    /// Redis would. It forgets their lines, so that they return if the file was only left out by mistake.
    fn without_list(&self) -> Result<Startup, ChangeError> {
        let dropped: Vec<&User> =
            file_users(self.state).filter(|user| self.is_alone && is_from_file(user)).collect();
        let forgotten: BTreeSet<u64> =
            dropped.iter().map(|user| line_fingerprint(&user.name, &Definition::of_user(user))).collect();
        let history = self.state.acl_history().iter().copied().filter(|entry| !forgotten.contains(entry));
        let users = dropped.iter().map(|user| (user.name.clone(), None)).collect();
        Ok(Startup { action: change_users(self.state, users, Some(history.collect()))?, skipped: Vec::new() })
    }
}

fn is_from_file(user: &User) -> bool {
    user.acl.as_ref().is_some_and(|acl| acl.is_from_file)
}

fn is_same(one: &Definition, other: &Definition) -> bool {
    line_fingerprint("", one) == line_fingerprint("", other)
}
