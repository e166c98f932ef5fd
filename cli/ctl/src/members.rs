//! How long-running commands, such as `predis trainer` and `predis ops`, reach the members of a cluster.

use crate::{
    contexts::Context,
    target::{Target, TargetArgs},
};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::AdminChannel;
use predis_learn::{Members, Reach};
use std::{pin::Pin, sync::Arc};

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
    /// Returns the connection settings in the form that `predis ops` uses.
    ///
    /// # Errors
    /// Fails if the context, the token file or the TLS files cannot be read.
    pub fn watched(&self) -> Result<predis_ops::Cluster, Failure> {
        let context = self.target.settle(self.context.as_deref())?;
        let (token_file, Target { addr, token, tls }) = (context.token_file.clone(), Target::read(context)?);
        Ok(predis_ops::Cluster { addr, tls, token, token_file })
    }

    /// Returns a handle that discovers the cluster's nodes and connects to them.
    ///
    /// # Errors
    /// Fails if the context, the token file or the TLS files cannot be read.
    pub fn members(&self) -> Result<Members, Failure> {
        Ok(members(Arc::new(Target::read(self.target.settle(self.context.as_deref())?)?)))
    }
}

impl Reach for Target {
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
