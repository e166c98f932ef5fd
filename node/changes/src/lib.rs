//! The encoding of changes to a partition's keys, for replication, the append-only log and backups.
//!
//! ```text
//! effects -> ChangeEncoder -> one change -> Changes: consecutive changes, stored in their wire format
//! shard   -> Pager         -> one change that sets the keys of the page
//! ```
//! The format is protobuf. It is encoded and decoded without generated code, because every write passes through it. The crate
//! is pure, and leaves partitions, sequence numbers and transport to its callers.

mod absolute;
mod change;
mod changes;
mod chunk;
mod fields;
mod pages;

pub use absolute::absolute;
pub use change::{Change, ChangeEncoder, ChangeError, EncodedChange, encode_page, read, with_shifted_expiry};
pub use changes::Changes;
pub use chunk::StoredChange;
pub use fields::{put_number, read_number};
pub use pages::{PageAssembler, Pager, joined, restrict};
