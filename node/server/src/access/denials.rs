//! The error for a denied command, and its entry in ACL LOG.

use crate::{Server, Session, error::Error};
use predis_access::{Denial, DenialReason, Identity, OverQuota, RespDetails};
use predis_acl::Denied;
use predis_resp::CommandId;
use std::{fmt, sync::Arc};

/// Where a denied command stood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandContext {
    TopLevel,
    Transaction,
    Script,
}

/// A user may not run a command. `Display` gives Redis's text without an error code, which does not repeat a key or a channel.
#[derive(Debug)]
pub(crate) struct NoPermission {
    pub(crate) user: Arc<str>,
    pub(crate) denied: Denied,
}

impl NoPermission {
    pub(crate) fn new(identity: &Identity, denied: Denied) -> Box<NoPermission> {
        Box::new(NoPermission { user: identity.user.clone(), denied })
    }

    /// Returns the code of the error.
    pub(crate) fn code(&self) -> &'static str {
        if matches!(self.denied, Denied::SortOption(_)) { "ERR" } else { "NOPERM" }
    }
}

impl fmt::Display for NoPermission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.denied {
            Denied::Command(name) => {
                write!(f, "User {} has no permissions to run the '{name}' command", self.user)
            }
            Denied::Key(_) => f.write_str("No permissions to access a key"),
            Denied::Channel(_) => f.write_str("No permissions to access a channel"),
            Denied::SortOption(option) => {
                write!(f, "{option} option of SORT denied due to insufficient ACL permissions.")
            }
        }
    }
}

impl Server {
    /// Adds an error to the ACL log if it denied a client a permission or a quota. `command` is what the client sent.
    pub(crate) fn audit(&self, session: &Session, command: Option<CommandId>, error: &Error) {
        let context =
            if session.is_in_transaction() { CommandContext::Transaction } else { CommandContext::TopLevel };
        let (reason, object) = match error {
            Error::NoPermission(error) => return self.record_no_permission(session, command, context, error),
            Error::ExecDenied(error) => {
                return self.record_no_permission(session, command, CommandContext::Transaction, error);
            }
            Error::NeedsClusterScope { command, .. } => (DenialReason::Tenant, *command),
            Error::OverQuota(OverQuota::Operations(..)) => (DenialReason::Quota, "operations"),
            // An exceeded connection quota is logged by AUTH, which knows the user that the client tried to become.
            _ => return,
        };
        self.record_denial(session, context, reason, object, &session.user());
    }

    /// Adds a denied permission to the ACL log. `command` is what the client sent, which may be EXEC or a script.
    pub(crate) fn record_no_permission(
        &self,
        session: &Session,
        command: Option<CommandId>,
        context: CommandContext,
        error: &NoPermission,
    ) {
        let (reason, object) = match &error.denied {
            Denied::Command(name) => (DenialReason::Command, (*name).into()),
            Denied::Key(key) => (DenialReason::Key, String::from_utf8_lossy(key)),
            Denied::Channel(channel) => (DenialReason::Channel, String::from_utf8_lossy(channel)),
            Denied::SortOption(option) => (DenialReason::Key, format!("sort {option}").into()),
        };
        if let Some(command) = command {
            session.record_commands(command, 0);
        }
        self.record_denial(session, context, reason, &object, &error.user);
    }

    /// Adds an entry to the ACL log. `object` names what was denied, such as a command.
    pub(crate) fn record_denial(
        &self,
        session: &Session,
        context: CommandContext,
        reason: DenialReason,
        object: &str,
        user: &str,
    ) {
        let mut client_info = Vec::new();
        session.write_client_info(self.context.clock.mono_us(), &mut client_info);
        client_info.truncate(1024);
        let context = match context {
            CommandContext::TopLevel => "toplevel",
            CommandContext::Transaction => "multi",
            CommandContext::Script => "lua",
        };
        let access = &self.context.access;
        access.set_max_denials(self.context.tunables.number(predis_settings::ACLLOG_MAX_LEN) as usize);
        access.record_denial(Denial {
            reason,
            context: session.listener.name(),
            object: object.to_owned(),
            user: user.to_owned(),
            client: session.addr.to_string(),
            resp: Some(RespDetails {
                context,
                client_info: String::from_utf8_lossy(&client_info).into_owned(),
            }),
        });
    }
}
