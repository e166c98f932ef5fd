//! The engine with an append-only log in memory, which the tests write and sync by hand.

use super::*;
use crate::{
    InSyncAction, LogFault, LogLoader, LogSettings, ReplicaReply, SnapshotStep, SyncPolicy, WrittenPositions,
};
use predis_io::{Directory, MemoryDirectory};
use predis_log::{LogFiles, Manifest, recover};
use predis_types::Rng;
use std::sync::atomic::Ordering::Relaxed;

const PARTITION: PartitionId = PartitionId(0);

struct Logged {
    rig: Rig,
    directory: Arc<dyn Directory>,
    files: LogFiles,
}

impl Logged {
    async fn new(identity: Replica, sync: SyncPolicy) -> Logged {
        let rig = Rig::of(identity);
        rig.engine.replicas.configure_log(LogSettings { is_enabled: true, sync, ..LogSettings::default() });
        let directory: Arc<dyn Directory> = Arc::new(MemoryDirectory::default());
        let mut files = LogFiles::new(directory.clone(), Manifest::default(), 0);
        files.prepare().await.unwrap();
        Logged { rig, directory, files }
    }

    async fn primary(sync: SyncPolicy) -> Logged {
        let logged = Logged::new(ME, sync).await;
        logged.rig.hold(0, Some(ME), 1, members(1, &[ME]));
        logged
    }

    async fn sync(&mut self) {
        let engine = &self.rig.engine;
        let mut batch = engine.log.collect();
        let mut written = WrittenPositions::default();
        self.files.append(&mut batch.payloads, true).await.unwrap();
        engine.log.record_written(batch, &mut written);
        engine.replicas.log_synced(written);
    }

    /// Returns a new engine that has loaded the log.
    async fn load(&self, identity: Replica) -> Rig {
        let rig = Rig::of(identity);
        let manifest = Manifest::read(&*self.directory).await.unwrap().unwrap();
        let mut loader = LogLoader::new(&rig.engine.replicas);
        let recovery =
            recover(&self.directory, manifest, StreamConfig::default(), 0, &mut loader, |_, _| {}).await;
        loader.finish(recovery.unwrap().replicas);
        rig
    }

    /// Returns a new engine that serves the partition from the log.
    async fn resume(&self) -> Rig {
        let rig = self.load(ME).await;
        rig.hold(0, Some(ME), 9, members(9, &[ME]));
        rig
    }
}

/// Sends up to `messages` replication messages.
fn replicate(primary: &Rig, replica: &Rig, messages: usize) {
    let replication = &primary.engine.replication;
    let queue = replication.queue_to(replica.engine.partitions.identity).unwrap();
    for _ in 0..messages {
        let Some(update) = replication.build_message(&queue, &[(PARTITION, false)], 1 << 20).updates.pop()
        else {
            return;
        };
        let epoch = update.part.epoch;
        let reply = replica.engine.replicas.receive(primary.engine.partitions.identity, [update], None)[0];
        replication.handle_replies(&queue, [(PARTITION, epoch, reply)]);
    }
}

/// Makes a write whose effect depends on the value before it.
fn write_randomly(rig: &Rig, rng: &mut SplitMix64) {
    let key = rng.below(500);
    let element = rng.next_u64().to_string().repeat(20);
    let line = match rng.below(10) {
        0 => format!("DEL k{key}"),
        1 => "LPOP list".to_owned(),
        2 | 3 => format!("RPUSH list {element}"),
        4 | 5 => format!("ZINCRBY scores {} {}", rng.below(1000), format!("{key:04}").repeat(100)),
        6 => format!("PEXPIRE k{key} {}", 1000 + key),
        _ => format!("APPEND k{key} {key}"),
    };
    rig.call(&line);
}

fn contents(rig: &Rig) -> Vec<Came> {
    let strings = (0..500).flat_map(|key| [format!("GET k{key}"), format!("PTTL k{key}")]);
    let lines = strings.chain(["LRANGE list 0 -1".to_owned(), "ZRANGE scores 0 -1 WITHSCORES".to_owned()]);
    lines.map(|line| rig.call(&line)).collect()
}

/// Runs a full sync and a compaction of both nodes' logs, with a `write` before each step, and compares what the logs recover.
async fn assert_recovered<T: PartialEq>(
    seed: u64,
    fill: impl Fn(&Rig, &mut SplitMix64),
    write: impl Fn(&Rig, &mut SplitMix64),
    contents: impl Fn(&Rig) -> T,
) {
    let mut rng = SplitMix64::new(seed);
    let mut nodes = [Logged::primary(SyncPolicy::No).await, Logged::new(OTHER, SyncPolicy::No).await];
    fill(&nodes[0].rig, &mut rng);
    for node in &nodes {
        node.rig.hold(0, Some(ME), 1, Members { assigned: [ME, OTHER].into(), ..members(2, &[ME]) });
    }
    // The compactions begin in the middle of the replica's full sync.
    replicate(&nodes[0].rig, &nodes[1].rig, 3);
    for node in &mut nodes {
        node.sync().await;
        node.files.rotate().await.unwrap();
        node.rig.engine.log.begin_generation();
    }
    let mut steps = Vec::new();
    while !steps.ends_with(&[SnapshotStep::Done; 2]) {
        write(&nodes[0].rig, &mut rng);
        replicate(&nodes[0].rig, &nodes[1].rig, 1);
        steps.extend(nodes.iter().map(|node| node.rig.engine.replicas.continue_log_snapshot(PARTITION)));
    }
    assert!(steps.contains(&SnapshotStep::Syncing) && steps.len() > 20, "{steps:?}");
    let expected = contents(&nodes[0].rig);
    for node in &mut nodes {
        node.sync().await;
        assert!(contents(&node.resume().await) == expected, "seed {seed}, with the old segment");
        node.files.drop_old_segments().await.unwrap().await.unwrap();
        assert!(contents(&node.resume().await) == expected, "seed {seed}, from the snapshot");
    }
}

#[tokio::test]
async fn full_syncs_and_compactions_under_writes_are_recovered_exactly() {
    let writes =
        |count| move |rig: &Rig, rng: &mut SplitMix64| (0..count).for_each(|_| write_randomly(rig, rng));
    for seed in 0..2 {
        assert_recovered(seed, writes(3000), writes(20), contents).await;
    }
}

#[tokio::test]
async fn full_syncs_and_compactions_under_renames_are_recovered_exactly() {
    for seed in 0..3 {
        assert_recovered(seed, |rig, _| collections::fill_swapped(rig), collections::swap, Rig::sorted).await;
    }
}

#[tokio::test]
async fn full_syncs_and_compactions_under_swaps_of_databases_are_recovered_exactly() {
    for seed in 0..3 {
        let fill = |rig: &Rig, _: &mut SplitMix64| collections::fill_swapped(rig);
        assert_recovered(seed, fill, collections::swap_with_databases, Rig::sorted).await;
    }
}

#[tokio::test]
async fn under_always_a_write_waits_for_its_sync_and_a_read_does_not() {
    let mut node = Logged::primary(SyncPolicy::Always).await;
    let Submitted::Waiting(reply) = node.rig.submit(0, TENANT, commands(&["SET a 1"])) else {
        panic!("it did not wait")
    };
    assert_eq!(node.rig.call("EXISTS b"), number(0));
    node.sync().await;
    assert_eq!(reply.await, [ok()]);
    assert_eq!(node.resume().await.call("GET a"), text("1"));
}

#[tokio::test]
async fn a_slow_disk_delays_and_a_full_one_rejects_only_writes() {
    let Logged { rig, .. } = Logged::primary(SyncPolicy::EverySecond).await;
    rig.engine.log.set_sync_overdue(true);
    let Submitted::Waiting(reply) = rig.submit(0, TENANT, commands(&["SET a 1"])) else {
        panic!("it did not wait")
    };
    assert_eq!(rig.call("GET a"), text("1"));
    rig.engine.log.set_sync_overdue(false);
    assert_eq!(reply.await, [ok()]);
    rig.engine.log.set_fault(Some(LogFault::NearlyFull("full".to_owned())));
    assert_eq!(rig.call("SET a 2"), Came::Refused(Rejection::ReadOnly(crate::ReadOnlyReason::Log)));
    assert_eq!(rig.call("GET a"), text("1"));
}

#[tokio::test]
async fn a_crashed_primary_catches_up_although_its_log_has_a_write_that_the_failover_lost() {
    let mut first = Logged::primary(SyncPolicy::EverySecond).await;
    let second = Rig::of(OTHER);
    [&first.rig, &second].iter().for_each(|rig| rig.hold(0, Some(ME), 1, members(2, &[ME, OTHER])));
    // This is more than the new primary keeps of the stream, so an empty replica would need a full sync.
    for _ in 0..400 {
        first.rig.call(&format!("SET large {}", "v".repeat(1000)));
    }
    replicate(&first.rig, &second, 10);
    first.rig.call("SET unreplicated 1");
    first.sync().await;

    let first = first.load(ME).await;
    for rig in [&first, &second] {
        rig.hold(0, Some(OTHER), 3, Members { assigned: [ME, OTHER].into(), ..members(3, &[OTHER]) });
    }
    second.call("SET later 1");
    replicate(&second, &first, 10);
    assert_eq!(second.engine.replication.counts().pages.load(Relaxed), 0);
    first.hold(0, Some(ME), 4, members(4, &[ME]));
    assert_eq!(
        first.ask(0, commands(&["EXISTS large later", "EXISTS unreplicated"])),
        [number(2), number(0)]
    );
}

#[tokio::test]
async fn only_a_last_holders_log_restores_quorum_keys_after_a_loss() {
    let mut node = Logged::primary(SyncPolicy::EverySecond).await;
    node.rig.call("SET a 1");
    node.sync().await;
    for is_last_holder in [true, false] {
        let rig = node.load(ME).await;
        rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, true);
        rig.engine.replicas.set_last_holder(PARTITION, is_last_holder);
        rig.own(0, Some(ME), 5);
        assert_eq!(rig.call("EXISTS a"), number(is_last_holder.into()));
    }
}

#[tokio::test]
async fn a_replica_that_has_moved_away_is_loaded_only_until_it_is_dropped() {
    let mut node = Logged::primary(SyncPolicy::EverySecond).await;
    node.rig.call("SET a 1");
    node.rig.hold(0, Some(OTHER), 2, members(2, &[OTHER]));
    node.sync().await;
    assert_eq!(node.load(ME).await.engine.replicas.retained().len(), 1);
    node.rig.engine.log.drop_superseded(PARTITION);
    node.sync().await;
    let rig = node.load(ME).await;
    assert!(rig.engine.replicas.retained().is_empty());
    assert_eq!(rig.engine.memory.budget(TENANT).unwrap().replica_bytes, 0);
}

#[test]
fn a_replica_with_a_slow_disk_joins_under_steady_writes_without_a_full_sync() {
    let [primary, replica] = [ME, OTHER].map(Rig::of);
    for rig in [&primary, &replica] {
        rig.hold(0, Some(ME), 1, Members { assigned: [ME, OTHER].into(), ..members(1, &[ME]) });
    }
    let replication = &primary.engine.replication;
    let queue = replication.queue_to(OTHER).unwrap();
    let write =
        || (0..6).for_each(|_| assert_eq!(primary.call(&format!("SET k {}", "v".repeat(100_000))), ok()));
    replicate(&primary, &replica, 1);
    for _ in 0..2 {
        write();
        let updates = replication.build_message(&queue, &[(PARTITION, false)], usize::MAX).updates;
        replica.engine.replicas.receive(ME, updates, None);
        primary.clock.advance_ms(2000);
        replication.handle_replies(&queue, [(PARTITION, Epoch(1), ReplicaReply::DiskBusy)]);
        write();
        replicate(&primary, &replica, 1);
    }
    let actions = replication.check_in_sync_sets(&[PARTITION], None);
    assert!(matches!(&actions[..], [(_, InSyncAction::Propose(change))] if change.in_sync.contains(&OTHER)));
    assert_eq!(replication.counts().pages.load(Relaxed), 0);
}

#[tokio::test]
async fn a_replica_can_get_its_first_snapshot_after_its_incarnation_has_ended() {
    let mut node = Logged { rig: Rig::of(ME), ..Logged::new(ME, SyncPolicy::No).await };
    node.rig.hold(0, Some(ME), 1, members(1, &[ME]));
    node.rig.call("SET a 1");
    let replicas = &node.rig.engine.replicas;
    replicas.configure_log(LogSettings { is_enabled: true, ..LogSettings::default() });
    assert!(replicas.retain_all());
    while replicas.continue_log_snapshot(PARTITION) != SnapshotStep::Done {}
    node.sync().await;
    assert_eq!(node.resume().await.call("GET a"), text("1"));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_cannot_be_logged_gets_an_error_instead_of_waiting_forever() {
    let Logged { rig, .. } = Logged::primary(SyncPolicy::Always).await;
    rig.lease.set(1_000_000);
    let reply = rig.submit(0, TENANT, commands(&["SET a 1"]));
    rig.engine.log.set_fault(Some(LogFault::Unwritable("full".to_owned())));
    assert_eq!(reply.answers().await, [Came::Refused(Rejection::Suppressed)]);
    assert!(rig.lease.is_valid());
}
