//! Interprets the region settings, and the records of the disaster recoveries that operators have ordered.
//!
//! If a home region is set, it holds all primaries and in-sync replicas. Members of the other, *remote* regions hold
//! asynchronous replicas, for which no write waits.

use predis_meta::{ClusterState, Member, Mode, PartitionState, limits::MAX_CONFIG_VALUE_BYTES};
use predis_settings::{HOME_REGION, MAX_REGION_COPIES, NO_HOME, REGION_COPIES};
use predis_types::NodeId;

/// An internal setting with the times of the latest recoveries. In a recovery, an operator restarts lost partitions from
/// asynchronous replicas.
pub const RECOVERIES: &str = "recoveries";

/// The number of timestamps that [`RECOVERIES`] keeps.
const MAX_RECOVERIES: usize = 16;

/// An internal setting with one line for each recovery decision: its time and a description. The audit log shows that
/// description for the change of this setting.
pub const DECISIONS: &str = "recovery-decisions";

/// The internal setting that `cluster recover-majority` changes. Its name must equal `predis_raft::GENERATION`.
pub const GENERATION: &str = "generation";

/// The maximum length of a line in [`DECISIONS`], chosen so that several lines fit into a setting.
const MAX_DECISION_BYTES: usize = 1000;

/// Returns the region that holds all primaries, or `None` if they may be placed anywhere. A `home-region` without members is
/// ignored, because a misspelt name would otherwise leave no node to fail over to.
pub fn home(state: &ClusterState) -> Option<&str> {
    let home = Some(HOME_REGION.value(state)).filter(|home| *home != NO_HOME)?;
    state.nodes().values().any(|member| member.region == home).then_some(home)
}

/// Returns true if there is a home region and `member` is outside it, so that its replicas are asynchronous.
pub fn is_remote(home: Option<&str>, member: &Member) -> bool {
    home.is_some_and(|home| member.region != home)
}

/// Returns true if `node` is a member outside the home region.
pub fn is_remote_node(state: &ClusterState, node: NodeId) -> bool {
    state.node(node).is_some_and(|member| is_remote(home(state), member))
}

/// Returns how many replicas of each partition each remote region holds.
pub fn replicas_per_remote_region(state: &ClusterState) -> u8 {
    REGION_COPIES.value(state).parse::<u8>().unwrap_or(0).min(MAX_REGION_COPIES)
}

/// Returns the times of the latest recoveries in Unix milliseconds, oldest first.
fn recoveries(state: &ClusterState) -> Vec<u64> {
    let times = state.config().get(RECOVERIES).map_or("", String::as_str);
    times.split(',').filter_map(|time| time.parse().ok()).collect()
}

/// Returns true if an operator recovered the partitions that were recorded as lost at `lost_at_ms` from asynchronous replicas.
pub fn is_recovery(state: &ClusterState, lost_at_ms: u64) -> bool {
    recoveries(state).contains(&lost_at_ms)
}

/// Returns the value of [`RECOVERIES`] with `at_ms` appended.
pub fn with_recovery(state: &ClusterState, at_ms: u64) -> String {
    let mut times = recoveries(state);
    times.push(at_ms);
    let kept = times.len().saturating_sub(MAX_RECOVERIES);
    times[kept..].iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

/// Returns the value of [`DECISIONS`] with a line appended, and without the oldest lines that no longer fit.
pub fn with_decision(state: &ClusterState, at_ms: u64, description: &str) -> String {
    let description: String =
        description.chars().map(|c| if c.is_ascii_graphic() { c } else { ' ' }).collect();
    let line = format!("{at_ms} {description}");
    let mut kept = line[..line.len().min(MAX_DECISION_BYTES)].to_owned();
    for line in state.config().get(DECISIONS).map_or("", String::as_str).lines().rev() {
        if kept.len() + line.len() >= MAX_CONFIG_VALUE_BYTES {
            break;
        }
        kept = format!("{line}\n{kept}");
    }
    kept
}

/// Returns the description of the recovery decision that was made at `at_ms`.
pub fn decision(state: &ClusterState, at_ms: u64) -> Option<&str> {
    let mut lines = state.config().get(DECISIONS)?.lines().filter_map(|line| line.split_once(' '));
    lines.find(|(time, _)| time.parse() == Ok(at_ms)).map(|(_, description)| description)
}

/// Returns true if `member` is down, and already was when an operator last chose to continue without the failed nodes, by
/// recovering a region or the Raft majority, or by accepting data loss.
pub fn is_abandoned(state: &ClusterState, member: &Member) -> bool {
    let is_decision = |key: &str| key == DECISIONS || key == GENERATION;
    let mut audit = state.audit().iter().rev();
    let decision = audit.find(|entry| entry.subject.strip_prefix("config ").is_some_and(is_decision));
    !member.is_up() && decision.is_some_and(|decision| decision.at_ms >= member.changed_at_ms)
}

/// Returns true if asynchronous replicas may exist. Either `home-region` or `region-copies` is enough, because the other may just
/// have been unset.
fn may_have_async_replicas(state: &ClusterState) -> bool {
    home(state).is_some() || replicas_per_remote_region(state) > 0
}

/// Returns the region of the partition's last primary, which remains the first assigned replica after it fails.
pub fn last_region<'a>(state: &'a ClusterState, partition: &PartitionState) -> Option<&'a str> {
    partition.replicas.first().and_then(|node| state.node(*node)).map(|member| member.region.as_str())
}

/// Returns true if any replica that `member` has of a partition with no in-sync replica is asynchronous, so that only an operator
/// may promote it. That holds outside the home region and, as `home-region` may just have changed, outside the region of the last
/// primary. A node that was in sync to the end is exempt wherever it is.
pub fn is_async(state: &ClusterState, partition: &PartitionState, member: &Member) -> bool {
    let was_in_sync = partition.is_last_holder(member.id) || partition.replicas.first() == Some(&member.id);
    !was_in_sync
        && may_have_async_replicas(state)
        && (is_remote(home(state), member) || is_remote(last_region(state, partition), member))
}

/// Returns the members that are assigned an asynchronous replica of a partition with no in-sync replica. Members that are down
/// count too, unless an operator has told them to leave: they may only be cut off, or have the replica on disk.
pub fn async_holders<'a>(
    state: &'a ClusterState,
    partition: &'a PartitionState,
) -> impl Iterator<Item = &'a Member> + 'a {
    let was_served = partition.is_vacant() && partition.epoch.0 > 0;
    let assigned = partition.replicas.iter().filter(move |_| was_served).filter_map(|node| state.node(*node));
    assigned.filter(|member| {
        (member.is_up() || member.mode != Mode::Leaving) && is_async(state, partition, member)
    })
}

/// Returns true if `node` is a running remote member whose region has more running replicas of the partition than it needs, so
/// that one is about to replace another. A candidate for a failover does not count.
pub(crate) fn is_being_moved(state: &ClusterState, partition: &PartitionState, node: NodeId) -> bool {
    let Some(member) = state.node(node).filter(|member| member.is_up() && is_remote(home(state), member))
    else {
        return false;
    };
    let is_survivor =
        partition.primary.is_none() && partition.in_sync.iter().any(|replica| replica.node == node);
    let assigned = partition.replicas.iter().filter_map(|node| state.node(*node));
    let running = assigned.filter(|other| other.is_up() && other.region == member.region).count();
    !is_survivor && running > replicas_per_remote_region(state).max(1).into()
}

/// Returns true if there is a home region, and none of its members is up.
pub fn is_home_down(state: &ClusterState) -> bool {
    home(state)
        .is_some_and(|home| !state.nodes().values().any(|member| member.is_up() && member.region == home))
}

/// Returns the partitions that have no in-sync replica, but may have an asynchronous one. They wait for an operator's decision.
pub fn awaiting_recovery(state: &ClusterState) -> impl Iterator<Item = &PartitionState> {
    state.partitions().iter().filter(|partition| async_holders(state, partition).next().is_some())
}
