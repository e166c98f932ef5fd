//! One gRPC channel per address, opened lazily, dropped when a call on it fails.

use super::{MeteredConnector, RoundTrips, interceptor::PeerChannel};
use crate::generation::Fence;
use hyper_util::rt::TokioIo;
use predis_io::{Connector, RpcInterceptor};
use predis_types::lock;
use std::{
    collections::BTreeMap,
    future::Future,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    time::{Instant, error::Elapsed},
};
use tonic::transport::{Endpoint, Uri};

/// The default timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No reply arrived in time. The receiver may or may not have executed the call.
    #[error("no reply from {addr} within {limit:?}")]
    TimedOut {
        /// The receiver's address.
        addr: String,
        /// The time limit.
        limit: Duration,
    },
    /// The connection or the receiver failed.
    #[error("{addr}: {}", describe_status(status))]
    Failed {
        /// The receiver's address.
        addr: String,
        /// The gRPC status.
        status: Box<tonic::Status>,
    },
    /// The address is malformed.
    #[error("{addr:?} is not host:port")]
    BadAddress {
        /// The malformed address.
        addr: String,
    },
}

/// Returns a status's message, followed by its root cause unless the message already contains that.
fn describe_status(status: &tonic::Status) -> String {
    let message = match status.message() {
        "" => status.code().description(),
        message => message,
    };
    let mut causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    match causes.by_ref().last().map(ToString::to_string) {
        Some(cause) if !message.contains(&cause) => format!("{message}: {cause}"),
        _ => message.to_owned(),
    }
}

/// A pool of gRPC channels, one for each address.
pub struct Channels {
    connector: Arc<MeteredConnector>,
    interceptor: Option<Arc<dyn RpcInterceptor>>,
    connect_timeout: Duration,
    fence: Option<Arc<Fence>>,
    open: Mutex<BTreeMap<String, PeerChannel>>,
    round_trips: Arc<RoundTrips>,
    /// The tokio runtime that drives all connections. With `None`, each connection runs on the runtime of its first caller.
    runtime: Option<Handle>,
}

/// A guard that drops a channel if a call on it is cancelled while its connection is in doubt.
///
/// After a first call, the unfinished handshake would fail the next one. After a long wait, the connection may be dead, and a caller
/// whose own deadline always comes just before the call's would keep using it for ever.
struct Cancellation<'c> {
    channels: &'c Channels,
    addr: &'c str,
    /// `None` once the call has ended.
    in_doubt_from: Option<Instant>,
}

impl Drop for Cancellation<'_> {
    fn drop(&mut self) {
        if self.in_doubt_from.is_some_and(|from| from <= Instant::now()) {
            self.channels.forget(self.addr);
        }
    }
}

impl Channels {
    /// Creates an empty pool that opens its connections through `connector`.
    pub fn new(connector: Arc<dyn Connector>) -> Channels {
        Channels::metered(Arc::new(MeteredConnector::new(connector)))
    }

    fn metered(connector: Arc<MeteredConnector>) -> Channels {
        let interceptor = connector.interceptor();
        let open = Mutex::new(BTreeMap::new());
        let round_trips = Arc::default();
        Channels {
            connector,
            interceptor,
            connect_timeout: CONNECT_TIMEOUT,
            fence: None,
            open,
            round_trips,
            runtime: None,
        }
    }

    /// Runs every connection on the current runtime. Callers on other runtimes share the connections, and must not be able
    /// to delay Raft's messages on them.
    #[must_use]
    pub(crate) fn on_current_runtime(self) -> Channels {
        Channels { runtime: Some(Handle::current()), ..self }
    }

    /// Makes every call carry this member's generation, so that receivers can reject members that a majority recovery excluded.
    #[must_use]
    pub(crate) fn fenced(self, fence: Arc<Fence>) -> Channels {
        Channels { fence: Some(fence), ..self }
    }

    /// Returns a pool that opens its own connections, but shares the connector, connect timeout, headers and round-trip times.
    pub fn separate_pool(&self) -> Channels {
        let others = Channels::metered(self.connector.clone()).connect_within(self.connect_timeout);
        Channels { fence: self.fence.clone(), round_trips: self.round_trips.clone(), ..others }
    }

    /// Returns the pool's connector. Open other connections to members through it too, so that their bytes are counted.
    pub fn connector(&self) -> Arc<MeteredConnector> {
        self.connector.clone()
    }

    /// Returns the measured round-trip times. Callers record the latency of calls to which the receiver replies at once.
    pub fn round_trips(&self) -> &RoundTrips {
        &self.round_trips
    }

    /// Returns the timeout for opening a connection.
    pub fn connect_timeout(&self) -> Duration {
        self.connect_timeout
    }

    /// Sets the timeout for opening a connection.
    #[must_use]
    pub fn connect_within(self, connect_timeout: Duration) -> Channels {
        Channels { connect_timeout, ..self }
    }

    /// Calls the service at `addr`, and waits up to `timeout`. Drops the channel unless the call succeeds or the service itself
    /// rejects it.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<T, F>(
        &self,
        addr: &str,
        timeout: Duration,
        call: impl FnOnce(PeerChannel) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let mut cancellation = self.guard(addr, timeout / 2);
        let peer_channel = self.channel(addr)?;
        let reply = async { call(peer_channel).await.map(tonic::Response::into_inner) };
        let reply = self.wait_for_reply(addr, timeout, reply).await;
        cancellation.in_doubt_from = None;
        reply
    }

    /// Waits for a reply on an open stream to `addr`. Handles timeouts and failures like [`Channels::call`].
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn wait_for_reply<T>(
        &self,
        addr: &str,
        timeout: Duration,
        reply: impl Future<Output = Result<T, tonic::Status>>,
    ) -> Result<T, CallError> {
        self.finish_call(addr, timeout, tokio::time::timeout(timeout, reply).await)
    }

    /// Like [`Channels::call`], but after `timeout` a background task keeps waiting, until `late_timeout` after the call began.
    /// If a reply then arrives, the connection works: it is put back in the pool, and `on_late_reply` receives the latency.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(super) async fn call_with_late_reply<T, F>(
        self: &Arc<Self>,
        addr: &str,
        timeout: Duration,
        late_timeout: Duration,
        call: impl FnOnce(PeerChannel) -> F,
        on_late_reply: impl FnOnce(Duration) + Send + 'static,
    ) -> Result<T, CallError>
    where
        T: Send,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send + 'static,
    {
        let mut cancellation = self.guard(addr, timeout);
        let peer_channel = self.channel(addr)?;
        let started = Instant::now();
        let mut reply = Box::pin(call(peer_channel.clone()));
        let result = tokio::time::timeout(timeout, &mut reply).await;
        cancellation.in_doubt_from = None;
        let result = result.map(|result| result.map(tonic::Response::into_inner));
        if result.is_err() {
            let channels = self.clone();
            let addr = addr.to_owned();
            tokio::spawn(async move {
                if let Ok(Ok(_)) = tokio::time::timeout_at(started + late_timeout, reply).await {
                    on_late_reply(started.elapsed());
                    channels.lock().insert(addr, peer_channel);
                }
            });
        }
        self.finish_call(addr, timeout, result)
    }

    /// Converts the result of a call, and drops the channel if the connection may have caused a failure.
    fn finish_call<T>(
        &self,
        addr: &str,
        timeout: Duration,
        result: Result<Result<T, tonic::Status>, Elapsed>,
    ) -> Result<T, CallError> {
        match result {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(status)) => {
                if let Some(fence) = &self.fence {
                    fence.observe_rejection(&status);
                }
                if !is_rejection(status.code()) {
                    self.forget(addr);
                }
                Err(CallError::Failed { addr: addr.to_owned(), status: Box::new(status) })
            }
            Err(_) => {
                self.forget(addr);
                Err(CallError::TimedOut { addr: addr.to_owned(), limit: timeout })
            }
        }
    }

    fn guard<'c>(&'c self, addr: &'c str, long_wait: Duration) -> Cancellation<'c> {
        let wait = if self.lock().contains_key(addr) { long_wait } else { Duration::ZERO };
        Cancellation { channels: self, addr, in_doubt_from: Instant::now().checked_add(wait) }
    }

    fn channel(&self, addr: &str) -> Result<PeerChannel, CallError> {
        let mut open = self.lock();
        if let Some(peer_channel) = open.get(addr) {
            return Ok(peer_channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{addr}"))
            .map_err(|_| CallError::BadAddress { addr: addr.to_owned() })?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true);
        let connector = self.connector.clone();
        let target = addr.to_owned();
        let _entered = self.runtime.as_ref().map(Handle::enter);
        let channel = endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let connecting = connector.connect(&target);
            async move { connecting.await.map(TokioIo::new) }
        }));
        let peer_channel = PeerChannel::new(channel, self.interceptor.clone(), self.fence.clone(), addr);
        open.insert(addr.to_owned(), peer_channel.clone());
        Ok(peer_channel)
    }

    /// Drops every channel, so that later calls reconnect.
    pub fn forget_all(&self) {
        self.lock().clear();
    }

    fn forget(&self, addr: &str) {
        self.lock().remove(addr);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, PeerChannel>> {
        lock(&self.open)
    }
}

/// Returns true for the codes with which a service rejects a call on a working connection.
fn is_rejection(code: tonic::Code) -> bool {
    use tonic::Code::{
        AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unauthenticated,
        Unimplemented,
    };
    matches!(
        code,
        AlreadyExists
            | FailedPrecondition
            | InvalidArgument
            | NotFound
            | PermissionDenied
            | Unauthenticated
            | Unimplemented
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_io::{BoxedStream, Pending};
    use std::future::pending;

    struct Silent;

    impl Connector for Silent {
        fn connect(&self, _addr: &str) -> Pending<'static, std::io::Result<BoxedStream>> {
            Box::pin(pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_is_cancelled_just_before_its_timeout_drops_its_channel() {
        let channels = Channels::new(Arc::new(Silent));
        channels.channel("node:1").unwrap();
        for (cancelled_after_ms, is_kept) in [(100, true), (1_990, false)] {
            let call = channels.call::<(), _>("node:1", Duration::from_secs(2), |_| pending());
            assert!(tokio::time::timeout(Duration::from_millis(cancelled_after_ms), call).await.is_err());
            assert_eq!(channels.lock().contains_key("node:1"), is_kept);
        }
    }
}
