//! Keeps the indexes up to date between searches. The work depends on what has changed, and not on the number of indexes.

use super::{Indexes, Progress, TenantIndexes, Unavailable};
use crate::partitions::Partition;
use predis_types::{TenantId, lock};
use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};

/// While more keys than this wait to be indexed, the work on an index's graphs is put off, because searches wait only for the keys.
const LARGE_BACKLOG: u64 = 1_000;

/// The steps on an index's graphs between two polls of the partitions.
const GRAPH_STEPS: usize = 8;

/// What one poll of a tenant's partitions has found.
#[derive(Default)]
struct Survey {
    /// The keys that each index can examine next.
    backlogs: BTreeMap<u64, u64>,
    /// Whether another poll should follow at once.
    has_more: bool,
    /// Whether an index may lack keys that were there before it was defined.
    is_incomplete: bool,
}

impl Indexes {
    /// Does one step of the work of each index on each partition. Returns true if another call should follow at once.
    pub async fn maintain(&self) -> bool {
        let mut has_more = false;
        let tenants = lock(&self.tenants).clone();
        for (id, tenant) in tenants {
            let mut survey = Survey::default();
            for partition in self.partitions.all() {
                self.follow(id, &tenant, partition, &mut survey).await;
            }
            if !survey.is_incomplete {
                tenant.settled_revision.fetch_max(tenant.catalog.revision, Relaxed);
            }
            has_more |= survey.has_more | self.maintain_changed(id, &tenant, &survey).await;
            if !survey.is_incomplete && tenant.is_empty() {
                self.forget(id);
            }
        }
        has_more
    }

    async fn follow(&self, id: TenantId, tenant: &TenantIndexes, partition: &Partition, survey: &mut Survey) {
        let state = match self.with_primary(id, partition, |shard, pool, _| shard.poll_feeds(id, pool)) {
            Err(Unavailable::Busy) => return survey.is_incomplete = true,
            polled => polled.ok().flatten(),
        };
        let epoch = state.as_ref().map(|state| state.epoch);
        let previous_epoch = {
            let mut epochs = lock(&tenant.epochs);
            match epoch {
                Some(epoch) => epochs.insert(partition.id, epoch),
                None => epochs.remove(&partition.id),
            }
        };
        let is_scanning = state.as_ref().is_some_and(|state| state.is_scanning);
        survey.has_more |= is_scanning;
        survey.is_incomplete |= is_scanning;
        let mut due = state.map(|state| state.pending).unwrap_or_default();
        if previous_epoch != epoch {
            let has_void_documents =
                |index: &&super::LocalIndex| index.epoch(partition.id).is_some_and(|own| Some(own) != epoch);
            let all = tenant.by_id.values().map(|index| &**index);
            due.extend(all.filter(has_void_documents).map(|index| index.subscription.id));
        }
        for index in due.iter().filter_map(|index| tenant.by_id.get(index)) {
            let progress = index.step(self, partition).await;
            match progress {
                Progress::Following { position, lacks_memory, .. } => {
                    let has_older = position.unread + position.stale > 0;
                    survey.has_more |= position.queued > 0 || has_older && !lacks_memory;
                    survey.is_incomplete |= has_older;
                }
                Progress::Unavailable(Unavailable::Busy) => {
                    survey.is_incomplete = true;
                    // No epoch is 0, so the next poll looks for void documents again.
                    lock(&tenant.epochs).insert(partition.id, 0);
                }
                _ => {}
            }
            *survey.backlogs.entry(index.subscription.id).or_default() += progress.backlog();
            tokio::task::yield_now().await;
        }
    }

    /// Works on the indexes that have changed. Returns true if one has more to do at once.
    async fn maintain_changed(&self, id: TenantId, tenant: &TenantIndexes, survey: &Survey) -> bool {
        let mut has_more = false;
        let changed = lock(&self.changed).remove(&id).unwrap_or_default();
        for index in changed.iter().filter_map(|index| tenant.by_id.get(index)) {
            let backlog = survey.backlogs.get(&index.subscription.id).copied().unwrap_or(0);
            let is_put_off = survey.has_more && backlog > LARGE_BACKLOG;
            let mut steps = 0;
            while !is_put_off && steps < GRAPH_STEPS && index.maintain().await {
                steps += 1;
                tokio::task::yield_now().await;
            }
            has_more |= steps == GRAPH_STEPS;
            if index.tidy(self, backlog).await || steps == GRAPH_STEPS {
                self.note_step(index, 0);
            }
        }
        // An index that is newer than this poll is left for the next one.
        let newer = changed.range(tenant.catalog.revision + 1..);
        newer.for_each(|index| _ = lock(&self.changed).entry(id).or_default().insert(*index));
        has_more
    }
}
