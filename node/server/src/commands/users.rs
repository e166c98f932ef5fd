//! ACL SETUSER and ACL DELUSER, which change the users in the cluster metadata.
//!
//! Predis has roles instead of per-command and per-key rules. A rule that no role can express is rejected, so a user
//! never gets more permissions than the rules asked for.

use super::Request;
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_access::DEFAULT_USER;
use predis_meta::{Action, ClusterState, NewToken, NewUser, User, UserRole};
use predis_resp::Reply;
use predis_types::TokenDigest;
use std::collections::BTreeSet;

/// The minimum length of a password. A token identifies its user without a name and is stored as a single round of
/// SHA-256, so it must be too long to guess.
const MIN_TOKEN_BYTES: usize = 16;

/// The state that a user should have after the rules of ACL SETUSER are applied.
#[derive(Default)]
struct DesiredUser {
    is_enabled: bool,
    /// The role, or `None` while the rules allow no commands.
    role: Option<UserRole>,
    /// The SHA-256 digests of the user's tokens, in hexadecimal.
    hashes: BTreeSet<String>,
}

impl DesiredUser {
    /// Applies one Redis ACL rule, or rejects it if Predis cannot express it.
    fn apply_rule(&mut self, rule: &Bytes) -> Result<(), Error> {
        // `>` and `<` are followed by a password, `#` and `!` by its digest.
        let hash = || match rule[0] {
            b'>' | b'<' => TokenDigest::of(&rule[1..]).to_string(),
            _ => String::from_utf8_lossy(&rule[1..]).into_owned(),
        };
        match &rule.to_ascii_lowercase()[..] {
            word @ (b"on" | b"off") => self.is_enabled = word == b"on",
            b"reset" => *self = DesiredUser::default(),
            b"resetpass" => self.hashes.clear(),
            // Every user already has these permissions.
            b"~*" | b"allkeys" | b"&*" | b"allchannels" | b"+@connection" | b"+@transaction" => {}
            b"-@all" | b"nocommands" => self.role = None,
            b"+@all" | b"allcommands" => self.role = Some(UserRole::Admin),
            b"+@read" => self.role = self.role.max(Some(UserRole::ReadOnly)),
            b"+@write" if self.role.is_some() => self.role = self.role.max(Some(UserRole::ReadWrite)),
            b"-@admin" => self.role = self.role.min(Some(UserRole::ReadWrite)),
            b"-@write" => self.role = self.role.min(Some(UserRole::ReadOnly)),
            [b'>', token @ ..] if token.len() < MIN_TOKEN_BYTES => {
                return Err(Error::Message(
                    "Error in ACL SETUSER modifier '>': a password must be at least 16 bytes long",
                ));
            }
            [b'>' | b'#', ..] => drop(self.hashes.insert(hash())),
            [b'<' | b'!', ..] => drop(self.hashes.remove(&hash())),
            _ => {
                return Err(Error::Raw(format!(
                    "ERR Error in ACL SETUSER modifier '{}': unsupported rule. A user can access all \
                     keys and channels of their tenant; grant commands with +@read, +@read +@write or +@all",
                    quoted(rule)
                )));
            }
        }
        Ok(())
    }
}

/// Returns the user called `name`, if that user exists and the caller may see them. The name `default` is rejected,
/// because that user cannot be changed.
fn find_user<'a>(
    request: &Request<'_>,
    state: &'a ClusterState,
    name: &Bytes,
) -> Result<Option<&'a User>, Error> {
    if name == DEFAULT_USER {
        return Err(Error::Message(
            "The 'default' user cannot be removed or changed. To disable it, set the cluster setting \
             require-auth to yes",
        ));
    }
    Ok(state
        .users()
        .get(&quoted(name))
        .filter(|user| request.has_cluster_scope() || user.tenant == request.session.tenant()))
}

/// Returns the next action that brings `current` closer to `desired`, or `None` if they match. The role and the enabled
/// flag change first, so that a new token never has the old permissions.
fn next_action(current: &User, desired: &DesiredUser) -> Option<Action> {
    let user = current.name.clone();
    if (current.enabled, Some(current.role)) != (desired.is_enabled, desired.role) {
        return Some(Action::UpdateUser {
            name: user,
            role: desired.role,
            enabled: Some(desired.is_enabled),
        });
    }
    if let Some(hash) =
        desired.hashes.iter().find(|hash| current.tokens.iter().all(|token| token.hash != **hash))
    {
        let id = (1..=current.tokens.len() + 1)
            .map(|number| format!("acl-{number}"))
            .find(|id| current.tokens.iter().all(|token| token.id != *id))?;
        return Some(Action::AddToken {
            user,
            token: NewToken { id, hash: hash.clone(), expires_at_ms: None },
            others_expire_at_ms: None,
        });
    }
    current
        .tokens
        .iter()
        .find(|token| !desired.hashes.contains(&token.hash))
        .map(|token| Action::RevokeToken { user, id: token.id.clone() })
}

/// Rejects the default user of standalone mode. Tokens are valid on the admin API, so a client that knows only `requirepass` must
/// not create or revoke them.
fn require_token_in_standalone_mode(request: &Request<'_>) -> Result<(), Error> {
    if request.server.context.is_standalone() && *request.session.user() == *DEFAULT_USER {
        return Err(Error::Raw(format!(
            "NOPERM User {DEFAULT_USER} has no permissions to run the '{}' command in standalone mode: \
             manage users with `predis ctl users`",
            request.spec.name
        )));
    }
    Ok(())
}

/// Executes `ACL SETUSER name [rule ...]`. A new user is created in the caller's tenant.
pub(super) async fn set(request: &Request<'_>) -> Result<Reply, Error> {
    require_token_in_standalone_mode(request)?;
    let name = &request.args[2];
    let context = &request.server.context;
    let metadata =
        context.meta.read(context.propose_limit).await.map_err(|error| request.failure(&error))?.state;
    // Rules modify the existing user. Expired tokens are left out, which revokes them.
    let mut desired = find_user(request, &metadata, name)?.map_or_else(DesiredUser::default, |current| {
        let valid = current
            .tokens
            .iter()
            .filter(|token| token.expires_at_ms.is_none_or(|expiry_ms| expiry_ms > context.clock.wall_ms()));
        DesiredUser {
            is_enabled: current.enabled,
            role: Some(current.role),
            hashes: valid.map(|token| token.hash.clone()).collect(),
        }
    });
    request.args[3..].iter().try_for_each(|rule| desired.apply_rule(rule))?;
    let role = desired.role.ok_or(Error::Message("ACL SETUSER: a user needs at least +@read"))?;
    let create_user = || {
        Some(Action::CreateUser {
            user: NewUser { name: quoted(name), tenant: request.session.tenant(), role, tokens: Vec::new() },
        })
    };
    // Each action makes one change, so keep proposing until the user matches.
    while request
        .propose(|state| {
            Ok(find_user(request, state, name)?
                .map_or_else(create_user, |current| next_action(current, &desired)))
        })
        .await?
    {}
    Ok(Reply::ok())
}

/// Executes `ACL DELUSER name [name ...]` and replies with the number of users removed.
pub(super) async fn delete(request: &Request<'_>) -> Result<Reply, Error> {
    require_token_in_standalone_mode(request)?;
    let mut count = 0;
    for name in &request.args[2..] {
        let removed = request.propose(|state| {
            Ok(find_user(request, state, name)?.map(|user| Action::RemoveUser { name: user.name.clone() }))
        });
        count += i64::from(removed.await?);
    }
    Ok(count.into())
}
