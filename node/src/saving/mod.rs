//! A node's keys on its disk: what nobody else has when it stops, and snapshots.
//!
//! ```text
//!   stop:   copies are set aside -> written -> the index says that the node has stopped
//!   start:  the index says so no more -> copies are loaded aside -> the supervisor asks, and has partitions go on from them
//! ```
//! Which copy is the last of its partition is for `supervisor/resume.rs`.

mod files;

use crate::serving::Serving;
use crate::shards::{Piece, Saved};
use files::{Index, Writer};
use predis_meta::ClusterState;
use predis_proto::replica::{SavedCopy, SavedReply};
use predis_raft::Disk;
use predis_replica::Cursor;
use predis_types::PartitionId;
use std::io;
use std::sync::{
    Arc,
    atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
};
use std::time::Duration;
use tokio::sync::{Mutex, Notify};

/// The setting that says when nodes save: `no`, `stop`, or also every so many seconds.
pub const SAVE: &str = "save";

/// For so long after its start a node has others waited for.
const EXPECTED_US: u64 = 60_000_000;

/// How often it is looked what is to be dropped or saved.
const LOOK: Duration = Duration::from_secs(1);

/// Of one life of a node.
pub struct Saves {
    disk: Arc<dyn Disk>,
    /// What is on the disk, and how many of its segments are loaded. Held while files are read or written.
    files: Mutex<(Index, usize)>,
    had_copies: bool,
    has_stopped: AtomicBool,
    is_loading: AtomicBool,
    /// How many snapshots were wanted, and how many of them are taken or have failed.
    asked: AtomicU64,
    answered: AtomicU64,
    /// How many effects there had been when the last good one began.
    effects: AtomicU64,
    has_failed: AtomicBool,
    last_s: AtomicU64,
    wanted: Notify,
}

/// Every how many seconds nodes take a snapshot, if they do.
pub fn period_s(state: &ClusterState) -> Option<u64> {
    state.config().get(SAVE)?.parse().ok()
}

/// Refuses where no key may be written to a disk.
pub fn ensure_allowed(state: &ClusterState) -> Result<(), &'static str> {
    if state.config().get(SAVE).is_some_and(|value| value == "no") {
        Err("the cluster's setting save is no")
    } else {
        Ok(())
    }
}

impl Saves {
    /// Nothing saved.
    pub fn new(disk: Arc<dyn Disk>, now_ms: u64) -> Saves {
        Saves {
            disk,
            files: Mutex::default(),
            had_copies: false,
            has_stopped: false.into(),
            is_loading: false.into(),
            asked: 0.into(),
            answered: 0.into(),
            effects: 0.into(),
            has_failed: false.into(),
            last_s: (now_ms / 1000).into(),
            wanted: Notify::new(),
        }
    }

    /// Takes up what the life before has left. From here on that is not the last that the node has served.
    pub async fn open(disk: Arc<dyn Disk>, now_ms: u64) -> io::Result<Saves> {
        let mut index = Index::read(&*disk)
            .inspect_err(|error| tracing::error!(%error, "saved keys are not used"))
            .unwrap_or_default();
        let has_stopped = std::mem::take(&mut index.has_stopped);
        if has_stopped {
            index.write(&*disk).await?;
        }
        index.copies.retain(|(_, saved)| has_stopped || saved.is_snapshot);
        let had_copies = !index.copies.is_empty();
        Ok(Saves {
            files: Mutex::new((index, 0)),
            had_copies,
            has_stopped: has_stopped.into(),
            is_loading: had_copies.into(),
            ..Saves::new(disk, now_ms)
        })
    }

    /// When the last snapshot was done, or else the life began, in seconds since the Unix epoch.
    pub fn last_s(&self) -> u64 {
        self.last_s.load(Relaxed)
    }

    /// Has a snapshot taken soon.
    pub fn want(&self) {
        self.asked.fetch_add(1, Relaxed);
        self.wanted.notify_one();
    }

    /// Whether a snapshot is wanted or under way, and whether the last has failed.
    pub fn progress(&self) -> [bool; 2] {
        [self.answered.load(Acquire) < self.asked.load(Relaxed), self.has_failed.load(Relaxed)]
    }

    /// For INFO, after so many effects.
    pub fn facts(&self, effects: Option<u64>) -> impl Iterator<Item = (&'static str, String)> {
        let changes = effects.map(|effects| effects.saturating_sub(self.effects.load(Relaxed)));
        [
            ("loading", u8::from(self.is_loading.load(Relaxed)).to_string()),
            ("rdb_bgsave_in_progress", u8::from(self.progress()[0]).to_string()),
            ("rdb_last_save_time", self.last_s().to_string()),
            ("rdb_last_bgsave_status", if self.has_failed.load(Relaxed) { "err" } else { "ok" }.to_owned()),
        ]
        .into_iter()
        .chain(changes.map(|count| ("rdb_changes_since_last_save", count.to_string())))
    }
}

fn is_young(serving: &Serving) -> bool {
    serving.clock.mono_us() < serving.booted_us + EXPECTED_US
}

/// What the supervisor is told.
pub fn report(serving: &Serving) -> SavedReply {
    let (saves, state) = (&serving.saves, serving.meta.published().state);
    let (is_loading, has_stopped) = (saves.is_loading.load(Acquire), saves.has_stopped.load(Relaxed));
    let holds_nothing =
        || state.partitions().iter().all(|partition| !partition.in_sync.contains(&serving.identity));
    let copies = serving.shards.copies.saved().into_iter().map(
        |(id, Saved { epoch, last, lost, was_alone, is_snapshot })| SavedCopy {
            partition: id.0.into(),
            epoch: epoch.0,
            last: last.0,
            lost,
            was_alone,
            is_snapshot,
        },
    );
    let expects_others = is_young(serving) && (saves.had_copies || has_stopped && holds_nothing());
    SavedReply {
        incarnation: serving.identity.incarnation.0,
        is_loading,
        has_stopped,
        expects_others,
        copies: copies.collect(),
    }
}

/// Loads what was saved, drops it once it is of no use, and takes snapshots. Never ends.
pub async fn keep(serving: Arc<Serving>) -> String {
    load(&serving).await;
    let mut tried_us = serving.clock.mono_us();
    loop {
        let is_wanted = tokio::time::timeout(LOOK, serving.saves.wanted.notified()).await.is_ok();
        drop_useless(&serving);
        let period_s = period_s(&serving.meta.published().state);
        if is_wanted
            || period_s.is_some_and(|period_s| (serving.clock.mono_us() - tried_us) / 1_000_000 >= period_s)
        {
            snapshot(&serving).await.unwrap_or_else(|error| tracing::error!(%error, "keys cannot be saved"));
            tried_us = serving.clock.mono_us();
        }
    }
}

fn drop_useless(serving: &Serving) {
    let state = serving.meta.published().state;
    serving.shards.copies.keep_saved(|id, saved| {
        state.partition(id).is_some_and(|partition| {
            let is_served_elsewhere =
                partition.primary.is_some_and(|primary| primary != serving.identity) && !is_young(serving);
            (saved.is_snapshot || saved.lost == partition.lost) && !is_served_elsewhere
        })
    });
}

/// Goes on from where it was, should it have been dropped: changes are absolute, so a segment may be applied twice.
async fn load(serving: &Serving) {
    let (saves, copies) = (&serving.saves, &serving.shards.copies);
    let (index, loaded) = &mut *saves.files.lock().await;
    if saves.is_loading.load(Relaxed) {
        let read = async {
            if *loaded == 0 && copies.saved().is_empty() {
                index.copies.iter().for_each(|(id, saved)| copies.begin_loading(*id, *saved));
            }
            while *loaded < index.segments() && !copies.saved().is_empty() {
                drop_useless(serving);
                for (id, change) in index.changes(&*saves.disk, *loaded)? {
                    copies.load(id, change).map_err(io::Error::other)?;
                    tokio::task::yield_now().await;
                }
                *loaded += 1;
            }
            io::Result::Ok(())
        };
        match read.await {
            Ok(()) => tracing::info!(partitions = copies.saved().len(), "saved keys are loaded"),
            Err(error) => {
                tracing::error!(%error, "saved keys are not used");
                saves.has_stopped.store(false, Relaxed);
                copies.keep_saved(|_, _| false);
            }
        }
        saves.is_loading.store(false, Release);
    }
    if index.segments() > 0 && index.copies.iter().all(|(_, saved)| !saved.is_snapshot) {
        let erased = Writer::after(index, &*saves.disk).finish(Ok(()), index).await;
        erased.unwrap_or_else(
            |error| tracing::warn!(%error, "saved keys that are of no more use stay on the disk"),
        );
    }
}

/// Writes the partitions that this node serves, each as of a moment of its own.
pub async fn snapshot(serving: &Serving) -> io::Result<()> {
    let saves = &serving.saves;
    let (index, _) = &mut *saves.files.lock().await;
    let (asked, effects) =
        (saves.asked.fetch_add(1, Relaxed) + 1, serving.shards.streams.effect_counts().total());
    let mut writer = Writer::after(index, &*saves.disk);
    let written = async {
        let state = serving.meta.published().state;
        if !serving.lease.is_valid() || state.partitions().iter().any(|partition| partition.is_vacant()) {
            return Err(io::Error::other(
                "a partition is not served, and may still go on from the snapshot before",
            ));
        }
        for (id, partition) in (0..)
            .map(PartitionId)
            .zip(state.partitions())
            .filter(|(_, partition)| partition.primary == Some(serving.identity))
        {
            let failed = |error| io::Error::other(format!("partition {id}: {error}"));
            let mut reading = serving.shards.backup.read_partition(id).map_err(failed)?;
            while let Some(piece) = reading.next().await {
                match piece.map_err(failed)? {
                    Piece::Page(change) => writer.add(id, &change).await?,
                    Piece::Changes(changes) => {
                        for change in changes {
                            writer.add(id, &change).await?;
                        }
                    }
                    Piece::Cut(cut) => writer.index.copies.push((
                        id,
                        Saved {
                            epoch: cut.epoch,
                            last: cut.sequence,
                            lost: partition.lost,
                            was_alone: false,
                            is_snapshot: true,
                        },
                    )),
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    };
    let written = written.await;
    let done = writer.finish(written, index).await.inspect(|()| {
        saves.last_s.store(serving.clock.wall_ms() / 1000, Relaxed);
        saves.effects.store(effects, Relaxed);
    });
    saves.has_failed.store(done.is_err(), Relaxed);
    saves.answered.store(asked, Release);
    done
}

async fn write_aside(serving: &Serving, writer: &mut Writer<'_>) -> io::Result<()> {
    for (id, saved) in serving.shards.copies.saved() {
        let (mut from, mut unread) = (Some(Cursor::default()), Vec::new());
        while let Some(cursor) = from {
            let (change, next) = serving
                .shards
                .copies
                .saved_page(id, cursor, &mut unread)
                .map_err(|_| io::Error::other("the device has failed"))?;
            writer.add(id, &change).await?;
            from = next;
        }
        writer.index.copies.push((id, saved));
    }
    Ok(())
}

/// Writes what may be the last copy of its partition, once the node serves nothing any more.
pub async fn at_stop(serving: &Serving) -> io::Result<()> {
    let (saves, state) = (&serving.saves, serving.meta.published().state);
    load(serving).await;
    let (index, _) = &mut *saves.files.lock().await;
    let (mut writer, mut written) = (Writer::after(index, &*saves.disk), Ok(()));
    if ensure_allowed(&state).is_ok() {
        let may_be_last = |id| {
            state.partition(id).is_some_and(|partition| {
                partition.in_sync.is_empty() || partition.in_sync.contains(&serving.identity)
            })
        };
        serving.shards.copies.set_aside(may_be_last);
        // Of a partition that has not gone on since an earlier life crashed, that one may have had the last copy.
        let saved = serving.shards.copies.saved();
        let is_open = |id| {
            state.partition(id).is_some_and(|partition| partition.is_vacant())
                && saved.iter().all(|(known, saved)| *known != id || saved.is_snapshot)
        };
        writer.index.has_stopped =
            saves.has_stopped.load(Relaxed) || !state.seats_of(serving.node()).any(is_open);
        if !saved.is_empty() {
            tracing::info!(partitions = saved.len(), "saving keys");
        }
        written = write_aside(serving, &mut writer).await;
    }
    writer.finish(written, index).await
}
