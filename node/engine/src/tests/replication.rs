//! Two nodes' shards, told by hand what one has for the other.

use super::*;
use crate::{InSyncAction, ReplicaReply, ReplicationQueue};
use predis_changes::{Changes, StoredChange};
use predis_replica::{Entries, Run};
use predis_resp::LONG_BYTES;
use predis_types::Clock;
use std::sync::atomic::Ordering::Relaxed;

const PARTITION: PartitionId = PartitionId(0);

/// Two rigs of one partition; the first is the primary.
pub(super) struct Pair {
    pub(super) first: Rig,
    pub(super) second: Rig,
}

impl Pair {
    pub(super) fn new() -> Pair {
        let (first, second) = (Rig::with_hold(1, HOLD_US), Rig::of(OTHER));
        let pair = Pair { first, second };
        pair.agree(ME, 2, members(1, &[ME]));
        pair
    }

    /// Both apply a state, in which both are seated.
    pub(super) fn agree(&self, primary: Replica, epoch: u64, members: Members) {
        let members = Members { lost: 7, assigned: [ME, OTHER].into(), ..members };
        self.first.hold(0, Some(primary), epoch, members.clone());
        self.second.hold(0, Some(primary), epoch, members);
    }

    pub(super) fn queue(&self) -> Arc<ReplicationQueue> {
        self.first.engine.replication.queue_to(OTHER).unwrap()
    }

    /// Tells the second what is new until nothing is; `lost` says which calls do not arrive.
    pub(super) fn tell(&self, mut lost: impl FnMut() -> bool) -> usize {
        let mut calls = 0;
        loop {
            let told = self
                .first
                .engine
                .replication
                .build_message(&self.queue(), &[(PARTITION, false)], 1000)
                .updates;
            let Some(told) = told.into_iter().next() else { return calls };
            calls += 1;
            assert!(calls < 10_000, "it never ends");
            let epoch = told.part.epoch;
            if lost() {
                self.first.engine.replication.handle_send_failure(&self.queue(), PARTITION, epoch);
                continue;
            }
            let heard = self.second.engine.replicas.receive(ME, [told], None)[0];
            if lost() {
                self.first.engine.replication.handle_send_failure(&self.queue(), PARTITION, epoch);
                continue;
            }
            self.first.engine.replication.handle_replies(&self.queue(), [(PARTITION, epoch, heard)]);
        }
    }

    /// The second is in sync and becomes the primary; the first is gone.
    fn fail_over(&self) {
        self.agree(ME, 2, members(2, &[ME, OTHER]));
        let alone = |version| Members { lost: 7, ..members(version, &[OTHER]) };
        self.second.hold(0, None, 3, alone(3));
        self.second.hold(0, Some(OTHER), 4, alone(3));
    }
}

#[test]
fn what_one_did_the_other_has_when_it_takes_over() {
    let pair = Pair::new();
    pair.tell(|| false);
    let line = ["SET a 1", "APPEND a 23", "SET b x PX 5000", "SET c gone", "DEL c", "INCR n"];
    pair.first.ask(0, commands(&line));
    pair.tell(|| false);
    pair.fail_over();
    let answers = pair.second.ask(0, commands(&["GET a", "GET b", "PTTL b", "EXISTS c", "GET n"]));
    assert_eq!(answers, [text("123"), text("x"), number(5000), number(0), text("1")]);
    assert_eq!(pair.second.used(), pair.first.used());
}

#[test]
fn a_copy_is_made_page_by_page_while_writes_go_on_and_calls_are_lost() {
    for seed in 0..20 {
        let pair = Pair::new();
        let mut rng = SplitMix64::new(seed);
        // Whoever is late finds the log gone: it needs a copy.
        pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
        let key = |n: u64| format!("key-{n}");
        for n in 0..2000 {
            pair.first.ask(0, commands(&[&format!("SET {} {n}", key(n))]));
        }
        pair.agree(ME, 2, members(2, &[ME]));
        let mut step = 0u64;
        let first = &pair.first;
        let calls = pair.tell(|| {
            step += 1;
            if step < 200 {
                let n = predis_types::Rng::below(&mut rng, 2000);
                first.ask(
                    0,
                    commands(&[&format!("APPEND {} +{step}", key(n)), &format!("DEL {}", key(n / 2))]),
                );
            }
            predis_types::Rng::below(&mut rng, 5) == 0
        });
        assert!(calls > 20, "it took pages: {calls}");
        pair.fail_over();
        for n in 0..2000 {
            let line = format!("GET {}", key(n));
            assert_eq!(
                pair.second.ask(0, commands(&[&line])),
                pair.first.ask(0, commands(&[&line])),
                "{line}"
            );
        }
    }
}

#[test]
fn a_value_larger_than_all_that_is_kept_reaches_a_replica_in_sync() {
    let pair = Pair::new();
    pair.tell(|| false);
    pair.agree(ME, 2, members(2, &[ME, OTHER]));
    let value = "v".repeat(65 << 20);
    pair.first.ask(0, commands(&["SET a 1", &format!("SET b {value}"), "SET c 3"]));
    pair.queue().suspend_timeout_until(2_000_000 + pair.first.clock.mono_us());
    pair.first.clock.advance_ms(1999);
    assert_eq!(pair.first.engine.replication.check_in_sync_sets(&[PARTITION], None), [], "it is on its way");
    pair.tell(|| false);
    pair.first.clock.advance_ms(1);
    assert_eq!(pair.first.engine.replication.check_in_sync_sets(&[PARTITION], None), []);
    pair.fail_over();
    let answers = pair.second.ask(0, commands(&["GET a", "STRLEN b", "GET c"]));
    assert_eq!(answers, [text("1"), number(65 << 20), text("3")]);
}

#[test]
fn values_of_2_and_32_mib_survive_a_full_sync_and_a_failover() {
    let pair = Pair::new();
    let values = [(2 << 20, "a"), (32 << 20, "b"), (2 << 20, "c"), (32 << 20, "d")]
        .map(|(bytes, key)| (key, large_text(key, bytes)));
    let set =
        |(key, value): &(&str, String)| assert_eq!(pair.first.call(&format!("SET {key} {value}")), ok());
    // The first two values reach the replica in a full sync, and the others in the stream of changes.
    pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
    values[..2].iter().for_each(set);
    pair.agree(ME, 2, members(2, &[ME]));
    pair.tell(|| false);
    values[2..].iter().for_each(set);
    pair.tell(|| false);
    pair.fail_over();
    for (key, value) in values {
        assert!(pair.second.call(&format!("GET {key}")) == Came::Reply(Reply::Bulk(value.into())), "{key}");
    }
    assert_eq!(pair.second.used(), pair.first.used());
    assert!(pair.second.engine.partitions.device().is_none_or(|device| device.counts().keys == 4));
}

#[test]
fn no_long_value_is_copied_while_its_partition_is_locked() {
    let pair = Pair::new();
    pair.tell(|| false);
    pair.agree(ME, 2, members(2, &[ME, OTHER]));
    // The key is too long for a device, which would have a copy of the value.
    let key = "k".repeat(predis_kernels::MAX_KEY_BYTES + 1);
    let value = Bytes::from(vec![b'v'; 5 * LONG_BYTES]);
    let owned = [Bytes::from_static(b"SET"), key.clone().into(), value.clone()];
    let args = owned.each_ref().map(|arg| &arg[..]);
    let mut turn =
        pair.first.engine.executor.batch(Caller::new(TENANT, Protocol::Resp2), pair.first.clock.mono_us());
    let asked = asked(&turn, PARTITION, &args);
    let asked = KeyCommand { request: Request { owned: &owned, ..asked.request }, ..asked };
    assert!(matches!(turn.execute(&asked, &mut Default::default()), Ok(())));
    drop(turn);
    let stored = |rig: &Rig| {
        let call = command(&format!("GET {key}"));
        let replied = rig.engine.executor.execute(Caller::new(TENANT, Protocol::Resp2), PARTITION, &call);
        let replied = replied.now_or_never().unwrap().unwrap();
        replied.long[0].bytes.clone()
    };
    assert_eq!(stored(&pair.first).as_ptr(), value.as_ptr());
    // As a message brings it.
    let mut told = pair
        .first
        .engine
        .replication
        .build_message(&pair.queue(), &[(PARTITION, false)], 1000)
        .updates
        .remove(0);
    let (runs, mut message) = (told.part.entries.runs().to_vec(), Vec::new());
    told.part.entries.payloads().encode_into(&mut message);
    let (changes, _) = Changes::extract(&message.into()).unwrap();
    let Some(StoredChange::Large([_, received])) = changes.iter().last() else {
        panic!("it is among others")
    };
    let received = received.as_ptr();
    told.part.entries = Entries::new(runs, changes).unwrap();
    let heard = pair.second.engine.replicas.receive(ME, [told], None)[0];
    pair.first.engine.replication.handle_replies(&pair.queue(), [(PARTITION, Epoch(2), heard)]);
    pair.tell(|| false);
    pair.fail_over();
    assert_eq!(stored(&pair.second).as_ptr(), received);
    assert_eq!(stored(&pair.second), value);
}

#[test]
fn pages_wait_for_the_copy_rate_and_entries_do_not() {
    let pair = Pair::new();
    let Rig { engine, clock, .. } = &pair.first;
    pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
    let value = "v".repeat(100);
    for n in 0..2000 {
        pair.first.ask(0, commands(&[&format!("SET key-{n} {value}")]));
    }
    engine.replication.set_full_sync_rate(Some(64 << 10));
    pair.agree(ME, 2, members(2, &[ME]));
    pair.tell(|| false);
    let mut waited = 0;
    while engine.replication.progress().full_syncs > 0 {
        pair.first.ask(0, commands(&[&format!("SET key-{waited} new")]));
        let told =
            engine.replication.build_message(&pair.queue(), &[(PARTITION, false)], 1000).updates.remove(0);
        assert!(told.part.entries.len() == 1 && told.part.page.is_none());
        let heard = pair.second.engine.replicas.receive(ME, [told], None).remove(0);
        engine.replication.handle_replies(&pair.queue(), [(PARTITION, Epoch(2), heard)]);
        clock.advance_ms(100);
        waited += 1;
        pair.tell(|| false);
    }
    // Some 230 KiB.
    assert!((30..45).contains(&waited), "{waited} times 100 ms");
    pair.fail_over();
    let answers = pair.second.ask(0, commands(&["GET key-3", "STRLEN key-1999"]));
    assert_eq!(answers, [text("new"), number(100)]);
}

#[tokio::test]
async fn under_quorum_replies_wait_for_everybody_in_sync_and_writes_for_enough_of_them() {
    let pair = Pair::new();
    pair.first.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, true);
    pair.first.engine.replication.set_min_in_sync(2);
    let few = pair.first.ask(0, commands(&["SET k v", "GET k"]));
    assert_eq!(few, [Came::Refused(Rejection::NoReplicas), nil()]);
    assert_eq!(pair.first.ask(0, KeyspaceCommand::Flush), [Came::Refused(Rejection::NoReplicas)]);
    pair.tell(|| false);
    pair.agree(ME, 2, members(2, &[ME, OTHER]));
    let written = pair.first.submit(0, TENANT, commands(&["SET k v"]));
    let read = pair.first.submit(0, TENANT, commands(&["GET k"]));
    assert!(matches!((&written, &read), (Submitted::Waiting(_), Submitted::Waiting(_))));
    let waiting = tokio::spawn(async { (written.answers().await, read.answers().await) });
    pair.tell(|| false);
    assert_eq!(waiting.await.unwrap(), (vec![ok()], vec![text("v")]));
    assert_eq!(pair.first.ask(0, commands(&["GET k"])), [text("v")], "nothing is left to wait for");
    // What the other one never got is on one copy, once that has left: nobody is told that it is safe.
    let (alone, seen) = (commands(&["SET k alone"]), commands(&["GET k"]));
    let alone = tokio::spawn(pair.first.submit(0, TENANT, alone).answers());
    let seen = tokio::spawn(pair.first.submit(0, TENANT, seen).answers());
    tokio::task::yield_now().await;
    pair.agree(ME, 2, members(3, &[ME]));
    assert_eq!(alone.await.unwrap(), [Came::Refused(Rejection::Suppressed)]);
    assert_eq!(seen.await.unwrap(), [text("alone")]);
    pair.tell(|| false);
    pair.agree(ME, 2, members(4, &[ME, OTHER]));
    // One that is deposed meanwhile cannot say what came of it.
    let lost = tokio::spawn(pair.first.submit(0, TENANT, commands(&["SET k w"])).answers());
    pair.first.hold(0, Some(OTHER), 3, Members { lost: 7, ..members(5, &[OTHER]) });
    assert_eq!(lost.await.unwrap(), [Came::Refused(Rejection::Suppressed)]);
}

#[test]
fn who_is_not_the_primary_of_the_epoch_is_not_listened_to() {
    let pair = Pair::new();
    pair.first.ask(0, commands(&["SET k v"]));
    let told = pair
        .first
        .engine
        .replication
        .build_message(&pair.queue(), &[(PARTITION, false)], 1000)
        .updates
        .remove(0);
    pair.second.hold(0, None, 3, Members { lost: 7, ..members(3, &[OTHER]) });
    assert_eq!(pair.second.engine.replicas.receive(ME, [told], None)[0], ReplicaReply::OtherEpoch(Epoch(3)));
}

#[test]
fn a_copy_that_cannot_read_a_change_leaves_the_set_and_is_made_anew() {
    let pair = Pair::new();
    pair.tell(|| false);
    pair.agree(ME, 2, members(2, &[ME, OTHER]));
    pair.first.ask(0, commands(&["SET a 1"]));
    let mut told =
        pair.first.engine.replication.build_message(&pair.queue(), &[(PARTITION, false)], 1000).updates;
    let (damaged, _) = Changes::extract(&Bytes::from_static(&[5 << 3 | 2, 1, 0xff])).unwrap();
    told[0].part.entries = Entries::new([Run { epoch: Epoch(2), count: 1 }], damaged).unwrap();
    let heard = pair.second.engine.replicas.receive(ME, told, None)[0];
    pair.first.engine.replication.handle_replies(&pair.queue(), [(PARTITION, Epoch(2), heard)]);
    assert_eq!(
        pair.second.engine.replication.counts().forced_resyncs.load(Relaxed),
        0,
        "it is not committed yet"
    );
    pair.first.ask(0, commands(&["SET b 2"]));
    pair.tell(|| false);
    assert_eq!(pair.second.engine.replication.counts().forced_resyncs.load(Relaxed), 1);
    let due = pair.first.engine.replication.check_in_sync_sets(&[PARTITION], None);
    assert!(matches!(&due[0].1, InSyncAction::Propose(change) if change.in_sync == [ME].into()), "{due:?}");
    pair.agree(ME, 2, members(3, &[ME]));
    pair.tell(|| false);
    pair.fail_over();
    assert_eq!(pair.second.ask(0, commands(&["GET a", "GET b"])), [text("1"), text("2")]);
}

#[test]
fn large_collections_are_copied_in_pieces_while_they_change_and_calls_are_lost() {
    for seed in 0..12 {
        let (pair, mut rng, mut steps) = (Pair::new(), SplitMix64::new(seed), 0..80);
        pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
        collections::fill_large(&pair.first);
        pair.agree(ME, 2, members(2, &[ME]));
        pair.tell(|| {
            let mut below = |end| predis_types::Rng::below(&mut rng, end);
            steps.next().inspect(|_| collections::churn(&pair.first, below(100), below(1500)));
            below(5) == 0
        });
        assert!(
            pair.first.engine.replication.counts().pages.load(std::sync::atomic::Ordering::Relaxed) > 9,
            "seed {seed}"
        );
        pair.fail_over();
        assert!(pair.second.sorted() == pair.first.sorted(), "seed {seed}");
    }
}

#[test]
fn a_full_sync_ends_with_every_key_while_keys_are_renamed_and_messages_are_lost() {
    assert_synced_under(collections::swap);
}

#[test]
fn a_full_sync_ends_with_every_key_while_databases_are_swapped_and_messages_are_lost() {
    assert_synced_under(collections::swap_with_databases);
}

fn assert_synced_under(write: fn(&Rig, &mut SplitMix64)) {
    for seed in 0..12 {
        let pair = Pair::new();
        let mut rng = SplitMix64::new(seed);
        pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
        collections::fill_swapped(&pair.first);
        (0..seed % 3).for_each(|_| write(&pair.first, &mut rng));
        pair.agree(ME, 2, members(2, &[ME]));
        let is_synced = || pair.second.engine.replication.counts().received_full_syncs.load(Relaxed) > 0;
        pair.tell(|| {
            if !is_synced() && predis_types::Rng::below(&mut rng, 6) == 0 {
                write(&pair.first, &mut rng);
            }
            predis_types::Rng::below(&mut rng, 8) == 0
        });
        assert!(is_synced(), "seed {seed}");
        pair.fail_over();
        assert!(pair.second.sorted() == pair.first.sorted(), "seed {seed}");
    }
}

#[test]
fn one_partition_may_use_the_nodes_whole_backlog_budget() {
    // An eighth of the node's memory is 128 MiB or 32 MiB, and the replica misses 80 MiB.
    for (memory_bytes, needs_full_sync) in [(1 << 30, false), (256 << 20, true)] {
        let pair = Pair::new();
        let replication = &pair.first.engine.replication;
        replication.set_replication_factor(2);
        pair.tell(|| false);
        pair.agree(ME, 2, members(2, &[ME, OTHER]));
        (0..2).for_each(|_| replication.trim_backlogs(Some(memory_bytes)));
        let write = commands(&[&format!("SET k {}", "v".repeat(512 << 10))]);
        pair.first.ask(0, commands(&["SET first 1"]));
        pair.first.clock.advance_ms(2_000);
        // The replica misses more than a log's own limit while it is still in sync, and more after it has dropped out.
        (0..140).for_each(|_| drop(pair.first.ask(0, write.clone())));
        pair.agree(ME, 2, members(3, &[ME]));
        (0..20).for_each(|_| drop(pair.first.ask(0, write.clone())));
        replication.trim_backlogs(Some(memory_bytes));
        assert!(replication.progress().log_bytes as u64 <= memory_bytes / 8);
        pair.tell(|| false);
        assert_eq!(replication.counts().pages.load(Relaxed) > 0, needs_full_sync, "{memory_bytes} bytes");
        pair.fail_over();
        assert_eq!(pair.second.ask(0, commands(&["EXISTS first k"])), [number(2)]);
    }
}

#[tokio::test(start_paused = true)]
async fn writers_wait_for_a_replica_that_is_far_behind_only_while_it_responds() {
    let pair = Pair::new();
    pair.tell(|| false);
    pair.agree(ME, 2, members(2, &[ME, OTHER]));
    let write = commands(&[&format!("SET k {}", "v".repeat(512 << 10))]);
    let is_delayed = || matches!(pair.first.submit(0, TENANT, write.clone()), Submitted::Waiting(_));
    let undelayed = (0..100).take_while(|_| !is_delayed()).count();
    assert!((30..=33).contains(&undelayed), "{undelayed} writes of 512 KiB");
    pair.tell(|| false);
    assert!(!is_delayed(), "the replica has caught up");
    assert!((0..70).any(|_| is_delayed()));
    pair.first.clock.advance_ms(250);
    assert!(!is_delayed(), "the replica has stopped responding");

    pair.tell(|| false);
    pair.agree(ME, 2, members(3, &[ME]));
    let undelayed = (0..100).take_while(|_| !is_delayed()).count();
    assert!((3..=5).contains(&undelayed), "a joining replica may lack only {undelayed} writes");
}

/// The number of partitions of [`small_node`].
const SMALL_NODE_PARTITIONS: u16 = 64;

/// Returns a pair with many partitions and a budget of 16 MiB, whose replicas are in sync.
fn small_node() -> Pair {
    let [first, second] = [ME, OTHER]
        .map(|identity| Rig::made(identity, SMALL_NODE_PARTITIONS, Some(16 << 20), HOLD_US, |_| None));
    first.engine.replication.set_replication_factor(2);
    for id in 0..SMALL_NODE_PARTITIONS {
        for rig in [&first, &second] {
            rig.hold(id, Some(ME), 2, members(1, &[ME, OTHER]));
        }
    }
    let pair = Pair { first, second };
    replicate_all(&pair);
    pair
}

fn replicate_all(pair: &Pair) {
    let replication = &pair.first.engine.replication;
    let due: Vec<_> = pair.first.count.iter().map(|id| (id, false)).collect();
    for update in replication.build_message(&pair.queue(), &due, usize::MAX).updates {
        let id = update.partition;
        let reply = pair.second.engine.replicas.receive(ME, [update], None)[0];
        replication.handle_replies(&pair.queue(), [(id, Epoch(2), reply)]);
    }
}

/// Spreads writes over all partitions until one is delayed, or 16 MiB are written. Returns the number of whole MiB.
fn mib_until_delayed(pair: &Pair) -> usize {
    let write = commands(&[&format!("SET k {}", "v".repeat(4 << 10))]);
    let is_ready = |id: &u16| matches!(pair.first.submit(*id, TENANT, write.clone()), Submitted::Ready(_));
    (0..SMALL_NODE_PARTITIONS).cycle().take(16 * 256).take_while(is_ready).count() / 256
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_all_partitions_together_delays_writers() {
    let pair = small_node();
    let replication = &pair.first.engine.replication;
    for _ in 0..10 {
        assert!((1..=3).contains(&mib_until_delayed(&pair)));
        replicate_all(&pair);
        // A reply frees only the entries that were committed before it.
        replication.trim_backlogs(Some(16 << 20));
        assert!(replication.progress().log_bytes <= 2 << 20, "only the histories are left");
    }
    assert_eq!(replication.counts().pages.load(Relaxed), 0, "a responsive replica is never given up");
}

#[tokio::test(start_paused = true)]
async fn a_silent_replica_delays_writers_only_until_its_timeout_and_never_overfills_the_logs() {
    let pair = small_node();
    let log_bytes = || pair.first.engine.replication.progress().log_bytes;
    mib_until_delayed(&pair);
    pair.first.clock.advance_ms(500);
    assert!(mib_until_delayed(&pair) < 4);
    assert!((4 << 20..5 << 20).contains(&log_bytes()), "{}", log_bytes());
    pair.first.clock.advance_ms(500);
    assert_eq!(mib_until_delayed(&pair), 16);
    assert!(log_bytes() < 5 << 20, "{}", log_bytes());
    // The limit also holds for backlogs, without waiting for their periodic check.
    for id in 0..SMALL_NODE_PARTITIONS {
        pair.first.hold(id, Some(ME), 2, members(2, &[ME]));
    }
    assert_eq!(mib_until_delayed(&pair), 16);
    assert!(log_bytes() < 5 << 20, "{}", log_bytes());
}

#[test]
fn pages_grow_during_a_long_full_sync_and_with_concurrent_changes() {
    let pages_of_sync = |change_bytes: usize| {
        let pair = Pair::new();
        let replication = &pair.first.engine.replication;
        pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
        (0..20_000).for_each(|key| drop(pair.first.ask(0, commands(&[&format!("SET {key} {key}")]))));
        pair.agree(ME, 2, members(2, &[ME]));
        let write = commands(&[&format!("SET busy {}", "v".repeat(change_bytes))]);
        while replication.counts().pages.load(Relaxed) == 0 || replication.progress().full_syncs > 0 {
            pair.first.ask(0, write.clone());
            let update =
                replication.build_message(&pair.queue(), &[(PARTITION, false)], 4 << 20).updates.remove(0);
            let epoch = update.part.epoch;
            let reply = pair.second.engine.replicas.receive(ME, [update], None)[0];
            replication.handle_replies(&pair.queue(), [(PARTITION, epoch, reply)]);
        }
        pair.fail_over();
        assert_eq!(pair.second.engine.memory.stats(TENANT).keys, 20_001);
        assert_eq!(pair.second.used(), pair.first.used());
        replication.counts().pages.load(Relaxed)
    };
    // Pages of 128 keys would be 157.
    assert!((33..70).contains(&pages_of_sync(1)), "{}", pages_of_sync(1));
    assert!((5..15).contains(&pages_of_sync(900_000)), "{}", pages_of_sync(900_000));
}

#[test]
fn a_pipelined_full_sync_survives_writes_and_broken_streams() {
    for seed in 0..10 {
        let pair = Pair::new();
        let mut rng = SplitMix64::new(seed);
        let mut below = |bound: u64| predis_types::Rng::below(&mut rng, bound);
        pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(1, &[ME]) });
        for n in 0..2000 {
            pair.first.ask(0, commands(&[&format!("SET key-{n} {n}")]));
        }
        pair.agree(ME, 2, Members { asynchronous: [OTHER].into(), ..members(2, &[ME]) });
        let replication = &pair.first.engine.replication;
        let queue = pair.queue();
        let mut in_flight: Vec<crate::PartitionUpdate> = Vec::new();
        let mut most_pages = 0;
        for step in 0..300 {
            if step < 100 {
                pair.first.ask(0, commands(&[&format!("APPEND key-{} +{step}", below(2000))]));
            }
            let may_begin_syncs = step >= 20;
            let message =
                replication.build_remote_message(&queue, &[(PARTITION, false)], 1000, may_begin_syncs);
            in_flight.extend(message.updates);
            assert!(may_begin_syncs || replication.counts().pages.load(Relaxed) == 0);
            most_pages = in_flight.iter().filter(|update| update.page.is_some()).count().max(most_pages);
            let is_broken = (25..100).contains(&step) && below(8) == 0;
            let remaining = if step < 200 { 6 } else { 0 };
            while in_flight.len() > remaining {
                let reply = pair.second.engine.replicas.receive(ME, [in_flight.remove(0)], None)[0];
                if !is_broken {
                    replication.handle_replies(&queue, [(PARTITION, Epoch(2), reply)]);
                }
            }
            if is_broken {
                in_flight.clear();
                replication.handle_send_failure(&queue, PARTITION, Epoch(2));
            }
        }
        assert!(most_pages > 1, "seed {seed}");
        let values =
            |rig: &Rig| Vec::from_iter((0..2000).map(|n| rig.ask(0, commands(&[&format!("GET key-{n}")]))));
        let expected = values(&pair.first);
        pair.fail_over();
        assert_eq!(values(&pair.second), expected, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_value_beyond_the_limit_of_all_logs_is_kept_for_another_region() {
    let pair = small_node();
    let replication = &pair.first.engine.replication;
    let remote = Members { assigned: [ME, OTHER].into(), asynchronous: [OTHER].into(), ..members(2, &[ME]) };
    pair.first.hold(0, Some(ME), 2, remote);
    let build = || replication.build_remote_message(&pair.queue(), &[(PartitionId(0), false)], 1000, true);
    build();
    let write = commands(&[&format!("SET k {}", "v".repeat(5 << 20))]);
    assert!(matches!(pair.first.submit(0, TENANT, write), Submitted::Ready(_)));
    let update = build().updates.remove(0);
    assert!(update.page.is_none() && update.size_bytes() > 5 << 20);
}

#[tokio::test(start_paused = true)]
async fn large_values_for_a_slow_region_do_not_overfill_the_logs() {
    let pair = small_node();
    let replication = &pair.first.engine.replication;
    let standby = Replica { node: predis_types::NodeId(9), ..OTHER };
    let write = commands(&[&format!("SET k {}", "v".repeat(1 << 20))]);
    for id in 0..10 {
        let assigned = [ME, OTHER, standby].into();
        pair.first.hold(
            id,
            Some(ME),
            2,
            Members { assigned, asynchronous: [standby].into(), ..members(2, &[ME, OTHER]) },
        );
        let queue = replication.queue_to(standby).unwrap();
        replication.build_remote_message(&queue, &[(PartitionId(id), false)], 1000, true);
        drop(pair.first.submit(id, TENANT, write.clone()));
        replicate_all(&pair);
    }
    let log_bytes = replication.progress().log_bytes;
    assert!((3 << 20..6 << 20).contains(&log_bytes), "{log_bytes}");
}
