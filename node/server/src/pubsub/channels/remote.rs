//! The numbers of subscribers on the other nodes, as those nodes have [announced](super::announce) them.

use super::{
    SubscriptionKind, SubscriptionTable,
    announce::{Announcement, SubscriberCount},
    inspect,
};
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_resp::glob_matches;
use predis_types::{NodeId, Replica, TenantId, lock};
use std::{collections::BTreeMap, sync::Mutex};

/// The subscriptions of all other nodes, by node and incarnation.
#[derive(Default)]
pub(crate) struct RemoteSubscriptions(Mutex<BTreeMap<Replica, NodeSubscriptions>>);

/// The subscriptions of one incarnation of another node.
#[derive(Default)]
struct NodeSubscriptions {
    /// The latest version up to which no announcement is missing.
    version: u64,
    counts: SubscriptionTable<u64>,
}

impl RemoteSubscriptions {
    /// Applies an announcement. Returns true if this node has the announced version afterwards.
    pub(super) fn apply(&self, topic: Topic, announcement: Announcement) -> bool {
        let Announcement { sender, base_version, version, counts } = announcement;
        let mut nodes = lock(&self.0);
        let node = nodes.entry(sender).or_default();
        // A call that has timed out at its sender may still arrive, after later ones.
        if version <= node.version {
            return true;
        }
        if topic == Topic::AllSubscriptions {
            *node = NodeSubscriptions::default();
        }
        // The counts are absolute, so they are right even if earlier changes are missing.
        for SubscriberCount { tenant, kind, name, count } in counts {
            let by_name = node.counts.entry((tenant, kind)).or_default();
            if count == 0 {
                by_name.remove(&name);
            } else {
                by_name.insert(name, count);
            }
        }
        if base_version == node.version {
            node.version = version;
        }
        node.version == version
    }

    /// Forgets the subscribers of every node for which `is_alive` is false.
    pub(super) fn retain(&self, is_alive: impl Fn(Replica) -> bool) {
        lock(&self.0).retain(|sender, _| is_alive(*sender));
    }

    /// Returns how often the other nodes deliver a published message, whose first argument is the channel.
    pub(crate) fn receiver_count(&self, message: &Note) -> u64 {
        let Some(channel) = message.args.first() else { return 0 };
        let tenant = TenantId(message.tenant);
        let mut receivers = 0;
        for NodeSubscriptions { counts, .. } in lock(&self.0).values() {
            let channels = counts.get(&(tenant, SubscriptionKind::of_message(message)));
            receivers += channels.and_then(|by_name| by_name.get(channel)).unwrap_or(&0);
            // Patterns do not apply to sharded channels.
            let patterns = counts.get(&(tenant, SubscriptionKind::Pattern)).filter(|_| !message.is_sharded);
            let matching =
                patterns.into_iter().flatten().filter(|(pattern, _)| glob_matches(pattern, channel));
            receivers += matching.map(|(_, count)| count).sum::<u64>();
        }
        receivers
    }

    /// Returns the replies that the nodes that `is_included` accepts would give to the cluster bus message of a PUBSUB subcommand.
    pub(crate) fn inspect(&self, query: &Note, is_included: impl Fn(NodeId) -> bool) -> Vec<NoteAnswer> {
        lock(&self.0)
            .iter()
            .filter(|(sender, _)| is_included(sender.node))
            .map(|(_, node)| inspect(&node.counts, query, |count| *count))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cluster::cluster_bus::bus_message, pubsub::channels::Channels};
    use SubscriptionKind::{Channel, Pattern, Sharded};
    use predis_types::Incarnation;
    use std::ops::Range;

    const TENANT: TenantId = TenantId(3);

    fn announcement(
        node: u64,
        versions: Range<u64>,
        counts: &[(SubscriptionKind, &'static str, u64)],
    ) -> Announcement {
        let counts = counts.iter().map(|&(kind, name, count)| SubscriberCount {
            tenant: TENANT,
            kind,
            name: name.into(),
            count,
        });
        Announcement {
            sender: Replica { node: NodeId(node), incarnation: Incarnation(1) },
            base_version: versions.start,
            version: versions.end,
            counts: counts.collect(),
        }
    }

    fn publish(tenant: TenantId, channel: &'static str) -> Note {
        bus_message(tenant, Topic::Publish, &[channel.into(), "payload".into()])
    }

    #[test]
    fn receivers_are_summed_over_nodes_and_patterns_within_a_tenant() {
        let channels = Channels::default();
        let remote = &channels.remote;
        for announcement in [
            announcement(1, 0..1, &[(Channel, "news", 2), (Pattern, "n*", 10), (Sharded, "news", 100)]),
            announcement(2, 0..1, &[(Channel, "news", 1), (Pattern, "x*", 1000)]),
        ] {
            assert_eq!(
                channels.receive_announcement(&announcement.encode(Topic::SubscriptionChanges)),
                Some(true)
            );
        }
        assert_eq!(remote.receiver_count(&publish(TENANT, "news")), 13);
        assert_eq!(remote.receiver_count(&Note { is_sharded: true, ..publish(TENANT, "news") }), 100);
        assert_eq!(remote.receiver_count(&publish(TenantId(4), "news")), 0);
        remote.retain(|sender| sender.node == NodeId(2));
        assert_eq!(remote.receiver_count(&publish(TENANT, "news")), 1);
    }

    #[test]
    fn a_gap_is_reported_until_all_subscriptions_arrive() {
        let channels = Channels::default();
        let remote = &channels.remote;
        let change = |versions, counts| {
            channels
                .receive_announcement(&announcement(1, versions, counts).encode(Topic::SubscriptionChanges))
        };
        let receivers = || ["a", "b"].map(|channel| remote.receiver_count(&publish(TENANT, channel)));
        assert_eq!(change(0..1, &[(Channel, "a", 1)]), Some(true));
        // Version 2, in which the subscriber of `a` left, is lost.
        assert_eq!(change(2..3, &[(Channel, "b", 1)]), Some(false));
        assert_eq!(change(3..3, &[]), Some(false));
        assert_eq!(receivers(), [1, 1]);

        let all = announcement(1, 0..3, &[(Channel, "b", 1)]).encode(Topic::AllSubscriptions);
        assert_eq!(channels.receive_announcement(&all), Some(true));
        assert_eq!(receivers(), [0, 1]);
        // A late message changes nothing.
        assert_eq!(change(0..1, &[(Channel, "a", 1)]), Some(true));
        assert_eq!(change(3..4, &[(Channel, "b", 0)]), Some(true));
        assert_eq!(receivers(), [0, 0]);
    }

    #[test]
    fn a_truncated_announcement_is_ignored() {
        let message = announcement(1, 0..1, &[(Channel, "news", 2)]).encode(Topic::SubscriptionChanges);
        for len in 1..message.args[4].len() {
            let mut truncated = message.clone();
            truncated.args[4].truncate(len);
            assert_eq!(Channels::default().receive_announcement(&truncated), None);
        }
    }
}
