//! The configured and the measured round-trip times between members, and the traffic between regions.
//!
//! Timeouts depend only on the cluster setting `round-trip-ms`, never on one member's measurements. Those only show whether the
//! setting is still high enough. It can only be raised, because members that started with a value keep its lease duration.

use predis_io::Pending;
use predis_meta::ClusterState;
use predis_raft::MetaRaft;
use predis_settings::{MAX_ROUND_TRIP_MS, ROUND_TRIP};
use predis_types::NodeId;
use std::{collections::BTreeMap, time::Duration};

/// The margin by which a measured round trip may exceed `round-trip-ms`, because the timeouts tolerate that much.
const SLACK: Duration = Duration::from_millis(20);

/// How often the measured round trips are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The number of consecutive checks that must find a slow link before each warning.
const CHECKS_PER_WARNING: u32 = 6;

/// Returns the cluster's `round-trip-ms`, or 0 if it is not set.
pub fn configured_ms(state: &ClusterState) -> u32 {
    ROUND_TRIP.value(state).parse::<u32>().unwrap_or(0).min(MAX_ROUND_TRIP_MS)
}

/// Returns the `round-trip-ms` to recommend for the `slowest` link, or `None` if `allowed_ms` is enough or cannot be raised.
pub fn advised_ms(allowed_ms: u32, slowest: Duration) -> Option<u32> {
    if slowest <= Duration::from_millis(allowed_ms.into()) + SLACK {
        return None;
    }
    // A quarter is added, because the measurement reflects only the fastest replies.
    let wanted_ms = (slowest.as_millis() * 5 / 4).div_ceil(10) * 10;
    let wanted_ms = u32::try_from(wanted_ms).map_or(MAX_ROUND_TRIP_MS, |ms| ms.min(MAX_ROUND_TRIP_MS));
    (wanted_ms > allowed_ms).then_some(wanted_ms)
}

/// Returns the round trips to other members that this node has measured recently.
pub fn measured(meta: &MetaRaft) -> BTreeMap<NodeId, Duration> {
    let by_addr = meta.channels().round_trips().all();
    let known = meta.published().addresses;
    let round_trip = |(node, addr): (&u64, &String)| Some((NodeId(*node), *by_addr.get(addr)?));
    known.iter().filter_map(round_trip).collect()
}

/// Returns the member with the longest measured round trip, and that time.
pub fn slowest(meta: &MetaRaft) -> Option<(NodeId, Duration)> {
    measured(meta).into_iter().max_by_key(|(_, round_trip)| *round_trip)
}

/// Returns the bytes that have crossed between regions on the connections of `node`, this node, by source and destination region.
pub fn region_traffic(meta: &MetaRaft, node: NodeId) -> BTreeMap<(String, String), u64> {
    let state = meta.published().state;
    let mut crossed = BTreeMap::new();
    let Some(own) = state.node(node) else { return crossed };
    let mut regions = BTreeMap::new();
    for member in state.nodes().values().filter(|member| member.region != own.region) {
        let advertised = [member.addrs.grpc.clone(), member.addrs.resp.clone()];
        let inner_resp = predis_rollout::Labels::of(&state, member.id).inner_resp;
        let addrs = advertised.into_iter().chain(inner_resp).chain(meta.address(member.id));
        regions.extend(addrs.map(|addr| (addr, member.region.as_str())));
    }
    for (region, traffic) in meta.channels().connector().traffic(&regions) {
        crossed.insert((own.region.clone(), region.clone()), traffic.sent_bytes);
        crossed.insert((region, own.region.clone()), traffic.received_bytes);
    }
    crossed
}

/// Logs a warning whenever a link stays slower than this node's timeouts allow for. Never returns.
pub fn watch(meta: MetaRaft, allowed_ms: u32) -> Pending<'static, ()> {
    Box::pin(async move {
        let mut slow_checks = 0;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let slow = slowest(&meta)
                .and_then(|(to, round_trip)| Some((to, round_trip, advised_ms(allowed_ms, round_trip)?)));
            let Some((to, round_trip, advised)) = slow else {
                slow_checks = 0;
                continue;
            };
            slow_checks += 1;
            if slow_checks % CHECKS_PER_WARNING == 0 {
                tracing::warn!(
                    %to,
                    round_trip_ms = round_trip.as_millis() as u64,
                    "the round trip to a member exceeds the {allowed_ms} ms that this node's timeouts allow for: run \
                     predis ctl config set {ROUND_TRIP} {advised}"
                );
            }
        }
    })
}

/// Waits until the cluster's `round-trip-ms` exceeds `known_ms`, and returns the new value.
pub fn wait_for_increase(meta: &MetaRaft, known_ms: u32) -> Pending<'_, u32> {
    Box::pin(async move {
        let mut published = meta.watch();
        let longer = published.wait_for(|published| configured_ms(&published.state) > known_ms).await;
        let longer = longer.map(|published| configured_ms(&published.state));
        match longer {
            Ok(round_trip_ms) => round_trip_ms,
            // Raft has stopped.
            Err(_) => std::future::pending().await,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_exceeds_the_measurement_and_never_lowers_the_setting() {
        let advised = |allowed_ms, measured_ms| advised_ms(allowed_ms, Duration::from_millis(measured_ms));
        assert_eq!((advised(0, 0), advised(0, 20), advised(0, 21)), (None, None, Some(30)));
        assert_eq!((advised(200, 210), advised(200, 221)), (None, Some(280)));
        assert_eq!((advised(0, 450), advised(0, 9_000), advised(500, 9_000)), (Some(500), Some(500), None));
    }
}
