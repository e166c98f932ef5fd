//! What every room of the house names the same way: ids, slots, epochs, limits, clocks and randomness.
//!
//! Owns no behaviour beyond arithmetic on those values. Deliberately knows nothing of async runtimes, wire
//! formats or storage, so that a pure crate may depend on it without gaining a way to touch the world.

mod clock;
mod cursor;
mod database;
pub mod earth;
mod hex;
mod ids;
pub mod index_alias;
mod index_definitions;
pub mod limits;
mod lock;
pub mod packed;
pub mod planted;
pub mod probe;
mod rng;
mod secret;
mod size;
mod slot;
mod trace;

pub use clock::{Clock, ManualClock};
pub use cursor::ScanCursor;
pub use database::Database;
pub use hex::hex;
pub use ids::{ClusterId, Epoch, Incarnation, NodeId, Replica, Sequence, TenantId};
pub use index_definitions::IndexDefinitions;
pub use lock::lock;
pub use rng::{Rng, SplitMix64, mix64};
pub use secret::{Secret, TokenDigest};
pub use size::parse_size;
pub use slot::{PartitionCount, PartitionId, SLOTS, Slot, hash_tag_advice, key_slot};
pub use trace::TraceParent;
