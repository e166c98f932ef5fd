//! Connects the engine to the clients that observe it: tracking clients and Pub/Sub subscribers.

use crate::cluster::cluster_bus::bus_message;
use crate::pubsub::{channels::Channels, tracking::Tracking};
use bytes::Bytes;
use predis_engine::EffectSink;
use predis_io::Pending;
use predis_proto::replica::{Note, Topic};
use predis_shard::{Effects, Event};
use predis_types::{Epoch, PartitionId, TenantId};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// The [`EffectSink`] that turns the engine's events into invalidations, keyspace notifications and Pub/Sub messages.
pub struct Subscribers {
    tracking: Arc<Tracking>,
    channels: Arc<Channels>,
}

impl Subscribers {
    /// Creates a sink that reports to `tracking` and `channels`.
    pub fn new(tracking: Arc<Tracking>, channels: Arc<Channels>) -> Subscribers {
        Subscribers { tracking, channels }
    }
}

impl EffectSink for Subscribers {
    fn is_listening(&self) -> bool {
        self.tracking.client_count() > 0
            || self.tracking.remote.has_prefixes()
            || self.channels.has_notifications.load(Relaxed)
    }

    fn effects(
        &self,
        partition: PartitionId,
        _: Epoch,
        tenant: TenantId,
        effects: &Effects,
        writer: Option<u64>,
    ) {
        self.tracking.on_effects(partition, tenant, effects, writer);
        if let Some(invalidation) = self.tracking.remote.invalidation_for(tenant, effects) {
            self.channels.bus.broadcast(&invalidation);
        }
    }

    fn flushed(&self, partition: PartitionId, tenant: TenantId) {
        self.tracking.on_flush(partition, tenant);
    }

    fn key_read(&self, partition: PartitionId, tenant: TenantId, key: &[u8], tracking_id: u64) {
        self.tracking.on_read(partition, tenant, key, tracking_id);
    }

    fn shard_dropped(&self, partition: PartitionId) {
        self.tracking.on_shard_dropped(partition);
        for invalidation in self.tracking.remote.full_invalidations() {
            self.channels.bus.broadcast(&invalidation);
        }
    }

    fn wants_notifications(&self, tenant: TenantId) -> bool {
        self.channels.notification_classes.load().contains_key(&tenant)
    }

    fn events(&self, tenant: TenantId, events: &[Event<'_>]) {
        self.channels.publish_keyspace_events(tenant, events);
    }

    fn subscriber_count(&self, tenant: TenantId, is_sharded: bool, channel: &Bytes) -> u64 {
        let message =
            Note { is_sharded, ..bus_message(tenant, Topic::Publish, std::slice::from_ref(channel)) };
        self.channels.local_subscriber_count(&message, channel)
            + self.channels.remote.receiver_count(&message)
    }

    fn publish(&self, tenant: TenantId, is_sharded: bool, channel: &Bytes, payload: &Bytes) -> u64 {
        self.channels.publish_without_waiting(tenant, is_sharded, [channel.clone(), payload.clone()])
    }

    fn is_congested(&self) -> bool {
        self.channels.bus.is_congested()
    }

    fn wait_while_congested(&self) -> Pending<'_, ()> {
        Box::pin(self.channels.bus.wait_while_congested())
    }
}

impl Channels {
    /// Sends a channel's name and a message to the subscribers on all nodes, and returns their number.
    pub fn publish_without_waiting(&self, tenant: TenantId, is_sharded: bool, args: [Bytes; 2]) -> u64 {
        let message = Note { is_sharded, ..bus_message(tenant, Topic::Publish, &args) };
        self.bus.broadcast(&message);
        self.deliver(&message) + self.remote.receiver_count(&message)
    }
}
