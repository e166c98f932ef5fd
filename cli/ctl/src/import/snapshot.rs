//! An RDB file, read twice: to verify it, and to write its keys. Does not know where it came from.

use super::{
    report::named,
    sink::{FLIGHT_BYTES, FLIGHT_CALLS, Sink, Value},
};
use crate::bar::Steps;
use crate::time::now_ms;
use anyhow::{Result, ensure};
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

const TEMPLATE: &str = "{bar:30} {percent}%, {msg}";

/// How many bytes are verified between two looks at signals and progress.
const VERIFY_BYTES: u64 = 4 << 20;

type Records = Reader<BufReader<File>>;

/// What a snapshot had.
#[derive(Default)]
pub(super) struct Copied {
    /// How many keys, expired ones too.
    pub(super) keys: BTreeMap<Database, u64>,
    /// The database of the commands that follow it.
    pub(super) selected: i64,
}

fn open(file: &File) -> Result<Records> {
    ensure!(file.metadata()?.is_file(), "must be a regular file, as it is read twice");
    let mut file = file.try_clone()?;
    file.rewind()?;
    Ok(Reader::open(BufReader::new(file))?)
}

/// Reads all of it, checksum included.
pub(super) async fn verify(file: &File, quiet: bool) -> Result<()> {
    let size = file.metadata()?.len();
    let mut steps = Steps::new(size, TEMPLATE, quiet);
    let mut rest = Some(open(file)?);
    while let Some(records) = rest {
        steps.show(
            records.position(),
            format!("verifying, {} of {} MiB", records.position() >> 20, size >> 20),
        );
        rest = spawn_blocking(move || verify_some(records, size)).await??;
    }
    steps.end();
    Ok(())
}

/// Reads on; `None` at the end.
fn verify_some(mut records: Records, size: u64) -> Result<Option<Records>> {
    let until = records.position() + VERIFY_BYTES;
    while records.position() < until {
        let record = records.next();
        let at = records.position();
        match record {
            Some(Ok(_)) => {}
            Some(Err(error)) => return Err(anyhow::Error::new(error).context(format!("at byte {at}"))),
            None => {
                // An append-only file begins like a snapshot, and has its newest writes behind that.
                ensure!(
                    at == size,
                    "an RDB file must end with its checksum, at byte {at}; this has {size} bytes"
                );
                return Ok(None);
            }
        }
    }
    Ok(Some(records))
}

/// Records that are written at the same time.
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
                batch
                    .notes
                    .extend(left_out.map(|what| format!("{} comes without {what}", named(database, &key))));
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

/// Writes its keys and libraries. The next batch is read meanwhile.
pub(super) async fn copy(file: &File, sink: &Sink, quiet: bool) -> Result<Copied> {
    let mut steps = Steps::new(file.metadata()?.len(), TEMPLATE, quiet);
    let mut copied = Copied::default();
    let read = |records: Records| spawn_blocking(move || read_batch(records));
    let mut reading = Some(read(open(file)?));
    while let Some(next) = reading {
        let (records, batch) = next.await??;
        steps.show(records.position(), format!("copying, {} keys", sink.report.borrow().keys));
        reading = if batch.is_last { None } else { Some(read(records)) };
        for note in batch.notes {
            sink.report.borrow_mut().note(note);
        }
        copied.values(batch.values, sink).await?;
        match batch.other {
            Some(Record::Library(code)) => sink.load(code.into()).await?,
            Some(other) => copied.other(other, sink),
            None => {}
        }
    }
    steps.end();
    Ok(copied)
}

impl Copied {
    async fn values(&mut self, values: Vec<(u64, Vec<u8>, Value)>, sink: &Sink) -> Result<()> {
        let (mut writes, now) = (Vec::new(), now_ms());
        for (number, key, value) in values {
            let Some(database) = i64::try_from(number).ok().and_then(Database::new) else {
                let words = format!("{}: a tenant has {} databases", named(number, &key), Database::COUNT);
                sink.report.borrow_mut().skip(words);
                continue;
            };
            *self.keys.entry(database).or_default() += 1;
            if value.deadline.key_ms <= now {
                // A running source may have given it more time since.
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
        let mut report = sink.report.borrow_mut();
        match record {
            Record::Entry(Entry { database, key, object: Err(Error::Empty { kind }), .. }) => {
                report.note(format!("{} is an empty {kind}, and left out", named(database, &key)));
            }
            Record::Entry(Entry { database, key, object: Err(why), .. }) => {
                report.skip(format!("{}: {why}", named(database, &key)));
            }
            Record::ModuleData(name) => {
                report.note(format!("what the module {name} keeps beside keys is left out"))
            }
            Record::Aux { name, value } if name == b"repl-stream-db" => {
                self.selected = parse_integer(&value).unwrap_or(0).max(0);
            }
            Record::Aux { name, .. } if name == b"lua" => report.note(super::plan::SCRIPTS),
            _ => {}
        }
    }
}
