//! `min-replicas-to-write`: rejects writes while too few replicas keep up with the primary.

use crate::Server;
use predis_engine::ReadOnlyReason;
use predis_types::TenantId;

impl Server {
    /// Returns the number of replicas that keep up, and the number that writes need. Returns `None` if writes need none.
    pub(crate) fn good_and_required_replicas(&self) -> Option<(usize, usize)> {
        let context = &self.context;
        let settings = context.standalone.as_ref()?.settings();
        let required = settings.min_replicas_to_write as usize;
        let max_lag_us = u64::from(settings.min_replicas_max_lag_s) * 1_000_000;
        drop(settings);
        if required == 0 || max_lag_us == 0 {
            return None;
        }
        let now_us = context.clock.mono_us();
        let partition = context.keyspace_partition();
        // A replica goes by the in-sync set, so that it already has the right answer if it is promoted.
        let in_sync = || context.topology.load().owner(partition).map_or(0, |owner| owner.replicas.len());
        let members =
            context.engine.replication.replicas_within(partition, max_lag_us, now_us).unwrap_or_else(in_sync);
        let mut redis_replicas =
            self.redis_replicas.feed(TenantId::default()).map(|feed| feed.replicas()).unwrap_or_default();
        redis_replicas.retain(|replica| {
            replica.is_online && now_us.saturating_sub(replica.acknowledged_us) <= max_lag_us
        });
        Some((members + redis_replicas.len(), required))
    }

    /// Starts or stops rejecting writes, according to the current number of replicas.
    pub(crate) fn enforce_min_replicas(&self) {
        let replicas = self.good_and_required_replicas();
        if replicas.is_some() {
            // The count must be current when the next write arrives.
            self.context.engine.activity.record();
        }
        let shortage = replicas.filter(|(good, required)| good < required);
        if !self
            .context
            .engine
            .partitions
            .write_gate()
            .set(ReadOnlyReason::TooFewReplicas, shortage.is_some())
        {
            return;
        }
        match shortage {
            Some((good_replicas, min_replicas_to_write)) => {
                tracing::warn!(
                    good_replicas,
                    min_replicas_to_write,
                    "rejecting writes until more replicas are in sync"
                );
            }
            None => tracing::info!("accepting writes, because min-replicas-to-write is met"),
        }
    }
}
