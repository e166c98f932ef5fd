//! The platforms on which `predis deploy` runs the nodes as containers. Each applies the files in the deployment's folder.

mod docker;
pub(crate) mod kubernetes;

pub(crate) use docker::Docker;
pub(crate) use kubernetes::Kubernetes;

use crate::{error::Error, secrets::Secrets, spec::Spec, tool::Tool};

/// Runs a deployment's containers. Every operation is idempotent.
pub(crate) trait Platform {
    /// Reports what would keep the containers of `spec` from starting. It is called before anything is written or started.
    fn preflight(&self, _spec: &Spec) -> Result<(), Error> {
        Ok(())
    }

    /// Starts the missing nodes of a group, and leaves the running ones alone.
    fn start(&self, spec: &Spec, group: &str) -> Result<(), Error>;

    /// Recreates a blue node if it differs from the files. A platform with rolling updates recreates all of them instead.
    fn replace(&self, number: u32) -> Result<(), Error>;

    /// Stops the green node with the highest number, which is `number`, and deletes its data.
    fn discard(&self, number: u32) -> Result<(), Error>;

    /// Makes the nodes load their current certificate, and starts, updates or removes all services that are not nodes.
    fn complete(&self, spec: &Spec) -> Result<(), Error>;

    /// Checks the services that [`Platform::complete`] has started. Returns a line for each check that passed.
    fn verify(&self, spec: &Spec, secrets: &Secrets) -> Result<Vec<String>, Error>;

    /// Returns the command `predis` with these arguments, directed at the first blue node.
    fn predis(&self, spec: &Spec, line: &str) -> Result<Tool, Error>;

    /// Returns the ports at which that command reaches the node's proxy endpoint and its metrics.
    fn ports(&self, spec: &Spec) -> (u32, u32);

    /// Returns the last log lines of a group's first node.
    fn log(&self, group: &str) -> Result<String, Error>;

    /// Removes everything that the deployment has created.
    fn remove(&self) -> Result<(), Error>;
}
