//! The coordinator's link to one node that holds locks for it: this node itself, or another one through a connection of its own.

use super::{
    Unit,
    locking::{Failure, renewal_interval, request},
    participant::{CallOptions, Committed, Participant, Writes},
    partition::encode_parts,
    protocol::{acquire_request, lock_request},
};
use crate::{Server, Session, proxy::Upstream, scripts::ClientHost};
use bytes::Bytes;
use predis_client::ExclusiveConnection;
use predis_engine::{Caller, LockRequest, Locking};
use predis_resp::{Protocol, Reply};
use predis_types::{NodeId, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;

/// What all links of one coordinator share.
#[derive(Clone, Copy)]
pub(super) struct Client<'a> {
    pub(super) server: &'a Arc<Server>,
    pub(super) session: &'a Arc<Session>,
    pub(super) upstream: &'a Upstream,
    pub(super) locking: Locking,
}

impl<'a> Client<'a> {
    pub(super) fn host(self) -> ClientHost<'a> {
        ClientHost::new(self.server, self.session)
    }
}

/// What a coordinator locks on one node.
pub(super) enum Claim<'a> {
    /// These targets, for calls.
    Targets(LockRequest),
    /// The keys of these parts, for a commit. They are in ascending order of partition.
    Parts(Vec<&'a Unit>),
}

/// What a node returns from its commit.
pub(super) enum CommitReplies {
    Local(Committed),
    /// One array of replies for each part.
    Remote(Vec<Reply>),
}

enum Channel {
    Local(Box<Participant>),
    Remote(ExclusiveConnection),
}

/// One node of a transaction across slots.
pub(super) struct Link<'a> {
    client: Client<'a>,
    pub(super) node: NodeId,
    /// What [`Link::lock`] locks next.
    pub(super) claim: Claim<'a>,
    /// Whether the tenant's memory was full on the node when it was last locked.
    pub(super) is_full: bool,
    /// Whether a call may have written on the node.
    pub(super) has_written: bool,
    /// It is `None` while no lock is held.
    channel: Option<Channel>,
    /// When the last request was sent that has confirmed the locks. They expire no earlier than their lifetime after it.
    confirmed_at: Mutex<Instant>,
}

impl<'a> Link<'a> {
    pub(super) fn new(client: Client<'a>, node: NodeId, claim: Claim<'a>) -> Link<'a> {
        Link {
            client,
            node,
            claim,
            has_written: false,
            is_full: false,
            channel: None,
            confirmed_at: Mutex::new(Instant::now()),
        }
    }

    /// Returns the parts that the node is to commit.
    pub(super) fn parts(&self) -> &[&'a Unit] {
        if let Claim::Parts(units) = &self.claim { units } else { &[] }
    }

    /// Returns true if the node knows the transaction.
    pub(super) fn is_open(&self) -> bool {
        self.channel.is_some()
    }

    /// Takes the locks of the claim, waiting for them for up to `max_wait`. Some may be held after a failure.
    pub(super) async fn lock(&mut self, max_wait: Duration) -> Result<(), Failure> {
        let Client { server, session, upstream, locking } = self.client;
        let sent_at = Instant::now();
        let mut channel = match self.channel.take() {
            Some(channel) => channel,
            None if self.node == server.context.node() => {
                Channel::Local(Box::new(Participant::new(server, session.tenant(), locking)))
            }
            None => Channel::Remote(upstream.exclusive(self.node).await?),
        };
        let result = self.send_claim(&mut channel, max_wait).await;
        self.channel = Some(channel);
        if result.as_ref().err().is_none_or(Failure::is_conflict) {
            self.confirm(sent_at);
        }
        result
    }

    async fn send_claim(&mut self, channel: &mut Channel, max_wait: Duration) -> Result<(), Failure> {
        let Client { server, session, locking, .. } = self.client;
        match (&self.claim, channel) {
            (Claim::Targets(locks), Channel::Local(participant)) => {
                self.is_full = participant.acquire(server, locks, max_wait).await?;
            }
            (Claim::Targets(locks), Channel::Remote(connection)) => {
                self.is_full =
                    send(connection, &acquire_request(locks, locking, max_wait)).await? == Reply::Integer(1);
            }
            (Claim::Parts(units), Channel::Local(participant)) => {
                // All parts reply in RESP3, as other nodes do, and the assembled replies are reshaped for the client.
                // The misses of all parts are assigned to the client together, once they have replied.
                let caller = Caller { protocol: Protocol::Resp3, client: None, ..session.caller() };
                let units = units.iter().copied().cloned().collect();
                if !participant.prepare(&self.client.host(), caller, units, max_wait).await? {
                    return Err(Failure::WatchChanged);
                }
            }
            (Claim::Parts(units), Channel::Remote(connection)) => {
                if send(connection, &lock_request(units, locking, max_wait)?).await? != Reply::ok() {
                    return Err(Failure::WatchChanged);
                }
            }
        }
        Ok(())
    }

    /// Returns the time after which the locks have to be renewed.
    pub(super) fn renewal_time(&self) -> Instant {
        *lock(&self.confirmed_at) + renewal_interval(self.client.server)
    }

    /// Extends the locks' lifetime, or fails if they have been lost.
    pub(super) async fn renew(&self) -> Result<(), Failure> {
        let sent_at = Instant::now();
        let verb = if let Claim::Parts(_) = self.claim { "LOCK" } else { "CALL" };
        match &self.channel {
            Some(Channel::Local(participant)) => participant.renew()?,
            Some(Channel::Remote(connection)) => drop(send(connection, &request(verb)).await?),
            None => {}
        }
        self.confirm(sent_at);
        Ok(())
    }

    /// Renews the locks whenever that is due, until it fails.
    pub(super) async fn keep_renewing(&self) {
        loop {
            tokio::time::sleep_until(self.renewal_time()).await;
            if self.renew().await.is_err() {
                return;
            }
        }
    }

    /// Executes parts on the node, and returns the replies to all of their commands.
    pub(super) async fn call(
        &self,
        caller: Caller,
        units: &[Unit],
        options: CallOptions,
    ) -> Result<Vec<Reply>, Failure> {
        let sent_at = Instant::now();
        let replies = match self.channel.as_ref().ok_or(Failure::Ambiguous)? {
            Channel::Local(participant) => {
                participant.call(self.client.server, caller, units, options).await?
            }
            Channel::Remote(connection) => {
                let mut args = request("CALL");
                args.extend(options.encode());
                encode_parts(&mut args, units.iter())?;
                match send(connection, &args).await? {
                    Reply::Array(replies) => Some(replies),
                    _ => None,
                }
            }
        };
        self.confirm(sent_at);
        replies.ok_or(Failure::WatchChanged)
    }

    fn confirm(&self, sent_at: Instant) {
        let mut confirmed_at = lock(&self.confirmed_at);
        *confirmed_at = sent_at.max(*confirmed_at);
    }

    /// Executes the claimed parts and unlocks. [`Failure::Contended`] means that the locks had been lost, and no part has run.
    pub(super) async fn commit(&mut self) -> Result<CommitReplies, Failure> {
        match self.channel.take().ok_or(Failure::Contended)? {
            Channel::Local(participant) => {
                Ok(CommitReplies::Local(participant.commit(&self.client.host()).await?))
            }
            Channel::Remote(connection) => {
                let Reply::Array(arrays) = send(&connection, &request("COMMIT")).await? else {
                    return Err(Failure::Ambiguous);
                };
                connection.recycle();
                Ok(CommitReplies::Remote(arrays))
            }
        }
    }

    /// Releases the locks. It fails only if writes that were to be undone may have stayed.
    pub(super) async fn unlock(&mut self, writes: Writes) -> Result<(), Failure> {
        let writes = if self.has_written { writes } else { Writes::Keep };
        let mut args = request("UNLOCK");
        match self.channel.take() {
            Some(Channel::Local(participant)) => participant.unlock(self.client.server, writes).await?,
            Some(Channel::Remote(connection)) if writes == Writes::Undo => {
                args.push("UNDO".into());
                send(&connection, &args).await?;
                connection.recycle();
            }
            Some(Channel::Remote(connection)) => {
                // The locks of a node that does not reply expire by themselves, and dropping the connection releases them too.
                let timeout = 2 * renewal_interval(self.client.server);
                if let Ok(Ok(_)) = tokio::time::timeout(timeout, send(&connection, &args)).await {
                    connection.recycle();
                }
            }
            None => {}
        }
        Ok(())
    }
}

/// Sends a request to a participant. Its error reply becomes a failure.
async fn send(connection: &ExclusiveConnection, args: &[Bytes]) -> Result<Reply, Failure> {
    match connection.call(args).await? {
        Reply::Error(line) => Err(Failure::of_error(line.into_owned())),
        reply => Ok(reply),
    }
}
