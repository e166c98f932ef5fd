//! TLS for `tls-port` in standalone mode, configured by Redis's `tls-*` directives.
//!
//! It is independent of the cluster's TLS: the certificate is an ordinary server certificate, and a client's certificate proves
//! nothing to the other ports.

use super::{
    Outcome, TlsError,
    files::{self, OnExposedKey, unusable},
    listener::{Acceptor, TlsListener},
    reasons,
    renewal::{Renewable, Source},
    self_signed::WithSelfSigned,
    time::NodeTime,
    validity,
};
use predis_io::Listener;
use predis_settings::{TlsAuthClients, TlsSettings};
use predis_types::Clock;
use rustls::{
    InconsistentKeys, ServerConfig,
    client::verify_server_cert_signed_by_trust_anchor,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, UnixTime},
    server::{ParsedCertificate, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use std::{net::SocketAddr, path::Path, sync::Arc};

const CERT_FILE: &str = "tls-cert-file";
const KEY_FILE: &str = "tls-key-file";
const CA_CERT_FILE: &str = "tls-ca-cert-file";

/// The server certificate and the client verification of `tls-port` in standalone mode.
pub struct UserTls(Arc<Renewable<UserFiles>>);

impl UserTls {
    /// Reads and validates the certificate and key files.
    ///
    /// # Errors
    /// Fails if a required file is not configured or cannot be used.
    pub fn load(settings: &TlsSettings, clock: Arc<dyn Clock>) -> Result<UserTls, TlsError> {
        Renewable::load(UserFiles { settings: settings.clone(), clock }).map(UserTls)
    }

    /// Makes future handshakes of this port's listeners use the files that `other` has read.
    pub fn replace_with(&self, other: &UserTls) {
        self.0.replace_with(&other.0);
    }

    /// Returns a listener whose connections have completed their handshakes.
    ///
    /// From the first call on, changed files are reloaded automatically. It must be made within a Tokio runtime.
    pub fn listener(self: &Arc<Self>, inner: Box<dyn Listener>) -> Box<dyn Listener> {
        self.0.start_polling();
        Box::new(TlsListener::new(self.clone(), inner))
    }

    /// Returns the expiry time of the certificate that new connections get, in seconds since the Unix epoch.
    pub fn expires_at_s(&self) -> i64 {
        validity::expires_at_s(&self.0.current().chain)
    }

    /// Returns true if the files have changed but cannot be used, so that the previous ones are still in use.
    pub fn is_reload_failing(&self) -> bool {
        self.0.is_failing()
    }
}

/// The files of `tls-port`, and the clock against which they are checked.
#[derive(Clone)]
struct UserFiles {
    settings: TlsSettings,
    clock: Arc<dyn Clock>,
}

/// The result of one load of [`UserFiles`].
struct UserConfig {
    server: Arc<ServerConfig>,
    chain: Vec<CertificateDer<'static>>,
    /// Whether the CA file vouches for the certificate. It need not, because its purpose is to verify clients.
    is_trusted: bool,
}

impl UserFiles {
    fn read(&self, on_exposed_key: OnExposedKey) -> Result<UserConfig, TlsError> {
        let settings = &self.settings;
        let provider = Arc::new(predis_net::crypto_provider());
        let certified_key = certified_key(settings, &provider, on_exposed_key)?;
        let clients = client_verifier(settings, &provider)?;
        let chain = certified_key.cert.clone();
        let time = NodeTime(self.clock.clone());
        let ca_file = settings.ca_cert_file.as_deref().filter(|path| path.is_file());
        let is_trusted = ca_file.is_some_and(|path| is_trusted(&chain, path, &provider, time.now()));
        let mut versions = Vec::new();
        versions.extend(settings.protocols.has_tls13().then_some(&TLS13));
        versions.extend(settings.protocols.has_tls12().then_some(&TLS12));
        let server = ServerConfig::builder_with_details(provider, Arc::new(time))
            .with_protocol_versions(&versions)
            .expect("tls-protocols has a version, and the default provider supports both")
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified_key)));
        Ok(UserConfig { server: Arc::new(server), chain, is_trusted })
    }
}

impl Source for UserFiles {
    type Loaded = UserConfig;

    const NAME: &'static str = "tls-port";

    fn paths(&self) -> Vec<&Path> {
        let TlsSettings { cert_file, key_file, ca_cert_file, .. } = &self.settings;
        [cert_file, key_file, ca_cert_file].into_iter().filter_map(Option::as_deref).collect()
    }

    fn load(&self) -> Result<UserConfig, TlsError> {
        // Redis accepts a key that other users can read, and containers often mount keys that way.
        self.read(OnExposedKey::Warn)
    }

    /// Like Redis, `load` accepts any certificate that has its key. A renewal must not replace one that works with one that does not.
    fn renew(&self, in_use: &UserConfig) -> Result<UserConfig, TlsError> {
        let renewed = self.read(OnExposedKey::Allow)?;
        let cert_file = required(CERT_FILE, self.settings.cert_file.as_deref(), "if tls-port is set")?;
        if let Some(leaf) = renewed.chain.first() {
            validity::check(leaf, NodeTime(self.clock.clone()).now()).map_err(|error| {
                unusable(CERT_FILE, cert_file, reasons::describe_own_certificate(&error.into()))
            })?;
        }
        if in_use.is_trusted && !renewed.is_trusted {
            let problem = format!(
                "is not signed by a CA in {CA_CERT_FILE}, unlike the certificate in use. To use it anyway, set \
                 {CERT_FILE} with CONFIG SET"
            );
            return Err(unusable(CERT_FILE, cert_file, problem));
        }
        Ok(renewed)
    }
}

/// Returns true if a client that trusts `ca_file` would accept the issuer of `chain`.
fn is_trusted(
    chain: &[CertificateDer<'static>],
    ca_file: &Path,
    provider: &CryptoProvider,
    now: UnixTime,
) -> bool {
    let Some((leaf, intermediates)) = chain.split_first() else { return false };
    let Ok(trusted) = files::certificates(CA_CERT_FILE, ca_file) else { return false };
    if trusted.contains(leaf) {
        return true;
    }
    let Ok(roots) = files::roots(CA_CERT_FILE, ca_file, &trusted) else { return false };
    let algorithms = provider.signature_verification_algorithms.all;
    ParsedCertificate::try_from(leaf)
        .and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, algorithms)
        })
        .is_ok()
}

impl Acceptor for UserTls {
    fn config(&self) -> Arc<ServerConfig> {
        self.0.current().server.clone()
    }

    fn failed(&self, client: SocketAddr, _: Outcome, reason: &str) {
        tracing::info!(port = "tls-port", %client, reason, "a TLS handshake failed");
    }
}

/// Returns the path of a file that the TLS port needs.
fn required<'a>(field: &'static str, path: Option<&'a Path>, when: &str) -> Result<&'a Path, TlsError> {
    path.ok_or_else(|| unusable(field, Path::new("\"\""), format!("must name a file {when}")))
}

fn certified_key(
    settings: &TlsSettings,
    provider: &CryptoProvider,
    on_exposed_key: OnExposedKey,
) -> Result<CertifiedKey, TlsError> {
    let cert_file = required(CERT_FILE, settings.cert_file.as_deref(), "if tls-port is set")?;
    let key_file = required(KEY_FILE, settings.key_file.as_deref(), "if tls-port is set")?;
    let chain = files::certificates(CERT_FILE, cert_file)?;
    let key = files::key(KEY_FILE, key_file, on_exposed_key)?;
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
    let trusted = files::certificates(CA_CERT_FILE, ca_file)?;
    let roots = files::roots(CA_CERT_FILE, ca_file, &trusted)?;
    let mut verifier = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
    if settings.auth_clients == TlsAuthClients::Optional {
        verifier = verifier.allow_unauthenticated();
    }
    let chains = verifier.build().map_err(|error| unusable(CA_CERT_FILE, ca_file, error.to_string()))?;
    Ok(Arc::new(WithSelfSigned { chains, trusted }))
}
