//! Reads and writes batches of strings from any partitions, for a consumer on this machine.
//!
//! ```text
//! lookup.rs  by key: the device's table first, then the host for what the table may lack
//! ids.rs     by id, in the device's table alone; what it may lack is returned, to be looked up by key
//! table.rs   what both need to trust a search in the table, which runs without any partition's lock
//! put.rs     lets the device store rows of a ring, without a copy on the host
//! ```

mod ids;
mod lookup;
mod put;
mod table;

pub use ids::{IdLookup, IdResult};
pub use lookup::{Atomicity, LookupRequest, LookupResult};
pub use put::DevicePut;
