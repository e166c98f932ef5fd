//! The end of a link that opens it and sends the requests.

use crate::{
    Buffers, Kind, PREFACE,
    stream::{FrameStream, Output, broken},
};
use futures_util::FutureExt;
use predis_io::{BoxedStream, Connector, Pending};
use predis_raft::{CallError, Channels, Generation};
use prost::Message;
use std::{
    io::{self, ErrorKind},
    time::Duration,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::Status;

/// The method about which a [`predis_io::RpcInterceptor`] is asked before a link opens. Only `unimplemented` applies to it.
pub const OPEN_METHOD: &str = "/predis.link/Open";

/// A link to another member. After an error or a timeout it must be dropped, because a late reply would be mistaken for the next.
pub struct Link(FrameStream);

impl Link {
    /// Opens a link to `addr` within `timeout`, with the connector of `channels`. Returns `None` if only gRPC reaches the member,
    /// because its release has no links or a proxy on the way insists on HTTP.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn open<'a>(
        channels: &'a Channels,
        addr: &'a str,
        generation: Generation,
        timeout: Duration,
    ) -> Pending<'a, Result<Option<Link>, CallError>> {
        let open = async move {
            let connector = channels.connector();
            if connector.interceptor().is_some_and(|faults| faults.faults(addr, OPEN_METHOD).unimplemented) {
                return Ok(None);
            }
            let connected = tokio::time::timeout(channels.connect_timeout(), connector.connect(addr)).await;
            let mut stream = connected.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(broken)?;
            if !exchange_prefaces(&mut stream, generation).await.map_err(broken)? {
                return Ok(None);
            }
            let mut frames = FrameStream::new(stream);
            frames.next(Output::Write).await?.into_reply()?;
            Ok(Some(Link(frames)))
        };
        Box::pin(channels.wait_for_reply(addr, timeout, open))
    }

    /// Queues a frame. It is written while [`Link::reply`] is awaited.
    pub fn send(&mut self, kind: Kind, payload: Buffers) {
        self.0.queue(kind, payload);
    }

    /// Waits for the next reply. Cancelling the wait loses nothing.
    ///
    /// # Errors
    /// Fails if the connection breaks, or if the receiver rejects a request.
    pub async fn reply<M: Message + Default>(&mut self) -> Result<M, Status> {
        self.0.next(Output::Write).await?.into_reply()?.decode()
    }

    /// Returns true if the connection has ended while no reply was outstanding. A request that is sent on it would be lost.
    pub fn has_ended(&mut self) -> bool {
        tokio::task::unconstrained(self.0.next(Output::Write)).now_or_never().is_some()
    }
}

/// Returns false if the other end does not know links.
async fn exchange_prefaces(stream: &mut BoxedStream, generation: Generation) -> io::Result<bool> {
    let exchange = async {
        stream.write_all(&[PREFACE, &generation.0.to_be_bytes()].concat()).await?;
        stream.flush().await?;
        // Another protocol's rejection may be shorter than the preface.
        if stream.read_u8().await? != PREFACE[0] {
            return Ok(false);
        }
        let mut rest = [0; PREFACE.len() - 1];
        stream.read_exact(&mut rest).await?;
        Ok(rest == PREFACE[1..])
    };
    exchange.await.or_else(|error: io::Error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Ok(false),
        _ => Err(error),
    })
}
