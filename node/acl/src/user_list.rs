//! The users that an ACL file or the `user` lines of redis.conf define, and what ACL LOAD and ACL SAVE do with them.
//!
//! A file describes the users of the default tenant that have rules and no tokens. It never changes any other user, except
//! that the admin with the first token gives up its name, which the operator has not chosen.

use crate::set_user::stored_user;
use crate::{ChangeError, ChannelDefault, Definition, InvalidRule, RuleError, change_users};
use predis_meta::{Action, ClusterState, DEFAULT_USER, User, limits};
use predis_types::{TenantId, TokenDigest};
use std::collections::{BTreeMap, BTreeSet};

/// The user who gets the first token of a cluster that requires authentication.
pub const ADMIN_USER: &str = "admin";

/// That user's name once a file has defined an `admin` of its own.
pub const RENAMED_ADMIN_USER: &str = "predis-admin";

/// An invalid line of an ACL file. The message never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{line}: {message}")]
pub struct LineError {
    /// The line number, counted from 1.
    pub line: usize,
    /// What is wrong.
    pub message: String,
}

/// User definitions by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserList {
    /// The users.
    pub users: BTreeMap<String, Definition>,
    /// What each line would mean with the other value of `acl-pubsub-default`. A line is not new just because that has changed.
    pub(crate) with_other_channels: BTreeMap<String, Definition>,
}

impl UserList {
    /// Parses an ACL file. Its words are separated by blanks and have no quotes. A line that begins with `#` is a comment.
    ///
    /// # Errors
    /// Every invalid line.
    pub fn parse(text: &[u8], channels: ChannelDefault) -> Result<UserList, Vec<LineError>> {
        let mut list = UserList::default();
        let mut errors = Vec::new();
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        // A lone carriage return ends a line too, so that it cannot attach one user's rules to another.
        let lines = text
            .split(|byte| *byte == b'\n')
            .zip(1..)
            .flat_map(|(text, line)| text.split(|byte| *byte == b'\r').map(move |text| (text, line)));
        for (text, line) in lines {
            let words: Vec<&[u8]> =
                text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
            let result = match &words[..] {
                [] | [[b'#', ..], ..] => Ok(()),
                [keyword, name, rules @ ..] if keyword.eq_ignore_ascii_case(b"user") => {
                    list.add(name, rules, channels)
                }
                _ => Err("should start with user keyword followed by the username".to_owned()),
            };
            errors.extend(result.err().map(|message| LineError { line, message }));
        }
        if errors.is_empty() { Ok(list) } else { Err(errors) }
    }

    /// Adds the user of one line.
    ///
    /// # Errors
    /// What is wrong with the line. The message never contains a password.
    pub fn add<A: AsRef<[u8]>>(
        &mut self,
        name: &[u8],
        rules: &[A],
        channels: ChannelDefault,
    ) -> Result<(), String> {
        let name = String::from_utf8_lossy(name).into_owned();
        // If the name was left out, this may be a password.
        if limits::user_name(&name).is_err() {
            return Err(format!("the user name {}", limits::USER_NAME_RULE));
        }
        if self.users.contains_key(&name) {
            return Err(format!("Duplicate user '{name}' found"));
        }
        let mut definition = Definition::new(channels);
        definition.apply(rules, channels).map_err(|InvalidRule { rule, error }| match error {
            // An unknown name begins with `+` or `-`. Any other rule may be a mistyped password.
            RuleError::UnknownName => {
                format!(
                    "Error in applying operation '{}': {error}",
                    rule[..rule.len().min(128)].escape_ascii()
                )
            }
            _ => format!("Error in the rules of user '{name}': {error}"),
        })?;
        let other_channels =
            if channels == ChannelDefault::All { ChannelDefault::None } else { ChannelDefault::All };
        let mut other = Definition::new(other_channels);
        if other.apply(rules, other_channels).is_ok() {
            self.with_other_channels.insert(name.clone(), other);
        }
        self.users.insert(name, definition);
        Ok(())
    }

    /// Removes the default user's passwords from the list, because `requirepass` takes their place.
    pub fn open_default_user(&mut self) {
        for users in [&mut self.users, &mut self.with_other_channels] {
            if let Some(default) = users.get_mut(DEFAULT_USER) {
                default.passwords.clear();
                default.nopass = true;
            }
        }
    }

    /// Returns the cluster's users that a file can describe. `requirepass` is the digest of the node's password.
    pub fn of_cluster(state: &ClusterState, requirepass: Option<&str>) -> UserList {
        let users = file_users(state).map(|user| (user.name.clone(), Definition::of_user(user)));
        let default = Definition::of_default_user(state.users().get(DEFAULT_USER), requirepass);
        UserList { users: users.chain([(DEFAULT_USER.to_owned(), default)]).collect(), ..UserList::default() }
    }

    /// Returns the text of an ACL file.
    pub fn to_text(&self) -> Vec<u8> {
        self.users
            .iter()
            .flat_map(|(name, definition)| [definition.line(name), b"\n".to_vec()])
            .flatten()
            .collect()
    }

    /// Returns true if the list gives the default user passwords, and the one with this digest is not among them.
    pub fn replaces_password(&self, digest: &str) -> bool {
        let default = self.users.get(DEFAULT_USER);
        default.is_some_and(|default| !default.nopass && default.passwords.iter().all(|own| own != digest))
    }

    /// Returns a name in the list that belongs to a user whom files cannot change.
    pub fn conflict<'l>(&'l self, state: &ClusterState) -> Option<&'l str> {
        let frees_admin = self.renamed_admin(state).is_some();
        let mut names = self.users.keys().map(String::as_str);
        names.find(|name| is_reserved(state, name) && !(frees_admin && *name == ADMIN_USER))
    }

    /// Returns the admin with tokens under its new name, if this list needs its present one.
    pub(crate) fn renamed_admin(&self, state: &ClusterState) -> Option<(String, Option<User>)> {
        let admin = state.users().get(ADMIN_USER).filter(|_| self.users.contains_key(ADMIN_USER))?;
        let name = RENAMED_ADMIN_USER.to_owned();
        let is_free = !state.users().contains_key(&name) && !self.users.contains_key(&name);
        (is_free && admin.tenant == TenantId::default() && !admin.tokens.is_empty())
            .then(|| (name.clone(), Some(User { name, ..admin.clone() })))
    }

    /// Returns the action of ACL LOAD, which replaces all users that a file can describe. The list must have no
    /// [conflict](UserList::conflict).
    ///
    /// # Errors
    /// As [`change_users`].
    pub fn action_to_load(&self, state: &ClusterState, now_ms: u64) -> Result<Option<Action>, ChangeError> {
        let removed = file_users(state).map(|user| (user.name.clone(), None));
        let loaded = self
            .users
            .iter()
            .map(|(name, definition)| (name.clone(), from_file(state, name, definition, now_ms)));
        change_users(
            state,
            removed.chain(loaded).chain(self.renamed_admin(state)).collect(),
            Some(self.extend_history(state)),
        )
    }

    /// Returns the action that records that this list has been written to a file.
    ///
    /// # Errors
    /// As [`change_users`].
    pub fn action_after_saving(&self, state: &ClusterState) -> Result<Option<Action>, ChangeError> {
        let is_saved = |user: &&User| self.users.get(&user.name) == Some(&Definition::of_user(user));
        let marked =
            file_users(state).filter(is_saved).map(|user| (user.name.clone(), Some(mark(user.clone()))));
        change_users(state, marked.collect(), Some(self.extend_history(state)))
    }

    /// Returns the fingerprint of the whole list.
    pub(crate) fn fingerprint(&self) -> u64 {
        let lines =
            self.users.iter().flat_map(|(name, definition)| line_fingerprint(name, definition).to_le_bytes());
        fingerprint(&lines.collect::<Vec<u8>>())
    }

    /// Returns the cluster's ACL history with the fingerprints of this list, of its lines and of its names.
    pub(crate) fn extend_history(&self, state: &ClusterState) -> Vec<u64> {
        let of_users = self.users.iter().flat_map(|(name, definition)| {
            [fingerprint(name.as_bytes()), line_fingerprint(name, definition)]
        });
        let own: BTreeSet<u64> = of_users.chain([self.fingerprint()]).collect();
        let mut history = state.acl_history().to_vec();
        if !own.is_subset(&history.iter().copied().collect()) {
            // The entries of the current list move to the end, so that they are forgotten last.
            history.retain(|entry| !own.contains(entry));
            history.extend(own);
            history.drain(..history.len().saturating_sub(limits::MAX_ACL_HISTORY));
        }
        history
    }
}

/// Returns the first 64 bits of the SHA-256 of `text`.
pub(crate) fn fingerprint(text: &[u8]) -> u64 {
    u64::from_str_radix(&TokenDigest::of(text).to_string()[..16], 16).expect("a digest is hexadecimal")
}

/// Returns a fingerprint that is the same for every spelling of a definition.
pub(crate) fn line_fingerprint(name: &str, definition: &Definition) -> u64 {
    let stored = definition.to_stored();
    let flags = [definition.is_enabled, stored.nopass, stored.skips_sanitizing]
        .map(|flag| u8::from(flag).to_string());
    let selectors: Vec<String> = stored.selectors.iter().map(|words| words.join(" ")).collect();
    let parts = [name.to_owned(), flags.concat(), stored.passwords.join(" "), selectors.join("\n")];
    fingerprint(parts.join("\n").as_bytes())
}

/// Iterates over the stored users that a file can describe.
pub(crate) fn file_users(state: &ClusterState) -> impl Iterator<Item = &User> {
    state.users_of(TenantId::default()).filter(|user| user.tokens.is_empty() && user.acl.is_some())
}

/// Returns true if a user with this name exists, and a file cannot describe it.
pub(crate) fn is_reserved(state: &ClusterState, name: &str) -> bool {
    state.users().get(name).is_some_and(|user| user.tenant != TenantId::default() || !user.tokens.is_empty())
}

/// Returns the stored form of a file's definition.
pub(crate) fn from_file(
    state: &ClusterState,
    name: &str,
    definition: &Definition,
    now_ms: u64,
) -> Option<User> {
    stored_user(name, definition, state.users().get(name), now_ms).map(mark)
}

fn mark(mut user: User) -> User {
    if let Some(acl) = &mut user.acl {
        acl.is_from_file = true;
    }
    user
}
