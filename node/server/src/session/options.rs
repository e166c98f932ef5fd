//! What a connection chose about how it is served: its protocol, and what will do for it.

use super::Session;
use predis_access::Identity;
use predis_engine::Caller;
use predis_resp::{Protocol, Role};
use predis_types::Database;
use std::sync::atomic::Ordering::Relaxed;

impl Session {
    /// The client as partitions know it, for the command at hand.
    pub(crate) fn caller(&self) -> Caller {
        self.caller_as(self.identity().as_deref())
    }

    /// The same for whoever has its identity at hand.
    #[inline]
    pub(crate) fn caller_as(&self, identity: Option<&Identity>) -> Caller {
        Caller {
            tenant: identity.map_or_else(Default::default, |identity| identity.tenant),
            database: self.database(),
            protocol: self.protocol(),
            role: identity.map_or(Role::Any, |identity| identity.role),
            is_colocated: identity.is_some_and(|identity| identity.gate.colocated.is_some()),
            no_touch: self.no_touch.load(Relaxed) | self.is_paused.load(Relaxed),
            tracking_id: self.tracking_id(),
            tracked_reader: self.tracked(),
            may_block: !self.is_shared.load(Relaxed),
        }
    }

    pub(crate) fn database(&self) -> Database {
        Database::new(self.database.load(Relaxed).into()).unwrap_or_default()
    }

    pub(crate) fn select(&self, database: Database) {
        if self.database.swap(database.number(), Relaxed) != database.number() {
            self.set_upstream(None);
        }
    }

    /// Whether it has subscribed in RESP2, where replies could not be told from messages.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.is_subscriber.load(Relaxed) && !self.resp3.load(Relaxed)
    }

    /// Its type for CLIENT LIST and KILL.
    pub(crate) fn kind(&self) -> &'static str {
        if self.is_subscriber.load(Relaxed) { "pubsub" } else { "normal" }
    }

    /// The protocol that replies are written in.
    pub(crate) fn protocol(&self) -> Protocol {
        if self.resp3.load(Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    pub(crate) fn set_readonly(&self, readonly: bool) {
        self.readonly.store(readonly, Relaxed);
    }

    /// Whether copies that may be behind will do for its reads.
    pub(crate) fn is_readonly(&self) -> bool {
        self.readonly.load(Relaxed)
    }

    pub(crate) fn set_no_evict(&self, no_evict: bool) {
        self.no_evict.store(no_evict, Relaxed);
    }
}
