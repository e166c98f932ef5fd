//! [`AccessConfig`]: the users, renamed commands and internal token that a node starts with.

use predis_acl::{
    ChangeError, Definition, LoadedUsers, RENAMED_ADMIN_USER, Renames, UserList, action_to_record_file,
    plan_startup,
};
use predis_io::TextFile;
use predis_meta::{Action, ClusterState, DEFAULT_USER};
use predis_types::{NodeId, Secret, TokenDigest};

/// A node's configuration of access to its RESP ports.
#[derive(Clone, Debug, Default)]
pub struct AccessConfig {
    /// The token with which this process forwards the commands of users that have no token of their own, or that have ACL rules.
    /// It must be random, and new at each start. Only the cluster ports of members accept it.
    pub internal_token: Option<Secret>,
    /// The file of ACL LOAD and ACL SAVE.
    pub acl_file: Option<TextFile>,
    /// The users in that file or in the `user` lines of redis.conf, if the node has either.
    pub users: Option<UserList>,
    /// The commands that `rename-command` has renamed or disabled.
    pub renames: Renames,
}

impl AccessConfig {
    /// Returns the next change that gives the cluster the configured users, or `None` if there is none. It then logs the users
    /// whose lines do not apply.
    ///
    /// # Errors
    /// Why the node must not start.
    pub fn next_startup_action(
        &self,
        state: &ClusterState,
        node: NodeId,
        loaded: Option<&LoadedUsers>,
        requirepass: Option<TokenDigest>,
        now_ms: u64,
    ) -> Result<Option<Action>, String> {
        if let Some(action) = self.users.as_ref().and_then(|list| action_to_record_file(state, node, list)) {
            return Ok(Some(action));
        }
        let requirepass = requirepass.map(|digest| digest.to_string());
        let startup = plan_startup(state, self.users.as_ref(), loaded, requirepass.as_deref(), now_ms);
        let startup = startup.map_err(|error| match error {
            ChangeError::Rejected(rejected) => format!("ACL users cannot be loaded: {rejected}"),
            _ => "ACL users cannot be loaded until all members of the cluster have been upgraded: start this node without them first"
                .to_owned(),
        })?;
        if let Some(Action::ChangeUsers { users, .. }) = &startup.action {
            if users
                .get(RENAMED_ADMIN_USER)
                .is_some_and(|user| user.as_ref().is_some_and(|user| !user.tokens.is_empty()))
            {
                tracing::info!(
                    "this node's configuration has a user admin, so the user with the admin token is now {RENAMED_ADMIN_USER}"
                );
            }
            for (user, _) in
                users.iter().filter(|(name, user)| user.is_none() && state.users().contains_key(*name))
            {
                tracing::warn!(
                    user,
                    "removing the rules of a user that this node's configuration no longer has"
                );
            }
        }
        let default = Definition::of_default_user(state.users().get(DEFAULT_USER), requirepass.as_deref());
        if startup.action.is_none() && requirepass.is_some_and(|digest| !default.passwords.contains(&digest))
        {
            tracing::warn!(
                "requirepass has no effect, because ACL rules have given the default user other passwords: CONFIG SET requirepass \
                 replaces them"
            );
        }
        if startup.action.is_none() && !startup.reserved.is_empty() {
            tracing::warn!(
                users = startup.reserved.join(" "),
                "skipping the lines of these users, because users with tokens or of other tenants have their names: remove those \
                 with `predis ctl users remove`, and run ACL LOAD"
            );
        }
        if startup.action.is_none() && !startup.skipped.is_empty() {
            let remedy = if self.acl_file.is_some() {
                "ACL LOAD applies the file, and ACL SAVE updates it"
            } else {
                "ACL SETUSER changes a user, and CONFIG REWRITE updates the configuration file"
            };
            tracing::warn!(
                users = startup.skipped.join(" "),
                "keeping the cluster's version of these users, because it is newer than this node's configuration: {remedy}"
            );
        }
        Ok(startup.action)
    }
}
