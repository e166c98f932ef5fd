//! The console's certificate: loading it, and loading it again when it has been renewed.

use predis_types::lock;
use rustls::ServerConfig;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::{
    fmt,
    fs::File,
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio_rustls::TlsAcceptor;
use x509_parser::prelude::{FromDer, Validity, X509Certificate};

/// How often the files are checked for a renewed certificate.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// The most that is read of a file. A certificate chain takes a few kilobytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConsoleTlsError {
    /// A file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The certificate file has no certificate.
    #[error("{} must contain a certificate in PEM format", .0.display())]
    NoCertificate(PathBuf),
    /// The key file has no key.
    #[error("{} must contain an unencrypted private key in PEM format", .0.display())]
    NoKey(PathBuf),
    /// A renewed certificate has expired, or is not valid yet.
    #[error("the certificate in {} is valid only from {} to {}", path.display(), validity.not_before, validity.not_after)]
    Untimely {
        /// The certificate file.
        path: PathBuf,
        /// The certificate's validity period.
        validity: Validity,
    },
    /// The key does not belong to the certificate, or one of them is of an unsupported kind.
    #[error("the key in {} cannot be used with the certificate in {}: {error}", key.display(), certificate.display())]
    Unusable {
        /// The certificate file.
        certificate: PathBuf,
        /// The key file.
        key: PathBuf,
        /// The TLS library's error.
        error: rustls::Error,
    },
}

/// A certificate with its private key, which follows its files when they are replaced.
#[derive(Clone)]
pub struct ConsoleTls {
    certificate_file: PathBuf,
    key_file: PathBuf,
    current: Arc<Mutex<Loaded>>,
    is_failing: Arc<AtomicBool>,
}

struct Loaded {
    chain: Vec<CertificateDer<'static>>,
    config: Arc<ServerConfig>,
}

impl ConsoleTls {
    /// Loads a certificate chain and its private key from PEM files.
    ///
    /// # Errors
    /// Fails if a file cannot be read or parsed, or if the key does not belong to the certificate.
    pub fn load(certificate_file: &Path, key_file: &Path) -> Result<ConsoleTls, ConsoleTlsError> {
        let loaded = configure(read_chain(certificate_file)?, certificate_file, key_file)?;
        if key_file.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o007 != 0) {
            tracing::warn!(file = %key_file.display(), "other users can access this private key: run chmod 600 on it");
        }
        Ok(ConsoleTls {
            certificate_file: certificate_file.to_owned(),
            key_file: key_file.to_owned(),
            current: Arc::new(Mutex::new(loaded)),
            is_failing: Arc::default(),
        })
    }

    /// Returns the expiry time of the certificate in use, in seconds since the Unix epoch.
    pub(crate) fn expires_at_s(&self) -> Option<i64> {
        validity(&lock(&self.current).chain).map(|validity| validity.not_after.timestamp())
    }

    /// Returns true if the files have changed but cannot be used.
    pub(crate) fn is_reload_failing(&self) -> bool {
        self.is_failing.load(Relaxed)
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(lock(&self.current).config.clone())
    }

    /// Switches to the certificate in the files, and returns true if it is new. After an error, the old one stays in use.
    pub(super) fn renew(&self) -> Result<bool, ConsoleTlsError> {
        let chain = read_chain(&self.certificate_file)?;
        if chain == lock(&self.current).chain {
            return Ok(false);
        }
        if let Some(validity) = validity(&chain).filter(|validity| !validity.is_valid()) {
            return Err(ConsoleTlsError::Untimely { path: self.certificate_file.clone(), validity });
        }
        let loaded = configure(chain, &self.certificate_file, &self.key_file)?;
        *lock(&self.current) = loaded;
        Ok(true)
    }

    /// Renews the certificate whenever its files change. Each problem is logged once.
    pub(super) async fn keep_renewed(self) {
        let mut logged_problem = None;
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let tls = self.clone();
            let Ok(result) = tokio::task::spawn_blocking(move || tls.renew()).await else { return };
            let problem = result.as_ref().err().map(ToString::to_string);
            self.is_failing.store(result.is_err(), Relaxed);
            match result {
                Ok(true) => tracing::info!("the console now uses its renewed certificate"),
                Err(error) if problem != logged_problem => {
                    tracing::warn!("the console keeps its previous certificate: {error}");
                }
                Ok(false) | Err(_) => {}
            }
            logged_problem = problem;
        }
    }
}

impl fmt::Debug for ConsoleTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConsoleTls({})", self.certificate_file.display())
    }
}

fn validity(chain: &[CertificateDer<'_>]) -> Option<Validity> {
    X509Certificate::from_der(chain.first()?).ok().map(|(_, leaf)| leaf.validity().clone())
}

fn read(path: &Path) -> Result<Vec<u8>, ConsoleTlsError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes))
        .map_err(|error| ConsoleTlsError::Unreadable { path: path.to_owned(), error })?;
    Ok(bytes)
}

fn read_chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, ConsoleTlsError> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    chain
        .ok()
        .filter(|chain| !chain.is_empty())
        .ok_or_else(|| ConsoleTlsError::NoCertificate(path.to_owned()))
}

fn configure(
    chain: Vec<CertificateDer<'static>>,
    certificate_file: &Path,
    key_file: &Path,
) -> Result<Loaded, ConsoleTlsError> {
    // The parser's error may quote the key, so it is dropped.
    let key = PrivateKeyDer::from_pem_slice(&read(key_file)?)
        .map_err(|_| ConsoleTlsError::NoKey(key_file.to_owned()))?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain.clone(), key))
        .map_err(|error| ConsoleTlsError::Unusable {
            certificate: certificate_file.to_owned(),
            key: key_file.to_owned(),
            error,
        })?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Loaded { chain, config: Arc::new(config) })
}
