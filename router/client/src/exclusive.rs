//! A connection to one node for one caller alone. The caller does its own routing and retries.

use crate::{
    connection::{Broken, Connection},
    core::{Core, note},
    error::{CallError, Setback},
    one_node::Needs,
    upstream::Upstream,
};
use bytes::Bytes;
use predis_resp::{FOR_EVER, Reply};
use predis_types::NodeId;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How often a call that waits for its reply checks whether the cluster has declared the node down.
const LIVENESS_POLL: Duration = Duration::from_millis(100);

/// A connection that no other call shares. Dropping it closes it, so the node discards any state that it has.
pub struct ExclusiveConnection {
    core: Arc<Core>,
    node: NodeId,
    upstream: Arc<Upstream>,
    connection: Arc<Connection>,
}

impl ExclusiveConnection {
    pub(crate) async fn open(core: Arc<Core>, node: NodeId) -> Result<ExclusiveConnection, CallError> {
        let upstream = core.upstream_of(node)?;
        let connection = upstream.lend().await.map_err(|reason| reason.into_error(&upstream))?;
        Ok(ExclusiveConnection { core, node, upstream, connection })
    }

    /// Sends a command once, and waits for its reply for as long as the node is up and replies to pings.
    ///
    /// # Errors
    /// [`CallError::Ambiguous`] if the command was sent and has no reply. The connection must then be dropped.
    /// [`CallError::Stateful`] for a command that does not get exactly one reply, such as SUBSCRIBE.
    pub async fn call(&self, args: &[Bytes]) -> Result<Reply, CallError> {
        Needs::of(args)?;
        let lost = || Setback::Lost { addr: self.upstream.addr.clone() };
        let borrowed: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        let now = Instant::now();
        let sent = self.connection.send((&borrowed, args), now + FOR_EVER).await;
        let reply = sent.map_err(|_| CallError::Unavailable { cause: lost() })?;
        let reply = tokio::select! {
            biased;
            reply = reply => reply.ok(),
            () = self.declared_down() => None,
            () = self.core.unreachable(&self.upstream, now + self.core.reach.silence_limit.short()) => None,
        };
        match reply {
            Some(Ok(reply)) => {
                note(&self.upstream, &self.connection, &reply);
                Ok(reply)
            }
            Some(Err(Broken { sent: false, .. })) => Err(CallError::Unavailable { cause: lost() }),
            _ => Err(CallError::Ambiguous { cause: lost() }),
        }
    }

    /// Keeps the connection open for later callers. It must have no state on the node, and no call without a reply.
    pub fn recycle(self) {
        self.upstream.take_back(self.connection);
    }

    async fn declared_down(&self) {
        loop {
            tokio::time::sleep(LIVENESS_POLL).await;
            if !self.core.routing().view.topology.node(self.node).is_some_and(|info| info.up) {
                return;
            }
        }
    }
}
