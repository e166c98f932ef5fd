//! The verified backup that a restore reads, and how much memory its keys need.

use crate::{
    backup::{bar, unusable},
    time::now_ms,
};
use anyhow::anyhow;
use predis_backup::{Backup, Checked, Index, Key};
use predis_cli_common::failure::Failure;
use predis_shard::{Kind, Value};
use predis_storage::Directory;
use predis_types::{PartitionCount, key_slot};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::mpsc, task::JoinHandle};

/// The approximate maximum number of keys and bytes that are read ahead in one file.
const CHUNK_KEYS: usize = 128;
const CHUNK_BYTES: usize = 64 << 10;

/// Later expiry times are not told apart, which bounds the memory for them.
const DAY_MS: u64 = 86_400_000;

/// What the keys of one tenant that have not expired need.
#[derive(Clone, Default)]
pub(super) struct Demand {
    /// The memory that they take, by the partition that their slots have in the target cluster.
    pub(super) partition_bytes: BTreeMap<u32, u64>,
    /// The memory that the largest key takes.
    pub(super) largest_bytes: u64,
    /// The part of `partition_bytes` that keys without an expiry time take.
    pub(super) lasting_bytes: BTreeMap<u32, u64>,
    /// The number of keys that expire in each second of the next day, by Unix time.
    expiries: BTreeMap<u64, u64>,
}

impl Demand {
    /// Returns how many of the keys may have expired by `at_ms`.
    pub(super) fn expired_by(&self, at_ms: u64) -> u64 {
        self.expiries.range(..=at_ms / 1000).map(|(_, count)| count).sum()
    }
}

/// A backup whose files have been verified.
pub(super) struct Source {
    backup: Arc<Backup>,
    pub(super) files: Vec<Checked>,
    /// By the tenant's id in the backup.
    pub(super) demands: BTreeMap<u32, Demand>,
    /// The types of the collections in it.
    pub(super) kinds: Vec<Kind>,
}

/// The keys of one file, which a blocking task reads ahead.
pub(super) struct FileReader {
    chunks: mpsc::Receiver<Vec<Key>>,
    chunk: std::vec::IntoIter<Key>,
    task: Option<JoinHandle<Result<(), Failure>>>,
}

/// Returns when a key is gone at the latest, which for a hash may be when its last field expires.
pub(super) fn expiry_ms(key: &Key) -> Option<u64> {
    let of_fields =
        Value::new(key.kind.into(), key.value.clone()).and_then(|value| value.last_field_expiry_ms());
    key.expire_at_ms.into_iter().chain(of_fields).min()
}

impl Source {
    /// Reads all keys once, to learn what they need in a cluster with `partitions` partitions. It blocks.
    pub(super) fn measure(
        backup: Arc<Backup>,
        files: Vec<Checked>,
        partitions: PartitionCount,
    ) -> Result<Source, Failure> {
        let mut source = Source { backup, files, demands: BTreeMap::new(), kinds: Vec::new() };
        let bar = bar(source.files.len() as u64, "{prefix} {bar:30} {pos}/{len} files", "measure");
        let now_ms = now_ms();
        let mut key_bytes = 0;
        for file in &source.files {
            for key in source.backup.keys(*file).map_err(unusable)? {
                let key = key.map_err(unusable)?;
                let value = Value::new(key.kind.into(), key.value.clone());
                let value = value.ok_or_else(|| {
                    Failure::failed(anyhow!(
                        "the backup has a value of the unknown type {}: upgrade predis",
                        key.kind
                    ))
                })?;
                if let Value::Collection(kind, _) = value
                    && !source.kinds.contains(&kind)
                {
                    source.kinds.push(kind);
                }
                let expiry_ms = expiry_ms(&key);
                if expiry_ms.is_some_and(|at_ms| at_ms <= now_ms) {
                    continue;
                }
                let is_first_piece = key.fields_before == 0;
                let bytes = value.memory_cost(key.key.len(), key.expire_at_ms.is_some());
                key_bytes = if is_first_piece { bytes } else { key_bytes + bytes };
                let demand = source.demands.entry(key.tenant).or_default();
                let partition = partitions.partition_of(key_slot(&key.key)).0.into();
                *demand.partition_bytes.entry(partition).or_default() += bytes;
                if key.expire_at_ms.is_none() {
                    *demand.lasting_bytes.entry(partition).or_default() += bytes;
                }
                demand.largest_bytes = demand.largest_bytes.max(key_bytes);
                if let Some(at_ms) = expiry_ms.filter(|_| is_first_piece) {
                    *demand.expiries.entry(at_ms.min(now_ms + DAY_MS) / 1000).or_default() += 1;
                }
            }
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(source)
    }

    pub(super) fn index(&self) -> &Index {
        self.backup.index()
    }

    pub(super) fn directory(&self) -> &Directory {
        self.backup.directory()
    }

    /// Starts reading the file at `position` in [`Source::files`], with collections in pieces of about `piece_bytes`. Reading up
    /// to the first key can outlast the backup lease, which the calling task has to renew meanwhile.
    pub(super) fn read(&self, position: usize, piece_bytes: usize) -> FileReader {
        let (sender, chunks) = mpsc::channel(1);
        let (backup, file) = (self.backup.clone(), self.files[position]);
        let task = tokio::task::spawn_blocking(move || read_chunks(&backup, file, piece_bytes, &sender));
        FileReader { chunks, chunk: Vec::new().into_iter(), task: Some(task) }
    }
}

impl FileReader {
    /// Returns the next key or piece, or `None` at the end of the file.
    pub(super) async fn next(&mut self) -> Result<Option<Key>, Failure> {
        loop {
            if let Some(key) = self.chunk.next() {
                return Ok(Some(key));
            }
            let Some(chunk) = self.chunks.recv().await else { break };
            self.chunk = chunk.into_iter();
        }
        if let Some(task) = self.task.take() {
            task.await.map_err(Failure::failed)??;
        }
        Ok(None)
    }
}

/// Sends a file's keys in chunks, until nothing receives them any more.
fn read_chunks(
    backup: &Backup,
    file: Checked,
    piece_bytes: usize,
    sender: &mpsc::Sender<Vec<Key>>,
) -> Result<(), Failure> {
    let mut chunk = Vec::new();
    let mut chunk_bytes = 0;
    for key in backup.keys(file).map_err(unusable)? {
        let key = key.map_err(unusable)?;
        chunk_bytes += key.key.len() + key.value.len();
        chunk.extend(key.split(piece_bytes));
        if chunk.len() >= CHUNK_KEYS || chunk_bytes >= CHUNK_BYTES {
            sender.blocking_send(std::mem::take(&mut chunk)).map_err(Failure::failed)?;
            chunk_bytes = 0;
        }
    }
    sender.blocking_send(chunk).map_err(Failure::failed)
}
