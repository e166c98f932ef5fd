//! Replays the source's commands: in order within a hash slot, and concurrently across slots.
//!
//! If a command cannot be replayed, its keys are copied from the source instead. A copy may be ahead of the stream, so
//! later commands on such a key are not replayed either, and all their keys are copied. This ends when the key is deleted.

use crate::{
    Key,
    deadlines::{Deadline, option},
    feed::strings,
    now_ms,
    plan::{Plan, Step, plan},
    report::named,
    sink::{FLIGHT_BYTES, FLIGHT_CALLS, MAX_PASSES, PIECE_SIZE, Sink, Value, locate},
    source::Link,
};
use anyhow::{Result, bail};
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use predis_resp::{Reply, encode_command};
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
    /// A second connection to the source, for queries.
    pub(crate) link: Link,
    selected: i64,
    lanes: BTreeMap<Option<Slot>, Vec<Step>>,
    copies: RefCell<Copies>,
    /// The keys with writes that their replicas are not known to have.
    unconfirmed: RefCell<BTreeSet<Key>>,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(sink: &'a Sink, link: Link, selected: i64) -> Replay<'a> {
        Replay {
            sink,
            link,
            selected,
            lanes: BTreeMap::new(),
            copies: RefCell::default(),
            unconfirmed: RefCell::default(),
        }
    }

    /// Applies a batch of commands. When it returns, the cluster has their effects.
    pub(crate) async fn apply(&mut self, commands: Vec<Vec<Bytes>>) -> Result<()> {
        for args in commands {
            self.command(&args).await?;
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

    async fn command(&mut self, args: &[Bytes]) -> Result<()> {
        let sink = self.sink;
        match plan(self.selected, args) {
            Plan::Nothing => {}
            Plan::Note(words) => sink.note(words),
            Plan::Select(number) => self.selected = number,
            Plan::Steps(steps) => self.queue(steps),
            Plan::Unknown(database) => self.ask_keys(database, args).await?,
            Plan::Script(database) => {
                sink.note(
                    "the source replicates scripts verbatim: only the keys that they declare are copied",
                );
                self.ask_keys(database, args).await?;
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
            Plan::Function => {
                sink.write(Database::FIRST, args, || "a FUNCTION command".to_owned()).await?;
            }
            Plan::Outside => sink.skip(format!("writes to databases {} and above", Database::COUNT)),
            Plan::Swap => {
                bail!(
                    "the source ran SWAPDB, which cannot be replayed: flush the tenant and start the import again"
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
    async fn ask_keys(&mut self, database: Database, args: &[Bytes]) -> Result<()> {
        let mut question = vec![Bytes::from("COMMAND"), Bytes::from("GETKEYS")];
        question.extend_from_slice(args);
        match strings(self.link.ask(&question).await?) {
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
        let stale: Vec<Key> = take(&mut self.copies.get_mut().stale).into_iter().collect();
        for keys in stale.chunk_by(|a, b| a.0 == b.0).flat_map(|keys| keys.chunks(DUMPS)) {
            self.copy(keys[0].0, keys).await?;
        }
        Ok(())
    }

    /// Copies keys of one database. A key that changes between DUMP and PTTL has a command in the stream, so it is copied again.
    async fn copy(&mut self, database: Database, keys: &[Key]) -> Result<()> {
        let sink = self.sink;
        self.unconfirmed.get_mut().extend(keys.iter().cloned());
        let mut questions = BytesMut::new();
        encode_command(&["SELECT", database.number().to_string().as_str()], &mut questions);
        for (_, key) in keys {
            for name in ["DUMP", "PEXPIRETIME", "PTTL"] {
                encode_command(&[name.as_bytes(), key.as_slice()], &mut questions);
            }
        }
        self.link.send(&questions).await?;
        if let Reply::Error(line) = self.link.reply().await? {
            bail!("the source rejected SELECT: {line}");
        }
        let (mut writes, mut bytes, asked_ms) = (Vec::new(), 0, now_ms());
        for key in keys {
            let pieces = self.fetch(key, asked_ms).await?;
            bytes += pieces.iter().map(|piece| piece.payload.len()).sum::<usize>();
            writes.push(sink.put_pieces(key.clone(), pieces));
            if bytes >= FLIGHT_BYTES {
                try_join_all(take(&mut writes)).await?;
                bytes = 0;
            }
        }
        try_join_all(writes).await?;
        sink.report.borrow_mut().copied_again += keys.len() as u64;
        Ok(())
    }

    /// Reads the three replies for a key. Returns the pieces of its value, or none if it is gone or unsupported.
    async fn fetch(&mut self, key: &Key, asked_ms: u64) -> Result<Vec<Value>> {
        let name = || named(key.0.number(), &key.1);
        let replies = (self.link.reply().await?, self.link.reply().await?, self.link.reply().await?);
        let (payload, at) = match replies {
            (Reply::Error(line), _, _) => bail!("the source rejected DUMP of {}: {line}", name()),
            (Reply::Null, _, _) | (_, _, Reply::Integer(-2)) => return Ok(Vec::new()),
            (Reply::Bulk(payload), Reply::Integer(at), _) => (payload, u64::try_from(at).ok()),
            // PEXPIRETIME came with Redis 7.
            (Reply::Bulk(payload), _, Reply::Integer(left)) => {
                (payload, u64::try_from(left).ok().map(|left| asked_ms + left))
            }
            _ => bail!("the source did not return the value and expiry of {}", name()),
        };
        let mut pieces = Vec::new();
        let mut read = predis_rdb::undump_pieces(&payload, PIECE_SIZE, |object, piece| {
            pieces.push(Value::new(&key.1, &object, at, piece))
        });
        if pieces.iter().any(Value::is_piece) && self.sink.piece_size().await?.is_none() {
            read = predis_rdb::undump_noting(&payload).map(|(object, left_out)| {
                pieces = vec![Value::new(&key.1, &object, at, None)];
                left_out
            });
        }
        match read {
            Ok(left_out) => {
                if let Some(what) = left_out {
                    self.sink.note(format!("{} was imported without {what}", name()));
                }
                Ok(pieces)
            }
            Err(why) => {
                self.sink.skip(format!("{}: {why}", name()));
                Ok(Vec::new())
            }
        }
    }
}
