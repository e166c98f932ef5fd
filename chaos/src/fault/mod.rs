//! The faults. Each file has the methods of `World` that inject and heal one, and draws its random parameters.
//!
//! Faults are counted by the kinds in [`KINDS`], so that a report shows if one never fired.

mod bandwidth;
mod blocked_thread;
mod clock_jump;
mod crash;
mod definition;
mod delay;
mod device;
mod disk_full;
mod drain;
mod drop;
mod duplicate;
mod failed_sync;
mod flap;
mod heal;
mod hold;
mod join;
mod leave;
mod log_disk;
mod long_command;
mod lost_answer;
mod one_way;
mod outage;
mod panic;
mod partition;
mod pause;
mod power_loss;
mod region;
mod region_link;
mod reorder;
mod saved_keys;
mod slow_disk;
mod slow_node;
mod stop;
mod upgrade;
mod weight;

pub use definition::{Action, Episode, Fault, Victim};
pub(crate) use definition::{pair, within};
pub(crate) use region_link::LinkState;
pub use slow_node::Slowness;

/// A command blocks the data plane for seconds.
pub const BLOCKED_THREAD: Fault = blocked_thread::FAULT;
/// A wall clock jumps within the allowed skew.
pub const CLOCK_JUMP: Fault = clock_jump::FAULT;
/// A node is drained for a while.
pub const DRAIN: Fault = drain::FAULT;
/// A new node joins.
pub const JOIN: Fault = join::FAULT;
/// A node leaves the cluster.
pub const LEAVE: Fault = leave::FAULT;
/// A command occupies a partition for seconds.
pub const LONG_COMMAND: Fault = long_command::FAULT;
/// A node's weight changes.
pub const WEIGHT: Fault = weight::FAULT;
/// Nodes are cut off from the others.
pub const PARTITION: Fault = partition::FAULT;
/// An operation panics after its first write.
pub const PANIC: Fault = panic::FAULT;
/// A node stops cleanly and starts again.
pub const STOP: Fault = stop::FAULT;
/// A sync of the append-only log fails.
pub const FAILED_LOG_SYNC: Fault = log_disk::FAILED_SYNC;

/// The faults that any layout allows.
pub const ALL: &[Fault] = &[
    clock_jump::FAULT,
    crash::FAULT,
    delay::FAULT,
    disk_full::FAULT,
    drain::FAULT,
    drop::FAULT,
    duplicate::FAULT,
    failed_sync::FAULT,
    flap::FAULT,
    hold::FAULT,
    join::FAULT,
    leave::FAULT,
    long_command::FAULT,
    lost_answer::FAULT,
    one_way::FAULT,
    partition::FAULT,
    pause::FAULT,
    power_loss::FAULT,
    reorder::FAULT,
    slow_disk::FAULT,
    slow_node::FAULT,
    weight::FAULT,
];

/// The faults that leave membership, weights, drains and clocks unchanged.
pub fn transient() -> Vec<Fault> {
    let stays = [CLOCK_JUMP, DRAIN, JOIN, LEAVE, WEIGHT].map(|fault| fault.name);
    ALL.iter().copied().filter(|fault| !stays.contains(&fault.name)).collect()
}

/// The kinds that are counted. They include consequences of faults, such as a torn write or a node's exit after a disk
/// error.
pub const KINDS: &[&str] = &[
    "accept-loss",
    "bandwidth",
    "blocked-thread",
    "clock-drift",
    "clock-jump",
    "clock-jump-far",
    "clock-skew",
    "crash",
    "delay",
    "device-failure",
    "disk-full",
    "drain",
    "drop",
    "duplicate",
    "fail-stop",
    "failed-log-sync",
    "failed-sync",
    "failover",
    "flap",
    "gone",
    "hold",
    "join",
    "large-value",
    "leave",
    "left",
    "log-damage",
    "log-full",
    "long-command",
    "lose-region",
    "lost-answer",
    "move",
    "move-home",
    "one-way",
    "outage",
    "panic",
    "partition",
    "pause",
    "power-loss",
    "power-loss-in-compaction",
    "power-loss-in-recovery",
    "recover",
    "region-link",
    "release",
    "reorder",
    "restart",
    "retry",
    "rollout",
    "save-damage",
    "save-full",
    "slow-disk",
    "slow-log",
    "slow-node",
    "stop",
    "stopped",
    "switchover",
    "torn-log",
    "torn-write",
    "upgrade",
    "weight",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_and_faults_are_in_order_and_once() {
        assert!(KINDS.windows(2).all(|two| two[0] < two[1]));
        assert!(ALL.windows(2).all(|two| two[0].name < two[1].name));
        assert!(ALL.iter().all(|fault| KINDS.contains(&fault.name)));
    }
}
