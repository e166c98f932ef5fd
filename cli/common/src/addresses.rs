//! The file in which a standalone node records its internal addresses.
//!
//! The operating system picks these ports. The node reuses them at its next start, and `predis ctl` and `predis health` look
//! them up here.

use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

/// The extension of a standalone node's data directory, which is in its `dir`.
pub const DATA_DIR_EXTENSION: &str = "predis";

const FILE: &str = "addresses.json";

/// The internal addresses of a node, each as `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// The RESP port to which other nodes forward commands.
    pub cluster: String,
    /// The admin API and replication.
    pub grpc: String,
    /// Metrics and health checks.
    pub metrics: String,
}

impl Addresses {
    /// Replaces the file in a data directory atomically.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(data_dir)?;
        writeln!(file, "{}", serde_json::to_string_pretty(self)?)?;
        file.as_file().sync_all()?;
        file.persist(data_dir.join(FILE))?;
        Ok(())
    }

    /// Reads the file in a data directory.
    ///
    /// # Errors
    /// Fails if it is missing or damaged.
    pub fn read(data_dir: &Path) -> anyhow::Result<Addresses> {
        let path = data_dir.join(FILE);
        let text = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("{} is damaged", path.display()))
    }

    /// Reads the addresses of the node whose `dir` or data directory is `dir`. Returns `None` if there is no such node.
    ///
    /// # Errors
    /// Fails if several nodes share the directory, or if it cannot be read.
    pub fn find(dir: &Path) -> anyhow::Result<Option<Addresses>> {
        find_data_dir(dir)?.map(|data_dir| Addresses::read(&data_dir)).transpose()
    }
}

/// Returns the data directory of the standalone node whose `dir` or data directory is `dir`, if there is such a node.
///
/// # Errors
/// Fails if several nodes share the directory, or if it cannot be read.
pub fn find_data_dir(dir: &Path) -> anyhow::Result<Option<PathBuf>> {
    if dir.join(FILE).exists() {
        return Ok(Some(dir.to_owned()));
    }
    let entries = match dir.read_dir() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries.with_context(|| format!("cannot list {}", dir.display()))?,
    };
    let mut data_dirs: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == DATA_DIR_EXTENSION))
        .collect();
    data_dirs.sort();
    if let [first, _, ..] = &data_dirs[..] {
        bail!("several nodes use {}; name one, such as {}", dir.display(), first.display());
    }
    Ok(data_dirs.pop())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_found_by_its_dir_unless_it_shares_that() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Addresses::find(dir.path()).unwrap(), None);
        let add = |name: &str| {
            let addresses =
                Addresses { cluster: "a:1".into(), grpc: format!("{name}:2"), metrics: "a:3".into() };
            fs::create_dir(dir.path().join(name)).unwrap();
            addresses.write(&dir.path().join(name)).unwrap();
            addresses
        };
        let first = add("a.predis");
        assert_eq!(Addresses::find(dir.path()).unwrap(), Some(first));
        let second = add("b.predis");
        assert!(Addresses::find(dir.path()).unwrap_err().to_string().contains("a.predis"));
        assert_eq!(Addresses::find(&dir.path().join("b.predis")).unwrap(), Some(second));
    }
}
