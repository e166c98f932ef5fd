//! The contexts file: saved connection settings, and which of them is current.
//!
//! The file is `$XDG_CONFIG_HOME/predis/contexts.toml` or `~/.config/predis/contexts.toml`. Only its owner can read it,
//! and it is replaced atomically. It stores the paths of token files, never a token.

use anyhow::{Context as _, anyhow};
use predis_cli_common::failure::Failure;
use predis_cli_common::home;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The connection settings for one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Context {
    /// A node's gRPC address.
    pub(crate) addr: String,
    /// The file that contains the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// The CA certificates that verify nodes. Setting this enables TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_authority: Option<PathBuf>,
    /// The client certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_certificate: Option<PathBuf>,
    /// The private key of the client certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The file that maps the nodes' advertised addresses to reachable ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) address_map: Option<PathBuf>,
}

/// The contents of the contexts file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Contexts {
    /// The name of the current context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    /// The contexts by name.
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// The path of a contexts file.
pub(crate) struct ContextsFile(PathBuf);

impl ContextsFile {
    /// Returns the current user's contexts file.
    pub(crate) fn of_user() -> Result<ContextsFile, Failure> {
        home::file("contexts.toml").map(ContextsFile)
    }

    /// Returns the file's path.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Reads the file. A missing file counts as empty.
    pub(crate) fn read(&self) -> Result<Contexts, Failure> {
        match fs::read_to_string(&self.0) {
            Ok(text) => {
                toml::from_str(&text).with_context(|| self.0.display().to_string()).map_err(Failure::usage)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Contexts::default()),
            Err(error) => Err(error)
                .with_context(|| format!("cannot read {}", self.0.display()))
                .map_err(Failure::failed),
        }
    }

    /// Replaces the file's contents atomically.
    pub(crate) fn write(&self, contexts: &Contexts) -> Result<(), Failure> {
        let written = (|| -> anyhow::Result<()> {
            let text = toml::to_string_pretty(contexts)?;
            let directory = self.0.parent().context("no directory")?;
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            // A temporary file is created with mode 0600, so others can never read it.
            let mut file = tempfile::NamedTempFile::new_in(directory)?;
            io::Write::write_all(&mut file, text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&self.0)?;
            Ok(())
        })();
        written.with_context(|| format!("cannot write {}", self.0.display())).map_err(Failure::failed)
    }
}

impl Contexts {
    /// Returns the context with this name, or an error that lists the known names.
    pub(crate) fn named(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "there are none".to_owned() } else { known.join(", ") };
            Failure::usage(anyhow!("there is no context {name:?}: {known}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn what_is_written_is_read_back_and_private() {
        let directory = tempfile::tempdir().unwrap();
        let file = ContextsFile(directory.path().join("a/b/contexts.toml"));
        assert_eq!(file.read().unwrap(), Contexts::default());
        let prod = Context { addr: "db:7379".into(), token_file: Some("/t".into()), ..Context::default() };
        let contexts =
            Contexts { current: Some("prod".into()), contexts: BTreeMap::from([("prod".into(), prod)]) };
        for _ in 0..2 {
            file.write(&contexts).unwrap();
            assert_eq!(file.read().unwrap(), contexts);
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&file.0), mode(file.0.parent().unwrap())), (0o600, 0o700));
        assert_eq!(file.0.parent().unwrap().read_dir().unwrap().count(), 1);
        fs::write(&file.0, "curent = \"prod\"\n").unwrap();
        assert!(file.read().unwrap_err().to_string().contains("curent"));
    }
}
