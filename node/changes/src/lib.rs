//! What is done to a partition's keys, as bytes: how replicas and backups are told; pure.
//!
//! ```text
//! effects -> Draft -> a change -> Changes: one behind the other, as a log keeps them and as they travel
//! shard -> page -> a change that sets a page's keys
//! ```
//! Protocol buffers, written and read by hand where every write comes by. Knows no partition, no sequence and no network.

mod change;
mod changes;
mod chunk;
mod fields;
mod pages;

pub use change::{Change, ChangeError, Draft, Written, later, of_page, read};
pub use changes::Changes;
pub use chunk::Laid;
pub use fields::{put_number, read_number};
pub use pages::{PageAssembler, joined, page};
