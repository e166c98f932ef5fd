//! The `Cluster.Watch` stream of committed metadata changes.
//!
//! Events are read from the audit log in the cluster metadata, so there is no separate backlog. If the log has dropped entries
//! that a slow caller has not received, the stream fails instead of skipping them.

use super::{Shared, guard::Permit};
use futures_util::stream::{self, Stream};
use predis_leader::regions::{DECISIONS, decision};
use predis_meta::{AuditEntry, ClusterState, MAX_AUDIT_ENTRIES};
use predis_proto::admin::Event;
use predis_raft::Published;
use predis_rollout::{ROLLOUT, Rollout};
use std::collections::VecDeque;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tonic::Status;

/// Converts an audit entry to an event. Recoveries and rollout steps are stored as setting changes, so their subject is replaced
/// with the description of what was decided.
pub(super) fn event(state: &ClusterState, entry: &AuditEntry) -> Event {
    let recorded = match entry.subject.strip_prefix("config ") {
        Some(DECISIONS) => decision(state, entry.at_ms).map(str::to_owned),
        Some(ROLLOUT) => Rollout::of(state)
            .and_then(|last| Some(last.history.into_iter().find(|(at_ms, _)| *at_ms == entry.at_ms)?.1)),
        _ => None,
    };
    Event {
        index: entry.index,
        at_ms: entry.at_ms,
        actor: entry.actor.clone(),
        action: entry.action.clone(),
        subject: recorded.unwrap_or_else(|| entry.subject.clone()),
    }
}

/// A caller of `Cluster.Watch`.
pub(super) struct Watcher {
    pub(super) shared: Shared,
    pub(super) permit: Permit,
    /// Becomes true when the node stops.
    pub(super) stop: watch::Receiver<bool>,
    /// Counts this stream toward the node's limit on watchers until it is dropped.
    pub(super) _stream_permit: OwnedSemaphorePermit,
}

/// The events after the last log index that a watcher has seen.
enum Unseen {
    Events(VecDeque<Event>),
    /// The audit log may already have dropped some of the events.
    Truncated,
}

fn events_after(state: &ClusterState, seen_index: u64) -> Unseen {
    let audit = state.audit();
    if audit.len() >= MAX_AUDIT_ENTRIES && audit.front().is_some_and(|oldest| oldest.index > seen_index) {
        return Unseen::Truncated;
    }
    debug_assert!(audit.iter().is_sorted_by_key(|entry| entry.index), "audit entries must be in log order");
    // The audit log is sorted by index, so the unseen entries are a suffix, which is usually short.
    let first_unseen = audit.partition_point(|entry| entry.index <= seen_index);
    Unseen::Events(audit.range(first_unseen..).map(|entry| event(state, entry)).collect())
}

/// Streams every change that is committed from now on. Ends when the node stops, and fails if the caller loses its permission.
pub(super) fn events(watcher: Watcher) -> impl Stream<Item = Result<Event, Status>> + Send {
    let published = watcher.shared.meta.watch();
    let seen_index = published.borrow().index;
    let state = EventStream { watcher, published, seen_index, queued: VecDeque::new() };
    stream::unfold(Some(state), |state| async move {
        let mut state = state?;
        match state.next().await? {
            Ok(event) => Some((Ok(event), Some(state))),
            Err(status) => Some((Err(status), None)),
        }
    })
}

struct EventStream {
    watcher: Watcher,
    published: watch::Receiver<Published>,
    seen_index: u64,
    queued: VecDeque<Event>,
}

impl EventStream {
    async fn next(&mut self) -> Option<Result<Event, Status>> {
        loop {
            if let Some(event) = self.queued.pop_front() {
                return Some(Ok(event));
            }
            let current = self.published.borrow_and_update().clone();
            match events_after(&current.state, self.seen_index) {
                Unseen::Events(events) => self.queued = events,
                Unseen::Truncated => {
                    return Some(Err(Status::data_loss("the watcher fell behind: events are missing")));
                }
            }
            self.seen_index = current.index;
            if !self.queued.is_empty() {
                // The caller may have lost its permission since the stream began.
                self.watcher.shared.access.update(&current);
                if let Err(status) = self.watcher.permit.revalidate(&self.watcher.shared.access) {
                    return Some(Err(status));
                }
                continue;
            }
            tokio::select! {
                biased;
                _ = self.watcher.stop.wait_for(|stop| *stop) => return None,
                changed = self.published.changed() => changed.ok()?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_meta::{Action, Expect, MetaCommand};

    #[test]
    fn a_gap_is_detected_and_no_event_is_repeated() {
        let mut state = super::super::tests::bootstrapped_state();
        let set = |value: u64| MetaCommand {
            at_ms: 1,
            actor: "test".to_owned(),
            action: Action::SetConfig {
                key: "k".into(),
                value: Some(value.to_string()),
                expect: Expect::Any,
            },
        };
        let seen_index = state.applied_index();
        for round in 1..=MAX_AUDIT_ENTRIES as u64 {
            state.apply(seen_index + round, &set(round)).unwrap();
        }
        let indexes_after = |seen_index| match events_after(&state, seen_index) {
            Unseen::Events(events) => Some(events.iter().map(|event| event.index).collect::<Vec<_>>()),
            Unseen::Truncated => None,
        };
        let last = state.applied_index();
        assert_eq!(indexes_after(last), Some(vec![]));
        assert_eq!(indexes_after(last - 2), Some(vec![last - 1, last]));
        assert_eq!(indexes_after(seen_index + 1).map(|events| events.len()), Some(MAX_AUDIT_ENTRIES - 1));
        assert_eq!(indexes_after(0), None);
    }
}
