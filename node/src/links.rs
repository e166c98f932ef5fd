//! How far members are from each other: what they judge by, and what is measured.
//!
//! Members judge by a round trip that is agreed on, never by what one of them measures. What is measured says whether the
//! agreed one still is right. It is only ever raised: leases of members that were started with it last as long.

use predis_meta::ClusterState;
use predis_raft::MetaRaft;
use predis_types::NodeId;
use std::{collections::BTreeMap, time::Duration};

/// The setting that names the longest round trip between members, in milliseconds. Members take it over when they start.
pub const ROUND_TRIP: &str = "round-trip-ms";

/// The longest round trip that can be judged by, in milliseconds.
pub const MOST_ROUND_TRIP_MS: u32 = 500;

/// Times leave room for links that are a little slower than is said.
const SLACK: Duration = Duration::from_millis(20);

/// How often the links are looked at.
const LOOK: Duration = Duration::from_secs(10);

/// How many looks in a row have to find a link too slow for it to be said, and how many more until it is said again.
const LONG: u32 = 6;

/// The round trip that is agreed on, in milliseconds; 0 when none was set.
pub fn agreed_ms(state: &ClusterState) -> u32 {
    let set = state.config().get(ROUND_TRIP).and_then(|text| text.parse().ok());
    set.unwrap_or(0).min(MOST_ROUND_TRIP_MS)
}

/// What to set, if members judge by `by_ms` and the slowest link takes so long; `None`: what they have will do.
pub fn advised_ms(by_ms: u32, slowest: Duration) -> Option<u32> {
    if slowest <= Duration::from_millis(by_ms.into()) + SLACK {
        return None;
    }
    // What is to be expected of it is more than the quickest answers took.
    let wanted_ms = (slowest.as_millis() * 5 / 4).div_ceil(10) * 10;
    let wanted_ms = u32::try_from(wanted_ms).map_or(MOST_ROUND_TRIP_MS, |ms| ms.min(MOST_ROUND_TRIP_MS));
    (wanted_ms > by_ms).then_some(wanted_ms)
}

/// The round trips to other members that were measured here lately.
pub fn measured(meta: &MetaRaft) -> BTreeMap<NodeId, Duration> {
    let by_addr = meta.channels().round_trips().all();
    let known = meta.published().addresses;
    let round_trip = |(node, addr): (&u64, &String)| Some((NodeId(*node), *by_addr.get(addr)?));
    known.iter().filter_map(round_trip).collect()
}

/// The slowest of them.
pub fn slowest(meta: &MetaRaft) -> Option<(NodeId, Duration)> {
    measured(meta).into_iter().max_by_key(|(_, round_trip)| *round_trip)
}

/// Says in the log when a link is slower than this member judges by, for long. Never ends.
pub async fn watch(meta: MetaRaft, by_ms: u32) {
    let mut found = 0;
    loop {
        tokio::time::sleep(LOOK).await;
        let slow = slowest(&meta).and_then(|(to, took)| Some((to, took, advised_ms(by_ms, took)?)));
        let Some((to, took, advised)) = slow else {
            found = 0;
            continue;
        };
        found += 1;
        if found % LONG == 0 {
            tracing::warn!(
                %to,
                round_trip_ms = took.as_millis() as u64,
                "the round trip to a member exceeds the {by_ms} ms that this node's timeouts allow for: run \
                 predis ctl config set {ROUND_TRIP} {advised}"
            );
        }
    }
}

/// Resolves with the agreed round trip once that is longer than this.
pub async fn longer_than(meta: &MetaRaft, known_ms: u32) -> u32 {
    let mut published = meta.watch();
    let longer = published.wait_for(|published| agreed_ms(&published.state) > known_ms).await;
    let longer = longer.map(|published| agreed_ms(&published.state));
    match longer {
        Ok(agreed_ms) => agreed_ms,
        // Raft has stopped.
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_advised_is_more_than_was_measured_and_never_less_than_is_set() {
        let advised = |by_ms, took_ms| advised_ms(by_ms, Duration::from_millis(took_ms));
        assert_eq!((advised(0, 0), advised(0, 20), advised(0, 21)), (None, None, Some(30)));
        assert_eq!((advised(200, 210), advised(200, 221)), (None, Some(280)));
        assert_eq!((advised(0, 450), advised(0, 9_000), advised(500, 9_000)), (Some(500), Some(500), None));
    }
}
