//! The end of a link that accepts it and sends the replies.

use crate::{
    Buffers, Frame, Kind, PREFACE,
    frame::encode_error,
    stream::{FrameStream, Output, broken},
};
use predis_io::BoxedStream;
use predis_raft::Generation;
use prost::Message;
use std::{io, time::Duration};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tonic::Status;

/// How long a caller may take to complete its preface, and to read an error.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// Deferred replies are written anyway once they reach this size, so that no caller can make them pile up.
const MAX_DEFERRED_BYTES: usize = 64 << 10;

/// Waits for the first byte of a connection, and returns whether it begins a link. The returned stream still has that byte.
///
/// # Errors
/// Fails if the connection breaks.
pub async fn is_link(stream: BoxedStream) -> io::Result<(bool, BoxedStream)> {
    // Later reads bypass a buffer of this size.
    let mut stream = BufReader::with_capacity(1, stream);
    let is_link = stream.fill_buf().await?.first() == PREFACE.first();
    Ok((is_link, Box::new(stream)))
}

/// A link that another member has opened.
pub struct AcceptedLink(FrameStream);

impl AcceptedLink {
    /// Exchanges the prefaces, and returns the caller's generation. The caller then waits for an empty reply or a rejection.
    ///
    /// # Errors
    /// Fails if the connection breaks, or if the preface is wrong or does not arrive in time.
    pub async fn accept(mut stream: BoxedStream) -> Result<(AcceptedLink, Generation), Status> {
        let exchange = async {
            let mut preface = [0; PREFACE.len()];
            stream.read_exact(&mut preface).await.map_err(broken)?;
            if preface != PREFACE {
                return Err(Status::invalid_argument("unknown preface"));
            }
            let generation = stream.read_u64().await.map_err(broken)?;
            stream.write_all(PREFACE).await.map_err(broken)?;
            Ok(Generation(generation))
        };
        let exchanged = tokio::time::timeout(PEER_TIMEOUT, exchange).await;
        let generation = exchanged.map_err(|_| Status::invalid_argument("incomplete preface"))??;
        Ok((AcceptedLink(FrameStream::new(stream)), generation))
    }

    /// Waits for the caller's next frame.
    ///
    /// # Errors
    /// Fails if the connection breaks or ends, or if the frame's header is invalid.
    pub async fn next(&mut self) -> Result<Frame, Status> {
        self.0.next(Output::Hold).await
    }

    /// Writes a reply. It waits for a caller that does not read, so replies cannot pile up.
    ///
    /// # Errors
    /// Fails if the connection breaks.
    pub async fn reply(&mut self, message: &impl Message) -> Result<(), Status> {
        self.0.queue(Kind::Reply, Buffers::of_message(message));
        self.0.flush().await.map_err(broken)
    }

    /// Holds a reply back, so that it shares a write with the next one that is not deferred.
    ///
    /// # Errors
    /// Fails if the connection breaks.
    pub async fn defer_reply(&mut self, message: &impl Message) -> Result<(), Status> {
        if self.0.queued_bytes() >= MAX_DEFERRED_BYTES {
            return self.reply(message).await;
        }
        self.0.queue(Kind::Reply, Buffers::of_message(message));
        Ok(())
    }

    /// Sends the caller an error, if it is still connected, and closes the link.
    pub async fn reject(mut self, status: &Status) {
        self.0.queue(Kind::Error, encode_error(status));
        let _ = tokio::time::timeout(PEER_TIMEOUT, self.0.close()).await;
    }
}
