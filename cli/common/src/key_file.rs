//! Signing and encryption keys in files that only their owner can read. A missing key is created on first use.

use crate::failure::Failure;
use crate::home;
use crate::pem_file;
use anyhow::{Context, anyhow};
use data_encoding::HEXLOWER_PERMISSIVE;
use rand::{TryRng, rngs::SysRng};
use rcgen::{KeyPair, PKCS_ED25519};
use rustls_pki_types::{PrivatePkcs8KeyDer, pem::PemObject};
use std::{
    fs,
    io::Write,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Returns the file with the key of the access logs: the given one, or else the default.
pub fn access_log_key_path(given: Option<&Path>) -> Result<PathBuf, Failure> {
    given.map_or_else(|| home::file("access-log.key"), |path| Ok(path.to_owned()))
}

/// The `--key` flag of the commands that sign models.
#[derive(Clone, Debug, clap::Args)]
pub struct KeyArgs {
    /// Ed25519 key that signs models, in PEM format; created if missing [default: signing.key in
    /// $XDG_CONFIG_HOME/predis or ~/.config/predis].
    #[arg(long, value_name = "FILE", env = "PREDIS_SIGNING_KEY")]
    key: Option<PathBuf>,
}

impl KeyArgs {
    /// Returns the signing key in PKCS#8 format, creating the file if it is missing.
    pub fn read(&self) -> Result<Zeroizing<Vec<u8>>, Failure> {
        signing(&self.key.clone().map_or_else(|| home::file("signing.key"), Ok)?)
    }
}

/// Reads a 32-byte secret stored as hexadecimal digits, creating the file if it is missing.
pub fn secret(path: &Path) -> Result<Zeroizing<[u8; 32]>, Failure> {
    create_if_missing(path, || {
        let mut secret = Zeroizing::new([0; 32]);
        SysRng.try_fill_bytes(&mut *secret).map_err(std::io::Error::other)?;
        Ok(HEXLOWER_PERMISSIVE.encode(&*secret) + "\n")
    })?;
    existing_secret(path)
}

/// Like [`secret`], but fails if the file is missing.
pub fn existing_secret(path: &Path) -> Result<Zeroizing<[u8; 32]>, Failure> {
    let secret = from_hex(&pem_file::read_key(path)?).map(Zeroizing::new);
    secret.ok_or_else(|| {
        Failure::usage(anyhow!("{} must contain a key of 64 hexadecimal digits", path.display()))
    })
}

/// Parses 64 hexadecimal digits, ignoring a byte order mark and surrounding whitespace.
pub fn from_hex(text: &str) -> Option<[u8; 32]> {
    let bytes = HEXLOWER_PERMISSIVE.decode(text.trim_start_matches('\u{feff}').trim().as_bytes());
    Zeroizing::new(bytes.ok()?).as_slice().try_into().ok()
}

/// Reads an Ed25519 key and returns it in PKCS#8 format, creating the file if it is missing.
pub fn signing(path: &Path) -> Result<Zeroizing<Vec<u8>>, Failure> {
    create_if_missing(path, || Ok(KeyPair::generate_for(&PKCS_ED25519)?.serialize_pem()))?;
    let text = pem_file::read_key(path)?;
    let key = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        Failure::usage(anyhow!("{} does not contain a PKCS#8 private key in PEM format", path.display()))
    })?;
    Ok(Zeroizing::new(key.secret_pkcs8_der().to_vec()))
}

fn create_if_missing(path: &Path, new: fn() -> anyhow::Result<String>) -> Result<(), Failure> {
    if !path.exists() {
        let made = new().and_then(|text| make(path, &Zeroizing::new(text)));
        made.with_context(|| format!("cannot create the key file {}", path.display()))
            .map_err(Failure::failed)?;
    }
    Ok(())
}

/// Writes a new key with mode 600. If another process has created the file meanwhile, its key is kept.
fn make(path: &Path, text: &str) -> anyhow::Result<()> {
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
    let directory = directory.unwrap_or_else(|| Path::new("."));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // A temporary file is created with mode 600, so the key is never readable by others.
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    match file.persist_noclobber(path) {
        Err(error) if !path.exists() => Err(error.error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_policy::Model;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_key_is_made_once_for_its_owner_alone_and_signs() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/signing.key");
        let made = signing(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(made, signing(&path).unwrap());
        assert!(predis_model::document::sign(&Default::default(), &Model::start(), &made).is_ok());
        fs::write(&path, "no key").unwrap();
        assert!(signing(&path).unwrap_err().to_string().contains("signing.key"));
    }
}
