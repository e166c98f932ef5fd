//! The links between regions carry 8 to 10 Mbit/s, and a client writes a value that occupies them for seconds.

use super::{
    definition::{Nodes, REGIONS, Scenario},
    script::{Script, at, between},
};
use crate::layout::Layout;
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "region-bandwidth",
    nodes: Nodes {
        layout: Layout {
            region_choices: &[
                &["eu", "eu", "us"],
                &["eu", "eu", "us", "us", "ap"],
                &["eu", "eu", "us", "ap", "sa"],
            ],
            round_trip_ms: (100, 200),
            partitions: Some(8),
            has_late_operator: true,
            has_large_value: true,
            ..REGIONS.layout
        },
        ..REGIONS
    },
    excuses: &[],
    script,
};

/// How long the limit lasts. It exceeds the lag that `remote-catches-up` allows.
const LIMITED_FOR: Duration = Duration::from_secs(18);

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let start = between(rng, 1_000, 3_000);
    let bytes_per_second = 1_000_000 + rng.below(250_001);
    vec![at(start, move |world| world.limit_bandwidth(bytes_per_second)), at(start + LIMITED_FOR, |_| {})]
}
