//! The common form of the entries of the three audit logs.

use super::{
    console::Record,
    wording::{self, Names},
};
use crate::series::UnixSeconds;
use predis_proto::admin::{Event, Refusal};
use serde::{Deserialize, Serialize};

/// Where an entry comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Source {
    /// A user changed the cluster metadata.
    User,
    /// The cluster changed its metadata by itself.
    Automatic,
    /// A viewer did something in the console that is not in the cluster's log.
    Console,
    /// A node denied a request.
    Denied,
}

impl Source {
    pub(super) fn name(self) -> &'static str {
        match self {
            Source::User => "user",
            Source::Automatic => "automatic",
            Source::Console => "console",
            Source::Denied => "denied",
        }
    }
}

/// One line of the Audit page.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Entry {
    pub(super) at: UnixSeconds,
    pub(super) source: Source,
    /// The name of a user, a node or a part of the cluster. Empty if a denied client named no user.
    pub(super) actor: String,
    /// What happened, as a sentence.
    pub(super) text: String,
    /// The action as it was logged, or the reason of a denial.
    pub(super) action: String,
    /// The subject as it was logged, or the command that was denied.
    pub(super) subject: String,
    /// The index of a change in the Raft log.
    pub(super) index: Option<u64>,
    pub(super) denial: Option<Denial>,
}

/// The details of denied requests that differ only in their time.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Denial {
    pub(super) node: String,
    pub(super) listener: String,
    pub(super) client: String,
    pub(super) count: u64,
    pub(super) first_at: UnixSeconds,
}

fn seconds(at_ms: u64) -> UnixSeconds {
    at_ms as f64 / 1000.0
}

impl Entry {
    pub(super) fn of_change(event: Event, names: &Names) -> Entry {
        let is_user = event.actor == "default" || event.actor.starts_with("user:");
        Entry {
            at: seconds(event.at_ms),
            source: if is_user { Source::User } else { Source::Automatic },
            actor: wording::actor(&event.actor, names),
            text: wording::change(&event, names),
            action: event.action,
            subject: event.subject,
            index: Some(event.index),
            denial: None,
        }
    }

    pub(super) fn of_refusal(refusal: Refusal, node: String) -> Entry {
        let text = wording::refusal(&refusal);
        let Refusal { reason, context, object, user, client, count, first_at_ms, last_at_ms, .. } = refusal;
        Entry {
            at: seconds(last_at_ms),
            source: Source::Denied,
            actor: user,
            text,
            action: reason,
            subject: object,
            index: None,
            denial: Some(Denial { node, listener: context, client, count, first_at: seconds(first_at_ms) }),
        }
    }

    pub(super) fn of_record(record: Record, names: &Names) -> Entry {
        Entry {
            at: record.at,
            source: Source::Console,
            actor: wording::actor(&record.actor, names),
            text: wording::console_action(&record.action, &record.subject),
            action: record.action,
            subject: record.subject,
            index: None,
            denial: None,
        }
    }
}
