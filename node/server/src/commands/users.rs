//! ACL SETUSER and ACL DELUSER, which change the users in the cluster metadata.

use super::{Request, config};
use crate::access::auth::password_digest;
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_access::DEFAULT_USER;
use predis_acl::{
    Author, ChangeError, ChannelDefault, InvalidRule, RuleError, SetUser, action_to_store, change_users,
};
use predis_meta::{ACL_VERSION, ClusterState};
use predis_resp::{Reply, Role};
use predis_settings::ACL_PUBSUB_DEFAULT;
use predis_types::lock;
use std::{collections::BTreeMap, sync::Mutex};

impl Request<'_> {
    /// Returns the client as the author of changes to users.
    pub(super) fn author(&self) -> Author {
        let identity = self.session.identity();
        // A client without a password is an admin of an open cluster. In standalone mode it only stands for Redis's default user.
        let manages_tokens = identity.as_ref().is_some_and(|identity| {
            let is_open_admin = !identity.has_password() && !self.server.context.is_standalone();
            identity.role == Role::Admin && (identity.has_token() || identity.is_anonymous() && is_open_admin)
        });
        Author { tenant: self.session.tenant(), manages_tokens }
    }

    /// Returns `acl-pubsub-default`.
    pub(super) fn channel_default(&self) -> ChannelDefault {
        let allows_all = self.server.context.tunables.number(ACL_PUBSUB_DEFAULT) != 0;
        if allows_all { ChannelDefault::All } else { ChannelDefault::None }
    }

    /// Returns the digest of `requirepass` in hexadecimal, if the node has that password.
    pub(super) fn requirepass(&self) -> Option<String> {
        password_digest(&self.server.context).map(|digest| digest.to_string())
    }

    /// Returns the client's error for a change of users that is not possible.
    pub(super) fn change_error(&self, error: ChangeError) -> Error {
        match error {
            ChangeError::Rule(InvalidRule { rule, error: error @ RuleError::UnmatchedParenthesis }) => {
                Error::Raw(format!("ERR {error} starting at '{}'.", quoted(&rule)))
            }
            ChangeError::Rule(InvalidRule { rule, error }) => {
                Error::Raw(format!("ERR Error in ACL SETUSER modifier '{}': {error}", quoted(&rule)))
            }
            ChangeError::HasTokens => Error::Raw(format!(
                "NOPERM User {} has no permissions to run the '{}' command on a user who has tokens: manage that user with \
                 `predis ctl users`",
                self.session.user(),
                self.spec.name
            )),
            ChangeError::ClusterTooOld => self.failure(
                &"until all nodes are upgraded, a user needs `~* &*`, the commands +@read, +@read +@write or +@all, and \
                  passwords of at least 16 bytes",
            ),
            ChangeError::Rejected(rejected) => self.failure(&rejected),
        }
    }

    /// Applies rules to the user called `name`.
    pub(super) async fn set_user(
        &self,
        name: &str,
        rules: &[Bytes],
        requirepass: Option<&str>,
    ) -> Result<(), Error> {
        let now_ms = self.server.context.clock.wall_ms();
        let command = SetUser {
            author: self.author(),
            name,
            rules,
            channels: self.channel_default(),
            requirepass,
            now_ms,
        };
        let stored = || self.server.context.meta.published().state.users().get(name).cloned();
        let is_new = stored().is_none();
        // A cluster with members of the previous release needs several actions, and the rules must be applied only once.
        let target = Mutex::new(None);
        let next_action = |state: &ClusterState| {
            let mut target = lock(&target);
            let user = target.take().map_or_else(|| command.user(state), Ok)?;
            let action = action_to_store(state, name, user.as_ref());
            if state.metadata_version() < ACL_VERSION {
                *target = Some(user);
            }
            action
        };
        while self.propose(|state| next_action(state).map_err(|error| self.change_error(error))).await?
            && lock(&target).is_some()
        {}
        if let Some(user) = stored().filter(|_| is_new)
            && let added @ [_, ..] = &command.added_by_role(&user)[..]
        {
            tracing::warn!(
                user = name,
                role = %user.role,
                commands = added.join(" "),
                "ACL SETUSER has made a user with a role, whose password is also a token for the admin API. The role adds these \
                 commands to the rules; to get the rules alone, add a rule for a single command, such as +ping"
            );
        }
        Ok(())
    }
}

/// Executes `ACL SETUSER name [rule ...]`. A new user is created in the caller's tenant.
pub(super) async fn set(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, rules) = (&request.args[2], &request.args[3..]);
    if name.iter().any(|byte| *byte == 0 || byte.is_ascii_whitespace()) {
        return Err(Error::Message("Usernames can't contain spaces or null characters"));
    }
    let name = &*String::from_utf8_lossy(name);
    let requirepass = request.requirepass().filter(|_| name == DEFAULT_USER);
    let removes_requirepass = requirepass.as_ref().is_some_and(|digest| {
        let state = request.server.context.meta.published().state;
        let mut default =
            predis_acl::Definition::of_default_user(state.users().get(DEFAULT_USER), Some(digest));
        default.apply(rules, request.channel_default()).is_ok() && !default.passwords.contains(digest)
    });
    request.set_user(name, rules, requirepass.as_deref()).await?;
    if removes_requirepass {
        config::clear_requirepass(request).await?;
    }
    Ok(Reply::ok())
}

/// Executes `ACL DELUSER name [name ...]` and replies with the number of users removed.
pub(super) async fn delete(request: &Request<'_>) -> Result<Reply, Error> {
    let names = &request.args[2..];
    if names.iter().any(|name| name == DEFAULT_USER) {
        return Err(Error::Message("The 'default' user cannot be removed"));
    }
    let author = request.author();
    let (mut removed, in_action) = (0, Mutex::new(0));
    let next_action = |state: &ClusterState| {
        let mut users = BTreeMap::new();
        for name in names {
            users.extend(
                author.find(state, &String::from_utf8_lossy(name))?.map(|user| (user.name.clone(), None)),
            );
        }
        match users.first_key_value() {
            // A cluster with members of the previous release removes one user at a time.
            Some((name, _)) if state.metadata_version() < ACL_VERSION => {
                *lock(&in_action) = 1;
                action_to_store(state, name, None)
            }
            _ => {
                *lock(&in_action) = users.len() as i64;
                change_users(state, users, None)
            }
        }
    };
    while request.propose(|state| next_action(state).map_err(|error| request.change_error(error))).await? {
        removed += *lock(&in_action);
    }
    Ok(removed.into())
}
