//! The audit log that the console shows: the cluster's changes, the nodes' denied requests, and what was done in the console.

mod console;
mod entry;
mod filter;
mod routes;
mod wording;

pub(crate) use console::ConsoleAudit;
pub(crate) use routes::routes;
