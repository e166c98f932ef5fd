//! Lua 5.1 scripts and functions as Redis runs them; pure.
//!
//! ```text
//!   Input::Start(job) --> Machine --> Step::Call(command) --> Input::Reply --> ... --> Step::Done(reply)
//!                                 '-> Step::Pause, every few microseconds --> Input::GoOn or Input::Kill
//! ```
//! A script never calls out: its machine returns, and whoever drives it may let go of locks and threads before it goes on. Knows
//! no keys, no clock and no users.

mod convert;
mod interpreter;
mod libraries;
mod machine;
mod port;
mod source;

#[cfg(test)]
mod tests;

pub use libraries::SharedJsonSettings;
pub use machine::Machine;
pub use port::{Input, Job, Step};
pub use source::{Flags, Function, Library, Script, sha1};

/// The version of Redis whose commands are all there.
pub const REDIS_VERSION: &str = "7.4.0";

/// What a machine may have allocated, and what it may make at once of a table, in bytes.
const MEMORY_BYTES: usize = 256 << 20;
