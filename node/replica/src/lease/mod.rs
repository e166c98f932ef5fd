//! Leases, and the argument that two nodes never serve a partition at once.
//!
//! A node serves the partitions of which its *applied* cluster metadata names it the primary. That metadata may be arbitrarily
//! stale, so the node also needs a lease from the Raft leader (Gray and Cheriton, "Leases", SOSP 1989). A lease belongs to one
//! *incarnation*, which is one run of a node, and covers all its partitions. [`Holder`] is the node's side, and [`Grantor`] is
//! the leader's. Below, `L` is the lease duration, and `W = L * (1 + drift)` is [`LeaseConfig::wait_us`].
//!
//! # Assumptions
//!
//! - **A1.** No member's monotonic clock runs faster than another's by more than `drift_ppm`, and clocks keep running while a
//!   process is paused. So once `W` has passed on one clock, `L` has passed on every other. Offsets do not matter.
//! - **A2.** Raft is safe. A majority recovery overrides Raft, and is outside this argument.
//! - **A3.** Nodes may crash or pause, and messages may be lost, delayed or duplicated, but no member lies. At most one process
//!   runs with a given node ID.
//!
//! # Rules
//!
//! - **R1.** A primary checks its lease before it executes a command ([`decide`](crate::decide)), and again before it replies
//!   (the reply barrier in `node/engine/src/executor/barrier.rs`). Either step may wait for an expired lease to be renewed.
//!   A command is then checked again from the start, and a reply is suppressed if a partition was taken away meanwhile.
//! - **R2.** A lease expires `L` after the node *sent* the renewal, on the node's clock ([`Holder::poll`],
//!   [`Holder::granted`]).
//! - **R3.** The leader grants a renewal only after a ReadIndex round that began after the renewal arrived: a majority confirms
//!   its leadership, and it applies the log up to the read index. The incarnation must then be current and up. (The
//!   supervisor's `LeaseManager::renew` runs the round, and then calls [`Grantor::majority_confirmed`].)
//! - **R4.** A grantor declares an incarnation dead no earlier than `W` after the arrival of the last renewal that it granted,
//!   and denies all its renewals from then on, even those whose round has begun ([`Grantor::declare_dead`]).
//! - **R5.** A leader creates one grantor for each of its terms, after its election (`FailureDetector::set_term`), and keeps it
//!   through an attempt to step down. That grantor cannot know which leases earlier ones granted, so it declares no node dead
//!   during its first `W` ([`Grantor::new`]).
//! - **R6.** The leader proposes `NodeDown` or `Depose` only for an incarnation that its grantor has declared dead, and the entry
//!   has no effect unless it is appended in that grantor's term (`Supervisor::propose`, `MetaRaft::propose_in_term`).
//! - **R7.** `NodeDown` removes the incarnation's primary roles, and is final (`raft/meta/src/apply`). The node must commit and
//!   apply a new incarnation, with a new [`Holder`], so it never combines a new lease with metadata from before its failover.
//! - **R8.** A grant names an index at or after its read index. If it arrives when the previous lease has expired, the node uses
//!   no lease until it has applied the metadata up to that index ([`Holder::required_index`]).
//!
//! # Proof
//!
//! Suppose that grantor `G` of term `T` declares incarnation `I` dead at time `t`, and that its `NodeDown` takes effect. The
//! failover of `I`'s partitions follows that entry, so their new primaries serve only after `t`. By R1, it is enough to show
//! that `I` has no valid lease from `t` on. By R2 and A1, that holds if every renewal that is ever granted to `I` was sent at
//! least `W` before `t`, on `G`'s clock. Consider the term of the ReadIndex round that confirms such a renewal:
//!
//! - **Before `T`.** The majority of that round shares a voter with the majority that elected the leader of `T`. That voter
//!   confirmed the older term before it voted in `T`, and after the renewal was sent (R3). So the renewal was sent before `G`
//!   was created, which was at least `W` before `t` (R5).
//! - **`T` itself.** `G` granted the renewal (R5), so it arrived at least `W` before `t` (R4), and was sent earlier still.
//! - **After `T`.** The `NodeDown` entry has term `T` (R6), so it precedes every entry of the later term, and hence the read
//!   index. That leader therefore sees that `I` is down or replaced, and denies the renewal (R3, R7).
//!
//! `Depose` removes the primary roles but leaves the incarnation up, so in the third case a later leader may grant the renewal.
//! By the first two cases, every earlier lease has expired when that grant arrives. So `I` applies the `Depose` before it serves
//! again (R8).
//!
//! A primary that gives up its role voluntarily needs no waiting period, because it stops serving first. A
//! [`Switchover`](crate::Switchover) stops the partition before it proposes the promotion. A stopping node calls
//! `Lease::release_permanently` before it proposes its own `NodeDown`. A node announces a new incarnation only after the
//! previous one has ended. `tests/integration/leases` checks the argument on every interleaving of a small cluster.
//!
//! # Leases of different durations
//!
//! Raising `round-trip-ms` raises `L`, and each member adopts the new value when it restarts. The proof holds in the meantime:
//!
//! - A lease lasts for the shorter of its grantor's and its holder's `L`, so the grantor's own `W` is enough for R4.
//! - R5 uses the longest `L` that was ever committed ([`Grantor::wait_for_earlier_leases`]). The value never decreases, and is
//!   committed before any member starts with it. So if an earlier leader used it, every later leader has it in its log, and
//!   applies it in the ReadIndex round that the lease manager runs before it declares a node dead.

mod grantor;
mod holder;

pub use grantor::{Grant, Grantor, MemberLease, RenewalOutcome, Ticket};
pub use holder::Holder;

use predis_types::{Incarnation, NodeId};

/// The timing of leases. All members must use the same `drift_ppm`, and a `lease_us` that is the cluster's current lease
/// duration or an earlier, shorter one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseConfig {
    /// The lease duration in microseconds, measured on the requesting node's clock from when it sent the renewal.
    pub lease_us: u64,
    /// The most by which one member's clock may run faster than another's, in parts per million.
    pub drift_ppm: u32,
    /// The interval between renewals, in microseconds.
    pub renew_every_us: u64,
}

impl Default for LeaseConfig {
    /// Returns a lease of one second that is renewed every 250 ms, and tolerates 1 % of clock drift.
    fn default() -> Self {
        LeaseConfig { lease_us: 1_000_000, drift_ppm: 10_000, renew_every_us: 250_000 }
    }
}

impl LeaseConfig {
    /// Returns how many microseconds the Raft leader must wait on its own clock until a lease has expired on every other clock:
    /// `lease * (1 + drift)`, rounded up.
    pub fn wait_us(&self) -> u64 {
        let with_drift = u128::from(self.lease_us) * (1_000_000 + u128::from(self.drift_ppm));
        u64::try_from(with_drift.div_ceil(1_000_000)).unwrap_or(u64::MAX)
    }

    /// Returns `renew_every_us`, scaled down if the granted `lease_us` is shorter than configured, but to no less than an eighth.
    fn renewal_interval_for(&self, lease_us: u64) -> u64 {
        let scaled =
            u128::from(self.renew_every_us) * u128::from(lease_us) / u128::from(self.lease_us.max(1));
        u64::try_from(scaled).unwrap_or(u64::MAX).clamp(self.renew_every_us / 8, self.renew_every_us)
    }
}

/// A node's request to the Raft leader for a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Renewal {
    /// The requesting node.
    pub node: NodeId,
    /// The node's boot counter, which distinguishes this run of the node from earlier ones.
    pub incarnation: Incarnation,
    /// The sequence number of the request, which starts at 1 in each run of the node.
    pub seq: u64,
}

/// The reason why a renewal was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
pub enum LeaseDenial {
    /// The receiver is not the Raft leader. Another member may grant the lease.
    #[error("the node is not the Raft leader")]
    NotLeader,
    /// The leader does not know of this node, or of its latest start, yet. A retry may succeed.
    #[error("the leader does not know this incarnation")]
    Unknown,
    /// The request comes from an earlier run of the node: the cluster metadata has a higher boot counter.
    #[error("a later incarnation of this node exists")]
    OldIncarnation,
    /// The leader has declared this run of the node dead, and its partitions fail over.
    #[error("this incarnation was declared dead")]
    DeclaredDead,
}

impl LeaseDenial {
    /// Returns true if retrying is useless: to get a lease, the node must register again with a higher boot counter.
    pub fn is_final(self) -> bool {
        matches!(self, LeaseDenial::OldIncarnation | LeaseDenial::DeclaredDead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_is_the_lease_plus_drift_rounded_up() {
        let config = |lease_us, drift_ppm| LeaseConfig { lease_us, drift_ppm, renew_every_us: 1 };
        assert_eq!(config(1_000_000, 10_000).wait_us(), 1_010_000);
        assert_eq!(config(1, 1).wait_us(), 2);
        assert_eq!(config(7, 0).wait_us(), 7);
        assert_eq!(config(u64::MAX, 1).wait_us(), u64::MAX);
    }
}
