//! The node's part of standalone mode: the sockets of the client port, what happens before a client is served on them, and
//! the link to a Redis that the node follows.
//!
//! The settings and their effect on clients are in [`predis_server::standalone`].

mod follower;
mod sentinel_watch;
mod snapshot_load;
mod sockets;

pub(crate) use follower::follow_redis;
pub(crate) use sockets::UserSockets;

use crate::{BootError, Io};
use predis_io::{Pending, SharedListener};
use predis_meta::{ClusterState, TenantPlacement};
use predis_settings::Settings;
use predis_types::TenantId;
use std::time::Duration;

/// How long new client connections wait to be accepted while the node does not serve. A start usually takes less.
const ACCEPT_DELAY: Duration = Duration::from_secs(3);

/// Leaves new connections waiting for a while, and then rejects their commands with LOADING.
///
/// A connection that is accepted here is closed when the node begins to serve. Programs that start together with their Redis do
/// not expect that, so it is better for them to wait.
pub(crate) async fn delay_then_reject(listeners: Vec<SharedListener>) -> ! {
    tokio::time::sleep(ACCEPT_DELAY).await;
    predis_server::reject_all_commands(listeners).await
}

/// Replies on the client port that this node belongs to no cluster, until it is dropped. Resolves only if it cannot listen.
pub fn reply_as_empty<'a>(settings: &'a Settings, io: &'a Io) -> Pending<'a, BootError> {
    Box::pin(async move {
        match UserSockets::open(settings, io).await {
            Ok(sockets) => {
                match predis_server::reject_as_empty(SharedListener::new(sockets.listener().await)).await {}
            }
            Err(error) => error,
        }
    })
}

/// Checks that a standalone node can serve this cluster's default tenant as one keyspace.
///
/// # Errors
/// The reason, if the tenant is spread over partitions.
pub(crate) fn ensure_colocated(state: &ClusterState) -> Result<(), String> {
    match state.tenants().get(&TenantId::default()) {
        Some(tenant) if tenant.placement == TenantPlacement::Spread => {
            Err("standalone mode needs a cluster whose default tenant is colocated, but this one is sharded: run the \
                 node with `predis server`"
                .to_owned())
        }
        _ => Ok(()),
    }
}
