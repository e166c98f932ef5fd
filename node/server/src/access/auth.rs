//! Authentication on the RESP ports: tokens, passwords, protected mode, and the credentials with which a node forwards.
//!
//! `requirepass` is kept in [`crate::standalone`] and not in [`predis_access`], so that it never enters the cluster metadata.

use crate::clients::session::{ListenerKind, Session};
use crate::context::NodeContext;
use predis_access::{DEFAULT_USER, Identity, WrongPass};
use predis_acl::{ADMIN_USER, RENAMED_ADMIN_USER};
use predis_client::Credentials;
use predis_rollout::Labels;
use predis_types::TokenDigest;
use std::{net::SocketAddr, sync::Arc};

/// The error for a remote client in protected mode. It begins with Redis's words, which clients recognize.
pub(crate) const DENIED: &str = "DENIED Redis is running in protected mode because protected mode is enabled and no \
    password is set for the default user. In this mode connections are only accepted from the loopback interface. To \
    accept other clients, set a password with --requirepass. If the network is trusted, you can instead start the server \
    with --protected-mode no, or send CONFIG SET protected-mode no from the loopback interface.";

/// The user name under which a node forwards the commands of clients that gave no password. It is not valid for a real user.
const ANONYMOUS_USER: &str = "<anonymous>";

/// Returns the digest of `requirepass`, if the node has a password.
pub(crate) fn password_digest(context: &NodeContext) -> Option<TokenDigest> {
    context.standalone.as_ref()?.settings().password.as_ref().map(predis_settings::Password::digest)
}

/// Returns the identity with which a connection starts, or `None` if it has to authenticate first.
pub(crate) fn anonymous(context: &NodeContext) -> Option<Arc<Identity>> {
    context
        .access
        .anonymous()
        .filter(|_| context.access.is_default_user_open() && password_digest(context).is_none())
}

/// Like [`anonymous`], for the port to which a client has connected.
pub(crate) fn initial_identity(context: &NodeContext, session: &Session) -> Option<Arc<Identity>> {
    match &context.standalone {
        Some(standalone) if session.is_on_sentinel_port => standalone.sentinel_anonymous(),
        _ => anonymous(context),
    }
}

/// Returns true if protected mode rejects a client of the user's port: it is remote, and would need no password.
pub(crate) fn is_denied(context: &NodeContext, listener: ListenerKind, client: SocketAddr) -> bool {
    listener == ListenerKind::Proxy
        && context.standalone.as_ref().is_some_and(|standalone| standalone.settings().protected_mode)
        && !client.ip().to_canonical().is_loopback()
        && anonymous(context).is_some()
}

/// Verifies the credentials of AUTH or HELLO. `secret` is a token, a password, or at the cluster port a member's internal token.
///
/// # Errors
/// [`WrongPass`] for every cause.
pub(crate) fn authenticate(
    context: &NodeContext,
    listener: ListenerKind,
    user: Option<&str>,
    secret: &[u8],
) -> Result<Arc<Identity>, WrongPass> {
    let access = &context.access;
    let presented = TokenDigest::of(secret);
    let requirepass = password_digest(context);
    let name = user.unwrap_or(DEFAULT_USER);
    if listener == ListenerKind::Cluster && is_internal_token(context, &presented) {
        // A node that asks its own clients for no password must not open one that does.
        let may_be_anonymous = requirepass.is_none() && !access.is_auth_required();
        let name = if name == ANONYMOUS_USER && may_be_anonymous { DEFAULT_USER } else { name };
        return access.forwarded(name).ok_or(WrongPass);
    }
    if name != DEFAULT_USER {
        // Clients still present the first token under the name that a file has taken.
        let renamed = || (name == ADMIN_USER).then(|| access.authenticate(Some(RENAMED_ADMIN_USER), secret));
        return access
            .authenticate(user, secret)
            .or_else(|wrong| renamed().unwrap_or(Err(wrong)))
            .or_else(|_| access.authenticate_password(name, &presented, None));
    }
    match anonymous(context) {
        // As in Redis, a default user without a password accepts any, but only together with its name.
        Some(anonymous) if user.is_some() => Ok(anonymous),
        Some(_) => access.authenticate(None, secret),
        // Clients that are configured with only a password send the name `default`, so the token may be any user's.
        None => access
            .authenticate_password(name, &presented, requirepass)
            .or_else(|_| access.authenticate(None, secret)),
    }
}

/// Returns true if `presented` is the digest of the internal token of this node or of another member.
fn is_internal_token(context: &NodeContext, presented: &TokenDigest) -> bool {
    let state = context.meta.published().state;
    let own = context.access_config.internal_token.as_ref().map(predis_types::Secret::digest);
    own.into_iter().chain(Labels::internal_tokens(&state)).any(|digest| digest.matches(presented))
}

/// Returns the credentials with which this node forwards a client's commands.
///
/// A user who has only a role is forwarded with its own token. Any other is forwarded by name, with the internal token: its
/// password may have changed since it connected, and its rules may deny the commands into which the proxy turns its requests.
pub(crate) fn forwarding_credentials(
    context: &NodeContext,
    session: &Session,
    identity: &Identity,
) -> Credentials {
    let is_vouched_for =
        identity.has_password() || !identity.is_anonymous() || password_digest(context).is_some();
    let by_name = identity.has_acl || is_vouched_for && !identity.has_token();
    match (context.access_config.internal_token.clone().filter(|_| by_name), session.token()) {
        (Some(token), _) if !is_vouched_for => {
            Credentials::Token { user: Some(ANONYMOUS_USER.to_owned()), token }
        }
        (Some(token), _) | (None, Some(token)) => {
            Credentials::Token { user: Some(identity.user.to_string()), token }
        }
        (None, None) => Credentials::None,
    }
}
