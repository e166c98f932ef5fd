//! Writes the keys of a backup, and writes them again where a failover may have lost them.
//!
//! A primary acknowledges a write before its replicas have it. So a partition's keys are safe only once the replicas have caught
//! up, and only if the partition has had the same primary since its first write.

use super::{
    lookup::CLOCK_SKEW_MS,
    preflight::supports_pieces,
    source::Source,
    tenants::{Layout, Place},
};
use crate::backup::{
    CONCURRENCY, bar,
    members::{Members, retry},
};
use crate::time::now_ms;
use anyhow::anyhow;
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use predis_backup::Key;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{BackupKey, StatusReply, WriteBackupRequest};
use predis_router::WriteEpochs;
use predis_types::{Epoch, PartitionId};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
};

/// The approximate maximum number of keys and bytes in one call.
const CALL_KEYS: usize = 128;
const CALL_BYTES: usize = 64 << 10;

/// The approximate size of the pieces in which a large collection is restored. A node adds each under the partition's lock.
const PIECE_BYTES: usize = 256 << 10;

/// The maximum number of bytes of one file that are buffered in incomplete batches. Its keys may map to many partitions.
const BUFFERED_BYTES: usize = 4 << 20;

/// The maximum number of times that keys are written.
const MAX_PASSES: usize = 10;

/// A batch of keys for one place.
#[derive(Default)]
struct Batch {
    keys: Vec<BackupKey>,
    bytes: usize,
}

/// What has been written to one place.
#[derive(Default)]
struct Tally {
    sent: u64,
    /// The keys that were set. The others had expired.
    set: u64,
    /// The positions of the files that have keys for the place.
    files: BTreeSet<usize>,
}

/// The result of writing a whole backup.
pub(super) struct Written {
    tallies: BTreeMap<Place, Tally>,
    /// The number of keys that the cluster has afterwards.
    counts: BTreeMap<Place, u64>,
    /// The partitions that got their keys more than once.
    pub(super) resent: BTreeSet<u32>,
}

/// Writes one backup.
pub(super) struct Writer<'a> {
    members: &'a Members<'a>,
    source: &'a Source,
    layout: &'a Layout,
    token: u64,
    /// The number of keys that were, or may have been, sent to a node.
    sent: &'a Cell<u64>,
    epochs: RefCell<WriteEpochs>,
    tallies: RefCell<BTreeMap<Place, Tally>>,
}

fn epoch_of(status: &StatusReply, partition: PartitionId) -> Epoch {
    status
        .partitions
        .get(usize::from(partition.0))
        .map_or_else(Epoch::default, |partition| Epoch(partition.epoch))
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        members: &'a Members<'a>,
        source: &'a Source,
        layout: &'a Layout,
        token: u64,
        sent: &'a Cell<u64>,
    ) -> Writer<'a> {
        Writer {
            members,
            source,
            layout,
            token,
            sent,
            epochs: RefCell::default(),
            tallies: RefCell::default(),
        }
    }

    /// Writes all keys, and returns once every in-sync replica has them.
    pub(super) async fn write_all(self) -> Result<Written, Failure> {
        let mut files: BTreeSet<usize> = (0..self.source.files.len()).collect();
        let mut only = None;
        let mut resent = BTreeSet::new();
        for _ in 0..MAX_PASSES {
            self.write_files(&files, only.as_ref()).await?;
            let counts = self.members.replicated_counts().await?;
            // This status is newer than the confirmation, so an unchanged epoch proves that the confirming primary is the one
            // that got the writes.
            let status = self.members.now().await?;
            let lost = self.epochs.borrow_mut().take_failed_over(|partition| epoch_of(&status, partition));
            let lost: BTreeSet<u32> = lost.into_iter().map(|partition| partition.0.into()).collect();
            if lost.is_empty() {
                let counts = counts
                    .into_iter()
                    .map(|count| (Place { partition: count.partition, tenant: count.tenant }, count.keys));
                return Ok(Written { tallies: self.tallies.take(), counts: counts.collect(), resent });
            }
            let (again, kept): (BTreeMap<_, _>, _) =
                self.tallies.take().into_iter().partition(|(place, _)| lost.contains(&place.partition));
            self.tallies.replace(kept);
            files = again.into_values().flat_map(|tally| tally.files).collect();
            resent.extend(&lost);
            only = Some(lost);
        }
        Err(Failure::failed(anyhow!(
            "partitions kept changing their primaries during {MAX_PASSES} attempts: wait for `predis ctl cluster wait` to succeed"
        )))
    }

    /// Writes the keys of some files: all of them, or only those for the partitions in `only`.
    async fn write_files(
        &self,
        files: &BTreeSet<usize>,
        only: Option<&BTreeSet<u32>>,
    ) -> Result<(), Failure> {
        let prefix = if only.is_some() { "resend" } else { "restore" };
        let bar = bar(files.len() as u64, "{prefix} {bar:30} {pos}/{len} files, {msg}", prefix);
        let writes = stream::iter(files).map(|file| self.write_file(*file, only, &bar));
        let result = writes.buffer_unordered(CONCURRENCY).try_collect::<()>().await;
        bar.finish_and_clear();
        result
    }

    async fn write_file(
        &self,
        file: usize,
        only: Option<&BTreeSet<u32>>,
        bar: &ProgressBar,
    ) -> Result<(), Failure> {
        let piece_bytes = if supports_pieces(&self.members.status()) { PIECE_BYTES } else { usize::MAX };
        let mut reader = self.source.read(file, piece_bytes);
        let mut batches: BTreeMap<Place, Batch> = BTreeMap::new();
        let mut buffered_bytes = 0;
        while let Some(key) = reader.next().await? {
            let is_wanted = |place: &Place| only.is_none_or(|only| only.contains(&place.partition));
            let Some(place) = self.layout.place_of(&key).filter(is_wanted) else { continue };
            let Key { key, kind, value, expire_at_ms, fields_before, .. } = key;
            let bytes = key.len() + value.len();
            let key = BackupKey { key, value, expire_at_ms, kind };
            let batch = batches.entry(place).or_default();
            if fields_before > 0 {
                // The first piece may still be in the batch.
                buffered_bytes -= batch.bytes;
                self.write_batch(file, place, std::mem::take(batch)).await?;
                self.write_piece(place, key, fields_before).await?;
                continue;
            }
            batch.keys.push(key);
            batch.bytes += bytes;
            buffered_bytes += bytes;
            if batch.keys.len() >= CALL_KEYS || batch.bytes >= CALL_BYTES {
                buffered_bytes -= batch.bytes;
                self.write_batch(file, place, std::mem::take(batch)).await?;
                bar.set_message(format!("{} keys", self.sent.get()));
            } else if buffered_bytes >= BUFFERED_BYTES {
                for (place, batch) in std::mem::take(&mut batches) {
                    self.write_batch(file, place, batch).await?;
                }
                buffered_bytes = 0;
            }
        }
        for (place, batch) in batches {
            self.write_batch(file, place, batch).await?;
        }
        bar.set_message(format!("{} keys", self.sent.get()));
        bar.inc(1);
        Ok(())
    }

    async fn write_batch(&self, file: usize, place: Place, Batch { keys, .. }: Batch) -> Result<(), Failure> {
        let count = keys.len() as u64;
        if count == 0 {
            return Ok(());
        }
        self.sent.set(self.sent.get() + count);
        let set = self.write(place, keys, 0).await?;
        let mut tallies = self.tallies.borrow_mut();
        let tally = tallies.entry(place).or_default();
        tally.sent += count;
        tally.set += set;
        tally.files.insert(file);
        Ok(())
    }

    /// Adds a piece to a collection. That fails if a failover has lost an earlier piece, and the next pass then repeats them all.
    async fn write_piece(&self, place: Place, piece: BackupKey, fields_before: u64) -> Result<(), Failure> {
        let Err(failure) = self.write(place, vec![piece], fields_before).await else { return Ok(()) };
        let partition = PartitionId(place.partition as u16);
        let epoch = epoch_of(&*self.members.now().await?, partition);
        if self.epochs.borrow().has_failed_over(partition, epoch) { Ok(()) } else { Err(failure) }
    }

    /// Sends keys to their partition's primary, and retries after transient errors. Returns how many were set.
    async fn write(&self, place: Place, keys: Vec<BackupKey>, fields_before: u64) -> Result<u64, Failure> {
        let Place { partition, tenant } = place;
        let request = WriteBackupRequest { partition, token: self.token, tenant, keys, fields_before };
        let id = PartitionId(partition as u16);
        retry(self.members, async || {
            let epoch = epoch_of(&self.members.status(), id);
            let (mut primary, asked) = self.members.primary(partition).await?;
            let reply = primary
                .write(request.clone())
                .await
                .map_err(|status| self.members.refused(&asked, &status))?;
            self.epochs.borrow_mut().record(id, epoch);
            Ok(reply.into_inner().set)
        })
        .await
    }
}

impl Written {
    /// Returns the number of keys that were set.
    pub(super) fn set(&self) -> u64 {
        self.tallies.values().map(|tally| tally.set).sum()
    }

    /// Returns the number of keys that were skipped because they had expired.
    pub(super) fn expired(&self) -> u64 {
        self.tallies.values().map(|tally| tally.sent - tally.set).sum()
    }

    pub(super) fn set_in(&self, tenant: u32) -> u64 {
        self.tallies.iter().filter(|(place, _)| place.tenant == tenant).map(|(_, tally)| tally.set).sum()
    }

    pub(super) fn keys_now_in(&self, tenant: u32) -> u64 {
        self.counts.iter().filter(|(place, _)| place.tenant == tenant).map(|(_, keys)| keys).sum()
    }

    /// Returns true if every place has exactly as many keys as were set there.
    pub(super) fn has_expected_counts(&self) -> bool {
        self.tallies.iter().all(|(place, tally)| self.counts.get(place).copied().unwrap_or(0) == tally.set)
    }

    /// Returns how many keys each tenant lacks at least, according to the counts alone.
    pub(super) fn shortfall(&self, source: &Source, layout: &Layout) -> BTreeMap<u32, u64> {
        let tenants = source
            .demands
            .iter()
            .filter_map(|(tenant, demand)| Some((layout.target_of(*tenant)?.id, demand)));
        tenants
            .map(|(id, demand)| {
                (
                    id,
                    self.set_in(id)
                        .saturating_sub(self.keys_now_in(id) + demand.expired_by(now_ms() + CLOCK_SKEW_MS)),
                )
            })
            .collect()
    }
}
