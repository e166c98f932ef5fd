//! Customers' deployments: render, draw secrets, start, check; cost and compliance.
//!
//! ```text
//!   Spec + Secrets --render--> files --Folder--> Platform: Docker, Kubernetes, AWS --> finish: users, checks
//! ```
//! Reaches a cluster as anyone does, and knows nothing of a node's insides.

pub mod advice;
mod aws;
pub mod compliance;
mod deployment;
mod error;
pub mod finish;
mod folder;
pub mod plan;
mod platform;
pub mod prices;
mod render;
mod secrets;
mod spec;
mod tool;
mod upgrade;

#[cfg(test)]
mod tests;

pub use deployment::{Deployment, Options};
pub use error::Error;
pub use folder::Folder;
pub use render::{File, render};
pub use secrets::{Mint, Pair, Secrets, Tokens};
pub use spec::{CustomerId, DEFAULT_CACHE_BYTES, Kind, Monitoring, Placement, Release, Spec, Word};
