//! What the Helm chart's Jobs do inside a Kubernetes cluster, where there is neither a deployment folder nor `kubectl`.

mod secret_store;
mod setup;

pub use secret_store::{SecretStore, StoredSecret};
pub use setup::{HomeRegion, Setup};
