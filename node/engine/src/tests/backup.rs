//! Reading a partition for a backup: what comes out is the partition at the cut, whatever happened meanwhile.

use super::*;
use crate::{BackupChunk, Cut, KeyCount, PartitionReader, ReadError, partitions::ReaderKind};
use predis_policy::Pool;
use predis_shard::{Context, HashPosition, KeyHasher, PageEntry, Shard, Value};
use predis_types::{Rng, Sequence};
use std::time::Duration;

const PARTITION: PartitionId = PartitionId(0);
const SECOND: TenantId = TenantId(4);

/// What a shard holds, as far as a client can see it.
type Content = Vec<(TenantId, PageEntry)>;

fn content(shard: &Shard) -> Content {
    let of = |tenant| {
        let page = shard.iterate(tenant, HashPosition::START, usize::MAX, u64::MAX).unwrap();
        page.entries.into_iter().map(move |entry| (tenant, entry))
    };
    shard.tenants().flat_map(of).collect()
}

impl Rig {
    fn content(&self) -> Content {
        content(&self.engine.partitions.get(PARTITION).unwrap().lock().replica.as_ref().unwrap().shard)
    }

    fn read(&self) -> PartitionReader {
        self.engine.backup.read_partition(PARTITION).unwrap()
    }

    fn write(&self, tenant: TenantId, line: &str) {
        ready(self.submit(0, tenant, commands(&[line])));
    }
}

/// A shard that is made of pieces, in the order in which they came.
struct Rebuilt {
    shard: Shard,
    pool: Pool,
    pages: usize,
    changes: usize,
}

impl Rebuilt {
    fn new() -> Rebuilt {
        let pool = Pool::new(PolicyKind::Lru, 1, u64::MAX);
        Rebuilt { shard: Shard::new(PARTITION, KeyHasher::new([7, 11])), pool, pages: 0, changes: 0 }
    }

    fn apply(&mut self, bytes: Bytes) {
        let change = predis_changes::read(&bytes, 0).unwrap();
        let cx = Context {
            tenant: change.tenant,
            now_ms: change.at_ms,
            wall_ahead_ms: 0,
            tick: 0,
            rng: 0,
            pool: &self.pool,
            source: predis_shard::Source::ANONYMOUS,
        };
        assert!(!change.has_relative_effects(), "a backup and saved keys have only absolute effects");
        change.effects.iter().for_each(|effect| self.shard.apply(&cx, effect, None));
    }

    /// Takes in a piece; the cut when it is that.
    fn take(&mut self, piece: BackupChunk) -> Option<Cut> {
        match piece {
            BackupChunk::Page(page) => {
                self.pages += 1;
                self.apply(page);
            }
            BackupChunk::Changes(changes) => {
                self.changes += changes.len();
                changes.into_iter().for_each(|change| self.apply(change));
            }
            BackupChunk::Cut(cut) => return Some(cut),
        }
        None
    }
}

/// One change of some kind.
fn disturb(rig: &Rig, rng: &mut SplitMix64) {
    let tenant = if rng.below(3) == 0 { SECOND } else { TENANT };
    let (key, number) = (rng.below(1200), rng.below(1000));
    match rng.below(10) {
        0 => rig.write(tenant, &format!("DEL k{key}")),
        1 => rig.write(tenant, &format!("APPEND k{key} +{number}")),
        2 => rig.write(tenant, &format!("SETRANGE k{key} {} x{number}", number % 50)),
        3 => rig.write(tenant, &format!("PEXPIRE k{key} {}", number + 1)),
        4 => rig.write(tenant, &format!("PERSIST k{key}")),
        5 => rig.write(tenant, &format!("RENAME k{key} k{number}")),
        6 if number < 5 => drop(ready(rig.submit(0, tenant, KeyspaceCommand::Flush))),
        7 if number < 300 => {
            rig.clock.advance_ms(1);
            rig.engine.memory.expire(100);
        }
        _ => rig.write(tenant, &format!("SET k{key} v{number} PX {}", number + 1)),
    }
}

#[tokio::test]
async fn what_is_read_while_it_changes_is_the_partition_at_the_cut() {
    let (mut pages, mut changes) = (0, 0);
    for seed in 0..40 {
        let rig = Rig::new(1);
        rig.engine.memory.configure_tenant(SECOND, PolicyKind::Lru, None, false);
        let mut rng = SplitMix64::new(seed);
        for _ in 0..3000 {
            disturb(&rig, &mut rng);
        }
        let (mut reading, mut rebuilt) = (rig.read(), Rebuilt::new());
        let mut at_the_cut = None;
        let cut = loop {
            for _ in 0..rng.below(60) {
                disturb(&rig, &mut rng);
            }
            // The last page is the moment of the cut; what comes after it is not in.
            let now = (rig.content(), rig.engine.replication.last_change(PARTITION).unwrap());
            let piece = reading.next().await.unwrap().unwrap();
            if matches!(piece, BackupChunk::Page(_)) {
                at_the_cut = Some(now);
            }
            if let Some(cut) = rebuilt.take(piece) {
                break cut;
            }
        };
        assert!(reading.next().await.is_none());
        let (expected, last) = at_the_cut.unwrap();
        assert_eq!((cut.epoch, cut.sequence), (last.epoch, last.sequence), "seed {seed}");
        assert_eq!(content(&rebuilt.shard), expected, "seed {seed}");
        (pages, changes) = (pages + rebuilt.pages, changes + rebuilt.changes);
    }
    assert!(pages > 200 && changes > 2000, "{pages} pages, {changes} changes");
}

#[tokio::test]
async fn a_page_is_small_though_a_few_values_are_large() {
    const LARGE: usize = 200_000;
    let rig = Rig::new(1);
    for key in 0..5000 {
        rig.write(TENANT, &format!("SET k{key} v"));
    }
    for key in 0..40 {
        rig.write(TENANT, &format!("SET large{key} {}", "v".repeat(LARGE)));
    }
    let (mut reading, mut rebuilt) = (rig.read(), Rebuilt::new());
    let mut most = 0;
    while let Some(piece) = reading.next().await {
        let piece = piece.unwrap();
        if let BackupChunk::Page(page) = &piece {
            most = most.max(page.len());
        }
        rebuilt.take(piece);
    }
    assert!((LARGE..2 * LARGE).contains(&most), "a page of {most} bytes");
    assert_eq!(content(&rebuilt.shard), rig.content());
}

#[tokio::test]
async fn values_of_2_and_32_mib_are_read_whole() {
    let rig = Rig::new(1);
    for (key, bytes) in [("a", 2 << 20), ("b", 32 << 20), ("c", 2 << 20), ("d", 100)] {
        rig.write(TENANT, &format!("SET {key} {} PX 5000", large_text(key, bytes)));
    }
    let (mut reading, mut rebuilt) = (rig.read(), Rebuilt::new());
    while let Some(piece) = reading.next().await {
        rebuilt.take(piece.unwrap());
    }
    assert!(rebuilt.pages >= 3 && content(&rebuilt.shard) == rig.content());
    assert!(rig.engine.partitions.device().is_none_or(|device| device.counts().keys == 4));
}

#[tokio::test]
async fn one_reads_at_a_time_and_whoever_stops_leaves_no_tap() {
    let rig = Rig::new(2);
    rig.write(TENANT, "SET k v");
    let reading = rig.read();
    assert_eq!(rig.engine.backup.read_partition(PARTITION).err(), Some(ReadError::AlreadyReading));
    drop(reading);
    let mut reading = rig.read();
    let mut rebuilt = Rebuilt::new();
    assert!(rebuilt.take(reading.next().await.unwrap().unwrap()).is_none());
    // Its tap is gone with the last page: another one may begin, and ending the first is not ending that.
    let mut another = rig.read();
    drop(reading);
    rig.write(TENANT, "SET l v");
    while rebuilt.take(another.next().await.unwrap().unwrap()).is_none() {}
    assert_eq!(content(&rebuilt.shard), rig.content());
    assert_eq!(rig.engine.backup.read_partition(PartitionId(2)).err(), Some(ReadError::NoPartition(2)));
}

#[tokio::test]
async fn more_changes_than_are_kept_end_it() {
    let rig = Rig::new(1);
    (0..500).for_each(|key| rig.write(TENANT, &format!("SET k{key} v")));
    let mut reading = rig.engine.backup.start_reader(PARTITION, ReaderKind::BufferedBackup, 1000).unwrap();
    assert!(matches!(reading.next().await, Some(Ok(BackupChunk::Page(_)))));
    (0..100).for_each(|key| rig.write(TENANT, &format!("SET k{key} w")));
    assert_eq!(reading.next().await.unwrap().unwrap_err(), ReadError::BufferOverflow);
    assert!(reading.next().await.is_none());
    assert!(rig.engine.backup.read_partition(PARTITION).is_ok(), "it may be tried again");
}

#[tokio::test]
async fn it_ends_with_the_epoch_and_with_the_lease() {
    let rig = Rig::new(1);
    (0..500).for_each(|key| rig.write(TENANT, &format!("SET k{key} v")));
    let mut reading = rig.read();
    assert!(matches!(reading.next().await, Some(Ok(BackupChunk::Page(_)))));
    rig.hold(0, Some(ME), 2, Members { lost: 1, ..members(2, &[ME]) });
    assert_eq!(reading.next().await.unwrap().unwrap_err(), ReadError::PrimaryChanged);
    // Without a lease nobody knows whether another one is the primary.
    let mut reading = rig.read();
    rig.lease.set(0);
    let ended = loop {
        match reading.next().await.unwrap() {
            Ok(BackupChunk::Page(_)) => {}
            other => break other,
        }
    };
    assert_eq!(ended.unwrap_err(), ReadError::PrimaryChanged);
    assert_eq!(rig.engine.backup.read_partition(PARTITION).err(), Some(ReadError::Unavailable));
    rig.lease.set(FOREVER);
    rig.own(0, Some(OTHER), 3);
    assert_eq!(rig.engine.backup.read_partition(PARTITION).err(), Some(ReadError::Moved(OTHER.node)));
}

#[tokio::test(start_paused = true)]
async fn a_cut_is_given_out_once_every_copy_in_sync_has_it() {
    let rig = Rig::new(1);
    rig.hold(0, Some(ME), 1, Members { lost: 1, ..members(2, &[ME, OTHER]) });
    rig.write(TENANT, "SET k v");
    let mut reading = rig.read();
    assert!(matches!(reading.next().await, Some(Ok(BackupChunk::Page(_)))));
    let waiting = tokio::time::timeout(Duration::from_secs(1), reading.next()).await;
    assert!(waiting.is_err(), "the other copy has not answered");
    // A reading that was not waited for is over: another one begins.
    let mut reading = rig.read();
    assert!(matches!(reading.next().await, Some(Ok(BackupChunk::Page(_)))));
    let reading = tokio::spawn(async move { reading.next().await.unwrap() });
    tokio::task::yield_now().await;
    rig.hold(0, Some(ME), 1, Members { lost: 1, ..members(3, &[ME]) });
    let BackupChunk::Cut(cut) = reading.await.unwrap().unwrap() else {
        panic!("nothing was changed meanwhile")
    };
    assert_eq!(cut, Cut { epoch: Epoch(1), sequence: Sequence(1) });
    // One that is never confirmed ends with words.
    rig.hold(0, Some(ME), 1, Members { lost: 1, ..members(4, &[ME, OTHER]) });
    rig.write(TENANT, "SET k w");
    let mut reading = rig.read();
    assert!(matches!(reading.next().await, Some(Ok(BackupChunk::Page(_)))));
    assert_eq!(reading.next().await.unwrap().unwrap_err(), ReadError::Uncommitted);
}

fn entry(key: &str, value: &str, expire_at_ms: Option<u64>) -> PageEntry {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    PageEntry { key: bytes(key), value: Value::String(bytes(value)), expire_at_ms }
}

#[test]
fn keys_are_put_as_effects_but_for_those_that_have_expired() {
    let rig = Rig::new(1);
    rig.write(TENANT, "SET a old PX 5");
    let keys = vec![
        entry("a", "new", None),
        entry("b", "x", Some(START_MS + 50)),
        entry("c", "late", Some(START_MS - 1)),
    ];
    let before = rig.engine.replication.last_change(PARTITION).unwrap().sequence;
    assert_eq!(rig.ask(0, KeyspaceCommand::Put(keys)), [Came::Answer(KeyspaceReply::Count(2))]);
    assert_eq!(
        rig.engine.replication.last_change(PARTITION).unwrap().sequence,
        before.next(),
        "one entry of the stream"
    );
    let answers = rig.ask(0, commands(&["GET a", "PTTL a", "PTTL b", "EXISTS c"]));
    assert_eq!(answers, [text("new"), number(-1), number(50), number(0)]);
    let counts = vec![KeyCount { partition: PARTITION, tenant: TENANT, keys: 2 }];
    assert_eq!(rig.engine.backup.key_counts(), (vec![PARTITION], counts));
}

#[test]
fn a_key_that_can_never_fit_is_refused_with_those_beside_it() {
    let rig = Rig::with_memory(1, 10_000);
    let keys = vec![entry("a", "x", None), entry("b", &"y".repeat(20_000), None)];
    assert_eq!(rig.ask(0, KeyspaceCommand::Put(keys)), [Came::Refused(Rejection::OutOfMemory)]);
    assert_eq!(rig.call("EXISTS a"), number(0));
    // Too many are evicted from, as by any write.
    let many = (0..200).map(|key| entry(&format!("k{key}"), &"z".repeat(100), None)).collect();
    assert_eq!(rig.ask(0, KeyspaceCommand::Put(many)), [Came::Answer(KeyspaceReply::Count(200))]);
    assert!(rig.used() <= 10_000);
}

#[test]
fn with_too_few_copies_in_sync_nothing_is_put_under_quorum() {
    let rig = Rig::new(1);
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, true);
    rig.engine.replication.set_min_in_sync(2);
    assert_eq!(
        rig.ask(0, KeyspaceCommand::Put(vec![entry("a", "x", None)])),
        [Came::Refused(Rejection::NoReplicas)]
    );
    assert!(rig.content().is_empty());
}

#[tokio::test]
async fn a_large_collection_is_read_in_steps_and_given_out_whole() {
    for seed in 0..12 {
        let (rig, mut rng, mut rebuilt, mut steps) = (Rig::new(1), SplitMix64::new(seed), Rebuilt::new(), 0);
        collections::fill_large(&rig);
        let mut reading = rig.read();
        loop {
            match futures_util::FutureExt::now_or_never(reading.next()) {
                Some(Some(piece)) => drop(rebuilt.take(piece.unwrap())),
                Some(None) => break,
                // Until the cut, others come between the steps.
                None if rig.engine.backup.read_partition(PARTITION).is_err() => {
                    collections::churn(&rig, rng.below(100), rng.below(1500));
                    steps += 1;
                }
                None => {}
            }
        }
        assert!(steps > 9 && rebuilt.pages <= 4, "seed {seed}: {steps} steps");
        assert!(collections::sorted(&rebuilt.shard) == rig.sorted(), "seed {seed}");
    }
}

/// What [`read_while`] observed.
struct Observed {
    rebuilt: Rebuilt,
    /// The number of chunks of changes that came before a page.
    interleaved_chunks: usize,
}

/// Reads the partition with a streaming reader, and calls `write` between all steps before the cut. The chunks are applied in
/// the order that the reader's kind prescribes.
fn read_while(rig: &Rig, kind: ReaderKind, buffer_bytes: usize, mut write: impl FnMut()) -> Observed {
    let mut reader = rig.engine.backup.start_reader(PARTITION, kind, buffer_bytes).unwrap();
    let is_capturing = || {
        let locked = rig.engine.partitions.get(PARTITION).unwrap().lock();
        !locked.primary().unwrap().captures.is_empty()
    };
    let mut chunks = Vec::new();
    loop {
        if is_capturing() {
            write();
        }
        match reader.next().now_or_never() {
            Some(Some(chunk)) => chunks.push(chunk.unwrap()),
            Some(None) => break,
            None => {}
        }
    }
    let is_page = |chunk: &BackupChunk| matches!(chunk, BackupChunk::Page(_));
    let last_page = chunks.iter().rposition(is_page).unwrap_or(0);
    let interleaved_chunks = chunks[..last_page].iter().filter(|chunk| !is_page(chunk)).count();
    if kind != ReaderKind::Snapshot {
        chunks.sort_by_key(|chunk| !is_page(chunk));
    }
    let mut rebuilt = Rebuilt::new();
    let cuts: Vec<Cut> = chunks.into_iter().filter_map(|chunk| rebuilt.take(chunk)).collect();
    let last = rig.engine.replication.last_change(PARTITION).unwrap();
    assert_eq!(cuts, [Cut { epoch: last.epoch, sequence: last.sequence }]);
    Observed { rebuilt, interleaved_chunks }
}

#[tokio::test]
async fn interleaved_changes_yield_the_partition_at_the_cut() {
    let mut interleaved_chunks = 0;
    for seed in 0..20 {
        let kind = if seed % 2 == 0 { ReaderKind::Snapshot } else { ReaderKind::StreamedBackup };
        let rig = Rig::new(1);
        rig.engine.memory.configure_tenant(SECOND, PolicyKind::Lru, None, false);
        let mut rng = SplitMix64::new(seed);
        (0..3000).for_each(|_| disturb(&rig, &mut rng));
        // With the higher rates the changes fall behind, so they are applied after pages that already show later ones.
        let observed =
            read_while(&rig, kind, usize::MAX, || (0..seed * 16).for_each(|_| disturb(&rig, &mut rng)));
        assert_eq!(content(&observed.rebuilt.shard), rig.content(), "seed {seed}");
        interleaved_chunks += observed.interleaved_chunks;
    }
    assert!(interleaved_chunks > 20, "{interleaved_chunks}");
}

#[tokio::test]
async fn changes_may_come_between_the_pieces_of_a_large_collection() {
    for seed in 0..12 {
        let kind = if seed % 2 == 0 { ReaderKind::Snapshot } else { ReaderKind::StreamedBackup };
        let rig = Rig::new(1);
        let mut rng = SplitMix64::new(seed);
        collections::fill_large(&rig);
        let churn = || collections::churn(&rig, rng.below(100), rng.below(1500));
        let observed = read_while(&rig, kind, usize::MAX, churn);
        assert!(collections::sorted(&observed.rebuilt.shard) == rig.sorted(), "seed {seed}");
        assert!(kind != ReaderKind::Snapshot || observed.interleaved_chunks > 3, "seed {seed}");
    }
}

#[tokio::test]
async fn keys_that_are_renamed_during_a_read_are_read_under_their_last_names() {
    for seed in 0..9 {
        let kind = [ReaderKind::Snapshot, ReaderKind::StreamedBackup, ReaderKind::BufferedBackup][seed % 3];
        let rig = Rig::new(1);
        let mut rng = SplitMix64::new(seed as u64);
        collections::fill_swapped(&rig);
        let observed = read_while(&rig, kind, usize::MAX, || collections::swap(&rig, &mut rng));
        assert!(collections::sorted(&observed.rebuilt.shard) == rig.sorted(), "seed {seed}");
    }
}

#[tokio::test]
async fn a_swap_of_databases_ends_a_read_and_the_next_one_has_the_new_numbers() {
    let rig = Rig::new(1);
    collections::fill_swapped(&rig);
    let mut reading = rig.read();
    assert!(matches!(reading.next().await, Some(Ok(BackupChunk::Page(_)))));
    let caller = Caller { is_colocated: true, ..Caller::new(TENANT, Protocol::Resp3) };
    transaction::transact_as(&rig, caller, &[], &["MOVE s1 1", "SWAPDB 0 1"]);
    assert_eq!(reading.next().await.unwrap().unwrap_err(), ReadError::BufferOverflow);

    let observed = read_while(&rig, ReaderKind::StreamedBackup, usize::MAX, || {});
    let [mut rebuilt, mut expected] = [collections::sorted(&observed.rebuilt.shard), rig.sorted()];
    rebuilt.sort();
    expected.sort();
    assert!(rebuilt == expected);
}

#[tokio::test]
async fn a_replica_is_saved_while_it_applies_renames() {
    let pair = replication::Pair::new();
    let mut rng = SplitMix64::new(1);
    pair.tell(|| false);
    collections::fill_swapped(&pair.first);
    pair.tell(|| false);
    let (mut reader, _) = pair.second.engine.backup.snapshot_local(PARTITION).unwrap();
    let mut rebuilt = Rebuilt::new();
    for _ in 0..15 {
        rebuilt.take(reader.next().await.unwrap().unwrap());
        collections::swap(&pair.first, &mut rng);
        pair.tell(|| false);
    }
    while let Some(chunk) = reader.next().await {
        rebuilt.take(chunk.unwrap());
    }
    assert!(collections::sorted(&rebuilt.shard) == pair.first.sorted());
}

#[tokio::test]
async fn a_streaming_reader_survives_many_times_more_changes_than_its_buffer_holds() {
    const BUFFER_BYTES: usize = 20_000;
    let rig = Rig::new(1);
    (0..10_000).for_each(|key| rig.write(TENANT, &format!("SET k{key} {:0100}", 0)));
    let mut writes = 0;
    let observed = read_while(&rig, ReaderKind::StreamedBackup, BUFFER_BYTES, || {
        for _ in 0..40 {
            writes += 1;
            rig.write(TENANT, &format!("SET k{} {writes:0100}", writes * 7 % 10_000));
        }
    });
    assert!(writes * 100 > 20 * BUFFER_BYTES, "{writes} writes");
    assert_eq!(content(&observed.rebuilt.shard), rig.content());
}

#[tokio::test]
async fn pages_get_their_share_however_fast_clients_write() {
    let rig = Rig::new(1);
    (0..2_000).for_each(|key| rig.write(TENANT, &format!("SET k{key} {:01000}", 0)));
    let write = || rig.write(TENANT, &format!("SET k0 {}", "v".repeat(200_000)));
    let observed = read_while(&rig, ReaderKind::Snapshot, usize::MAX, write);
    // The keys take 2.2 MB, which leaves twice as much for changes.
    assert!((15..=23).contains(&observed.interleaved_chunks), "{}", observed.interleaved_chunks);
}

#[tokio::test]
async fn a_snapshot_and_a_backup_read_side_by_side() {
    let rig = Rig::new(1);
    (0..500).for_each(|key| rig.write(TENANT, &format!("SET k{key} v")));
    let backup = &rig.engine.backup;
    let mut readers = [backup.snapshot_partition(PARTITION).unwrap(), rig.read()];
    assert_eq!(backup.snapshot_partition(PARTITION).err(), Some(ReadError::AlreadyReading));
    assert_eq!(backup.stream_partition(PARTITION).err(), Some(ReadError::AlreadyReading));
    let mut copies = [Rebuilt::new(), Rebuilt::new()];
    for (reader, copy) in readers.iter_mut().zip(&mut copies) {
        copy.take(reader.next().await.unwrap().unwrap());
    }
    (0..500).for_each(|key| rig.write(TENANT, &format!("APPEND k{key} w")));
    for (mut reader, mut copy) in readers.into_iter().zip(copies) {
        while copy.take(reader.next().await.unwrap().unwrap()).is_none() {}
        assert_eq!(content(&copy.shard), rig.content());
    }
}

#[tokio::test(start_paused = true)]
async fn writers_wait_only_while_a_reader_is_far_behind() {
    let rig = Rig::new(2);
    let line = format!("SET k {}", "v".repeat(1 << 20));
    let set = |partition| rig.submit(partition, TENANT, commands(&[&line]));
    let reader = rig.engine.backup.snapshot_partition(PARTITION).unwrap();
    (0..15).for_each(|_| assert_eq!(ready(set(0)), [ok()]));
    let started = tokio::time::Instant::now();
    for _ in 0..5 {
        assert_eq!(set(0).answers().await, [ok()]);
    }
    assert!(started.elapsed() >= Duration::from_millis(50), "{:?}", started.elapsed());
    assert_eq!(ready(set(1)), [ok()], "other partitions are not delayed");
    assert_eq!(rig.ask(0, commands(&["STRLEN k"])), [number(1 << 20)], "nor are reads");

    let delayed = set(0);
    assert!(matches!(delayed, Submitted::Waiting(_)));
    drop(reader);
    let started = tokio::time::Instant::now();
    assert_eq!(delayed.answers().await, [ok()]);
    assert!(started.elapsed() <= Duration::from_millis(11), "the wait ends with the read");
    assert_eq!(ready(set(0)), [ok()]);
}
