//! Decides which replicas the primary adds to the in-sync set or removes from it, and when to check again.

use super::{Members, Peer, PrimaryStream, Stage};
use crate::stream::EntryStore;
use predis_types::planted::{self, Bug};
use predis_types::{Epoch, Replica};
use std::collections::BTreeSet;

/// A change of the in-sync set to be proposed: a compare-and-set on epoch and version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SetChange {
    /// The partition's epoch.
    pub epoch: Epoch,
    /// The value that [`Members::version`] must still have.
    pub version: u64,
    /// The new in-sync set.
    pub in_sync: BTreeSet<Replica>,
}

/// The proposals for the current version of the in-sync set, any of which may still be committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PendingChange {
    /// The replicas that any of the proposals would add.
    pub(super) adding: BTreeSet<Replica>,
    /// The earliest time for another proposal, in microseconds, or `None` while one is awaiting its outcome.
    pub(super) retry_at: Option<u64>,
}

impl<R: EntryStore> PrimaryStream<R> {
    /// Returns the change of the in-sync set to propose now, if any. It removes replicas that have timed out or need a full
    /// sync, and adds those that have caught up.
    pub fn poll_set_change(&mut self, now: u64) -> Option<SetChange> {
        let version = self.members.version;
        if self.pending.as_ref().is_some_and(|pending| pending.retry_at.is_none_or(|at| now < at)) {
            return None;
        }
        let mut in_sync = self.desired(now);
        if in_sync == self.members.in_sync {
            // An earlier proposal to add replicas may still take effect, so commits wait for them until the set's version
            // changes. Propose them again to force a new version, after which they can be removed if necessary.
            let adding = self.pending.iter().flat_map(|pending| &pending.adding);
            in_sync.extend(adding.filter(|replica| self.peers.contains_key(replica)));
        }
        if in_sync == self.members.in_sync {
            return None;
        }
        let adding = in_sync.difference(&self.members.in_sync).copied();
        let pending =
            self.pending.get_or_insert_with(|| PendingChange { adding: BTreeSet::new(), retry_at: None });
        pending.retry_at = None;
        pending.adding.extend(adding);
        if planted::active(Bug::ShrinkWithoutCommit) {
            self.members.in_sync.retain(|replica| in_sync.contains(replica));
        }
        debug_assert!(
            in_sync.iter().all(|replica| self.may_be_in_sync(*replica)),
            "commits must wait for a replica before its admission is proposed"
        );
        Some(SetChange { epoch: self.epoch, version, in_sync })
    }

    /// Returns the time at which [`PrimaryStream::poll_set_change`] will have a proposal if no message arrives first, or `None`
    /// if it never will.
    pub fn next_set_change_at(&self, now: u64) -> Option<u64> {
        let may_propose_at = match &self.pending {
            Some(pending) => pending.retry_at?,
            None => 0,
        };
        let mut adding = self.pending.iter().flat_map(|pending| &pending.adding);
        let in_sync = &self.members.in_sync;
        let due = adding.any(|replica| self.peers.contains_key(replica) && !in_sync.contains(replica))
            || self.leaving(now).next().is_some()
            || self.joining(now).next().is_some();
        let timeout_at = || {
            let in_sync_peers = self.peers.iter().filter(|(replica, _)| in_sync.contains(replica));
            in_sync_peers
                .filter_map(|(_, peer)| peer.stalled_since())
                .min()?
                .checked_add(self.config.ack_timeout_us)
        };
        if due { Some(now.max(may_propose_at)) } else { Some(timeout_at()?.max(may_propose_at)) }
    }

    /// Returns the desired in-sync set.
    fn desired(&self, now: u64) -> BTreeSet<Replica> {
        let mut desired = self.members.in_sync.clone();
        self.leaving(now).for_each(|replica| _ = desired.remove(&replica));
        desired.extend(self.joining(now));
        desired
    }

    /// Returns the replicas that should leave the in-sync set.
    fn leaving(&self, now: u64) -> impl Iterator<Item = Replica> + '_ {
        let Members { assigned, in_sync, asynchronous, .. } = &self.members;
        let all_synchronous_joined = !asynchronous.is_empty()
            && !asynchronous.contains(&self.me)
            && assigned.iter().all(|replica| asynchronous.contains(replica) || in_sync.contains(replica));
        let leaves = move |replica: &Replica| {
            let Some(peer) = self.peers.get(replica) else { return *replica != self.me };
            self.has_timed_out(peer, now)
                || peer.stage == Stage::NeedsFullSync
                || all_synchronous_joined && asynchronous.contains(replica)
        };
        in_sync.iter().copied().filter(leaves)
    }

    /// Returns the replicas that should join the in-sync set. They have every committed entry and every entry from earlier
    /// epochs, and have applied no uncommitted one.
    fn joining(&self, now: u64) -> impl Iterator<Item = Replica> + '_ {
        let Members { in_sync, asynchronous, .. } = &self.members;
        let joins = move |(replica, peer): (&Replica, &Peer)| {
            let ready = peer.stage == Stage::Streaming
                && peer.matched >= self.committed.max(self.inherited)
                && peer.applied_early.is_some_and(|applied_early| applied_early <= self.committed)
                && !self.has_timed_out(peer, now);
            (ready && !in_sync.contains(replica) && !asynchronous.contains(replica)).then_some(*replica)
        };
        self.peers.iter().filter_map(joins)
    }

    pub(super) fn has_timed_out(&self, peer: &Peer, now: u64) -> bool {
        peer.stalled_since().is_some_and(|since| now.saturating_sub(since) >= self.config.ack_timeout_us)
    }

    /// Reports that a proposed change of the in-sync set was rejected (`certain` is true), or that its outcome is unknown.
    pub fn set_change_failed(&mut self, epoch: Epoch, version: u64, certain: bool, now: u64) {
        if (epoch, version) != (self.epoch, self.members.version) {
            return;
        }
        if let Some(pending) = &mut self.pending {
            // Commits keep waiting for the replicas in `adding`, because an earlier proposal may still be in flight.
            pending.retry_at = Some(if certain { now } else { now.saturating_add(self.config.retry_us) });
        }
    }
}
