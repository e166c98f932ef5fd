//! Trouble that is shorter than `node-timeout`, or only slows the cluster down. Clients must see nothing but delays.

use super::{
    definition::{Nodes, STALLED, Scenario},
    script::{Script, at, between, during, numbers, run_until},
};
use crate::{fault::Victim, layout::Layout, world::World};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

/// The time after a stall in which the cluster returns to normal. Two stalls without a break would be one longer stall.
const RECOVERY: Duration = Duration::from_millis(1_500);

/// One node, two or all are paused for less than node-timeout.
pub(super) const PAUSES: Scenario =
    Scenario { name: "short-pauses", nodes: STALLED, excuses: &[], script: pauses };

/// The leader is paused while every sync takes up to 0.7 s.
pub(super) const SLOW_DISKS: Scenario = Scenario {
    name: "election-on-slow-disks",
    nodes: STALLED,
    // A replica cannot acknowledge changes while it waits for its disk to store newer metadata.
    excuses: &["replicas-stay-in-sync"],
    script: slow_disks,
};

/// Clients write for a moment many times faster than the links can replicate.
pub(super) const WRITE_BURST: Scenario = Scenario {
    name: "write-burst",
    nodes: Nodes { layout: Layout { partitions: Some(64), ..STALLED.layout }, ..STALLED },
    excuses: &[],
    script: write_burst,
};

fn pauses(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let begin = between(rng, 500, 1_000);
    let length = between(rng, 600, 4_900);
    if rng.below(3) > 0 {
        during(&mut script, begin, length, Victim::draw(rng, nodes).episode(World::pause, World::resume));
    } else {
        let spared = rng.below(2 * nodes);
        for node in numbers(nodes).filter(|node| *node != spared) {
            script.push(at(begin, move |world| world.pause(node)));
            script.push(at(begin + length, move |world| world.resume(node)));
        }
    }
    run_until(&mut script, begin + length + RECOVERY);
    script
}

fn slow_disks(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let begin = between(rng, 500, 1_000);
    let end = begin + Duration::from_secs(12);
    for node in numbers(nodes) {
        let latency = between(rng, 450, 700);
        script.push(at(begin, move |world| world.slow_disk(node, latency)));
        script.push(at(end, move |world| world.reset_disk_latency(node)));
    }
    during(
        &mut script,
        begin,
        between(rng, 2_000, 3_000),
        Victim::leader().episode(World::pause, World::resume),
    );
    script
}

fn write_burst(rng: &mut SplitMix64, _: u64) -> Script {
    let begin = between(rng, 500, 1_000);
    let bytes_per_second = 1_000_000 + rng.below(300_000);
    vec![
        at(begin, move |world| world.limit_all_links(bytes_per_second)),
        at(begin + Duration::from_secs(5), World::restore_bandwidth),
    ]
}
