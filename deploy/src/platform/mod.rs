//! Where groups of nodes run as containers. Each platform does what the files in the folder say.

mod docker;
mod kubernetes;

pub(crate) use docker::Docker;
pub(crate) use kubernetes::Kubernetes;

use crate::{error::Error, spec::Spec, tool::Tool};

/// Runs nodes. Whatever it is told, twice does what once does.
pub(crate) trait Platform {
    /// Starts the nodes of a group that are not there, and leaves the others alone.
    fn start(&self, spec: &Spec, group: &str) -> Result<(), Error>;

    /// Starts a blue node anew if it differs from the files; or all, one at a time, where the platform does that itself.
    fn replace(&self, number: u32) -> Result<(), Error>;

    /// Stops the last green node, and removes what it kept.
    fn discard(&self, number: u32) -> Result<(), Error>;

    /// Has the nodes take up their certificate, and starts or removes all that is no node.
    fn complete(&self, spec: &Spec) -> Result<(), Error>;

    /// `predis` with these arguments, aimed at the first blue node.
    fn predis(&self, spec: &Spec, line: &str) -> Result<Tool, Error>;

    /// Where that reaches the node's proxy endpoint and metrics.
    fn ports(&self, spec: &Spec) -> (u32, u32);

    /// The last lines that a group's first node has logged.
    fn log(&self, group: &str) -> Result<String, Error>;

    /// Removes all that was made.
    fn remove(&self) -> Result<(), Error>;
}
