//! Decides which messages need no reply of their own. Pure.
//!
//! The replica applies such a message at once, so a failover loses no more. It only holds the reply back until a later message needs
//! one, which saves it a write and the primary a wake-up.

use predis_engine::PartitionUpdate;
use std::time::Duration;
use tokio::time::Instant;

/// How long the acknowledgement of a change may be deferred. Replica reads see the change that much later.
const MAX_DELAY: Duration = Duration::from_millis(20);

/// Changes are deferred only if the previous ones were sent this recently. Otherwise it would probably take an additional message to
/// ask for the reply.
const BUSY_GAP: Duration = Duration::from_millis(10);

/// What a message has, in the order in which the need for its reply rises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Content {
    CommitPositions,
    Changes,
    /// A heartbeat, a page, a request for the replica's position, or no part at all.
    Query,
}

impl Content {
    pub(super) fn of(updates: &[PartitionUpdate]) -> Content {
        let of_update = |PartitionUpdate { part, .. }: &PartitionUpdate| {
            if part.first.0 == 0 || part.page.is_some() {
                Content::Query
            } else if part.entries.is_empty() {
                Content::CommitPositions
            } else {
                Content::Changes
            }
        };
        updates.iter().map(of_update).max().unwrap_or(Content::Query)
    }
}

/// The deferred changes on one stream.
#[derive(Default)]
pub(super) struct Deferral {
    last_changes_at: Option<Instant>,
    deadline: Option<Instant>,
}

impl Deferral {
    /// Records a message, and returns true if its reply is deferred. `is_possible` is false if a client or the link needs it.
    pub(super) fn decide(&mut self, content: Content, is_possible: bool, now: Instant) -> bool {
        let is_worthwhile = match content {
            Content::CommitPositions => true,
            Content::Changes => self.last_changes_at.replace(now).is_some_and(|at| now < at + BUSY_GAP),
            Content::Query => false,
        };
        let is_deferred = is_possible && is_worthwhile && self.deadline.is_none_or(|deadline| now < deadline);
        if !is_deferred {
            self.deadline = None;
        } else if content == Content::Changes {
            self.deadline.get_or_insert(now + MAX_DELAY);
        }
        is_deferred
    }

    /// Returns when a message has to ask for a reply, or `None` if no change awaits one.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of 100 messages get a reply of their own.
    fn replies(content: Content, is_possible: bool, gap_ms: u64) -> usize {
        let mut deferral = Deferral::default();
        let began = Instant::now();
        let is_answered = |index: &u64| {
            let now = began + Duration::from_millis(index * gap_ms);
            let is_deferred = deferral.decide(content, is_possible, now);
            assert_eq!(deferral.deadline().is_some(), is_deferred && content == Content::Changes);
            assert!(deferral.deadline().is_none_or(|deadline| now < deadline && deadline <= now + MAX_DELAY));
            !is_deferred
        };
        (0..100).filter(is_answered).count()
    }

    #[test]
    fn steady_changes_share_replies_unless_a_client_waits() {
        assert_eq!(replies(Content::Changes, true, 5), 20);
        assert_eq!(replies(Content::Changes, false, 5), 100);
        assert_eq!(replies(Content::Changes, true, 50), 100, "no later message would ask for the reply");
        assert_eq!(replies(Content::CommitPositions, true, 50), 0);
        assert_eq!(replies(Content::Query, true, 5), 100);
    }
}
