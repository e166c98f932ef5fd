//! The coordinator of a transaction across slots. It takes, renews and releases the locks on all nodes, and retries.
//!
//! ```text
//! lock all nodes at once, without waiting
//! if one is contended: release the nodes after it, wait for it, and try those again
//! ```
//! So a transaction only waits for its first locks while all that it holds come earlier in the order of (node, partition), and
//! these cannot deadlock. `interactive/locks.rs` has the rule for locks that are added later.

use super::{
    link::{Claim, Client, Link},
    locking::{Backoff, Failure, MAX_LOCK_WAIT, MAX_SHARED_LOCK_WAIT},
    participant::Writes,
};
use crate::{error::Error, stats::CrossSlotUsage};
use futures_util::future::join_all;
use predis_types::NodeId;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;

/// The coordinator of one transaction, over all of its attempts.
pub(super) struct Coordinator<'a> {
    pub(super) client: Client<'a>,
    /// The nodes of the current attempt.
    pub(super) links: Vec<Link<'a>>,
    /// Whether the attempt has had no effect that cannot be undone, so that it can be made again.
    pub(super) may_restart: bool,
    /// Whether the transaction has had to wait for one of its first locks, or for another attempt.
    pub(super) was_delayed: bool,
    pub(super) usage: CrossSlotUsage,
    backoff: Backoff,
    /// Keeps the node from closing the client's connection when it stops.
    _running: Arc<()>,
    /// Keeps a stopping node from being marked as down, if the client is another node's proxy.
    forwarded: Option<Arc<()>>,
}

impl<'a> Coordinator<'a> {
    pub(super) fn new(client: Client<'a>) -> Coordinator<'a> {
        let is_forwarded = client.session.is_from_proxy.load(Relaxed);
        Coordinator {
            client,
            links: Vec::new(),
            may_restart: true,
            was_delayed: false,
            usage: CrossSlotUsage { calls: 1, ..CrossSlotUsage::default() },
            backoff: Backoff::new(),
            _running: client.server.handover.begin_transaction(),
            forwarded: is_forwarded.then(|| client.server.forwarded_transactions.begin()),
        }
    }

    /// Returns true if the client is another node's proxy.
    pub(super) fn is_forwarded(&self) -> bool {
        self.forwarded.is_some()
    }

    /// Takes the first locks of an attempt. The claims must be in ascending order of node.
    pub(super) async fn lock(&mut self, claims: Vec<(NodeId, Claim<'a>)>) -> Result<(), Failure> {
        debug_assert!(
            self.links.is_empty() && claims.is_sorted_by_key(|(node, _)| *node),
            "a transaction must take its first locks in the order of their nodes"
        );
        let began = Instant::now();
        self.links = claims.into_iter().map(|(node, claim)| Link::new(self.client, node, claim)).collect();
        let max_wait = if self.client.session.may_block() { MAX_LOCK_WAIT } else { MAX_SHARED_LOCK_WAIT };
        let result = self.lock_in_order(max_wait).await;
        self.usage.lock_wait += began.elapsed();
        result
    }

    async fn lock_in_order(&mut self, max_wait: Duration) -> Result<(), Failure> {
        let mut unlocked = &mut self.links[..];
        while !unlocked.is_empty() {
            let mut attempts = Vec::with_capacity(unlocked.len());
            for link in unlocked.iter_mut() {
                attempts.push(link.lock(Duration::ZERO));
            }
            let mut first_contended = None;
            for (index, result) in join_all(attempts).await.into_iter().enumerate() {
                match result {
                    Err(failure) if failure.is_conflict() => {
                        first_contended = first_contended.or(Some(index))
                    }
                    result => result?,
                }
            }
            let Some(index) = first_contended else { break };
            self.was_delayed = true;
            let (earlier, later) = unlocked.split_at_mut(index + 1);
            unlock_all(later, Writes::Keep).await;
            earlier[index].lock(max_wait).await?;
            unlocked = later;
        }
        Ok(())
    }

    /// Takes further locks on one node, out of order.
    pub(super) async fn lock_on(
        &mut self,
        node: NodeId,
        claim: Claim<'a>,
        max_wait: Duration,
    ) -> Result<(), Failure> {
        let index = self.links.iter().position(|link| link.node == node).unwrap_or(self.links.len());
        match self.links.get_mut(index) {
            Some(link) => link.claim = claim,
            None => self.links.push(Link::new(self.client, node, claim)),
        }
        let (earlier, rest) = self.links.split_at_mut(index);
        let (own, later) = rest.split_at_mut(1);
        while_renewing(earlier, while_renewing(later, own[0].lock(max_wait))).await
    }

    /// Renews the locks that are due for it, and fails if one has been lost.
    pub(super) async fn confirm_old_locks(&self) -> Result<(), Failure> {
        let now = Instant::now();
        self.confirm(|link| link.renewal_time() <= now).await
    }

    async fn confirm(&self, is_selected: impl Fn(&Link<'a>) -> bool) -> Result<(), Failure> {
        let mut renewals = Vec::new();
        for link in &self.links {
            if is_selected(link) {
                renewals.push(link.renew());
            }
        }
        self.while_renewing(join_all(renewals)).await.into_iter().collect()
    }

    /// Awaits a future, and meanwhile keeps the locks on all nodes from expiring.
    pub(super) async fn while_renewing<T>(&self, work: impl Future<Output = T>) -> T {
        while_renewing(&self.links, work).await
    }

    /// Releases all locks, and keeps what has been written.
    pub(super) async fn unlock(&mut self) {
        unlock_all(&mut std::mem::take(&mut self.links), Writes::Keep).await;
    }

    /// Undoes a failed attempt, releases its locks, and waits until the next one is due. Returns the failure instead if it is
    /// final. Locks may still be held then.
    pub(super) async fn prepare_retry(&mut self, failure: Failure) -> Result<(), Failure> {
        let began = Instant::now();
        // Undoing on only some nodes could take a moved element out of its destination, without returning it to its source.
        self.may_restart = self.may_restart
            && self.confirm(|link| link.has_written).await.is_ok()
            && unlock_all(&mut std::mem::take(&mut self.links), Writes::Undo).await;
        match failure {
            _ if !self.may_restart => return Err(Failure::Ambiguous),
            // A read may have been what made its node fail, so it is not sent to the next primary.
            Failure::Ambiguous => return Err(Failure::Rejected(Error::ClusterDown.to_string())),
            failure => {
                self.backoff
                    .wait(self.client.server, self.client.session, self.is_forwarded(), failure)
                    .await?
            }
        }
        self.usage.lock_wait += began.elapsed();
        self.was_delayed = true;
        Ok(())
    }
}

/// Releases the locks on all nodes at once. Returns false if writes that were to be undone may have stayed.
async fn unlock_all(links: &mut [Link<'_>], writes: Writes) -> bool {
    let mut unlocks = Vec::with_capacity(links.len());
    for link in links {
        unlocks.push(link.unlock(writes));
    }
    join_all(unlocks).await.iter().all(Result::is_ok)
}

async fn while_renewing<T>(links: &[Link<'_>], work: impl Future<Output = T>) -> T {
    let renew = async {
        let mut renewals = Vec::new();
        for link in links {
            renewals.push(link.keep_renewing());
        }
        // A lock that has been lost stays old, so the next confirmation fails.
        join_all(renewals).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        result = work => result,
        never = renew => never,
    }
}
