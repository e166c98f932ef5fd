//! Outgoing TCP connections, with keepalive probes and without Nagle's algorithm.

use crate::{BoxedStream, Connecting, Connector};
use socket2::{SockRef, TcpKeepalive};
use std::{io, time::Duration};
use tokio::net::TcpStream;

/// A blocked call sends nothing, so only keepalive probes reveal that its connection is dead. They take twice this time to do so,
/// and also keep a firewall from forgetting the connection.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(9);
const KEEPALIVE_PROBES: u32 = 3;

/// The operating system's TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tcp;

impl Connector for Tcp {
    fn connect(&self, addr: &str) -> Connecting {
        let addr = addr.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(addr).await?;
            // Callers write whole batches, so there is nothing to wait for.
            stream.set_nodelay(true)?;
            enable_keepalive(&stream, KEEPALIVE_IDLE)?;
            Ok(Box::new(stream) as BoxedStream)
        })
    }
}

/// Starts keepalive probes after `idle`. As with Redis's `tcp-keepalive`, three are sent, at intervals of a third of that time.
///
/// # Errors
/// Fails if the operating system rejects the options.
pub fn enable_keepalive<'a>(socket: impl Into<SockRef<'a>>, idle: Duration) -> io::Result<()> {
    let interval = (idle / KEEPALIVE_PROBES).max(Duration::from_secs(1));
    let keepalive =
        TcpKeepalive::new().with_time(idle).with_interval(interval).with_retries(KEEPALIVE_PROBES);
    socket.into().set_tcp_keepalive(&keepalive)
}
