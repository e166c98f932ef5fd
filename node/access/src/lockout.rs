//! Rejects changes to the cluster metadata that would lock every admin out.
//!
//! The check compares the metadata before and after a change, so it works for any change by any caller.

use super::requires_auth;
use predis_meta::{ClusterState, UserRole};
use predis_settings::REQUIRE_AUTH;
use predis_types::TenantId;

/// Checks the change from `before` to `after`. `forces_auth` is true if this node always requires authentication
/// because other machines can reach it.
///
/// # Errors
/// A message for the user, in two cases:
/// - The change leaves authentication required but no admin able to authenticate, and that was not already so.
/// - The change turns authentication off although `forces_auth` is set. Such a node would refuse to restart.
pub fn check(
    before: &ClusterState,
    after: &ClusterState,
    now_ms: u64,
    forces_auth: bool,
) -> Result<(), String> {
    if forces_auth && requires_auth(before) && !requires_auth(after) {
        let reason = "must stay yes because this node accepts connections on a non-loopback address";
        return Err(format!("{REQUIRE_AUTH}: {reason}"));
    }
    let locked_out =
        |state: &ClusterState| (forces_auth || requires_auth(state)) && !has_admin(state, now_ms);
    if !locked_out(after) || locked_out(before) {
        return Ok(());
    }
    let reason = "at least one enabled admin of the default tenant with a valid token must be left";
    Err(format!("{REQUIRE_AUTH} is yes: {reason}"))
}

/// Returns true if the default tenant has an enabled admin with an unexpired token.
fn has_admin(state: &ClusterState, now_ms: u64) -> bool {
    let mut admins = state.users_of(TenantId::default()).filter(|user| user.role == UserRole::Admin);
    admins.any(|user| {
        let valid =
            |token: &predis_meta::Token| token.expires_at_ms.is_none_or(|expiry_ms| now_ms < expiry_ms);
        user.enabled && user.tokens.iter().any(valid)
    })
}
