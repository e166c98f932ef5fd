//! Decides when an empty node that has been given its peers may bootstrap a cluster.
//!
//! It cannot tell a first install from the loss of its disk, so every peer has to reply that it is empty too. A majority would not
//! do, because the one peer that is late may have all the data.

use std::{collections::BTreeSet, time::Duration};
use tokio::time::Instant;

/// How long peers may take to start before the wait is first logged.
const FIRST_LOG_DELAY: Duration = Duration::from_secs(2);

const LOG_INTERVAL: Duration = Duration::from_secs(15);

/// The peers that have yet to reply that they belong to no cluster.
pub struct EmptyPeers {
    awaited: BTreeSet<String>,
    next_log: Instant,
}

impl EmptyPeers {
    /// Begins to wait for the nodes at `addrs`.
    pub fn new(addrs: impl IntoIterator<Item = String>) -> EmptyPeers {
        EmptyPeers { awaited: addrs.into_iter().collect(), next_log: Instant::now() + FIRST_LOG_DELAY }
    }

    /// Records that the node at `addr` is empty. That counts even if it then gives up joining and restarts.
    pub fn record_empty(&mut self, addr: &str) {
        self.awaited.remove(addr);
    }

    /// Returns true if all peers are empty. Otherwise logs now and then which are awaited, and the `errors` of the last attempt.
    pub fn allow_bootstrap(&mut self, errors: &str) -> bool {
        if !self.awaited.is_empty() && Instant::now() >= self.next_log {
            self.next_log = Instant::now() + LOG_INTERVAL;
            tracing::warn!(
                awaited = Vec::from_iter(self.awaited.iter().cloned()).join(","),
                errors,
                "not bootstrapping yet, because a peer that has not replied may belong to a cluster: start the awaited \
                 peers, or remove them from this node's `join` to bootstrap without them"
            );
        }
        self.awaited.is_empty()
    }
}
