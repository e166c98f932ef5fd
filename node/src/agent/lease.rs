//! Keeps the node's lease: renewals to whoever leads, one at a time.

use crate::links;
use crate::state::NodeState;
use crate::supervisor::{Desk, Move, RenewAnswer, Said, Sent};
use predis_proto::node::{RenewRequest, node_client::NodeClient, renew_reply};
use predis_replica::{Holder, LeaseConfig, Refusal, Renewal};
use predis_types::{
    NodeId, PartitionId,
    probe::{Event, Probe},
};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// What the lease agent works with.
pub struct LeaseAgent {
    /// The node.
    pub serving: Arc<NodeState>,
    /// This member's own desk, for when it leads.
    pub desk: Arc<Desk>,
    /// How long leases last.
    pub config: LeaseConfig,
    /// Where moves go.
    pub moves: mpsc::UnboundedSender<Vec<Move>>,
    /// Who watches.
    pub probe: Arc<dyn Probe>,
}

/// Renews until the lease is refused for good; says why.
pub async fn hold_lease(agent: LeaseAgent) -> Refusal {
    let serving = &agent.serving;
    let identity = serving.identity;
    let mut holder = Holder::new(identity.node, identity.incarnation, agent.config);
    let (mut answered, mut was_stuck) = (None, false);
    loop {
        let is_stuck = super::busy::is_stuck(serving);
        if !std::mem::replace(&mut was_stuck, is_stuck) && is_stuck {
            tracing::warn!(
                "the data plane has stalled for longer than busy-timeout: the node stops renewing its lease"
            );
        }
        // While Raft waits for disk space, the node cannot follow the metadata, so its partitions have to fail over.
        if is_stuck || serving.meta.disk().is_stalled() {
            tokio::time::sleep(Duration::from_micros(agent.config.renew_every_us / 4)).await;
            continue;
        }
        let Some(renewal) = holder.poll(serving.clock.mono_us()) else {
            if let Some(over) = holder.over() {
                serving.lease.set(0);
                return over;
            }
            let wait_us = holder.next_poll().unwrap_or(0).saturating_sub(serving.clock.mono_us());
            tokio::time::sleep(Duration::from_micros(wait_us.max(1))).await;
            continue;
        };
        match agent.ask(renewal, &mut answered).await {
            Some(RenewAnswer::Granted { lease_us, moves }) => {
                holder.granted(renewal.seq, serving.clock.mono_us(), lease_us);
                serving.lease.set(holder.until());
                serving.lease.set_clock_skew_ms(0);
                let incarnation = identity.incarnation;
                agent.probe.event(Event::Leased { incarnation, until_us: holder.until() });
                if !moves.is_empty() {
                    // Without a receiver the life is ending.
                    let _ = agent.moves.send(moves);
                }
            }
            Some(RenewAnswer::Refused(refusal)) => holder.refused(renewal.seq, refusal),
            Some(RenewAnswer::WrongClock { off_us }) => {
                // A clock can be set right, and then there are leases again.
                holder.refused(renewal.seq, Refusal::Unknown);
                if serving.lease.set_clock_skew_ms(off_us / 1000) == 0 {
                    let off_ms = off_us / 1000;
                    tracing::warn!(
                        off_ms,
                        "this node's clock differs too much from the other members' clocks: it gets no \
                         lease until the clock is corrected"
                    );
                }
            }
            Some(RenewAnswer::NotLeader(_)) | None => {
                holder.refused(renewal.seq, Refusal::NotLeader);
                agent.leader_change().await;
                holder.renew_at_once();
            }
        }
    }
}

impl LeaseAgent {
    /// One attempt; `None` when there was no answer. The last one that there was is in `answered`.
    async fn ask(&self, renewal: Renewal, answered: &mut Option<Answered>) -> Option<RenewAnswer> {
        let (meta, clock) = (&self.serving.meta, &self.serving.clock);
        if meta.leadership().is_me {
            self.others_say_the_time().await;
        }
        // In this order: what the wall clock shows is of no earlier time than is said.
        let (now_us, wall_ms) = (clock.mono_us(), clock.wall_ms());
        let judges_by_ms = Some(self.serving.round_trip.as_millis() as u32);
        let furthest = links::slowest(meta).map(|(node, took)| (node, took.as_micros() as u64));
        let leadership = meta.leadership();
        if leadership.is_me {
            let sent = Sent { wall_ms, answered_us: now_us, since_us: 0 };
            let answer = self.desk.renew(renewal, Said { sent, judges_by_ms, furthest }).await;
            if matches!(answer, RenewAnswer::Granted { .. }) {
                self.serving.time.adopt_wall_clock();
            }
            return Some(answer);
        }
        let leader = leadership.leader?;
        let addr = meta.address(leader)?;
        let last = answered.filter(|answered| answered.by == leader);
        let request = RenewRequest {
            cluster: self.serving.topology.load().cluster.to_string(),
            node_id: renewal.node.0,
            incarnation: renewal.incarnation.0,
            sequence: renewal.seq,
            wall_ms,
            answered_us: last.map_or(0, |last| last.at_us),
            since_us: last.map_or(0, |last| now_us.saturating_sub(last.came_us)),
            judges_by_ms,
            furthest: furthest.map_or(0, |(node, _)| node.0),
            furthest_us: furthest.map_or(0, |(_, us)| us),
            steady_ms: self.serving.time.synchronized_ms_at(now_us),
        };
        let limit = Duration::from_micros(self.config.renew_every_us);
        let called = meta
            .channels()
            .call(&addr, limit, |channel| async move { NodeClient::new(channel).renew(request).await });
        let reply = called.await.ok()?;
        let came_us = clock.mono_us();
        *answered = Some(Answered { by: leader, at_us: reply.at_us, came_us });
        match reply.result? {
            renew_reply::Result::Granted(granted) => {
                if reply.steady_ms > 0 {
                    let has_keys = self.serving.lease.is_valid();
                    self.serving.time.sync_with_leader(reply.steady_ms, now_us, came_us, has_keys);
                } else {
                    self.serving.time.adopt_wall_clock();
                }
                let moves = granted.moves.iter().filter_map(|wanted| {
                    let partition = PartitionId(u16::try_from(wanted.partition).ok()?);
                    Some(Move { partition, to: NodeId(wanted.to) })
                });
                Some(RenewAnswer::Granted { lease_us: granted.lease_us, moves: moves.collect() })
            }
            renew_reply::Result::Refused(refused) if refused.reason == WRONG_CLOCK => {
                Some(RenewAnswer::WrongClock { off_us: refused.clock_off_us })
            }
            renew_reply::Result::Refused(refused) => refusal(&refused.reason).map(RenewAnswer::Refused),
            renew_reply::Result::NotLeader(leader) => {
                Some(RenewAnswer::NotLeader((leader != 0).then_some(NodeId(leader))))
            }
        }
    }

    /// Waits until this leader knows the time that the others' keys expire by, if it has only just started: they say it when
    /// they renew, which each does at once when the leader has changed.
    async fn others_say_the_time(&self) {
        const LOOKS: u32 = 10;
        let alone = self.serving.meta.published().state.nodes().len() < 2;
        for _ in 0..LOOKS {
            if alone || self.serving.time.is_synchronized() {
                return;
            }
            tokio::time::sleep(Duration::from_micros(self.config.renew_every_us) / LOOKS).await;
        }
    }

    /// Waits until somebody else leads, or until it is time to ask again anyway.
    async fn leader_change(&self) {
        let meta = &self.serving.meta;
        let limit = Duration::from_micros(self.config.renew_every_us / 4);
        let _ = tokio::time::timeout(limit, meta.leadership_changed(meta.leadership())).await;
    }
}

/// The last answer of a leader.
#[derive(Clone, Copy)]
struct Answered {
    by: NodeId,
    /// When it was given, by the leader's clock.
    at_us: u64,
    /// When it came, by this node's.
    came_us: u64,
}

/// The name on the wire of the refusal that passes once the node's clock is right.
pub const WRONG_CLOCK: &str = "clock";

/// The refusals that cross the wire, by name.
const REFUSALS: [(&str, Refusal); 3] = [
    ("unknown", Refusal::Unknown),
    ("old_incarnation", Refusal::OldIncarnation),
    ("judged", Refusal::Judged),
];

/// A refusal's name on the wire.
pub fn refusal_name(refusal: Refusal) -> &'static str {
    REFUSALS.iter().find(|(_, known)| *known == refusal).map_or("unknown", |(name, _)| name)
}

fn refusal(name: &str) -> Option<Refusal> {
    REFUSALS.iter().find(|(known, _)| *known == name).map(|(_, refusal)| *refusal)
}
