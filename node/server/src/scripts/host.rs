//! What the engine needs from the server while it executes a client's transaction or script.

use super::node_commands;
use crate::{Server, session::Session};
use predis_engine::{OwnedCommand, TransactionEvent, TransactionHost};
use predis_resp::Reply;
use std::{pin::Pin, sync::Arc};

/// Serves the transactions and scripts of one client.
pub(crate) struct ClientHost<'a> {
    pub(crate) server: &'a Arc<Server>,
    pub(crate) session: &'a Arc<Session>,
}

impl TransactionHost for ClientHost<'_> {
    fn observe(&self, event: TransactionEvent<'_>) {
        self.server.record_transaction_event(self.session, event);
    }

    fn execute_on_node(&self, command: OwnedCommand) -> Pin<Box<dyn Future<Output = Reply> + Send>> {
        Box::pin(node_commands::execute(self.server.clone(), self.session.clone(), command))
    }
}
