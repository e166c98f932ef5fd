//! The steps that each surviving member executes to recover from the permanent loss of the Raft majority.

use super::MemberStatus;
use crate::{
    generation::Generation,
    metadata::{MetaRaft, elections::since_quorum_ack},
    transport::internal,
    types::{Entry, LogId, Payload, Proposal, Vote, log_id},
    voters::{Candidate, choose},
};
use openraft::{
    BasicNode, EntryPayload, Membership, ServerState,
    raft::{AppendEntriesRequest, AppendError},
    rt::WatchReceiver,
};
use predis_meta::{Action, ClusterState, Expect, MetaCommand, Mode};
use predis_types::NodeId;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::Status;

/// The internal cluster setting in which each recovery from a lost majority records its identifier, a [`Generation`].
pub const GENERATION: &str = "generation";

/// The leader id of the entries that a recovery appends without an election. No node has this id.
const RECOVERY_LEADER_ID: u64 = 0;

/// How many times a majority recovery tries to append its log entries. A concurrent election forces a retry with a higher term.
const MAX_APPEND_ATTEMPTS: usize = 8;

/// A request from the member that coordinates a recovery to a survivor. The names are part of the wire format.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Order {
    /// Reports the member's status, including which of `others` it can reach within `limit_ms`.
    Stand { others: BTreeSet<NodeId>, limit_ms: u64 },
    /// Moves the member to `generation`, this recovery's identifier, so that it rejects calls from members outside the recovery.
    /// Fails if a leader was active in the last `patience_ms`.
    Begin { generation: Generation, survivors: BTreeSet<NodeId>, patience_ms: u64 },
    /// Cancels `Begin` for the recovery with id `generation`, if the member is in it. `before` has each member's previous id.
    Undo { generation: Generation, before: BTreeMap<NodeId, Generation> },
    /// Appends a Raft membership that contains only the survivors, and starts an election.
    GoOn(RecoveryPlan),
}

/// What the surviving member with the most up-to-date log needs in order to append a majority recovery's log entries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RecoveryPlan {
    /// The identifier of this recovery, which every survivor has stored in the `Begin` step.
    pub(crate) generation: Generation,
    /// The members that form the new Raft membership.
    pub(crate) survivors: BTreeSet<NodeId>,
    /// The members to declare down.
    pub(crate) lost: BTreeSet<NodeId>,
    /// The user who requested the recovery, for the audit log.
    pub(crate) actor: String,
    /// The time of the operator's decision, in milliseconds since the Unix epoch.
    pub(crate) at_ms: u64,
    /// The highest term that any survivor has seen.
    pub(crate) term: u64,
}

impl MetaRaft {
    /// Executes one step of a recovery from a lost majority, and returns this member's Raft status afterwards.
    pub(crate) async fn execute_order(&self, order: Order) -> Result<MemberStatus, Status> {
        match order {
            Order::Stand { others, limit_ms } => {
                let reaches = self.reachable_among(&others, Duration::from_millis(limit_ms)).await;
                return Ok(MemberStatus { reaches, ..self.status()? });
            }
            Order::Begin { generation, survivors, patience_ms } => {
                let quiet_period = Duration::from_millis(patience_ms);
                self.enter_generation(generation, &survivors, quiet_period).await?;
            }
            Order::Undo { generation, before } => {
                if let Some(before) = before.get(&self.node()).filter(|_| self.fence.own() == generation) {
                    tracing::warn!(%generation, "majority recovery was cancelled on this member");
                    self.fence
                        .switch_to(*before, self.log.save_generation(*before))
                        .await
                        .map_err(internal)?;
                }
            }
            Order::GoOn(plan) => {
                let superseded =
                    || Status::failed_precondition("another majority recovery has started in the meantime");
                let _exclusive = self.fence.lock_exclusive(plan.generation).await.ok_or_else(superseded)?;
                self.force_membership(&plan).await?;
                self.raft.trigger().elect(false).await.map_err(internal)?;
            }
        }
        self.status()
    }

    /// Returns this member's Raft status.
    fn status(&self) -> Result<MemberStatus, Status> {
        let log = self.log.last_log_id().map_err(internal)?;
        let published = self.published();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if let Err(fatal) = &metrics.running_state {
            return Err(Status::unavailable(fatal.to_string()));
        }
        let is_leader = metrics.state == ServerState::Leader;
        let quiet = since_quorum_ack(&metrics)
            .filter(|_| is_leader)
            .unwrap_or_else(|| self.last_leader_contact().elapsed());
        let set = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        Ok(MemberStatus {
            generation: self.fence.own(),
            settled: self.is_generation_committed(),
            term: metrics.current_term,
            last: log,
            applied: published.index,
            leader: metrics.current_leader.map(NodeId).filter(|leader| leader.0 != RECOVERY_LEADER_ID),
            quiet_ms: quiet.as_millis() as u64,
            voters: metrics.membership_config.membership().get_joint_config().iter().map(set).collect(),
            members: members(&published.state),
            reaches: BTreeSet::new(),
        })
    }

    /// Joins the recovery that `generation` identifies. Calls from members outside it are then rejected. This is idempotent.
    async fn enter_generation(
        &self,
        generation: Generation,
        survivors: &BTreeSet<NodeId>,
        quiet_period: Duration,
    ) -> Result<(), Status> {
        let own = self.fence.own();
        if own == generation {
            return Ok(());
        }
        if generation.number() <= own.number() {
            return Err(Status::failed_precondition(format!("this member is already in generation {own}")));
        }
        let status = self.status()?;
        if status.has_recent_leader(self.node(), survivors, quiet_period) {
            let message = format!("this member heard from a leader {} ms ago", status.quiet_ms);
            return Err(Status::failed_precondition(message));
        }
        tracing::warn!(
            %generation,
            "starting majority recovery: the cluster continues without the lost members"
        );
        self.fence.switch_to(generation, self.log.save_generation(generation)).await.map_err(internal)
    }

    /// Treats this member's whole log as committed, and appends the recovery's entries: a membership of only the survivors, the
    /// new generation, and `NodeDown` for the lost members. They are appended atomically, as if by a leader of a later term.
    async fn force_membership(&self, plan: &RecoveryPlan) -> Result<(), Status> {
        let log = &self.log;
        let end = log.last_log_id().map_err(internal)?.map_or(0, |last| last.index + 1);
        let mut preview = self.machine.preview(|from| log.entries(from, end)).map_err(internal)?;
        if preview.state.config().get(GENERATION) == Some(&plan.generation.to_string()) {
            return Ok(());
        }
        let addresses = preview.addresses();
        let last = preview.last;
        let next = last.map_or(0, |last| last.index + 1);
        // Leave index `next` for the membership entry. It is built last, because the voters depend on the commands' effects.
        let mut payloads = Vec::new();
        for action in recovery_actions(&preview.state, plan) {
            let command = MetaCommand { at_ms: plan.at_ms, actor: plan.actor.clone(), action };
            let index = next + 1 + payloads.len() as u64;
            if let Err(error) = preview.state.apply(index, &command) {
                tracing::warn!(
                    %error,
                    "a command of the majority recovery will be rejected and have no effect"
                );
            }
            let text = command.encode_at(preview.state.metadata_version()).map_err(internal)?;
            let command = String::from_utf8(text).map_err(internal)?;
            payloads.push(EntryPayload::Normal(Proposal { command, term: None }));
        }
        let voters = self.choose_voters(&preview.state, plan);
        let nodes: BTreeMap<u64, BasicNode> = plan
            .survivors
            .iter()
            .map(|node| (node.0, BasicNode::new(addresses.get(&node.0).cloned().unwrap_or_default())))
            .collect();
        let membership = Membership::new(vec![voters], nodes).map_err(internal)?;
        payloads.insert(0, EntryPayload::Membership(membership));
        self.force_append(last, payloads, plan.term).await
    }

    /// Chooses the voters among the survivors, by the same rules as for any cluster of that size.
    fn choose_voters(&self, state: &ClusterState, plan: &RecoveryPlan) -> BTreeSet<u64> {
        let candidate = |member: &predis_meta::Member| Candidate {
            node: member.id,
            is_eligible: member.is_up() && member.mode != Mode::Leaving,
            is_replacement: false,
            region: member.region.clone(),
            zone: member.zone.clone(),
        };
        let survivors = state.nodes().values().filter(|member| plan.survivors.contains(&member.id));
        let candidates: Vec<Candidate> = survivors.map(candidate).collect();
        let current = self.members().0.intersection(&plan.survivors).copied().collect();
        choose(&current, &candidates, self.node()).into_iter().map(|node| node.0).collect()
    }

    /// Appends entries to the local log by passing openraft an AppendEntries request from a fictitious leader.
    async fn force_append(
        &self,
        last: Option<LogId>,
        payloads: Vec<Payload>,
        known_term: u64,
    ) -> Result<(), Status> {
        let mut term = known_term.max(self.leadership().term) + 1;
        for _ in 0..MAX_APPEND_ATTEMPTS {
            let next = last.map_or(0, |last| last.index + 1);
            let entry = |(index, payload): (u64, &Payload)| Entry {
                log_id: log_id(term, RECOVERY_LEADER_ID, index),
                payload: payload.clone(),
            };
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(term, RECOVERY_LEADER_ID),
                prev_log_id: last,
                entries: (next..).zip(&payloads).map(entry).collect(),
                leader_commit: None,
            };
            match self.raft.append_entries(request).await.map_err(internal)? {
                Ok(_) => return Ok(()),
                Err(AppendError::HigherVote(vote)) => term = vote.leader_id().term + 1,
                Err(AppendError::Conflict { .. }) => {
                    return Err(Status::aborted("the Raft log changed during the recovery"));
                }
            }
        }
        Err(Status::aborted("other members keep starting elections"))
    }
}

/// Returns each member's gRPC address according to the metadata.
pub(super) fn members(state: &ClusterState) -> BTreeMap<NodeId, String> {
    state.nodes().values().map(|member| (member.id, member.addrs.grpc.clone())).collect()
}

/// Returns the actions that follow the new membership in the log: they record the recovery and declare the lost members down.
fn recovery_actions(state: &ClusterState, plan: &RecoveryPlan) -> Vec<Action> {
    let value = Some(plan.generation.to_string());
    let generation = Action::SetConfig { key: GENERATION.to_owned(), value, expect: Expect::Any };
    let lost = plan.lost.iter().filter_map(|node| state.node(*node)).filter(|member| member.is_up());
    let down = lost.map(|member| Action::NodeDown { node: member.id, incarnation: member.incarnation });
    std::iter::once(generation).chain(down).collect()
}
