//! The node's side of its lease: when to renew, and until when it may serve.
//!
//! ```text
//! poll --Renewal{seq}--> leader --Grant{seq}--> granted: expiry = when seq was SENT + lease
//! ```
//! A `Holder` uses only the local clock. Each incarnation (run) of a node creates a new one.

use super::{LeaseConfig, LeaseDenial, Renewal};
use predis_types::planted::{self, Bug};
use predis_types::{Incarnation, NodeId};
use std::collections::BTreeMap;

/// The maximum number of renewals that await a reply. The oldest is dropped, because its lease would probably have expired.
const MAX_PENDING_RENEWALS: usize = 64;

/// A node's view of its lease from the Raft leader, without which it may not serve as a primary. A restart discards it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Holder {
    node: NodeId,
    incarnation: Incarnation,
    config: LeaseConfig,
    renew_every_us: u64,
    next_seq: u64,
    next_poll: u64,
    /// The local send time of each renewal that awaits a reply, by sequence number.
    sent: BTreeMap<u64, u64>,
    expires_at: u64,
    required_index: u64,
    final_denial: Option<LeaseDenial>,
}

impl Holder {
    /// Creates the state of a node that has no lease yet. The first [`Holder::poll`] returns a request for one.
    pub fn new(node: NodeId, incarnation: Incarnation, config: LeaseConfig) -> Self {
        Holder {
            node,
            incarnation,
            config,
            renew_every_us: config.renew_every_us,
            next_seq: 1,
            next_poll: 0,
            sent: BTreeMap::new(),
            expires_at: 0,
            required_index: 0,
            final_denial: None,
        }
    }

    /// The node that this lease is for.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the boot counter that identifies the run of the node that this lease is for.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Returns a renewal if one is due. Send it immediately or drop it, because the resulting lease is measured from `now`.
    pub fn poll(&mut self, now: u64) -> Option<Renewal> {
        if self.final_denial.is_some() || now < self.next_poll {
            return None;
        }
        self.next_poll = now.saturating_add(self.renew_every_us);
        let seq = self.next_seq;
        self.next_seq += 1;
        if self.sent.len() == MAX_PENDING_RENEWALS {
            self.sent.pop_first();
        }
        self.sent.insert(seq, now);
        Some(Renewal { node: self.node, incarnation: self.incarnation, seq })
    }

    /// Returns when the next renewal is due, or `None` if the lease was denied permanently.
    pub fn next_poll(&self) -> Option<u64> {
        self.final_denial.is_none().then_some(self.next_poll)
    }

    /// Makes the next poll return a renewal regardless of the interval. Call it when the leader has changed.
    pub fn renew_immediately(&mut self) {
        self.next_poll = 0;
    }

    /// Records the index of the metadata with which the leader has granted a renewal. Call it before [`Holder::granted`].
    pub fn record_grant_index(&mut self, index: u64, now: u64) {
        // Only a node whose lease has expired can have lost its partitions without knowing it.
        if now >= self.expires_at {
            self.required_index = self.required_index.max(index);
        }
    }

    /// Returns the index of the metadata that the node must have applied before it uses the lease (rule R8).
    pub fn required_index(&self) -> u64 {
        self.required_index
    }

    /// Records that renewal `seq` was granted for `lease_us`, capped at the configured duration. Ignores duplicate replies, and
    /// replies to renewals that were never sent.
    pub fn granted(&mut self, seq: u64, now: u64, lease_us: u64) {
        let Some(sent) = self.sent.remove(&seq) else { return };
        if self.final_denial.is_some() {
            return;
        }
        let from = if planted::active(Bug::LeaseFromReceipt) { now } else { sent };
        let lease_us = lease_us.min(self.config.lease_us);
        self.expires_at = self.expires_at.max(from.saturating_add(lease_us));
        self.renew_every_us = self.config.renewal_interval_for(lease_us);
        self.next_poll = self.next_poll.min(sent.saturating_add(self.renew_every_us));
        // This grant supersedes the renewals that were sent before it.
        self.sent = self.sent.split_off(&seq);
    }

    /// Records that renewal `seq` was denied. If the node was declared dead or has restarted, the lease ends now and for good.
    pub fn denied(&mut self, seq: u64, reason: LeaseDenial) {
        if seq == 0 || seq >= self.next_seq {
            return;
        }
        self.sent.remove(&seq);
        if reason.is_final() {
            self.final_denial = Some(reason);
            self.expires_at = 0;
            self.sent.clear();
        }
    }

    /// Returns true if the lease is valid at `now`. Check it after executing a command and before queueing the reply.
    pub fn is_valid(&self, now: u64) -> bool {
        assert!(self.final_denial.is_none() || self.expires_at == 0, "a final denial ends the lease");
        if planted::active(Bug::LeaseIgnored) && self.expires_at > 0 {
            return true;
        }
        now < self.expires_at
    }

    /// Returns the time at which the lease expires, or 0 if none was granted or it was denied permanently.
    pub fn expires_at(&self) -> u64 {
        self.expires_at
    }

    /// Returns the reason if the lease was denied permanently. The node must then register again with a higher boot counter.
    pub fn final_denial(&self) -> Option<LeaseDenial> {
        self.final_denial
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: LeaseConfig = LeaseConfig { lease_us: 100, drift_ppm: 0, renew_every_us: 25 };

    fn holder() -> Holder {
        Holder::new(NodeId(1), Incarnation(3), CONFIG)
    }

    #[test]
    fn the_lease_starts_when_the_renewal_is_sent() {
        let mut h = holder();
        assert!(!h.is_valid(0));
        let renewal = h.poll(10).unwrap();
        assert_eq!(renewal, Renewal { node: NodeId(1), incarnation: Incarnation(3), seq: 1 });
        assert!(!h.is_valid(10), "asking grants nothing");
        h.granted(1, 60, 100);
        assert_eq!(h.expires_at(), 110);
        assert!(h.is_valid(109) && !h.is_valid(110));
    }

    #[test]
    fn only_a_grant_after_an_expiry_requires_newer_metadata() {
        let mut h = holder();
        for (now, index, required) in [(0, 5, 5), (99, 6, 5), (199, 8, 8), (230, 9, 8)] {
            let renewal = h.poll(now).unwrap();
            h.record_grant_index(index, now);
            h.granted(renewal.seq, now, 100);
            assert_eq!(h.required_index(), required);
        }
    }

    #[test]
    fn renewals_follow_the_interval_unless_forced() {
        let mut h = holder();
        assert!(h.poll(0).is_some() && h.poll(24).is_none());
        assert_eq!(h.next_poll(), Some(25));
        assert_eq!(h.poll(25).unwrap().seq, 2);
        h.renew_immediately();
        assert_eq!(h.poll(26).unwrap().seq, 3);
    }

    #[test]
    fn reordered_duplicate_or_unsolicited_grants_never_extend_the_lease() {
        let mut h = holder();
        h.poll(0);
        h.poll(25);
        h.poll(50);
        h.granted(2, 60, 100);
        assert_eq!(h.expires_at(), 125);
        h.granted(1, 70, 100);
        h.granted(2, 80, 100);
        h.granted(9, 80, 100);
        h.granted(0, 80, 100);
        assert_eq!(h.expires_at(), 125);
        h.granted(3, 90, 40);
        assert_eq!(h.expires_at(), 125, "a shorter grant does not cut a lease that holds");
        h.poll(100);
        h.granted(4, 100, u64::MAX);
        assert_eq!(h.expires_at(), 200, "nor does a longer one exceed what was configured");
    }

    #[test]
    fn shorter_leases_are_renewed_more_often() {
        let mut h = holder();
        h.poll(0);
        h.granted(1, 1, 40);
        assert_eq!((h.expires_at(), h.next_poll()), (40, Some(10)));
        h.poll(10);
        assert_eq!(h.next_poll(), Some(20));
        h.granted(2, 11, 100);
        assert!(h.poll(20).is_some());
        assert_eq!(h.next_poll(), Some(45));
    }

    #[test]
    fn only_a_final_denial_ends_the_lease() {
        let mut h = holder();
        h.poll(0);
        h.granted(1, 1, 100);
        h.poll(25);
        h.denied(2, LeaseDenial::NotLeader);
        h.poll(50);
        h.denied(3, LeaseDenial::Unknown);
        assert!(h.is_valid(99) && h.final_denial().is_none());
        h.denied(77, LeaseDenial::DeclaredDead);
        assert!(h.is_valid(99), "this renewal was never sent");
        h.poll(75);
        h.denied(4, LeaseDenial::OldIncarnation);
        assert!(!h.is_valid(76));
        assert_eq!((h.final_denial(), h.next_poll()), (Some(LeaseDenial::OldIncarnation), None));
        h.granted(3, 77, 100);
        assert!(!h.is_valid(78) && h.poll(1000).is_none());
    }

    #[test]
    fn pending_renewals_are_bounded() {
        let mut h = holder();
        for i in 0..10 * MAX_PENDING_RENEWALS as u64 {
            h.poll(i * 25);
        }
        assert_eq!(h.sent.len(), MAX_PENDING_RENEWALS);
    }
}
