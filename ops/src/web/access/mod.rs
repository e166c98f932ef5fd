//! Who may reach the console, and what they may do there.
//!
//! ```text
//! connection --> server: TLS, timeouts --> guard: host, origin, body size --> Viewer: session and role --> handler
//! ```
//! The console has no users of its own. The cluster verifies each viewer's token, and every action runs with that token. A
//! console within a standalone server also takes that server's passwords.

mod guard;
mod hosts;
mod identity;
mod login;
mod passwords;
mod server;
mod sessions;
mod stall;
#[cfg(test)]
mod tests;
mod tls;
mod viewer;

pub use hosts::{HostName, InvalidHostName};
pub(crate) use login::{page, routes};
pub use passwords::{Grant, LoginFailure, PasswordServer, Protection};
pub use tls::{ConsoleTls, ConsoleTlsError};
pub(crate) use viewer::{Permission, Viewer};

use guard::Guard;
use passwords::FailureLimit;
use sessions::Sessions;
use std::{net::SocketAddr, sync::Arc};
use tokio::net::TcpListener;

/// How the console can be reached. The default is plain HTTP, at `localhost` or an IP address.
#[derive(Clone, Debug, Default)]
pub struct ConsoleOptions {
    /// The certificate with which the console serves HTTPS.
    pub tls: Option<ConsoleTls>,
    /// The host names at which the console may be opened, besides `localhost` and IP addresses.
    pub allowed_hosts: Vec<HostName>,
    /// The standalone server whose passwords protect the console.
    pub password_server: Option<Arc<dyn PasswordServer>>,
}

impl ConsoleOptions {
    /// Returns the URL of a console that listens on `addr`, without a trailing slash.
    pub fn url(&self, addr: SocketAddr) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        match self.allowed_hosts.first() {
            // A name that leads to a loopback listener belongs to a proxy, whose port is not known.
            Some(name) if !addr.ip().is_loopback() => format!("{scheme}://{name}:{}", addr.port()),
            _ => format!("{scheme}://{addr}"),
        }
    }
}

/// The access rules and the sessions of one console.
pub(crate) struct Access {
    guard: Guard,
    tls: Option<ConsoleTls>,
    sessions: Sessions,
    password_server: Option<Arc<dyn PasswordServer>>,
    failed_logins: FailureLimit,
    /// The name includes the port, because browsers share cookies between the ports of a host.
    cookie_name: String,
}

impl Access {
    /// Creates the access rules for a console that listens on `addr`.
    pub(crate) fn new(options: ConsoleOptions, addr: SocketAddr) -> Access {
        Access {
            guard: Guard::new(&options, addr),
            tls: options.tls,
            sessions: Sessions::default(),
            password_server: options.password_server,
            failed_logins: FailureLimit::default(),
            cookie_name: format!("predis_session_{}", addr.port()),
        }
    }

    /// Serves `router` behind the guard. Dropping the future closes all connections.
    pub(crate) async fn serve(&self, router: axum::Router, listener: TcpListener) {
        let router = self.guard.protect(router);
        server::serve(router, listener, self.tls.as_ref(), server::Limits::default()).await;
    }
}
