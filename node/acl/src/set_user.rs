//! ACL SETUSER: computes a stored user from its rules, and the action that stores it.

use crate::commands::CommandRules;
use crate::definition::digest_of;
use crate::roles::role_after;
use crate::{ChannelDefault, Definition, InvalidRule, Permissions};
use predis_meta::{
    ACL_VERSION, Action, ClusterState, DEFAULT_USER, NewToken, NewUser, Rejected, Token, USER_NAMES_VERSION,
    User, UserRole, limits,
};
use predis_resp::CommandId;
use predis_types::{TenantId, limits::MAX_TOKENS};
use std::collections::BTreeMap;

/// The client that changes users.
#[derive(Clone, Copy, Debug)]
pub struct Author {
    /// The client's tenant. Only users of the default tenant reach the users of other tenants.
    pub tenant: TenantId,
    /// Whether the client has the admin role on the admin API. Tokens are valid there, so nobody else may create a token or
    /// change a user who has one.
    pub manages_tokens: bool,
}

/// Why users cannot be changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeError {
    /// A rule is invalid.
    Rule(InvalidRule),
    /// The user has tokens, and the author does not manage tokens.
    HasTokens,
    /// The cluster has members of a release without ACL rules.
    ClusterTooOld,
    /// The metadata cannot hold the user.
    Rejected(Rejected),
}

impl Author {
    /// Returns true if the author may see the users of `tenant`.
    pub fn reaches(&self, tenant: TenantId) -> bool {
        self.tenant == TenantId::default() || self.tenant == tenant
    }

    /// Returns the stored user called `name`, if it exists and the author may see it.
    ///
    /// # Errors
    /// Fails if the author may see the user but not change it.
    pub fn find<'s>(&self, state: &'s ClusterState, name: &str) -> Result<Option<&'s User>, ChangeError> {
        match state.users().get(name).filter(|user| self.reaches(user.tenant)) {
            Some(user) if !user.tokens.is_empty() && !self.manages_tokens => Err(ChangeError::HasTokens),
            found => Ok(found),
        }
    }
}

/// An ACL SETUSER command.
pub struct SetUser<'a, A> {
    /// The client that sent it.
    pub author: Author,
    /// The user's name.
    pub name: &'a str,
    /// The rules.
    pub rules: &'a [A],
    /// `acl-pubsub-default`.
    pub channels: ChannelDefault,
    /// The digest of the node's `requirepass`, which counts as a password of the default user.
    pub requirepass: Option<&'a str>,
    /// The time in milliseconds since the Unix epoch.
    pub now_ms: u64,
}

impl<A: AsRef<[u8]>> SetUser<'_, A> {
    /// Returns the user after the rules. It is `None` for a default user who need not be stored.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub fn user(&self, state: &ClusterState) -> Result<Option<User>, ChangeError> {
        limits::user_name(self.name).map_err(ChangeError::Rejected)?;
        let found = self.author.find(state, self.name)?;
        let is_default = self.name == DEFAULT_USER;
        let is_hidden = found.is_none() && state.users().contains_key(self.name);
        if is_hidden || is_default && !self.author.reaches(TenantId::default()) {
            let taken = Rejected::Taken { what: "user name".into(), name: self.name.to_owned() };
            return Err(ChangeError::Rejected(taken));
        }
        if !is_default {
            return self.named_user(state, found).map(Some);
        }
        let mut definition = Definition::of_default_user(found, self.requirepass);
        definition.apply(self.rules, self.channels).map_err(ChangeError::Rule)?;
        // While `requirepass` is the only password, its digest stays out of the cluster metadata.
        let was_open = Definition::of_default_user(found, None).nopass;
        if was_open && self.requirepass.is_some_and(|digest| definition.passwords == [digest]) {
            definition.nopass = true;
            definition.passwords.clear();
        }
        Ok(stored_user(self.name, &definition, found, self.now_ms))
    }

    /// Returns the commands that `user` has through its role, although the rules alone would not allow them.
    pub fn added_by_role(&self, user: &User) -> Vec<&'static str> {
        let mut written = Definition::new(self.channels);
        if !user.has_role_commands() || written.apply(self.rules, self.channels).is_err() {
            return Vec::new();
        }
        let stored = Definition::of_user(user);
        stored.root().commands.beyond(&written.root().commands).map(|spec| spec.name).collect()
    }

    fn named_user(&self, state: &ClusterState, found: Option<&User>) -> Result<User, ChangeError> {
        let mut user = found.cloned().unwrap_or_else(|| User {
            tenant: self.author.tenant,
            ..new_user(self.name, &Definition::new(self.channels), self.now_ms)
        });
        user.tokens.retain(|token| token.expires_at_ms.is_none_or(|expiry_ms| expiry_ms > self.now_ms));
        let before = Definition::of_user(&user);
        let role = self.role(&user, &before);

        // For a user with a role, revoking a token that is already gone is no error.
        let tolerates_absence = role.is_some() && user.has_role_commands();
        let mut after = before.clone();
        if tolerates_absence {
            for rule in self.rules.iter().map(AsRef::as_ref) {
                let is_absent = |digest| !after.passwords.contains(&digest);
                if !(matches!(rule, [b'<' | b'!', ..]) && digest_of(rule).is_ok_and(is_absent)) {
                    after.apply(&[rule], self.channels).map_err(ChangeError::Rule)?;
                }
            }
        } else {
            after.apply(self.rules, self.channels).map_err(ChangeError::Rule)?;
        }
        user.enabled = after.is_enabled;
        user.tokens.retain(|token| after.passwords.contains(&token.hash));

        // Until a new user has a token, its rules keep their exact meaning, if the cluster can store them.
        let needs_role = !after.passwords.is_empty() || user.has_role_commands() || !supports_rules(state);
        let has_role_commands = match role.filter(|_| needs_role && self.can_be_tokens(state, &after)) {
            Some(role) => {
                user.role = role;
                after.passwords.iter().for_each(|digest| add_token(&mut user, digest, self.now_ms));
                true
            }
            None if user.has_role_commands()
                && after.other_selectors().is_empty()
                && after.root().commands == before.root().commands =>
            {
                true
            }
            None => {
                user.role = user.role.min(highest_role_within(&after));
                false
            }
        };
        after.passwords.retain(|digest| user.tokens.iter().all(|token| token.hash != *digest));
        if has_role_commands {
            after.selectors[0].commands = CommandRules::uniform(false);
        }
        let is_plain = has_role_commands
            && after.root().has_all_keys_and_channels()
            && !after.nopass
            && after.passwords.is_empty();
        user.acl = (!is_plain).then(|| predis_meta::Acl { has_role_commands, ..after.to_stored() });
        Ok(user)
    }

    /// Returns the role that the rules give `user`, if they stand for one and may make tokens.
    fn role(&self, user: &User, before: &Definition) -> Option<UserRole> {
        let has_password = user.acl.as_ref().is_some_and(|acl| acl.nopass || !acl.passwords.is_empty());
        if !self.author.manages_tokens || has_password || limits::name("name", self.name).is_err() {
            return None;
        }
        let current = if user.has_role_commands() {
            Some(user.role)
        } else if user.tokens.is_empty() && before.other_selectors().is_empty() {
            let root = before.root();
            role_after(None, &[root.key_rules(), root.channel_rules(), root.command_rules()].concat()).ok()?
        } else {
            return None;
        };
        role_after(current, self.rules).ok()?
    }

    /// Returns true if each of the passwords can be a token, which has to identify its user.
    fn can_be_tokens(&self, state: &ClusterState, definition: &Definition) -> bool {
        let others = state.users().values().filter(|user| user.name != self.name);
        definition.passwords.len() <= MAX_TOKENS
            && !others.flat_map(|user| &user.tokens).any(|token| definition.passwords.contains(&token.hash))
    }
}

/// Returns the highest role that a user's tokens may keep on the admin API, so that they give back nothing that rules took.
fn highest_role_within(definition: &Definition) -> UserRole {
    let permissions = Permissions::of_definition(definition);
    let allows = |id| permissions.allows_command(id);
    let candidates = [
        (UserRole::Admin, permissions.is_admin()),
        (UserRole::Operator, allows(CommandId::ConfigGet)),
        (UserRole::ReadWrite, allows(CommandId::Set)),
    ];
    candidates.into_iter().find(|(_, is_kept)| *is_kept).map_or(UserRole::ReadOnly, |(role, _)| role)
}

fn add_token(user: &mut User, digest: &str, now_ms: u64) {
    if user.tokens.iter().all(|token| token.hash != digest) {
        let id = free_token_id(user);
        user.tokens.push(Token { id, hash: digest.to_owned(), created_at_ms: now_ms, expires_at_ms: None });
    }
}

fn free_token_id(user: &User) -> String {
    let mut ids = (1..=user.tokens.len() + 1).map(|number| format!("acl-{number}"));
    ids.find(|id| user.tokens.iter().all(|token| token.id != *id)).expect("there are more ids than tokens")
}

/// Returns a user of the default tenant who has no tokens. Its role matters only if it gets one.
fn new_user(name: &str, definition: &Definition, now_ms: u64) -> User {
    User {
        name: name.to_owned(),
        tenant: TenantId::default(),
        role: UserRole::ReadOnly,
        enabled: definition.is_enabled,
        tokens: Vec::new(),
        created_at_ms: now_ms,
        acl: Some(definition.to_stored()),
    }
}

/// Returns the user without tokens that replaces `current`, or `None` for a default user who need not be stored.
pub(crate) fn stored_user(
    name: &str,
    definition: &Definition,
    current: Option<&User>,
    now_ms: u64,
) -> Option<User> {
    let created_at_ms = current.map_or(now_ms, |user| user.created_at_ms);
    let is_implicit = name == DEFAULT_USER && definition.is_unchanged_default();
    (!is_implicit).then(|| new_user(name, definition, created_at_ms))
}

pub(crate) fn supports_rules(state: &ClusterState) -> bool {
    state.metadata_version() >= ACL_VERSION
}

/// Returns the action that gives the cluster these users and this ACL history, or `None` if it has them.
///
/// # Errors
/// Fails if there is a change, and the cluster cannot store ACL rules yet.
pub fn change_users(
    state: &ClusterState,
    mut users: BTreeMap<String, Option<User>>,
    acl_history: Option<Vec<u64>>,
) -> Result<Option<Action>, ChangeError> {
    users.retain(|name, user| state.users().get(name) != user.as_ref());
    let acl_history = acl_history.filter(|history| history != state.acl_history());
    if users.is_empty() && acl_history.is_none() {
        return Ok(None);
    }
    if !supports_rules(state) {
        return Err(ChangeError::ClusterTooOld);
    }
    if let Some(name) = users.keys().find(|name| !limits::is_plain_user_name(name))
        && state.metadata_version() < USER_NAMES_VERSION
    {
        let rule = "must be at most 64 ASCII characters until all nodes are upgraded".into();
        return Err(ChangeError::Rejected(Rejected::Invalid {
            field: "name".into(),
            value: name.clone(),
            rule,
        }));
    }
    Ok(Some(Action::ChangeUsers { expect: state.users_digest(), users, acl_history }))
}

/// Returns the next action that stores or removes a user, or `None` if the cluster is as wanted. One action is enough unless the
/// cluster has members of a release without ACL rules.
///
/// # Errors
/// Fails if such a cluster cannot store the user.
pub fn action_to_store(
    state: &ClusterState,
    name: &str,
    wanted: Option<&User>,
) -> Result<Option<Action>, ChangeError> {
    let current = state.users().get(name);
    if supports_rules(state) || wanted.is_some_and(|user| user.acl.is_some()) {
        return change_users(state, [(name.to_owned(), wanted.cloned())].into(), None);
    }
    let name = name.to_owned();
    Ok(match (current, wanted) {
        (None, None) => None,
        (Some(_), None) => Some(Action::RemoveUser { name }),
        (None, Some(&User { tenant, role, .. })) => {
            Some(Action::CreateUser { user: NewUser { name, tenant, role, tokens: Vec::new() } })
        }
        // The role and the enabled flag change first, so that a new token never has the old permissions.
        (Some(current), Some(wanted)) if (current.enabled, current.role) != (wanted.enabled, wanted.role) => {
            Some(Action::UpdateUser { name, role: Some(wanted.role), enabled: Some(wanted.enabled) })
        }
        (Some(current), Some(wanted)) => {
            let missing_in =
                |user: &User, token: &Token| user.tokens.iter().all(|own| own.hash != token.hash);
            let revoked = current.tokens.iter().find(|token| missing_in(wanted, token));
            let added = wanted.tokens.iter().find(|token| missing_in(current, token));
            match (added, revoked) {
                // Adding comes first, so that an admin who replaces a token is never locked out in between.
                (Some(token), _) if current.tokens.len() < MAX_TOKENS => {
                    let id = free_token_id(current);
                    let token = NewToken { id, hash: token.hash.clone(), expires_at_ms: None };
                    Some(Action::AddToken { user: name, token, others_expire_at_ms: None })
                }
                (_, revoked) => revoked.map(|token| Action::RevokeToken { user: name, id: token.id.clone() }),
            }
        }
    })
}
