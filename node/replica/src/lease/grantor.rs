//! The Raft leader's side of leases: grants renewals, and detects leases that must have expired.
//!
//! ```text
//! renewal_arrived -> Ticket -> (the caller starts a ReadIndex round) -> majority_confirmed -> Grant
//! declare_dead(now): after the initial waiting period, returns the incarnations whose leases have expired
//! ```
//! A `Grantor` lasts for at most one Raft term. The caller reports the members from the applied cluster metadata, and fails
//! over the partitions of dead nodes. The [parent module](super) has the safety argument.

use super::{LeaseConfig, LeaseDenial, Renewal};
use predis_types::{Incarnation, NodeId};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// A lease renewal that the leader may grant only after a majority has confirmed its leadership (ReadIndex).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    renewal: Renewal,
    term: u64,
    arrived_at: u64,
}

impl Ticket {
    /// Returns the lease renewal that this ticket was issued for.
    pub fn renewal(&self) -> Renewal {
        self.renewal
    }
}

/// A granted lease, to be sent to the node that requested it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Grant {
    /// The renewal that was granted.
    pub renewal: Renewal,
    /// The lease duration in microseconds, measured on the requesting node's clock from when it sent the renewal.
    pub lease_us: u64,
}

/// The outcome of a renewal after its ReadIndex round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RenewalOutcome {
    /// The lease is granted.
    Granted(Grant),
    /// The lease is denied.
    Denied(LeaseDenial),
}

/// The Raft leader's record of one member's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MemberLease {
    /// The member's boot counter in the cluster metadata. The other fields describe only this run of the node.
    pub incarnation: Incarnation,
    /// Whether the cluster metadata lists the node as up.
    pub up: bool,
    /// The arrival time of the latest granted renewal. Initially, the time at which the leader first saw this run of the node.
    pub renewed_at: u64,
    /// Whether this leader has declared the node dead, even if the failure is not yet committed through Raft.
    pub is_declared_dead: bool,
}

/// Grants and tracks leases during one Raft term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Grantor {
    term: u64,
    config: LeaseConfig,
    created_at: u64,
    detection_starts_at: u64,
    members: BTreeMap<NodeId, MemberLease>,
}

impl Grantor {
    /// Creates the grantor of a leader that was elected at or before `now`. It declares no node dead for `lease * (1 + drift)`,
    /// because it cannot know which leases earlier leaders granted.
    pub fn new(term: u64, now: u64, config: LeaseConfig) -> Self {
        let detection_starts_at = now.saturating_add(config.wait_us());
        Grantor { term, config, created_at: now, detection_starts_at, members: BTreeMap::new() }
    }

    /// Delays the first failure detection until leases of `lease_us`, which earlier leaders may have granted, have expired. Call
    /// it with the duration from the latest applied metadata before [`Grantor::declare_dead`].
    pub fn wait_for_earlier_leases(&mut self, lease_us: u64) {
        let wait_us = LeaseConfig { lease_us, ..self.config }.wait_us();
        self.detection_starts_at = self.detection_starts_at.max(self.created_at.saturating_add(wait_us));
    }

    /// Returns the Raft term in which this grantor was created.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Returns the earliest time at which a node may be declared dead.
    pub fn detection_starts_at(&self) -> u64 {
        self.detection_starts_at
    }

    /// Records a member's incarnation (boot counter) and status from the applied metadata. Call it for every member before the
    /// first renewal, and after every change.
    ///
    /// A newer incarnation gets one lease period to request its first lease, and an older one is ignored. An incarnation that
    /// was observed as down stays down.
    pub fn observe(&mut self, node: NodeId, incarnation: Incarnation, up: bool, now: u64) {
        let fresh = MemberLease { incarnation, up, renewed_at: now, is_declared_dead: false };
        let known = self.members.entry(node).or_insert(fresh);
        match incarnation.cmp(&known.incarnation) {
            Ordering::Less => {}
            Ordering::Equal => known.up &= up,
            Ordering::Greater => *known = fresh,
        }
    }

    /// Suspends failure detection for one lease period. Call it after the leader was paused or cut off, because it may have
    /// missed renewals. Nodes that were already declared dead stay dead.
    pub fn suspend_detection(&mut self, now: u64) {
        self.detection_starts_at = self.detection_starts_at.max(now.saturating_add(self.config.wait_us()));
    }

    /// Forgets the nodes that are no longer members. They are neither granted leases nor declared dead.
    pub fn retain_members(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.members.retain(|node, _| is_member(*node));
    }

    /// Registers the arrival of a renewal. The caller must then start a *new* ReadIndex round, apply the log up to the read
    /// index, report the result to [`Grantor::observe`], and pass the ticket to [`Grantor::majority_confirmed`].
    ///
    /// # Errors
    /// Returns the reason if the renewal can be denied without a round.
    pub fn renewal_arrived(&self, renewal: Renewal, now: u64) -> Result<Ticket, LeaseDenial> {
        self.check(renewal)?;
        Ok(Ticket { renewal, term: self.term, arrived_at: now })
    }

    /// Grants or denies a renewal. A majority must have confirmed this leader in a round that began after `ticket` was issued.
    pub fn majority_confirmed(&mut self, ticket: Ticket) -> RenewalOutcome {
        if ticket.term != self.term {
            return RenewalOutcome::Denied(LeaseDenial::NotLeader);
        }
        if let Err(denial) = self.check(ticket.renewal) {
            return RenewalOutcome::Denied(denial);
        }
        if let Some(member) = self.members.get_mut(&ticket.renewal.node) {
            assert!(member.up && !member.is_declared_dead, "a dead incarnation must not get a lease");
            // The renewal was sent before it arrived, so its lease expires at most `wait_us` after the arrival.
            member.renewed_at = member.renewed_at.max(ticket.arrived_at);
        }
        RenewalOutcome::Granted(Grant { renewal: ticket.renewal, lease_us: self.config.lease_us })
    }

    /// Declares dead the nodes whose leases must have expired, and returns them in order of id. Their renewals are denied
    /// from now on, so no grant can race with the commit of their failure. Process queued renewals before this call.
    ///
    /// Each call returns such a node again until it is removed, observed as down or restarted, so the commit can be retried.
    pub fn declare_dead(&mut self, now: u64) -> Vec<(NodeId, Incarnation)> {
        self.declare_dead_if(now, |_, _| true)
    }

    /// Like [`Grantor::declare_dead`], but spares the nodes for which `has_failed` returns false. Waiting longer is always safe.
    pub fn declare_dead_if(
        &mut self,
        now: u64,
        has_failed: impl Fn(NodeId, &MemberLease) -> bool,
    ) -> Vec<(NodeId, Incarnation)> {
        if now < self.detection_starts_at {
            return Vec::new();
        }
        let wait_us = self.config.wait_us();
        assert!(now >= self.created_at.saturating_add(wait_us), "earlier leases must have expired");
        let mut dead = Vec::new();
        for (&node, member) in &mut self.members {
            let has_expired = now >= member.renewed_at.saturating_add(wait_us);
            if member.up && has_expired && (member.is_declared_dead || has_failed(node, member)) {
                member.is_declared_dead = true;
                dead.push((node, member.incarnation));
            }
        }
        dead
    }

    /// Returns this leader's record of a member's lease.
    pub fn member(&self, node: NodeId) -> Option<MemberLease> {
        self.members.get(&node).copied()
    }

    /// Returns this leader's records of all members' leases.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, MemberLease)> {
        self.members.iter().map(|(node, member)| (*node, *member))
    }

    fn check(&self, renewal: Renewal) -> Result<(), LeaseDenial> {
        let member = self.members.get(&renewal.node).ok_or(LeaseDenial::Unknown)?;
        match renewal.incarnation.cmp(&member.incarnation) {
            Ordering::Less => Err(LeaseDenial::OldIncarnation),
            Ordering::Greater => Err(LeaseDenial::Unknown),
            Ordering::Equal if member.is_declared_dead || !member.up => Err(LeaseDenial::DeclaredDead),
            Ordering::Equal => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: LeaseConfig = LeaseConfig { lease_us: 100, drift_ppm: 100_000, renew_every_us: 25 };
    const N: NodeId = NodeId(1);

    fn renewal(incarnation: u64, seq: u64) -> Renewal {
        Renewal { node: N, incarnation: Incarnation(incarnation), seq }
    }

    /// A grantor that has known node 1, incarnation 5, since time 0.
    fn grantor() -> Grantor {
        let mut g = Grantor::new(2, 0, CONFIG);
        g.observe(N, Incarnation(5), true, 0);
        g
    }

    fn grant(g: &mut Grantor, seq: u64, arrived_at: u64) -> RenewalOutcome {
        let ticket = g.renewal_arrived(renewal(5, seq), arrived_at).unwrap();
        g.majority_confirmed(ticket)
    }

    #[test]
    fn a_new_leader_declares_no_node_dead_during_the_waiting_period() {
        let mut g = grantor();
        assert_eq!(g.detection_starts_at(), 110);
        assert_eq!(g.declare_dead(109), []);
        assert_eq!(g.declare_dead(110), [(N, Incarnation(5))], "it never renewed");
        assert_eq!(g.declare_dead(111), [(N, Incarnation(5))], "returned until it is observed as down");
        g.observe(N, Incarnation(5), false, 112);
        assert_eq!(g.declare_dead(500), [], "already known to be down");
    }

    #[test]
    fn expiry_is_measured_from_the_arrival_of_the_renewal() {
        let mut g = grantor();
        let outcome = grant(&mut g, 1, 200);
        assert_eq!(outcome, RenewalOutcome::Granted(Grant { renewal: renewal(5, 1), lease_us: 100 }));
        assert_eq!(g.declare_dead(309), []);
        assert_eq!(g.declare_dead(310), [(N, Incarnation(5))]);
    }

    #[test]
    fn a_paused_leader_suspends_detection_for_one_lease_period() {
        let mut g = grantor();
        grant(&mut g, 1, 200);
        g.suspend_detection(400);
        assert_eq!(g.declare_dead(509), [], "renewals may still be queued");
        assert_eq!(g.declare_dead(510), [(N, Incarnation(5))]);
        g.suspend_detection(600);
        assert_eq!(
            g.renewal_arrived(renewal(5, 2), 610),
            Err(LeaseDenial::DeclaredDead),
            "a dead incarnation stays dead"
        );
    }

    #[test]
    fn a_new_leader_waits_for_longer_leases_of_earlier_leaders() {
        let mut g = grantor();
        g.wait_for_earlier_leases(50);
        assert_eq!(g.detection_starts_at(), 110);
        g.wait_for_earlier_leases(300);
        grant(&mut g, 1, 60);
        assert_eq!(g.declare_dead(329), []);
        assert_eq!(g.declare_dead(330), [(N, Incarnation(5))]);
        assert_next_incarnation_expires_normally(&mut g);
    }

    /// Checks that a node that restarts after earlier leaders' leases have expired is declared dead after one lease period.
    fn assert_next_incarnation_expires_normally(g: &mut Grantor) {
        g.observe(N, Incarnation(6), true, 400);
        assert_eq!(g.declare_dead(509), []);
        assert_eq!(g.declare_dead(510), [(N, Incarnation(6))]);
    }

    #[test]
    fn a_ticket_confirmed_out_of_order_does_not_shorten_the_wait() {
        let mut g = grantor();
        let early = g.renewal_arrived(renewal(5, 1), 50).unwrap();
        grant(&mut g, 2, 200);
        g.majority_confirmed(early);
        assert_eq!(g.declare_dead(309), []);
    }

    #[test]
    fn a_dead_incarnation_is_denied_even_if_its_round_has_begun() {
        let mut g = grantor();
        let ticket = g.renewal_arrived(renewal(5, 1), 105).unwrap();
        assert_eq!(g.declare_dead(110).len(), 1);
        assert_eq!(g.majority_confirmed(ticket), RenewalOutcome::Denied(LeaseDenial::DeclaredDead));
        assert_eq!(g.renewal_arrived(renewal(5, 2), 112), Err(LeaseDenial::DeclaredDead));
        g.observe(N, Incarnation(6), true, 120);
        assert!(g.renewal_arrived(renewal(6, 1), 121).is_ok());
        assert_eq!(g.declare_dead(229), []);
        assert_eq!(g.declare_dead(230), [(N, Incarnation(6))]);
    }

    #[test]
    fn only_the_current_incarnation_is_granted_a_lease() {
        let mut g = grantor();
        assert_eq!(g.renewal_arrived(renewal(4, 1), 1), Err(LeaseDenial::OldIncarnation));
        assert_eq!(g.renewal_arrived(renewal(6, 1), 1), Err(LeaseDenial::Unknown));
        let stranger = Renewal { node: NodeId(9), ..renewal(1, 1) };
        assert_eq!(g.renewal_arrived(stranger, 1), Err(LeaseDenial::Unknown));
        let ticket = g.renewal_arrived(renewal(5, 1), 2).unwrap();
        g.observe(N, Incarnation(6), true, 3);
        assert_eq!(g.majority_confirmed(ticket), RenewalOutcome::Denied(LeaseDenial::OldIncarnation));
        g.observe(N, Incarnation(5), true, 5);
        assert_eq!(g.member(N).unwrap().incarnation, Incarnation(6), "an old observation is ignored");
        g.retain_members(|node| node == N);
        assert!(g.member(N).is_some());
        g.retain_members(|node| node != N);
        assert_eq!(g.renewal_arrived(renewal(6, 2), 6), Err(LeaseDenial::Unknown));
        assert_eq!(g.declare_dead(1000), []);
    }

    #[test]
    fn a_ticket_from_another_term_is_denied() {
        let ticket = grantor().renewal_arrived(renewal(5, 1), 1).unwrap();
        let mut next = Grantor::new(3, 2, CONFIG);
        next.observe(N, Incarnation(5), true, 2);
        assert_eq!(next.majority_confirmed(ticket), RenewalOutcome::Denied(LeaseDenial::NotLeader));
    }
}
