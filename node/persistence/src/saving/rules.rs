//! Decides when a node saves. A standalone node follows Redis's `save` rules: if there is any, it also saves at shutdown, and a
//! failed snapshot makes it reject writes.

use crate::NodeStorage;
use predis_engine::ReadOnlyReason;
use predis_meta::ClusterState;
use predis_settings::{SAVE, SaveRule};
use predis_types::lock;
use std::sync::atomic::Ordering::Relaxed;

/// How long the rules wait after a failed snapshot, in seconds, as in Redis.
const RETRY_DELAY_S: u64 = 5;

/// Returns the period of automatic snapshots in seconds, if one is set.
pub fn period_s(state: &ClusterState) -> Option<u64> {
    SAVE.value(state).parse().ok()
}

/// Checks that the cluster allows snapshots.
///
/// # Errors
/// The reason, if it does not.
pub fn ensure_allowed(state: &ClusterState) -> Result<(), &'static str> {
    if SAVE.value(state) == "no" { Err("the cluster's setting save is no") } else { Ok(()) }
}

/// Returns true if a `save` rule asks for a snapshot now. `since_attempt_s` is the time since the last attempt.
pub(super) fn is_due(serving: &NodeStorage, since_attempt_s: u64) -> bool {
    let Some(standalone) = &serving.standalone else { return false };
    let status = super::status(serving);
    let is_retry = status.has_failed || serving.saves.is_incomplete.load(Relaxed);
    let may_save = !standalone.is_importing()
        && serving.lease.is_valid()
        && ensure_allowed(&serving.meta.published().state).is_ok()
        && (!is_retry || since_attempt_s >= RETRY_DELAY_S);
    let effects = serving.engine.replication.total_effects();
    let changes = effects.saturating_sub(status.effects_at_last_save);
    let since_save_s = (serving.clock.wall_ms() / 1000).saturating_sub(status.last_save_s);
    // As in Redis, a replica saves after a full sync without waiting for a rule to be met.
    let has_resynced = received_full_syncs(serving) != serving.saves.full_syncs_at_last_save.load(Relaxed);
    let rules = &standalone.settings().save;
    may_save && has_rules(serving) && (is_retry || has_resynced || is_any_met(rules, since_save_s, changes))
}

pub(super) fn has_rules(serving: &NodeStorage) -> bool {
    serving.standalone.as_ref().is_some_and(|standalone| !standalone.settings().save.is_empty())
}

pub(super) fn received_full_syncs(serving: &NodeStorage) -> u64 {
    serving.engine.replication.counts().received_full_syncs.load(Relaxed)
}

/// Rejects or accepts writes, as `stop-writes-on-bgsave-error` and the last snapshot require.
pub fn update_write_gate(serving: &NodeStorage) {
    let Some(standalone) = &serving.standalone else { return };
    // The lock orders concurrent calls.
    let error = lock(&serving.saves.disk_error);
    let must_reject = error.is_some()
        && has_rules(serving)
        && ensure_allowed(&serving.meta.published().state).is_ok()
        && standalone.settings().stop_writes_on_bgsave_error;
    match (serving.engine.partitions.write_gate().set(ReadOnlyReason::Snapshot, must_reject), must_reject) {
        (false, _) => {}
        (true, true) => tracing::error!(error = *error, "rejecting writes until a snapshot succeeds"),
        (true, false) => tracing::info!("a failed snapshot no longer stops writes"),
    }
}

fn is_any_met(rules: &[SaveRule], since_save_s: u64, changes: u64) -> bool {
    rules.iter().any(|rule| since_save_s >= rule.seconds && changes >= rule.changes)
}

/// Returns true if the replicas that only this node may have will be on its disk when it stops.
pub fn saves_at_stop(serving: &NodeStorage) -> bool {
    serving.engine.log.settings().is_enabled
        || ensure_allowed(&serving.meta.published().state).is_ok()
            && serving.standalone.as_ref().is_none_or(|standalone| standalone.saves_at_stop())
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_settings::Settings;

    #[test]
    fn a_rule_needs_both_its_time_and_its_changes() {
        let rules = Settings::default().save;
        for (since_save_s, changes, is_met) in [
            (59, 1_000_000, false),
            (60, 9_999, false),
            (60, 10_000, true),
            (300, 99, false),
            (300, 100, true),
            (3600, 1, true),
            (1_000_000, 0, false),
        ] {
            assert_eq!(
                is_any_met(&rules, since_save_s, changes),
                is_met,
                "{since_save_s} s, {changes} changes"
            );
        }
        assert!(!is_any_met(&[], u64::MAX, u64::MAX));
    }
}
