//! Runs a transaction across slots from the proxy endpoint, by two-phase locking.
//!
//! ```text
//! lock     on all nodes at once, without waiting
//!          if one is contended: release the nodes after it, wait for it, and try those again
//! commit   on all nodes at once; each executes its parts and releases their locks
//! ```
//! A transaction only waits for a lock while all that it holds come earlier in the order of (node, partition), so there are no
//! deadlocks. No part runs before all locks are held. Nothing is replicated before the commit, so a failure during the commit
//! can leave some parts applied; the client then gets AMBIGUOUS.

use super::{
    Unit,
    execute::{Outcome, encode_unit},
    participant::{Committed, MAX_LOCK_WAIT, Prepared, lock_lifetime},
    parts::Parts,
};
use crate::{
    Server, Session,
    connection::Connection,
    error::Error,
    proxy::{self, Upstream},
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_client::ExclusiveConnection;
use predis_engine::{Caller, OwnedCommand, TransactionReplies};
use predis_resp::{Protocol, Reply};
use predis_types::{NodeId, PartitionId, limits::MAX_ARGS};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// How long a transaction is retried while a partition has no reachable primary.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause before the second attempt. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(2);

/// The longest pause between attempts. A transaction that waits for a long command holds no locks during its pauses.
const MAX_BACKOFF: Duration = Duration::from_millis(500);

const PARTLY_APPLIED: &str = "AMBIGUOUS A node failed or a lock expired during EXEC: some commands of the transaction may have been executed";

/// Why an attempt did not lock or commit.
enum Failure {
    /// A watched key has changed.
    WatchChanged,
    /// Another transaction, a long command or a switchover holds a slot.
    Contended,
    /// A node cannot be reached, or is not the primary. The string is the error.
    Unavailable(String),
    /// The transaction is rejected, for example for lack of memory. The string is the error.
    Rejected(String),
    /// Some parts may have been applied.
    Ambiguous,
}

impl Failure {
    /// Classifies a participant's error line.
    fn of_error(line: String) -> Failure {
        match line.split(' ').next() {
            Some("TRYAGAIN") => Failure::Contended,
            Some("MOVED" | "CLUSTERDOWN" | "LOADING") => Failure::Unavailable(line),
            _ => Failure::Rejected(line),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::of_error(error.to_string())
    }
}

/// What all participants of a transaction share.
struct Coordinator<'a> {
    server: &'a Arc<Server>,
    session: &'a Arc<Session>,
    upstream: &'a Upstream,
    caller: Caller,
}

/// A node that is the primary of some of the transaction's partitions.
struct Participant<'a> {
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
    let results = match coordinator.retry(parts).await {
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

impl Coordinator<'_> {
    /// Makes attempts until one commits or fails for good.
    async fn retry<'p>(&self, parts: &'p Parts<'_>) -> Result<Vec<(Participant<'p>, Replies)>, Failure> {
        let mut backoff = FIRST_BACKOFF;
        let mut deadline = Instant::now() + UNAVAILABLE_TIMEOUT;
        loop {
            match self.attempt(parts).await {
                result if self.session.is_stopping() || self.session.is_killed() => return result,
                // As in Redis, a client waits for other clients' commands however long they take.
                Err(Failure::Contended) => deadline = Instant::now() + UNAVAILABLE_TIMEOUT,
                Err(Failure::Unavailable(_)) if Instant::now() < deadline => {}
                result => return result,
            }
            // The jitter keeps transactions that collided from colliding again.
            let jitter = (self.server.context.random() % 1024) as u32;
            tokio::time::sleep(backoff / 2 + backoff / 2 * jitter / 1024).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Locks and commits once. No lock is held when this returns.
    async fn attempt<'p>(&self, parts: &'p Parts<'_>) -> Result<Vec<(Participant<'p>, Replies)>, Failure> {
        let mut participants = self.participants(parts)?;
        if let Err(failure) = self.lock_all(&mut participants).await {
            join_all(participants.iter_mut().map(Participant::unlock)).await;
            return Err(failure);
        }
        let results = join_all(participants.iter_mut().map(|participant| participant.commit(self))).await;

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
    fn participants<'p>(&self, parts: &'p Parts<'_>) -> Result<Vec<Participant<'p>>, Failure> {
        let topology = self.server.context.topology.load();
        let mut by_node: BTreeMap<NodeId, Vec<&Unit>> = BTreeMap::new();
        for (partition, unit) in &parts.units {
            by_node.entry(topology.primary(*partition).ok_or(Error::NotServed)?).or_default().push(unit);
        }
        Ok(by_node.into_iter().map(|(node, units)| Participant { node, units, held: None }).collect())
    }

    /// Takes all locks. After a failure, some may still be held.
    async fn lock_all(&self, participants: &mut [Participant<'_>]) -> Result<(), Failure> {
        let mut unlocked = &mut *participants;
        while !unlocked.is_empty() {
            let attempts = unlocked.iter_mut().map(|participant| participant.lock(self, Duration::ZERO));
            for result in join_all(attempts).await {
                if !matches!(result, Err(Failure::Contended)) {
                    result?;
                }
            }
            let Some(index) = unlocked.iter().position(|participant| participant.held.is_none()) else {
                break;
            };
            let (earlier, later) = unlocked.split_at_mut(index + 1);
            join_all(later.iter_mut().map(Participant::unlock)).await;
            earlier[index].lock(self, MAX_LOCK_WAIT).await?;
            unlocked = later;
        }
        // A lock that expired during the commit would leave half a transaction, so old locks are confirmed first.
        let max_age = lock_lifetime(self.server) / 2;
        let is_old = |participant: &Participant<'_>| {
            participant.held.as_ref().is_some_and(|held| held.requested_at.elapsed() > max_age)
        };
        while participants.iter().any(is_old) {
            let started = Instant::now();
            let renewals = participants.iter_mut().map(|participant| participant.renew(self));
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

impl Participant<'_> {
    async fn lock(&mut self, coordinator: &Coordinator<'_>, max_wait: Duration) -> Result<(), Failure> {
        let Coordinator { server, session, upstream, caller } = *coordinator;
        let requested_at = Instant::now();
        let link = if self.node == server.context.node() {
            let units = self.units.iter().map(|unit| (*unit).clone()).collect();
            let prepared = Prepared::lock(server, session, caller, units, max_wait).await?;
            Link::Local(prepared.ok_or(Failure::WatchChanged)?)
        } else {
            let request = self.lock_request(max_wait)?;
            let connection = upstream.exclusive(self.node).await.map_err(unavailable)?;
            if let Err(failure) = expect_ok(connection.call(&request).await.map_err(unavailable)?) {
                connection.recycle();
                return Err(failure);
            }
            Link::Remote(connection)
        };
        self.held = Some(Held { link, requested_at });
        Ok(())
    }

    fn lock_request(&self, max_wait: Duration) -> Result<Vec<Bytes>, Error> {
        let mut args = vec!["PARTITION".into(), "LOCK".into(), max_wait.as_millis().to_string().into()];
        for unit in &self.units {
            let part = encode_unit(unit);
            args.push(part.len().to_string().into());
            args.extend(part);
        }
        // Splitting commands adds arguments, so this limit can be exceeded although that of the queue was not.
        if args.len() > MAX_ARGS { Err(Error::TooMuchQueued) } else { Ok(args) }
    }

    async fn renew(&mut self, coordinator: &Coordinator<'_>) -> Result<(), Failure> {
        let link = self.held.take().ok_or(Failure::Contended)?.link;
        let requested_at = Instant::now();
        match &link {
            Link::Local(prepared) => prepared.renew(coordinator.server)?,
            Link::Remote(connection) => {
                expect_ok(connection.call(&request("LOCK")).await.map_err(unavailable)?)?
            }
        }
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

    /// Executes the parts. [`Failure::Contended`] means that the locks had been lost, and that no part has run.
    async fn commit(&mut self, coordinator: &Coordinator<'_>) -> Result<Replies, Failure> {
        match self.held.take().ok_or(Failure::Contended)?.link {
            Link::Local(prepared) => {
                Ok(Replies::Local(prepared.commit(coordinator.server, coordinator.session).await?))
            }
            Link::Remote(connection) => {
                match connection.call(&request("COMMIT")).await.map_err(unavailable)? {
                    Reply::Array(arrays) => {
                        connection.recycle();
                        Ok(Replies::Remote(arrays))
                    }
                    Reply::Error(line) => Err(Failure::of_error(line.into_owned())),
                    _ => Err(Failure::Ambiguous),
                }
            }
        }
    }
}

fn request(subcommand: &'static str) -> [Bytes; 2] {
    ["PARTITION".into(), subcommand.into()]
}

/// Interprets the reply to PARTITION LOCK.
fn expect_ok(reply: Reply) -> Result<(), Failure> {
    match reply {
        Reply::Error(line) => Err(Failure::of_error(line.into_owned())),
        Reply::Null | Reply::NullArray => Err(Failure::WatchChanged),
        _ => Ok(()),
    }
}

fn unavailable(error: predis_client::CallError) -> Failure {
    Failure::Unavailable(format!("ERR proxy: {error}"))
}
