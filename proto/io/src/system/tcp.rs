//! TCP listeners, with keepalive probes and without Nagle's algorithm, and name resolution.

use super::{BACKLOG, movable::MovableStream};
use crate::{Binder, BoxedStream, Incoming, Listener, Pending, Resolver};
use predis_net::{Tcp, enable_keepalive};
use rustix::net::sockopt;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::net::{TcpListener, TcpSocket};

/// The idle time after which TCP keepalive probes start on an accepted connection.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// The longest idle time that Linux accepts for TCP keepalive.
const MAX_KEEPALIVE: Duration = Duration::from_secs(32_767);

struct TcpAcceptor {
    listener: TcpListener,
    is_movable: bool,
}

impl Listener for TcpAcceptor {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async {
            let (stream, peer) = self.listener.accept().await?;
            stream.set_nodelay(true)?;
            let local_addr = stream.local_addr().ok();
            let stream: BoxedStream =
                if self.is_movable { Box::new(MovableStream::new(stream)) } else { Box::new(stream) };
            Ok(Incoming { local_addr, ..Incoming::plain(stream, peer) })
        })
    }

    fn set_keepalive(&self, idle: Option<Duration>) -> io::Result<()> {
        // Accepted connections inherit these options from the listener.
        match idle {
            Some(idle) => enable_keepalive(&self.listener, idle.min(MAX_KEEPALIVE)),
            None => Ok(sockopt::set_socket_keepalive(&self.listener, false)?),
        }
    }
}

/// The method of [`Binder`] that opens a listener.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Binding {
    Plain,
    OneFamily,
    Movable,
}

/// Listens on the first usable address that `host:port` resolves to.
async fn listen(addr: &str, binding: Binding) -> io::Result<Box<dyn Listener>> {
    let mut last_error = io::ErrorKind::AddrNotAvailable.into();
    for addr in tokio::net::lookup_host(addr).await? {
        let bound = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        let bound = bound.and_then(|socket| {
            // This lets a restarted node bind while the previous process's connections are still in TIME_WAIT.
            socket.set_reuseaddr(true)?;
            if binding == Binding::OneFamily && addr.is_ipv6() {
                sockopt::set_ipv6_v6only(&socket, true)?;
            }
            socket.bind(addr)?;
            socket.listen(BACKLOG)
        });
        match bound {
            Ok(listener) => {
                let listener = TcpAcceptor { listener, is_movable: binding == Binding::Movable };
                listener.set_keepalive(Some(KEEPALIVE))?;
                return Ok(Box::new(listener));
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

impl Binder for Tcp {
    fn bind<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(listen(addr, Binding::Plain))
    }

    fn bind_one_family<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(listen(addr, Binding::OneFamily))
    }

    fn bind_movable<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(listen(addr, Binding::Movable))
    }
}

impl Resolver for Tcp {
    fn resolve(&self, host: &str) -> Pending<'static, io::Result<Vec<IpAddr>>> {
        let lookup = tokio::net::lookup_host((host.to_owned(), 0));
        Box::pin(async move { Ok(lookup.await?.map(|addr| addr.ip()).collect()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn accepted_connections_have_the_keepalive_of_their_listener() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listener = TcpAcceptor { listener, is_movable: false };
        for (idle_s, expected_s) in [(Some(1), Some(1)), (None, None), (Some(1 << 30), Some(32_767))] {
            listener.set_keepalive(idle_s.map(Duration::from_secs)).unwrap();
            let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (accepted, _) = listener.listener.accept().await.unwrap();
            let is_on = sockopt::socket_keepalive(&accepted).unwrap();
            assert_eq!(is_on.then(|| sockopt::tcp_keepidle(&accepted).unwrap().as_secs()), expected_s);
        }
    }
}
