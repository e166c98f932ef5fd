//! A node's interface to the cluster metadata: proposals, reads, watches and membership changes.
//!
//! A proposal is forwarded to the leader. If no reply arrives, its outcome is reported as `Unknown`. This module does not deal
//! with shards, leases or placement.

mod address_hints;
mod elections;
mod fencing;
mod leader;
mod majority;
mod quorum;
mod read_index;
mod succession;
mod trace;

pub(crate) use address_hints::AddressHints;
pub(crate) use leader::LeaderResult;
pub(crate) use majority::Order;
pub use majority::{GENERATION, MemberStatus, MemberSurvey, RecoveryDecision};

use crate::{
    disk::MetadataDisk,
    error::{ProposeError, StartError},
    generation::{Fence, Generation},
    log_store::LogStore,
    options::Options,
    state_machine::{Published, StateMachine},
    transport::{Channels, MAX_MESSAGE_BYTES, Network, Service},
    types::{Metrics, Proposal, Raft, Response},
};
use fencing::LeaderContact;
use openraft::{BasicNode, ChangeMembers, ServerState, rt::WatchReceiver};
use predis_io::Pending;
use predis_meta::{Action, MetaCommand, Outcome, Rejected};
use predis_proto::raft::raft_server::RaftServer;
use predis_types::{
    NodeId,
    planted::{self, Bug},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// A command that Raft has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedCommand {
    /// The command's index in the Raft log.
    pub index: u64,
    /// The result of applying the command.
    pub outcome: Outcome,
}

/// The current leader and term, as this member sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, when one is known.
    pub leader: Option<NodeId>,
    /// This member's current term.
    pub term: u64,
    /// Whether this member is the leader.
    pub is_me: bool,
}

/// One member of the Raft group that replicates the cluster metadata. Clones share it.
#[derive(Clone)]
pub struct MetaRaft {
    raft: Raft,
    /// This member's identity and timeouts, and its connections to the others.
    network: Network,
    seeds: Arc<BTreeMap<u64, String>>,
    discovery_addrs: Arc<[String]>,
    /// The gRPC address that this member advertises.
    addr: Arc<str>,
    /// Whether this member is giving up its leadership, and therefore rejects proposals and ReadIndex requests.
    is_yielding: Arc<AtomicBool>,
    fence: Arc<Fence>,
    disk: Arc<MetadataDisk>,
    // Majority recovery reads the log and the state machine directly, bypassing openraft.
    log: LogStore,
    machine: StateMachine,
    last_leader_contact: Arc<Mutex<LeaderContact>>,
    /// The seed of the random election timeouts.
    election_seed: u64,
}

impl MetaRaft {
    /// Starts the member from the state on its disk.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(options: Options) -> Pending<'static, Result<MetaRaft, StartError>> {
        Box::pin(async move {
            let machine = StateMachine::open(options.node, options.disk.clone(), options.probe.clone())?;
            let log = LogStore::new(options.disk.clone(), options.probe.clone());
            let log = log.purge_after_snapshot(machine.saved());
            let vote = log.recover_vote()?;
            let fence = Arc::new(Fence::new(Generation::load(options.disk.as_ref())?));
            let channels = Channels::new(options.connector.clone()).connect_within(options.timing.connect);
            let network = Network {
                me: options.node,
                cluster: options.cluster,
                channels: Arc::new(channels.fenced(fence.clone()).on_current_runtime()),
                timing: options.timing,
                append_timeouts: Arc::default(),
                published: machine.watch(),
                address_hints: Arc::default(),
                probe: options.probe.clone(),
            };
            let config = Arc::new(options.config()?);
            let raft = Raft::new(options.node.0, config, network.clone(), log.clone(), machine.clone())
                .await
                .map_err(StartError::raft)?;
            if vote.is_committed() && vote.leader_id().node_id == options.node.0 {
                succession::campaign_after_restart(&raft).await.map_err(StartError::raft)?;
            }
            Ok(MetaRaft {
                raft,
                network,
                seeds: Arc::new(options.seeds),
                discovery_addrs: options.discovery_addrs.into(),
                addr: options.addr.into(),
                is_yielding: Arc::default(),
                fence,
                disk: options.disk,
                log,
                machine,
                last_leader_contact: Arc::new(Mutex::new(LeaderContact { leader: None, at: Instant::now() })),
                election_seed: crate::runtime::next_random(),
            })
        })
    }

    /// Makes this member the only voter of a new group, unless it already belongs to one.
    ///
    /// # Errors
    /// Fails if Raft has stopped or the membership cannot be stored.
    pub fn initialize<'a>(&'a self, grpc_addr: &'a str) -> Pending<'a, Result<(), ProposeError>> {
        Box::pin(async move {
            if self.raft.is_initialized().await.map_err(ProposeError::from_fatal)? {
                return Ok(());
            }
            let members = BTreeMap::from([(self.node().0, BasicNode::new(grpc_addr))]);
            self.raft.initialize(members).await.map_err(|error| ProposeError::Unavailable(error.to_string()))
        })
    }

    /// Returns the gRPC service through which the other members reach this one.
    pub fn service(&self) -> RaftServer<impl predis_proto::raft::raft_server::Raft> {
        let service = Service {
            raft: self.raft.clone(),
            metadata: self.clone(),
            cluster: self.network.cluster.to_string(),
            node: self.node().0,
        };
        RaftServer::new(service)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns this member's id.
    pub fn node(&self) -> NodeId {
        self.network.me
    }

    /// Returns the disk on which this member stores its state.
    pub fn disk(&self) -> &MetadataDisk {
        &self.disk
    }

    /// Returns how much longer than usual a commit may take, judging by the recent syncs of this member's disk. Proposals add it
    /// to their timeouts, because each needless retry would occupy the disks for another sync.
    pub fn disk_allowance(&self) -> Duration {
        self.log.sync_timer().allowance()
    }

    /// Returns the metadata that this member has applied, which may lag behind the leader's.
    pub fn published(&self) -> Published {
        self.network.published.borrow().clone()
    }

    /// Subscribes to the metadata that this member applies.
    pub fn watch(&self) -> watch::Receiver<Published> {
        self.network.published.clone()
    }

    /// Returns the channels to the other members, which other services on the same port may share.
    pub fn channels(&self) -> &Arc<Channels> {
        &self.network.channels
    }

    /// Returns the current leader and term, as this member sees them.
    pub fn leadership(&self) -> Leadership {
        leadership(&self.raft.metrics().borrow_watched())
    }

    /// Waits until the leadership differs from `seen`, and returns it. Keeps waiting forever if Raft stops.
    pub fn leadership_changed(&self, seen: Leadership) -> Pending<'_, Leadership> {
        Box::pin(async move {
            let mut metrics = self.raft.metrics();
            loop {
                let now = leadership(&metrics.borrow_and_update());
                if now != seen {
                    return now;
                }
                if metrics.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        })
    }

    /// Returns a member's gRPC address: the one that it announced, else the committed one, else the one given at startup.
    pub fn address(&self, node: NodeId) -> Option<String> {
        let known = self.network.published.borrow().addresses.get(&node.0).cloned();
        let announced = self.network.address_hints.get(node.0, known.as_ref());
        announced.or(known).or_else(|| self.seeds.get(&node.0).cloned())
    }

    /// Returns the highest log index known to be replicated to `node`. Only the leader knows it.
    pub fn match_index(&self, node: NodeId) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.replication.as_ref()?.get(&node.0)?.map(|id| id.index)
    }

    /// Returns the voters, and all members including the learners.
    pub fn members(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters = membership.voter_ids().map(NodeId).collect();
        (voters, membership.nodes().map(|(id, _)| NodeId(*id)).collect())
    }

    /// Returns true if `nodes` are a majority of the voters. During joint consensus, that takes both the old and the new voters.
    pub fn is_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        quorum::is_majority(self.raft.metrics().borrow_watched().membership_config.membership(), nodes)
    }

    /// Returns true during joint consensus, which needs majorities of both the old and the new voters. Another call of
    /// [`MetaRaft::set_voters`] completes an interrupted change.
    pub fn is_joint(&self) -> bool {
        self.raft.metrics().borrow_watched().membership_config.membership().get_joint_config().len() > 1
    }

    /// Commits a command through the leader, and waits until this member has applied it. Does not wait if the command is rejected
    /// because this member was removed. The command is encoded in a version that every member can read: see
    /// [`predis_meta::ClusterState::metadata_version`].
    ///
    /// # Errors
    /// See [`ProposeError`]. Only after `Unavailable` is a retry always safe.
    pub fn propose<'a>(
        &'a self,
        command: &'a MetaCommand,
        timeout: Duration,
    ) -> Pending<'a, Result<CommittedCommand, ProposeError>> {
        Box::pin(async move {
            let timeout = timeout + self.disk_allowance();
            let proposal = Proposal { command: leader::encode(command, &self.published())?, term: None };
            // A failure can be ignored here, because `disk.error()` keeps reporting it until a flush succeeds.
            let _ = self.disk.flush().await;
            // With a full disk, a single-node cluster keeps log entries only in memory, where a crash loses them. That is acceptable
            // only for the node's own commands, which it proposes again after a restart.
            let disk_error = || {
                let error = self.disk.error().filter(|_| !command.is_from_node())?;
                Some(format!("node {} cannot store the cluster metadata: {error}", self.node()))
            };
            if let Some(error) = disk_error() {
                return Err(ProposeError::Unavailable(error));
            }
            if matches!(command.action, Action::IssueNode { .. }) {
                self.disk.set_sole_member(false);
            }
            let work = async {
                let (index, response) = self.propose_or_forward(proposal, timeout).await?;
                let committed = self.finish_proposal(index, response).await?;
                disk_error().map_or(Ok(committed), |error| Err(ProposeError::Unknown(error)))
            };
            let elapsed = |_| ProposeError::Unknown(format!("no reply within {timeout:?}"));
            tokio::time::timeout(timeout, work).await.map_err(elapsed)?
        })
    }

    /// Commits a command that takes effect only if this member appends it as the leader of `term`. Use it for decisions that
    /// depend on the leader's local state, such as lease expiry.
    ///
    /// # Errors
    /// Returns `Unavailable` if the term has ended. The command then never takes effect.
    pub fn propose_in_term<'a>(
        &'a self,
        command: &'a MetaCommand,
        term: u64,
        timeout: Duration,
    ) -> Pending<'a, Result<CommittedCommand, ProposeError>> {
        Box::pin(async move {
            let timeout = timeout + self.disk_allowance();
            let command = leader::encode(command, &self.published())?;
            let proposal = Proposal { command, term: Some(term) };
            let work = async {
                match self.propose_locally(proposal).await? {
                    LeaderResult::Done((index, response)) => self.finish_proposal(index, response).await,
                    LeaderResult::NotLeader(leader) => {
                        Err(ProposeError::Unavailable(format!("the leader is {leader:?}")))
                    }
                }
            };
            let elapsed = |_| ProposeError::Unknown(format!("no reply within {timeout:?}"));
            tokio::time::timeout(timeout, work).await.map_err(elapsed)?
        })
    }

    /// Waits until this member has applied a committed proposal, and returns its result. Returns at once if the response shows
    /// that this member was removed, because it then receives no more log entries.
    async fn finish_proposal(
        &self,
        index: u64,
        response: Response,
    ) -> Result<CommittedCommand, ProposeError> {
        let removed = Response::Applied(Err(Rejected::UnknownNode { node: self.node() }));
        if response != removed {
            self.wait_applied(index).await?;
        }
        match response {
            Response::Applied(result) => Ok(CommittedCommand { index, outcome: result? }),
            Response::Stale => Err(ProposeError::Unavailable("the leader's term has ended".into())),
            Response::Internal => Err(ProposeError::Unknown(format!("entry {index} is not a command"))),
        }
    }

    /// Performs a linearizable read: the result includes everything that was committed before the call.
    ///
    /// # Errors
    /// Returns `Unavailable` if no leader confirms its leadership in time.
    pub fn read(&self, timeout: Duration) -> Pending<'_, Result<Published, ProposeError>> {
        Box::pin(async move {
            if planted::active(Bug::ReadWithoutQuorum) {
                return Ok(self.published());
            }
            let work = async {
                let index = self.read_index(timeout).await?;
                self.wait_applied(index).await
            };
            let elapsed = |_| ProposeError::Unavailable(format!("no reply within {timeout:?}"));
            tokio::time::timeout(timeout, work).await.map_err(elapsed)?
        })
    }

    /// Like [`MetaRaft::read`], but waits up to half of `timeout` for an election to end. It is for users' requests, which are not
    /// retried, and which would otherwise report a transfer of leadership as the loss of the majority.
    ///
    /// # Errors
    /// Returns `Unavailable` if no leader confirms its leadership in time.
    pub fn read_after_election(&self, timeout: Duration) -> Pending<'_, Result<Published, ProposeError>> {
        Box::pin(async move {
            let started = Instant::now();
            let deadline = started + timeout / 2;
            let mut remaining = timeout;
            loop {
                let seen = self.leadership();
                let result = self.read(remaining).await;
                if result.is_ok() || Instant::now() >= deadline {
                    return result;
                }
                // A new leader may reject reads at first, and no change of leadership tells when it is ready.
                let retry_at = Instant::now() + self.network.timing.election_max / 2;
                let _ = tokio::time::timeout_at(retry_at.min(deadline), self.leadership_changed(seen)).await;
                // Whole milliseconds keep the error message readable.
                remaining =
                    timeout.saturating_sub(Duration::from_millis(started.elapsed().as_millis() as u64));
            }
        })
    }

    /// Confirms this member's leadership with a majority, in a round of heartbeats that starts after the call. Then waits until
    /// it has applied everything that was committed before that round.
    ///
    /// # Errors
    /// Returns `Unavailable` if this member is not the leader or cannot reach a majority.
    pub fn confirm_leadership(&self) -> Pending<'_, Result<Published, ProposeError>> {
        Box::pin(async move {
            match self.read_index_locally().await? {
                LeaderResult::Done(index) => self.wait_applied(index).await,
                LeaderResult::NotLeader(leader) => {
                    Err(ProposeError::Unavailable(format!("the leader is {leader:?}")))
                }
            }
        })
    }

    /// Adds a node as a learner. The call is idempotent.
    ///
    /// # Errors
    /// Returns `Unavailable` if this member is not the leader.
    pub fn add_learner<'a>(
        &'a self,
        node: NodeId,
        grpc_addr: &'a str,
    ) -> Pending<'a, Result<(), ProposeError>> {
        Box::pin(async move {
            let added = self.raft.add_learner(node.0, BasicNode::new(grpc_addr), false).await;
            added.map(|_| ()).map_err(|error| ProposeError::Unavailable(error.to_string()))
        })
    }

    /// Replaces the set of voters. Former voters remain as learners.
    ///
    /// # Errors
    /// Returns `Unavailable` if this member is not the leader or another membership change is in progress.
    pub fn set_voters<'a>(&'a self, voters: &'a BTreeSet<NodeId>) -> Pending<'a, Result<(), ProposeError>> {
        Box::pin(async move {
            let ids: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
            let changed = self.raft.change_membership(ids, true).await;
            changed.map(|_| ()).map_err(|error| ProposeError::Unavailable(error.to_string()))
        })
    }

    /// Stops replicating to a member that has left the cluster. It must not be a voter. A leader that removes itself steps down
    /// once the change is committed, and must make no further membership changes.
    ///
    /// # Errors
    /// Returns `Unavailable` if this member is not the leader or another membership change is in progress.
    pub fn remove_learner(&self, node: NodeId) -> Pending<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([node.0]));
            let changed = self.raft.change_membership(change, true).await;
            changed.map(|_| ()).map_err(|error| ProposeError::Unavailable(error.to_string()))
        })
    }

    /// Waits until Raft stops, as it does after a fatal error, and returns the reason. The node must then stop too.
    pub fn failed(&self) -> Pending<'_, String> {
        Box::pin(async move {
            let mut metrics = self.raft.metrics();
            loop {
                if let Err(fatal) = &metrics.borrow_and_update().running_state {
                    return fatal.to_string();
                }
                if metrics.changed().await.is_err() {
                    return "Raft stopped".to_owned();
                }
            }
        })
    }

    /// Stops the member.
    pub fn shutdown(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            self.disk.close();
            if let Err(error) = self.raft.shutdown().await {
                tracing::warn!(%error, "Raft did not stop cleanly");
            }
        })
    }

    /// Waits until this member has applied the log up to `index`.
    async fn wait_applied(&self, index: u64) -> Result<Published, ProposeError> {
        let mut published = self.network.published.clone();
        let seen = published.wait_for(|published| published.index >= index).await;
        seen.map(|published| published.clone()).map_err(|_| ProposeError::Unknown("Raft stopped".into()))
    }
}

fn leadership(metrics: &Metrics) -> Leadership {
    Leadership {
        leader: metrics.current_leader.map(NodeId),
        term: metrics.current_term,
        is_me: metrics.state == ServerState::Leader,
    }
}
