//! Going on without a majority of the voters that is lost for good.
//!
//! ```text
//! call the roll: who answers, how far is everybody, since when is there no leader?
//!   -> every survivor begins a new generation: it refuses the lost, and who asks in their generation
//!   -> the one with most of the log writes down that the survivors are the members -> they elect a leader, as ever
//! ```
//! Cut short anywhere, it can be asked for again: whoever has begun a generation can begin the next. Nothing is restarted
//! and nothing is taken back that any survivor knows to be agreed on. That the lost are off for good nobody here can know.

mod order;
mod roll;

pub use order::GENERATION;
pub(crate) use order::Order;
pub use roll::{RollCall, Standing};

use super::MetaRaft;
use crate::{
    error::RecoverError,
    generation::Generation,
    runtime::draw,
    transport::{CallError, decode, encode, internal},
};
use futures_util::future::join_all;
use order::GoOn;
use predis_proto::raft::{Envelope, raft_client::RaftClient};
use predis_types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::{Code, Status};

/// How long to wait for a change of leadership before it is looked again who leads.
const LOOK: Duration = Duration::from_millis(100);

/// Who decided that a cluster goes on without its majority, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// In whose name it is written down.
    pub actor: String,
    /// In milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// For how long nobody may have heard of a leader: as long as an election and a lease may take.
    pub patience: Duration,
}

impl MetaRaft {
    /// Asks all members how they stand, none for longer than `limit`, and those who answer for the others.
    ///
    /// # Errors
    /// When somebody answers and cannot take part.
    pub async fn call_roll(&self, limit: Duration) -> Result<RollCall, RecoverError> {
        let mut roll = RollCall::default();
        let mut known = self.members_at();
        known.entry(self.node).or_default();
        loop {
            let is_new = |node: &NodeId| !roll.standings.contains_key(node) && !roll.silent.contains(node);
            let asked: BTreeSet<NodeId> = known.keys().copied().filter(is_new).collect();
            if asked.is_empty() {
                break;
            }
            let stand = Order::Stand { others: BTreeSet::new(), limit_ms: 0 };
            for (node, answer) in self.ask_all(&known, &asked, &stand, limit).await {
                match answer {
                    Ok(standing) => {
                        for (node, addr) in &standing.members {
                            known.entry(*node).or_insert_with(|| addr.clone());
                        }
                        let at = known.get(&node).cloned().unwrap_or_default();
                        roll.places.insert(node, at);
                        roll.standings.insert(node, standing);
                    }
                    Err(error) if is_silence(&error) => {
                        roll.silent.insert(node);
                    }
                    Err(error) => return Err(RecoverError::Unable { node, reason: error.to_string() }),
                }
            }
        }
        if !roll.silent.is_empty() {
            let stand = Order::Stand { others: roll.silent.clone(), limit_ms: limit.as_millis() as u64 };
            for (node, answer) in self.ask_all(&known, &roll.survivors(), &stand, 2 * limit).await {
                let standing =
                    answer.map_err(|error| RecoverError::Unable { node, reason: error.to_string() })?;
                roll.standings.insert(node, standing);
            }
        }
        Ok(roll)
    }

    /// Has those who answered the roll call a moment ago go on without `lost`, if [`RollCall::check`] has nothing against
    /// it, and gives the leader that they elect.
    ///
    /// # Errors
    /// [`RecoverError::CutShort`] when it was begun: then the lost are given up, and it has to be asked for again.
    pub async fn go_on_without(
        &self,
        roll: &RollCall,
        lost: &BTreeSet<NodeId>,
        decision: &Decision,
        limit: Duration,
    ) -> Result<NodeId, RecoverError> {
        roll.check(lost, decision.patience)?;
        let survivors = roll.survivors();
        let latest = roll.standings.values().map(|standing| standing.generation);
        let latest = latest.max_by_key(|generation| generation.number()).unwrap_or_default();
        let generation = latest.next(draw());
        let patience_ms = decision.patience.as_millis() as u64;
        let begin = Order::Begin { generation, survivors: survivors.clone(), patience_ms };
        // From here on no log grows but by what one of them had: who has most is final.
        let mut begun = RollCall::default();
        for (node, answer) in self.ask_all(&roll.places, &survivors, &begin, limit).await {
            match answer {
                Ok(standing) => {
                    begun.standings.insert(node, standing);
                }
                Err(error) => {
                    // Nothing was written in it: nobody is to be left behind in a generation that the others are not of.
                    let before = roll.standings.iter().map(|(node, standing)| (*node, standing.generation));
                    let undo = Order::Undo { generation, before: before.collect() };
                    self.ask_all(&roll.places, &survivors, &undo, limit).await;
                    return Err(cut_short(node, &error));
                }
            }
        }
        let first = begun.most_advanced().unwrap_or(self.node);
        let plan = GoOn {
            generation,
            survivors,
            lost: lost.clone(),
            actor: decision.actor.clone(),
            at_ms: decision.at_ms,
            term: begun.standings.values().map(|standing| standing.term).max().unwrap_or_default(),
        };
        let asked = BTreeSet::from([first]);
        for (node, answer) in self.ask_all(&roll.places, &asked, &Order::GoOn(plan), limit).await {
            answer.map_err(|error| cut_short(node, &error))?;
        }
        // Some may have followed a leader that was left without a majority until now, and stand by it for a while.
        let limit = limit + decision.patience;
        let reason = format!("no leader was elected within {limit:?}");
        self.elected(generation, limit).await.ok_or(RecoverError::CutShort { node: first, reason })
    }

    /// Who leads once the generation has agreed on something, if that is soon.
    async fn elected(&self, generation: Generation, limit: Duration) -> Option<NodeId> {
        let work = async {
            loop {
                let seen = self.leadership();
                let read = self.read(limit).await;
                if let (Ok(_), Some(leader)) = (read, self.leadership().leader)
                    && self.fence.own() == generation
                {
                    return leader;
                }
                // There is no event for an election that comes to nothing.
                let _ = tokio::time::timeout(LOOK, self.leadership_changed(seen)).await;
            }
        };
        tokio::time::timeout(limit, work).await.ok()
    }

    /// The members, and where they are by what is known.
    fn members_at(&self) -> BTreeMap<NodeId, String> {
        let members = order::members(&self.published().state);
        members.into_iter().map(|(node, agreed)| (node, self.address(node).unwrap_or(agreed))).collect()
    }

    /// Who of these members answers this one at all.
    async fn reaches(&self, others: &BTreeSet<NodeId>, limit: Duration) -> BTreeSet<NodeId> {
        let known = self.members_at();
        let stand = Order::Stand { others: BTreeSet::new(), limit_ms: 0 };
        let ask = |node: NodeId| {
            let (addr, stand) = (known.get(&node).map_or("", String::as_str), &stand);
            async move { (node, self.call(node, addr, stand, limit).await) }
        };
        let answers = join_all(others.iter().copied().filter(|node| *node != self.node).map(ask)).await;
        let there = answers.into_iter().filter(|(_, answer)| !answer.as_ref().is_err_and(is_silence));
        there.map(|(node, _)| node).collect()
    }

    /// Asks some members for the same, at once.
    async fn ask_all(
        &self,
        known: &BTreeMap<NodeId, String>,
        asked: &BTreeSet<NodeId>,
        order: &Order,
        limit: Duration,
    ) -> Vec<(NodeId, Result<Standing, CallError>)> {
        let ask = |node: NodeId| async move {
            let addr = known.get(&node).map_or("", String::as_str);
            (node, self.ask(node, addr, order, limit).await)
        };
        join_all(asked.iter().copied().map(ask)).await
    }

    async fn ask(
        &self,
        node: NodeId,
        addr: &str,
        order: &Order,
        limit: Duration,
    ) -> Result<Standing, CallError> {
        if node != self.node {
            return self.call(node, addr, order, limit).await;
        }
        self.take(order.clone()).await.map_err(|status| failed(addr, status))
    }

    async fn call(
        &self,
        node: NodeId,
        addr: &str,
        order: &Order,
        limit: Duration,
    ) -> Result<Standing, CallError> {
        let message = encode(order).map_err(|error| failed(addr, internal(error)))?;
        let envelope = Envelope { cluster: self.cluster.to_string(), message: message.into(), to: node.0 };
        let called = self
            .channels
            .call(addr, limit, |channel| async move { RaftClient::new(channel).recover(envelope).await });
        let answer = called.await?;
        decode(&answer.message).map_err(|error| failed(addr, internal(error)))
    }
}

fn failed(addr: &str, status: Status) -> CallError {
    CallError::Failed { addr: addr.to_owned(), status: Box::new(status) }
}

fn cut_short(node: NodeId, error: &CallError) -> RecoverError {
    RecoverError::CutShort { node, reason: error.to_string() }
}

/// Whether nobody was there, as far as the caller can tell. Somebody else at the address is nobody.
fn is_silence(error: &CallError) -> bool {
    let CallError::Failed { status, .. } = error else { return true };
    !matches!(
        status.code(),
        Code::Unimplemented | Code::InvalidArgument | Code::PermissionDenied | Code::Unauthenticated
    )
}
