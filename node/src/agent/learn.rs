//! Learning in the background: policies draw conclusions, shadows see the traffic, and trials end when their time is over.

use crate::state::NodeState;
use predis_meta::Action;
use predis_server::cadence::next_tick;
use predis_types::planted::{self, Bug};
use std::{sync::Arc, time::Duration};

/// The setting that says from which change on the tests of drift vote.
pub const DRIFT_THRESHOLDS: &str = "drift-thresholds";

const PACE: Duration = Duration::from_millis(100);

/// How often the leader looks for trials whose time is over.
const TRIALS: Duration = Duration::from_secs(1);

/// Learns for as long as the life lasts.
pub async fn learn(serving: Arc<NodeState>) -> String {
    let memory = &serving.engine.memory;
    loop {
        if !memory.is_learning_manual() {
            // Without a lease this node would not hear of a rollback.
            memory.suspend_models(!serving.lease.is_valid() && !planted::active(Bug::ModelOutlivesLease));
            let state = serving.meta.published().state;
            memory.learn(
                state.config().get(DRIFT_THRESHOLDS).and_then(|text| text.parse().ok()).unwrap_or_default(),
            );
        }
        next_tick(&*serving.clock, PACE).await;
    }
}

/// Ends trials whose time is over while this node leads: they must not need a trainer for that.
pub async fn end_trials(serving: Arc<NodeState>) -> String {
    loop {
        next_tick(&*serving.clock, TRIALS).await;
        let (state, now_ms) = (serving.meta.published().state, serving.clock.wall_ms());
        let over = state
            .models()
            .iter()
            .find(|(_, model)| model.trial.as_ref().is_some_and(|trial| trial.ends_at_ms <= now_ms));
        if let Some((id, _)) = over.filter(|_| serving.meta.leadership().is_me) {
            let reason = "its trial was over before there was a verdict".to_owned();
            if let Err(error) =
                serving.propose("supervisor", Action::RefuseModel { id: id.clone(), reason }).await
            {
                tracing::debug!(%error, "cannot end a model experiment yet");
            }
        }
    }
}
