//! The interface through which gRPC clients open connections.
//!
//! It is independent of TLS and of the protocol on the connection.

use super::interceptor::RpcInterceptor;
use crate::disk::Pending;
use std::{io, sync::Arc};
use tokio::io::{AsyncRead, AsyncWrite};

/// A bidirectional byte stream over any transport.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Stream for T {}

/// A connection of any kind.
pub type BoxedStream = Box<dyn Stream>;

/// Opens connections.
pub trait Connector: Send + Sync + 'static {
    /// Connects to `host:port`. The caller sets the time limit.
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>>;

    /// Returns the interceptor for the calls on this connector's connections. Only the simulator and tests have one.
    fn interceptor(&self) -> Option<Arc<dyn RpcInterceptor>> {
        None
    }
}
