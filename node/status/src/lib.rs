//! What a node reports about itself: whether it is ready for clients, and its metrics.
//!
//! The node updates a [`Status`] as it starts and stops. The [`http`] port and the admin API read it.

mod metrics;
mod readiness;
#[cfg(test)]
mod reference_pages;
mod status;

pub use predis_metrics::http;
pub use status::Status;
