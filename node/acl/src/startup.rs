//! Decides which of the users in a starting node's configuration are stored in the cluster metadata.
//!
//! The metadata outlives the process, and commands and other nodes change it. So a node applies only the edits since it last loaded
//! its file. A node that has never loaded one relies on the cluster's history of all lines, by which it tells a stale line from a
//! new one, and on the files of the other members.

use crate::member_files::is_unanimous;
use crate::merge::{Versions, merge};
use crate::set_user::{stored_user, supports_rules};
use crate::user_list::{file_users, fingerprint, from_file, is_reserved, line_fingerprint};
use crate::{ADMIN_USER, ChangeError, Definition, LoadedUsers, UserList, change_users};
use predis_meta::{Action, ClusterState, DEFAULT_USER, User};
use std::collections::{BTreeMap, BTreeSet};

/// What a starting node does with its configured users.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Startup {
    /// The change to commit, after which the plan must be made again.
    pub action: Option<Action>,
    /// The users that stay although their lines differ or are gone.
    pub skipped: Vec<String>,
    /// The names in the file that belong to users with tokens, or to other tenants.
    pub reserved: Vec<String>,
}

/// Plans the start of a node. `list` is `None` if the node has neither an ACL file nor `user` lines. `loaded` is what it last
/// loaded, and `requirepass` is the digest of its password.
///
/// # Errors
/// Fails if the list restricts anything, and the cluster cannot store ACL rules yet.
pub fn plan_startup(
    state: &ClusterState,
    list: Option<&UserList>,
    loaded: Option<&LoadedUsers>,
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

    let mut users = BTreeMap::from_iter(list.renamed_admin(state));
    let frees_admin = !users.is_empty();
    let is_agreed = !list.users.is_empty() && is_unanimous(state, list);
    let mut skipped = Vec::new();
    let mut reserved = Vec::new();
    for (name, definition) in &list.users {
        let stored = state.users().get(name);
        let is_default = name == DEFAULT_USER;
        let current = if is_default {
            Some(Definition::of_default_user(stored, None))
        } else {
            stored.map(Definition::of_user)
        };
        let verdict = match loaded {
            _ if frees_admin && name == ADMIN_USER => Verdict::Replace,
            _ if is_reserved(state, name) => {
                reserved.push(name.clone());
                continue;
            }
            Some(loaded) => planner.after_edit(loaded, list, name, current.as_ref()),
            None if is_agreed && stored.is_some_and(is_from_file) => Verdict::Replace,
            None => Verdict::replace_if(planner.applies(list, name, definition, current.as_ref())),
        };
        if verdict == Verdict::Replace {
            users.insert(name.clone(), from_file(state, name, definition, now_ms));
        } else if let Verdict::Merge(merged) = verdict {
            users.insert(name.clone(), stored_user(name, &merged, stored, now_ms));
            skipped.push(name.clone());
        } else if let Some(mut open) =
            current.filter(|current| is_default && current.nopass && !definition.nopass)
            && requirepass.is_none()
        {
            // A node whose file asks for a password never starts without one.
            open.nopass = false;
            open.passwords.clone_from(&definition.passwords);
            users.insert(name.clone(), stored_user(name, &open, stored, now_ms));
        } else if !is_default || !is_same(definition, &Definition::of_default_user(stored, requirepass)) {
            skipped.push(name.clone());
        }
    }
    for user in file_users(state).filter(|user| !list.users.contains_key(&user.name)) {
        let was_listed = planner.history.contains(&fingerprint(user.name.as_bytes()));
        let is_gone = match loaded {
            Some(loaded) => loaded.list.users.contains_key(&user.name) && !is_truncated(state, list, loaded),
            None => {
                is_agreed && is_from_file(user) || was_listed && planner.is_gone_from_first_file(list, user)
            }
        };
        // Without its rules the default user has all permissions, so it needs another password.
        let may_go =
            user.name != DEFAULT_USER || planner.is_alone && is_from_file(user) && requirepass.is_some();
        if is_gone && may_go {
            users.insert(user.name.clone(), None);
        } else if was_listed && is_from_file(user) {
            skipped.push(user.name.clone());
        }
    }
    Ok(Startup { action: change_users(state, users, Some(list.extend_history(state)))?, skipped, reserved })
}

/// Returns what a node should remember once its plan has no action left, or `None` if that is still `before`.
pub fn loaded_after_start(
    state: &ClusterState,
    list: Option<&UserList>,
    before: Option<&LoadedUsers>,
) -> Option<LoadedUsers> {
    let loaded = match (list, before) {
        _ if !supports_rules(state) => return None,
        (Some(list), Some(before)) if is_truncated(state, list, before) => return None,
        (Some(list), _) => LoadedUsers::new(list, state),
        // A sole member has dropped the users of its file, which is like loading an empty one.
        (None, Some(_)) if state.nodes().len() == 1 => LoadedUsers::new(&UserList::default(), state),
        (None, _) => return None,
    };
    (Some(&loaded) != before).then_some(loaded)
}

/// Returns true if a file has lost several users and has none left. That is more likely damage than a decision for the whole cluster.
fn is_truncated(state: &ClusterState, list: &UserList, loaded: &LoadedUsers) -> bool {
    state.nodes().len() > 1 && list.users.is_empty() && loaded.list.users.len() > 1
}

/// What a line does to its user.
#[derive(PartialEq, Eq)]
enum Verdict {
    Keep,
    Replace,
    /// The user becomes this combination of the line and a command's changes.
    Merge(Definition),
}

impl Verdict {
    fn replace_if(applies: bool) -> Verdict {
        if applies { Verdict::Replace } else { Verdict::Keep }
    }
}

struct Planner<'s> {
    state: &'s ClusterState,
    history: BTreeSet<u64>,
    /// Whether the starting node is the only member, so that no other node can have a newer file.
    is_alone: bool,
}

impl Planner<'_> {
    /// Decides on the line of the user `name`, for a node that has `loaded` its file before.
    fn after_edit(
        &self,
        loaded: &LoadedUsers,
        list: &UserList,
        name: &str,
        current: Option<&Definition>,
    ) -> Verdict {
        let line = &list.users[name];
        let base = loaded.list.users.get(name);
        let are_same = |one: Option<&Definition>, other: Option<&Definition>| {
            one.zip(other).is_some_and(|(one, other)| is_same(one, other))
        };
        // A line that is unchanged may mean something else, because `acl-pubsub-default` has changed.
        if are_same(base, Some(line)) || are_same(base, list.with_other_channels.get(name)) {
            return Verdict::replace_if(are_same(current, Some(line)) || are_same(current, base));
        }
        if current.is_some_and(|current| line.is_within(current)) {
            return Verdict::Replace;
        }
        // Another node has applied this edit already, so what the user lacks of it was taken away afterwards.
        let entry = line_fingerprint(name, line);
        if self.history.contains(&entry) && !loaded.history.contains(&entry) {
            return Verdict::Keep;
        }
        let was_changed_by_command = self.state.users().get(name).is_some_and(|user| !is_from_file(user));
        match (base, current) {
            _ if self.is_alone => Verdict::Replace,
            (Some(_), None) => Verdict::Keep,
            _ if !was_changed_by_command => Verdict::Replace,
            (Some(base), Some(current)) => match merge(Versions { base, line, current }) {
                merged if is_same(&merged, line) => Verdict::Replace,
                merged => Verdict::Merge(merged),
            },
            (None, _) => Verdict::Keep,
        }
    }

    /// Returns true if a node's first file removes a user that an earlier file of the cluster had.
    fn is_gone_from_first_file(&self, list: &UserList, user: &User) -> bool {
        let is_new_list = !self.history.contains(&list.fingerprint());
        if self.is_alone {
            is_new_list || is_from_file(user) && user.name != DEFAULT_USER
        } else {
            is_new_list && !list.users.is_empty()
        }
    }

    /// Returns true if a line of a node's first file replaces the `current` definition of its user.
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
        Ok(Startup {
            action: change_users(self.state, users, Some(history.collect()))?,
            ..Startup::default()
        })
    }
}

fn is_from_file(user: &User) -> bool {
    user.acl.as_ref().is_some_and(|acl| acl.is_from_file)
}

fn is_same(one: &Definition, other: &Definition) -> bool {
    line_fingerprint("", one) == line_fingerprint("", other)
}
