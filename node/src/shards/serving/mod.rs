//! The one way to a partition's data for those who use the cache: single commands, commands carried out as one, and work on
//! all of a partition's keys.
//!
//! ```text
//! Turn: lock -> decide -> a step on the shard -> one change, told -> unlock -> room for it     turn.rs
//! strings on the device are being fetched while it goes on                                     gaps.rs
//! at its end: may it be told what was seen? (the lease; under quorum: committed)               rests.rs
//! ```
//! Clients' connections take turns themselves. Whoever has none (the proxy, a command on all keys) asks here, and is answered
//! once the turn is over.

mod asked;
mod block;
mod gaps;
mod keyless;
mod lookup;
mod rests;
mod script;
mod serve;
mod standby;
mod step;
mod transaction;
mod turn;
mod wait;
mod work;

pub use asked::{Asked, Call, NO_ROOM, Refused, Replied, Version};
pub use gaps::Gaps;
pub use keyless::time_reply;
pub use lookup::Found;
pub use rests::{Rests, Withheld};
pub use script::{Deed, Program, SCRIPT_LIMIT_US};
pub use serve::Serving;
pub use standby::Standby;
pub use transaction::{Task, Transaction};
pub use turn::{BATCH, Turn};
pub use work::{Answer, Work};
