//! What a node reports about itself: whether it is ready for clients, and its metrics.
//!
//! The node updates a [`Status`] as it starts and stops. The [`http`] port and the admin API read it.

pub mod http;
mod metrics;
mod readiness;
#[cfg(test)]
mod reference_pages;
mod status;

pub use status::Status;
