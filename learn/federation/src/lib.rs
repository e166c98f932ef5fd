//! Federated rounds: participants learn the sum of their models, and nothing about a single one. This crate is pure.
//!
//! ```text
//!   counts    a model --> length 1, noise, whole numbers                     the sum --> a model
//!   shares                     '--> a share for each participant     any `threshold` sums --^
//!   round                              '--sealed--> each adds up the shares that it got --sealed--^
//!   privacy   what all rounds together give away
//! ```
//! Participants are assumed to follow the protocol, and at most a third of them may collude with the relay of the messages.
//! The caller transports the messages, and supplies cryptographically secure randomness.

mod counts;
mod privacy;
mod roster;
mod round;
mod shares;

pub use privacy::Privacy;
pub use roster::{FederationError, Roster, public_key};
pub use round::{Average, MESSAGE_BYTES, Round};
