//! Replication to another region, over a link that is long and may be slow.
//!
//! ```text
//! sender     builds a message whenever the link has room, drives the stream, and reports the outcomes
//! link       decides which segments are in flight, and when they time out
//! transfer   cuts a message into segments, and reassembles it on the replica
//! window     follows the link's bandwidth and delay
//! load       detects a link that is too slow for the writes, and postpones full syncs
//! ```

mod link;
mod load;
mod sender;
mod transfer;
mod window;

pub(super) use sender::RemoteSender;
pub(crate) use transfer::IncomingTransfers;
pub use window::receive_window_bytes;
