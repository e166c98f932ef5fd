//! The destination of an import: one cluster client for each database in use, and the report of what was written.

use crate::{
    Event, Key,
    deadlines::{Deadline, Deadlines, NEVER},
    now_ms,
    preflight::memory_cost,
    report::{Count, Report, named},
};
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use predis_client::{AddressMap, CallError, Client, Config, Reply, WriteEpochs};
use predis_rdb::{IndexChange, Object, Piece, PieceSize, quote_command};
use predis_types::{Database, Epoch, PartitionId, key_slot};
use std::{
    cell::{Cell, Ref, RefCell},
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep},
};

/// The maximum number of calls in flight, and the approximate maximum size of their values.
pub(crate) const FLIGHT_CALLS: usize = 512;
pub(crate) const FLIGHT_BYTES: usize = 8 << 20;

/// The size of the pieces in which a large collection is written. A replica applies each under its partition's lock.
pub(crate) const PIECE_SIZE: PieceSize = PieceSize { elements: 16 << 10, bytes: 4 << 20 };

/// The timeout of one call, which is also how long a failing call is retried.
const CALL_LIMIT: Duration = Duration::from_secs(30);
const REPEAT_AFTER: Duration = Duration::from_millis(200);

/// The maximum number of times that keys are written because their partitions fail over.
pub(crate) const MAX_PASSES: usize = 10;

/// A value that is ready to be written.
pub(crate) struct Value {
    pub(crate) payload: Bytes,
    pub(crate) deadline: Deadline,
    /// The memory that the key takes at least.
    pub(crate) memory_cost: u64,
    /// Where the payload belongs, if it is only a piece of the value.
    piece: Option<Piece>,
}

impl Value {
    pub(crate) fn new(key: &[u8], object: &Object, expire_at_ms: Option<u64>, piece: Option<Piece>) -> Value {
        let field_ms = match object {
            Object::Hash(fields) => fields.iter().filter_map(|field| field.expire_at_ms).min(),
            _ => None,
        };
        let deadline =
            Deadline { key_ms: expire_at_ms.unwrap_or(NEVER), field_ms: field_ms.unwrap_or(NEVER) };
        let memory_cost = memory_cost(key, object, expire_at_ms.is_some());
        Value { payload: predis_rdb::dump(object).into(), deadline, memory_cost, piece }
    }

    /// Returns true if this is a piece of a collection.
    pub(crate) fn is_piece(&self) -> bool {
        self.piece.is_some()
    }

    /// Returns true if this is a piece of a collection other than the first.
    pub(crate) fn is_continuation(&self) -> bool {
        self.piece.is_some_and(|piece| piece.offset > 0)
    }

    /// Returns the command that writes this value to `key`. It can be repeated.
    fn into_command(self, key: Bytes) -> Vec<Bytes> {
        let at_ms = if self.deadline.key_ms == NEVER { 0 } else { self.deadline.key_ms.max(1) };
        let mut args = vec![
            "RESTORE".into(),
            key,
            at_ms.to_string().into(),
            self.payload,
            "REPLACE".into(),
            "ABSTTL".into(),
        ];
        if let Some(Piece { offset, has_field_expiry }) = self.piece {
            args.extend(["PIECE".into(), offset.to_string().into()]);
            args.extend(has_field_expiry.then(|| "FIELDTTL".into()));
        }
        args
    }
}

/// A database in use.
struct Opened {
    client: Client,
    /// The number of keys that it had before the import.
    before: Cell<u64>,
    /// The sum of the partitions' epochs at that time.
    epochs: u64,
}

/// The tenant that an import writes to. It is not `Send`: an import runs on one task.
pub struct Sink {
    on_event: Box<dyn Fn(Event<'_>)>,
    config: Config,
    address_map: AddressMap,
    databases: [OnceCell<Opened>; Database::COUNT],
    written: Cell<bool>,
    /// The partitions with writes that their replicas are not known to have.
    unconfirmed: RefCell<WriteEpochs>,
    /// Whether keys may be evicted to free memory for others.
    pub(crate) allows_partial: bool,
    /// Whether the tenant's keys and functions are deleted before the first write.
    pub(crate) replaces: bool,
    /// The first lines of the libraries that have been loaded.
    libraries: RefCell<BTreeSet<Vec<u8>>>,
    /// Whether the cluster accepts collections in pieces, once that has been asked.
    accepts_pieces: OnceCell<bool>,
    pub(crate) deadlines: RefCell<Deadlines>,
    pub(crate) report: RefCell<Report>,
}

impl Sink {
    /// Creates a sink for the tenant that `config` authenticates as. It connects on first use.
    ///
    /// `on_event` receives progress and messages as they occur.
    pub fn new(mut config: Config, address_map: AddressMap, on_event: impl Fn(Event<'_>) + 'static) -> Sink {
        // A large value can keep a node busy for seconds.
        config.settings.silence_limit = CALL_LIMIT / 2;
        Sink {
            on_event: Box::new(on_event),
            config,
            address_map,
            databases: Default::default(),
            written: Cell::new(false),
            unconfirmed: RefCell::default(),
            allows_partial: false,
            replaces: false,
            libraries: RefCell::default(),
            accepts_pieces: OnceCell::new(),
            deadlines: RefCell::default(),
            report: RefCell::default(),
        }
    }

    /// With `allow`, lets the import proceed although the cluster will have to evict some of the keys.
    #[must_use]
    pub fn allow_partial(self, allow: bool) -> Sink {
        Sink { allows_partial: allow, ..self }
    }

    /// With `replace`, deletes the tenant's keys and functions once the source has been found usable.
    #[must_use]
    pub fn replace(self, replace: bool) -> Sink {
        Sink { replaces: replace, ..self }
    }

    /// Returns what the import has done so far. Drop the guard before the import continues.
    pub fn report(&self) -> Ref<'_, Report> {
        self.report.borrow()
    }

    /// Ends the progress display of a phase that an error has interrupted.
    pub fn end_phase(&self) {
        self.emit(Event::PhaseEnded);
    }

    pub(crate) fn emit(&self, event: Event<'_>) {
        (self.on_event)(event);
    }

    /// Records data that could not be imported. The import continues, and fails at its end.
    pub(crate) fn skip(&self, message: impl AsRef<str>) {
        let is_listed = self.report.borrow_mut().skipped.add(message.as_ref());
        if is_listed {
            self.emit(Event::Skipped(message.as_ref()));
        }
    }

    /// Records an omission that does not make the import fail.
    pub fn note(&self, message: impl AsRef<str>) {
        let is_listed = self.report.borrow_mut().notes.add(message.as_ref());
        if is_listed {
            self.emit(Event::Note(message.as_ref()));
        }
    }

    /// Adds a note if a primary has changed since the import began. Call it if there is no other way to rule out a loss of data.
    pub async fn note_failovers(&self) {
        if self
            .open(Database::FIRST)
            .await
            .is_ok_and(|opened| opened.client.view().topology.epochs() != opened.epochs)
        {
            self.note("primaries changed during the import: have an operator check that `predis ctl cluster status` shows no new loss");
        }
    }

    /// Returns true if any write was sent to the cluster.
    pub fn has_written(&self) -> bool {
        self.written.get()
    }

    fn cell(&self, database: Database) -> &OnceCell<Opened> {
        &self.databases[usize::from(database.number())]
    }

    async fn open(&self, database: Database) -> Result<&Opened> {
        self.cell(database).get_or_try_init(|| Box::pin(self.connect(database))).await
    }

    async fn connect(&self, database: Database) -> Result<Opened> {
        let client = Client::connect_mapped(self.config.clone(), self.address_map.clone()).await;
        let client = client.context("cannot connect to the cluster")?.select(database);
        let before = Cell::new(size(&client).await?);
        Ok(Opened { epochs: client.view().topology.epochs(), client, before })
    }

    /// Checks that the cluster is reachable and accepts the credentials.
    pub(crate) async fn reach(&self) -> Result<()> {
        self.open(Database::FIRST).await.map(|_| ())
    }

    /// Returns the client for the first database.
    pub(crate) async fn client(&self) -> Result<&Client> {
        Ok(&self.open(Database::FIRST).await?.client)
    }

    /// Returns true if a database in use had keys before the import.
    pub(crate) fn had_keys(&self) -> bool {
        self.databases.iter().filter_map(OnceCell::get).any(|opened| opened.before.get() > 0)
    }

    /// Returns true if the cluster has a key.
    pub(crate) async fn exists(&self, database: Database, key: &[u8]) -> Result<bool> {
        let args = [Bytes::from("EXISTS"), Bytes::copy_from_slice(key)];
        let reply = insist(&self.open(database).await?.client, &args)
            .await
            .context("cannot look up a key in the cluster")?;
        Ok(reply == Reply::Integer(1))
    }

    /// Notes that a key is about to be written, so that [`Sink::confirm`] covers the write.
    pub(crate) async fn begin_write(&self, database: Database, key: &[u8]) -> Result<()> {
        let (partition, epoch) = locate(&self.open(database).await?.client, key);
        self.unconfirmed.borrow_mut().record(partition, epoch);
        Ok(())
    }

    /// Waits until the replicas have all writes so far. Returns the partitions in which a failover may have lost some instead.
    pub(crate) async fn confirm(&self) -> Result<BTreeSet<PartitionId>> {
        let writes = self.unconfirmed.take();
        if writes.iter().next().is_none() {
            return Ok(BTreeSet::new());
        }
        let lost = self.client().await?.wait_for_replicas(&writes, CALL_LIMIT).await;
        lost.context("cannot confirm that the keys are replicated")
    }

    /// Returns the size of the pieces in which collections are written, or `None` if the cluster has a node that is too old
    /// for that.
    pub(crate) async fn piece_size(&self) -> Result<Option<PieceSize>> {
        let ask = async || {
            // RESTORE checks its options before its payload, so this command writes nothing and its error gives the answer.
            let args = ["RESTORE", "predis-import", "0", "", "REPLACE", "PIECE", "0"].map(Bytes::from);
            let reply = insist(&self.open(Database::FIRST).await?.client, &args).await;
            let reply = reply.context("the cluster is not accepting writes")?;
            anyhow::Ok(matches!(reply, Reply::Error(line) if line.starts_with("ERR DUMP payload")))
        };
        Ok(self.accepts_pieces.get_or_try_init(ask).await?.then_some(PIECE_SIZE))
    }

    async fn writer(&self, database: Database) -> Result<&Client> {
        let opened = self.open(database).await?;
        self.written.set(true);
        Ok(&opened.client)
    }

    /// Sends a write without retrying. Returns `None` if its outcome is unknown.
    pub(crate) async fn once(&self, database: Database, args: &[Bytes]) -> Result<Option<Reply>> {
        match self.writer(database).await?.call_raw(args, CALL_LIMIT).await {
            Ok(reply) => Ok(Some(reply)),
            Err(error @ (CallError::Auth(_) | CallError::Deadline { .. })) => {
                Err(error).context("the cluster is not accepting writes")
            }
            Err(_) => Ok(None),
        }
    }

    /// Sends an idempotent write, with retries. Returns false, and records `what` as skipped, if the cluster rejects it.
    pub(crate) async fn write(
        &self,
        database: Database,
        args: &[Bytes],
        what: impl Fn() -> String,
    ) -> Result<bool> {
        self.write_or_excuse(database, args, what, |_| false).await
    }

    /// Like [`Sink::write`], but a rejected write counts as accepted if `is_excused` returns true after the reply.
    async fn write_or_excuse(
        &self,
        database: Database,
        args: &[Bytes],
        what: impl Fn() -> String,
        is_excused: impl Fn(&Client) -> bool,
    ) -> Result<bool> {
        let client = self.writer(database).await?;
        match insist(client, args).await.with_context(|| format!("cannot write {} to the cluster", what()))? {
            Reply::Error(line) if !is_excused(client) => {
                self.skip(format!("{}: {line}", what()));
                Ok(false)
            }
            _ => Ok(true),
        }
    }

    /// Restores a key or a piece of it, or deletes the key if `value` is `None`. Returns true if the cluster accepted the
    /// write. If a further piece fails, the key is deleted, so that no truncated collection remains.
    pub(crate) async fn put(&self, (database, key): Key, value: Option<Value>) -> Result<bool> {
        let key = Bytes::from(key);
        let is_continuation = value.as_ref().is_some_and(Value::is_continuation);
        let mut deadline = value.as_ref().map_or(Deadline::NONE, |value| value.deadline);
        if is_continuation {
            deadline.field_ms = deadline.field_ms.min(self.deadlines.borrow().get(database, &key).field_ms);
        }
        self.deadlines.borrow_mut().set(database, &key, deadline);
        let delete = vec![Bytes::from("DEL"), key.clone()];
        let args = value.map_or_else(|| delete.clone(), |value| value.into_command(key.clone()));
        self.begin_write(database, &key).await?;
        // A further piece is rejected if a failover has lost an earlier one. All of them will then be written again.
        let is_excused = |client: &Client| {
            let (partition, epoch) = locate(client, &key);
            is_continuation && self.unconfirmed.borrow().has_failed_over(partition, epoch)
        };
        let written =
            self.write_or_excuse(database, &args, || named(database.number(), &key), is_excused).await;
        if is_continuation && !matches!(written, Ok(true)) {
            // The failure of the piece is what gets reported, whether or not this succeeds.
            let _ = self.once(database, &delete).await;
        }
        written
    }

    /// Restores a key from its pieces in order, or deletes it if there are none.
    pub(crate) async fn put_pieces(&self, key: Key, pieces: Vec<Value>) -> Result<()> {
        if pieces.is_empty() {
            self.put(key.clone(), None).await?;
        }
        for piece in pieces {
            if !self.put(key.clone(), Some(piece)).await? {
                break;
            }
        }
        Ok(())
    }

    /// Loads a library of functions.
    pub(crate) async fn load(&self, code: Bytes) -> Result<()> {
        let head: Vec<u8> = code.iter().copied().take_while(|byte| *byte != b'\n').take(100).collect();
        let args: [Bytes; 4] = ["FUNCTION".into(), "LOAD".into(), "REPLACE".into(), code];
        let taken =
            self.write(Database::FIRST, &args, || format!("library \"{}\"", head.escape_ascii())).await?;
        self.report.borrow_mut().libraries += u64::from(taken && self.libraries.borrow_mut().insert(head));
        Ok(())
    }

    /// Changes the search indexes. An index that the cluster rejects is noted, and is no failure, because it has no data of its own.
    pub(crate) async fn change_indexes(&self, change: &IndexChange) -> Result<()> {
        if let IndexChange::Omit(what) = change {
            self.note(format!("not imported: {what}"));
        }
        let Some(args) = change.to_command() else { return Ok(()) };
        let line = match self.writer(Database::FIRST).await?.call_raw(&args, CALL_LIMIT).await {
            Ok(Reply::Error(line)) => line,
            result => return result.map(drop).context("cannot change a search index of the cluster"),
        };
        // What is to be dropped may have been left behind, or have gone with a flush.
        if !matches!(change, IndexChange::DropIndex(_) | IndexChange::DropAlias(_)) {
            let command: Vec<_> = args.iter().map(|arg| String::from_utf8_lossy(arg)).collect();
            let reason = line.trim_start_matches("ERR ");
            self.note(format!("a search index was not imported: {reason}: {}", quote_command(&command)));
        }
        Ok(())
    }

    /// Deletes the tenant's keys and functions if the import is to replace them.
    pub(crate) async fn clear_if_replacing(&self) -> Result<()> {
        if self.replaces {
            self.flush(None).await?;
            let flush = ["FUNCTION", "FLUSH"].map(Bytes::from);
            self.write(Database::FIRST, &flush, || "FUNCTION FLUSH".to_owned()).await?;
        }
        Ok(())
    }

    /// Empties one database, or all, and waits for the replicas. Earlier writes must have been confirmed.
    pub(crate) async fn flush(&self, only: Option<Database>) -> Result<()> {
        let name = if only.is_some() { "FLUSHDB" } else { "FLUSHALL" };
        loop {
            let view = self.client().await?.view();
            for (partition, owner) in view.topology.partitions.iter().zip(&view.topology.owners) {
                self.unconfirmed.borrow_mut().record(partition, owner.epoch);
            }
            self.write(only.unwrap_or(Database::FIRST), &[Bytes::from(name)], || name.to_owned()).await?;
            if self.confirm().await?.is_empty() {
                break;
            }
        }
        for database in databases().filter(|database| only.is_none_or(|only| only == *database)) {
            self.deadlines.borrow_mut().clear(database);
            if let Some(opened) = self.cell(database).get() {
                opened.before.set(0);
            }
        }
        Ok(())
    }

    /// Counts the keys in every database that the source has keys in or that the import has used.
    pub(crate) async fn count(&self, source: &BTreeMap<Database, u64>) -> Result<Vec<Count>> {
        let mut counts = Vec::new();
        for database in databases().filter(|one| source.contains_key(one) || self.cell(*one).initialized()) {
            let opened = self.open(database).await?;
            let cluster = size(&opened.client).await?;
            counts.push(Count {
                database: database.number(),
                source: source.get(&database).copied().unwrap_or(0),
                cluster,
                expiring: self.deadlines.borrow().due(database, now_ms()),
                before: opened.before.get(),
            });
        }
        Ok(counts)
    }
}

/// Returns a key's partition and its current epoch.
pub(crate) fn locate(client: &Client, key: &[u8]) -> (PartitionId, Epoch) {
    let view = client.view();
    let partition = view.colocated_in.unwrap_or_else(|| view.topology.partitions.partition_of(key_slot(key)));
    (partition, view.topology.owner(partition).map(|owner| owner.epoch).unwrap_or_default())
}

fn databases() -> impl Iterator<Item = Database> {
    (0..).map_while(Database::new)
}

async fn size(client: &Client) -> Result<u64> {
    match insist(client, &[Bytes::from("DBSIZE")]).await.context("cannot count the cluster's keys")? {
        Reply::Integer(count) => Ok(count.unsigned_abs()),
        other => bail!("unexpected reply to DBSIZE from the cluster: {other:?}"),
    }
}

/// Retries a call after transient errors. An `ERR` reply concerns only this call, so it is returned as a reply. Other
/// error replies would affect the next call too, so they become errors.
async fn insist(client: &Client, args: &[Bytes]) -> Result<Reply, CallError> {
    let began = Instant::now();
    loop {
        let error = match client.call_raw(args, CALL_LIMIT).await {
            Ok(Reply::Error(line)) if !line.starts_with("ERR ") => CallError::Server(line.into_owned()),
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        let passing = error.may_repeat() || matches!(error, CallError::Ambiguous { .. });
        if !passing || began.elapsed() >= CALL_LIMIT {
            return Err(error);
        }
        sleep(REPEAT_AFTER).await;
    }
}
