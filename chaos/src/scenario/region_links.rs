//! The links between two to four regions fail and return. The seed chooses the layout.

use super::{
    definition::{Nodes, REGIONS, Scenario},
    script::{Script, any, at, between, run_until},
};
use crate::{
    fault::{LinkState, pair},
    layout::Layout,
    world::World,
};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

const HOME: &str = "eu";
const STANDBY: &str = "us";

/// A region whose node is drained, so that it votes but holds no replicas.
const WITNESS: &str = "witness";

/// The home always has two nodes or more, because quorum writes need them. Some clusters are bootstrapped outside it, so that
/// the voters and the leader have to move.
const LAYOUTS: &[&[&str]] = &[
    &[HOME, HOME, STANDBY],
    &[STANDBY, STANDBY, HOME, HOME],
    &[STANDBY, HOME, STANDBY, HOME, HOME],
    &[HOME, HOME, STANDBY, WITNESS],
    &[STANDBY, WITNESS, HOME, HOME],
    &[HOME, STANDBY, HOME, STANDBY, "ap"],
    &[HOME, HOME, HOME, STANDBY, STANDBY, STANDBY, WITNESS],
    &["ap", STANDBY, WITNESS, HOME, HOME],
    &[HOME, HOME, STANDBY, STANDBY, "ap", "ap", WITNESS],
];

const DRAWN: Layout = Layout {
    region_choices: LAYOUTS,
    round_trip_ms: (20, 200),
    partitions: Some(8),
    has_late_operator: true,
    ..REGIONS.layout
};

/// Links between pairs of regions fail and return in any order.
pub(super) const ANY_ORDER: Scenario = Scenario {
    name: "region-links",
    nodes: Nodes { layout: DRAWN, ..REGIONS },
    excuses: &[],
    script: any_order,
};

/// The home region is cut off, and regains all links but the one to the leader.
pub(super) const HOME_RETURNS: Scenario =
    Scenario { name: "region-one-link-back", script: home_returns, ..ANY_ORDER };

/// The standby region is declared down, and then the home region fails.
pub(super) const STALE_STANDBY: Scenario = Scenario {
    name: "region-stale-standby",
    nodes: Nodes {
        // A quorum tenant or a long `lost-after` would make the partitions wait even without a standby.
        layout: Layout {
            is_async_only: true,
            settings: &[("home-region", HOME), ("region-copies", "1"), ("lost-after", "1s")],
            ..DRAWN
        },
        ..REGIONS
    },
    script: stale_standby,
    ..ANY_ORDER
};

fn drain_witness() -> Script {
    vec![at(Duration::ZERO, |world| world.for_each_in(WITNESS, World::drain))]
}

fn any_order(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = drain_witness();
    let mut time = between(rng, 500, 2_000);
    if rng.below(2) == 0 {
        let bytes_per_second = 1_000_000 + rng.below(4_000_000);
        script.push(at(time, move |world| world.limit_bandwidth(bytes_per_second)));
    }
    for _ in 0..2 + rng.below(5) {
        time += between(rng, 0, 4_000);
        let state = any(rng, &[LinkState::Cut, LinkState::CutOneWay, LinkState::Healed]);
        // The regions are not known until the script runs.
        let mut choice = SplitMix64::new(rng.next_u64());
        script.push(at(time, move |world| {
            let regions = world.regions();
            let (from, to) = pair(&mut choice, regions.len() as u64);
            world.set_region_link(regions[from as usize - 1], regions[to as usize - 1], state);
        }));
    }
    // The last state outlasts the time that `home-serves` allows after a cut.
    run_until(&mut script, time + between(rng, 11_000, 13_000));
    script
}

fn home_returns(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = drain_witness();
    let cut_at = between(rng, 2_000, 3_000);
    script.push(at(cut_at, |world| world.isolate_region(HOME)));
    let back_at = cut_at + between(rng, 3_000, 7_000);
    let state = any(rng, &[LinkState::Cut, LinkState::CutOneWay]);
    let is_outbound = rng.below(2) == 0;
    script.push(at(back_at, move |world| {
        let leader_region = world.leader().map(|leader| world.region(leader));
        let remote = leader_region.filter(|region| *region != HOME).unwrap_or(STANDBY);
        let (from, to) = if is_outbound { (HOME, remote) } else { (remote, HOME) };
        world.rejoin_region(HOME);
        world.set_region_link(from, to, state);
    }));
    // This outlasts the time that `home-serves` allows after the home has regained a majority.
    run_until(&mut script, back_at + between(rng, 16_000, 17_000));
    script
}

fn stale_standby(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = drain_witness();
    let mut time = between(rng, 2_500, 4_000);
    script.push(at(time, |world| world.set_region_link(HOME, STANDBY, LinkState::Cut)));
    time += between(rng, 4_000, 7_000);
    if rng.below(2) == 0 {
        script.push(at(time, |world| world.isolate_region(HOME)));
    } else {
        // The home returns without its keys, so only remote replicas have any.
        script.push(at(time, |world| world.for_each_in(HOME, World::crash)));
        script.push(at(time + between(rng, 100, 3_000), |world| world.for_each_in(HOME, World::restart)));
    }
    run_until(&mut script, time + between(rng, 10_000, 14_000));
    script
}
