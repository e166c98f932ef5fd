//! With the append-only log on, single nodes crash, stop, pause, drain and are cut off. Then all nodes go down, which shows
//! whether their logs have followed the failovers and full syncs.

use super::{
    definition::{Scenario, logged},
    script::{RECOVERY, Script, any, at, between, outage, run_until, scatter},
};
use crate::{
    fault::{self, Fault},
    layout::LogMode,
    world::World,
};
use predis_types::{Rng, SplitMix64};

/// Single nodes fail and then all, with appendfsync always.
pub(super) const ALWAYS: Scenario =
    Scenario { name: "log-always-under-faults", nodes: logged(3, 2, LogMode::Always), excuses: &[], script };

/// Single nodes fail and then all, with appendfsync everysec.
pub(super) const EVERYSEC: Scenario =
    Scenario { name: "log-everysec-under-faults", nodes: logged(3, 2, LogMode::EverySecond), ..ALWAYS };

/// `appendfsync` changes while nodes fail, with a replication factor of 3.
pub(super) const POLICY_CHANGES: Scenario = Scenario {
    name: "log-policy-changes",
    nodes: logged(3, 3, LogMode::Changing),
    excuses: &[],
    script: changing_script,
};

const FAULTS: [&str; 6] = ["crash", "one-way", "partition", "pause", "power-loss", "slow-disk"];

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut faults: Vec<Fault> =
        fault::ALL.iter().copied().filter(|fault| FAULTS.contains(&fault.name)).collect();
    faults.extend([fault::STOP, fault::FAILED_LOG_SYNC]);
    let count = 2 + rng.below(4);
    scatter(&mut script, rng, &faults, nodes, count, 300..=4_000);
    if rng.below(2) == 0 {
        // It is always the same node, because a drain is not cancelled while there is no leader.
        let drain = between(rng, 300, 5_000);
        script.push(at(drain, move |world: &mut World| world.drain(nodes)));
        script.push(at(drain + between(rng, 300, 2_500), move |world: &mut World| world.undrain(nodes)));
    }
    let time = between(rng, 4_000, 7_500);
    let last_start = outage(&mut script, rng, nodes, time);
    run_until(&mut script, last_start + RECOVERY);
    script
}

fn changing_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = script(rng, nodes);
    for _ in 0..5 {
        let policy = any(rng, &["always", "always", "everysec", "everysec", "no"]);
        script.push(at(between(rng, 0, 7_500), move |world: &mut World| world.set("appendfsync", policy)));
    }
    script
}
