//! The cluster bus's connection to one member. It is separate from replication's, so that a full sync delays no message.

use predis_link::{Buffers, Kind, Link};
use predis_proto::replica::{RelayReply, RelayRequest, replica_client::ReplicaClient};
use predis_raft::{CallError, Channels, Generation};
use predis_types::{Incarnation, limits::MAX_MESSAGE_BYTES};
use std::time::Duration;

/// What a connection was opened for. If any of it changes, the connection is opened again.
#[derive(PartialEq, Eq)]
pub(super) struct Destination {
    pub(super) addr: String,
    /// A new incarnation may be of a release that accepts links.
    pub(super) incarnation: Incarnation,
    pub(super) generation: Generation,
}

enum Transport {
    Framed(Link),
    /// Only gRPC reaches the member, so each request is a call of `Relay`.
    Grpc,
}

/// A connection that opens on first use, and again after a failure.
#[derive(Default)]
pub(super) struct BusConnection(Option<(Destination, Transport)>);

impl BusConnection {
    /// Sends a request and awaits its reply. Opening a link may take another `timeout`.
    pub(super) async fn relay(
        &mut self,
        channels: &Channels,
        to: Destination,
        request: RelayRequest,
        timeout: Duration,
    ) -> Result<RelayReply, CallError> {
        let mut transport = match self.take_usable(&to) {
            Some(transport) => transport,
            None => Link::open(channels, &to.addr, to.generation, timeout)
                .await?
                .map_or(Transport::Grpc, Transport::Framed),
        };
        let reply = match &mut transport {
            Transport::Framed(link) => {
                link.send(Kind::Relay, Buffers::of_message(&request));
                drop(request);
                channels.wait_for_reply(&to.addr, timeout, link.reply()).await?
            }
            Transport::Grpc => {
                let call = |channel| async move {
                    ReplicaClient::new(channel)
                        .max_decoding_message_size(MAX_MESSAGE_BYTES)
                        .relay(request)
                        .await
                };
                channels.call(&to.addr, timeout, call).await?
            }
        };
        self.0 = Some((to, transport));
        Ok(reply)
    }

    fn take_usable(&mut self, to: &Destination) -> Option<Transport> {
        let (_, mut transport) = self.0.take().filter(|(opened_for, _)| opened_for == to)?;
        let has_ended = match &mut transport {
            Transport::Framed(link) => link.has_ended(),
            Transport::Grpc => false,
        };
        (!has_ended).then_some(transport)
    }
}
