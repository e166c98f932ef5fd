//! Lua 5.1 scripts and functions as Redis runs them; pure.
//!
//! ```text
//!   Machine::start(job) --> Step::Call --> Machine::call: read the arguments, set the reply --> Input::GoOn --> ... --> Step::Done
//!                       '-> Step::Pause, every few microseconds --> Input::GoOn or Input::Kill
//! ```
//! A script never calls out: its machine returns, and whoever drives it may let go of locks and threads before it goes on. Knows
//! no keys, no clock and no users.

mod errors;
mod interpreter;
mod libraries;
mod machine;
mod port;
mod source;
mod stack;

#[cfg(test)]
mod tests;

pub use libraries::SharedJsonSettings;
pub use machine::Machine;
pub use port::{Input, Program, Step};
pub use source::{Flags, Function, Library, Script, sha1};
pub use stack::{Call, ReplySlot};

/// The version of Redis whose commands are all there.
pub const REDIS_VERSION: &str = "7.4.0";

/// What a machine may have allocated, and what it may make at once of a table, in bytes.
const MEMORY_BYTES: usize = 256 << 20;

/// The most that a library may allocate for one value, and the most that the arguments of one command may take, in bytes.
const MAX_ALLOCATION_BYTES: usize = MEMORY_BYTES / 2;
