//! Connects to the known addresses of a name while it is resolved again in the background.
//!
//! Members give up on a connection after a fraction of a second. If each attempt included a lookup, slow DNS would cut the
//! survivors of a crash off from each other, although their addresses have not changed.

use crate::{BoxedStream, Connector, Pending};
use predis_types::lock;
use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
    time::{Instant, timeout_at},
};

/// How long a lookup may take before connections use the known addresses instead.
const LOOKUP_WAIT: Duration = Duration::from_millis(30);

/// The number of names that are remembered. Clients can name any host, for example in MIGRATE.
const MAX_NAMES: usize = 1024;

/// Looks up host names.
pub trait Resolver: Send + Sync + 'static {
    /// Returns the addresses of `host`, in the order in which to try them.
    fn resolve(&self, host: &str) -> Pending<'static, io::Result<Vec<IpAddr>>>;
}

/// A connector that remembers the addresses of names.
pub struct NameCache<N> {
    network: Arc<N>,
    lookups: Mutex<BTreeMap<String, Lookup>>,
}

/// The latest lookup of a name. It continues if the connections that wait for it are cancelled.
#[derive(Clone)]
struct Lookup {
    began: Instant,
    /// The result of the last successful lookup before this one.
    known: Vec<IpAddr>,
    result: watch::Receiver<Option<Result<Vec<IpAddr>, String>>>,
}

impl Lookup {
    fn is_running(&self) -> bool {
        self.result.borrow().is_none() && self.result.has_changed().is_ok()
    }

    /// Returns the newest addresses. A failure keeps the known ones, so that members outlast an outage of DNS.
    fn addresses(&self) -> io::Result<Vec<IpAddr>> {
        match &*self.result.borrow() {
            Some(Ok(addresses)) => Ok(addresses.clone()),
            Some(Err(error)) if self.known.is_empty() => Err(io::Error::other(error.clone())),
            _ => Ok(self.known.clone()),
        }
    }

    /// Waits for the result, but only briefly if addresses are known.
    async fn wait(&mut self) {
        let result = self.result.wait_for(Option::is_some);
        if self.known.is_empty() {
            let _ = result.await;
        } else {
            let _ = timeout_at(self.began + LOOKUP_WAIT, result).await;
        }
    }
}

impl<N: Connector + Resolver> NameCache<N> {
    /// Creates a connector that knows no names yet.
    pub fn new(network: N) -> NameCache<N> {
        NameCache { network: Arc::new(network), lookups: Mutex::default() }
    }

    /// Returns the running lookup of `host`, or starts one.
    fn look_up(&self, host: &str) -> Lookup {
        let mut lookups = lock(&self.lookups);
        if let Some(running) = lookups.get(host).filter(|lookup| lookup.is_running()) {
            return running.clone();
        }
        let known = lookups.remove(host).and_then(|previous| previous.addresses().ok()).unwrap_or_default();
        if lookups.len() >= MAX_NAMES {
            let oldest = lookups.values().map(|lookup| lookup.began).min();
            lookups.retain(|_, lookup| Some(lookup.began) > oldest);
        }
        let (sender, result) = watch::channel(None);
        let resolving = self.network.resolve(host);
        tokio::spawn(async move {
            let resolved = resolving.await.map_err(|error| error.to_string());
            sender.send_replace(Some(resolved));
        });
        lookups.entry(host.to_owned()).or_insert(Lookup { began: Instant::now(), known, result }).clone()
    }
}

impl<N: Connector + Resolver> Connector for NameCache<N> {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let name = addr.rsplit_once(':').filter(|_| addr.parse::<SocketAddr>().is_err());
        let Some((host, Ok(port))) = name.map(|(host, port)| (host, port.parse::<u16>())) else {
            return self.network.connect(addr);
        };
        let mut lookup = self.look_up(host);
        let network = self.network.clone();
        Box::pin(async move {
            lookup.wait().await;
            let is_tentative = lookup.is_running();
            let mut last_error = io::Error::other("the name has no address");
            for ip in lookup.addresses()? {
                match network.connect(&SocketAddr::new(ip, port).to_string()).await {
                    Ok(inner) if is_tentative => {
                        return Ok(
                            Box::new(TentativeStream { inner, ip, lookup: Some(lookup) }) as BoxedStream
                        );
                    }
                    Ok(stream) => return Ok(stream),
                    Err(error) => last_error = error,
                }
            }
            Err(last_error)
        })
    }
}

/// A connection that fails if the lookup does not confirm its address. Another node may have taken that address over.
struct TentativeStream {
    inner: BoxedStream,
    ip: IpAddr,
    /// `None` once the address is confirmed.
    lookup: Option<Lookup>,
}

impl TentativeStream {
    fn check_address(&mut self) -> io::Result<()> {
        if let Some(lookup) = self.lookup.as_ref().filter(|lookup| !lookup.is_running()) {
            if !lookup.addresses()?.contains(&self.ip) {
                return Err(io::Error::other(format!("the name no longer resolves to {}", self.ip)));
            }
            self.lookup = None;
        }
        Ok(())
    }
}

impl AsyncRead for TentativeStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for TentativeStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_address()?;
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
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
    use tokio::{
        io::AsyncWriteExt,
        time::{sleep, timeout},
    };

    const LOOKUP_TIME: Duration = Duration::from_secs(1);

    /// A network with slow DNS, on which every connection succeeds.
    struct SlowDns {
        /// The last byte of every name's address, or `None` if lookups fail.
        answer: Mutex<Option<u8>>,
        dialled: Mutex<Vec<String>>,
    }

    impl Resolver for SlowDns {
        fn resolve(&self, _: &str) -> Pending<'static, io::Result<Vec<IpAddr>>> {
            let answer = *lock(&self.answer);
            Box::pin(async move {
                sleep(LOOKUP_TIME).await;
                answer.map(|last| vec![[127, 0, 0, last].into()]).ok_or(io::Error::other("DNS is down"))
            })
        }
    }

    impl Connector for SlowDns {
        fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
            lock(&self.dialled).push(addr.to_owned());
            Box::pin(async { Ok(Box::new(tokio::io::empty()) as BoxedStream) })
        }
    }

    /// Returns a cache whose only connection was cancelled during its lookup.
    async fn cache() -> NameCache<SlowDns> {
        let cache = NameCache::new(SlowDns { answer: Some(1).into(), dialled: Mutex::default() });
        assert!(timeout(LOOKUP_TIME / 2, cache.connect("a:1")).await.is_err());
        sleep(LOOKUP_TIME).await;
        cache
    }

    /// Connects without waiting for the lookup, and returns true if the connection still works after it.
    async fn works(cache: &NameCache<SlowDns>) -> bool {
        let mut stream = timeout(LOOKUP_TIME / 2, cache.connect("a:2")).await.unwrap().unwrap();
        sleep(LOOKUP_TIME).await;
        stream.write_all(b"x").await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_known_address_outlasts_slow_and_failed_lookups() {
        let cache = cache().await;
        assert!(works(&cache).await);
        *lock(&cache.network.answer) = None;
        assert!(works(&cache).await && works(&cache).await);
        assert_eq!(*lock(&cache.network.dialled), ["127.0.0.1:2"; 3]);
        assert_eq!(cache.connect("b:1").await.err().unwrap().to_string(), "DNS is down");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_to_an_outdated_address_fails() {
        let cache = cache().await;
        *lock(&cache.network.answer) = Some(9);
        assert!(!works(&cache).await && works(&cache).await);
        assert_eq!(*lock(&cache.network.dialled), ["127.0.0.1:2", "127.0.0.9:2"]);
    }
}
