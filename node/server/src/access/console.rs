//! Verifies the logins of a standalone node's console by the rules of the client port.

use super::auth;
use crate::{ListenerKind, Server};
use predis_access::{Denial, DenialReason};
use predis_resp::{CommandId, Role};
use std::sync::Arc;

/// A user whose credentials AUTH would accept.
#[derive(Clone, Debug)]
pub struct ConsoleUser {
    /// The user's name.
    pub name: Arc<str>,
    /// Whether the secret was a token, which the admin API accepts too.
    pub has_token: bool,
    /// Whether the user may see all that the console shows.
    pub may_view: bool,
    /// Whether the user may change the server's settings, and so those of the console.
    pub may_configure: bool,
}

impl Server {
    /// Returns true if clients have to authenticate.
    pub fn needs_password(&self) -> bool {
        auth::anonymous(&self.context).is_none()
    }

    /// Returns the user if AUTH would accept these credentials. A failure is recorded in the ACL log.
    pub fn authenticate_console_user(&self, user: &str, secret: &[u8]) -> Option<ConsoleUser> {
        let context = &self.context;
        let Ok(identity) = auth::authenticate(context, ListenerKind::Proxy, Some(user), secret) else {
            // An unknown name may be a password that was typed into the wrong field.
            let is_known = context.access.forwarded(user).is_some();
            context.access.record_denial(Denial {
                reason: DenialReason::Auth,
                context: "console",
                object: "login".to_owned(),
                user: if is_known { user.to_owned() } else { String::new() },
                client: String::new(),
                resp: None,
            });
            return None;
        };
        Some(ConsoleUser {
            name: identity.user.clone(),
            has_token: identity.has_token(),
            may_view: identity.console_role() >= Role::Operator,
            may_configure: identity.permissions.allows_command(CommandId::ConfigSet),
        })
    }
}
