//! Background learning: updates the eviction policies, feeds the shadow caches that simulate other policies, and ends the
//! experiments (A/B tests of eviction models) that have expired.

use crate::NodeState;
use predis_meta::Action;
use predis_settings::DRIFT_THRESHOLDS;
use predis_types::planted::{self, Bug};
use std::{sync::Arc, time::Duration};

const LEARN_INTERVAL: Duration = Duration::from_millis(100);

/// How often the leader checks for expired experiments.
const EXPERIMENT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the engine's periodic learning step, until the task is cancelled.
pub(super) async fn learn(node: Arc<NodeState>) -> String {
    let memory = &node.engine.memory;
    loop {
        if !memory.is_learning_manual() {
            // A node without a lease may be cut off and miss the rollback of a harmful eviction model, so it uses no models.
            memory.suspend_models(!node.lease.is_valid() && !planted::active(Bug::ModelOutlivesLease));
            let state = node.meta.published().state;
            memory.learn(
                DRIFT_THRESHOLDS.stored(&state).and_then(|text| text.parse().ok()).unwrap_or_default(),
            );
        }
        node.engine.activity.next_tick(LEARN_INTERVAL).await;
    }
}

/// Ends expired A/B tests of eviction models while this node is the Raft leader, in case `predis trainer` is not running.
pub(super) async fn end_experiments(node: Arc<NodeState>) -> String {
    loop {
        node.engine.activity.next_tick(EXPERIMENT_CHECK_INTERVAL).await;
        let state = node.meta.published().state;
        let now_ms = node.clock.wall_ms();
        let expired = state
            .models()
            .iter()
            .find(|(_, model)| model.trial.as_ref().is_some_and(|trial| trial.ends_at_ms <= now_ms));
        if let Some((id, _)) = expired.filter(|_| node.meta.leadership().is_me) {
            let reason = "its trial was over before there was a verdict".to_owned();
            if let Err(error) =
                node.propose("supervisor", Action::RefuseModel { id: id.clone(), reason }).await
            {
                tracing::debug!(%error, "cannot end a model experiment yet");
            }
        }
    }
}
