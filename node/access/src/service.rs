//! The trainer and the console that are built into a standalone node, as callers of the admin API.
//!
//! They have no user in the cluster metadata. Each presents its node's internal token, followed by its own name. That token never
//! leaves the members' memory and links, and already lets its holder act as any user through RESP.

use crate::Identity;
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use predis_resp::{CommandId, KeyFlag, Role, find};
use predis_types::Secret;

/// A part of a member's process that calls the admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Service {
    /// The built-in trainer.
    Trainer,
    /// The console, when it polls the cluster.
    Console,
    /// The console, on behalf of this user, whose password it has verified.
    Viewer(String),
}

impl Service {
    /// Returns the service's token for the admin API.
    pub fn token(&self, internal_token: &Secret) -> Secret {
        let internal_token = internal_token.expose();
        Secret::new(match self {
            Service::Trainer => format!("{internal_token}.trainer"),
            Service::Console => format!("{internal_token}.console"),
            // A token is sent in a header, which takes only ASCII.
            Service::Viewer(user) => {
                format!("{internal_token}.viewer.{}", utf8_percent_encode(user, NON_ALPHANUMERIC))
            }
        })
    }

    /// Splits a service's token into the internal token and the service.
    pub(super) fn parse(token: &str) -> Option<(&str, Service)> {
        let (internal_token, name) = token.split_once('.')?;
        let service = match name {
            "trainer" => Service::Trainer,
            "console" => Service::Console,
            _ => Service::Viewer(
                percent_decode_str(name.strip_prefix("viewer.")?).decode_utf8().ok()?.into_owned(),
            ),
        };
        Some((internal_token, service))
    }
}

impl Identity {
    /// Returns the role in the console that the user's RESP permissions amount to. Its pages show statistics and the names of keys,
    /// so an operator must be allowed to run INFO, and either to read every key or to run SCAN, which lists all names.
    pub fn console_role(&self) -> Role {
        let permissions = &self.permissions;
        let args = [Bytes::from_static(b"GET"), Bytes::new()];
        let reads_all_keys = find(b"GET").is_some_and(|get| {
            permissions.check_prefixes(get, &args, &[Bytes::new()], KeyFlag::Access).is_ok()
        });
        let allows = |id| permissions.allows_command(id);
        if permissions.allows_all() {
            Role::Admin
        } else if allows(CommandId::Info)
            && (reads_all_keys && allows(CommandId::Get) || allows(CommandId::Scan))
        {
            Role::Operator
        } else {
            Role::Any
        }
    }
}
