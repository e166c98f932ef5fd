//! The Pub/Sub subscriptions on this node. Each tenant has its own channels.
//!
//! Every message is sent to every node, even for a sharded channel, so a subscription stays valid when its slot moves.
//! Confirmations are queued in the same way as messages and under the same lock, so a client never receives a message
//! before the confirmation of its subscription or after the confirmation of its end.
//!
//! Each node also [announces](announce) its numbers of subscribers to the others, which keep them in [`remote`].

mod announce;
mod audience;
mod remote;
mod resubscription;

pub(crate) use announce::repair_announcements;

use crate::clients::pushes::SharedMemory;
use crate::clients::session::Session;
use crate::cluster::cluster_bus::ClusterBus;
use crate::error::Error;
use crate::pubsub::notifications::EventClasses;
use announce::{Announcer, SubscriberCount};
use arc_swap::ArcSwap;
use audience::{Audience, Message, Recipient};
use bytes::Bytes;
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_resp::Reply;
use predis_resp::glob_matches;
use predis_types::{TenantId, lock};
use remote::RemoteSubscriptions;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

/// The limit on the memory that the subscriptions of one connection use.
const MAX_SUBSCRIPTION_BYTES: usize = 64 << 20;

/// The approximate memory that one subscription uses in addition to its name.
const SUBSCRIPTION_OVERHEAD_BYTES: usize = 256;

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SubscriptionKind {
    /// SUBSCRIBE.
    Channel,
    /// PSUBSCRIBE.
    Pattern,
    /// SSUBSCRIBE.
    Sharded,
}

impl SubscriptionKind {
    /// All kinds, in the order of their discriminants.
    pub(crate) const ALL: [SubscriptionKind; 3] =
        [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Sharded];

    /// Returns the kind of channel, plain or sharded, to which a cluster bus message refers.
    pub(crate) fn of_message(message: &Note) -> SubscriptionKind {
        if message.is_sharded { SubscriptionKind::Sharded } else { SubscriptionKind::Channel }
    }

    /// Builds a push whose first element is `word` with this kind's prefix, such as `subscribe` or `psubscribe`.
    fn build_push(self, word: &str, rest: impl IntoIterator<Item = Reply>) -> Reply {
        let prefix = ["", "p", "s"][self as usize];
        Reply::Push([Reply::bulk([prefix, word].concat())].into_iter().chain(rest).collect())
    }
}

/// The subscriptions of one connection.
#[derive(Default)]
pub(crate) struct Subscriptions {
    /// The subscribed channels or patterns, indexed by kind. Each maps to the client's tenant at the time of subscribing.
    names: [BTreeMap<Bytes, TenantId>; 3],
    size_bytes: usize,
}

/// The number of subscriptions of each kind that one client has.
pub(crate) struct SubscriptionCounts {
    pub(crate) channels: usize,
    pub(crate) patterns: usize,
    pub(crate) sharded: usize,
}

impl Subscriptions {
    /// Returns the numbers of subscribed channels, patterns and sharded channels.
    pub(crate) fn counts(&self) -> SubscriptionCounts {
        let [channels, patterns, sharded] = self.names.each_ref().map(BTreeMap::len);
        SubscriptionCounts { channels, patterns, sharded }
    }

    /// Returns true if `is_allowed` accepts every subscription. It gets the name, and whether that is a pattern.
    pub(crate) fn all(&self, is_allowed: impl Fn(&[u8], bool) -> bool) -> bool {
        SubscriptionKind::ALL.into_iter().all(|kind| {
            self.names[kind as usize].keys().all(|name| is_allowed(name, kind == SubscriptionKind::Pattern))
        })
    }

    /// Builds the push that confirms a subscription or its end. As in Redis, sharded channels are counted separately.
    fn confirmation(&self, kind: SubscriptionKind, word: &str, name: Option<Bytes>) -> Reply {
        let SubscriptionCounts { channels, patterns, sharded } = self.counts();
        let count = if kind == SubscriptionKind::Sharded { sharded } else { channels + patterns };
        kind.build_push(word, [name.map_or(Reply::Null, Reply::Bulk), Reply::Integer(count as i64)])
    }
}

/// The subscribers on one node, for each tenant, kind of subscription, and channel or pattern.
type SubscriptionTable<T> = BTreeMap<(TenantId, SubscriptionKind), BTreeMap<Bytes, T>>;

/// The Pub/Sub state of one incarnation of a node.
#[derive(Default)]
pub struct Channels {
    subscribers: Mutex<SubscriptionTable<Audience>>,
    /// Counts the messages and MONITOR lines that clients have yet to receive.
    pub(crate) message_memory: SharedMemory,
    /// The value of `notify-keyspace-events` for each tenant that has one.
    pub(crate) notification_classes: ArcSwap<BTreeMap<TenantId, EventClasses>>,
    /// Whether any tenant has a value for `notify-keyspace-events`.
    pub(crate) has_notifications: AtomicBool,
    /// The cluster bus, which carries messages to the other nodes.
    pub bus: ClusterBus,
    /// The numbers of subscribers on the other nodes.
    pub(crate) remote: RemoteSubscriptions,
    announcer: Announcer,
    /// The version of the latest [`resubscription`]. A message that has seen it is withheld from no subscriber.
    latest_resubscription: AtomicU64,
}

impl Channels {
    /// Subscribes a client to `names`, and queues a confirmation for each.
    ///
    /// # Errors
    /// Fails without subscribing to anything if the client's subscriptions could exceed [`MAX_SUBSCRIPTION_BYTES`].
    pub(crate) fn subscribe(
        &self,
        session: &Arc<Session>,
        kind: SubscriptionKind,
        names: &[Bytes],
    ) -> Result<(), Error> {
        let mut subscribers = lock(&self.subscribers);
        let mut subscriptions = lock(&session.subscriptions);
        let tenant = session.tenant();
        let added_bytes: usize = names.iter().map(|name| name.len() + SUBSCRIPTION_OVERHEAD_BYTES).sum();
        if subscriptions.size_bytes + added_bytes > MAX_SUBSCRIPTION_BYTES {
            return Err(Error::Message(
                "the subscriptions of this connection would exceed the limit of 64 MiB",
            ));
        }
        session.is_subscriber.store(true, Relaxed);
        let mut changes = Vec::new();
        for name in names {
            let is_new = subscriptions.names[kind as usize].insert(name.clone(), tenant).is_none();
            if is_new {
                subscriptions.size_bytes += name.len() + SUBSCRIPTION_OVERHEAD_BYTES;
                let by_name = subscribers.entry((tenant, kind)).or_default();
                let sessions = &mut by_name.entry(name.clone()).or_default().sessions;
                sessions.insert(session.id, session.clone());
                changes.push(SubscriberCount {
                    tenant,
                    kind,
                    name: name.clone(),
                    count: sessions.len() as u64,
                });
            }
            session.push_message(&subscriptions.confirmation(kind, "subscribe", Some(name.clone())));
        }
        self.announce_changes(session, changes);
        Ok(())
    }

    /// Unsubscribes a client from `names`, or from everything of this kind if `names` is empty. Passes each confirmation
    /// to `confirm`.
    pub(crate) fn unsubscribe(
        &self,
        session: &Session,
        kind: SubscriptionKind,
        names: &[Bytes],
        mut confirm: impl FnMut(Reply),
    ) {
        let mut subscribers = lock(&self.subscribers);
        let mut subscriptions = lock(&session.subscriptions);
        let names: Vec<Bytes> = if names.is_empty() {
            subscriptions.names[kind as usize].keys().cloned().collect()
        } else {
            names.to_vec()
        };
        // The client expects at least one confirmation, even if it had no subscription.
        if names.is_empty() {
            confirm(subscriptions.confirmation(kind, "unsubscribe", None));
        }
        let mut changes = Vec::new();
        for name in names {
            if let Some(tenant) = subscriptions.names[kind as usize].remove(&name)
                && let Some(by_name) = subscribers.get_mut(&(tenant, kind))
            {
                subscriptions.size_bytes -= name.len() + SUBSCRIPTION_OVERHEAD_BYTES;
                let count = by_name.get_mut(&name).map_or(0, |Audience { sessions, .. }| {
                    sessions.remove(&session.id);
                    sessions.len() as u64
                });
                if count == 0 {
                    by_name.remove(&name);
                }
                changes.push(SubscriberCount { tenant, kind, name: name.clone(), count });
            }
            confirm(subscriptions.confirmation(kind, "unsubscribe", Some(name)));
        }
        session.is_subscriber.store(subscriptions.size_bytes > 0, Relaxed);
        self.announce_changes(session, changes);
    }

    /// Removes all subscriptions of a client, without confirmations.
    pub(crate) fn unsubscribe_all(&self, session: &Session) {
        if session.is_subscriber.load(Relaxed) {
            for kind in SubscriptionKind::ALL {
                self.unsubscribe(session, kind, &[], drop);
            }
        }
    }

    /// Delivers a published message to the subscribers on this node, and returns the number of deliveries. The arguments
    /// of `message` are the channel and the payload.
    pub(crate) fn deliver(&self, message: &Note) -> u64 {
        let [channel, payload] = &message.args[..] else { return 0 };
        let is_remote_notification = message.topic() == Topic::Notify;
        let seen_version = self.seen_version(message);
        self.with_recipients(message, channel, |recipients| {
            Message { channel, payload, is_remote_notification, seen_version }
                .deliver(recipients, &self.message_memory)
        })
    }

    /// Returns the number of subscriptions on this node that a message to a channel would reach.
    pub(crate) fn local_subscriber_count(&self, message: &Note, channel: &Bytes) -> u64 {
        self.with_recipients(message, channel, |recipients| {
            recipients.iter().map(|recipient| recipient.audience.sessions.len() as u64).sum()
        })
    }

    fn with_recipients(
        &self,
        message: &Note,
        channel: &Bytes,
        visit: impl FnOnce(&mut [Recipient<'_>]) -> u64,
    ) -> u64 {
        let mut subscribers = lock(&self.subscribers);
        let tenant = TenantId(message.tenant);
        // Patterns do not apply to sharded channels.
        let last_kind =
            if message.is_sharded { SubscriptionKind::Sharded } else { SubscriptionKind::Pattern };
        let tables =
            subscribers.range_mut((tenant, SubscriptionKind::of_message(message))..=(tenant, last_kind));
        let mut recipients = SmallVec::<Recipient<'_>, 4>::new();
        for (&(_, kind), by_name) in tables {
            if kind == SubscriptionKind::Pattern {
                let matches = by_name.iter_mut().filter(|(pattern, _)| glob_matches(pattern, channel));
                recipients.extend(matches.map(|(pattern, audience)| Recipient {
                    kind,
                    pattern: Some(pattern),
                    audience,
                }));
            } else if let Some(audience) = by_name.get_mut(channel) {
                recipients.push(Recipient { kind, pattern: None, audience });
            }
        }
        visit(&mut recipients)
    }

    /// Sends each subscriber of a channel on this node the messages that `payloads` returns for it.
    pub(crate) fn notify_each(
        &self,
        tenant: TenantId,
        channel: &'static [u8],
        includes_patterns: bool,
        payloads: impl Fn(&Session) -> Vec<Bytes>,
    ) {
        let last_kind = if includes_patterns { SubscriptionKind::Pattern } else { SubscriptionKind::Channel };
        let subscribers = lock(&self.subscribers);
        for (&(_, kind), by_name) in
            subscribers.range((tenant, SubscriptionKind::Channel)..=(tenant, last_kind))
        {
            let is_pattern = kind == SubscriptionKind::Pattern;
            let matches =
                |name: &Bytes| if is_pattern { glob_matches(name, channel) } else { name == channel };
            for (name, audience) in by_name.iter().filter(|(name, _)| matches(name)) {
                for session in audience.sessions.values() {
                    for payload in payloads(session) {
                        let parts =
                            is_pattern.then(|| name.clone()).into_iter().chain([channel.into(), payload]);
                        session.push_message(&kind.build_push("message", parts.map(Reply::Bulk)));
                    }
                }
            }
        }
    }

    /// Notifies the subscribers that are smart clients that messages from another node may have been lost.
    pub(crate) fn report_gap(&self) {
        self.report_gap_to(|_| true);
    }

    /// Like [`Channels::report_gap`], for the subscribers that `is_affected` accepts.
    fn report_gap_to(&self, is_affected: impl Fn(&Session) -> bool) {
        let subscribers = lock(&self.subscribers);
        let sessions =
            subscribers.values().flat_map(BTreeMap::values).flat_map(|audience| &audience.sessions);
        let notified: BTreeMap<&u64, &Arc<Session>> = sessions
            .filter(|(_, session)| session.is_from_smart_client.load(Relaxed) && is_affected(session))
            .collect();
        let push = Reply::Push(vec![Reply::text(predis_client::mark::GAP_PUSH)]);
        notified.into_values().for_each(|session| session.push_message(&push));
    }

    /// Returns how many of the tenant's channels or patterns of one kind have subscribers on this node.
    pub(crate) fn active_count(&self, tenant: TenantId, kind: SubscriptionKind) -> usize {
        lock(&self.subscribers).get(&(tenant, kind)).map_or(0, BTreeMap::len)
    }

    /// Returns this node's reply to the cluster bus message of a PUBSUB subcommand.
    pub(crate) fn inspect(&self, query: &Note) -> NoteAnswer {
        inspect(&lock(&self.subscribers), query, |audience| audience.sessions.len() as u64)
    }
}

/// Returns one node's reply to the cluster bus message of a PUBSUB subcommand. `count` returns the number of subscribers
/// in an entry of `table`.
fn inspect<T>(table: &SubscriptionTable<T>, query: &Note, count: impl Fn(&T) -> u64) -> NoteAnswer {
    let kind = match query.topic() {
        Topic::Patterns => SubscriptionKind::Pattern,
        _ => SubscriptionKind::of_message(query),
    };
    let by_name = table.get(&(TenantId(query.tenant), kind));
    let mut reply = NoteAnswer::default();
    if query.topic() == Topic::Subscribers {
        let count_of = |name: &Bytes| by_name.and_then(|by_name| by_name.get(name)).map_or(0, &count);
        reply.counts.extend(query.args.iter().map(count_of));
    } else {
        let is_listed = |name: &&Bytes| query.args.first().is_none_or(|pattern| glob_matches(pattern, name));
        reply.texts.extend(by_name.into_iter().flat_map(BTreeMap::keys).filter(is_listed).cloned());
    }
    reply
}
