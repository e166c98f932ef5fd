//! Keyspace notifications: which a tenant wants, and the channels that they go to.

use crate::channels::Channels;
use crate::cluster_bus::note;
use bytes::Bytes;
use predis_meta::ClusterState;
use predis_proto::replica::{Note, Topic};
use predis_shard::Event;
use predis_types::{Database, TenantId};
use std::collections::BTreeMap;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Redis's letters, and those of them that `A` stands for.
const LETTERS: &str = "g$lshzxetdnKEm";
const ALL: &str = "g$lshzxetd";

/// A value of `notify-keyspace-events`: its letters, each once and in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Classes(String);

impl Classes {
    pub(crate) fn parse(text: &str) -> Option<Classes> {
        let text = Some(text.replace('A', ALL))
            .filter(|text| text.chars().all(|letter| LETTERS.contains(letter)))?;
        Some(Classes(LETTERS.chars().filter(|letter| text.contains(*letter)).collect()))
    }

    pub(crate) fn text(&self) -> String {
        self.0.replace(ALL, "A")
    }
}

/// The name of a tenant's value among the agreed settings.
pub(crate) fn setting(tenant: TenantId) -> String {
    format!("notify-keyspace-events.{tenant}")
}

impl Channels {
    /// Takes over what is agreed on.
    pub fn follow(&self, state: &ClusterState) {
        let wanted =
            |tenant: &TenantId| Some((*tenant, Classes::parse(state.config().get(&setting(*tenant))?)?));
        let notified: BTreeMap<TenantId, Classes> = state.tenants().keys().filter_map(wanted).collect();
        self.is_any_notified.store(!notified.is_empty(), Relaxed);
        self.notified.store(Arc::new(notified));
    }

    pub(crate) fn notify(&self, tenant: TenantId, events: &[Event<'_>]) {
        let notified = self.notified.load();
        let wants =
            |letter: u8| notified.get(&tenant).is_some_and(|classes| classes.0.as_bytes().contains(&letter));
        for event in events.iter().filter(|event| wants(event.class)) {
            let ((database, key), name) = (Database::split(event.key), event.name.as_bytes());
            for (letter, space, channel, message) in
                [(b'K', "keyspace", key, name), (b'E', "keyevent", name, key)]
            {
                if wants(letter) {
                    let channel =
                        [format!("__{space}@{}__:", database.number()).as_bytes(), channel].concat();
                    let here =
                        note(tenant, Topic::Publish, &[channel.into(), Bytes::copy_from_slice(message)]);
                    self.deliver(&here);
                    self.relay.tell(&Note { topic: Topic::Notify.into(), ..here });
                }
            }
        }
    }
}
