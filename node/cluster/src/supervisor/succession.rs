//! Moves the Raft leadership towards the home region. [`predis_leader::succession`] chooses the successor.

use futures_util::future::join_all;
use predis_leader::succession::{self, Link, Successor};
use predis_raft::MetaRaft;
use predis_types::NodeId;
use std::{collections::BTreeSet, time::Duration};
use tokio::{task::JoinSet, time::Instant};

/// The pause between two tests of the links.
const TEST_INTERVAL: Duration = Duration::from_millis(250);

/// How long a transfer may take, on a local network.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause after a failed transfer, which doubles with each further one. No lease is granted during an attempt.
const MIN_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// A member's search for a successor, while it leads from outside the home region.
#[derive(Default)]
pub(super) struct Succession {
    /// The running test. It is a task of its own, because its timeouts must not block failure detection.
    test: JoinSet<Vec<Link>>,
    /// The links that worked in the last test.
    working: Vec<Link>,
    next_test: Option<Instant>,
    backoff: Duration,
    without_majority_since: Option<Instant>,
}

impl Succession {
    /// Forgets the links after a change of leadership. The backoff stays, because a failed transfer may re-elect this member.
    pub(super) fn reset(&mut self) {
        self.test = JoinSet::new();
        self.working.clear();
        self.without_majority_since = None;
    }

    /// Returns true, and restarts the timer, if this leader has been without a majority for `timeout` although some voter reaches
    /// the home region. Its heartbeats may then keep the others from electing a leader that has one.
    pub(super) fn is_in_the_way(&mut self, meta: &MetaRaft, timeout: Duration) -> bool {
        if meta.has_majority() || self.working.is_empty() {
            self.without_majority_since = None;
            return false;
        }
        self.without_majority_since.get_or_insert_with(Instant::now);
        self.without_majority_since.take_if(|since| since.elapsed() >= timeout).is_some()
    }

    /// Keeps testing the links, and returns the successor according to the last test.
    pub(super) fn poll(&mut self, meta: &MetaRaft, alive: &BTreeSet<NodeId>) -> Option<Successor> {
        let state = meta.published().state;
        let (voters, _) = meta.members();
        let links = succession::links_to_test(&state, meta.node(), &voters);
        if let Some(result) = self.test.try_join_next() {
            self.working = result.unwrap_or_default();
            self.next_test = Some(Instant::now() + TEST_INTERVAL);
        }
        self.working.retain(|link| links.contains(link));
        if !links.is_empty() && self.test.is_empty() && self.next_test.is_none_or(|at| Instant::now() >= at) {
            self.test.spawn(test_links(meta.clone(), links));
        }
        succession::choose(&state, meta.node(), &voters, alive, &self.working)
    }

    /// Transfers the leadership if `to` has the committed log. Returns true if an attempt was made.
    pub(super) async fn transfer(&mut self, meta: &MetaRaft, to: NodeId, round_trip: Duration) -> bool {
        if meta.match_index(to) < Some(meta.published().index) {
            return false;
        }
        tracing::info!(%to, "the Raft leader is outside the home region: transferring the leadership");
        if meta.transfer_leadership(Some(to), TRANSFER_TIMEOUT + 8 * round_trip).await {
            self.backoff = Duration::ZERO;
        } else {
            self.backoff = (2 * self.backoff).clamp(MIN_BACKOFF, MAX_BACKOFF);
            tracing::warn!(%to, retry_s = self.backoff.as_secs(), "cannot transfer the Raft leadership");
        }
        self.reset();
        self.next_test = Some(Instant::now() + self.backoff);
        true
    }
}

/// Returns those of `links` that work in both directions.
async fn test_links(meta: MetaRaft, links: Vec<Link>) -> Vec<Link> {
    let meta = &meta;
    let tests = links.into_iter().map(|link| async move {
        let route = [link.remote, link.home, link.remote];
        meta.trace(route.strip_prefix(&[meta.node()]).unwrap_or(&route)).await.then_some(link)
    });
    join_all(tests).await.into_iter().flatten().collect()
}
