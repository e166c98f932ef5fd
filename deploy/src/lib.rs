//! Customer deployments: generates secrets, renders files, starts and verifies clusters, and reports on cost and compliance.
//!
//! ```text
//! Spec + Secrets --render--> files --Folder--> Platform (Docker, Kubernetes) or AWS --> finish: users, checks
//! ```
//! This crate reaches a cluster only through its public APIs.

pub mod advice;
mod append_log;
mod aws;
pub mod compliance;
mod deployment;
mod error;
pub mod finish;
mod folder;
mod gpu;
pub mod in_cluster;
pub mod plan;
mod platform;
pub mod prices;
mod render;
mod secrets;
mod services;
mod sizes;
mod spec;
mod tool;
mod upgrade;
mod users;

#[cfg(test)]
mod tests;

pub use append_log::{LogOptions, LogSettings, SyncPolicy};
pub use deployment::{Deployment, Options, RolloutPace};
pub use error::Error;
pub use folder::Folder;
pub use gpu::GpuOptions;
pub use render::{File, docker::OPS_TOML, render};
pub use secrets::{Mint, Pair, Secrets, Tokens};
pub use spec::{
    CustomerId, DEFAULT_CACHE_BYTES, DEFAULT_IMAGE, Kind, Monitoring, Placement, Release, Spec, Word,
};
