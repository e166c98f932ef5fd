//! Runs a transaction across slots from the proxy endpoint in two round trips, if each of its commands can be given to one
//! partition or split.
//!
//! ```text
//! lock     on all nodes, in the order of `locking.rs`
//! commit   on all nodes at once; each executes its parts and releases their locks
//! ```
//! No part runs before all locks are held. Nothing is replicated before the commit, so a failure during the commit can leave
//! some parts applied; the client then gets AMBIGUOUS.

use super::{
    Unit,
    execute::Outcome,
    locking::{Backoff, Failure, NodeToLock, lock_in_order, renewal_interval, request, unlock_all},
    participant::{Committed, Prepared},
    partition::encode_parts,
    parts::Parts,
};
use crate::{
    Server, Session,
    connection::Connection,
    error::Error,
    proxy::{self, Upstream},
    stats::CrossSlotUsage as Usage,
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_client::ExclusiveConnection;
use predis_engine::{Caller, OwnedCommand, TransactionReplies};
use predis_resp::{CommandId, Protocol, Reply};
use predis_types::{NodeId, PartitionId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

pub(super) const PARTLY_APPLIED: &str = "AMBIGUOUS A node failed or a lock expired during EXEC: some commands of the transaction may have been executed";

/// What all participants of a transaction share.
struct Coordinator<'a> {
    server: &'a Arc<Server>,
    session: &'a Arc<Session>,
    upstream: &'a Upstream,
    caller: Caller,
}

/// A node that is the primary of some of the transaction's partitions.
struct Participant<'a> {
    coordinator: &'a Coordinator<'a>,
    node: NodeId,
    /// Its parts, in ascending order of partition.
    units: Vec<&'a Unit>,
    /// Its locks, if they are held.
    held: Option<Held>,
}

struct Held {
    link: Link,
    /// When the request that took or last renewed the locks was sent. They expire no earlier than their lifetime after it.
    requested_at: Instant,
}

enum Link {
    Local(Prepared),
    Remote(ExclusiveConnection),
}

/// What a participant returns from its commit.
enum Replies {
    Local(Committed),
    /// One array of replies for each part.
    Remote(Vec<Reply>),
}

/// Executes the parts of a transaction, whose commands are `commands`.
pub(super) async fn run(
    connection: &mut Connection,
    commands: &[OwnedCommand],
    parts: &Parts<'_>,
) -> Result<Outcome, Error> {
    let (server, session) = (connection.server.clone(), connection.session.clone());
    let upstream = server.proxy.upstream(&session)?;
    let caller = session.caller();
    connection.record_forwarded_writes(commands);
    server.cache_forwarded_scripts(caller.tenant, commands);
    // All parts reply in RESP3, as other nodes do, and the assembled replies are reshaped for the client.
    let coordinator = Coordinator {
        server: &server,
        session: &session,
        upstream: &upstream,
        caller: Caller { protocol: Protocol::Resp3, ..caller },
    };
    let mut usage = Usage { calls: 1, ..Usage::default() };
    let results = coordinator.retry(parts, &mut usage).await;
    server.stats.cross_slot.record(CommandId::Exec, "", usage);
    let results = match results {
        Ok(results) => results,
        Err(Failure::WatchChanged) => return Ok(Outcome::Instead(Reply::NullArray)),
        Err(Failure::Contended) => return Err(Error::Aborted(Error::TryAgain.to_string())),
        Err(Failure::Unavailable(error) | Failure::Rejected(error)) => return Err(Error::Aborted(error)),
        Err(Failure::Ambiguous) => return Err(Error::Raw(PARTLY_APPLIED.to_owned())),
    };

    let took_us = connection.now_us().saturating_sub(connection.started_us);
    let mut by_partition: BTreeMap<PartitionId, Vec<Reply>> = BTreeMap::new();
    for (participant, replies) in results {
        let partitions = participant.units.iter().map(|unit| unit.location.partition);
        match replies {
            Replies::Local(committed) => {
                committed.measure(connection, took_us);
                let decode = |replies: TransactionReplies| replies.buffer.into_replies().unwrap_or_default();
                by_partition.extend(partitions.zip(committed.replies.into_iter().map(decode)));
            }
            Replies::Remote(arrays) => {
                for command in participant.units.iter().flat_map(|unit| &unit.commands) {
                    proxy::record_forwarded(&server, connection.session.id, command, caller.tracked_reader);
                }
                let elements = |reply| if let Reply::Array(replies) = reply { replies } else { Vec::new() };
                by_partition.extend(partitions.zip(arrays.into_iter().map(elements)));
            }
        }
    }
    let replies = parts.assemble(by_partition).ok_or_else(|| Error::Raw(PARTLY_APPLIED.to_owned()))?;
    Ok(Outcome::forwarded(commands, replies, caller.protocol))
}

impl<'a> Coordinator<'a> {
    /// Makes attempts until one commits or fails for good.
    async fn retry(
        &'a self,
        parts: &'a Parts<'_>,
        usage: &mut Usage,
    ) -> Result<Vec<(Participant<'a>, Replies)>, Failure> {
        let began = Instant::now();
        let mut backoff = Backoff::new();
        loop {
            let locked = self.lock(parts).await;
            usage.lock_wait = began.elapsed();
            let result = match locked {
                Ok(participants) => Coordinator::commit(participants).await,
                Err(failure) => Err(failure),
            };
            match result {
                Ok(results) => return Ok(results),
                Err(failure) => backoff.wait(self.server, self.session, failure).await?,
            }
        }
    }

    /// Takes all locks. No lock is held after a failure.
    async fn lock(&'a self, parts: &'a Parts<'_>) -> Result<Vec<Participant<'a>>, Failure> {
        let mut participants = self.participants(parts)?;
        let mut result = lock_in_order(&mut participants).await;
        if result.is_ok() {
            result = self.confirm_old_locks(&mut participants).await;
        }
        if result.is_err() {
            unlock_all(&mut participants).await;
        }
        result.map(|()| participants)
    }

    /// Executes the parts. No lock is held when this returns.
    async fn commit(
        mut participants: Vec<Participant<'a>>,
    ) -> Result<Vec<(Participant<'a>, Replies)>, Failure> {
        let results = join_all(participants.iter_mut().map(|participant| participant.commit())).await;

        // If no part can have written anything, the transaction is safe to start again.
        let may_have_written = participants.iter().zip(&results).any(|(participant, result)| {
            !matches!(result, Err(Failure::Contended))
                && participant.units.iter().any(|unit| unit.may_write())
        });
        match results.into_iter().collect::<Result<Vec<_>, _>>() {
            Ok(replies) => Ok(participants.into_iter().zip(replies).collect()),
            Err(_) if may_have_written => Err(Failure::Ambiguous),
            Err(Failure::Contended) => Err(Failure::Contended),
            // A read may have been what made its node fail, so it is not sent to the next primary.
            Err(_) => Err(Failure::Rejected(Error::ClusterDown.to_string())),
        }
    }

    /// Groups the parts by their primary, in ascending order of node.
    fn participants(&'a self, parts: &'a Parts<'_>) -> Result<Vec<Participant<'a>>, Failure> {
        let topology = self.server.context.topology.load();
        let mut by_node: BTreeMap<NodeId, Vec<&Unit>> = BTreeMap::new();
        for (partition, unit) in &parts.units {
            by_node.entry(topology.primary(*partition).ok_or(Error::NotServed)?).or_default().push(unit);
        }
        Ok(by_node
            .into_iter()
            .map(|(node, units)| Participant { coordinator: self, node, units, held: None })
            .collect())
    }

    /// Renews the locks if any is old. A lock that expired during the commit would leave half a transaction.
    async fn confirm_old_locks(&self, participants: &mut [Participant<'_>]) -> Result<(), Failure> {
        let max_age = renewal_interval(self.server);
        let is_old = |participant: &Participant<'_>| {
            participant.held.as_ref().is_some_and(|held| held.requested_at.elapsed() > max_age)
        };
        while participants.iter().any(is_old) {
            let started = Instant::now();
            let renewals = participants.iter_mut().map(|participant| participant.renew());
            join_all(renewals).await.into_iter().collect::<Result<(), _>>()?;
            if started.elapsed() > max_age {
                return Err(Failure::Unavailable(
                    "ERR proxy: a node is too slow to renew its locks".to_owned(),
                ));
            }
        }
        Ok(())
    }
}

impl NodeToLock for Participant<'_> {
    async fn lock(&mut self, max_wait: Duration) -> Result<(), Failure> {
        let Coordinator { server, session, upstream, caller } = *self.coordinator;
        let requested_at = Instant::now();
        let link = if self.node == server.context.node() {
            let units = self.units.iter().map(|unit| (*unit).clone()).collect();
            let prepared = Prepared::lock(server, session, caller, units, max_wait).await?;
            Link::Local(prepared.ok_or(Failure::WatchChanged)?)
        } else {
            let request = self.lock_request(max_wait)?;
            let connection = upstream.exclusive(self.node).await?;
            if let Err(failure) = expect_ok(connection.call(&request).await?) {
                connection.recycle();
                return Err(failure);
            }
            Link::Remote(connection)
        };
        self.held = Some(Held { link, requested_at });
        Ok(())
    }

    async fn unlock(&mut self) {
        // Dropping the link releases the locks too, but closes the connection.
        if let Some(Held { link: Link::Remote(connection), .. }) = self.held.take()
            && connection.call(&request("UNLOCK")).await == Ok(Reply::ok())
        {
            connection.recycle();
        }
    }
}

impl Participant<'_> {
    fn lock_request(&self, max_wait: Duration) -> Result<Vec<Bytes>, Error> {
        let mut args = request("LOCK");
        args.push(max_wait.as_millis().to_string().into());
        encode_parts(&mut args, self.units.iter().copied()).map(|()| args)
    }

    async fn renew(&mut self) -> Result<(), Failure> {
        let link = self.held.take().ok_or(Failure::Contended)?.link;
        let requested_at = Instant::now();
        match &link {
            Link::Local(prepared) => prepared.renew(self.coordinator.server)?,
            Link::Remote(connection) => expect_ok(connection.call(&request("LOCK")).await?)?,
        }
        self.held = Some(Held { link, requested_at });
        Ok(())
    }

    /// Executes the parts. [`Failure::Contended`] means that the locks had been lost, and that no part has run.
    async fn commit(&mut self) -> Result<Replies, Failure> {
        let coordinator = self.coordinator;
        match self.held.take().ok_or(Failure::Contended)?.link {
            Link::Local(prepared) => {
                Ok(Replies::Local(prepared.commit(coordinator.server, coordinator.session).await?))
            }
            Link::Remote(connection) => match connection.call(&request("COMMIT")).await? {
                Reply::Array(arrays) => {
                    connection.recycle();
                    Ok(Replies::Remote(arrays))
                }
                Reply::Error(line) => Err(Failure::of_error(line.into_owned())),
                _ => Err(Failure::Ambiguous),
            },
        }
    }
}

/// Interprets the reply to PARTITION LOCK.
fn expect_ok(reply: Reply) -> Result<(), Failure> {
    match reply {
        Reply::Error(line) => Err(Failure::of_error(line.into_owned())),
        Reply::Null | Reply::NullArray => Err(Failure::WatchChanged),
        _ => Ok(()),
    }
}
