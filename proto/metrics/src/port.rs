//! The metrics port of the trainer, the console and the backup schedule. It is served by the same code as a node's, and needs no token either.

use crate::http::{Pages, serve};
use http::uri::Authority;
use predis_io::{Binder, Listener, system::Tcp};
use std::{io, str::FromStr, sync::Arc};
use tokio::sync::watch;

/// The value of a `--metrics` flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetricsAddress {
    /// No port is opened.
    Off,
    /// A host and a port.
    At(String),
}

impl FromStr for MetricsAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<MetricsAddress, &'static str> {
        match text.trim() {
            text if text.is_empty() || text.eq_ignore_ascii_case("off") => Ok(MetricsAddress::Off),
            addr if is_host_and_port(addr) => Ok(MetricsAddress::At(addr.to_owned())),
            _ => Err("must be HOST:PORT, such as 127.0.0.1:9889, or off"),
        }
    }
}

fn is_host_and_port(text: &str) -> bool {
    text.parse().is_ok_and(|addr: Authority| !addr.host().is_empty() && addr.port_u16().is_some())
}

/// The address of a `--metrics` flag cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {addr} (--metrics)")]
pub struct BindError {
    addr: String,
    source: io::Error,
}

/// A bound metrics port.
pub struct MetricsPort(Box<dyn Listener>);

impl MetricsPort {
    /// Binds the address that the operator has asked for. Returns `None` for `off`.
    pub async fn bind(address: &MetricsAddress) -> Result<Option<MetricsPort>, BindError> {
        let MetricsAddress::At(addr) = address else { return Ok(None) };
        let listener = Tcp.bind(addr).await.map_err(|source| BindError { addr: addr.clone(), source })?;
        Ok(Some(MetricsPort(listener)))
    }

    /// Binds a loopback port that nobody has asked for, so a failure must not stop the process. If `port` is in use, any free
    /// one is taken.
    pub async fn bind_default(port: u16) -> Option<MetricsPort> {
        for port in [port, 0] {
            let addr = format!("127.0.0.1:{port}");
            match Tcp.bind(&addr).await {
                Ok(listener) => return Some(MetricsPort(listener)),
                Err(error) => tracing::warn!(
                    "cannot serve metrics on {addr}: {error}; choose an address with --metrics"
                ),
            }
        }
        None
    }

    /// Serves what `render` returns, until the runtime ends.
    pub fn spawn(self, render: impl Fn() -> String + Send + Sync + 'static) {
        if let Ok(addr) = self.0.local_addr() {
            tracing::info!("metrics are at http://{addr}/metrics");
        }
        tokio::spawn(async move {
            let (_running, stop) = watch::channel(false);
            serve(Arc::new(MetricsOnly(render)), self.0, None, stop).await;
        });
    }
}

/// The pages of a process that is not a node. Its health checks pass for as long as it responds.
struct MetricsOnly<F>(F);

impl<F: Fn() -> String + Send + Sync + 'static> Pages for MetricsOnly<F> {
    fn metrics(&self) -> String {
        (self.0)()
    }

    fn serving(&self) -> Result<(), String> {
        Ok(())
    }

    fn ready(&self) -> Result<(), String> {
        Ok(())
    }

    fn has_directory(&self, _id: &str) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed() {
        assert_eq!(" [::1]:9889".parse(), Ok(MetricsAddress::At("[::1]:9889".to_owned())));
        assert_eq!("OFF".parse(), Ok(MetricsAddress::Off));
        for text in ["9889", "localhost", "localhost:99999"] {
            assert!(text.parse::<MetricsAddress>().unwrap_err().contains("HOST:PORT"), "{text}");
        }
    }

    #[tokio::test]
    async fn only_a_port_that_was_asked_for_must_be_free() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = taken.local_addr().unwrap();
        let other = MetricsPort::bind_default(addr.port()).await.unwrap().0.local_addr().unwrap();
        assert!(other.ip().is_loopback() && other != addr, "{other}");
        let error = MetricsPort::bind(&MetricsAddress::At(addr.to_string())).await.err().unwrap();
        assert_eq!(error.to_string(), format!("cannot listen on {addr} (--metrics)"));
    }
}
