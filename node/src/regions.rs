//! The region settings and recovery records, which the node interprets as the leader does.

pub use predis_leader::regions::*;
