//! TLS: one certificate for every port of a node, and for its connections to other members.
//!
//! ```text
//! files --read, check--> Configs (swapped whole when the files change)
//!                          |-- listener: handshakes in the background --> Incoming { peer }
//!                          '-- connector: verifies MEMBER_NAME, presents the node's own certificate
//! ```
//! Peer certificates are verified against the cluster's CA, and the result is passed on as a [`Peer`]. Reloading the certificates
//! does not affect open connections. Application protocols and authorization are left to other crates.
//!
//! [`Peer`]: predis_io::Peer

mod configs;
mod connector;
mod error;
mod files;
mod handshakes;
mod listener;
mod member_stream;
mod peer;
mod reasons;
mod renewal;
mod self_signed;
mod time;
mod user_port;
mod validity;

pub use error::TlsError;
pub use handshakes::{Handshakes, Port};
pub use user_port::UserTls;

use configs::{Configs, MemberFiles};
use handshakes::Outcome;
use predis_access::Access;
use predis_io::{Connector, Listener};
use predis_types::Clock;
use renewal::Renewable;
use std::{path::PathBuf, sync::Arc};

/// The DNS name that marks a certificate as belonging to a cluster member. It is never resolved. Members verify this name instead
/// of a host name, because their addresses change.
pub const MEMBER_NAME: &str = "member.predis.internal";

/// The paths of a node's certificates and private key. All files are in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The certificate of the cluster's CA. During a CA rotation, the file contains several.
    pub authority: PathBuf,
    /// The node's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The node's private key, which only the file's owner may read.
    pub key: PathBuf,
    /// Whether clients need a certificate.
    pub clients: ClientCertificates,
}

impl TlsConfig {
    /// Validates the certificate and key files in the same way as a starting node.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn check(&self, clock: Arc<dyn Clock>) -> Result<(), TlsError> {
        Configs::read(self, clock).map(drop)
    }
}

/// Whether clients must present a certificate. A certificate that is presented is always verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    /// Only cluster members need a certificate.
    #[default]
    Optional,
    /// Every connection needs a certificate, on every port.
    Required,
}

/// A node's TLS state: its current certificates and its handshake counters.
pub struct Tls {
    access: Arc<Access>,
    configs: Arc<Renewable<MemberFiles>>,
    handshakes: Handshakes,
}

impl Tls {
    /// Reads and validates the certificate and key files.
    ///
    /// # Errors
    /// See [`TlsError`].
    pub fn load(config: TlsConfig, clock: Arc<dyn Clock>, access: Arc<Access>) -> Result<Arc<Tls>, TlsError> {
        let configs = Renewable::load(MemberFiles { config, clock })?;
        Ok(Arc::new(Tls { access, configs, handshakes: Handshakes::default() }))
    }

    /// Reloads the certificate and key files without waiting for the next poll. Only new connections are affected.
    ///
    /// # Errors
    /// Fails like [`Tls::load`]. The previous certificates then stay in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.configs.reload()
    }

    /// Wraps `inner` in a listener that returns connections once they have completed the TLS handshake.
    ///
    /// From the first call on, changed files are reloaded automatically. It must be made within a Tokio runtime.
    pub fn listener(self: &Arc<Self>, port: Port, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        self.configs.start_polling();
        let acceptor = Arc::new(listener::ClusterAcceptor { tls: self.clone(), port });
        Box::new(listener::TlsListener::new(acceptor, inner))
    }

    /// Wraps `inner` in a connector that opens mutual TLS connections to other members.
    pub fn connector(self: &Arc<Self>, inner: Arc<dyn Connector>) -> Arc<dyn Connector> {
        Arc::new(connector::MemberConnector::new(self.clone(), inner))
    }

    /// Returns the handshake counters.
    pub fn handshakes(&self) -> &Handshakes {
        &self.handshakes
    }

    /// Returns the expiry time of the certificate that new connections get, in seconds since the Unix epoch.
    pub fn expires_at_s(&self) -> i64 {
        self.configs.current().expires_at_s
    }

    /// Returns the earliest expiry time among the CAs that this certificate depends on, in seconds since the Unix epoch.
    pub fn ca_expires_at_s(&self) -> Option<i64> {
        self.configs.current().ca_expires_at_s
    }

    /// Returns true if the files have changed but cannot be used, so that the previous ones are still in use.
    pub fn is_reload_failing(&self) -> bool {
        self.configs.is_failing()
    }
}

#[cfg(test)]
mod tests;
