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
use tokio::sync::mpsc;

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
    loop {
        let is_stuck = super::busy::is_stuck(node);
        if !std::mem::replace(&mut was_stuck, is_stuck) && is_stuck {
            tracing::warn!(
                "the data plane has stalled for longer than busy-timeout: the node stops renewing its lease"
            );
        }
        // While Raft waits for disk space, the node cannot follow the metadata, so its partitions have to fail over.
        if is_stuck || node.meta.disk().is_stalled() {
            node.engine.activity.record();
            tokio::time::sleep(Duration::from_micros(agent.config.renew_every_us / 4)).await;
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
        let result = agent.send_renewal(renewal, &mut last_reply).await;
        // Background tasks, such as the health report, have to notice promptly if the lease expires.
        if !matches!(result, Some(RenewalResult::Granted { .. })) {
            node.engine.activity.record();
        }
        match result {
            Some(RenewalResult::Granted { lease_us, moves }) => {
                holder.granted(renewal.seq, node.clock.mono_us(), lease_us);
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
        let timeout = Duration::from_micros(self.config.renew_every_us);
        let call = meta
            .channels()
            .call(&addr, timeout, |channel| async move { NodeClient::new(channel).renew(request).await });
        let reply = call.await.ok()?;
        let received_us = clock.mono_us();
        *last_reply = Some(LastReply { leader, at_us: reply.at_us, received_us });
        match reply.result? {
            renew_reply::Result::Granted(granted) => {
                if reply.steady_ms > 0 {
                    let has_keys = self.node.lease.is_valid();
                    self.node.time.sync_with_leader(reply.steady_ms, now_us, received_us, has_keys);
                } else {
                    self.node.time.adopt_wall_clock();
                }
                let moves = granted.moves.iter().filter_map(|requested| {
                    let partition = PartitionId(u16::try_from(requested.partition).ok()?);
                    Some(Move { partition, to: NodeId(requested.to) })
                });
                Some(RenewalResult::Granted { lease_us: granted.lease_us, moves: moves.collect() })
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
