//! Keyspace notifications: each tenant's `notify-keyspace-events` setting, and the publishing of events.

use crate::cluster::cluster_bus::bus_message;
use crate::pubsub::channels::Channels;
use bytes::Bytes;
use predis_meta::ClusterState;
use predis_proto::replica::{Note, Topic};
use predis_settings::NOTIFY_KEYSPACE_EVENTS;
use predis_shard::Event;
use predis_types::{Database, TenantId};
use std::collections::BTreeMap;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// The letters that Redis accepts in `notify-keyspace-events` besides `A`, in canonical order.
const LETTERS: &str = "g$lshzxetdnKEm";

/// The letters for which `A` is an alias.
const LETTERS_OF_A: &str = "g$lshzxetd";

/// A value of `notify-keyspace-events`. It holds each letter once, in canonical order, with `A` expanded.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventClasses(String);

impl EventClasses {
    /// Parses a value of the setting. Returns `None` if it contains an unknown letter.
    pub(crate) fn parse(text: &str) -> Option<EventClasses> {
        let expanded = text.replace('A', LETTERS_OF_A);
        if !expanded.chars().all(|letter| LETTERS.contains(letter)) {
            return None;
        }
        Some(EventClasses(LETTERS.chars().filter(|letter| expanded.contains(*letter)).collect()))
    }

    /// Returns the value as CONFIG GET shows it, with `A` in place of the letters that it stands for.
    pub(crate) fn text(&self) -> String {
        self.0.replace(LETTERS_OF_A, "A")
    }

    fn contains(&self, letter: u8) -> bool {
        self.0.as_bytes().contains(&letter)
    }
}

/// Returns the name of the cluster setting that stores a tenant's `notify-keyspace-events`.
pub(crate) fn setting_name(tenant: TenantId) -> String {
    format!("{NOTIFY_KEYSPACE_EVENTS}.{tenant}")
}

impl Channels {
    /// Loads each tenant's `notify-keyspace-events` from the cluster metadata.
    pub fn apply_notification_settings(&self, state: &ClusterState) {
        let classes_of = |tenant: &TenantId| {
            let value = state.config().get(&setting_name(*tenant))?;
            Some((*tenant, EventClasses::parse(value)?))
        };
        let by_tenant: BTreeMap<TenantId, EventClasses> =
            state.tenants().keys().filter_map(classes_of).collect();
        self.has_notifications.store(!by_tenant.is_empty(), Relaxed);
        self.notification_classes.store(Arc::new(by_tenant));
    }

    /// Publishes the events that the tenant's setting enables, to local subscribers and to other nodes' proxy clients.
    pub(crate) fn publish_keyspace_events(&self, tenant: TenantId, events: &[Event<'_>]) {
        let by_tenant = self.notification_classes.load();
        let is_enabled = |letter: u8| by_tenant.get(&tenant).is_some_and(|classes| classes.contains(letter));
        for event in events.iter().filter(|event| is_enabled(event.class)) {
            let (database, key) = Database::split(event.key);
            let name = event.name.as_bytes();
            // `__keyspace@0__:<key>` carries the event's name, and `__keyevent@0__:<event>` carries the key.
            for (letter, namespace, suffix, payload) in
                [(b'K', "keyspace", key, name), (b'E', "keyevent", name, key)]
            {
                if !is_enabled(letter) {
                    continue;
                }
                let channel = [format!("__{namespace}@{}__:", database.number()).as_bytes(), suffix].concat();
                let local =
                    bus_message(tenant, Topic::Publish, &[channel.into(), Bytes::copy_from_slice(payload)]);
                self.deliver(&local);
                self.bus.broadcast(&Note { topic: Topic::Notify.into(), ..local });
            }
        }
    }
}
