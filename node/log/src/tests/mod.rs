//! Tests of whole logs, and the records and the sink that they share.

mod crashes;
mod damage;
mod format;
mod fuzz;
mod replay;

use crate::*;
use predis_changes::{ChangeEncoder, ChangeError, Changes};
use predis_io::{Directory, FileDirectory, MemoryDirectory, WriteError};
use predis_replica::{Cursor, Entries, Run, StreamConfig};
use predis_shard::{Effect, Value};
use predis_types::{Epoch, PartitionId, Sequence, TenantId};
use std::{collections::BTreeMap, sync::Arc};

const ID: PartitionId = PartitionId(3);
const FIRST_SEGMENT: &str = "00000001.log";

/// When every change is made, and when its key expires.
const AT_MS: u64 = 1_000_000;
const EXPIRES_MS: u64 = 5_000_000;

/// Remembers the keys that were set, in order, and the times of the last one.
#[derive(Default)]
struct Keys {
    by_partition: BTreeMap<PartitionId, Vec<(TenantId, String)>>,
    last_times: (u64, Option<u64>),
}

impl Keys {
    fn of(&self, id: PartitionId) -> Vec<&str> {
        self.by_partition.get(&id).into_iter().flatten().map(|(_, key)| key.as_str()).collect()
    }
}

impl Sink for Keys {
    fn apply(&mut self, id: PartitionId, changes: &Changes, _: Option<Cursor>) -> Result<(), ChangeError> {
        for encoded in changes.iter() {
            let change = encoded.read(0)?;
            for effect in change.effects {
                if let Effect::Set { key, expire_at_ms, .. } = effect {
                    self.by_partition
                        .entry(id)
                        .or_default()
                        .push((change.tenant, String::from_utf8_lossy(key).into()));
                    self.last_times = (change.at_ms, expire_at_ms);
                }
            }
        }
        Ok(())
    }

    fn clear(&mut self, id: PartitionId, tenants: Option<&[TenantId]>) {
        let keys = self.by_partition.entry(id).or_default();
        keys.retain(|(tenant, _)| tenants.is_some_and(|tenants| !tenants.contains(tenant)));
    }
}

/// Returns one change for each key.
fn sets(keys: &[&str]) -> Changes {
    let mut changes = Changes::default();
    for key in keys {
        let mut draft = ChangeEncoder::default();
        draft.add(
            &Effect::Set {
                key: key.as_bytes(),
                value: Value::String(&b"v"[..]),
                expire_at_ms: Some(EXPIRES_MS),
            },
            None,
        );
        changes.push(&draft.as_change(TenantId(1), AT_MS));
    }
    changes
}

fn start(applied: u64) -> SnapshotStart {
    SnapshotStart { lost: 2, applied: Sequence(applied), epoch: Epoch(1), committed: Sequence(applied) }
}

fn snapshot(applied: u64, is_compaction: bool) -> Record {
    Record::Snapshot { start: start(applied), continuity: Continuity::Complete, is_compaction }
}

fn page(applied: u64, keys: &[&str], is_last: bool) -> Record {
    let next = (!is_last).then_some(Cursor { tenant: TenantId(1), position: 77 });
    Record::Page { applied: Sequence(applied), next, keys: sets(keys) }
}

fn entries(after: u64, committed: u64, keys: &[&str]) -> Record {
    let entries = Entries::new([Run { epoch: Epoch(1), count: keys.len() as u64 }], sets(keys)).unwrap();
    Record::Entries { after: Sequence(after), committed: Sequence(committed), entries }
}

/// Returns records of every kind, after which a partition has the keys `a` to `d` and one more entry that is not committed.
fn every_kind() -> Vec<Record> {
    vec![
        snapshot(0, false),
        page(0, &["dropped"], true),
        Record::Drop,
        snapshot(10, false),
        page(10, &["a"], false),
        entries(10, 10, &["b"]),
        page(11, &["c"], true),
        Record::Restart { start: start(12), cleared: vec![TenantId(9)] },
        Record::Resume { lost: 300 },
        entries(12, 13, &["d", "e"]),
    ]
}

async fn create(directory: Arc<dyn Directory>) -> LogFiles {
    let mut files = LogFiles::new(directory, Manifest::new("node 1".to_owned(), 0x5a17), 0);
    files.prepare().await.unwrap();
    files
}

/// Returns a log in which the partition is empty.
async fn empty_log() -> (MemoryDirectory, LogFiles) {
    let directory = MemoryDirectory::default();
    let mut files = create(Arc::new(directory.clone())).await;
    append(&mut files, [snapshot(0, false), page(0, &[], true)], true).await;
    (directory, files)
}

async fn append(files: &mut LogFiles, records: impl IntoIterator<Item = Record>, should_sync: bool) {
    let mut payloads = Payloads::default();
    records.into_iter().for_each(|record| payloads.push(ID, record));
    files.append(&mut payloads, should_sync).await.unwrap();
}

async fn load_from(directory: Arc<dyn Directory>) -> Result<(Keys, Recovery), ReadError> {
    let manifest = Manifest::read(&*directory).await?.unwrap_or_default();
    let mut keys = Keys::default();
    let recovery = recover(&directory, manifest, StreamConfig::default(), 0, &mut keys, |_, _| {}).await?;
    Ok((keys, recovery))
}

async fn load(directory: &MemoryDirectory) -> Result<(Keys, Recovery), ReadError> {
    load_from(Arc::new(directory.clone())).await
}

/// Continues a log as a restarted node does.
async fn reopen(directory: &MemoryDirectory) -> LogFiles {
    let (_, recovery) = load(directory).await.unwrap();
    let mut files = LogFiles::new(Arc::new(directory.clone()), recovery.manifest, 0);
    files.prepare().await.unwrap();
    files
}

async fn repair_now(directory: &MemoryDirectory, mode: RepairMode) -> Result<Repair, ReadError> {
    let repair = repair(&(Arc::new(directory.clone()) as _), mode, |_, _| {}).await?;
    repair.apply(directory).await?;
    Ok(repair)
}
