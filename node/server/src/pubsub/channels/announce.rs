//! Announces this node's numbers of subscribers to the other nodes.
//!
//! PUBLISH returns the number of receivers in the whole cluster. Asking the other nodes would cost each message a round trip, or
//! seconds if one of them hangs. Instead, subscribing pays for the round trip, and every node keeps the others' counts in
//! [`super::remote`].
//!
//! ```text
//! SUBSCRIBE, UNSUBSCRIBE              --SubscriptionChanges, version n to n + 1--> all other nodes
//! a node starts, or a message is lost --SubscriptionChanges, version n to n------> a node that lacks version n says so
//!                                     --AllSubscriptions, version n-------------->
//! ```

use super::{Channels, SubscriptionKind};
use crate::{
    clients::session::Session,
    cluster::cluster_bus::{Scope, bus_message},
    context::NodeContext,
};
use bytes::{Buf, BufMut, Bytes};
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_types::{Incarnation, NodeId, Replica, TenantId, lock};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::Notify;

/// How long the confirmation of a subscription waits for the other nodes. A node that hangs must not stall subscribers.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(100);

/// How often a node checks whether an announcement may have been lost.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// The number of subscribers that one channel or pattern has on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SubscriberCount {
    pub(super) tenant: TenantId,
    pub(super) kind: SubscriptionKind,
    pub(super) name: Bytes,
    pub(super) count: u64,
}

/// The contents of a [`Topic::SubscriptionChanges`] or [`Topic::AllSubscriptions`] message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Announcement {
    pub(super) sender: Replica,
    /// The version to which the counts are applied.
    pub(super) base_version: u64,
    /// The version that results.
    pub(super) version: u64,
    pub(super) counts: Vec<SubscriberCount>,
}

/// The state of this node's announcements.
#[derive(Default)]
pub(super) struct Announcer {
    /// The number of times that this node's subscriptions have changed. It is only modified under the subscribers' lock.
    version: AtomicU64,
    /// Wakes [`repair_announcements`] when a node has reported that it missed an announcement.
    needs_repair: Notify,
}

impl Announcement {
    /// Encodes the announcement. The counts share one argument, so that a large message is cheap to queue for every node.
    pub(super) fn encode(&self, topic: Topic) -> Note {
        let mut packed = Vec::new();
        for SubscriberCount { tenant, kind, name, count } in &self.counts {
            packed.put_u32(tenant.0);
            packed.put_u8(*kind as u8);
            packed.put_u64(*count);
            packed.put_u32(name.len() as u32);
            packed.put_slice(name);
        }
        let numbers = [self.sender.node.0, self.sender.incarnation.0, self.base_version, self.version];
        let mut args: Vec<Bytes> = numbers.iter().map(|number| number.to_string().into()).collect();
        args.push(packed.into());
        bus_message(TenantId::default(), topic, &args)
    }

    /// Decodes an announcement, or returns `None` if it is malformed.
    pub(super) fn decode(message: &Note) -> Option<Announcement> {
        let [node, incarnation, base_version, version, packed] = &message.args[..] else { return None };
        let number = |text: &Bytes| std::str::from_utf8(text).ok()?.parse::<u64>().ok();
        let mut packed = &packed[..];
        let mut counts = Vec::new();
        while !packed.is_empty() {
            let tenant = TenantId(packed.try_get_u32().ok()?);
            let kind = *SubscriptionKind::ALL.get(usize::from(packed.try_get_u8().ok()?))?;
            let count = packed.try_get_u64().ok()?;
            let name_len = packed.try_get_u32().ok()? as usize;
            // The name is copied, so that it does not keep the whole message alive.
            let name = Bytes::copy_from_slice(packed.split_off(..name_len)?);
            counts.push(SubscriberCount { tenant, kind, name, count });
        }
        Some(Announcement {
            sender: Replica { node: NodeId(number(node)?), incarnation: Incarnation(number(incarnation)?) },
            base_version: number(base_version)?,
            version: number(version)?,
            counts,
        })
    }
}

/// Returns true if a node has replied that it missed an announcement. Older releases reply without a count.
fn any_is_behind(replies: &[NoteAnswer]) -> bool {
    replies.iter().any(|reply| reply.counts == [0])
}

impl Channels {
    /// Announces the counts that a client has changed, if there are any.
    pub(super) fn announce_changes(&self, session: &Session, counts: Vec<SubscriberCount>) {
        if !counts.is_empty() {
            self.announce(session, counts);
        }
    }

    /// Sends a new version with these counts to the other nodes, and returns it. The caller holds the subscribers' lock, which
    /// keeps announcements in order.
    pub(super) fn announce(&self, session: &Session, counts: Vec<SubscriberCount>) -> u64 {
        let base_version = self.announcer.version.fetch_add(1, Relaxed);
        let version = base_version + 1;
        if let Some(sender) = self.bus.sender() {
            let announcement = Announcement { sender, base_version, version, counts };
            self.bus.broadcast(&announcement.encode(Topic::SubscriptionChanges));
            session.has_unannounced_subscriptions.store(true, Relaxed);
        }
        version
    }

    /// Applies another node's announcement. Returns whether this node has the announced version afterwards, or `None` if the
    /// message is malformed.
    pub(crate) fn receive_announcement(&self, message: &Note) -> Option<bool> {
        let announcement = Announcement::decode(message)?;
        self.bus.record_announcement(announcement.sender, announcement.version);
        Some(self.remote.apply(message.topic(), announcement))
    }

    /// Waits briefly until the nodes of this region have received this node's announcements. A connection calls it before it
    /// sends the confirmation of a subscription, so that publishers on those nodes count the subscriber from then on.
    pub(crate) async fn wait_until_announced(&self) {
        if let Ok(replies) =
            tokio::time::timeout(CONFIRMATION_TIMEOUT, self.check_version(Scope::Region)).await
            && any_is_behind(&replies)
        {
            self.announcer.needs_repair.notify_one();
        }
    }

    /// Asks the other nodes in `scope` whether they have the current version, and returns their replies.
    async fn check_version(&self, scope: Scope) -> Vec<NoteAnswer> {
        let Some(sender) = self.bus.sender() else { return Vec::new() };
        // The lock ensures that the announcement of this version is queued already.
        let version = {
            let _subscribers = lock(&self.subscribers);
            self.announcer.version.load(Relaxed)
        };
        let announcement = Announcement { sender, base_version: version, version, counts: Vec::new() };
        self.bus.query(&announcement.encode(Topic::SubscriptionChanges), scope).await
    }

    /// Sends all of this node's counts to the other nodes.
    fn announce_all(&self) {
        let Some(sender) = self.bus.sender() else { return };
        let subscribers = lock(&self.subscribers);
        let mut counts = Vec::new();
        for (&(tenant, kind), by_name) in &*subscribers {
            for (name, audience) in by_name {
                counts.push(SubscriberCount {
                    tenant,
                    kind,
                    name: name.clone(),
                    count: audience.sessions.len() as u64,
                });
            }
        }
        let version = self.announcer.version.load(Relaxed);
        let announcement = Announcement { sender, base_version: 0, version, counts };
        self.bus.broadcast(&announcement.encode(Topic::AllSubscriptions));
    }

    /// Brings the nodes up to date that have missed an announcement. Returns true if `peer_count` nodes are up to date.
    async fn repair(&self, peer_count: usize) -> bool {
        if self.announcer.version.load(Relaxed) == 0 {
            return true;
        }
        let mut replies = self.check_version(Scope::Cluster).await;
        if any_is_behind(&replies) {
            self.announce_all();
            replies = self.check_version(Scope::Cluster).await;
        }
        replies.len() >= peer_count && !any_is_behind(&replies)
    }
}

/// The task that repeats this node's announcements for nodes that have started or have missed some, and forgets the
/// subscribers of nodes that are gone. It sends nothing while the members stay the same and no message is lost.
pub(crate) async fn repair_announcements(context: Arc<NodeContext>) {
    let channels = &context.channels;
    let mut peers = channels.bus.watch_peers();
    let mut is_settled = false;
    let mut known_dropped = 0;
    loop {
        let state = context.meta.published().state;
        channels.remote.retain(|sender| {
            state.node(sender.node).is_some_and(|member| {
                // A later incarnation means that this node's metadata lags.
                sender.incarnation > member.incarnation
                    || sender.incarnation == member.incarnation && member.is_up()
            })
        });
        drop(state);

        let dropped = channels.bus.dropped();
        if !is_settled || dropped != known_dropped {
            known_dropped = dropped;
            let peer_count = peers.borrow().len();
            is_settled = channels.repair(peer_count).await;
        }
        tokio::select! {
            biased;
            Ok(()) = peers.changed() => is_settled = false,
            () = channels.announcer.needs_repair.notified() => is_settled = false,
            () = predis_engine::cadence::next_tick(&*context.clock, REPAIR_INTERVAL) => {}
        }
    }
}
