//! Reads private keys and certificates from files.

use crate::failure::Failure;
use anyhow::{Context, anyhow};
use std::{fs::File, io::Read, os::unix::fs::MetadataExt, path::Path};
use zeroize::Zeroizing;

/// The largest file that is read.
const MAX_BYTES: u64 = 1 << 20;

/// Reads a private key file. Fails if other users have access to it.
pub fn read_key(path: &Path) -> Result<Zeroizing<String>, Failure> {
    let file = open(path)?;
    let metadata = file.metadata().with_context(|| cannot_read(path)).map_err(Failure::failed)?;
    let mode = metadata.mode() & 0o777;
    if is_exposed(mode, metadata.uid(), rustix::process::geteuid().as_raw()) {
        return Err(Failure::usage(anyhow!(
            "{} has mode {mode:03o}, but a private key must be accessible only to its owner: run chmod 600 on it",
            path.display()
        )));
    }
    read(file, path)
}

/// Returns true if a key file with this mode and owner is open to others than `reader` and root.
///
/// The file's group may read a key that root provides to another user, because Kubernetes mounts a Secret that way.
fn is_exposed(mode: u32, owner: u32, reader: u32) -> bool {
    let forbidden_bits = if owner == 0 && reader != 0 { 0o037 } else { 0o077 };
    mode & forbidden_bits != 0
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_key_that_root_provides_may_be_readable_by_its_group() {
        assert!(!is_exposed(0o600, 1000, 1000));
        assert!(!is_exposed(0o440, 0, 65532));
        assert!(is_exposed(0o440, 1000, 1000));
        assert!(is_exposed(0o440, 0, 0));
        assert!(is_exposed(0o460, 0, 65532));
        assert!(is_exposed(0o444, 0, 65532));
    }
}
