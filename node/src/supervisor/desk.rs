//! Where leases are granted while this member leads.
//!
//! Drives [`Grantor`] with arrivals, majority rounds and the agreed state; knows nothing of gRPC.

use super::{
    clocks::{Clocks, Sent},
    rounds::Rounds,
    unheard::{Silences, is_unheard},
};
use crate::config::Profile;
use crate::links;
use predis_meta::ClusterState;
use predis_proto::node::Wait;
use predis_raft::MetaRaft;
use predis_replica::{Answer, Grantor, LeaseConfig, Refusal, Renewal};
use predis_types::{Clock, Incarnation, NodeId, PartitionId, Replica, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// A partition that its primary should give away while it is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// Which.
    pub partition: PartitionId,
    /// To whom.
    pub to: NodeId,
}

/// How often it is looked whether time passed unseen.
const PULSE: Duration = Duration::from_millis(50);

/// How many moves go out with one lease.
const MOVES_PER_GRANT: usize = 64;

/// What a node that asked for a lease is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RenewAnswer {
    /// The lease lasts this long from when the renewal was sent.
    Granted {
        /// In microseconds.
        lease_us: u64,
        /// What the node should give away.
        moves: Vec<Move>,
    },
    /// There is none.
    Refused(Refusal),
    /// There is none while the node's wall clock is further from those of the others than is allowed.
    WrongClock {
        /// By how much it is ahead of their median at least; negative when it is behind.
        off_us: i64,
    },
    /// Another member may know; the leader, when it is known.
    NotLeader(Option<NodeId>),
}

/// What a node says of itself with a renewal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Said {
    /// When it sent that.
    pub sent: Sent,
    /// The round trip that it judges by, in milliseconds; `None`: it does not say.
    pub judges_by_ms: Option<u32>,
    /// The member that it finds the furthest, and the round trip to it in microseconds.
    pub furthest: Option<(NodeId, u64)>,
}

/// The lease desk of one member.
pub struct Desk {
    meta: MetaRaft,
    clock: Arc<dyn Clock>,
    profile: Profile,
    config: LeaseConfig,
    rounds: Rounds,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    // Only while this member leads.
    grantor: Option<Grantor>,
    // When this process was last seen to run.
    awake_us: u64,
    // When the last round began that a majority answered.
    confirmed_us: u64,
    // Members follow this leader and cannot reach it.
    unheard: bool,
    silences: Silences,
    clocks: Clocks,
    said: BTreeMap<NodeId, Said>,
    // When each member last asked for a lease for an incarnation that it has not announced yet.
    starting_us: BTreeMap<NodeId, u64>,
    moves: BTreeMap<NodeId, Vec<Move>>,
    waits: Vec<Wait>,
}

impl Desk {
    /// A desk that is closed until this member leads.
    pub fn new(meta: MetaRaft, clock: Arc<dyn Clock>, profile: Profile) -> Desk {
        let config = profile.lease;
        let limit = Duration::from_micros(config.lease_us / 2);
        let rounds = Rounds::start(meta.clone(), limit);
        Desk { meta, clock, profile, config, rounds, inner: Mutex::default() }
    }

    /// The state, having noticed whether time passed unseen: whoever looks first after a stand-still must know.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = lock(&self.inner);
        let now = self.clock.mono_us();
        let still_us = now.saturating_sub(std::mem::replace(&mut inner.awake_us, now));
        if let Some(grantor) = &mut inner.grantor
            && still_us > self.config.lease_us / 4
        {
            tracing::warn!(
                still_ms = still_us / 1000,
                "the Raft leader was paused: failure detection is suspended for one lease period"
            );
            grantor.stood_still(now);
        }
        inner
    }

    /// Watches for moments in which this process, or its machine, stood still. Never ends.
    pub async fn watch_time(self: Arc<Self>) {
        loop {
            predis_server::cadence::next_tick(&*self.clock, PULSE).await;
            drop(self.lock());
        }
    }

    /// Answers one renewal.
    pub async fn renew(&self, renewal: Renewal, said: Said) -> RenewAnswer {
        let arrived = {
            let inner = &mut *self.lock();
            let Some(grantor) = &mut inner.grantor else { return self.not_leader() };
            let (state, now) = (self.meta.published().state, self.clock.mono_us());
            self.observe(grantor, &state, now);
            if state.node(renewal.node).is_some_and(|member| member.incarnation < renewal.incarnation) {
                inner.starting_us.insert(renewal.node, now);
                return RenewAnswer::Refused(Refusal::Unknown);
            }
            if state.node(renewal.node).is_some() {
                inner.said.insert(renewal.node, said);
            }
            // Before it is told that it was judged: one that began anew for it would be judged again.
            if let Some(off_us) = judge_clock(&mut inner.clocks, &state, renewal.node, said.sent, now) {
                return RenewAnswer::WrongClock { off_us };
            }
            grantor.renewal_arrived(renewal, now)
        };
        let ticket = match arrived {
            Ok(ticket) => ticket,
            Err(Refusal::NotLeader) => return self.not_leader(),
            Err(refusal) => return refused(refusal, renewal, &self.meta.published().state),
        };
        if !self.confirm().await {
            return self.not_leader();
        }
        let mut inner = self.lock();
        let now = self.clock.mono_us();
        // The round waited until all that was committed before it is applied: the grantor must know it too.
        let published = self.meta.published();
        let answer = inner.grantor.as_mut().map(|grantor| {
            self.observe(grantor, &published.state, now);
            grantor.majority_confirmed(ticket)
        });
        match answer {
            Some(Answer::Granted(grant)) => {
                // Each renewal offers the next few: those in front may hold data for long.
                let moves = inner.moves.get(&renewal.node).map(Vec::as_slice).unwrap_or_default();
                let windows = moves.len().div_ceil(MOVES_PER_GRANT).max(1);
                let window = (renewal.seq % windows as u64) as usize;
                let moves =
                    moves.iter().copied().skip(window * MOVES_PER_GRANT).take(MOVES_PER_GRANT).collect();
                RenewAnswer::Granted { lease_us: grant.lease_us, moves }
            }
            Some(Answer::Refused(Refusal::NotLeader)) | None => self.not_leader(),
            Some(Answer::Refused(refusal)) => refused(refusal, renewal, &published.state),
        }
    }

    /// A majority round. One that succeeds after a silence tells that this leader was cut off: nobody could be
    /// heard in that time, so nobody is judged for the time of a lease.
    async fn confirm(&self) -> bool {
        let began = self.clock.mono_us();
        if !self.rounds.confirmed().await {
            return false;
        }
        let mut inner = self.lock();
        let silent_us = began.saturating_sub(inner.confirmed_us);
        inner.confirmed_us = inner.confirmed_us.max(began);
        if let Some(grantor) = &mut inner.grantor
            && silent_us > self.config.lease_us / 4
        {
            tracing::warn!(
                silent_ms = silent_us / 1000,
                "the Raft leader lost contact with the majority: failure detection is suspended for one \
                 lease period"
            );
            grantor.stood_still(self.clock.mono_us());
        }
        true
    }

    /// Tells the grantor of every member that the agreed state has, and of no other; and how long leases may last that
    /// others granted before.
    fn observe(&self, grantor: &mut Grantor, state: &ClusterState, now: u64) {
        let round_trip = Duration::from_millis(links::agreed_ms(state).into());
        grantor.outlast(self.profile.longest_lease_us(round_trip));
        grantor.forget_all_but(|node| state.node(node).is_some());
        for member in state.nodes().values() {
            grantor.observe(member.id, member.incarnation, member.is_up(), now);
        }
    }

    fn not_leader(&self) -> RenewAnswer {
        let leadership = self.meta.leadership();
        RenewAnswer::NotLeader(leadership.leader.filter(|_| !leadership.is_me))
    }

    /// Opens the desk for a term, or closes it.
    pub(super) fn lead(&self, term: Option<u64>) {
        let now = self.clock.mono_us();
        let mut inner = self.lock();
        inner.confirmed_us = now;
        inner.unheard = false;
        inner.clocks = Clocks::new(self.config.wait_us());
        inner.grantor = term.map(|term| Grantor::new(term, now, self.config));
        inner.said.clear();
        inner.starting_us.clear();
        inner.moves.clear();
        inner.waits.clear();
    }

    /// Another member leads: if this one is not heard once more, it gives way once more.
    pub(super) fn follow(&self) {
        self.lock().silences.forget();
    }

    /// Whether the time a new leader must wait is over.
    pub(super) fn may_judge(&self) -> bool {
        let now = self.clock.mono_us();
        self.lock().grantor.as_ref().is_some_and(|grantor| now >= grantor.judges_from())
    }

    /// The members whose leases have run out for sure. From now on they are granted none; so it must be known
    /// that a majority still follows, or a leader that lost it would bar everyone, itself included, for nothing. Nor
    /// is anybody judged by a leader that is followed and not reached.
    pub(super) async fn judge(&self) -> Vec<(NodeId, Incarnation)> {
        // Often enough for a silence to be noticed when it ends, whoever else asks.
        let quiet_us = self.clock.mono_us().saturating_sub(self.lock().confirmed_us);
        if quiet_us > self.config.lease_us / 8 && !self.confirm().await {
            return Vec::new();
        }
        let candidates = {
            let mut inner = self.lock();
            let Some(grantor) = &mut inner.grantor else { return Vec::new() };
            self.observe(grantor, &self.meta.published().state, self.clock.mono_us());
            let now = self.clock.mono_us();
            // On a copy: asking the grantor is what bars them.
            let overdue = grantor.clone().overdue(now);
            // Whoever has not been heard in this time is overdue by then.
            if overdue.is_empty() && now >= grantor.judges_from() + self.config.wait_us() {
                inner.silences.forget();
            }
            overdue
        };
        if candidates.is_empty() || !self.confirm().await {
            return Vec::new();
        }
        let state = self.meta.published().state;
        let mut inner = self.lock();
        let now = self.clock.mono_us();
        // A member that is denied its lease, for its clock or because it is still starting, does reach this leader.
        let is_starting =
            |node| inner.starting_us.get(node).is_some_and(|at_us| now < at_us + self.config.lease_us);
        let silent = candidates
            .iter()
            .filter(|(node, _)| !inner.clocks.refused_lately(*node, now) && !is_starting(node));
        let silent: BTreeSet<NodeId> = silent.map(|(node, _)| *node).collect();
        let unheard = is_unheard(self.meta.node(), &self.meta.members().0, &members_up(&state), &silent);
        if unheard && inner.silences.once_more() {
            inner.unheard = true;
            return Vec::new();
        }
        let Some(grantor) = &mut inner.grantor else { return Vec::new() };
        self.observe(grantor, &state, now);
        grantor.overdue(now)
    }

    /// What members said with their last renewals: nothing unless this member leads.
    pub fn said(&self) -> BTreeMap<NodeId, Said> {
        self.lock().said.clone()
    }

    /// By how much the wall clocks of members are ahead of the median of those that are up, in microseconds, as far as
    /// that is known here: nothing unless this member leads.
    pub fn clock_offsets(&self) -> BTreeMap<NodeId, i64> {
        let up = members_up(&self.meta.published().state);
        let now = self.clock.mono_us();
        self.lock().clocks.offsets(&up, now)
    }

    /// Whether this leader should let another one lead, because members follow it that cannot reach it.
    pub(super) fn is_unheard(&self) -> bool {
        self.lock().unheard
    }

    /// Those who have asked for their lease within the last half of one: nobody unless this member leads.
    pub fn alive(&self) -> BTreeSet<Replica> {
        let now = self.clock.mono_us();
        let inner = self.lock();
        let Some(grantor) = &inner.grantor else { return BTreeSet::new() };
        let standing = |node: &NodeId| Some((*node, grantor.standing(*node)?));
        let lately = inner.said.keys().filter_map(standing).filter(|(_, member)| {
            let heard_us = member.heard.saturating_add(self.config.lease_us / 2);
            member.up && !member.judged && now <= heard_us
        });
        lately.map(|(node, member)| Replica { node, incarnation: member.incarnation }).collect()
    }

    /// Why partitions have no primary: nothing unless this member leads.
    pub fn waits(&self) -> Vec<Wait> {
        self.lock().waits.clone()
    }

    pub(super) fn set_waits(&self, waits: Vec<Wait>) {
        self.lock().waits = waits;
    }

    /// Replaces what each node should give away.
    pub(super) fn hand_out(&self, moves: BTreeMap<NodeId, Vec<Move>>) {
        self.lock().moves = moves;
    }
}

/// A refusal as the node is told it: that it was judged is final only once that is committed. Until then the node
/// keeps what it has, without a lease: another leader may grant it one.
fn refused(refusal: Refusal, renewal: Renewal, state: &ClusterState) -> RenewAnswer {
    let stands = state.is_live(Replica { node: renewal.node, incarnation: renewal.incarnation });
    RenewAnswer::Refused(if refusal.is_final() && stands { Refusal::Unknown } else { refusal })
}

/// Looks at the clock of a member that asks; says how wrong it is if it must have no lease for it.
fn judge_clock(clocks: &mut Clocks, state: &ClusterState, node: NodeId, sent: Sent, now: u64) -> Option<i64> {
    state.node(node)?;
    clocks.heard(node, sent, now);
    let was_refused = clocks.is_refused(node);
    let off_us = clocks.judge(node, &members_up(state), now);
    match off_us {
        Some(off_us) if !was_refused => {
            tracing::warn!(
                %node,
                off_ms = off_us / 1000,
                "a node's clock differs too much from the other members' clocks: denying its lease"
            );
        }
        None if was_refused => tracing::info!(%node, "the node's clock is correct again"),
        _ => {}
    }
    off_us
}

fn members_up(state: &ClusterState) -> BTreeSet<NodeId> {
    state.nodes().values().filter(|member| member.is_up()).map(|member| member.id).collect()
}
