//! Reads certificates and private keys from PEM files, and checks the permissions of key files.

use super::{TlsConfig, TlsError};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use std::{
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    io::{self, Read},
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::Path,
    sync::Arc,
};
use zeroize::Zeroizing;

/// The names of the settings, as error messages show them.
pub(super) const CA: &str = "tls.authority";
pub(super) const CERTIFICATE: &str = "tls.certificate";
pub(super) const KEY: &str = "tls.key";

/// The size limit for a PEM file. A bundle of a hundred CA certificates takes a quarter of it.
const MAX_BYTES: u64 = 1 << 20;

/// The parsed contents of the CA, certificate and key files.
pub(super) struct PemFiles {
    /// The trusted CAs.
    pub(super) roots: Arc<RootCertStore>,
    /// The certificates of the trusted CAs.
    pub(super) authorities: Vec<CertificateDer<'static>>,
    /// The node's certificate, followed by any intermediate certificates. It is never empty.
    pub(super) chain: Vec<CertificateDer<'static>>,
    /// The node's private key.
    pub(super) key: PrivateKeyDer<'static>,
}

/// Reads the CA, certificate and key files.
pub(super) fn read(config: &TlsConfig) -> Result<PemFiles, TlsError> {
    let authorities = certificates(CA, &config.authority)?;
    Ok(PemFiles {
        roots: roots(CA, &config.authority, &authorities)?,
        authorities,
        chain: certificates(CERTIFICATE, &config.certificate)?,
        key: key(KEY, &config.key, OnExposedKey::Reject)?,
    })
}

/// Hashes the contents of the files. Returns `None` if one is a pipe, which can be read only once.
pub(super) fn fingerprint(paths: &[&Path]) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    for path in paths {
        if path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo()) {
            return None;
        }
        read_file("", path, |_| Ok(())).ok().as_deref().hash(&mut hasher);
    }
    Some(hasher.finish())
}

/// Builds a trust store from the certificates that were read from `path`.
pub(super) fn roots(
    field: &'static str,
    path: &Path,
    certificates: &[CertificateDer<'static>],
) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots
            .add(certificate.clone())
            .map_err(|error| unusable(field, path, format!("not a CA certificate: {error}")))?;
    }
    Ok(Arc::new(roots))
}

/// Returns an error about the contents of the file that the setting `field` names.
pub(super) fn unusable(field: &'static str, path: &Path, problem: impl Into<String>) -> TlsError {
    TlsError::Unusable { field, path: path.to_owned(), problem: problem.into() }
}

/// Reads the certificates in a PEM file. Fails if there are none.
pub(super) fn certificates(
    field: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = read_file(field, path, |_| Ok(()))?;
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let certificates = parsed.map_err(|error| unusable(field, path, format!("must be PEM: {error}")))?;
    if certificates.is_empty() {
        return Err(unusable(field, path, "must contain a certificate in PEM format"));
    }
    Ok(certificates)
}

/// What happens if users other than its owner can access a private key.
#[derive(Clone, Copy)]
pub(super) enum OnExposedKey {
    Reject,
    Warn,
    Allow,
}

/// Reads a private key.
pub(super) fn key(
    field: &'static str,
    path: &Path,
    on_exposed: OnExposedKey,
) -> Result<PrivateKeyDer<'static>, TlsError> {
    let bytes = read_file(field, path, |file| {
        let metadata = file.metadata()?;
        let mode = metadata.mode() & 0o777;
        // A key that root owns may be group-readable, because that is how Kubernetes gives a secret to a non-root process.
        let allows_group_read = metadata.uid() == 0 && !rustix::process::geteuid().is_root();
        let is_exposed = mode & if allows_group_read { 0o037 } else { 0o077 } != 0;
        match on_exposed {
            OnExposedKey::Reject if is_exposed => return Err(ReadError::Exposed(mode)),
            OnExposedKey::Warn if is_exposed => {
                tracing::warn!(file = %path.display(), "other users can access this private key: run chmod 600 on it");
            }
            _ => {}
        }
        Ok(())
    })?;
    // The parser's error is dropped, because it may quote the private key.
    let rule = "must contain one unencrypted private key in PEM format";
    PrivateKeyDer::from_pem_slice(&bytes).map_err(|_| unusable(field, path, rule))
}

/// Why a file was not read: an I/O error, or permission bits that expose a private key.
enum ReadError {
    Io(io::Error),
    Exposed(u32),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> ReadError {
        ReadError::Io(error)
    }
}

/// Reads a file if `check` accepts it. The check gets the open handle, so the file cannot be swapped before it is read.
fn read_file(
    field: &'static str,
    path: &Path,
    check: impl FnOnce(&File) -> Result<(), ReadError>,
) -> Result<Zeroizing<Vec<u8>>, TlsError> {
    let read = || {
        let file = File::open(path)?;
        check(&file)?;
        let mut bytes = Zeroizing::new(Vec::new());
        file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    match read() {
        Ok(bytes) if bytes.len() as u64 > MAX_BYTES => {
            Err(unusable(field, path, format!("larger than {MAX_BYTES} bytes, the limit for a PEM file")))
        }
        Ok(bytes) => Ok(bytes),
        Err(ReadError::Io(source)) => Err(TlsError::Unreadable { field, path: path.to_owned(), source }),
        Err(ReadError::Exposed(mode)) => Err(TlsError::Exposed { field, path: path.to_owned(), mode }),
    }
}
