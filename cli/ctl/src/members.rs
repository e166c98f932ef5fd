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

/// Which cluster a process works on.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The context to use instead of the one in use.
    #[arg(long, value_name = "NAME", env = "PREDIS_CONTEXT")]
    context: Option<String>,
}

impl ClusterArgs {
    /// The cluster as `predis ops` reaches it.
    pub fn watched(&self) -> Result<predis_ops::Cluster, Failure> {
        let context = self.target.settle(self.context.as_deref())?;
        let (token_file, Target { addr, token, tls }) = (context.token_file.clone(), Target::read(context)?);
        Ok(predis_ops::Cluster { addr, tls, token, token_file })
    }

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

/// The members that the node of a target knows.
pub(crate) fn members(target: Arc<Target>) -> Members {
    let addr = target.addr.clone();
    Members::new(target, addr)
}

/// Those of a cluster that lets everybody in.
pub fn open_members(addr: String) -> Result<Members, Failure> {
    Ok(members(Arc::new(Target::read(Context { addr, ..Context::default() })?)))
}
