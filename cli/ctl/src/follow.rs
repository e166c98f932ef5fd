//! Polls the cluster's status after each metadata change, and switches to another node if the contacted one fails.
//!
//! ```text
//! poll: Status -> change: Watch, or one second -> poll ...
//! ```
//! The caller decides what it is waiting for.

use super::{port::Unanswered, session::Session};
use predis_cli_common::failure::Failure;
use predis_client::{AdminChannel, Metrics};
use predis_proto::admin::{Event, StatusReply, StatusRequest, WatchRequest, cluster_client::ClusterClient};
use std::{collections::BTreeMap, time::Duration};
use tonic::Streaming;

/// The longest interval between polls. Some state, such as sync progress, changes without a metadata event.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long to keep trying to reach a node. It allows for a Raft election.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

/// A poller of the cluster's status.
pub(crate) struct Follow<'a> {
    session: &'a Session,
    /// The nodes to try if the contacted one stops responding.
    addrs: Vec<String>,
    channel: AdminChannel,
    events: Option<Streaming<Event>>,
    /// Whether to request the progress of full syncs.
    copying: bool,
}

impl<'a> Follow<'a> {
    /// Creates a poller that uses the session's node first, and then the nodes at `addrs`.
    pub(crate) fn new(session: &'a Session, addrs: Vec<String>, copying: bool) -> Follow<'a> {
        Follow { session, addrs, channel: session.channel.clone(), events: None, copying }
    }

    /// Returns the cluster's current status.
    pub(crate) async fn poll(&mut self) -> Result<StatusReply, Failure> {
        let request = StatusRequest { stale: false, copying: self.copying };
        let looking = async {
            loop {
                match ClusterClient::new(self.channel.clone()).status(request).await {
                    Ok(status) => return Ok(status.into_inner()),
                    Err(status) if is_final(&status) => return Err(self.session.failure(&status)),
                    Err(_) => {}
                }
                self.events = None;
                // There is no notification when a node becomes reachable again, so retry after a pause.
                tokio::time::sleep(POLL_INTERVAL / 4).await;
                if let Some(addr) = self.addrs.first() {
                    if let Ok(channel) = self.session.target.connect_to(addr).await {
                        self.channel = channel;
                    }
                    self.addrs.rotate_left(1);
                }
            }
        };
        let looked = tokio::time::timeout(SILENCE_LIMIT, looking).await;
        looked.map_err(|_| {
            let words = format!("no node responded for {SILENCE_LIMIT:?}");
            Failure::failed(Unanswered { addr: self.session.target.addr.clone(), words })
        })?
    }

    /// Returns the metrics of the nodes that reply, by node id.
    pub(crate) async fn metrics(&self) -> BTreeMap<u64, Metrics> {
        Metrics::of_cluster(self.channel.clone()).await.unwrap_or_default()
    }

    /// Waits for the next metadata change, but at most for the poll interval.
    pub(crate) async fn change(&mut self) {
        if self.events.is_none() {
            let watched = ClusterClient::new(self.channel.clone()).watch(WatchRequest {}).await;
            self.events = watched.ok().map(tonic::Response::into_inner);
        }
        let event = async {
            match &mut self.events {
                Some(events) => matches!(events.message().await, Ok(Some(_))),
                None => std::future::pending().await,
            }
        };
        if let Ok(false) = tokio::time::timeout(POLL_INTERVAL, event).await {
            self.events = None;
        }
    }
}

/// Returns true if another node would fail the request in the same way.
fn is_final(status: &tonic::Status) -> bool {
    use tonic::Code::{InvalidArgument, PermissionDenied, Unauthenticated, Unimplemented};
    matches!(status.code(), InvalidArgument | PermissionDenied | Unauthenticated | Unimplemented)
}
