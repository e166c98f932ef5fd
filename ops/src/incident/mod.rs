//! Incidents: detecting them, naming their causes, and responding to them by rules.
//!
//! ```text
//! snapshot --> planned --> facts ----------------+
//!                 |                              +--> tracker --> journal --> views, log, exporters
//! signals ----> symptoms (detector) --> diagnose +       |
//!                                                        +--> rules --> plan --> remediation --> admin API
//! ```
//! Only `remediation` and `routes` do I/O or read the clock.

mod cause;
mod detector;
mod diagnose;
mod drills;
mod facts;
mod journal;
mod legacy;
mod plan;
mod planned;
mod record;
mod remediation;
mod routes;
mod rules;
mod symptoms;
#[cfg(test)]
mod tests;
mod thresholds;
mod tracker;
mod views;
mod window;

pub(crate) use cause::Cause;
pub use detector::anomalies;
pub(crate) use legacy::IncidentJson;
pub(crate) use record::{EventState, IncidentEvent, IncidentId};
pub(crate) use remediation::{Lease, remediate};
pub(crate) use routes::routes;
pub(crate) use rules::Rule;
pub(crate) use tracker::{IncidentSummary, Incidents, Observation};
