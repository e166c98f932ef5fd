//! The TCP sockets for clients in standalone mode: one for each `bind` address and each of `port`, `tls-port` and `sentinel-port`.
//!
//! Together they act as one listener, whose sockets CONFIG SET can replace while the node serves.

use crate::boot::BootError;
use crate::io::Io;
use futures_util::future::select_all;
use predis_io::{Binder, Incoming, Listener, Pending};
use predis_server::standalone::{ListenError, PortCertificate, Settings, UserPorts};
use predis_tls::UserTls;
use predis_types::{Clock, lock};
use rustix::io::Errno;
use std::{error::Error, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::sync::{Mutex, Notify};

/// The name of the client port in errors.
const PORT_NAME: &str = "RESP";

/// The sockets on which a standalone node accepts clients.
pub(crate) struct UserSockets {
    binder: Arc<dyn Binder>,
    clock: Arc<dyn Clock>,
    /// The open sockets. The accepting task holds this lock while it waits for a connection.
    open: Mutex<Open>,
    /// Asks the task that waits for a connection to release `open`, so that the sockets can be changed.
    wants_lock: Notify,
    /// The TLS configuration while `tls-port` is open. Metrics read it here, because `open` is nearly always locked.
    tls_in_use: std::sync::Mutex<Option<Arc<UserTls>>>,
}

/// The sockets that are open.
#[derive(Default)]
struct Open {
    sockets: Vec<Socket>,
    /// The TLS configuration of `tls-port`. It is `None` until that port is first opened.
    tls: Option<Arc<UserTls>>,
}

struct Socket {
    address: Address,
    listener: Box<dyn Listener>,
}

/// What a socket listens on.
#[derive(Clone, PartialEq, Eq)]
struct Address {
    /// `host:port`.
    addr: String,
    is_tls: bool,
}

/// An address that should be listened on.
struct Wanted {
    address: Address,
    is_optional: bool,
}

impl UserSockets {
    /// Opens the sockets that `settings` describe.
    ///
    /// # Errors
    /// If an address that is not optional cannot be listened on, a TLS file cannot be used, or clients could not connect at all.
    pub(crate) async fn open(settings: &Settings, io: &Io) -> Result<Arc<UserSockets>, BootError> {
        let sockets = UserSockets {
            binder: io.binder.clone(),
            clock: io.clock.clone(),
            open: Mutex::default(),
            wants_lock: Notify::new(),
            tls_in_use: std::sync::Mutex::default(),
        };
        sockets.listen(settings).await?;
        if sockets.open.lock().await.sockets.is_empty() && io.unixsocket.is_none() {
            let source = io::Error::other("port, tls-port, bind and unixsocket leave nothing to listen on");
            return Err(BootError::Bind { what: PORT_NAME, addr: "any address".to_owned(), source });
        }
        Ok(Arc::new(sockets))
    }

    /// Returns a listener that accepts from whichever sockets are open.
    pub(crate) async fn listener(self: &Arc<Self>) -> Box<dyn Listener> {
        let first =
            self.open.lock().await.sockets.first().and_then(|socket| socket.listener.local_addr().ok());
        Box::new(AnySocket { sockets: self.clone(), first })
    }

    /// Opens and closes sockets to match `settings`. On failure, restores the previous sockets.
    async fn listen(&self, settings: &Settings) -> Result<(), BootError> {
        if settings.sentinel_port > 0 && [settings.port, settings.tls_port].contains(&settings.sentinel_port)
        {
            let source = io::Error::other(
                "sentinel-port must differ from port and tls-port, which answer Sentinel's queries too",
            );
            return Err(BootError::Bind {
                what: PORT_NAME,
                addr: format!("port {}", settings.sentinel_port),
                source,
            });
        }
        let tls = (settings.tls_port > 0).then(|| UserTls::load(&settings.tls(), self.clock.clone()));
        let tls = tls.transpose()?.map(Arc::new);
        // The lock is fair, and `join!` polls in order. So this task is queued before the accepting task is woken.
        let (mut open, ()) = tokio::join!(self.open.lock(), async { self.wants_lock.notify_one() });
        if open.tls.is_none() {
            open.tls.clone_from(&tls);
        }

        let as_before = |socket: &Socket| Wanted { address: socket.address.clone(), is_optional: false };
        let before: Vec<Wanted> = open.sockets.iter().map(as_before).collect();
        if let Err(error) = self.replace_sockets(&mut open, &wanted(settings)).await {
            if let Err(error) = self.replace_sockets(&mut open, &before).await {
                tracing::error!(%error, "cannot listen on the previous addresses again");
            }
            return Err(error);
        }
        if let (Some(current), Some(new)) = (&open.tls, &tls) {
            current.replace_with(new);
        }
        *lock(&self.tls_in_use) = tls.and(open.tls.clone());
        let keepalive =
            Some(Duration::from_secs(settings.tcp_keepalive_s.into())).filter(|idle| !idle.is_zero());
        for Socket { address, listener } in &open.sockets {
            if let Err(error) = listener.set_keepalive(keepalive) {
                tracing::warn!(%error, addr = address.addr, "cannot set tcp-keepalive");
            }
        }
        let addrs = |is_tls: bool| {
            let sockets = open.sockets.iter().filter(|socket| socket.address.is_tls == is_tls);
            let addrs: Vec<&str> = sockets.map(|socket| socket.address.addr.as_str()).collect();
            (!addrs.is_empty()).then(|| addrs.join(" "))
        };
        tracing::info!(tcp = addrs(false), tls = addrs(true), "listening for clients");
        Ok(())
    }

    /// Closes the sockets that are not wanted, and opens those that are missing. Closing comes first, because a wildcard
    /// address and a specific one cannot share a port.
    async fn replace_sockets(&self, open: &mut Open, wanted: &[Wanted]) -> Result<(), BootError> {
        open.sockets.retain(|socket| wanted.iter().any(|wanted| wanted.address == socket.address));
        for Wanted { address, is_optional } in wanted {
            if open.sockets.iter().any(|socket| socket.address == *address) {
                continue;
            }
            let listener = match self.binder.bind_one_family(&address.addr).await {
                Ok(listener) => listener,
                Err(error) if *is_optional && is_unavailable(&error) => {
                    tracing::info!(addr = address.addr, %error, "skipping an optional bind address");
                    continue;
                }
                Err(source) => {
                    return Err(BootError::Bind { what: PORT_NAME, addr: address.addr.clone(), source });
                }
            };
            let listener = if address.is_tls {
                open.tls
                    .as_ref()
                    .expect("the TLS files are loaded before tls-port is opened")
                    .listener(listener)
            } else {
                listener
            };
            open.sockets.push(Socket { address: address.clone(), listener });
        }
        Ok(())
    }
}

impl UserPorts for UserSockets {
    fn apply<'a>(&'a self, settings: &'a Settings) -> Pending<'a, Result<(), ListenError>> {
        Box::pin(async move {
            self.listen(settings).await.map_err(|error| {
                let cause = error.source().map(ToString::to_string);
                tracing::warn!(%error, cause, "CONFIG SET cannot change the port for clients");
                if matches!(error, BootError::Tls(_)) { ListenError::Tls } else { ListenError::Bind }
            })
        })
    }

    fn certificate(&self) -> Option<PortCertificate> {
        let tls = lock(&self.tls_in_use).clone()?;
        Some(PortCertificate { expires_at_s: tls.expires_at_s(), is_reload_failing: tls.is_reload_failing() })
    }
}

/// Returns the addresses that `settings` ask for.
fn wanted(settings: &Settings) -> Vec<Wanted> {
    let is_tls_only = settings.port == 0 && settings.tls_port > 0;
    let ports = [(settings.port, false), (settings.tls_port, true), (settings.sentinel_port, is_tls_only)];
    let ports = ports.into_iter().filter(|(port, _)| *port > 0);
    let on_each_address = |(port, is_tls)| {
        settings.bind.iter().map(move |bind| Wanted {
            address: Address { addr: bind.with_port(port), is_tls },
            is_optional: bind.is_optional,
        })
    };
    ports.flat_map(on_each_address).collect()
}

/// Returns true if this machine does not have the address or its protocol. A port that is in use is always an error.
fn is_unavailable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrNotAvailable
        || matches!(
            Errno::from_io_error(error),
            Some(Errno::AFNOSUPPORT | Errno::PFNOSUPPORT | Errno::PROTONOSUPPORT | Errno::NOPROTOOPT)
        )
}

/// Accepts from all open sockets.
struct AnySocket {
    sockets: Arc<UserSockets>,
    /// The address of the first socket that the node started with.
    first: Option<SocketAddr>,
}

impl Listener for AnySocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.first.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async {
            loop {
                let mut open = self.sockets.open.lock().await;
                tokio::select! {
                    biased;
                    () = self.sockets.wants_lock.notified() => {}
                    accepted = accept_any(&mut open.sockets) => return accepted,
                }
            }
        })
    }
}

/// Waits for a connection on any of the sockets.
async fn accept_any(sockets: &mut [Socket]) -> io::Result<Incoming> {
    if sockets.is_empty() {
        return std::future::pending().await;
    }
    // `select_all` prefers the first socket, so rotating them keeps a busy one from starving the others.
    sockets.rotate_left(1);
    let accepts: Vec<_> = sockets.iter_mut().map(|socket| socket.listener.accept()).collect();
    select_all(accepts).await.0
}
