//! The reply to an AppendEntries request, in the encoding that all releases share. openraft's own result has another one.

use crate::types::{LogId, TypeConfig, Vote};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

/// A follower's reply. The names are part of the wire format.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum AppendReply {
    /// The follower has stored all entries.
    Success,
    /// The follower lacks the entry that precedes them.
    Conflict,
    /// The follower knows of a later leader or candidate.
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendReply {
    fn from(result: AppendResult<TypeConfig>) -> AppendReply {
        match result {
            Ok(_) => AppendReply::Success,
            Err(AppendError::Conflict { .. }) => AppendReply::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendReply::HigherVote(vote),
        }
    }
}

impl AppendReply {
    /// Returns the result of `request`, or `None` for a conflict before the first entry of the log, which cannot occur.
    pub(super) fn into_result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        let conflict = |log_id: LogId| Err(AppendError::Conflict { log_id, hint: None });
        match self {
            AppendReply::Success => Some(Ok(request.last_log_id())),
            AppendReply::Conflict => request.prev_log_id.map(conflict),
            AppendReply::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::{decode, encode};

    #[test]
    fn replies_have_the_encoding_of_earlier_releases() {
        let vote = r#"{"HigherVote":{"leader_id":{"term":7,"node_id":2},"committed":true}}"#;
        for (reply, text) in [
            (AppendReply::Success, r#""Success""#),
            (AppendReply::Conflict, r#""Conflict""#),
            (AppendReply::HigherVote(Vote::new_committed(7, 2)), vote),
        ] {
            assert_eq!(encode(&reply).unwrap(), text.as_bytes());
            assert_eq!(decode::<AppendReply>(text.as_bytes()).unwrap(), reply);
        }
    }
}
