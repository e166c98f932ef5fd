//! One gRPC channel per address, opened lazily, dropped when a call on it fails.

use super::{
    Connector, RoundTrips,
    courier::{Courier, Line},
};
use crate::generation::Fence;
use hyper_util::rt::TokioIo;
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

/// How long opening a connection may take, unless something else is said.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// Why a call gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// No answer in time: the receiver may or may not have acted.
    #[error("no reply from {addr} within {limit:?}")]
    TimedOut {
        /// Who was called.
        addr: String,
        /// The time limit.
        limit: Duration,
    },
    /// The connection or the receiver failed.
    #[error("{addr}: {}", told(status))]
    Failed {
        /// Who was called.
        addr: String,
        /// What gRPC said.
        status: Box<tonic::Status>,
    },
    /// The address cannot be one.
    #[error("{addr:?} is not host:port")]
    BadAddress {
        /// What was given.
        addr: String,
    },
}

/// What a status says, and the first cause of it where that says more.
fn told(status: &tonic::Status) -> String {
    let said = match status.message() {
        "" => status.code().description(),
        message => message,
    };
    let mut causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    match causes.by_ref().last().map(ToString::to_string) {
        Some(cause) if !said.contains(&cause) => format!("{said}: {cause}"),
        _ => said.to_owned(),
    }
}

/// Channels by address.
pub struct Channels {
    connector: Arc<dyn Connector>,
    courier: Option<Arc<dyn Courier>>,
    connect_timeout: Duration,
    fence: Option<Arc<Fence>>,
    open: Mutex<BTreeMap<String, Line>>,
    round_trips: Arc<RoundTrips>,
    /// Where connections run; `None`: on the runtime of their first caller.
    runtime: Option<Handle>,
}

/// Drops a channel whose first call is given up: its handshake would stay half made, and fail the next call.
struct Opening<'c>(Option<(&'c Channels, &'c str)>);

impl Drop for Opening<'_> {
    fn drop(&mut self) {
        if let Some((channels, addr)) = self.0 {
            channels.forget(addr);
        }
    }
}

impl Channels {
    /// No channels yet; connections come from `connector`.
    pub fn new(connector: Arc<dyn Connector>) -> Channels {
        let (courier, open) = (connector.courier(), Mutex::new(BTreeMap::new()));
        let round_trips = Arc::default();
        Channels {
            connector,
            courier,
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

    /// Has every call say of which generation of the cluster this member is.
    #[must_use]
    pub(crate) fn fenced(self, fence: Arc<Fence>) -> Channels {
        Channels { fence: Some(fence), ..self }
    }

    /// Others like these, with connections of their own; what is measured is one.
    pub fn anew(&self) -> Channels {
        let others = Channels::new(self.connector.clone()).connect_within(self.connect_timeout);
        Channels { fence: self.fence.clone(), round_trips: self.round_trips.clone(), ..others }
    }

    /// What calls of a kind that is answered at once took. Whoever makes them says it.
    pub fn round_trips(&self) -> &RoundTrips {
        &self.round_trips
    }

    /// Gives up opening a connection after another time.
    #[must_use]
    pub fn connect_within(self, connect_timeout: Duration) -> Channels {
        Channels { connect_timeout, ..self }
    }

    /// Calls the service at `addr`, within `limit`, and drops the channel unless the call succeeds or the
    /// service itself refused it.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<T, F>(
        &self,
        addr: &str,
        limit: Duration,
        call: impl FnOnce(Line) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let mut opening = self.opening(addr);
        let line = self.channel(addr)?;
        let answer = async { call(line).await.map(tonic::Response::into_inner) };
        let answer = self.answer(addr, limit, answer).await;
        opening.0.take();
        answer
    }

    /// Waits for an answer on a stream that a call to `addr` opened, as [`Channels::call`] waits for one to a call.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn answer<T>(
        &self,
        addr: &str,
        limit: Duration,
        answer: impl Future<Output = Result<T, tonic::Status>>,
    ) -> Result<T, CallError> {
        self.settle(addr, limit, tokio::time::timeout(limit, answer).await)
    }

    /// [`Channels::call`], but the answer is listened for until `latest` though the caller waits only for `limit`. One
    /// that comes in between shows that the connection works, and how long answers take there: calls go over it
    /// again, and `late` is told.
    ///
    /// # Errors
    /// See [`CallError`].
    pub(super) async fn call_and_listen<T, F>(
        self: &Arc<Self>,
        addr: &str,
        (limit, latest): (Duration, Duration),
        call: impl FnOnce(Line) -> F,
        late: impl FnOnce(Duration) + Send + 'static,
    ) -> Result<T, CallError>
    where
        T: Send,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send + 'static,
    {
        let mut opening = self.opening(addr);
        let line = self.channel(addr)?;
        let began = Instant::now();
        let mut answer = Box::pin(call(line.clone()));
        let answered = tokio::time::timeout(limit, &mut answer).await;
        opening.0.take();
        let answered = answered.map(|answered| answered.map(tonic::Response::into_inner));
        if answered.is_err() {
            let (channels, addr) = (self.clone(), addr.to_owned());
            tokio::spawn(async move {
                if let Ok(Ok(_)) = tokio::time::timeout_at(began + latest, answer).await {
                    late(began.elapsed());
                    channels.lock().insert(addr, line);
                }
            });
        }
        self.settle(addr, limit, answered)
    }

    /// What became of a call, having dropped its channel if that may be the reason.
    fn settle<T>(
        &self,
        addr: &str,
        limit: Duration,
        answered: Result<Result<T, tonic::Status>, Elapsed>,
    ) -> Result<T, CallError> {
        match answered {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(status)) => {
                if let Some(fence) = &self.fence {
                    fence.learn(&status);
                }
                if !is_refusal(status.code()) {
                    self.forget(addr);
                }
                Err(CallError::Failed { addr: addr.to_owned(), status: Box::new(status) })
            }
            Err(_) => {
                self.forget(addr);
                Err(CallError::TimedOut { addr: addr.to_owned(), limit })
            }
        }
    }

    fn opening<'c>(&'c self, addr: &'c str) -> Opening<'c> {
        Opening((!self.lock().contains_key(addr)).then_some((self, addr)))
    }

    fn channel(&self, addr: &str) -> Result<Line, CallError> {
        let mut open = self.lock();
        if let Some(line) = open.get(addr) {
            return Ok(line.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{addr}"))
            .map_err(|_| CallError::BadAddress { addr: addr.to_owned() })?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true);
        let (connector, target) = (self.connector.clone(), addr.to_owned());
        let _entered = self.runtime.as_ref().map(Handle::enter);
        let channel = endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let connecting = connector.connect(&target);
            async move { connecting.await.map(TokioIo::new) }
        }));
        let line = Line::new(channel, self.courier.clone(), self.fence.clone(), addr);
        open.insert(addr.to_owned(), line.clone());
        Ok(line)
    }

    /// Drops every channel: later calls connect anew.
    pub fn forget_all(&self) {
        self.lock().clear();
    }

    fn forget(&self, addr: &str) {
        self.lock().remove(addr);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Line>> {
        lock(&self.open)
    }
}

/// Codes with which a service answers on a connection that works.
fn is_refusal(code: tonic::Code) -> bool {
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
