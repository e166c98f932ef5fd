//! Moves a connection's bytes: writes all there is at once, reads, hands replies to the queue.
//!
//! Knows nothing of what is asked or answered.

use super::{Link, Queue};
use bytes::BytesMut;
use predis_resp::{LONG_BYTES, Reply, ReplyDecoder};
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};

use crate::{PlainReply, Relayed, near::Near, net::BoxedStream, silence::Watchdog, upstream::Mode};

/// Room made for each read, in bytes.
const READ_BYTES: usize = 16 * 1024;

/// The size of the buffer in which an exclusive connection waits for a reply. Each blocked caller has such a connection.
const WAITING_BYTES: usize = 64;

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The node, or whatever is in between, ended it: nothing more of what was sent will be carried out.
    Gone,
    /// This side did: the node may yet read, and carry out, what was sent.
    GaveUp,
}

impl End {
    /// Classifies a socket error. After a timeout, as of the keepalive probes, the node does not know that the connection is over.
    fn after(error: &io::Error) -> End {
        if error.kind() == io::ErrorKind::TimedOut { End::GaveUp } else { End::Gone }
    }
}

/// Serves the queue over a connection until one of them ends; the queue is closed then. Whether calls were waiting.
/// What the node says of its own accord is for the near cache, if there is one. Plain replies stay encoded if `is_proxy`.
pub(crate) async fn drive(
    link: &mut Link,
    queue: &Queue,
    watchdog: Watchdog,
    near: Option<&Near>,
    is_proxy: bool,
) -> bool {
    let (reader, writer) = split(&mut link.client.stream);
    let end = tokio::select! {
        end = read(reader, &mut link.client.decoder, &mut link.client.input, link.mode, queue, near, is_proxy) => end,
        end = write(writer, queue) => end,
        () = watchdog.wait(queue) => End::GaveUp,
    };
    queue.close(end)
}

async fn write(mut writer: WriteHalf<&mut BoxedStream>, queue: &Queue) -> End {
    let mut sending = BytesMut::new();
    loop {
        queue.filled().await;
        // Other tasks that are ready to call get into the same write. A lone caller would only lose time.
        if queue.expects_more() {
            tokio::task::yield_now().await;
        }
        let long;
        (long, sending) = queue.take(sending);
        for piece in long.iter().flat_map(|long| long.chunks(LONG_BYTES)) {
            if let Err(error) = write_all(&mut writer, piece, queue).await {
                return End::after(&error);
            }
            tokio::task::yield_now().await;
        }
        if let Err(error) = write_all(&mut writer, &sending, queue).await {
            return End::after(&error);
        }
    }
}

async fn write_all(writer: &mut WriteHalf<&mut BoxedStream>, bytes: &[u8], queue: &Queue) -> io::Result<()> {
    let mut written = 0;
    while written < bytes.len() {
        match writer.write(&bytes[written..]).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            taken => {
                queue.wrote(taken);
                written += taken;
            }
        }
    }
    writer.flush().await
}

async fn read(
    mut reader: ReadHalf<&mut BoxedStream>,
    decoder: &mut ReplyDecoder,
    input: &mut BytesMut,
    mode: Mode,
    queue: &Queue,
    near: Option<&Near>,
    is_proxy: bool,
) -> End {
    let mut replies = Vec::new();
    let mut is_between_replies = true;
    loop {
        let is_long = decoder.awaited_bytes() >= LONG_BYTES && input.len() >= decoder.awaited_bytes();
        loop {
            if is_proxy
                && decoder.is_between_replies()
                && let Some(plain) = PlainReply::split_from(input)
            {
                replies.push(Relayed::Plain(plain));
                continue;
            }
            match decoder.decode(input) {
                // Answers nobody: a message of the node's own.
                Ok(Some(Reply::Push(message))) => {
                    if let Some(near) = near {
                        near.hear(&message);
                    }
                }
                Ok(Some(reply)) => replies.push(Relayed::Decoded(reply)),
                Ok(None) => break,
                Err(error) => {
                    tracing::warn!(%error, "protocol error in a reply from a node");
                    return End::GaveUp;
                }
            }
        }
        if is_long {
            // The connection shall not keep the memory of a long string.
            *input = BytesMut::from(&input[..]);
        }
        is_between_replies |= !replies.is_empty();
        if queue.heard(&mut replies).is_err() {
            tracing::warn!("a node sent a reply without a pending request");
            return End::GaveUp;
        }
        let missing = decoder.awaited_bytes().saturating_sub(input.len());
        if missing >= LONG_BYTES {
            tokio::task::yield_now().await;
        }
        if mode == Mode::Exclusive && is_between_replies && input.is_empty() {
            *input = BytesMut::with_capacity(WAITING_BYTES);
        } else if input.capacity() - input.len() < missing || missing == 0 {
            input.reserve(missing + READ_BYTES);
        }
        match reader.read_buf(input).await {
            Ok(0) => return End::Gone,
            Err(error) => return End::after(&error),
            Ok(_) => is_between_replies = false,
        }
    }
}
