//! What one survivor does on the way: it says how it stands, begins a generation, goes on from its log.

use super::Standing;
use crate::{
    generation::Generation,
    metadata::MetaRaft,
    transport::internal,
    types::{Entry, LogId, Proposal, TypeConfig},
    voters::{Candidate, choose},
};
use openraft::{
    BasicNode, CommittedLeaderId, EntryPayload, Membership, ServerState, Vote,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
};
use predis_meta::{Action, ClusterState, Expect, MetaCommand, Mode};
use predis_types::NodeId;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::Status;

/// The setting, of no concern to operators, that says in which generation the cluster agreed on it.
pub const GENERATION: &str = "generation";

/// The leader in whose name entries are made that nobody was elected for: no node has this id.
const NOBODY: u64 = 0;

/// How often the term is raised for one who stands for election meanwhile.
const ATTEMPTS: usize = 8;

/// What a survivor is asked for.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Order {
    /// To say how it stands, and who of these answers it.
    Stand { others: BTreeSet<NodeId>, limit_ms: u64 },
    /// To refuse everybody who is not of this generation from now on, unless it heard of a leader meanwhile.
    Begin { generation: Generation, survivors: BTreeSet<NodeId>, patience_ms: u64 },
    /// To be of the generation before again, unless it has begun another one since: this one was begun in vain.
    Undo { generation: Generation, before: BTreeMap<NodeId, Generation> },
    /// To write down that the survivors are the members that Raft knows, and to stand for election.
    GoOn(GoOn),
}

/// How the one that has most of the log goes on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GoOn {
    /// In which generation.
    pub(crate) generation: Generation,
    /// With whom.
    pub(crate) survivors: BTreeSet<NodeId>,
    /// Without whom.
    pub(crate) lost: BTreeSet<NodeId>,
    /// Who decided it.
    pub(crate) actor: String,
    /// When, in milliseconds since the Unix epoch.
    pub(crate) at_ms: u64,
    /// The latest term that any of them knows.
    pub(crate) term: u64,
}

impl MetaRaft {
    /// Does what it is asked for; answers how it stands then.
    pub(crate) async fn take(&self, order: Order) -> Result<Standing, Status> {
        match order {
            Order::Stand { others, limit_ms } => {
                let reaches = self.reaches(&others, Duration::from_millis(limit_ms)).await;
                return Ok(Standing { reaches, ..self.standing()? });
            }
            Order::Begin { generation, survivors, patience_ms } => {
                let patience = Duration::from_millis(patience_ms);
                self.begin(generation, &survivors, patience).await?;
            }
            Order::Undo { generation, before } => {
                if let Some(before) = before.get(&self.node()).filter(|_| self.fence.own() == generation) {
                    tracing::warn!(%generation, "majority recovery was cancelled on this member");
                    self.fence.begin(*before, self.log.begin(*before)).await.map_err(internal)?;
                }
            }
            Order::GoOn(plan) => {
                let begun_since =
                    || Status::failed_precondition("another majority recovery has started in the meantime");
                let _alone = self.fence.hold(plan.generation).await.ok_or_else(begun_since)?;
                self.write_down(&plan).await?;
                self.raft.trigger().elect().await.map_err(internal)?;
            }
        }
        self.standing()
    }

    /// How this member stands.
    fn standing(&self) -> Result<Standing, Status> {
        let log = self.log.last_log_id().map_err(internal)?;
        let published = self.published();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        if let Err(fatal) = &metrics.running_state {
            return Err(Status::unavailable(fatal.to_string()));
        }
        let heard_ms = self.heard().elapsed().as_millis() as u64;
        let leads = metrics.state == ServerState::Leader;
        let set = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        Ok(Standing {
            generation: self.fence.own(),
            settled: self.is_settled(),
            term: metrics.current_term,
            last: log,
            applied: published.index,
            leader: metrics.current_leader.map(NodeId).filter(|leader| leader.0 != NOBODY),
            quiet_ms: metrics.millis_since_quorum_ack.filter(|_| leads).unwrap_or(heard_ms),
            voters: metrics.membership_config.membership().get_joint_config().iter().map(set).collect(),
            members: members(&published.state),
            reaches: BTreeSet::new(),
        })
    }

    /// Begins a generation, unless it has: from then on no call of another one is answered.
    async fn begin(
        &self,
        generation: Generation,
        survivors: &BTreeSet<NodeId>,
        patience: Duration,
    ) -> Result<(), Status> {
        let own = self.fence.own();
        if own == generation {
            return Ok(());
        }
        if generation.number() <= own.number() {
            return Err(Status::failed_precondition(format!("this member is already in generation {own}")));
        }
        let standing = self.standing()?;
        if standing.is_led(self.node(), survivors, patience) {
            let words = format!("this member heard from a leader {} ms ago", standing.quiet_ms);
            return Err(Status::failed_precondition(words));
        }
        tracing::warn!(
            %generation,
            "starting majority recovery: the cluster continues without the lost members"
        );
        self.fence.begin(generation, self.log.begin(generation)).await.map_err(internal)
    }

    /// Takes all of its log to be agreed on, and appends that the survivors alone are members for Raft, that the others are
    /// down, and who decided so: in one piece, as from a leader of a later term.
    async fn write_down(&self, plan: &GoOn) -> Result<(), Status> {
        let log = &self.log;
        let end = log.last_log_id().map_err(internal)?.map_or(0, |last| last.index + 1);
        let mut foreseen = self.machine.foresee(|from| log.entries(from, end)).map_err(internal)?;
        if foreseen.state.config().get(GENERATION) == Some(&plan.generation.to_string()) {
            return Ok(());
        }
        let addresses = foreseen.addresses();
        let last = foreseen.last;
        let next = last.map_or(0, |last| last.index + 1);
        // The first place is for the membership, which depends on who is left.
        let mut payloads = Vec::new();
        for action in decisions(&foreseen.state, plan) {
            let command = MetaCommand { at_ms: plan.at_ms, actor: plan.actor.clone(), action };
            let index = next + 1 + payloads.len() as u64;
            if let Err(error) = foreseen.state.apply(index, &command) {
                tracing::warn!(
                    %error,
                    "a command of the majority recovery will be rejected and have no effect"
                );
            }
            let text = command.encode_at(foreseen.state.level()).map_err(internal)?;
            let command = String::from_utf8(text).map_err(internal)?;
            payloads.push(EntryPayload::Normal(Proposal { command, term: None }));
        }
        let voters = self.voters_of(&foreseen.state, plan);
        let nodes: BTreeMap<u64, BasicNode> = plan
            .survivors
            .iter()
            .map(|node| (node.0, BasicNode::new(addresses.get(&node.0).cloned().unwrap_or_default())))
            .collect();
        payloads.insert(0, EntryPayload::Membership(Membership::new(vec![voters], nodes)));
        self.append(last, payloads, plan.term).await
    }

    /// Who votes from now on: as in any cluster of that many.
    fn voters_of(&self, state: &ClusterState, plan: &GoOn) -> BTreeSet<u64> {
        let candidate = |member: &predis_meta::Member| Candidate {
            node: member.id,
            fit: member.is_up() && member.mode != Mode::Leaving,
            region: member.region.clone(),
            zone: member.zone.clone(),
        };
        let left = state.nodes().values().filter(|member| plan.survivors.contains(&member.id));
        let candidates: Vec<Candidate> = left.map(candidate).collect();
        let current = self.members().0.intersection(&plan.survivors).copied().collect();
        choose(&current, &candidates, self.node()).into_iter().map(|node| node.0).collect()
    }

    /// Appends to this member's log what no leader sent.
    async fn append(
        &self,
        last: Option<LogId>,
        payloads: Vec<EntryPayload<TypeConfig>>,
        known_term: u64,
    ) -> Result<(), Status> {
        let mut term = known_term.max(self.leadership().term) + 1;
        for _ in 0..ATTEMPTS {
            let leader = CommittedLeaderId::new(term, NOBODY);
            let next = last.map_or(0, |last| last.index + 1);
            let entry = |(index, payload): (u64, &EntryPayload<TypeConfig>)| Entry {
                log_id: LogId::new(leader, index),
                payload: payload.clone(),
            };
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(term, NOBODY),
                prev_log_id: last,
                entries: (next..).zip(&payloads).map(entry).collect(),
                leader_commit: None,
            };
            match self.raft.append_entries(request).await.map_err(internal)? {
                AppendEntriesResponse::Success | AppendEntriesResponse::PartialSuccess(_) => return Ok(()),
                AppendEntriesResponse::HigherVote(vote) => term = vote.leader_id().term + 1,
                AppendEntriesResponse::Conflict => {
                    return Err(Status::aborted("the Raft log changed during the recovery"));
                }
            }
        }
        Err(Status::aborted("other members keep starting elections"))
    }
}

/// The members and where they are reached, as the metadata has them.
pub(super) fn members(state: &ClusterState) -> BTreeMap<NodeId, String> {
    state.nodes().values().map(|member| (member.id, member.addrs.grpc.clone())).collect()
}

/// What is agreed on with the new membership.
fn decisions(state: &ClusterState, plan: &GoOn) -> Vec<Action> {
    let value = Some(plan.generation.to_string());
    let generation = Action::SetConfig { key: GENERATION.to_owned(), value, expect: Expect::Any };
    let lost = plan.lost.iter().filter_map(|node| state.node(*node)).filter(|member| member.is_up());
    let down = lost.map(|member| Action::NodeDown { node: member.id, incarnation: member.incarnation });
    std::iter::once(generation).chain(down).collect()
}
