//! How long-running commands, such as `predis trainer` and `predis ops`, reach the members of a cluster.

use crate::{
    contexts::Context,
    target::{Target, TargetArgs, read_token},
};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::AdminChannel;
use predis_learn::{AdminConnector, Members};
use predis_types::lock;
use std::{
    path::PathBuf,
    pin::Pin,
    sync::{Arc, Mutex},
};

/// The flags that select the cluster of a long-running command.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Use this saved context instead of the current one.
    #[arg(long, value_name = "NAME", env = "PREDIS_CONTEXT")]
    context: Option<String>,
}

impl ClusterArgs {
    /// Returns the connection settings, and the file from which the token was read.
    ///
    /// # Errors
    /// Fails if the context, the token file or the TLS files cannot be read.
    pub fn target(&self) -> Result<(Target, Option<PathBuf>), Failure> {
        let context = self.target.settle(self.context.as_deref())?;
        let token_file = context.token_file.clone();
        Ok((Target::read(context)?, token_file))
    }

    /// Returns a handle that discovers the cluster's nodes and connects to them. It follows a rotation of the token file.
    ///
    /// # Errors
    /// Fails if the context, the token file or the TLS files cannot be read.
    pub fn members(&self) -> Result<Members, Failure> {
        let (target, token_file) = self.target()?;
        let addr = target.addr.clone();
        Ok(Members::new(Arc::new(RotatingTarget { target: Mutex::new(target), token_file }), addr))
    }
}

/// A target whose token is replaced when its file changes.
struct RotatingTarget {
    target: Mutex<Target>,
    token_file: Option<PathBuf>,
}

impl AdminConnector for RotatingTarget {
    fn connect<'a>(
        &'a self,
        addr: &'a str,
    ) -> Pin<Box<dyn Future<Output = Result<AdminChannel, String>> + Send + 'a>> {
        let target = lock(&self.target).clone();
        Box::pin(async move { AdminConnector::connect(&target, addr).await })
    }

    fn reload_credentials(&self) -> bool {
        // A file that is being replaced may be missing or empty for a moment, and a pipe can be read only once.
        let file = self.token_file.as_deref().filter(|path| path.is_file());
        let Some(token) = file.and_then(|path| read_token(path).ok()) else { return false };
        let mut target = lock(&self.target);
        let has_changed = target.token.as_ref().is_none_or(|old| old.expose() != token.expose());
        target.token = Some(token);
        has_changed
    }
}

impl AdminConnector for Target {
    fn connect<'a>(
        &'a self,
        addr: &'a str,
    ) -> Pin<Box<dyn Future<Output = Result<AdminChannel, String>> + Send + 'a>> {
        Box::pin(async move { self.connect_to(addr).await.map_err(|failure| failure.to_string()) })
    }
}

/// Returns a handle that discovers the cluster's nodes through `target`.
pub(crate) fn members(target: Arc<Target>) -> Members {
    let addr = target.addr.clone();
    Members::new(target, addr)
}

/// Returns a handle to the cluster at `addr`, without TLS or a token file. `PREDIS_TOKEN` is used if it is set.
///
/// # Errors
/// None at present, because there is no file to read.
pub fn open_members(addr: String) -> Result<Members, Failure> {
    Ok(members(Arc::new(Target::read(Context { addr, ..Context::default() })?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_token_is_noticed_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let token_file = Some(file.path().to_owned());
        std::fs::write(file.path(), "old").unwrap();
        let target =
            Target::read(Context { token_file: token_file.clone(), ..Context::default() }).ok().unwrap();
        let rotating = RotatingTarget { target: Mutex::new(target), token_file };
        for (text, has_changed) in [("old\n", false), ("", false), ("new", true), ("new", false)] {
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(rotating.reload_credentials(), has_changed, "{text:?}");
        }
        assert_eq!(lock(&rotating.target).token.as_ref().unwrap().expose(), "new");
    }
}
