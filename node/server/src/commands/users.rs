//! ACL SETUSER and DELUSER, over the cluster's users. A rule that no role can keep is refused, so nobody may do more than was said.

use super::Request;
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_access::DEFAULT_USER;
use predis_meta::{Action, ClusterState, NewToken, NewUser, User, UserRole};
use predis_resp::Reply;
use predis_types::TokenDigest;
use std::collections::BTreeSet;

/// A token alone says who somebody is, and is kept as one round of SHA-256.
const LEAST_TOKEN_BYTES: usize = 16;

/// A user as rules leave it.
#[derive(Default)]
struct Wanted {
    is_enabled: bool,
    role: Option<UserRole>,
    hashes: BTreeSet<String>,
}

impl Wanted {
    fn follow(&mut self, rule: &Bytes) -> Result<(), Error> {
        let hash = || match rule[0] {
            b'>' | b'<' => TokenDigest::of(&rule[1..]).to_string(),
            _ => String::from_utf8_lossy(&rule[1..]).into_owned(),
        };
        match &rule.to_ascii_lowercase()[..] {
            word @ (b"on" | b"off") => self.is_enabled = word == b"on",
            b"reset" => *self = Wanted::default(),
            b"resetpass" => self.hashes.clear(),
            b"~*" | b"allkeys" | b"&*" | b"allchannels" | b"+@connection" | b"+@transaction" => {}
            b"-@all" | b"nocommands" => self.role = None,
            b"+@all" | b"allcommands" => self.role = Some(UserRole::Admin),
            b"+@read" => self.role = self.role.max(Some(UserRole::ReadOnly)),
            b"+@write" if self.role.is_some() => self.role = self.role.max(Some(UserRole::ReadWrite)),
            b"-@admin" => self.role = self.role.min(Some(UserRole::ReadWrite)),
            b"-@write" => self.role = self.role.min(Some(UserRole::ReadOnly)),
            [b'>', token @ ..] if token.len() < LEAST_TOKEN_BYTES => {
                return Err(Error::Plain(
                    "Error in ACL SETUSER modifier '>': a password must have 16 bytes at least",
                ));
            }
            [b'>' | b'#', ..] => drop(self.hashes.insert(hash())),
            [b'<' | b'!', ..] => drop(self.hashes.remove(&hash())),
            _ => {
                return Err(Error::Line(format!(
                    "ERR Error in ACL SETUSER modifier '{}': a user has all keys and channels of its tenant, and +@read, +@read +@write or +@all",
                    quoted(rule)
                )));
            }
        }
        Ok(())
    }
}

/// The user of a name, if the caller may know of it.
fn find<'a>(request: &Request<'_>, state: &'a ClusterState, name: &Bytes) -> Result<Option<&'a User>, Error> {
    if name == DEFAULT_USER {
        return Err(Error::Plain(
            "The 'default' user cannot be removed or changed: see the setting require-auth",
        ));
    }
    Ok(state
        .users()
        .get(&quoted(name))
        .filter(|user| request.is_of_cluster() || user.tenant == request.session.tenant()))
}

/// The next change that a user needs. Its rights come first, so that no new token has the old ones.
fn change(old: &User, wanted: &Wanted) -> Option<Action> {
    let user = old.name.clone();
    if (old.enabled, Some(old.role)) != (wanted.is_enabled, wanted.role) {
        return Some(Action::UpdateUser { name: user, role: wanted.role, enabled: Some(wanted.is_enabled) });
    }
    if let Some(hash) = wanted.hashes.iter().find(|hash| old.tokens.iter().all(|token| token.hash != **hash))
    {
        let id = (1..=old.tokens.len() + 1)
            .map(|number| format!("acl-{number}"))
            .find(|id| old.tokens.iter().all(|token| token.id != *id))?;
        return Some(Action::AddToken {
            user,
            token: NewToken { id, hash: hash.clone(), expires_at_ms: None },
            others_expire_at_ms: None,
        });
    }
    old.tokens
        .iter()
        .find(|token| !wanted.hashes.contains(&token.hash))
        .map(|token| Action::RevokeToken { user, id: token.id.clone() })
}

/// `ACL SETUSER name [rule ...]`
pub(super) async fn set(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, context) = (&request.args[2], &request.server.context);
    let before =
        context.meta.read(context.propose_limit).await.map_err(|error| request.failed(&error))?.state;
    let mut wanted = find(request, &before, name)?.map_or_else(Wanted::default, |old| {
        let valid = old
            .tokens
            .iter()
            .filter(|token| token.expires_at_ms.is_none_or(|end| end > context.clock.wall_ms()));
        Wanted {
            is_enabled: old.enabled,
            role: Some(old.role),
            hashes: valid.map(|token| token.hash.clone()).collect(),
        }
    });
    request.args[3..].iter().try_for_each(|rule| wanted.follow(rule))?;
    let role = wanted.role.ok_or(Error::Plain("ACL SETUSER: a user must have +@read at least"))?;
    let new = || {
        Some(Action::CreateUser {
            user: NewUser { name: quoted(name), tenant: request.session.tenant(), role, tokens: Vec::new() },
        })
    };
    while request
        .agree(|state| Ok(find(request, state, name)?.map_or_else(new, |old| change(old, &wanted))))
        .await?
    {}
    Ok(Reply::ok())
}

/// `ACL DELUSER name [name ...]`
pub(super) async fn delete(request: &Request<'_>) -> Result<Reply, Error> {
    let mut count = 0;
    for name in &request.args[2..] {
        let removed = request.agree(|state| {
            Ok(find(request, state, name)?.map(|user| Action::RemoveUser { name: user.name.clone() }))
        });
        count += i64::from(removed.await?);
    }
    Ok(count.into())
}
