//! Applies changes to users and their tokens.
//!
//! There is no revocation list: a revoked token is deleted, and works again only if the same hash is added again.

use crate::{
    ClusterState, DEFAULT_USER, NewToken, NewUser, Outcome, Rejected, User, UserRole,
    limits::{
        self, MAX_ACL_BYTES, MAX_ACL_HISTORY, MAX_TENANT_USERS, MAX_USERS, RESERVED_USERS, ensure,
        ensure_below_limit,
    },
};
use predis_types::{TenantId, limits::MAX_TOKENS};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn create(state: &mut ClusterState, at_ms: u64, user: &NewUser) -> Result<Outcome, Rejected> {
    limits::name("name", &user.name)?;
    check_capacity(state, &state.users, user.tenant)?;
    if state.users.contains_key(&user.name) {
        return Err(Rejected::Taken { what: "user name".into(), name: user.name.clone() });
    }
    ensure(user.tokens.len() <= MAX_TOKENS, "tokens", user.tokens.len(), "must be at most 8")?;
    let mut ids = BTreeSet::new();
    let mut hashes = BTreeSet::new();
    for token in &user.tokens {
        check_token(state, at_ms, token)?;
        if !ids.insert(&token.id) {
            return Err(Rejected::Taken { what: "token name".into(), name: token.id.clone() });
        }
        if !hashes.insert(&token.hash) {
            return Err(Rejected::TokenInUse);
        }
    }
    state.users.insert(user.name.clone(), user.clone().into_user(at_ms));
    Ok(Outcome::Done)
}

/// Checks that `tenant` exists, and may have another user besides `users`.
fn check_capacity(
    state: &ClusterState,
    users: &BTreeMap<String, User>,
    tenant: TenantId,
) -> Result<(), Rejected> {
    if !state.tenants.contains_key(&tenant) {
        return Err(Rejected::UnknownTenant { tenant });
    }
    ensure_below_limit("user", users.len(), MAX_USERS)?;
    if tenant != TenantId::default() {
        // These limits stop one tenant from using up the user capacity of other tenants or of the cluster's administrators.
        let of_tenant = users.values().filter(|user| user.tenant == tenant).count();
        ensure_below_limit("user of that tenant", of_tenant, MAX_TENANT_USERS)?;
        ensure_below_limit("user", users.len(), MAX_USERS - RESERVED_USERS)?;
    }
    Ok(())
}

pub(super) fn change(
    state: &mut ClusterState,
    expect: u64,
    changes: &BTreeMap<String, Option<User>>,
    acl_history: Option<&[u64]>,
) -> Result<Outcome, Rejected> {
    if expect != state.users_digest() {
        return Err(Rejected::ConfigMoved { key: "users".to_owned() });
    }
    let history_len = acl_history.map_or(0, <[u64]>::len);
    ensure(history_len <= MAX_ACL_HISTORY, "acl_history", history_len, "must have at most 8192 entries")?;
    let mut users = state.users.clone();
    users.retain(|name, _| changes.get(name).is_none_or(Option::is_some));
    for (name, user) in changes.iter().filter_map(|(name, user)| Some((name, user.as_ref()?))) {
        limits::user(user)?;
        ensure(user.name == *name, "name", &user.name, "must be the name under which the user is stored")?;
        match users.get(name) {
            Some(old) => ensure(old.tenant == user.tenant, "tenant", user.tenant, "must not change")?,
            None => check_capacity(state, &users, user.tenant)?,
        }
        users.insert(name.clone(), user.clone());
    }
    let mut hashes = BTreeSet::new();
    if !users.values().flat_map(|user| &user.tokens).all(|token| hashes.insert(&token.hash)) {
        return Err(Rejected::TokenInUse);
    }
    // Other tenants have a separate limit, so that they cannot keep the cluster's administrators from changing rules.
    let size_bytes = |has_cluster_scope: bool| -> usize {
        let users = users.values().filter(|user| (user.tenant == TenantId::default()) == has_cluster_scope);
        users.map(limits::acl_size_bytes).sum()
    };
    let (own_bytes, other_bytes) = (size_bytes(true), size_bytes(false));
    ensure(
        own_bytes <= MAX_ACL_BYTES && other_bytes <= MAX_ACL_BYTES,
        "rules",
        format!("{} bytes", own_bytes.max(other_bytes)),
        "must be at most 1 MiB for the default tenant, and 1 MiB for all others",
    )?;
    state.users = users;
    if let Some(history) = acl_history {
        state.acl_history = history.to_vec();
    }
    Ok(Outcome::Done)
}

pub(super) fn update(
    state: &mut ClusterState,
    name: &str,
    role: Option<UserRole>,
    enabled: Option<bool>,
) -> Result<Outcome, Rejected> {
    let user = find(state, name)?;
    user.role = role.unwrap_or(user.role);
    user.enabled = enabled.unwrap_or(user.enabled);
    if let Some(acl) = &mut user.acl {
        acl.is_from_file = false;
        if role.is_some() {
            acl.has_role_commands = true;
            acl.selectors.truncate(1);
        }
    }
    Ok(Outcome::Done)
}

pub(super) fn remove(state: &mut ClusterState, name: &str) -> Result<Outcome, Rejected> {
    find(state, name)?;
    state.users.remove(name);
    Ok(Outcome::Done)
}

pub(super) fn add_token(
    state: &mut ClusterState,
    at_ms: u64,
    name: &str,
    token: &NewToken,
    others_expire_at_ms: Option<u64>,
) -> Result<Outcome, Rejected> {
    check_token(state, at_ms, token)?;
    let user = find(state, name)?;
    ensure(name != DEFAULT_USER || user.acl.is_none(), "user", name, "cannot have tokens")?;
    let mut tokens = user.tokens.clone();
    for other in &mut tokens {
        other.expires_at_ms = other.expires_at_ms.into_iter().chain(others_expire_at_ms).min();
    }
    // Drop expired tokens, so that repeated rotation does not reach the token limit.
    tokens.retain(|other| other.expires_at_ms.is_none_or(|end| end > at_ms));
    if tokens.iter().any(|other| other.id == token.id) {
        return Err(Rejected::Taken { what: "token name".into(), name: token.id.clone() });
    }
    ensure_below_limit("token", tokens.len(), MAX_TOKENS)?;
    tokens.push(token.clone().into_token(at_ms));
    user.tokens = tokens;
    Ok(Outcome::Done)
}

pub(super) fn revoke_token(state: &mut ClusterState, name: &str, id: &str) -> Result<Outcome, Rejected> {
    let user = find(state, name)?;
    let Some(index) = user.tokens.iter().position(|token| token.id == id) else {
        return Err(Rejected::UnknownToken { user: name.to_owned(), id: id.to_owned() });
    };
    user.tokens.remove(index);
    Ok(Outcome::Done)
}

/// Validates a new token. Its hash must be unique in the cluster, because the hash identifies the user.
fn check_token(state: &ClusterState, at_ms: u64, token: &NewToken) -> Result<(), Rejected> {
    limits::name("id", &token.id)?;
    limits::token_hash(&token.hash)?;
    if let Some(end) = token.expires_at_ms {
        ensure(end > at_ms, "expires_at_ms", end, "must be in the future")?;
    }
    let mut known = state.users.values().flat_map(|user| &user.tokens);
    if known.any(|other| other.hash == token.hash) { Err(Rejected::TokenInUse) } else { Ok(()) }
}

fn find<'a>(state: &'a mut ClusterState, name: &str) -> Result<&'a mut User, Rejected> {
    state.users.get_mut(name).ok_or_else(|| Rejected::UnknownUser { name: name.to_owned() })
}
