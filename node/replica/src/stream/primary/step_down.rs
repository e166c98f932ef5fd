//! Decides whether a primary whose replicas do not respond should step down: promote one of them, and drop its own data.
//!
//! Normally, the primary removes such replicas from the in-sync set. But if fewer than `min-in-sync` remain, it must reject
//! quorum writes, and it may itself be the node that is cut off, while the replicas reach each other and the clients. It then
//! steps down, unless one of these conditions holds:
//!
//! - **A client has seen an uncommitted write.** Under `quorum` that cannot happen, because replies wait for the commit. Under
//!   `async`, replies are immediate, and a live primary must not discard a write that it has acknowledged. The in-sync set then
//!   shrinks as usual, so if this node dies, the loss is bounded and counted.
//! - **The replicas may be dead**, so the primary may have the only data left. An unresponsive replica counts as alive only if
//!   it has recently renewed its lease with the Raft leader.
//! - **Too few replicas would remain** to reach `min-in-sync`, so stepping down would not help.

use super::{PrimaryStream, Stage};
use crate::stream::EntryStore;
use predis_types::{Replica, Sequence};
use std::{cmp::Reverse, collections::BTreeSet};

impl<R: EntryStore> PrimaryStream<R> {
    /// Records that clients may see the last entry, or have it acknowledged, before it is committed.
    pub fn mark_exposed(&mut self) {
        self.exposed = self.log.last();
    }

    /// Returns the in-sync replicas whose acknowledgements have timed out.
    pub fn unresponsive(&self, now: u64) -> BTreeSet<Replica> {
        let in_sync = |replica: &Replica| self.members.in_sync.contains(replica);
        let unresponsive =
            self.peers.iter().filter(|(replica, peer)| in_sync(replica) && self.has_timed_out(peer, now));
        unresponsive.map(|(replica, _)| *replica).collect()
    }

    /// Returns the replica to promote if this primary seems to be the node that is cut off: the most up-to-date one that is
    /// `alive` but does not respond to it. The primary steps down only if the in-sync set would fall below `min_in_sync` without
    /// the unresponsive replicas, but not without the primary.
    pub fn step_down_target(
        &self,
        now: u64,
        min_in_sync: usize,
        alive: &BTreeSet<Replica>,
    ) -> Option<Replica> {
        let unresponsive = self.unresponsive(now);
        // A replica that needs a full sync lacks data, whatever it has acknowledged.
        let is_intact = |replica: &Replica| {
            self.peers.get(replica).is_some_and(|peer| peer.stage != Stage::NeedsFullSync)
        };
        let others = || self.members.in_sync.iter().filter(|replica| **replica != self.me);
        let count_if_staying = 1 + others().filter(|replica| !unresponsive.contains(replica)).count();
        let stays = |replica: &&Replica| {
            is_intact(replica) && (!unresponsive.contains(replica) || alive.contains(replica))
        };
        let count_if_leaving = others().filter(stays).count();
        if count_if_staying >= min_in_sync || count_if_leaving < min_in_sync || self.exposed > self.committed
        {
            return None;
        }
        let matched = |replica: &Replica| self.peers.get(replica).map_or(Sequence(0), |peer| peer.matched);
        let candidates = unresponsive.intersection(alive);
        let candidates =
            candidates.filter(|replica| is_intact(replica) && !self.members.asynchronous.contains(replica));
        candidates.copied().max_by_key(|replica| (matched(replica), Reverse(*replica)))
    }
}
