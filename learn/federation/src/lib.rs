//! Federated rounds: participants learn the sum of their models, and nothing of a single one; pure.
//!
//! ```text
//!   counts    a model --> length 1, noise, whole numbers                     the sum --> a model
//!   shares                     '--> a share for each participant     any `threshold` sums --^
//!   round                              '--sealed--> each adds up the shares that it got --sealed--^
//!   privacy   what all rounds together give away
//! ```
//! Participants are taken to follow the protocol, and at most a third of them to work with whoever carries messages. Does not know how
//! messages travel. Whoever calls gives chance that nobody can guess.

mod counts;
mod privacy;
mod roster;
mod round;
mod shares;

pub use privacy::Privacy;
pub use roster::{FederationError, Roster, public_key};
pub use round::{MESSAGE_BYTES, Round};
