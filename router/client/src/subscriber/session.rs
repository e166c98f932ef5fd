//! A subscriber's connection to one node. It has one request outstanding at a time, and passes messages to the inbox meanwhile.

use super::{Change, Event, Message, Topic, inbox::Inbox};
use crate::{
    error::{CallError, Setback},
    mark::GAP_PUSH,
    redirect::{is_down, is_unknown_caller},
    upstream::{Mode, Upstream},
    wait::Goal,
};
use bytes::Bytes;
use predis_net::RespClient;
use predis_resp::Reply;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// The number of topics in one command. The node's confirmations are read only after the command has been written.
const TOPICS_PER_COMMAND: usize = 128;

/// The free space for each read, in bytes.
const READ_BYTES: usize = 16 << 10;

/// Whether a session is a subscriber's first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Opening {
    First,
    /// An earlier session may have received messages that have yet to reach this one's node.
    Reconnection,
}

/// Why a request on a session failed.
pub(super) enum Failure {
    /// The connection cannot be used.
    Connection(Setback),
    /// The node has rejected the client or the request.
    Rejected(CallError),
}

impl From<Setback> for Failure {
    fn from(cause: Setback) -> Failure {
        Failure::Connection(cause)
    }
}

pub(super) struct Session {
    addr: Arc<str>,
    client: RespClient,
    inbox: Arc<Inbox>,
    silence_limit: Duration,
    /// The events that arrive before the session is established. They must follow the gap that precedes the session.
    early_events: Option<Vec<Event>>,
}

impl Session {
    /// Connects to a node, and subscribes to `topics`. No event reaches the inbox until [`Session::start`].
    pub(super) async fn open(
        upstream: &Upstream,
        opening: Opening,
        topics: &[Topic],
        inbox: Arc<Inbox>,
        silence_limit: Duration,
    ) -> Result<Session, Failure> {
        let link =
            upstream.dial(Mode::Exclusive).await.map_err(|reason| match reason.into_error(upstream) {
                CallError::Unavailable { cause } => Failure::Connection(cause),
                error => Failure::Rejected(error),
            })?;
        let addr = upstream.addr.clone();
        let mut session =
            Session { addr, client: link.client, inbox, silence_limit, early_events: Some(Vec::new()) };
        session.check_node().await?;
        if opening == Opening::Reconnection {
            session.withhold_late_messages().await?;
        }
        session.change(Change::Subscribe, topics).await?;
        Ok(session)
    }

    /// Asks the node to withhold the messages that an earlier session may have received.
    async fn withhold_late_messages(&mut self) -> Result<(), Failure> {
        self.send(&["PARTITION", "RESUBSCRIBE"]).await?;
        match self.next_reply().await? {
            // Release 0.2.1 lacks the subcommand, and `rename-command` hides the command. Neither may keep the subscriber away.
            Reply::Error(line) if !line.starts_with("ERR unknown ") => {
                Err(Failure::Rejected(CallError::Server(line.into_owned())))
            }
            _ => Ok(()),
        }
    }

    /// Passes on the events that have arrived so far, and all later ones.
    pub(super) fn start(&mut self) {
        self.early_events.take().into_iter().flatten().for_each(|event| self.inbox.push(event));
    }

    /// Subscribes or unsubscribes, and waits for the confirmations.
    pub(super) async fn change(&mut self, change: Change, topics: &[Topic]) -> Result<(), Failure> {
        let verb = if change == Change::Subscribe { "subscribe" } else { "unsubscribe" };
        let of_one_kind = topics.chunk_by(|a, b| a.parts().0 == b.parts().0);
        let batches: Vec<&[Topic]> = of_one_kind.flat_map(|run| run.chunks(TOPICS_PER_COMMAND)).collect();
        for batch in batches {
            let mut args = vec![Bytes::from([batch[0].parts().0, verb].concat())];
            args.extend(batch.iter().map(|topic| topic.parts().1.clone()));
            self.send(&args).await?;
            for _ in batch {
                if let Reply::Error(line) = self.next_reply().await? {
                    return Err(Failure::Rejected(CallError::Server(line.into_owned())));
                }
            }
        }
        Ok(())
    }

    /// Fails if the node does not reply, or has no lease. Such a node may be cut off from the nodes that publish.
    pub(super) async fn check_node(&mut self) -> Result<(), Setback> {
        self.send(&["PARTITION", "ACKS", Goal::Replicated.keyword()]).await?;
        match self.next_reply().await? {
            Reply::Error(line) if is_down(&line) || is_unknown_caller(&line) => {
                Err(Setback::Refused { addr: self.addr.clone(), line: line.into_owned() })
            }
            // Any other error, as from a release that does not know the command, shows that the node is alive.
            _ => Ok(()),
        }
    }

    /// Receives messages until the connection fails. It is safe to cancel.
    pub(super) async fn receive(&mut self) -> Setback {
        loop {
            let result = match self.decode() {
                Ok(None) => self.read().await,
                // Nothing was requested, so the replies can no longer be paired with requests.
                Ok(Some(_)) => Err(self.lost()),
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                return error;
            }
        }
    }

    async fn send(&mut self, args: &[impl AsRef<[u8]>]) -> Result<(), Setback> {
        let written = timeout(self.silence_limit, self.client.send(&[args])).await;
        written.map_err(|_| self.silent())?.map_err(|_| self.lost())
    }

    /// Returns the next reply or confirmation.
    async fn next_reply(&mut self) -> Result<Reply, Setback> {
        loop {
            if let Some(reply) = self.decode()? {
                return Ok(reply);
            }
            let read = timeout(self.silence_limit, self.read()).await;
            read.map_err(|_| self.silent())??;
        }
    }

    async fn read(&mut self) -> Result<(), Setback> {
        let missing_bytes = self.client.decoder.awaited_bytes().saturating_sub(self.client.input.len());
        self.client.read_bytes = missing_bytes.max(READ_BYTES);
        self.client.fill().await.map_err(|_| self.lost())
    }

    /// Passes on the buffered events, up to the first frame that is a reply or a confirmation, which it returns.
    fn decode(&mut self) -> Result<Option<Reply>, Setback> {
        loop {
            let frame = self.client.buffered_reply();
            let Some(frame) = frame.map_err(|_| self.lost())? else { return Ok(None) };
            let Reply::Push(items) = &frame else { return Ok(Some(frame)) };
            if matches!(items.first(), Some(Reply::Bulk(kind)) if kind.ends_with(b"subscribe")) {
                return Ok(Some(frame));
            }
            match (to_event(items), &mut self.early_events) {
                (Some(event), Some(early_events)) => early_events.push(event),
                (Some(event), None) => self.inbox.push(event),
                (None, _) => {}
            }
        }
    }

    fn lost(&self) -> Setback {
        Setback::Lost { addr: self.addr.clone() }
    }

    fn silent(&self) -> Setback {
        Setback::Silent { addr: self.addr.clone() }
    }
}

/// Converts a push to an event, or returns `None` for an unknown kind.
fn to_event(push: &[Reply]) -> Option<Event> {
    use Reply::Bulk;
    let (topic, channel, payload) = match push {
        [Bulk(kind)] if kind == GAP_PUSH => return Some(Event::Gap),
        [Bulk(kind), Bulk(channel), Bulk(payload)] if kind == "message" => {
            (Topic::Channel(channel.clone()), channel, payload)
        }
        [Bulk(kind), Bulk(channel), Bulk(payload)] if kind == "smessage" => {
            (Topic::Sharded(channel.clone()), channel, payload)
        }
        [Bulk(kind), Bulk(pattern), Bulk(channel), Bulk(payload)] if kind == "pmessage" => {
            (Topic::Pattern(pattern.clone()), channel, payload)
        }
        _ => return None,
    };
    Some(Event::Message(Message { topic, channel: channel.clone(), payload: payload.clone() }))
}
