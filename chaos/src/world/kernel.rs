//! The network stack of one simulated machine: carries bytes between its process and turmoil's TCP.
//!
//! ```text
//! process, on a runtime of its own <== pipes ==> kernel, on turmoil's <== TCP ==> other machines
//! ```
//! The kernel keeps running while the process is paused, so it still accepts connections and buffers their data.

use super::bottleneck::Bottleneck;
use bytes::{Bytes, BytesMut};
use predis_types::lock;
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf},
    sync::{mpsc, oneshot},
    time::Instant,
};
use turmoil::net::{TcpListener, TcpStream, tcp::OwnedWriteHalf};

/// How many bytes wait in a socket for the process to read them, or for the network to take them.
const SOCKET_BYTES: usize = 64 << 10;

/// The maximum size of a segment. A write must not be split into small pieces, because their number would depend on
/// real inputs, such as the date in hyper's replies, and break determinism.
const SEGMENT_BYTES: usize = 32 << 10;

/// How many bytes a connection sends over a limited link before others get to send.
const PACKET_BYTES: usize = 8 << 10;

/// A connection that was accepted, and where it comes from.
pub(super) type Accepted = (DuplexStream, SocketAddr);

/// A system call.
pub(super) enum Call {
    /// To connect to `host:port`.
    Connect { addr: String, reply: oneshot::Sender<io::Result<DuplexStream>> },
    /// To listen on `host:port`, for as long as the connections are received.
    Bind { addr: String, reply: oneshot::Sender<io::Result<(SocketAddr, mpsc::UnboundedReceiver<Accepted>)>> },
}

/// How late and how fast a machine sends what its process has written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Egress {
    delay_ms: Arc<AtomicU64>,
    /// The limited links, by the name of the host that they lead to.
    bottlenecks: Arc<Mutex<BTreeMap<String, Arc<Bottleneck>>>>,
    /// The host at the other end, for a connection that this machine has opened. Replies are never limited: their size depends
    /// on the real date in their headers, so the run would not be deterministic.
    peer: Option<String>,
}

impl Egress {
    /// Sets the delay of what is written from now on.
    pub(super) fn set(&self, delay: Duration) {
        self.delay_ms.store(delay.as_millis() as u64, Ordering::Relaxed);
    }

    fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms.load(Ordering::Relaxed))
    }

    /// Sends all requests to `host` through `bottleneck`, also on open connections.
    pub(crate) fn limit(&self, host: String, bottleneck: Arc<Bottleneck>) {
        lock(&self.bottlenecks).insert(host, bottleneck);
    }

    /// Removes all bottlenecks.
    pub(crate) fn lift_limits(&self) {
        lock(&self.bottlenecks).clear();
    }

    /// Writes bytes as fast as the link to the peer allows.
    async fn write(&self, socket: &mut OwnedWriteHalf, bytes: &[u8]) -> io::Result<()> {
        let bottleneck = self.peer.as_ref().and_then(|peer| lock(&self.bottlenecks).get(peer).cloned());
        let Some(bottleneck) = bottleneck else { return socket.write_all(bytes).await };
        for packet in bytes.chunks(PACKET_BYTES) {
            let wait = bottleneck.schedule(packet.len(), turmoil::sim_elapsed().unwrap_or_default());
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }
            socket.write_all(packet).await?;
        }
        Ok(())
    }
}

/// Serves a process for as long as the machine is on.
pub(super) async fn run(mut calls: mpsc::UnboundedReceiver<Call>, egress: Egress) -> turmoil::Result {
    while let Some(call) = calls.recv().await {
        match call {
            Call::Connect { addr, reply } => tokio::spawn(connect(addr, reply, egress.clone())),
            Call::Bind { addr, reply } => tokio::spawn(listen(addr, reply, egress.clone())),
        };
    }
    std::future::pending().await
}

async fn connect(addr: String, mut reply: oneshot::Sender<io::Result<DuplexStream>>, egress: Egress) {
    let egress = Egress { peer: addr.split_once(':').map(|(host, _)| host.to_owned()), ..egress };
    let connected = tokio::select! {
        biased;
        () = reply.closed() => return,
        connected = TcpStream::connect(addr) => connected,
    };
    match connected {
        Err(error) => drop(reply.send(Err(error))),
        Ok(tcp) => {
            let (theirs, ours) = tokio::io::duplex(SOCKET_BYTES);
            if reply.send(Ok(theirs)).is_ok() {
                relay(tcp, ours, egress).await;
            }
        }
    }
}

async fn listen(
    addr: String,
    reply: oneshot::Sender<io::Result<(SocketAddr, mpsc::UnboundedReceiver<Accepted>)>>,
    egress: Egress,
) {
    let bound = TcpListener::bind(addr).await;
    let (listener, local) = match bound.and_then(|bound| bound.local_addr().map(|local| (bound, local))) {
        Ok(bound) => bound,
        Err(error) => return drop(reply.send(Err(error))),
    };
    let (accepted, wanted) = mpsc::unbounded_channel();
    if reply.send(Ok((local, wanted))).is_err() {
        return;
    }
    loop {
        let incoming = tokio::select! {
            biased;
            () = accepted.closed() => return,
            incoming = listener.accept() => incoming,
        };
        let Ok((tcp, peer)) = incoming else { return };
        let (theirs, ours) = tokio::io::duplex(SOCKET_BYTES);
        if accepted.send((theirs, peer)).is_err() {
            return;
        }
        tokio::spawn(relay(tcp, ours, egress.clone()));
    }
}

/// Carries bytes both ways until the process closes its end or the connection breaks.
async fn relay(tcp: TcpStream, pipe: DuplexStream, egress: Egress) {
    let (mut arriving, leaving) = tcp.into_split();
    let (from_process, mut to_process) = tokio::io::split(pipe);
    let inbound = async {
        if tokio::io::copy(&mut arriving, &mut to_process).await.is_ok() {
            // The peer has closed its write side, but may still read.
            let _ = to_process.shutdown().await;
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = inbound => {}
        () = send(from_process, leaving, egress) => {}
    }
}

/// Sends what the process writes, after the machine's egress delay.
async fn send(mut from_process: ReadHalf<DuplexStream>, mut leaving: OwnedWriteHalf, egress: Egress) {
    let mut late: VecDeque<(Instant, Bytes)> = VecDeque::new();
    let mut buffer = BytesMut::new();
    let mut open = true;
    while open || !late.is_empty() {
        buffer.reserve(SEGMENT_BYTES);
        let due = late.front().map_or_else(Instant::now, |(due, _)| *due);
        let bytes = tokio::select! {
            biased;
            () = tokio::time::sleep_until(due), if !late.is_empty() => late.pop_front().map(|(_, bytes)| bytes),
            read = from_process.read_buf(&mut buffer), if open => {
                open = read.is_ok_and(|read| read > 0);
                let (bytes, delay) = (buffer.split().freeze(), egress.delay());
                if delay.is_zero() && late.is_empty() {
                    Some(bytes)
                } else {
                    // Bytes must stay in order when the delay decreases.
                    let due = (Instant::now() + delay).max(late.back().map_or(due, |(due, _)| *due));
                    late.push_back((due, bytes));
                    None
                }
            }
        };
        if let Some(bytes) = bytes
            && egress.write(&mut leaving, &bytes).await.is_err()
        {
            return;
        }
    }
    let _ = leaving.shutdown().await;
}
