//! TLS as a client: whom it trusts, what it shows of itself, and the handshake.
//!
//! ```text
//! authority.pem --trust--> whoever serves     certificate.pem + key.pem --shown to whoever asks for them
//! ```
//! The host that was dialled must be among the names of the certificate that answers. RESP has no ALPN name, gRPC has
//! `h2`. Knows nothing of what is sent.

use crate::net::{BoxedStream, host_of};
use predis_types::lock;
use rustls::{
    CertificateError, ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem, pem::PemObject},
    server::WebPkiClientVerifier,
};
use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};
use tokio_rustls::TlsConnector;

/// What a client needs to speak TLS. Clones share it.
///
/// The files are read again for each new connection, so certificates can be renewed without a restart.
#[derive(Clone)]
pub struct Tls {
    files: Arc<Files>,
    /// The name that every server's certificate must have, in place of the host that was dialled.
    server_name: Option<&'static str>,
}

struct Files {
    authority: PathBuf,
    identity: Option<(PathBuf, PathBuf)>,
    current: Mutex<Current>,
}

struct Current {
    /// The last configuration that was valid.
    configs: Configs,
    /// The fingerprint of the files that it was built from.
    loaded: u64,
    /// The fingerprint of the invalid files that were logged last.
    logged: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Configs {
    pub(crate) resp: Arc<ClientConfig>,
    grpc: Arc<ClientConfig>,
    /// Why a server with the same CA file would reject the client's certificate. Servers may trust other CAs.
    identity_problem: Option<rustls::Error>,
}

/// Why files do not make TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{what} {path}: cannot be read")]
    Unreadable {
        /// What the file was to be.
        what: &'static str,
        /// Which file.
        path: PathBuf,
        /// What the operating system said.
        source: io::Error,
    },
    /// A file is not what it should be.
    #[error("{what} {path}: {rule}")]
    Malformed {
        /// What the file was to be.
        what: &'static str,
        /// Which file.
        path: PathBuf,
        /// What a proper one has.
        rule: &'static str,
    },
    /// An authority, or a certificate and its key, cannot be used.
    #[error("{what} {path}: {reason}")]
    Unusable {
        /// What the file was to be.
        what: &'static str,
        /// Which file.
        path: PathBuf,
        /// Why not.
        reason: rustls::Error,
    },
}

const AUTHORITY: &str = "authority";
const CERTIFICATE: &str = "certificate";
const KEY: &str = "key";

impl Tls {
    /// Trusts the authority whose certificates are in the file, and nobody else; shows the certificate, given with
    /// its key, to servers that ask for one. All files are PEM.
    ///
    /// # Errors
    /// See [`TlsError`]; no error has a word of what a key file holds.
    pub fn read(authority: &Path, identity: Option<(&Path, &Path)>) -> Result<Tls, TlsError> {
        let fingerprint = fingerprint(authority, identity);
        let files = Arc::new(Files {
            authority: authority.to_owned(),
            identity: identity.map(|(certificate, key)| (certificate.to_owned(), key.to_owned())),
            current: Mutex::new(Current {
                configs: Tls::load(authority, identity)?,
                loaded: fingerprint,
                logged: None,
            }),
        });
        Ok(Tls { files, server_name: None })
    }

    /// Verifies each server's certificate against this name instead of its host, as the members of a cluster do.
    #[must_use]
    pub fn with_server_name(self, name: &'static str) -> Tls {
        Tls { server_name: Some(name), ..self }
    }

    /// Returns the configuration for a new connection. While the files are invalid, as between the replacement of a certificate
    /// and that of its key, the previous one stays in use.
    pub(crate) fn configs(&self) -> Configs {
        let Files { authority, identity, current } = &*self.files;
        let identity = identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        let fingerprint = fingerprint(authority, identity);
        let mut current = lock(current);
        // Invalid files are tried again each time, because a certificate may become valid without a change.
        if current.loaded != fingerprint {
            match Tls::renew(&current.configs, authority, identity) {
                Ok(configs) => *current = Current { configs, loaded: fingerprint, logged: None },
                Err(error) if current.logged.replace(fingerprint) != Some(fingerprint) => {
                    tracing::warn!(%error, "cannot reload the TLS files, so the previous ones stay in use");
                }
                Err(_) => {}
            }
        }
        current.configs.clone()
    }

    /// Loads changed files, unless the client's certificate is outside its validity period, or has lost the CA file's trust.
    fn renew(
        in_use: &Configs,
        authority: &Path,
        identity: Option<(&Path, &Path)>,
    ) -> Result<Configs, TlsError> {
        use CertificateError::{ExpiredContext, NotValidYetContext};
        let renewed = Tls::load(authority, identity)?;
        let Some(((path, _), reason)) = identity.zip(renewed.identity_problem.clone()) else {
            return Ok(renewed);
        };
        let is_untimely = matches!(
            reason,
            rustls::Error::InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. })
        );
        if is_untimely || in_use.identity_problem.is_none() {
            return Err(TlsError::Unusable { what: CERTIFICATE, path: path.to_owned(), reason });
        }
        Ok(renewed)
    }

    fn load(authority: &Path, identity: Option<(&Path, &Path)>) -> Result<Configs, TlsError> {
        let unusable = |what, path: &Path| {
            let path = path.to_owned();
            move |reason| TlsError::Unusable { what, path, reason }
        };
        let mut roots = RootCertStore::empty();
        for root in certificates(AUTHORITY, authority)? {
            roots.add(root).map_err(unusable(AUTHORITY, authority))?;
        }
        let roots = Arc::new(roots);
        let mut identity_problem = None;
        let builder = ClientConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring has ciphers for the default versions of TLS")
            .with_root_certificates(roots.clone());
        let resp = match identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let chain = certificates(CERTIFICATE, certificate)?;
                identity_problem = verify_identity(&chain, roots);
                builder
                    .with_client_auth_cert(chain, private_key(key)?)
                    .map_err(unusable(CERTIFICATE, certificate))?
            }
        };
        let mut grpc = resp.clone();
        grpc.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Configs { resp: Arc::new(resp), grpc: Arc::new(grpc), identity_problem })
    }

    /// Speaks TLS over a connection to the RESP port of `addr`, `host:port`.
    ///
    /// # Errors
    /// When the handshake fails, or the certificate that answers is not one of `addr`'s host.
    pub async fn resp(&self, addr: &str, stream: BoxedStream) -> io::Result<BoxedStream> {
        handshake(self.configs().resp, self.server_name.unwrap_or(host_of(addr)), stream).await
    }

    /// Speaks TLS over a connection to the gRPC port of `addr`, `host:port`.
    pub(crate) async fn grpc(&self, addr: &str, stream: BoxedStream) -> io::Result<BoxedStream> {
        handshake(self.configs().grpc, self.server_name.unwrap_or(host_of(addr)), stream).await
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls(..)")
    }
}

/// Returns why a server that trusts `roots` would reject `chain` now.
fn verify_identity(chain: &[CertificateDer<'_>], roots: Arc<RootCertStore>) -> Option<rustls::Error> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots, Arc::new(predis_net::crypto_provider()))
            .build()
            .ok()?;
    let (leaf, intermediates) = chain.split_first()?;
    verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).err()
}

/// Hashes the contents of the files. Modification times would miss a file that is replaced within one tick of the clock.
fn fingerprint(authority: &Path, identity: Option<(&Path, &Path)>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for path in [authority].into_iter().chain(identity.into_iter().flat_map(<[&Path; 2]>::from)) {
        std::fs::read(path).ok().hash(&mut hasher);
    }
    hasher.finish()
}

async fn handshake(config: Arc<ClientConfig>, host: &str, stream: BoxedStream) -> io::Result<BoxedStream> {
    let name = ServerName::try_from(host.to_owned()).map_err(|_| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("{host:?} is not a valid TLS server name"))
    })?;
    Ok(Box::new(TlsConnector::from(config).connect(name, stream).await?))
}

fn certificates(what: &'static str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found =
        read.map_err(|error| refused(what, path, error, "must contain certificates in PEM format"))?;
    if found.is_empty() {
        let rule = "must contain at least one certificate in PEM format";
        return Err(TlsError::Malformed { what, path: path.to_owned(), rule });
    }
    Ok(found)
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(path)
        .map_err(|error| refused(KEY, path, error, "must contain a private key in PEM format"))
}

fn refused(what: &'static str, path: &Path, error: pem::Error, rule: &'static str) -> TlsError {
    let path = path.to_owned();
    match error {
        pem::Error::Io(source) => TlsError::Unreadable { what, path, source },
        _ => TlsError::Malformed { what, path, rule },
    }
}
