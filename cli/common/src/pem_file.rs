//! Reads private keys and certificates from files.

use crate::failure::Failure;
use anyhow::{Context, anyhow};
use std::{fs::File, io::Read, os::unix::fs::PermissionsExt, path::Path};
use zeroize::Zeroizing;

/// The largest file that is read.
const MAX_BYTES: u64 = 1 << 20;

/// Reads a private key file. Fails if users other than the owner have access to it.
pub fn read_key(path: &Path) -> Result<Zeroizing<String>, Failure> {
    let file = open(path)?;
    let metadata = file.metadata().with_context(|| cannot_read(path)).map_err(Failure::failed)?;
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o077 != 0 {
        return Err(Failure::usage(anyhow!(
            "{} has mode {mode:03o}, but a private key must be accessible only to its owner: run chmod 600 on it",
            path.display()
        )));
    }
    read(file, path)
}

/// Reads a file with certificates.
pub fn read_certificates(path: &Path) -> Result<Zeroizing<String>, Failure> {
    read(open(path)?, path)
}

fn open(path: &Path) -> Result<File, Failure> {
    File::open(path).with_context(|| cannot_read(path)).map_err(Failure::failed)
}

fn read(file: File, path: &Path) -> Result<Zeroizing<String>, Failure> {
    let mut text = Zeroizing::new(String::new());
    file.take(MAX_BYTES)
        .read_to_string(&mut text)
        .with_context(|| cannot_read(path))
        .map_err(Failure::failed)?;
    Ok(text)
}

fn cannot_read(path: &Path) -> String {
    format!("cannot read {}", path.display())
}
