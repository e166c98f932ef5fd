//! Subscriptions to channels, as a stream that survives the loss of its node.
//!
//! ```text
//! Subscriber --subscribe, unsubscribe--> worker --session: one dedicated connection--> any node
//!            <---------- inbox ---------'          lost? Disconnected, another node, subscribe again, Gap
//! ```
//! Every node receives every message, including those of sharded channels, so one connection serves all subscriptions.

mod inbox;
mod session;
mod worker;

use crate::{
    client::Client,
    error::{CallError, Setback},
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use inbox::Inbox;
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::timeout,
};
use worker::{Request, Worker};

/// Something to subscribe to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Topic {
    /// One channel, as with SUBSCRIBE.
    Channel(Bytes),
    /// All channels that match a glob pattern, as with PSUBSCRIBE.
    Pattern(Bytes),
    /// One sharded channel, as with SSUBSCRIBE.
    Sharded(Bytes),
}

impl Topic {
    /// Returns the topic for one channel.
    pub fn channel(name: impl AsRef<[u8]>) -> Topic {
        Topic::Channel(Bytes::copy_from_slice(name.as_ref()))
    }

    /// Returns the topic for all channels that match a glob pattern.
    pub fn pattern(pattern: impl AsRef<[u8]>) -> Topic {
        Topic::Pattern(Bytes::copy_from_slice(pattern.as_ref()))
    }

    /// Returns the topic for one sharded channel.
    pub fn sharded(name: impl AsRef<[u8]>) -> Topic {
        Topic::Sharded(Bytes::copy_from_slice(name.as_ref()))
    }

    /// Returns the prefix of this kind's commands and pushes, and the channel or pattern.
    fn parts(&self) -> (&'static str, &Bytes) {
        match self {
            Topic::Channel(name) => ("", name),
            Topic::Pattern(name) => ("p", name),
            Topic::Sharded(name) => ("s", name),
        }
    }
}

/// A published message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The subscription that the message matches. A message that matches several arrives once for each.
    pub topic: Topic,
    /// The channel to which the message was published.
    pub channel: Bytes,
    /// The content of the message.
    pub payload: Bytes,
}

/// An item of a [`Subscriber`]'s stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A message has arrived.
    Message(Message),
    /// The connection is lost, so messages are being missed. The subscriber reconnects by itself, and then yields
    /// [`Event::Gap`].
    Disconnected(Setback),
    /// Messages may have been missed before this point, and all subscriptions are active. This is the moment to reload whatever
    /// the messages keep up to date.
    Gap,
}

/// A stream of the messages for some topics. It never ends, and dropping it ends all of its subscriptions.
///
/// Up to 32 MiB of messages wait to be read. Further ones are dropped, and replaced with an [`Event::Gap`].
///
/// ```no_run
/// # async fn example(client: predis_client::Client) -> Result<(), predis_client::CallError> {
/// use predis_client::{Event, Topic};
///
/// let mut subscriber = client.subscribe([Topic::channel("news"), Topic::pattern("alerts.*")]).await?;
/// while let Some(event) = subscriber.next_event().await {
///     match event {
///         Event::Message(message) => println!("{:?}: {:?}", message.channel, message.payload),
///         Event::Gap => println!("messages may have been missed"),
///         _ => {}
///     }
/// }
/// # Ok(()) }
/// ```
pub struct Subscriber {
    client: Client,
    inbox: Arc<Inbox>,
    requests: mpsc::UnboundedSender<Request>,
    _worker: JoinSet<()>,
}

/// Whether a request adds subscriptions or removes them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Subscribe,
    Unsubscribe,
}

impl Client {
    /// Subscribes to topics on a dedicated connection. Every message that is published after this returns is either delivered,
    /// or covered by an [`Event::Gap`].
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn subscribe(&self, topics: impl IntoIterator<Item = Topic>) -> Result<Subscriber, CallError> {
        let inbox = Arc::new(Inbox::default());
        let mut worker = Worker::new(self.clone(), topics.into_iter().collect(), inbox.clone());
        let session = worker.connect_first().await?;
        let (requests, receiver) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        tasks.spawn(worker.run(session, receiver));
        Ok(Subscriber { client: self.clone(), inbox, requests, _worker: tasks })
    }
}

impl Subscriber {
    /// Returns the next event. Cancelling the call loses none.
    pub async fn next_event(&mut self) -> Option<Event> {
        self.next().await
    }

    /// Adds subscriptions, and waits until the node has confirmed them.
    ///
    /// # Errors
    /// See [`CallError`]. After [`CallError::Deadline`], the subscriptions still take effect when the subscriber has reconnected.
    pub async fn subscribe(&self, topics: impl IntoIterator<Item = Topic>) -> Result<(), CallError> {
        self.request(Change::Subscribe, topics.into_iter().collect()).await
    }

    /// Removes subscriptions. The stream still yields the messages that have already arrived.
    ///
    /// # Errors
    /// As for [`Subscriber::subscribe`].
    pub async fn unsubscribe(&self, topics: impl IntoIterator<Item = Topic>) -> Result<(), CallError> {
        self.request(Change::Unsubscribe, topics.into_iter().collect()).await
    }

    async fn request(&self, change: Change, topics: Vec<Topic>) -> Result<(), CallError> {
        let limit = self.client.limit();
        let (reply_to, result) = oneshot::channel();
        // The worker only ends with its runtime. The result channel is then closed too.
        let _ = self.requests.send(Request { change, topics, reply_to });
        let result = timeout(limit, result).await.ok().and_then(Result::ok);
        result.unwrap_or(Err(CallError::Deadline { limit, last: None }))
    }
}

impl Stream for Subscriber {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        self.inbox.poll_pop(cx).map(Some)
    }
}

impl fmt::Debug for Subscriber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscriber").field("client", &self.client).finish_non_exhaustive()
    }
}
