//! Duplicates and delays the replication messages on links, and drops their replies.
//!
//! TCP does none of that within a connection. But a message can still be on its way after its link has failed, and its sender has
//! sent newer ones on the next. So a duplicate or a delayed message arrives on a link of its own, and a delay also makes the
//! original link fail.

use super::io::SimNet;
use predis_io::{BoxedStream, CallFaults};
use predis_link::{HEADER_BYTES, Kind, PREFACE};
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    time::{sleep, timeout},
};

/// The method under which the faults of replication messages are drawn and logged.
const REPLICATE: &str = "/predis.link/Replicate";

/// The preface and the generation.
const OPENING_BYTES: usize = PREFACE.len() + size_of::<u64>();

/// The delays of calls are multiplied by this, so that most of them outlast the sender's reconnection.
const DELAY_FACTOR: u32 = 4;

/// How long the link of a late message stays open.
const LATE_LINK_TIMEOUT: Duration = Duration::from_secs(2);

/// An outgoing connection. It passes everything through, unless it turns out to be a link.
pub(super) struct FaultyLink {
    stream: BoxedStream,
    net: SimNet,
    addr: String,
    state: State,
    /// Whether the replies are withheld.
    drops_replies: bool,
    /// Whether a message has been delayed. The frames from there on are discarded, and reads fail.
    has_failed: bool,
}

enum State {
    Unused,
    Other,
    Link { opening: Vec<u8>, frame: OutgoingFrame },
}

/// The frame that is being written.
#[derive(Default)]
struct OutgoingFrame {
    written: Vec<u8>,
    /// The size and the faults of the frame, once its header is known.
    plan: Option<(usize, CallFaults)>,
}

impl FaultyLink {
    pub(super) fn new(stream: BoxedStream, net: SimNet, addr: String) -> FaultyLink {
        FaultyLink { stream, net, addr, state: State::Unused, drops_replies: false, has_failed: false }
    }

    /// Writes the start of `bytes`, but no more than the rest of the current frame.
    fn poll_write_frame(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let State::Link { opening, frame } = &mut self.state else { unreachable!("only a link has frames") };
        let (size_bytes, faults) = *frame.plan.get_or_insert_with(|| {
            let header = bytes.first_chunk::<HEADER_BYTES>().expect("a link keeps each header in one buffer");
            let [length @ .., kind] = *header;
            let is_replication = kind == Kind::Replicate as u8 || kind == Kind::DeferredReplicate as u8;
            let has_faults = is_replication && !self.has_failed;
            let faults = if has_faults {
                self.net.interceptor.faults(&self.addr, REPLICATE)
            } else {
                CallFaults::default()
            };
            (HEADER_BYTES + u32::from_be_bytes(length) as usize, faults)
        });
        self.has_failed |= !faults.delay.is_zero();
        self.drops_replies |= faults.drop_reply;
        let bytes = &bytes[..bytes.len().min(size_bytes - frame.written.len())];
        let count = if self.has_failed {
            bytes.len()
        } else {
            ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?
        };
        frame.written.extend_from_slice(&bytes[..count]);
        if frame.written.len() == size_bytes {
            let written = std::mem::take(frame).written;
            let delay = (!faults.delay.is_zero()).then(|| faults.delay * DELAY_FACTOR);
            for delay in delay.into_iter().chain(faults.duplicate_after) {
                tokio::spawn(send_late(
                    self.net.clone(),
                    self.addr.clone(),
                    [&opening[..], &written].concat(),
                    delay,
                ));
            }
        }
        Poll::Ready(Ok(count))
    }
}

/// Sends an opening and one frame on a new connection, and ignores the replies.
async fn send_late(net: SimNet, addr: String, bytes: Vec<u8>, delay: Duration) {
    sleep(delay).await;
    let send = async {
        let mut stream = net.connect_plainly(&addr).await?;
        stream.write_all(&bytes).await?;
        stream.shutdown().await?;
        stream.read_to_end(&mut Vec::new()).await
    };
    let _ = timeout(LATE_LINK_TIMEOUT, send).await;
}

impl AsyncRead for FaultyLink {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.has_failed {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if self.drops_replies { Poll::Pending } else { Pin::new(&mut self.stream).poll_read(cx, buffer) }
    }
}

impl AsyncWrite for FaultyLink {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        if let State::Unused = this.state {
            let is_link = bytes.starts_with(PREFACE);
            this.state = if is_link {
                State::Link { opening: Vec::new(), frame: OutgoingFrame::default() }
            } else {
                State::Other
            };
        }
        match &mut this.state {
            State::Link { opening, .. } if opening.len() < OPENING_BYTES => {
                let count = ready!(Pin::new(&mut this.stream).poll_write(cx, bytes))?;
                opening.extend_from_slice(&bytes[..count]);
                Poll::Ready(Ok(count))
            }
            State::Link { .. } => this.poll_write_frame(cx, bytes),
            State::Unused | State::Other => Pin::new(&mut this.stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
