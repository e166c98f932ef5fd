//! Grants leases and detects their expiry while this member is the Raft leader.
//!
//! This module feeds the [`FailureDetector`] with renewals, ReadIndex rounds and the cluster metadata, and does not depend on the
//! transport. Rule numbers such as R3 refer to the lease proof in `node/replica/src/lease/mod.rs`.

use super::read_index::ReadIndexBatcher;
use crate::Profile;
use crate::links;
use predis_engine::cadence::{IDLE_INTERVAL, next_tick};
use predis_io::Pending;
use predis_leader::{
    clocks::{ClockMonitor, SendTime},
    failure_detector::{FailureDetector, denial_to_send},
    members::members_up,
    placement::Move,
};
use predis_meta::ClusterState;
use predis_proto::node::Wait;
use predis_raft::{Hangup, MetaRaft};
use predis_replica::{LeaseDenial, Renewal, RenewalOutcome};
use predis_types::{Clock, Incarnation, NodeId, Replica, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// The interval between checks for a pause of this process.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The maximum number of switchover requests that are sent with one lease.
const MOVES_PER_GRANT: usize = 64;

/// The reply to a lease renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RenewalResult {
    /// The lease is granted.
    Granted {
        /// The lease duration in microseconds, counted from when the renewal was sent.
        lease_us: u64,
        /// The switchovers that the node should start.
        moves: Vec<Move>,
        /// The index of the metadata on which the grant is based.
        metadata_index: u64,
    },
    /// The lease is denied.
    Denied(LeaseDenial),
    /// The lease is denied because the node's wall clock differs too much from those of the other members.
    WrongClock {
        /// The clock is at least this many microseconds ahead of the members' median, or behind it if negative.
        offset_us: i64,
    },
    /// This member is not the leader, or could not confirm that it is. Contains the leader, if another one is known.
    NotLeader(Option<NodeId>),
}

/// The measurements that a node sends with each renewal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RenewalReport {
    /// The timestamps from which the leader estimates the node's clock skew.
    pub sent: SendTime,
    /// The value of `round-trip-ms` on which the node bases its timeouts, if it reports one.
    pub round_trip_ms: Option<u32>,
    /// The member with the longest round trip from the node, and that round trip in microseconds.
    pub furthest: Option<(NodeId, u64)>,
}

/// The leader's side of the lease protocol. Every member has one.
pub struct LeaseManager {
    meta: MetaRaft,
    clock: Arc<dyn Clock>,
    profile: Profile,
    read_index: ReadIndexBatcher,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    detector: FailureDetector,
    should_step_down: bool,
    reports: BTreeMap<NodeId, RenewalReport>,
    moves: BTreeMap<NodeId, Vec<Move>>,
    waits: Vec<Wait>,
}

impl LeaseManager {
    /// Creates a lease manager that grants nothing until this member becomes the leader.
    pub fn new(meta: MetaRaft, clock: Arc<dyn Clock>, profile: Profile) -> LeaseManager {
        let timeout = Duration::from_micros(profile.lease.lease_us / 2);
        let read_index = ReadIndexBatcher::start(meta.clone(), timeout);
        let inner = Inner { detector: FailureDetector::new(profile.lease), ..Inner::default() };
        LeaseManager { meta, clock, profile, read_index, inner: Mutex::new(inner) }
    }

    /// Locks the state, and checks whether this process was paused, so that no caller mistakes that for other nodes' failure.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = lock(&self.inner);
        if let Some(pause_us) = inner.detector.record_awake(self.clock.mono_us())
            && !self.may_have_slept(pause_us)
        {
            tracing::warn!(
                still_ms = pause_us / 1000,
                "the Raft leader was paused: failure detection is suspended for one lease period"
            );
        }
        inner
    }

    /// Returns true if [`LeaseManager::next_check`] may explain a gap, which then deserves no warning.
    fn may_have_slept(&self, gap_us: u64) -> bool {
        self.is_sole_member() && Duration::from_micros(gap_us) < IDLE_INTERVAL * 3 / 2
    }

    fn is_sole_member(&self) -> bool {
        self.meta.published().state.nodes().len() == 1 && self.meta.members().1.len() == 1
    }

    /// Runs forever, and checks regularly whether this process or its machine was paused while this member is the Raft leader.
    pub fn detect_pauses(self: Arc<Self>) -> Pending<'static, ()> {
        Box::pin(async move {
            loop {
                let leadership = self.meta.leadership();
                if !leadership.is_me && self.term().is_none() {
                    self.meta.leadership_changed(leadership).await;
                }
                self.next_check(PAUSE_CHECK_INTERVAL, self.meta.published().index).await;
                drop(self.lock());
            }
        })
    }

    /// Waits for the next multiple of `period`. A healthy leader without other members has no failure to detect, so it waits for
    /// up to [`IDLE_INTERVAL`], unless the leadership changes or the metadata moves on from Raft index `index`.
    pub(super) async fn next_check(&self, period: Duration, index: u64) {
        let leadership = self.meta.leadership();
        let is_alone = self.lock().detector.is_alone_and_alive(self.clock.mono_us())
            && self.is_sole_member()
            && self.term() == Some(leadership.term);
        if !is_alone {
            return next_tick(&*self.clock, period).await;
        }
        let mut published = self.meta.watch();
        tokio::select! {
            biased;
            Ok(_) = published.wait_for(|published| published.index != index) => {}
            _ = self.meta.leadership_changed(leadership) => {}
            () = next_tick(&*self.clock, IDLE_INTERVAL) => {}
        }
    }

    /// Grants or denies a renewal. A grant requires a ReadIndex round that begins after the renewal has arrived, so that a
    /// deposed leader grants nothing (rule R3 of the lease proof).
    pub fn renew(&self, renewal: Renewal, report: RenewalReport) -> Pending<'_, RenewalResult> {
        Box::pin(async move {
            let arrived = {
                let inner = &mut *self.lock();
                if inner.detector.grantor.is_none() {
                    return self.not_leader();
                }
                let state = self.meta.published().state;
                let now = self.clock.mono_us();
                self.observe(&mut inner.detector, &state, now);
                if state.node(renewal.node).is_some_and(|member| member.incarnation < renewal.incarnation) {
                    inner.detector.record_starting(renewal.node, now);
                    return RenewalResult::Denied(LeaseDenial::Unknown);
                }
                if state.node(renewal.node).is_some() {
                    inner.reports.insert(renewal.node, report);
                }
                // The clock check comes first. Otherwise a node with a wrong clock would learn that it was declared dead, rejoin, and
                // be declared dead again for the same reason.
                if let Some(offset_us) =
                    check_clock(&mut inner.detector.clocks, &state, renewal.node, report.sent, now)
                {
                    return RenewalResult::WrongClock { offset_us };
                }
                inner.detector.grantor.as_ref().map(|grantor| grantor.renewal_arrived(renewal, now))
            };
            let ticket = match arrived {
                Some(Ok(ticket)) => ticket,
                Some(Err(LeaseDenial::NotLeader)) | None => return self.not_leader(),
                Some(Err(denial)) => {
                    return RenewalResult::Denied(denial_to_send(
                        denial,
                        renewal,
                        &self.meta.published().state,
                    ));
                }
            };
            if !self.confirm().await {
                return self.not_leader();
            }
            let mut inner = self.lock();
            let now = self.clock.mono_us();
            // The ReadIndex round may have applied newer metadata, such as a `NodeDown`, which the decision must take into account.
            let published = self.meta.published();
            self.observe(&mut inner.detector, &published.state, now);
            let outcome = inner.detector.grantor.as_mut().map(|grantor| grantor.majority_confirmed(ticket));
            match outcome {
                Some(RenewalOutcome::Granted(grant)) => {
                    // Successive renewals rotate through the switchovers, so that slow ones at the front do not starve the rest.
                    let moves = inner.moves.get(&renewal.node).map(Vec::as_slice).unwrap_or_default();
                    let windows = moves.len().div_ceil(MOVES_PER_GRANT).max(1);
                    let window = (renewal.seq % windows as u64) as usize;
                    let moves =
                        moves.iter().copied().skip(window * MOVES_PER_GRANT).take(MOVES_PER_GRANT).collect();
                    RenewalResult::Granted {
                        lease_us: grant.lease_us,
                        moves,
                        metadata_index: published.index,
                    }
                }
                Some(RenewalOutcome::Denied(LeaseDenial::NotLeader)) | None => self.not_leader(),
                Some(RenewalOutcome::Denied(denial)) => {
                    RenewalResult::Denied(denial_to_send(denial, renewal, &published.state))
                }
            }
        })
    }

    /// Runs ReadIndex rounds as they fall due, and never returns. Without them, a supervisor that waits for a region that is cut
    /// off would seem to have lost its majority, and would suspend the detection of that very failure.
    pub(super) async fn keep_confirming(&self) {
        loop {
            tokio::time::sleep(Duration::from_micros(self.profile.lease.lease_us / 16)).await;
            let is_due = self.lock().detector.needs_confirmation(self.clock.mono_us());
            if is_due {
                self.confirm().await;
            }
        }
    }

    /// Runs a ReadIndex round, and returns true if a majority confirmed this leader.
    async fn confirm(&self) -> bool {
        let began = self.clock.mono_us();
        if !self.read_index.confirm().await {
            return false;
        }
        let mut inner = self.lock();
        if let Some(gap_us) = inner.detector.record_confirmation(began, self.clock.mono_us())
            && !self.may_have_slept(gap_us)
        {
            tracing::warn!(
                silent_ms = gap_us / 1000,
                "the Raft leader lost contact with the majority: failure detection is suspended for one \
                 lease period"
            );
        }
        true
    }

    /// Passes the members, and the longest lease duration that was ever committed, to the failure detector.
    fn observe(&self, detector: &mut FailureDetector, state: &ClusterState, now: u64) {
        let round_trip = Duration::from_millis(links::configured_ms(state).into());
        detector.observe(state, self.profile.longest_lease_us(round_trip), now);
    }

    fn not_leader(&self) -> RenewalResult {
        let leadership = self.meta.leadership();
        RenewalResult::NotLeader(leadership.leader.filter(|_| !leadership.is_me))
    }

    /// Starts granting leases in `term` with empty lease records (rule R5 of the lease proof), or stops if it is `None`.
    pub(super) fn set_term(&self, term: Option<u64>) {
        let now = self.clock.mono_us();
        let mut inner = self.lock();
        inner.detector.set_term(term, now);
        self.observe(&mut inner.detector, &self.meta.published().state, now);
        if let Some((predecessor, silence)) = self.meta.last_followed() {
            inner.detector.record_predecessor(predecessor, silence.as_micros() as u64, now);
        }
        inner.should_step_down = false;
        inner.reports.clear();
        inner.moves.clear();
        inner.waits.clear();
    }

    /// Returns the Raft term in which this member grants leases, if it does.
    pub(super) fn term(&self) -> Option<u64> {
        Some(lock(&self.inner).detector.grantor.as_ref()?.term())
    }

    /// Records that another member is the Raft leader, which resets the count of this member's attempts to step down.
    pub(super) fn record_other_leader(&self) {
        self.lock().detector.record_other_leader();
    }

    /// Returns true if this leader may declare nodes dead. It is false just after an election, a process pause or lost contact.
    pub(super) fn is_detecting(&self) -> bool {
        let now = self.clock.mono_us();
        self.lock().detector.is_detecting(now)
    }

    /// Declares dead the nodes that have failed (rule R4 of the lease proof), and returns them. Declares none dead if no
    /// majority confirms this leader, or if it should step down instead.
    pub(super) async fn declare_dead(&self) -> Vec<(NodeId, Incarnation)> {
        let now = self.clock.mono_us();
        for node in self.members_with(Hangup::Refused) {
            self.lock().detector.record_refusal(node, now);
        }
        let needs_confirmation = self.lock().detector.needs_confirmation(now);
        if needs_confirmation && !self.confirm().await {
            return Vec::new();
        }
        let suspects = {
            let mut inner = self.lock();
            self.observe(&mut inner.detector, &self.meta.published().state, self.clock.mono_us());
            inner.detector.suspects(self.clock.mono_us())
        };
        if suspects.is_empty() || !self.confirm().await {
            return Vec::new();
        }
        let state = self.meta.published().state;
        let mut inner = self.lock();
        let now = self.clock.mono_us();
        let (voters, _) = self.meta.members();
        if inner.detector.decide_step_down(&state, self.meta.node(), &voters, suspects, now) {
            inner.should_step_down = true;
            return Vec::new();
        }
        self.observe(&mut inner.detector, &state, now);
        let mut logged_primaries = BTreeSet::new();
        if predis_persistence::append_log::is_enabled(&state) {
            logged_primaries
                .extend(state.partitions().iter().filter_map(|partition| Some(partition.primary?.node)));
        }
        inner.detector.declare_dead(&self.members_with(Hangup::Closed), &logged_primaries, now)
    }

    /// Returns the members that are up, and on whose gRPC connections `hangup` was the last event.
    fn members_with(&self, hangup: Hangup) -> BTreeSet<NodeId> {
        let connector = self.meta.channels().connector();
        let mut members = members_up(&self.meta.published().state);
        members
            .retain(|node| self.meta.address(*node).and_then(|addr| connector.hangup(&addr)) == Some(hangup));
        members
    }

    /// Returns the report from each member's last renewal. Only the leader has any.
    pub fn reports(&self) -> BTreeMap<NodeId, RenewalReport> {
        self.lock().reports.clone()
    }

    /// Estimates how far each member's wall clock is ahead of the median, in microseconds. Only the leader has estimates.
    pub fn clock_offsets(&self) -> BTreeMap<NodeId, i64> {
        let up = members_up(&self.meta.published().state);
        let now = self.clock.mono_us();
        self.lock().detector.clocks.offsets(&up, now)
    }

    /// Returns true, once, if this leader should step down because its followers cannot reach it.
    pub(super) fn take_step_down(&self) -> bool {
        std::mem::take(&mut self.lock().should_step_down)
    }

    /// Returns the nodes that renewed their leases within the last half lease period. The set is empty except on the leader.
    pub fn alive(&self) -> BTreeSet<Replica> {
        let now = self.clock.mono_us();
        let inner = self.lock();
        inner.reports.keys().filter_map(|node| inner.detector.alive(*node, now)).collect()
    }

    /// Returns what the partitions with no in-sync replica wait for. The list is empty unless this member is the leader.
    pub fn waits(&self) -> Vec<Wait> {
        self.lock().waits.clone()
    }

    pub(super) fn set_waits(&self, waits: Vec<Wait>) {
        self.lock().waits = waits;
    }

    /// Replaces the switchover requests that are sent to each node with its leases.
    pub(super) fn set_moves(&self, moves: BTreeMap<NodeId, Vec<Move>>) {
        self.lock().moves = moves;
    }
}

/// Checks the clock of a renewing member, and logs when the result changes. Returns its offset if its lease must be denied.
fn check_clock(
    clocks: &mut ClockMonitor,
    state: &ClusterState,
    node: NodeId,
    sent: SendTime,
    now: u64,
) -> Option<i64> {
    state.node(node)?;
    clocks.record(node, sent, now);
    let was_denied = clocks.is_denied(node);
    let offset_us = clocks.check(node, &members_up(state), now);
    match offset_us {
        Some(offset_us) if !was_denied => {
            tracing::warn!(
                %node,
                off_ms = offset_us / 1000,
                "a node's clock differs too much from the other members' clocks: denying its lease"
            );
        }
        None if was_denied => tracing::info!(%node, "the node's clock is correct again"),
        _ => {}
    }
    offset_us
}
