//! The transport between members: gRPC over the connections that a [`predis_io::Connector`] opens.
//!
//! ```text
//! openraft -> Network -> Channels -> PeerChannel -> Connector (tokio TCP, turmoil TCP, or a pair of pipes in tests)
//!                                                      |
//! openraft <- Service <- tonic server <----------------+
//! ```
//! Every call has a deadline. A call that fails or times out drops its channel, so that later calls do not wait on a dead
//! connection.

mod accepted;
mod append_reply;
mod append_timeouts;
mod channels;
mod interceptor;
mod network;
mod round_trips;
mod service;
mod traffic;

pub use accepted::Accepted;
pub(crate) use append_timeouts::{AppendTimeouts, MAX_APPEND_TIMEOUT};
pub use channels::{CallError, Channels};
pub use interceptor::PeerChannel;
pub(crate) use network::{Network, SnapshotMessage};
pub use round_trips::RoundTrips;
pub(crate) use service::Service;
pub use traffic::{Hangup, MeteredConnector, Traffic};

use crate::types::{Entry, LogId};
use openraft::raft::AppendEntriesRequest;
use serde::{Serialize, de::DeserializeOwned};

/// The largest message a member accepts: a whole snapshot fits.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, serde_json::Error> {
    serde_json::to_vec(value)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, serde_json::Error> {
    serde_json::from_slice(bytes)
}

/// Returns the status for a failure that is not the caller's fault.
pub(crate) fn internal(error: impl std::fmt::Display) -> tonic::Status {
    tonic::Status::internal(error.to_string())
}

/// Returns true if the request's entries follow `prev_log_id` in order and without a gap.
///
/// A leader that failed to read its log could otherwise send later entries as if they came first, and corrupt the follower's log
/// (openraft issue 1795). Both the sender and the receiver check this.
fn is_contiguous(request: &AppendEntriesRequest<crate::types::TypeConfig>) -> bool {
    let next = |previous: Option<LogId>| previous.map_or(0, |id| id.index + 1);
    let indexes = request.entries.iter().map(|entry: &Entry| entry.log_id.index);
    (next(request.prev_log_id)..).zip(indexes).all(|(expected, found)| expected == found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Vote, log_id};
    use openraft::EntryPayload;

    fn id(index: u64) -> LogId {
        log_id(1, 1, index)
    }

    fn request(previous: Option<u64>, indexes: &[u64]) -> AppendEntriesRequest<crate::types::TypeConfig> {
        let entry = |index: &u64| Entry { log_id: id(*index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: previous.map(id),
            entries: indexes.iter().map(entry).collect(),
            leader_commit: None,
        }
    }

    #[test]
    fn only_runs_that_follow_the_previous_id_are_contiguous() {
        assert!(is_contiguous(&request(None, &[0, 1, 2])));
        assert!(is_contiguous(&request(Some(4), &[5, 6])));
        assert!(is_contiguous(&request(Some(4), &[])));
        assert!(!is_contiguous(&request(None, &[7, 8])));
        assert!(!is_contiguous(&request(Some(4), &[6])));
        assert!(!is_contiguous(&request(Some(4), &[5, 7])));
    }
}
