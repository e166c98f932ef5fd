//! What a connection chose about how it is served: its protocol, and what will do for it.

use super::Session;
use crate::{access::Identity, shards::Caller};
use predis_resp::{Protocol, Role};
use predis_types::Database;
use std::sync::atomic::Ordering::Relaxed;

impl Session {
    /// The client as partitions know it, for the command at hand.
    pub(in crate::front) fn caller(&self) -> Caller {
        self.caller_as(self.identity().as_deref())
    }

    /// The same for whoever has its identity at hand.
    #[inline]
    pub(in crate::front) fn caller_as(&self, identity: Option<&Identity>) -> Caller {
        Caller {
            tenant: identity.map_or_else(Default::default, |identity| identity.tenant),
            database: self.database(),
            protocol: self.protocol(),
            role: identity.map_or(Role::Any, |identity| identity.role),
            is_colocated: identity.is_some_and(|identity| identity.gate.colocated.is_some()),
            only_looks: self.no_touch.load(Relaxed) | self.is_paused.load(Relaxed),
            tracker: self.tracking_id(),
            reader: self.tracked(),
            may_block: !self.is_shared.load(Relaxed),
        }
    }

    pub(in crate::front) fn database(&self) -> Database {
        Database::new(self.database.load(Relaxed).into()).unwrap_or_default()
    }

    pub(in crate::front) fn select(&self, database: Database) {
        if self.database.swap(database.number(), Relaxed) != database.number() {
            self.set_upstream(None);
        }
    }

    /// Whether it has subscribed in RESP2, where replies could not be told from messages.
    pub(in crate::front) fn only_listens(&self) -> bool {
        self.is_subscriber.load(Relaxed) && !self.resp3.load(Relaxed)
    }

    /// Its type for CLIENT LIST and KILL.
    pub(in crate::front) fn kind(&self) -> &'static str {
        if self.is_subscriber.load(Relaxed) { "pubsub" } else { "normal" }
    }

    /// The protocol that replies are written in.
    pub(in crate::front) fn protocol(&self) -> Protocol {
        if self.resp3.load(Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    pub(in crate::front) fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    pub(in crate::front) fn set_readonly(&self, readonly: bool) {
        self.readonly.store(readonly, Relaxed);
    }

    /// Whether copies that may be behind will do for its reads.
    pub(in crate::front) fn is_readonly(&self) -> bool {
        self.readonly.load(Relaxed)
    }

    pub(in crate::front) fn set_no_evict(&self, no_evict: bool) {
        self.no_evict.store(no_evict, Relaxed);
    }
}
