//! Operations that need the leader: proposals and ReadIndex requests. Other members forward them.

use super::MetaRaft;
use crate::{
    error::ProposeError,
    state_machine::Published,
    types::{Proposal, Response},
};
use openraft::{
    ReadPolicy,
    errors::{ClientWriteError, ForwardReason, RaftError},
};
use predis_io::disk::MAX_VALUE_BYTES;
use predis_meta::{MetaCommand, VersionTooOld, decode_command};
use predis_proto::raft::{
    ProposeRequest, ReadIndexRequest, propose_reply, raft_client::RaftClient, read_index_reply,
};
use predis_types::NodeId;
use std::{sync::atomic::Ordering::SeqCst, time::Duration};
use tokio::time::Instant;

/// The maximum encoded size of a proposal. It leaves space for the rest of the log entry within one stored value.
const MAX_PROPOSAL_BYTES: usize = MAX_VALUE_BYTES - 4096;

/// The maximum number of members to which a request is forwarded in search of the leader.
const MAX_HOPS: usize = 4;

/// How many times a read retries a ReadIndex request that has timed out.
const READ_RETRIES: usize = 2;

/// The result of asking this member for something that only a leader can do.
pub(crate) enum LeaderResult<T> {
    Done(T),
    NotLeader(Option<u64>),
}

impl MetaRaft {
    pub(super) async fn propose_or_forward(
        &self,
        proposal: Proposal,
        timeout: Duration,
    ) -> Result<(u64, Response), ProposeError> {
        let mut leader = match self.propose_locally(proposal.clone()).await? {
            LeaderResult::Done(done) => return Ok(done),
            LeaderResult::NotLeader(leader) => leader,
        };
        for _ in 0..MAX_HOPS {
            let addr = self.leader_address(leader)?;
            let request = ProposeRequest {
                cluster: self.network.cluster.to_string(),
                command: proposal.command.clone().into(),
            };
            let call = self.network.channels.call(&addr, timeout, |channel| async move {
                RaftClient::new(channel).propose(request).await
            });
            let reply = call.await.map_err(|error| ProposeError::from_call(&error))?;
            match reply.result {
                Some(propose_reply::Result::Committed(committed)) => {
                    let response = serde_json::from_slice(&committed.response)
                        .map_err(|error| ProposeError::Unknown(error.to_string()))?;
                    return Ok((committed.index, response));
                }
                Some(propose_reply::Result::NotLeader(hint)) => leader = leader_from_hint(hint.leader),
                None => return Err(ProposeError::Unknown("the leader sent an empty reply".into())),
            }
        }
        Err(ProposeError::Unavailable("the leader keeps changing".into()))
    }

    /// Returns the index that a linearizable read must see. A timeout is retried, because one late round of heartbeats does not
    /// mean that the majority is gone. An immediate failure, such as a refused connection, is returned at once.
    pub(super) async fn read_index(&self, timeout: Duration) -> Result<u64, ProposeError> {
        for _ in 0..READ_RETRIES {
            let started = Instant::now();
            let result = self.read_index_or_forward(timeout).await;
            if result.is_ok() || started.elapsed() < self.network.timing.reply_timeout {
                return result;
            }
        }
        self.read_index_or_forward(timeout).await
    }

    async fn read_index_or_forward(&self, timeout: Duration) -> Result<u64, ProposeError> {
        let mut leader = match self.read_index_locally().await? {
            LeaderResult::Done(index) => return Ok(index),
            LeaderResult::NotLeader(leader) => leader,
        };
        for _ in 0..MAX_HOPS {
            let addr = self.leader_address(leader)?;
            let request = ReadIndexRequest { cluster: self.network.cluster.to_string() };
            let call = self.network.channels.call(&addr, timeout, |channel| async move {
                RaftClient::new(channel).read_index(request).await
            });
            let reply = call.await.map_err(|error| ProposeError::Unavailable(error.to_string()))?;
            match reply.result {
                Some(read_index_reply::Result::Index(index)) => return Ok(index),
                Some(read_index_reply::Result::NotLeader(hint)) => leader = leader_from_hint(hint.leader),
                None => return Err(ProposeError::Unavailable("the leader sent an empty reply".into())),
            }
        }
        Err(ProposeError::Unavailable("the leader keeps changing".into()))
    }

    fn leader_address(&self, leader: Option<u64>) -> Result<String, ProposeError> {
        let Some(leader) = leader.map(NodeId) else {
            return Err(ProposeError::Unavailable("no leader is known".into()));
        };
        if leader == self.node() {
            return Err(ProposeError::Unavailable("this member just lost its leadership".into()));
        }
        self.address(leader)
            .ok_or_else(|| ProposeError::Unavailable(format!("the address of leader {leader} is unknown")))
    }

    /// Commits a proposal if this member is the leader. Rejects a command that some member could not decode or store, because
    /// such a log entry would stop that member.
    pub(crate) async fn propose_locally(
        &self,
        proposal: Proposal,
    ) -> Result<LeaderResult<(u64, Response)>, ProposeError> {
        let proposal = match self.reencode(proposal).await? {
            LeaderResult::Done(proposal) => proposal,
            LeaderResult::NotLeader(leader) => return Ok(LeaderResult::NotLeader(leader)),
        };
        let size = serde_json::to_vec(&proposal).map_or(usize::MAX, |encoded| encoded.len());
        if size > MAX_PROPOSAL_BYTES {
            let text = format!(
                "the command needs {size} bytes in the Raft log, and the limit is {MAX_PROPOSAL_BYTES}"
            );
            return Err(ProposeError::Invalid(text));
        }
        while !self.is_yielding.load(SeqCst) {
            match self.raft.client_write(proposal.clone()).await {
                Ok(written) => return Ok(LeaderResult::Done((written.log_id.index, written.data))),
                // openraft returns this error only before it appends the entry.
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                    if forward.reason != ForwardReason::LeaseExpired {
                        return Ok(LeaderResult::NotLeader(forward.leader_id));
                    }
                }
                // After `LogEntryDiscarded`, another leader may have the entry and still commit it.
                Err(error) => return Err(ProposeError::Unknown(error.to_string())),
            }
            // openraft appends nothing unless a majority has replied recently, and one slow sync is enough to prevent that. A round
            // of heartbeats renews the lease. If it fails, the next attempt finds out why, until the caller's timeout.
            if self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.is_err() {
                tokio::time::sleep(self.network.timing.heartbeat).await;
            }
        }
        Ok(LeaderResult::NotLeader(None))
    }

    /// Re-encodes a proposal in the metadata version that every member can read.
    async fn reencode(&self, proposal: Proposal) -> Result<LeaderResult<Proposal>, ProposeError> {
        let command = decode_command(proposal.command.as_bytes())
            .map_err(|error| ProposeError::Invalid(error.to_string()))?;
        let command = match encode(&command, &self.published()) {
            Ok(text) => text,
            // A new leader may not yet have applied the entry that enables a newer format, so catch up and try again.
            Err(VersionTooOld { .. }) => match self.read_index_locally().await? {
                LeaderResult::Done(index) => encode(&command, &self.wait_applied(index).await?)?,
                LeaderResult::NotLeader(leader) => return Ok(LeaderResult::NotLeader(leader)),
            },
        };
        Ok(LeaderResult::Done(Proposal { command, ..proposal }))
    }
}

/// Encodes a command in the version that every member can read, according to `published`.
pub(super) fn encode(command: &MetaCommand, published: &Published) -> Result<String, VersionTooOld> {
    let bytes = command.encode_at(published.state.metadata_version())?;
    Ok(String::from_utf8(bytes).expect("commands are encoded as JSON"))
}

fn leader_from_hint(leader: u64) -> Option<u64> {
    (leader != 0).then_some(leader)
}
