//! The building blocks of scripts.

use crate::{
    fault::{Action, Episode, Fault, within},
    world::World,
};
use predis_types::{Rng, SplitMix64};
use std::{ops::RangeInclusive, time::Duration};

/// Actions, each with its time from the start of the script.
pub type Script = Vec<(Duration, Action)>;

/// About how long a cluster takes to serve again once its nodes have started.
pub(super) const RECOVERY: Duration = Duration::from_millis(2_500);

/// The numbers of a cluster's nodes.
pub(super) fn numbers(nodes: u64) -> RangeInclusive<u64> {
    1..=nodes
}

/// Draws a duration from an inclusive range.
pub(super) fn between(rng: &mut SplitMix64, from_ms: u64, to_ms: u64) -> Duration {
    Duration::from_millis(within(rng, from_ms..=to_ms))
}

/// Draws a node's number.
pub(super) fn any_node(rng: &mut SplitMix64, nodes: u64) -> u64 {
    1 + rng.below(nodes)
}

/// Draws an element.
pub(super) fn any<T: Copy>(rng: &mut SplitMix64, of: &[T]) -> T {
    of[rng.below(of.len() as u64) as usize]
}

/// Schedules one action.
pub(super) fn at(time: Duration, action: impl FnOnce(&mut World) + 'static) -> (Duration, Action) {
    (time, Box::new(action))
}

/// Adds an episode that begins at `time` and is healed after `lasts`.
pub(super) fn during(script: &mut Script, time: Duration, lasts: Duration, episode: Episode) {
    script.push((time, episode.begin));
    script.push((time + lasts, episode.end));
}

/// Adds `count` episodes of random `faults`. They begin at random times, and may overlap.
pub(super) fn scatter(
    script: &mut Script,
    rng: &mut SplitMix64,
    faults: &[Fault],
    nodes: u64,
    count: u64,
    begin_ms: RangeInclusive<u64>,
) {
    for _ in 0..count {
        let time = between(rng, *begin_ms.start(), *begin_ms.end());
        let (lasts, episode) = any(rng, faults).episode(rng, nodes);
        during(script, time, lasts, episode);
    }
}

/// Takes all nodes down from `time` on, mostly by a power loss, and starts them again. Returns when the last one starts.
pub(super) fn outage(script: &mut Script, rng: &mut SplitMix64, nodes: u64, time: Duration) -> Duration {
    let end = if rng.below(5) == 0 { World::crash } else { World::lose_power };
    let down_within_ms = any(rng, &[0, 0, 20, 600]);
    let back_within_ms = any(rng, &[20, 300, 1_000]);
    // In two of three outages, this is the number of no node.
    let late_node = 1 + rng.below(3 * nodes);
    let all_down = time + Duration::from_millis(down_within_ms);
    let mut last_start = all_down;
    for node in numbers(nodes) {
        script.push(at(time + between(rng, 0, down_within_ms), move |world: &mut World| end(world, node)));
        let delay =
            if node == late_node { between(rng, 3_000, 5_500) } else { between(rng, 10, back_within_ms) };
        script.push(at(all_down + delay, move |world: &mut World| world.restart(node)));
        last_start = last_start.max(all_down + delay);
    }
    last_start
}

/// Makes the script last until `time`, so that clients use the recovered cluster.
pub(super) fn run_until(script: &mut Script, time: Duration) {
    script.push(at(time, |_: &mut World| {}));
}
