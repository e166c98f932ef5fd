//! Loads an RDB file. It is read once to verify it, once to write its keys, and again to repeat or check those writes.

use crate::{
    Event,
    deadlines::NEVER,
    now_ms,
    preflight::{self, Demand},
    report::{Count, named},
    sink::{FLIGHT_BYTES, FLIGHT_CALLS, MAX_PASSES, PIECE_SIZE, Sink, Value, locate},
};
use anyhow::{Context, Result, bail, ensure};
use futures_util::future::try_join_all;
use predis_rdb::{
    Entry, Error, PieceSize, Reader, Record,
    framing::{self, Trailer},
};
use predis_resp::parse_integer;
use predis_types::{Database, PartitionId};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{BufReader, Seek, SeekFrom},
};
use tokio::task::spawn_blocking;

/// The number of bytes to verify between progress updates, which are also the points where the import can be cancelled.
const VERIFY_BYTES: u64 = 4 << 20;

type Records = Reader<BufReader<File>>;

/// A summary of a loaded snapshot.
#[derive(Default)]
pub(crate) struct Copied {
    /// The number of keys in each database, including expired ones.
    pub(crate) keys: BTreeMap<Database, u64>,
    /// The database that is selected at the start of the replication stream.
    pub(crate) selected: i64,
    /// Whether the cluster has accepted every piece so far of the last key that was read.
    is_last_key_accepted: bool,
}

/// Verifies an RDB file, imports it, and returns the key counts by database. `name` identifies the file in errors.
///
/// # Errors
/// Fails if the file is corrupt, in which case nothing is written, or if the cluster stops accepting writes.
pub async fn import_file(file: &File, name: &str, sink: &Sink) -> Result<Vec<Count>> {
    let verified = verify(file, sink).await.with_context(|| name.to_owned())?;
    let copied = copy(&[verified], sink).await?;
    sink.count(&copied[0].keys).await
}

/// The error for a file in which commands follow the RDB data. It is an append-only file, and has to be converted first.
#[derive(Clone, Copy, Debug)]
pub struct HasCommands;

impl std::fmt::Display for HasCommands {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("commands follow the RDB data")
    }
}

impl std::error::Error for HasCommands {}

/// Opens the file's records. Also returns the offset at which the RDB data begins.
fn open(file: &File, piece_size: Option<PieceSize>) -> Result<(Records, u64)> {
    ensure!(file.metadata()?.is_file(), "must be a regular file, because it is read twice");
    let mut file = file.try_clone()?;
    file.rewind()?;
    let mut file = BufReader::new(file);
    let start = framing::skip_header(&mut file)?;
    let records = Reader::open(file)?;
    Ok((if let Some(size) = piece_size { records.in_pieces(size) } else { records }, start))
}

/// A file that has been verified, and how it is to be read.
pub(crate) struct Verified<'f> {
    file: &'f File,
    piece_size: Option<PieceSize>,
    /// The memory that its keys need.
    demand: Demand,
}

/// Parses the whole file and checks its checksum.
pub(crate) async fn verify<'f>(file: &'f File, sink: &Sink) -> Result<Verified<'f>> {
    let (has_pieces, demand) = verify_with(file, Some(PIECE_SIZE), sink).await?;
    let piece_size = if has_pieces { sink.piece_size().await? } else { Some(PIECE_SIZE) };
    if piece_size.is_none() {
        let context = "larger values cannot be imported until all nodes are upgraded";
        verify_with(file, None, sink).await.context(context)?;
    }
    sink.emit(Event::PhaseEnded);
    Ok(Verified { file, piece_size, demand })
}

/// The progress of a verification.
struct Verification {
    records: Records,
    /// The offset in the file at which the RDB data begins.
    start: u64,
    has_pieces: bool,
    demand: Demand,
    is_done: bool,
}

impl Verification {
    fn position(&self) -> u64 {
        self.start + self.records.position()
    }

    /// Verifies the next part of the file.
    fn advance(mut self) -> Result<Verification> {
        let until = self.position() + VERIFY_BYTES;
        let now_ms = now_ms();
        while !self.is_done && self.position() < until {
            let record = self.records.next().transpose();
            match record.with_context(|| format!("at byte {}", self.position()))? {
                Some(Record::Entry(entry)) => {
                    self.has_pieces |= entry.piece.is_some();
                    if entry.expire_at_ms.is_none_or(|at_ms| at_ms > now_ms) {
                        self.demand.add(&entry);
                    }
                }
                Some(_) => {}
                None => self.is_done = true,
            }
        }
        Ok(self)
    }
}

/// Verifies the file as it reads with this piece size. Returns whether a value has several pieces, and what the keys need.
async fn verify_with(mut file: &File, piece_size: Option<PieceSize>, sink: &Sink) -> Result<(bool, Demand)> {
    let size = file.metadata()?.len();
    let (records, start) = open(file, piece_size)?;
    let mut verification =
        Verification { records, start, has_pieces: false, demand: Demand::default(), is_done: false };
    while !verification.is_done {
        sink.emit(Event::Verifying { position: verification.position(), size });
        verification = spawn_blocking(move || verification.advance()).await??;
    }
    let end = file.seek(SeekFrom::Start(verification.position()))?;
    match framing::read_trailer(file)? {
        Trailer::Nothing => {}
        Trailer::Commands => bail!(HasCommands),
        Trailer::Unexplained => {
            sink.note(format!(
                "{} bytes after the end of the RDB data were ignored",
                size.saturating_sub(end)
            ));
        }
    }
    Ok((verification.has_pieces, verification.demand))
}

/// Records that are written concurrently.
#[derive(Default)]
struct Batch {
    /// Database, key and value.
    values: Vec<(u64, Vec<u8>, Value)>,
    /// A piece of a large collection ends a batch, and is written after the values.
    piece: Option<(u64, Vec<u8>, Value)>,
    notes: Vec<String>,
    /// Any other record ends a batch.
    other: Option<Record>,
    is_last: bool,
}

fn read_batch(mut records: Records) -> Result<(Records, Batch)> {
    let (mut batch, mut bytes) = (Batch::default(), 0);
    while !batch.is_last && bytes < FLIGHT_BYTES && batch.values.len() < FLIGHT_CALLS {
        match records.next().transpose()? {
            Some(Record::Entry(Entry {
                database,
                key,
                expire_at_ms,
                object: Ok(object),
                left_out,
                access: _,
                piece,
            })) => {
                let value = Value::new(&key, &object, expire_at_ms, piece);
                bytes += key.len() + value.payload.len();
                batch.notes.extend(
                    left_out.map(|what| format!("{} was imported without {what}", named(database, &key))),
                );
                if piece.is_some() {
                    batch.piece = Some((database, key, value));
                    break;
                }
                batch.values.push((database, key, value));
            }
            Some(other) => {
                batch.other = Some(other);
                break;
            }
            None => batch.is_last = true,
        }
    }
    Ok((records, batch))
}

/// Writes the files' keys and function libraries, unless they cannot fit, and returns once the replicas have them.
pub(crate) async fn copy(snapshots: &[Verified<'_>], sink: &Sink) -> Result<Vec<Copied>> {
    let mut demand = Demand::default();
    snapshots.iter().for_each(|snapshot| demand.merge(&snapshot.demand));
    preflight::check(sink, &demand, async || Ok(find_missing(snapshots, sink).await?.1)).await?;
    sink.clear_if_replacing().await?;
    let mut copied = Vec::new();
    for snapshot in snapshots {
        copied.push(write_all(snapshot, sink).await?);
    }
    for passes in 1.. {
        let lost = sink.confirm().await?;
        if lost.is_empty() {
            break;
        }
        if passes == MAX_PASSES {
            bail!("partitions kept changing their primaries during {MAX_PASSES} attempts");
        }
        sink.note(format!(
            "the primary changed in {} of the partitions: writing their keys again",
            lost.len()
        ));
        write_again(snapshots, sink, &lost).await?;
    }
    if sink.had_keys() && sink.report.borrow().skipped.named.is_empty() {
        let (missing, _) = find_missing(snapshots, sink).await?;
        sink.report.borrow_mut().missing = missing;
    }
    Ok(copied)
}

/// Calls `visit` with the keys that have not expired, a batch at a time, and with each piece of a large collection alone.
async fn for_each_batch(
    snapshots: &[Verified<'_>],
    mut visit: impl AsyncFnMut(Vec<(Database, Vec<u8>, Value)>) -> Result<()>,
) -> Result<()> {
    for snapshot in snapshots {
        let mut next = Some(open(snapshot.file, snapshot.piece_size)?.0);
        while let Some(records) = next {
            let (records, batch) = spawn_blocking(move || read_batch(records)).await??;
            next = (!batch.is_last).then_some(records);
            for values in [batch.values, batch.piece.into_iter().collect()] {
                let live = values.into_iter().filter(|(_, _, value)| value.deadline.key_ms > now_ms());
                let in_database =
                    |(number, key, value)| Some((Database::new(i64::try_from(number).ok()?)?, key, value));
                visit(live.filter_map(in_database).collect()).await?;
            }
        }
    }
    Ok(())
}

/// Writes the keys of some partitions once more.
async fn write_again(
    snapshots: &[Verified<'_>],
    sink: &Sink,
    partitions: &BTreeSet<PartitionId>,
) -> Result<()> {
    let client = sink.client().await?;
    for_each_batch(snapshots, async |values| {
        let lost = values.into_iter().filter(|(_, key, _)| partitions.contains(&locate(client, key).0));
        try_join_all(lost.map(|(database, key, value)| sink.put((database, key), Some(value))))
            .await
            .map(drop)
    })
    .await
}

/// Returns the number of the files' keys that the cluster lacks although they have not expired, and the memory that they need.
async fn find_missing(snapshots: &[Verified<'_>], sink: &Sink) -> Result<(u64, Demand)> {
    let mut count = 0;
    let mut demand = Demand::default();
    for_each_batch(snapshots, async |values| {
        let found = try_join_all(values.iter().map(|(database, key, _)| sink.exists(*database, key))).await?;
        for ((_, key, value), exists) in values.iter().zip(found) {
            if !exists && !value.deadline.is_due(now_ms()) {
                count += u64::from(!value.is_continuation());
                demand.add_bytes(key, value.memory_cost, value.deadline.key_ms != NEVER);
            }
        }
        Ok(())
    })
    .await?;
    Ok((count, demand))
}

/// Writes everything in the file once. Each batch is read while the previous one is written.
async fn write_all(Verified { file, piece_size, .. }: &Verified<'_>, sink: &Sink) -> Result<Copied> {
    let size = file.metadata()?.len();
    let mut copied = Copied::default();
    let read = |records: Records| spawn_blocking(move || read_batch(records));
    let (records, start) = open(file, *piece_size)?;
    let mut reading = Some(read(records));
    while let Some(next) = reading {
        let (records, batch) = next.await??;
        let keys = sink.report.borrow().keys;
        sink.emit(Event::Copying { position: start + records.position(), size, keys });
        reading = if batch.is_last { None } else { Some(read(records)) };
        for note in batch.notes {
            sink.note(note);
        }
        copied.values(batch.values, sink).await?;
        if let Some((database, key, value)) = batch.piece {
            copied.piece(database, key, value, sink).await?;
        }
        match batch.other {
            Some(Record::Library(code)) => sink.load(code.into()).await?,
            Some(Record::Indexes(changes)) => {
                for change in changes {
                    sink.change_indexes(&change).await?;
                }
            }
            Some(other) => copied.other(other, sink),
            None => {}
        }
    }
    sink.emit(Event::PhaseEnded);
    Ok(copied)
}

impl Copied {
    /// Writes keys concurrently. Returns how many the cluster accepted.
    async fn values(&mut self, values: Vec<(u64, Vec<u8>, Value)>, sink: &Sink) -> Result<u64> {
        let (mut writes, now) = (Vec::new(), now_ms());
        for (number, key, value) in values {
            let Some(database) = i64::try_from(number).ok().and_then(Database::new) else {
                let words = format!("{}: a tenant has {} databases", named(number, &key), Database::COUNT);
                sink.skip(words);
                continue;
            };
            *self.keys.entry(database).or_default() += 1;
            if value.deadline.key_ms <= now {
                // A running source may have extended the key's TTL since the snapshot.
                sink.deadlines.borrow_mut().set(database, &key, value.deadline);
                sink.report.borrow_mut().expired += 1;
            } else {
                writes.push(sink.put((database, key), Some(value)));
            }
        }
        let accepted = try_join_all(writes).await?.into_iter().map(u64::from).sum();
        sink.report.borrow_mut().keys += accepted;
        Ok(accepted)
    }

    /// Writes a piece of a collection, unless an earlier piece was not written.
    async fn piece(&mut self, number: u64, key: Vec<u8>, value: Value, sink: &Sink) -> Result<()> {
        if !value.is_continuation() {
            self.is_last_key_accepted = self.values(vec![(number, key, value)], sink).await? == 1;
        } else if self.is_last_key_accepted
            && let Some(database) = i64::try_from(number).ok().and_then(Database::new)
            && !sink.put((database, key), Some(value)).await?
        {
            self.is_last_key_accepted = false;
            sink.report.borrow_mut().keys -= 1;
        }
        Ok(())
    }

    fn other(&mut self, record: Record, sink: &Sink) {
        match record {
            Record::Entry(Entry { database, key, object: Err(Error::Empty { kind }), .. }) => {
                sink.note(format!("{} is an empty {kind} and was not imported", named(database, &key)));
            }
            Record::Entry(Entry { database, key, object: Err(why), .. }) => {
                sink.skip(format!("{}: {why}", named(database, &key)));
            }
            Record::ModuleData(name) => {
                sink.note(format!("the auxiliary data of module {name} is not imported"))
            }
            Record::Aux { name, value } if name == b"repl-stream-db" => {
                self.selected = parse_integer(&value).unwrap_or(0).max(0);
            }
            Record::Aux { name, .. } if name == b"lua" => sink.note(crate::plan::SCRIPTS),
            _ => {}
        }
    }
}
