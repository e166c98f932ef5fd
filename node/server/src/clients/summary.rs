//! The figures about all connections that INFO shows.

use super::session::Session;
use predis_types::TenantId;
use std::collections::BTreeMap;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// What a group of connections has in total.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClientSummary {
    pub(crate) blocked: usize,
    pub(crate) subscribers: usize,
    pub(crate) max_input_bytes: u64,
    pub(crate) max_output_bytes: u64,
}

impl ClientSummary {
    fn of(session: &Session) -> ClientSummary {
        ClientSummary {
            blocked: session.is_blocked().into(),
            subscribers: (session.client_type() == "pubsub").into(),
            max_input_bytes: session.buffered.query.load(Relaxed),
            max_output_bytes: session.buffered.output.load(Relaxed),
        }
    }

    fn add(&mut self, other: ClientSummary) {
        self.blocked += other.blocked;
        self.subscribers += other.subscribers;
        self.max_input_bytes = self.max_input_bytes.max(other.max_input_bytes);
        self.max_output_bytes = self.max_output_bytes.max(other.max_output_bytes);
    }
}

/// The summaries of all connections, and of the authenticated connections of each tenant.
#[derive(Default)]
pub(super) struct Summaries {
    all: ClientSummary,
    by_tenant: BTreeMap<TenantId, ClientSummary>,
}

impl Summaries {
    pub(super) fn of<'s>(sessions: impl Iterator<Item = &'s Arc<Session>>) -> Summaries {
        let mut summaries = Summaries::default();
        for session in sessions.filter(|session| !session.is_killed()) {
            let summary = ClientSummary::of(session);
            summaries.all.add(summary);
            if summary != ClientSummary::default() && session.identity().is_some() {
                summaries.by_tenant.entry(session.tenant()).or_default().add(summary);
            }
        }
        summaries
    }

    pub(super) fn get(&self, tenant: Option<TenantId>) -> ClientSummary {
        tenant.map_or(self.all, |tenant| self.by_tenant.get(&tenant).copied().unwrap_or_default())
    }
}
