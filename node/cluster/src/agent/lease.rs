//! Renews the node's lease with the Raft leader, with one request in flight at a time.
//!
//! This is the requesting side of the lease protocol that `node/replica/src/lease/mod.rs` proves safe.

use crate::NodeState;
use crate::links;
use crate::supervisor::{LeaseManager, RenewalReport, RenewalResult};
use predis_leader::{clocks::SendTime, placement::Move};
use predis_proto::node::{RenewRequest, node_client::NodeClient, renew_reply};
use predis_replica::{Holder, LeaseConfig, LeaseDenial, Renewal};
use predis_types::{
    NodeId, PartitionId,
    probe::{Event, Probe},
};
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::Instant};

/// The dependencies of [`hold_lease`].
pub(super) struct LeaseAgent {
    /// The state of the node that holds the lease.
    pub node: Arc<NodeState>,
    /// The local lease manager, which handles the renewals while this node is the leader.
    pub lease_manager: Arc<LeaseManager>,
    /// The lease duration and the renewal interval.
    pub config: LeaseConfig,
    /// The channel to the switchover task. It carries the switchover requests that the Raft leader attaches to lease grants.
    pub moves: mpsc::UnboundedSender<Vec<Move>>,
    /// The observer that is notified of each granted lease.
    pub probe: Arc<dyn Probe>,
}

/// Renews the lease until it is denied permanently, and returns that denial.
pub(super) async fn hold_lease(agent: LeaseAgent) -> LeaseDenial {
    let node = &agent.node;
    let identity = node.identity;
    let mut holder = Holder::new(identity.node, identity.incarnation, agent.config);
    let mut last_reply = None;
    let mut was_stuck = false;
    let renewal_interval = Duration::from_micros(agent.config.renew_every_us);
    let mut timeout = renewal_interval;
    loop {
        node.lease.notice_expiry();
        let is_stuck = super::busy::is_stuck(node);
        if !std::mem::replace(&mut was_stuck, is_stuck) && is_stuck {
            tracing::warn!(
                "the data plane has stalled for longer than busy-timeout: the node stops renewing its lease"
            );
        }
        // A node that cannot follow the metadata falls silent, so that its partitions fail over.
        let is_behind =
            node.meta.disk().is_stalled() || node.meta.published().index < holder.required_index();
        if is_stuck || is_behind {
            node.engine.activity.record();
            tokio::time::sleep(renewal_interval / 4).await;
            continue;
        }
        let Some(renewal) = holder.poll(node.clock.mono_us()) else {
            if let Some(denial) = holder.final_denial() {
                node.lease.set(0);
                return denial;
            }
            let wait_us = holder.next_poll().unwrap_or(0).saturating_sub(node.clock.mono_us());
            tokio::time::sleep(Duration::from_micros(wait_us.max(1))).await;
            continue;
        };
        let sent_at = Instant::now();
        let result = agent.send_renewal(renewal, timeout, &mut last_reply).await;
        // On a slow machine, every reply could miss a fixed timeout. One that takes longer than the lease is of no use.
        timeout =
            (2 * sent_at.elapsed()).min(Duration::from_micros(agent.config.lease_us)).max(renewal_interval);
        // Background tasks, such as the health report, have to notice promptly if the lease expires.
        if !matches!(result, Some(RenewalResult::Granted { .. })) {
            node.engine.activity.record();
        }
        match result {
            Some(RenewalResult::Granted { lease_us, moves, metadata_index }) => {
                holder.record_grant_index(metadata_index, node.clock.mono_us());
                holder.granted(renewal.seq, node.clock.mono_us(), lease_us);
                let is_applied = agent.wait_for_metadata(holder.required_index(), renewal_interval).await;
                // A lease that has expired on its way would only make requests wait all over again.
                if !is_applied || !holder.is_valid(node.clock.mono_us()) {
                    continue;
                }
                node.lease.set(holder.expires_at());
                node.lease.set_clock_skew_ms(0);
                let incarnation = identity.incarnation;
                agent.probe.event(Event::Leased { incarnation, until_us: holder.expires_at() });
                if !moves.is_empty() {
                    // Sending fails only if the switchover task has ended, because the node is about to stop or rejoin.
                    let _ = agent.moves.send(moves);
                }
            }
            Some(RenewalResult::Denied(denial)) => holder.denied(renewal.seq, denial),
            Some(RenewalResult::WrongClock { offset_us }) => {
                // This denial is not final, because leases are granted again once the clock is corrected.
                holder.denied(renewal.seq, LeaseDenial::Unknown);
                if node.lease.set_clock_skew_ms(offset_us / 1000) == 0 {
                    let off_ms = offset_us / 1000;
                    tracing::warn!(
                        off_ms,
                        "this node's clock differs too much from the other members' clocks: it gets no \
                         lease until the clock is corrected"
                    );
                }
            }
            Some(RenewalResult::NotLeader(_)) | None => {
                holder.denied(renewal.seq, LeaseDenial::NotLeader);
                agent.wait_for_leader_change().await;
                holder.renew_immediately();
            }
        }
    }
}

impl LeaseAgent {
    /// Sends one renewal to the leader, and updates `last_reply`. Returns `None` if there is no usable reply.
    async fn send_renewal(
        &self,
        renewal: Renewal,
        timeout: Duration,
        last_reply: &mut Option<LastReply>,
    ) -> Option<RenewalResult> {
        let meta = &self.node.meta;
        let clock = &self.node.clock;
        if meta.leadership().is_me {
            self.wait_for_time_sync().await;
        }
        // The order matters for the leader's skew estimate: the wall clock must be read no earlier than `now_us`.
        let now_us = clock.mono_us();
        let wall_ms = clock.wall_ms();
        let judges_by_ms = Some(self.node.round_trip.as_millis() as u32);
        let furthest = links::slowest(meta).map(|(node, round_trip)| (node, round_trip.as_micros() as u64));
        let leadership = meta.leadership();
        if leadership.is_me {
            let sent = SendTime { wall_ms, replied_us: now_us, since_us: 0 };
            let outcome = self
                .lease_manager
                .renew(renewal, RenewalReport { sent, round_trip_ms: judges_by_ms, furthest })
                .await;
            if matches!(outcome, RenewalResult::Granted { .. }) {
                self.node.time.adopt_wall_clock();
            }
            return Some(outcome);
        }
        let leader = leadership.leader?;
        let addr = meta.address(leader)?;
        let last = last_reply.filter(|reply| reply.leader == leader);
        let request = RenewRequest {
            cluster: self.node.topology.load().cluster.to_string(),
            node_id: renewal.node.0,
            incarnation: renewal.incarnation.0,
            sequence: renewal.seq,
            wall_ms,
            answered_us: last.map_or(0, |last| last.at_us),
            since_us: last.map_or(0, |last| now_us.saturating_sub(last.received_us)),
            judges_by_ms,
            furthest: furthest.map_or(0, |(node, _)| node.0),
            furthest_us: furthest.map_or(0, |(_, us)| us),
            steady_ms: self.node.time.synchronized_ms_at(now_us),
        };
        let call = meta
            .channels()
            .call(&addr, timeout, |channel| async move { NodeClient::new(channel).renew(request).await });
        let reply = tokio::select! {
            biased;
            reply = call => reply.ok()?,
            _ = meta.leadership_changed(leadership), if timeout.as_micros() > u128::from(self.config.renew_every_us) => return None,
        };
        let received_us = clock.mono_us();
        *last_reply = Some(LastReply { leader, at_us: reply.at_us, received_us });
        match reply.result? {
            renew_reply::Result::Granted(granted) => {
                if reply.steady_ms > 0 {
                    // A reply that has waited out a stall says little about the time, so it must not make the clock jump.
                    let has_keys = self.node.lease.expired_for_us().is_some();
                    self.node.time.sync_with_leader(reply.steady_ms, now_us, received_us, has_keys);
                } else {
                    self.node.time.adopt_wall_clock();
                }
                let moves = granted.moves.iter().filter_map(|requested| {
                    let partition = PartitionId(u16::try_from(requested.partition).ok()?);
                    Some(Move { partition, to: NodeId(requested.to) })
                });
                Some(RenewalResult::Granted {
                    lease_us: granted.lease_us,
                    moves: moves.collect(),
                    metadata_index: granted.metadata_index,
                })
            }
            renew_reply::Result::Refused(refused) if refused.reason == WRONG_CLOCK => {
                Some(RenewalResult::WrongClock { offset_us: refused.clock_off_us })
            }
            renew_reply::Result::Refused(refused) => parse_denial(&refused.reason).map(RenewalResult::Denied),
            renew_reply::Result::NotLeader(leader) => {
                Some(RenewalResult::NotLeader((leader != 0).then_some(NodeId(leader))))
            }
        }
    }

    /// Returns true if the partitions reflect the metadata at `index` within `timeout` (rule R8 of the lease proof).
    async fn wait_for_metadata(&self, index: u64, timeout: Duration) -> bool {
        let mut applied = self.node.engine.replicas.watch_metadata_index();
        matches!(
            tokio::time::timeout(timeout, applied.wait_for(|applied| *applied >= index)).await,
            Ok(Ok(_))
        )
    }

    /// Waits, for at most one renewal interval, until a leader that has just started knows the shared time by which keys expire.
    /// The other members report it in their renewals, which they send immediately after a change of leader.
    async fn wait_for_time_sync(&self) {
        const POLLS: u32 = 10;
        let is_sole_member = self.node.meta.published().state.nodes().len() < 2;
        for _ in 0..POLLS {
            if is_sole_member || self.node.time.is_synchronized() {
                return;
            }
            tokio::time::sleep(Duration::from_micros(self.config.renew_every_us) / POLLS).await;
        }
    }

    /// Waits until the Raft leadership changes, or for a quarter of the renewal interval.
    async fn wait_for_leader_change(&self) {
        let meta = &self.node.meta;
        let timeout = Duration::from_micros(self.config.renew_every_us / 4);
        let _ = tokio::time::timeout(timeout, meta.leadership_changed(meta.leadership())).await;
    }
}

/// The last reply from a leader. The next renewal refers to it, so that the leader can estimate this node's clock skew.
#[derive(Clone, Copy)]
struct LastReply {
    leader: NodeId,
    /// When the reply was sent, on the leader's clock.
    at_us: u64,
    /// When the reply arrived, on this node's clock.
    received_us: u64,
}

/// The wire name of a denial for clock skew, which ends once the node's clock is corrected.
pub const WRONG_CLOCK: &str = "clock";

/// The wire names of the other denials.
const DENIAL_NAMES: [(&str, LeaseDenial); 3] = [
    ("unknown", LeaseDenial::Unknown),
    ("old_incarnation", LeaseDenial::OldIncarnation),
    ("judged", LeaseDenial::DeclaredDead),
];

/// Returns the wire name of a denial.
pub fn denial_name(denial: LeaseDenial) -> &'static str {
    DENIAL_NAMES.iter().find(|(_, known)| *known == denial).map_or("unknown", |(name, _)| name)
}

fn parse_denial(name: &str) -> Option<LeaseDenial> {
    DENIAL_NAMES.iter().find(|(known, _)| *known == name).map(|(_, denial)| *denial)
}
