//! The append-only log keeps what its sync policy promises. Other invariants excuse any write before a declared loss, and
//! this one limits what the loss may take.
//!
//! ```text
//! always     no acknowledged write is missing, and no loss is declared
//! everysec   a declared loss takes only the last second of the writes that its partition acknowledged
//! no         a declared loss may take any write, since a run is shorter than the interval between syncs
//! ```
//! The second is measured back from the partition's last write, not from the power loss. A node that is paused or has a slow
//! disk cannot sync in time, but it must then stop acknowledging writes.
//!
//! Under every policy, no write is applied twice, no partition needs an operator, and a node rejects writes while its disk
//! is full.

use super::{
    definition::Invariant,
    failovers::{Failovers, Written},
    losses::{Loss, Losses},
};
use crate::{
    layout::LogMode,
    oracle::{Entry, Observed},
    world::{Host, World},
};
use predis_types::PartitionId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// What `everysec` may lose on healthy machines: a second, and the time that a few syncs take.
const HEALTHY_WINDOW: Duration = Duration::from_millis(1_300);

/// What it may lose if syncs are delayed. Writers wait once the oldest unsynced write is two seconds old.
const DELAYED_WINDOW: Duration = Duration::from_millis(2_300);

/// The faults that delay syncs.
const DELAYS: [&str; 5] = ["failed-log-sync", "log-full", "pause", "slow-disk", "slow-log"];

/// How long an engine may take to apply a policy that its node's metadata has.
const APPLIED_WITHIN: Duration = Duration::from_millis(200);

/// How long a node may take to notice that its disk is full, or has space again.
const NOTICED_WITHIN: Duration = Duration::from_millis(1_500);

/// How long partitions may be vacant while every node has a lease.
const RECOVERED_WITHIN: Duration = Duration::from_secs(10);

/// The values of `appendfsync`, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Policy {
    No,
    EverySecond,
    Always,
}

/// The acknowledged writes of a key that have not been found missing.
#[derive(Default)]
struct Key {
    is_quorum: bool,
    writes: Vec<Written>,
}

/// A node whose log disk is full.
struct FullDisk {
    since: Duration,
    served: Vec<PartitionId>,
}

/// Checks the guarantees of the log. It does nothing in scenarios without one.
#[derive(Default)]
pub struct LogDurable {
    mode: LogMode,
    has_delays: bool,
    losses: Losses,
    failovers: Failovers,
    /// The weakest policy of any running node, and since when, in ascending order of time.
    policies: Vec<(Duration, Policy)>,
    keys: BTreeMap<String, Key>,
    /// All acknowledged writes of each partition.
    writes: BTreeMap<PartitionId, Vec<Written>>,
    full_disks: BTreeMap<u64, FullDisk>,
    /// When each node's disk was last full.
    last_full: BTreeMap<u64, Duration>,
    /// Since when some partition has been vacant although every node has a lease.
    vacant_since: Option<Duration>,
}

fn policy_of(host: &Host) -> Option<Policy> {
    let state = host.metadata()?;
    Some(match state.config().get("appendfsync").map(String::as_str) {
        Some("always") => Policy::Always,
        Some("no") => Policy::No,
        _ => Policy::EverySecond,
    })
}

/// The state of every node's log, for a violation's message.
fn describe_logs(world: &World) -> String {
    let describe = |host: &Host| {
        let status = host.engine().map(|engine| engine.log.status());
        format!("node {} has [{}], {status:?}", host.node(), host.log_disk().listing())
    };
    world.hosts().values().map(describe).collect::<Vec<_>>().join("; ")
}

impl LogDurable {
    /// The weakest policy that any node may have used between two times.
    fn weakest_policy(&self, from: Duration, to: Duration) -> Policy {
        if self.mode == LogMode::Always {
            return Policy::Always;
        }
        let applied = self.policies.partition_point(|(since, _)| *since + APPLIED_WITHIN <= from);
        let used = self.policies[applied.saturating_sub(1)..].iter().take_while(|(since, _)| *since <= to);
        used.map(|(_, policy)| *policy).min().unwrap_or(Policy::EverySecond)
    }

    fn check_partitions(&mut self, world: &World) -> Result<(), String> {
        let Some(latest) = world.latest_metadata() else {
            self.vacant_since = None;
            return Ok(());
        };
        let partitions = latest.state.partitions();
        if self.mode == LogMode::Always
            && let Some(id) = partitions.iter().position(|partition| partition.lost > 0)
        {
            let logs = describe_logs(world);
            return Err(format!(
                "partition {id} was declared lost under always: {:?}; {logs}",
                partitions[id]
            ));
        }
        let vacant = partitions.iter().position(|partition| partition.is_vacant());
        let Some(id) = vacant.filter(|_| world.hosts().values().all(Host::has_lease)) else {
            self.vacant_since = None;
            return Ok(());
        };
        let since = *self.vacant_since.get_or_insert(world.elapsed());
        if world.elapsed() <= since + RECOVERED_WITHIN {
            return Ok(());
        }
        Err(format!(
            "partition {id} is vacant, although all nodes have been back since {since:?}: {:?}; {}",
            partitions[id],
            describe_logs(world)
        ))
    }

    /// Notes which partitions a node serves from a full disk, and checks that it accepts writes once there is space.
    fn check_disk(&mut self, host: &Host, now: Duration) -> Result<(), String> {
        let node = host.node();
        let Some(engine) = host.engine() else {
            self.full_disks.remove(&node);
            return Ok(());
        };
        if host.log_disk().is_full() {
            let disk = self.full_disks.entry(node).or_insert(FullDisk { since: now, served: Vec::new() });
            disk.served = engine.partitions.served().into_iter().map(|(id, _)| id).collect();
            self.last_full.insert(node, now);
            return Ok(());
        }
        self.full_disks.remove(&node);
        if let Some(&full) = self.last_full.get(&node)
            && now > full + 2 * NOTICED_WITHIN
            && let Some(error) = engine.log.status().write_error
        {
            return Err(format!(
                "node {node} has had free space since {full:?}, and rejects writes: {error}"
            ));
        }
        Ok(())
    }

    fn written(&mut self, name: &str, write: Written, is_quorum: bool) -> Result<(), String> {
        let Some(id) = self.losses.partition(name) else { return Ok(()) };
        self.failovers.answered(id, write.acknowledged);
        self.writes.entry(id).or_default().push(write);
        let key = self.keys.entry(name.to_owned()).or_default();
        key.is_quorum = is_quorum;
        key.writes.push(write);
        for (node, FullDisk { since, served }) in &self.full_disks {
            if served.contains(&id) && write.started > *since + NOTICED_WITHIN {
                return Err(format!(
                    "node {node} acknowledged {write:?} of {name} in partition {id}, although its log disk has \
                     been full since {since:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks a read of a key. `has` returns whether the reply shows the write with a given version.
    fn read(&mut self, name: &str, now: Duration, has: impl Fn(u64) -> bool) -> Result<(), String> {
        let Some(id) = self.losses.partition(name) else { return Ok(()) };
        let Some(key) = self.keys.get_mut(name) else { return Ok(()) };
        let missing: Vec<Written> = key.writes.iter().copied().filter(|write| !has(write.version)).collect();
        key.writes.retain(|write| has(write.version));
        let kept = key.writes.len();
        let is_quorum = key.is_quorum;
        for write in &missing {
            if let Err(reason) = self.excuse(id, name, write, is_quorum, now) {
                let tenant = if is_quorum { "quorum" } else { "async" };
                let versions: Vec<u64> = missing.iter().map(|write| write.version).collect();
                return Err(format!(
                    "{name} (partition {id}, {tenant}) lacks {write:?}: {reason}; the key has {kept} acknowledged \
                     writes and lacks {versions:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a write may be missing.
    fn excuse(
        &mut self,
        id: PartitionId,
        name: &str,
        write: &Written,
        is_quorum: bool,
        now: Duration,
    ) -> Result<(), String> {
        if self.weakest_policy(write.started, write.acknowledged) == Policy::Always {
            return Err("it was acknowledged under always".to_owned());
        }
        if !is_quorum && self.failovers.lose((id, name), &[*write], now).is_ok() {
            return Ok(());
        }
        let losses: Vec<&Loss> =
            self.losses.of(name).iter().filter(|loss| loss.by >= write.started).collect();
        let (Some(first), Some(last)) = (losses.first(), losses.last()) else {
            return Err("no loss was declared since".to_owned());
        };
        let before = self.writes.get(&id).into_iter().flatten().filter(|other| other.acknowledged < first.by);
        let last_write = before.map(|other| other.started).max().unwrap_or_default();
        let window = if self.has_delays { DELAYED_WINDOW } else { HEALTHY_WINDOW };
        if last_write <= write.acknowledged + window
            || self.weakest_policy(write.started, last.by) == Policy::No
        {
            return Ok(());
        }
        let times: Vec<Duration> = losses.iter().map(|loss| loss.by).collect();
        Err(format!(
            "everysec may lose {window:?}, but writes were accepted until {last_write:?}, before the losses that \
             were declared at {times:?}"
        ))
    }
}

impl Invariant for LogDurable {
    fn name(&self) -> &'static str {
        "log-durable"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.mode = world.layout().log;
        if !self.mode.is_on() {
            return Ok(());
        }
        self.has_delays = self.mode == LogMode::Changing || world.has_fired(&DELAYS);
        self.losses.poll(world);
        self.failovers.follow(world);
        if let Some(policy) = world.hosts().values().filter_map(policy_of).min()
            && self.policies.last().is_none_or(|(_, last)| *last != policy)
        {
            self.policies.push((world.elapsed(), policy));
        }
        world.hosts().values().try_for_each(|host| self.check_disk(host, world.elapsed()))?;
        self.check_partitions(world)
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        if !self.mode.is_on() {
            return Ok(());
        }
        let write = |version: u64, started: Duration| Written { version, started, acknowledged: entry.at };
        match &entry.what {
            Observed::KeyWritten { started, key, version } => {
                self.written(key, write(*version, *started), false)
            }
            Observed::KeyRead { key, version } => {
                self.read(key, entry.at, |written| Some(written) <= *version)
            }
            Observed::LineWritten { started, key, .. } => self.written(key, write(1, *started), true),
            Observed::LineRead { key, value } => self.read(key, entry.at, |_| value.is_some()),
            Observed::ListAppended { started, key, number, is_quorum } => {
                self.written(key, write(*number, *started), *is_quorum)
            }
            Observed::ListRead { key, numbers } => {
                let mut found = BTreeSet::new();
                if let Some(number) = numbers.iter().find(|number| !found.insert(**number)) {
                    let id = self.losses.partition(key);
                    return Err(format!(
                        "{number} was appended to {key} in {id:?} once, but it has {numbers:?}"
                    ));
                }
                self.read(key, entry.at, |number| found.contains(&number))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn invariant(mode: LogMode, losses_ms: &[u64]) -> LogDurable {
        LogDurable { mode, losses: Losses::at(losses_ms), ..LogDurable::default() }
    }

    /// Appends 1 to 4 under quorum, each at that many seconds, and then reads `found`.
    fn check(mut invariant: LogDurable, found: &[u64]) -> Result<(), String> {
        for number in 1..=4 {
            let at = ms(number * 1_000);
            let what =
                Observed::ListAppended { started: at - ms(10), key: "k".to_owned(), number, is_quorum: true };
            invariant.observe(&Entry { at, who: 1020, what })?;
        }
        let what = Observed::ListRead { key: "k".to_owned(), numbers: found.to_vec() };
        invariant.observe(&Entry { at: ms(9_000), who: 1020, what })
    }

    #[test]
    fn always_loses_nothing_and_applies_nothing_twice() {
        let always = || invariant(LogMode::Always, &[]);
        assert_eq!(check(always(), &[1, 2, 3, 4, 5]), Ok(()));
        assert!(check(always(), &[1, 2, 3]).unwrap_err().contains("under always"));
        assert!(check(always(), &[1, 2, 2, 3, 4]).unwrap_err().starts_with("2 was appended"));
    }

    #[test]
    fn everysec_loses_only_the_last_writes_before_a_declared_loss() {
        let lost = || invariant(LogMode::EverySecond, &[8_000]);
        assert_eq!(check(lost(), &[1, 2]), Ok(()));
        assert!(check(lost(), &[1]).unwrap_err().contains("everysec may lose 1.3s"));
        assert_eq!(check(LogDurable { has_delays: true, ..lost() }, &[1]), Ok(()));
        assert!(check(invariant(LogMode::EverySecond, &[500]), &[1, 2, 3]).unwrap_err().contains("no loss"));
    }

    #[test]
    fn a_write_keeps_the_guarantee_that_it_was_acknowledged_under() {
        let changing = || LogDurable {
            policies: vec![(ms(0), Policy::Always), (ms(1_500), Policy::No)],
            ..invariant(LogMode::Changing, &[8_000])
        };
        assert_eq!(check(changing(), &[1]), Ok(()));
        assert!(check(changing(), &[]).unwrap_err().contains("under always"));
    }

    #[test]
    fn a_full_disk_accepts_no_writes() {
        let mut full = invariant(LogMode::Always, &[]);
        full.full_disks.insert(2, FullDisk { since: ms(1_000), served: vec![PartitionId(0)] });
        assert!(check(full, &[1, 2, 3, 4]).unwrap_err().contains("version: 3"));
    }
}
