//! Majority recovery: lets the surviving members continue after a majority of the voters is permanently lost.
//!
//! ```text
//! 1. Survey the members: which are reachable, where their logs end, and when they last heard from a leader.
//! 2. Every survivor enters a new generation, and so rejects calls from the lost members and the rest of the old one.
//! 3. The survivor with the most up-to-date log appends a membership of only the survivors. A normal election follows.
//! ```
//! An interrupted recovery can be run again, because a member that has entered one generation can enter the next. No process
//! restarts, and no entry that a survivor knows to be committed is lost. The survivors cannot verify that the lost members have
//! stopped permanently; the operator must ensure that.

mod order;
mod survey;

pub use order::GENERATION;
pub(crate) use order::Order;
pub use survey::{MemberStatus, MemberSurvey};

use super::MetaRaft;
use crate::{
    error::RecoverError,
    generation::Generation,
    runtime::next_random,
    transport::{CallError, decode, encode, internal},
};
use futures_util::future::join_all;
use order::RecoveryPlan;
use predis_io::Pending;
use predis_proto::raft::{Envelope, raft_client::RaftClient};
use predis_types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::{Code, Status};

/// How long to wait for a change of leadership before checking for a leader again.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An operator's decision to recover the cluster from the permanent loss of its Raft majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryDecision {
    /// The user who requested the recovery, for the audit log.
    pub actor: String,
    /// When the operator requested the recovery, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// How long every survivor must have been without a leader: long enough for an election to finish and for leases to expire.
    pub quiet_period: Duration,
}

impl MetaRaft {
    /// Collects the Raft status of every member, waiting up to `timeout` for each. The members that reply are then asked whether
    /// they can reach those that did not.
    ///
    /// # Errors
    /// Fails if a member is reachable but cannot report its status.
    pub fn survey_members(&self, timeout: Duration) -> Pending<'_, Result<MemberSurvey, RecoverError>> {
        Box::pin(async move {
            let mut survey = MemberSurvey::default();
            let mut addresses = self.member_addresses();
            addresses.entry(self.node()).or_default();
            loop {
                let is_new =
                    |node: &NodeId| !survey.statuses.contains_key(node) && !survey.unreachable.contains(node);
                let targets: BTreeSet<NodeId> = addresses.keys().copied().filter(is_new).collect();
                if targets.is_empty() {
                    break;
                }
                let status_order = Order::Stand { others: BTreeSet::new(), limit_ms: 0 };
                for (node, reply) in self.send_to_all(&addresses, &targets, &status_order, timeout).await {
                    match reply {
                        Ok(status) => {
                            for (node, addr) in &status.members {
                                addresses.entry(*node).or_insert_with(|| addr.clone());
                            }
                            let addr = addresses.get(&node).cloned().unwrap_or_default();
                            survey.addresses.insert(node, addr);
                            survey.statuses.insert(node, status);
                        }
                        Err(error) if is_unreachable(&error) => {
                            survey.unreachable.insert(node);
                        }
                        Err(error) => {
                            return Err(RecoverError::StatusUnavailable { node, reason: error.to_string() });
                        }
                    }
                }
            }
            if !survey.unreachable.is_empty() {
                let status_order =
                    Order::Stand { others: survey.unreachable.clone(), limit_ms: timeout.as_millis() as u64 };
                for (node, reply) in
                    self.send_to_all(&addresses, &survey.survivors(), &status_order, 2 * timeout).await
                {
                    let status = reply.map_err(|error| RecoverError::StatusUnavailable {
                        node,
                        reason: error.to_string(),
                    })?;
                    survey.statuses.insert(node, status);
                }
            }
            Ok(survey)
        })
    }

    /// Recovers the cluster without the `lost` members, and returns the leader that the survivors elect. `survey` must be a
    /// recent result of [`MetaRaft::survey_members`], and must pass [`MemberSurvey::check`].
    ///
    /// # Errors
    /// [`RecoverError::Interrupted`] means that the recovery has started and must be run again. The lost members must stay
    /// stopped.
    pub fn recover_majority<'a>(
        &'a self,
        survey: &'a MemberSurvey,
        lost: &'a BTreeSet<NodeId>,
        decision: &'a RecoveryDecision,
        timeout: Duration,
    ) -> Pending<'a, Result<NodeId, RecoverError>> {
        Box::pin(async move {
            survey.check(lost, decision.quiet_period)?;
            let survivors = survey.survivors();
            let latest = survey.statuses.values().map(|status| status.generation);
            let latest = latest.max_by_key(|generation| generation.number()).unwrap_or_default();
            let generation = latest.next(next_random());
            let patience_ms = decision.quiet_period.as_millis() as u64;
            let begin = Order::Begin { generation, survivors: survivors.clone(), patience_ms };
            // After `Begin`, survivors reject all other members, so a log can gain only entries that a survivor already has. The most
            // up-to-date log in these replies therefore stays the most up-to-date one.
            let mut fenced = MemberSurvey::default();
            for (node, reply) in self.send_to_all(&survey.addresses, &survivors, &begin, timeout).await {
                match reply {
                    Ok(status) => {
                        fenced.statuses.insert(node, status);
                    }
                    Err(error) => {
                        // The recovery has appended nothing yet. Undo `Begin`, or survivors that executed it would reject the rest.
                        let before = survey.statuses.iter().map(|(node, status)| (*node, status.generation));
                        let undo = Order::Undo { generation, before: before.collect() };
                        self.send_to_all(&survey.addresses, &survivors, &undo, timeout).await;
                        return Err(interrupted(node, &error));
                    }
                }
            }
            let most_advanced = fenced.most_advanced().unwrap_or(self.node());
            let plan = RecoveryPlan {
                generation,
                survivors,
                lost: lost.clone(),
                actor: decision.actor.clone(),
                at_ms: decision.at_ms,
                term: fenced.statuses.values().map(|status| status.term).max().unwrap_or_default(),
            };
            let targets = BTreeSet::from([most_advanced]);
            for (node, reply) in
                self.send_to_all(&survey.addresses, &targets, &Order::GoOn(plan), timeout).await
            {
                reply.map_err(|error| interrupted(node, &error))?;
            }
            // Allow extra time for the election. A leader that has lost its majority still sends heartbeats, and survivors that heard
            // them recently deny their vote to other candidates for a while.
            let timeout = timeout + decision.quiet_period;
            let reason = format!("no leader was elected within {timeout:?}");
            self.wait_for_leader(generation, timeout)
                .await
                .ok_or(RecoverError::Interrupted { node: most_advanced, reason })
        })
    }

    /// Waits for a working leader after the recovery with id `generation`. Returns that leader, or `None` after `timeout`.
    async fn wait_for_leader(&self, generation: Generation, timeout: Duration) -> Option<NodeId> {
        let work = async {
            loop {
                let seen = self.leadership();
                let read = self.read(timeout).await;
                if let (Ok(_), Some(leader)) = (read, self.leadership().leader)
                    && self.fence.own() == generation
                {
                    return leader;
                }
                // A failed election causes no notification, so this also polls.
                let _ = tokio::time::timeout(LEADER_POLL_INTERVAL, self.leadership_changed(seen)).await;
            }
        };
        tokio::time::timeout(timeout, work).await.ok()
    }

    /// Returns the members in the metadata, each with its latest known gRPC address.
    fn member_addresses(&self) -> BTreeMap<NodeId, String> {
        let members = order::members(&self.published().state);
        members.into_iter().map(|(node, committed)| (node, self.address(node).unwrap_or(committed))).collect()
    }

    /// Returns those of `others` that this member can reach.
    async fn reachable_among(&self, others: &BTreeSet<NodeId>, timeout: Duration) -> BTreeSet<NodeId> {
        let addresses = self.member_addresses();
        let status_order = Order::Stand { others: BTreeSet::new(), limit_ms: 0 };
        let send = |node: NodeId| {
            let addr = addresses.get(&node).map_or("", String::as_str);
            let status_order = &status_order;
            async move { (node, self.call(node, addr, status_order, timeout).await) }
        };
        let replies = join_all(others.iter().copied().filter(|node| *node != self.node()).map(send)).await;
        let reachable = replies.into_iter().filter(|(_, reply)| !reply.as_ref().is_err_and(is_unreachable));
        reachable.map(|(node, _)| node).collect()
    }

    /// Sends the same recovery request to all `targets` concurrently, and returns their replies.
    async fn send_to_all(
        &self,
        addresses: &BTreeMap<NodeId, String>,
        targets: &BTreeSet<NodeId>,
        order: &Order,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<MemberStatus, CallError>)> {
        let send = |node: NodeId| async move {
            let addr = addresses.get(&node).map_or("", String::as_str);
            (node, self.send(node, addr, order, timeout).await)
        };
        join_all(targets.iter().copied().map(send)).await
    }

    async fn send(
        &self,
        node: NodeId,
        addr: &str,
        order: &Order,
        timeout: Duration,
    ) -> Result<MemberStatus, CallError> {
        if node != self.node() {
            return self.call(node, addr, order, timeout).await;
        }
        self.execute_order(order.clone()).await.map_err(|status| failed(addr, status))
    }

    async fn call(
        &self,
        node: NodeId,
        addr: &str,
        order: &Order,
        timeout: Duration,
    ) -> Result<MemberStatus, CallError> {
        let message = encode(order).map_err(|error| failed(addr, internal(error)))?;
        let envelope =
            Envelope { cluster: self.network.cluster.to_string(), message: message.into(), to: node.0 };
        let call = self
            .network
            .channels
            .call(addr, timeout, |channel| async move { RaftClient::new(channel).recover(envelope).await });
        let reply = call.await?;
        decode(&reply.message).map_err(|error| failed(addr, internal(error)))
    }
}

fn failed(addr: &str, status: Status) -> CallError {
    CallError::Failed { addr: addr.to_owned(), status: Box::new(status) }
}

fn interrupted(node: NodeId, error: &CallError) -> RecoverError {
    RecoverError::Interrupted { node, reason: error.to_string() }
}

/// Returns true if the error suggests that the member is not running. That includes another node replying at its address.
fn is_unreachable(error: &CallError) -> bool {
    let CallError::Failed { status, .. } = error else { return true };
    !matches!(
        status.code(),
        Code::Unimplemented | Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated
    )
}
