//! Drives a rollout, which moves the partitions from an old group of nodes to a new one in steps. The leader measures the health
//! of both groups, and proposes what `predis_rollout` decides.

use super::{ACTOR, address_probe};
use crate::{Profile, vitals};
use futures_util::future::join_all;
use predis_io::Pending;
use predis_leader::placement::count_pending_replicas;
use predis_meta::MetaCommand;
use predis_raft::MetaRaft;
use predis_rollout::{AddressProbe, GateLog, Now, Phase, Rollout, Steering};
use predis_types::{Clock, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The maximum length of a measurement window, in milliseconds. A window otherwise lasts half a rollout step.
const MAX_WINDOW_MS: u64 = 2_000;

/// The number of requests to each node in a measurement window. The last fetches its health counters; the others measure latency.
const PROBES: u32 = 20;

/// The timeout of one health request to a node during a rollout, on a local network.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The timeout for connecting to a node's client address and executing a few commands there, on a local network.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Drives rollouts whenever this member is the leader, and records each health comparison of old and new nodes in `log`.
pub fn drive_rollouts(
    meta: MetaRaft,
    clock: Arc<dyn Clock>,
    profile: Profile,
    log: Arc<Mutex<GateLog>>,
) -> Pending<'static, ()> {
    Box::pin(async move {
        let mut published = meta.watch();
        let mut steering = None;
        while published
            .wait_for(|now| Rollout::of(&now.state).is_some_and(|last| !last.is_over()))
            .await
            .is_ok()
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
                measure_window(&meta, &rollout, steering, profile.round_trip).await;
            }
            let state = meta.published().state;
            let at_ms = clock.wall_ms();
            let Some(current) =
                Rollout::of(&state).filter(|now| now.number == steering.number && !now.is_over())
            else {
                continue;
            };
            let pending = state.partitions().iter().map(count_pending_replicas(&state)).sum();
            let decision =
                steering.decide(&state, current, pending, Now { mono_ms: clock.mono_us() / 1_000, at_ms });
            lock(&log).extend(steering.number, decision.evaluations);
            if let Some(action) = decision.action {
                let command = MetaCommand { at_ms, actor: ACTOR.to_owned(), action };
                match meta.propose_in_term(&command, *term, profile.propose).await {
                    Ok(_) => log_last_event(Rollout::of(&meta.published().state)),
                    Err(error) => tracing::info!(
                        %error,
                        "cannot commit the next step of the rollout, will retry"
                    ),
                }
            }
        }
    })
}

fn log_last_event(rollout: Option<Rollout>) {
    match rollout.and_then(|mut now| Some((now.phase, now.history.pop_back()?.1))) {
        Some((Phase::Returning, event)) => tracing::warn!("{event}"),
        Some((_, event)) => tracing::info!("{event}"),
        None => {}
    }
}

/// Samples the nodes' health for one time window. Probes do not wait for earlier replies, so a slow node is sampled as often.
async fn measure_window(meta: &MetaRaft, rollout: &Rollout, steering: &mut Steering, round_trip: Duration) {
    let timeout = PROBE_TIMEOUT + 4 * round_trip;
    let window = Duration::from_millis(MAX_WINDOW_MS.min(rollout.terms.every_ms / 2));
    let state = meta.published().state;
    let nodes = Steering::watched(&state, rollout);
    let probes = nodes.into_iter().flat_map(|(node, side)| {
        (1..=PROBES).map(move |number| async move {
            // The jitter keeps the probes from synchronising with a container's CPU throttling period.
            sleep(
                window * number / PROBES
                    + Duration::from_millis(u64::from(number * 37 % 100)) * u32::from(number < PROBES),
            )
            .await;
            let started = Instant::now();
            let is_probe = number < PROBES;
            let vitals = vitals::fetch(meta, node, is_probe, timeout).await;
            (
                node,
                side,
                if vitals.is_some() { started.elapsed() } else { timeout },
                vitals.filter(|_| !is_probe),
            )
        })
    });
    let addresses = steering.addresses_to_probe(&state, rollout, meta.node());
    let addresses = addresses.into_iter().map(|(member, side)| async move {
        let result = address_probe::probe(meta, member, ADDRESS_TIMEOUT + 8 * round_trip).await;
        let is_conclusive = result != Ok(false);
        let error = result.err();
        is_conclusive.then(|| AddressProbe {
            node: member.id,
            side,
            region: member.region.clone(),
            address: member.addrs.resp.clone(),
            error,
        })
    });
    let (samples, addresses) = tokio::join!(join_all(probes), join_all(addresses));
    for (node, side, latency, vitals) in samples {
        match vitals {
            Some(vitals) => steering.gate.record_vitals(node, side, vitals),
            None => steering.gate.record_response_time(node, side, latency.as_micros() as u64),
        }
    }
    addresses.into_iter().flatten().for_each(|probe| steering.gate.record_address(probe));
}
