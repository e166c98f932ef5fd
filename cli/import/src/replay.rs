//! Replays the source's commands: in order within a hash slot, and concurrently across slots.
//!
//! If a command cannot be replayed, its keys are copied from the source instead. A copy may be ahead of the stream, so
//! later commands on such a key are not replayed either, and all their keys are copied. This ends when the key is deleted.

use crate::{
    Key,
    deadlines::{Deadline, option},
    dump::Dumps,
    now_ms,
    plan::{Plan, Step, plan},
    primaries::{Primaries, RESHARDED},
    sink::{FLIGHT_BYTES, FLIGHT_CALLS, MAX_PASSES, Sink, locate},
};
use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use predis_psync::strings;
use predis_resp::Reply;
use predis_types::{Database, Slot};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

/// The number of keys to DUMP in one pipeline. The source buffers their payloads until they are read.
const DUMPS: usize = 32;

/// Keys that are copied instead of replayed.
#[derive(Default)]
struct Copies {
    all: BTreeSet<Key>,
    /// The keys that have changed since they were last copied.
    stale: BTreeSet<Key>,
    /// The keys with a write of unknown outcome, which may still take effect after they are copied.
    doubted: BTreeSet<Key>,
}

impl Copies {
    fn add(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            self.all.insert(key.clone());
            self.stale.insert(key);
        }
    }
}

/// The state of a replay.
pub(crate) struct Replay<'a> {
    sink: &'a Sink,
    pub(crate) primaries: Primaries,
    lanes: BTreeMap<Option<Slot>, Vec<Step>>,
    copies: RefCell<Copies>,
    /// The keys with writes that their replicas are not known to have.
    unconfirmed: RefCell<BTreeSet<Key>>,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(sink: &'a Sink, primaries: Primaries) -> Replay<'a> {
        Replay {
            sink,
            primaries,
            lanes: BTreeMap::new(),
            copies: RefCell::default(),
            unconfirmed: RefCell::default(),
        }
    }

    /// Applies a batch of commands of the primary at `index`, which has `selected` a database. When it returns, the cluster has
    /// their effects.
    pub(crate) async fn apply(
        &mut self,
        index: usize,
        selected: &mut i64,
        commands: Vec<Vec<Bytes>>,
    ) -> Result<()> {
        for args in commands {
            self.command(index, selected, &args).await?;
        }
        self.run_lanes().await?;
        self.copy_stale().await
    }

    /// Copies again the keys that a delayed write may have changed.
    pub(crate) async fn settle(&mut self) -> Result<()> {
        let copies = self.copies.get_mut();
        let doubted = take(&mut copies.doubted);
        copies.add(doubted);
        self.copy_stale().await?;
        self.confirm().await
    }

    /// Waits until the replicas have all writes so far, and copies the keys whose writes a failover may have lost.
    pub(crate) async fn confirm(&mut self) -> Result<()> {
        for _ in 0..MAX_PASSES {
            let lost = self.sink.confirm().await?;
            let written = self.unconfirmed.take();
            if lost.is_empty() {
                return Ok(());
            }
            let client = self.sink.client().await?;
            self.copies
                .get_mut()
                .add(written.into_iter().filter(|(_, key)| lost.contains(&locate(client, key).0)));
            self.copy_stale().await?;
        }
        bail!("partitions kept changing their primaries during {MAX_PASSES} attempts")
    }

    async fn command(&mut self, index: usize, selected: &mut i64, args: &[Bytes]) -> Result<()> {
        let sink = self.sink;
        let is_cluster = self.primaries.all.len() > 1;
        ensure!(!(is_cluster && args[0].eq_ignore_ascii_case(b"RESTORE-ASKING")), RESHARDED);
        match plan(*selected, args) {
            Plan::Nothing => {}
            Plan::Note(words) => sink.note(words),
            Plan::Select(number) => *selected = number,
            Plan::Steps(steps) => self.queue(steps),
            Plan::Unknown(database) => self.ask_keys(index, database, args).await?,
            Plan::Script(database) => {
                sink.note(
                    "the source replicates scripts verbatim: only the keys that they declare are copied",
                );
                self.ask_keys(index, database, args).await?;
            }
            Plan::Flush(_) if is_cluster => {
                bail!("a primary of the Redis Cluster was flushed: start the import again with --replace")
            }
            Plan::Flush(only) => {
                self.run_lanes().await?;
                self.confirm().await?;
                sink.flush(only).await?;
                let Copies { all, stale, .. } = self.copies.get_mut();
                for keys in [all, stale] {
                    keys.retain(|(database, _)| only.is_some_and(|only| only != *database));
                }
            }
            Plan::Load(code) => sink.load(code).await?,
            // Every primary of a cluster gets the same FUNCTION commands, and a second DELETE would fail.
            Plan::Function | Plan::Index(_) if index > 0 => {}
            Plan::Index(change) => sink.change_indexes(&change).await?,
            Plan::Function => {
                sink.write(Database::FIRST, args, || "a FUNCTION command".to_owned()).await?;
            }
            Plan::Outside => sink.skip(format!("writes to databases {} and above", Database::COUNT)),
            Plan::Swap => {
                bail!(
                    "the source ran SWAPDB, which cannot be replayed: start the import again with --replace"
                )
            }
        }
        Ok(())
    }

    fn queue(&mut self, steps: impl IntoIterator<Item = Step>) {
        for step in steps {
            self.lanes.entry(step.slot()).or_default().push(step);
        }
    }

    /// Asks the source which keys a command has, and queues them for copying.
    async fn ask_keys(&mut self, index: usize, database: Database, args: &[Bytes]) -> Result<()> {
        let mut question = vec![Bytes::from("COMMAND"), Bytes::from("GETKEYS")];
        question.extend_from_slice(args);
        match strings(self.primaries.all[index].link.ask(&question).await?) {
            Some(keys) => self.queue(keys.iter().map(|key| Step::Copy((database, key.to_vec())))),
            None => {
                let words = format!("command {}: COMMAND GETKEYS returned no keys", args[0].escape_ascii());
                self.sink.skip(words);
            }
        }
        Ok(())
    }

    async fn run_lanes(&mut self) -> Result<()> {
        let lanes = take(&mut self.lanes);
        let this = &*self;
        let running = stream::iter(lanes.into_values()).map(|steps| this.run_lane(steps));
        running.buffer_unordered(FLIGHT_CALLS).try_collect::<()>().await
    }

    async fn run_lane(&self, steps: Vec<Step>) -> Result<()> {
        for step in steps {
            match step {
                Step::Copy(key) => self.copies.borrow_mut().add([key]),
                Step::Send { database, name, args, keys } => {
                    if self.send(database, name, &args, &keys).await? {
                        self.sink.report.borrow_mut().replayed += 1;
                    } else {
                        self.copies.borrow_mut().add(keys);
                    }
                }
            }
        }
        Ok(())
    }

    /// Replays a command. Returns true if it had the same effect in the cluster as on the source.
    async fn send(&self, database: Database, name: &str, args: &[Bytes], keys: &[Key]) -> Result<bool> {
        let Some(first) = keys.first() else { return Ok(false) };
        if name == "del" {
            self.copies.borrow_mut().all.remove(first);
            self.copies.borrow_mut().stale.remove(first);
        } else if keys.iter().any(|key| self.copies.borrow().all.contains(key)) {
            return Ok(false);
        }
        self.sink.begin_write(database, &first.1).await?;
        self.unconfirmed.borrow_mut().extend(keys.iter().cloned());
        let sent_ms = now_ms();
        let Some(reply) = self.sink.once(database, args).await? else {
            self.copies.borrow_mut().doubted.extend(keys.iter().cloned());
            return Ok(false);
        };
        // The source replicates a conditional write only if its condition held.
        let refused = reply.is_error()
            || matches!((name, &reply), ("set", Reply::Null) | ("hsetex", Reply::Integer(0)));
        let overwrites = name == "del" || (name == "set" && option(args, "keepttl").is_none());
        let mut deadlines = self.sink.deadlines.borrow_mut();
        let late = !overwrites && keys.iter().any(|(_, key)| deadlines.get(database, key).is_due(now_ms()));
        let before = deadlines.get(database, &first.1);
        if let ("rename" | "renamenx", [_, (_, to)]) = (name, keys) {
            deadlines.set(database, &first.1, Deadline::NONE);
            deadlines.set(database, to, before);
        } else {
            deadlines.set(database, &first.1, before.after(name, args, sent_ms));
        }
        Ok(!refused && !late)
    }

    async fn copy_stale(&mut self) -> Result<()> {
        let mut groups: BTreeMap<(usize, Database), Vec<Key>> = BTreeMap::new();
        for key in take(&mut self.copies.get_mut().stale) {
            groups.entry((self.primaries.index_of(&key.1), key.0)).or_default().push(key);
        }
        for ((index, _), keys) in groups {
            for keys in keys.chunks(DUMPS) {
                self.copy(index, keys).await?;
            }
        }
        Ok(())
    }

    /// Copies keys of one database from the primary at `index`. A key that changes between DUMP and PTTL has a command in the
    /// stream, so it is copied again.
    async fn copy(&mut self, index: usize, keys: &[Key]) -> Result<()> {
        let sink = self.sink;
        self.unconfirmed.get_mut().extend(keys.iter().cloned());
        let mut dumps = Dumps::request(&mut self.primaries.all[index].link, keys).await?;
        let mut writes = Vec::new();
        let mut size_bytes = 0;
        for key in keys {
            let pieces = match dumps.next(key).await? {
                Some(dump) => dump.pieces(key, sink).await?,
                None => Vec::new(),
            };
            size_bytes += pieces.iter().map(|piece| piece.payload.len()).sum::<usize>();
            writes.push(sink.put_pieces(key.clone(), pieces));
            if size_bytes >= FLIGHT_BYTES {
                try_join_all(take(&mut writes)).await?;
                size_bytes = 0;
            }
        }
        try_join_all(writes).await?;
        sink.report.borrow_mut().copied_again += keys.len() as u64;
        Ok(())
    }
}
