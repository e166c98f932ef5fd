//! Counts the bytes on the connections that a node opens, in both directions. Every connection between members is opened by one of
//! them, so the sum over all members counts each byte once. It also notes how the connections end, which tells a crash from silence.

use predis_io::{BoxedStream, Connector, Pending, RpcInterceptor};
use predis_types::lock;
use std::{
    collections::BTreeMap,
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU8, AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The bytes that a node has exchanged with one region, without the overhead of TLS and TCP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The bytes that the node has sent.
    pub sent_bytes: u64,
    /// The bytes that the node has received.
    pub received_bytes: u64,
}

/// A sign that the process at an address has ended. It is no proof, because a firewall can cause either.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hangup {
    /// The address has refused a connection.
    Refused = 1,
    /// The other side has closed or reset a connection. After that, the address of a killed container is often silent.
    Closed = 2,
}

/// The bytes of one address that have not been attributed to a region yet, and the last event on its connections.
#[derive(Default)]
struct Counters {
    /// A [`Hangup`], or 0 if a connection has been opened or has received bytes since.
    hangup: AtomicU8,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
}

impl Counters {
    fn record_hangup(&self, hangup: Option<Hangup>) {
        self.hangup.store(hangup.map_or(0, |hangup| hangup as u8), Relaxed);
    }

    #[cold]
    fn record_error(&self, error: &io::Error) {
        match error.kind() {
            ErrorKind::ConnectionRefused => self.record_hangup(Some(Hangup::Refused)),
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => {
                self.record_hangup(Some(Hangup::Closed));
            }
            _ => {}
        }
    }
}

/// A connector that counts the bytes on its connections.
pub struct MeteredConnector {
    inner: Arc<dyn Connector>,
    by_addr: Mutex<BTreeMap<String, Arc<Counters>>>,
    by_region: Mutex<BTreeMap<String, Traffic>>,
}

impl MeteredConnector {
    pub(super) fn new(inner: Arc<dyn Connector>) -> MeteredConnector {
        MeteredConnector { inner, by_addr: Mutex::default(), by_region: Mutex::default() }
    }

    /// Returns how a connection to `addr` has ended, if nothing has been heard from there since.
    pub fn hangup(&self, addr: &str) -> Option<Hangup> {
        let stored = lock(&self.by_addr).get(addr)?.hangup.load(Relaxed);
        [Hangup::Refused, Hangup::Closed].into_iter().find(|hangup| *hangup as u8 == stored)
    }

    /// Returns the totals for each region. `regions` maps the members' current addresses to their regions. No total falls when a
    /// member leaves or moves.
    pub fn traffic(&self, regions: &BTreeMap<String, &str>) -> BTreeMap<String, Traffic> {
        let mut totals = lock(&self.by_region);
        lock(&self.by_addr).retain(|addr, counters| {
            let is_connected = Arc::strong_count(counters) > 1;
            if let Some(&region) = regions.get(addr) {
                let total = totals.entry(region.to_owned()).or_default();
                total.sent_bytes += counters.sent_bytes.swap(0, Relaxed);
                total.received_bytes += counters.received_bytes.swap(0, Relaxed);
            }
            is_connected || regions.contains_key(addr)
        });
        totals.clone()
    }
}

impl Connector for MeteredConnector {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let counters = lock(&self.by_addr).entry(addr.to_owned()).or_default().clone();
        let connecting = self.inner.connect(addr);
        Box::pin(async move {
            let inner = connecting.await.inspect_err(|error| counters.record_error(error))?;
            counters.record_hangup(None);
            Ok(Box::new(MeteredStream { inner, counters }) as BoxedStream)
        })
    }

    fn interceptor(&self) -> Option<Arc<dyn RpcInterceptor>> {
        self.inner.interceptor()
    }
}

struct MeteredStream {
    inner: BoxedStream,
    counters: Arc<Counters>,
}

impl MeteredStream {
    fn count_sent(&self, bytes: usize) -> usize {
        self.counters.sent_bytes.fetch_add(bytes as u64, Relaxed);
        bytes
    }
}

impl AsyncRead for MeteredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let result = std::task::ready!(Pin::new(&mut self.inner).poll_read(cx, buf));
        result.inspect_err(|error| self.counters.record_error(error))?;
        let bytes = buf.filled().len() - before;
        self.counters.received_bytes.fetch_add(bytes as u64, Relaxed);
        self.counters.record_hangup((bytes == 0 && buf.remaining() > 0).then_some(Hangup::Closed));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for MeteredStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf).map_ok(|bytes| self.count_sent(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs).map_ok(|bytes| self.count_sent(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    struct Endless;

    impl Connector for Endless {
        fn connect(&self, _: &str) -> Pending<'static, io::Result<BoxedStream>> {
            let stream = tokio::io::join(tokio::io::repeat(0), tokio::io::sink());
            Box::pin(std::future::ready(Ok(Box::new(stream) as BoxedStream)))
        }
    }

    #[tokio::test]
    async fn totals_outlast_connections_and_members() {
        let connector = MeteredConnector::new(Arc::new(Endless));
        let regions = BTreeMap::from([("a:1".to_owned(), "us"), ("b:1".to_owned(), "us")]);
        for addr in regions.keys() {
            let mut stream = connector.connect(addr).await.unwrap();
            stream.write_all(b"hello").await.unwrap();
            connector.traffic(&regions);
            stream.read_u16().await.unwrap();
        }
        for regions in [regions, BTreeMap::new()] {
            assert_eq!(connector.traffic(&regions)["us"], Traffic { sent_bytes: 10, received_bytes: 4 });
        }
    }
}
