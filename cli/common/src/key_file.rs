//! Keys in files that are their owner's alone, each made when it is first needed. Does not know what they sign or encrypt.

use crate::failure::Failure;
use crate::home;
use crate::pem_file;
use anyhow::{Context, anyhow};
use data_encoding::HEXLOWER_PERMISSIVE;
use rand::{RngCore, rngs::OsRng};
use rcgen::{KeyPair, PKCS_ED25519};
use rustls_pki_types::{PrivatePkcs8KeyDer, pem::PemObject};
use std::{
    fs,
    io::Write,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Who signs.
#[derive(Clone, Debug, clap::Args)]
pub struct KeyArgs {
    /// The Ed25519 key that signs models, as PEM; made if there is none [default: signing.key beside the contexts of `predis ctl`].
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

impl KeyArgs {
    /// The key, as PKCS#8.
    pub fn read(&self) -> Result<Zeroizing<Vec<u8>>, Failure> {
        signing(&self.key.clone().map_or_else(|| home::file("signing.key"), Ok)?)
    }
}

/// A secret of 32 bytes, in hexadecimal digits.
pub fn secret(path: &Path) -> Result<Zeroizing<[u8; 32]>, Failure> {
    let text = read(path, || {
        let mut secret = Zeroizing::new([0; 32]);
        OsRng.try_fill_bytes(&mut *secret)?;
        Ok(HEXLOWER_PERMISSIVE.encode(&*secret) + "\n")
    })?;
    let secret = from_hex(&text).map(Zeroizing::new);
    secret
        .ok_or_else(|| Failure::usage(anyhow!("{} must have a key of 64 hexadecimal digits", path.display())))
}

/// A key of 32 bytes as it is written.
pub fn from_hex(text: &str) -> Option<[u8; 32]> {
    let bytes = HEXLOWER_PERMISSIVE.decode(text.trim_start_matches('\u{feff}').trim().as_bytes());
    Zeroizing::new(bytes.ok()?).as_slice().try_into().ok()
}

/// An Ed25519 key, as PKCS#8.
pub fn signing(path: &Path) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let text = read(path, || Ok(KeyPair::generate_for(&PKCS_ED25519)?.serialize_pem()))?;
    let key = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes())
        .map_err(|_| Failure::usage(anyhow!("{} has no private key as PKCS#8 in PEM", path.display())))?;
    Ok(Zeroizing::new(key.secret_pkcs8_der().to_vec()))
}

fn read(path: &Path, new: fn() -> anyhow::Result<String>) -> Result<Zeroizing<String>, Failure> {
    if !path.exists() {
        let made = new().and_then(|text| make(path, &Zeroizing::new(text)));
        made.with_context(|| format!("cannot make the key {}", path.display())).map_err(Failure::failed)?;
    }
    pem_file::read_key(path)
}

/// Writes a new key, for its owner alone, unless there is one by now.
fn make(path: &Path, text: &str) -> anyhow::Result<()> {
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
    let directory = directory.unwrap_or_else(|| Path::new("."));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // Such a file is its owner's alone from its first moment on.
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
