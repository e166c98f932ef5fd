//! The memory of the node's shards: each tenant's budget and policy, who goes when there is no more room, and keys whose time
//! has come.
//!
//! Victims are chosen by `predis_policy`. Does not know commands.

mod balance;
mod defragment;
mod evict;
mod expire;
mod full;
mod models;
mod moves;
mod shadows;
mod share;
mod stats;
mod table;
mod tenancy;
mod tenants;
mod tiers;

pub use expire::Expiry;
pub use models::{Known, Models, Tried};
pub use moves::MoveEviction;
pub use shadows::{InForce, Judged};
pub use table::Budget;
pub use tiers::Tiers;

pub(super) use evict::{Owed, is_over};
pub(super) use table::Table;
pub use tenancy::Memory;
