//! The coordinator's link to one node that holds locks for it: this node itself, or another one through a connection of its own.

use super::participant::{CallOptions, Participant};
use crate::{
    Server, Session,
    proxy::Upstream,
    transaction::{
        Unit,
        locking::{Failure, NodeToLock, renewal_interval, request},
        partition::encode_parts,
    },
};
use bytes::Bytes;
use predis_client::ExclusiveConnection;
use predis_engine::{Caller, HeldSlots, LockRequest};
use predis_resp::Reply;
use predis_types::{NodeId, lock};
use std::{sync::Mutex, time::Duration};
use tokio::time::Instant;

/// What all links of one coordinator share.
#[derive(Clone, Copy)]
pub(super) struct Client<'a> {
    pub(super) server: &'a Server,
    pub(super) session: &'a Session,
    pub(super) upstream: &'a Upstream,
}

enum Channel {
    Local(Participant),
    Remote(ExclusiveConnection),
}

/// One node of an interactive transaction.
pub(super) struct Link<'a> {
    client: Client<'a>,
    pub(super) node: NodeId,
    /// What [`NodeToLock::lock`] locks next.
    pub(super) request: LockRequest,
    /// Whether the tenant's memory was full on the node when it was last locked.
    pub(super) is_full: bool,
    /// It is `None` while no lock is held.
    channel: Option<Channel>,
    /// When the last request was sent that has confirmed the locks. They expire no earlier than their lifetime after it.
    confirmed_at: Mutex<Instant>,
}

impl<'a> Link<'a> {
    pub(super) fn new(client: Client<'a>, node: NodeId, request: LockRequest) -> Link<'a> {
        Link {
            client,
            node,
            request,
            is_full: false,
            channel: None,
            confirmed_at: Mutex::new(Instant::now()),
        }
    }

    /// Creates the link to this node, for locks that it holds already.
    pub(super) fn adopt(client: Client<'a>, locks: HeldSlots) -> Link<'a> {
        let channel = Some(Channel::Local(Participant::with_locks(locks)));
        Link { channel, ..Link::new(client, client.server.context.node(), LockRequest::Slots(Vec::new())) }
    }

    /// Returns the time after which the locks have to be renewed.
    pub(super) fn renewal_time(&self) -> Instant {
        *lock(&self.confirmed_at) + renewal_interval(self.client.server)
    }

    /// Extends the locks' lifetime, or fails if they have been lost.
    pub(super) async fn renew(&self) -> Result<(), Failure> {
        let sent_at = Instant::now();
        match &self.channel {
            Some(Channel::Local(participant)) => participant.renew()?,
            Some(Channel::Remote(connection)) => drop(send(connection, &request("CALL")).await?),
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
}

impl NodeToLock for Link<'_> {
    async fn lock(&mut self, max_wait: Duration) -> Result<(), Failure> {
        let Client { server, session, upstream } = self.client;
        let sent_at = Instant::now();
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None if self.node == server.context.node() => Channel::Local(Participant::new(server, session)),
            None => Channel::Remote(upstream.exclusive(self.node).await?),
        };
        let is_full = match self.channel.insert(channel) {
            Channel::Local(participant) => {
                participant.acquire(server, &self.request, max_wait).await.map_err(Failure::from)
            }
            Channel::Remote(connection) => {
                let reply = send(connection, &acquire_request(&self.request, max_wait)).await;
                reply.map(|reply| reply == Reply::Integer(1))
            }
        };
        if matches!(is_full, Ok(_) | Err(Failure::Contended)) {
            self.confirm(sent_at);
        }
        self.is_full = is_full?;
        Ok(())
    }

    async fn unlock(&mut self) {
        match self.channel.take() {
            Some(Channel::Local(participant)) => participant.unlock(self.client.server).await,
            Some(Channel::Remote(connection)) => {
                // The locks of a node that does not reply expire by themselves, and dropping the connection releases them too.
                let unlock = request("UNLOCK");
                let reply =
                    tokio::time::timeout(2 * renewal_interval(self.client.server), connection.call(&unlock))
                        .await;
                if matches!(reply, Ok(Ok(reply)) if reply == Reply::ok()) {
                    connection.recycle();
                }
            }
            None => {}
        }
    }
}

fn acquire_request(locks: &LockRequest, max_wait: Duration) -> Vec<Bytes> {
    let (kind, numbers): (_, Vec<u16>) = match locks {
        LockRequest::Slots(slots) => ("SLOTS", slots.iter().map(|slot| slot.number()).collect()),
        LockRequest::Partitions(partitions) => ("PARTITIONS", partitions.iter().map(|id| id.0).collect()),
    };
    let mut args = request("ACQUIRE");
    args.extend([max_wait.as_millis().to_string().into(), kind.into()]);
    args.extend(numbers.iter().map(|number| Bytes::from(number.to_string())));
    args
}

/// Sends a request to a participant. Its error reply becomes a failure.
async fn send(connection: &ExclusiveConnection, args: &[Bytes]) -> Result<Reply, Failure> {
    match connection.call(args).await? {
        Reply::Error(line) => Err(Failure::of_error(line.into_owned())),
        reply => Ok(reply),
    }
}
