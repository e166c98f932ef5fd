//! The leader steers the rollout: it asks both groups how they are, and proposes what `predis_rollout` decides.

use super::{ACTOR, plan::copies_due};
use crate::{config::Profile, vitals};
use futures_util::future::join_all;
use predis_meta::MetaCommand;
use predis_raft::MetaRaft;
use predis_rollout::{GateLog, Now, Phase, Rollout, Steering};
use predis_types::{Clock, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// A window of the gate is half a step, and this at most, in milliseconds.
const WINDOW_MS: u64 = 2_000;

/// How often in a window each node is timed, and how long it may take, besides round trips.
const PROBES: u32 = 20;
const ANSWER: Duration = Duration::from_millis(500);

/// Steers whenever this member leads, and records the gate's evaluations in `log`.
pub async fn steer(meta: MetaRaft, clock: Arc<dyn Clock>, profile: Profile, log: Arc<Mutex<GateLog>>) {
    let (mut published, mut steering) = (meta.watch(), None);
    while published.wait_for(|now| Rollout::of(&now.state).is_some_and(|last| !last.is_over())).await.is_ok()
    {
        let leadership = meta.leadership();
        let Some(rollout) = Rollout::of(&meta.published().state).filter(|_| leadership.is_me) else {
            steering = None;
            meta.leadership_changed(leadership).await;
            continue;
        };
        steering.take_if(|(term, steering): &mut (u64, Steering)| {
            (*term, steering.number) != (leadership.term, rollout.number)
        });
        let (term, steering) = steering.get_or_insert_with(|| {
            (leadership.term, Steering::new(&meta.published().state, &rollout, clock.mono_us() / 1_000))
        });
        if rollout.phase == Phase::Returning {
            sleep(profile.supervise).await;
        } else {
            watch(&meta, &rollout, steering, ANSWER + 4 * profile.round_trip).await;
        }
        let (state, at_ms) = (meta.published().state, clock.wall_ms());
        let Some(now) = Rollout::of(&state).filter(|now| now.number == steering.number && !now.is_over())
        else {
            continue;
        };
        let due = state.partitions().iter().map(copies_due(&state)).sum();
        let decision = steering.decide(&state, now, due, Now { mono_ms: clock.mono_us() / 1_000, at_ms });
        lock(&log).extend(steering.number, decision.evaluations);
        if let Some(action) = decision.action {
            let command = MetaCommand { at_ms, actor: ACTOR.to_owned(), action };
            match meta.propose_in_term(&command, *term, profile.propose).await {
                Ok(_) => say(Rollout::of(&meta.published().state)),
                Err(error) => tracing::info!(
                    %error,
                    "cannot commit the next step of the rollout, will retry"
                ),
            }
        }
    }
}

fn say(rollout: Option<Rollout>) {
    match rollout.and_then(|mut now| Some((now.phase, now.history.pop_back()?.1))) {
        Some((Phase::Returning, words)) => tracing::warn!("{words}"),
        Some((_, words)) => tracing::info!("{words}"),
        None => {}
    }
}

/// Tells the gate of one window. Probes go out on time whatever became of the last: a slow node is not asked less.
async fn watch(meta: &MetaRaft, rollout: &Rollout, steering: &mut Steering, limit: Duration) {
    let window = Duration::from_millis(WINDOW_MS.min(rollout.terms.every_ms / 2));
    let nodes = Steering::watched(&meta.published().state, rollout);
    let asks = nodes.into_iter().flat_map(|(node, side)| {
        (1..=PROBES).map(move |number| async move {
            // Not a round pace, which could fall in step with a container's share of the processor.
            sleep(
                window * number / PROBES
                    + Duration::from_millis(u64::from(number * 37 % 100)) * u32::from(number < PROBES),
            )
            .await;
            let (begun, is_probe) = (Instant::now(), number < PROBES);
            let vitals = vitals::ask(meta, node, is_probe, limit).await;
            (node, side, if vitals.is_some() { begun.elapsed() } else { limit }, vitals.filter(|_| !is_probe))
        })
    });
    for (node, side, took, vitals) in join_all(asks).await {
        match vitals {
            Some(vitals) => steering.gate.heard(node, side, vitals),
            None => steering.gate.probed(node, side, took.as_micros() as u64),
        }
    }
}
