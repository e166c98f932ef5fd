//! The interface through which nodes and clients open connections.
//!
//! It is independent of TLS and of the protocol on the connection.

use std::{io, pin::Pin, sync::Arc, time::Duration};
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream over any transport.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// A connection of any kind.
pub type BoxedStream = Box<dyn Stream>;

/// A connection that is being opened.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<BoxedStream>> + Send>>;

/// Opens connections.
pub trait Connector: Send + Sync + 'static {
    /// Connects to `host:port`. The caller sets the time limit.
    fn connect(&self, addr: &str) -> Connecting;

    /// Returns the interceptor for the calls on this connector's connections. Only the simulator and tests have one.
    #[doc(hidden)]
    fn interceptor(&self) -> Option<Arc<dyn RpcInterceptor>> {
        None
    }
}

/// The faults to inject into one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallFaults {
    /// How long the call is delayed. Later calls may overtake it.
    pub delay: Duration,
    /// The time after which a duplicate is sent. The duplicate's reply is ignored.
    pub duplicate_after: Option<Duration>,
    /// Whether the reply is dropped, so that the caller times out.
    pub drop_reply: bool,
    /// Whether the call fails with `Unimplemented`, as if the receiver ran a release without the method.
    pub unimplemented: bool,
}

/// Chooses the faults to inject into calls. Only unary calls may be duplicated.
pub trait RpcInterceptor: Send + Sync + 'static {
    /// Returns the faults for the next call of `method` (`/package.Service/Method`) to the member at `addr`.
    fn faults(&self, addr: &str, method: &str) -> CallFaults;
}
