//! Applies the acquisition, renewal and release of leases on roles, which are jobs that only one node may run at a time.
//!
//! Proposers' clocks may disagree, so a lease can be taken over too early. The old holder then loses its work, but safety is
//! preserved, because the new lease has a higher fencing token.

use super::members::ensure_live;
use crate::{
    ClusterState, Outcome, Rejected, RoleLease,
    limits::{self, MAX_ROLES, ensure, ensure_below_limit},
    version::ROLE_RENEWAL_VERSION,
};
use predis_types::Replica;

pub(super) fn acquire(
    state: &mut ClusterState,
    at_ms: u64,
    role: &str,
    holder: Replica,
    token: u64,
    until_ms: u64,
) -> Result<Outcome, Rejected> {
    limits::name("role", role)?;
    ensure(until_ms > at_ms, "until_ms", until_ms, "must be after at_ms")?;
    let is_renewal = is_held(state, role, holder, token);
    // The lease belongs to the process that has the token, which may renew it through any node.
    if !is_renewal || state.metadata_version() < ROLE_RENEWAL_VERSION {
        ensure_live(state, holder)?;
    }
    if is_renewal {
        state.roles.insert(role.to_owned(), RoleLease { holder, token, until_ms });
        return Ok(Outcome::RoleHeld { token });
    }
    match state.roles.get(role) {
        None => ensure_below_limit("role", state.roles.len(), MAX_ROLES)?,
        Some(lease) => {
            let has_other_holder = lease.holder != holder && state.is_live(lease.holder);
            if has_other_holder && lease.until_ms > at_ms {
                let holder = lease.holder;
                let until_ms = lease.until_ms;
                return Err(Rejected::RoleHeld { role: role.to_owned(), holder, until_ms });
            }
        }
    }
    if token != state.next_fencing_token {
        return Err(Rejected::TokenMoved { given: token, expected: state.next_fencing_token });
    }
    state.next_fencing_token = token.saturating_add(1);
    state.roles.insert(role.to_owned(), RoleLease { holder, token, until_ms });
    Ok(Outcome::RoleHeld { token })
}

pub(super) fn release(
    state: &mut ClusterState,
    role: &str,
    holder: Replica,
    token: u64,
) -> Result<Outcome, Rejected> {
    if !is_held(state, role, holder, token) {
        return Err(Rejected::RoleNotHeld { role: role.to_owned(), holder, token });
    }
    state.roles.remove(role);
    Ok(Outcome::Done)
}

fn is_held(state: &ClusterState, role: &str, holder: Replica, token: u64) -> bool {
    state.roles.get(role).is_some_and(|lease| lease.holder == holder && lease.token == token)
}
