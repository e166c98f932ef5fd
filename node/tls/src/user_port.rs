//! TLS for `tls-port` in standalone mode, configured by Redis's `tls-*` directives.
//!
//! It is independent of the cluster's TLS: the certificate is an ordinary server certificate, and a client's certificate proves
//! nothing to the other ports.

use super::{
    Outcome, TlsError,
    files::{self, OnExposedKey, unusable},
    listener::{Acceptor, TlsListener},
    reasons,
    self_signed::WithSelfSigned,
    time::NodeTime,
};
use arc_swap::ArcSwap;
use predis_io::Listener;
use predis_settings::{TlsAuthClients, TlsSettings};
use predis_types::Clock;
use rustls::{
    InconsistentKeys, ServerConfig,
    crypto::{CryptoProvider, ring},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use std::{net::SocketAddr, path::Path, sync::Arc};

const CERT_FILE: &str = "tls-cert-file";
const KEY_FILE: &str = "tls-key-file";
const CA_CERT_FILE: &str = "tls-ca-cert-file";

/// The server certificate and the client verification of `tls-port` in standalone mode.
pub struct UserTls(ArcSwap<ServerConfig>);

impl UserTls {
    /// Reads and validates the certificate and key files.
    ///
    /// # Errors
    /// Fails if a required file is not configured or cannot be used.
    pub fn load(settings: &TlsSettings, clock: Arc<dyn Clock>) -> Result<UserTls, TlsError> {
        let provider = Arc::new(ring::default_provider());
        let certified_key = certified_key(settings, &provider)?;
        let clients = client_verifier(settings, &provider)?;
        let mut versions = Vec::new();
        versions.extend(settings.protocols.has_tls13().then_some(&TLS13));
        versions.extend(settings.protocols.has_tls12().then_some(&TLS12));
        let config = ServerConfig::builder_with_details(provider, Arc::new(NodeTime(clock)))
            .with_protocol_versions(&versions)
            .expect("tls-protocols has a version, and the default provider supports both")
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified_key)));
        Ok(UserTls(ArcSwap::from_pointee(config)))
    }

    /// Makes future handshakes of this port's listeners use the files that `other` has read.
    pub fn replace_with(&self, other: &UserTls) {
        self.0.store(other.config());
    }

    /// Returns a listener whose connections have completed their handshakes.
    pub fn listener(self: &Arc<Self>, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        Box::new(TlsListener::new(self.clone(), inner))
    }
}

impl Acceptor for UserTls {
    fn config(&self) -> Arc<ServerConfig> {
        self.0.load_full()
    }

    fn failed(&self, client: SocketAddr, _: Outcome, reason: &str) {
        tracing::info!(port = "tls-port", %client, reason, "a TLS handshake failed");
    }
}

/// Returns the path of a file that the TLS port needs.
fn required<'a>(field: &'static str, path: Option<&'a Path>, when: &str) -> Result<&'a Path, TlsError> {
    path.ok_or_else(|| unusable(field, Path::new("\"\""), format!("must name a file {when}")))
}

fn certified_key(settings: &TlsSettings, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let cert_file = required(CERT_FILE, settings.cert_file.as_deref(), "if tls-port is set")?;
    let key_file = required(KEY_FILE, settings.key_file.as_deref(), "if tls-port is set")?;
    let chain = files::certificates(CERT_FILE, cert_file)?;
    // Redis accepts a key that other users can read, and containers often mount keys that way.
    let key = files::key(KEY_FILE, key_file, OnExposedKey::Warn)?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|error| unusable(KEY_FILE, key_file, reasons::describe(&error)))?;
    let certified_key = CertifiedKey::new(chain, key);
    // Other errors mean that rustls cannot parse the certificate, as with X.509 version 1. Clients may still accept it.
    if certified_key.keys_match() == Err(InconsistentKeys::KeyMismatch.into()) {
        let problem = format!("must be the private key of {}", cert_file.display());
        return Err(unusable(KEY_FILE, key_file, problem));
    }
    Ok(certified_key)
}

fn client_verifier(
    settings: &TlsSettings,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    if settings.auth_clients == TlsAuthClients::No {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let ca_file = required(CA_CERT_FILE, settings.ca_cert_file.as_deref(), "unless tls-auth-clients is no")?;
    let roots = files::roots(CA_CERT_FILE, ca_file)?;
    let mut verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
    if settings.auth_clients == TlsAuthClients::Optional {
        verifier = verifier.allow_unauthenticated();
    }
    let chains = verifier.build().map_err(|error| unusable(CA_CERT_FILE, ca_file, error.to_string()))?;
    Ok(Arc::new(WithSelfSigned { chains, trusted: files::certificates(CA_CERT_FILE, ca_file)? }))
}
