//! Keeps a subscriber that has moved to this node from receiving a message a second time.
//!
//! A message reaches the nodes at different times. So a subscriber can receive it from one node, lose its connection, and
//! subscribe here while the message is still on its way. No clock is needed to detect that:
//!
//! ```text
//! PARTITION RESUBSCRIBE    this node announces a new version of its subscriptions, which becomes the session's minimum
//! PUBLISH on another node  the message carries the latest version that the publishing node has seen
//! delivery                 a message below a session's minimum is replaced with a gap
//! ```
//! A message that has the minimum was published after the subscriber had given up its previous connection.

use super::Channels;
use crate::clients::session::Session;
use predis_proto::replica::Note;
use predis_types::{
    lock,
    planted::{self, Bug},
};
use std::sync::atomic::Ordering::Relaxed;

impl Channels {
    /// Executes PARTITION RESUBSCRIBE: the session receives no message that may have been published before now.
    pub(crate) fn resubscribe(&self, session: &Session) {
        if planted::active(Bug::LateMessageRepeated) {
            return;
        }
        let _subscribers = lock(&self.subscribers);
        let version = self.announce(session, Vec::new());
        session.min_subscription_version.store(version, Relaxed);
        self.latest_resubscription.store(version, Relaxed);
    }

    /// Reports a gap to the subscribers from which some of another node's `messages` will be withheld. All of them have been
    /// published already, so one gap covers them.
    pub(crate) fn report_withheld(&self, messages: &[Note]) {
        let Some(oldest) = messages.iter().map(|message| self.seen_version(message)).min() else { return };
        if oldest < self.latest_resubscription.load(Relaxed) {
            self.report_gap_to(|session| session.may_have_received(oldest));
        }
    }

    /// Returns the version of this node's subscriptions that the publisher of `message` had seen. A message of this node, or of a
    /// release that sends no version, counts as having seen all.
    pub(super) fn seen_version(&self, message: &Note) -> u64 {
        match message.seen_subscriptions {
            None => u64::MAX,
            Some(seen) if self.bus.is_own_incarnation(seen.incarnation) => seen.version,
            Some(_) => 0,
        }
    }
}

impl Session {
    /// Returns true if the client's previous connection may have received a message whose publisher had seen this version.
    pub(super) fn may_have_received(&self, seen_version: u64) -> bool {
        seen_version < self.min_subscription_version.load(Relaxed)
    }
}
