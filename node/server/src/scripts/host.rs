//! What the engine needs from the server while it executes a client's transaction or script.

use super::node_commands;
use crate::access::{CommandContext, NoPermission};
use crate::{Server, clients::session::Session, error::Error, transaction};
use futures_util::future::BoxFuture;
use predis_access::Identity;
use predis_acl::Resolved;
use predis_engine::{
    Escalation, OwnedCommand, Rejection, ScriptCall, ScriptCoordinator, TransactionEvent, TransactionHost,
};
use predis_resp::{CommandId, CommandSpec, Reply, lookup};
use std::sync::{Arc, OnceLock};

/// The client's identity at a script's first call. It authorizes all later calls too, so that changing a user cuts no script short.
pub(crate) type ScriptIdentity = OnceLock<Option<Arc<Identity>>>;

/// Serves one transaction or script of a client.
pub(crate) struct ClientHost<'a> {
    pub(crate) server: &'a Arc<Server>,
    pub(crate) session: &'a Arc<Session>,
    pub(crate) identity: ScriptIdentity,
}

impl<'a> ClientHost<'a> {
    pub(crate) fn new(server: &'a Arc<Server>, session: &'a Arc<Session>) -> ClientHost<'a> {
        ClientHost { server, session, identity: ScriptIdentity::new() }
    }

    fn identity(&self) -> Option<&Identity> {
        self.identity.get_or_init(|| self.session.identity().clone()).as_deref()
    }
}

impl TransactionHost for ClientHost<'_> {
    fn observe(&self, event: TransactionEvent<'_>) {
        self.server.record_transaction_event(self.session, event);
    }

    fn execute_on_node(&self, command: OwnedCommand) -> BoxFuture<'static, Reply> {
        Box::pin(node_commands::execute(self.server.clone(), self.session.clone(), command))
    }

    fn coordinator(&self) -> Option<&dyn ScriptCoordinator> {
        self.session.may_cross_slots().then_some(self)
    }

    fn resolve(&self, args: &[&[u8]]) -> Option<&'static CommandSpec> {
        if !self.session.has_renamed_commands {
            return lookup(args).ok();
        }
        match self.server.context.access_config.renames.resolve(args.first()?) {
            Resolved::Unchanged => lookup(args).ok(),
            Resolved::Hidden => None,
            Resolved::Alias(spec) => {
                lookup(&[&[spec.name.as_bytes()], &args[1..args.len().min(2)]].concat()).ok()
            }
        }
    }

    fn may_call(&self, call: &ScriptCall<'_>) -> bool {
        self.identity().is_some_and(|identity| identity.permissions.allows(call.spec, call.args))
    }

    fn authorize(&self, script: CommandId, call: &ScriptCall<'_>) -> Result<(), Reply> {
        let identity = self.identity().ok_or(Error::NotAuthenticated)?;
        identity.permissions.check(call.spec, call.args).map_err(|denied| {
            let error = NoPermission::new(identity, denied);
            self.server.record_no_permission(self.session, Some(script), CommandContext::Script, &error);
            Reply::error(format!("ERR ACL failure in script: {error}"))
        })
    }
}

impl ScriptCoordinator for ClientHost<'_> {
    fn take_over(&self, escalation: Escalation) -> BoxFuture<'_, Result<Option<Vec<Reply>>, Rejection>> {
        Box::pin(transaction::interactive::take_over(self.server, self.session, escalation))
    }
}
