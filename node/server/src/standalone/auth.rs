//! Authentication on the RESP ports: `requirepass`, protected mode, and the tokens with which standalone nodes forward.
//!
//! The password lives here and not in [`predis_access`], so the admin API cannot accept it. Outside standalone mode, these
//! functions only call [`predis_access`].

use crate::context::NodeContext;
use crate::session::ListenerKind;
use predis_access::{DEFAULT_USER, Identity, WrongPass};
use predis_rollout::Labels;
use predis_types::{Secret, TokenDigest};
use std::{net::SocketAddr, sync::Arc};

/// The error for a remote client in protected mode. It begins with Redis's words, which clients recognize.
pub(crate) const DENIED: &str = "DENIED Redis is running in protected mode because protected mode is enabled and no \
    password is set for the default user. In this mode connections are only accepted from the loopback interface. To \
    accept other clients, set a password with --requirepass. If the network is trusted, you can instead start the server \
    with --protected-mode no, or send CONFIG SET protected-mode no from the loopback interface.";

/// Returns the digest of `requirepass`, if the node has a password.
pub(crate) fn password_digest(context: &NodeContext) -> Option<TokenDigest> {
    context.standalone.as_ref()?.settings().password.as_ref().map(super::Password::digest)
}

/// Returns the identity with which a connection starts, or `None` if it has to authenticate first.
pub(crate) fn anonymous(context: &NodeContext) -> Option<Arc<Identity>> {
    context.access.anonymous().filter(|_| password_digest(context).is_none())
}

/// Returns true if protected mode rejects a client of the user's port: it is remote, and would need no password.
pub(crate) fn is_denied(context: &NodeContext, listener: ListenerKind, client: SocketAddr) -> bool {
    listener == ListenerKind::Proxy
        && context.standalone.as_ref().is_some_and(|standalone| standalone.settings().protected_mode)
        && !client.ip().to_canonical().is_loopback()
        && anonymous(context).is_some()
}

/// Verifies the credentials of AUTH or HELLO. `secret` is a user's token, the password, or at the internal port a member's
/// internal token.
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
    if !context.is_standalone() || user.is_some_and(|user| user != DEFAULT_USER) {
        return access.authenticate(user, secret);
    }
    let presented = TokenDigest::of(secret);
    let password = password_digest(context);
    if password.is_some_and(|password| password.matches(&presented))
        || listener == ListenerKind::Cluster && is_internal_token(context, &presented)
    {
        return access.default_user().ok_or(WrongPass);
    }
    // Where the cluster needs no tokens, the name `default` would be accepted with any password, so it is dropped.
    access.authenticate(user.filter(|_| password.is_none()), secret)
}

/// Returns true if `presented` is the digest of the internal token of this node or of another member.
fn is_internal_token(context: &NodeContext, presented: &TokenDigest) -> bool {
    let state = context.meta.published().state;
    let own = context.standalone.as_ref().map(|standalone| standalone.internal_token.digest());
    let published = state
        .nodes()
        .keys()
        .filter_map(|node| TokenDigest::from_hex(&Labels::of(&state, *node).internal_token_digest?));
    own.into_iter().chain(published).any(|digest| digest.matches(presented))
}

/// Returns the token with which this node forwards the commands of the default user, or `None` to forward them anonymously.
///
/// The token is independent of `requirepass`, so forwarding continues while nodes have different passwords. A node that asks
/// its own clients for no password does not present it, so that it cannot open a node that does.
pub(crate) fn forwarding_token(context: &NodeContext, identity: &Identity) -> Option<Secret> {
    let standalone = context.standalone.as_ref()?;
    (identity.has_password() || password_digest(context).is_some()).then(|| standalone.internal_token.clone())
}
