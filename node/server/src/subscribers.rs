//! The clients that hear of what shards do, as the shards know them.

use crate::cluster_bus::note;
use crate::{channels::Channels, tracking::Tracking};
use bytes::Bytes;
use predis_engine::EffectSink;
use predis_proto::replica::{Note, Topic};
use predis_shard::{Effects, Event};
use predis_types::{Epoch, PartitionId, TenantId};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Those who keep copies of keys, and those who listen to channels.
pub struct Subscribers(pub Arc<Tracking>, pub Arc<Channels>);

impl EffectSink for Subscribers {
    fn listens(&self) -> bool {
        self.0.client_count() > 0 || self.0.abroad.is_wanted() || self.1.is_any_notified.load(Relaxed)
    }

    fn effects(
        &self,
        partition: PartitionId,
        _: Epoch,
        tenant: TenantId,
        effects: &Effects,
        writer: Option<u64>,
    ) {
        self.0.changed(partition, tenant, effects, writer);
        self.0.abroad.changed(tenant, effects).inspect(|note| self.1.relay.tell(note));
    }

    fn flushed(&self, partition: PartitionId, tenant: TenantId) {
        self.0.flushed(partition, tenant);
    }

    fn read(&self, partition: PartitionId, tenant: TenantId, key: &[u8], client: u64) {
        self.0.read(partition, tenant, key, client);
    }

    fn gone(&self, partition: PartitionId) {
        self.0.gone(partition);
        self.0.abroad.gone().iter().for_each(|note| self.1.relay.tell(note));
    }

    fn is_notified(&self, tenant: TenantId) -> bool {
        self.1.notified.load().contains_key(&tenant)
    }

    fn events(&self, tenant: TenantId, events: &[Event<'_>]) {
        self.1.notify(tenant, events);
    }

    fn publish(&self, tenant: TenantId, is_sharded: bool, channel: &[u8], message: &[u8]) -> u64 {
        let note = Note {
            is_sharded,
            ..note(tenant, Topic::Publish, &[channel, message].map(Bytes::copy_from_slice))
        };
        self.1.relay.tell(&note);
        self.1.deliver(&note)
    }
}
