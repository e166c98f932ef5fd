//! Loads an RDB file. It is read twice: once to verify it, and once to write its keys.

use crate::{
    Event, now_ms,
    report::{Count, named},
    sink::{FLIGHT_BYTES, FLIGHT_CALLS, Sink, Value},
};
use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use predis_rdb::{Entry, Error, Reader, Record};
use predis_resp::parse_integer;
use predis_types::Database;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufReader, Seek},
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
}

/// Verifies an RDB file, imports it, and returns the key counts by database. `name` identifies the file in errors.
///
/// # Errors
/// Fails if the file is corrupt, in which case nothing is written, or if the cluster stops accepting writes.
pub async fn import_file(file: &File, name: &str, sink: &Sink) -> Result<Vec<Count>> {
    verify(file, sink).await.with_context(|| name.to_owned())?;
    let copied = copy(file, sink).await?;
    sink.count(&copied.keys).await
}

fn open(file: &File) -> Result<Records> {
    ensure!(file.metadata()?.is_file(), "must be a regular file, because it is read twice");
    let mut file = file.try_clone()?;
    file.rewind()?;
    Ok(Reader::open(BufReader::new(file))?)
}

/// Parses the whole file and checks its checksum.
pub(crate) async fn verify(file: &File, sink: &Sink) -> Result<()> {
    let size = file.metadata()?.len();
    let mut rest = Some(open(file)?);
    while let Some(records) = rest {
        sink.emit(Event::Verifying { position: records.position(), size });
        rest = spawn_blocking(move || verify_some(records, size)).await??;
    }
    sink.emit(Event::PhaseEnded);
    Ok(())
}

/// Verifies the next part of the file. Returns `None` at the end.
fn verify_some(mut records: Records, size: u64) -> Result<Option<Records>> {
    let until = records.position() + VERIFY_BYTES;
    while records.position() < until {
        let record = records.next();
        let at = records.position();
        match record {
            Some(Ok(_)) => {}
            Some(Err(error)) => return Err(anyhow::Error::new(error).context(format!("at byte {at}"))),
            None => {
                // An append-only file starts with an RDB preamble, and its newest writes follow that. They would be lost.
                ensure!(
                    at == size,
                    "an RDB file must end with its checksum, at byte {at}, but this file has {size} bytes"
                );
                return Ok(None);
            }
        }
    }
    Ok(Some(records))
}

/// Records that are written concurrently.
#[derive(Default)]
struct Batch {
    /// Database, key and value.
    values: Vec<(u64, Vec<u8>, Value)>,
    notes: Vec<String>,
    /// Any other record ends a batch.
    other: Option<Record>,
    is_last: bool,
}

fn read_batch(mut records: Records) -> Result<(Records, Batch)> {
    let (mut batch, mut bytes) = (Batch::default(), 0);
    while !batch.is_last && bytes < FLIGHT_BYTES && batch.values.len() < FLIGHT_CALLS {
        match records.next().transpose()? {
            Some(Record::Entry(Entry { database, key, expire_at_ms, object: Ok(object), left_out })) => {
                let value = Value::new(&object, expire_at_ms);
                bytes += key.len() + value.payload.len();
                batch.notes.extend(
                    left_out.map(|what| format!("{} was imported without {what}", named(database, &key))),
                );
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

/// Writes the file's keys and function libraries. Each batch is read while the previous one is written.
pub(crate) async fn copy(file: &File, sink: &Sink) -> Result<Copied> {
    let size = file.metadata()?.len();
    let mut copied = Copied::default();
    let read = |records: Records| spawn_blocking(move || read_batch(records));
    let mut reading = Some(read(open(file)?));
    while let Some(next) = reading {
        let (records, batch) = next.await??;
        let keys = sink.report.borrow().keys;
        sink.emit(Event::Copying { position: records.position(), size, keys });
        reading = if batch.is_last { None } else { Some(read(records)) };
        for note in batch.notes {
            sink.note(note);
        }
        copied.values(batch.values, sink).await?;
        match batch.other {
            Some(Record::Library(code)) => sink.load(code.into()).await?,
            Some(other) => copied.other(other, sink),
            None => {}
        }
    }
    sink.emit(Event::PhaseEnded);
    Ok(copied)
}

impl Copied {
    async fn values(&mut self, values: Vec<(u64, Vec<u8>, Value)>, sink: &Sink) -> Result<()> {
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
        let taken = try_join_all(writes).await?;
        sink.report.borrow_mut().keys += taken.into_iter().map(u64::from).sum::<u64>();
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
