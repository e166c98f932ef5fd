//! Serves a connection that has sent SYNC or PSYNC: a snapshot, and then commands until either side ends it.

use super::{Feed, MAX_REPLICAS, ReplicaOptions, feed::Subscription};
use crate::{NodeContext, Server, Session, connection::Connection, error::Error};
use bytes::BytesMut;
use predis_engine::{Export, ExportReader};
use predis_io::{BoxedStream, Directory};
use predis_persistence::saving::rdb::RdbFile;
use predis_resp::{CommandId, Limits, RequestDecoder, parse_integer};
use predis_shard::CommandSink;
use predis_types::{PartitionId, TenantId, lock};
use std::{
    collections::BTreeMap,
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    task::Poll,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::watch,
    time::{sleep, timeout},
};

/// How long a replica may accept no bytes, or send no acknowledgement. This is the default `repl-timeout` of Redis.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How often the limits are checked, and how often an empty line tells a waiting replica that this node is alive.
const TICK: Duration = Duration::from_secs(1);

/// After a write of fewer bytes, commands are collected for [`COLLECT_TIME`], so that each does not cost a system call.
const SMALL_WRITE_BYTES: usize = 16 << 10;
const COLLECT_TIME: Duration = Duration::from_millis(1);

/// With a memory budget, a replica may be behind by an eighth of it, but at least by this much.
const MIN_LIMIT_BYTES: u64 = 32 << 20;

/// The size of the reads from a spooled snapshot.
const SPOOL_READ_BYTES: u64 = 1 << 20;

/// Executes SYNC or PSYNC. Returns the error reply if the sync cannot begin, and otherwise fails when the connection has ended.
pub(crate) async fn serve(connection: &mut Connection, id: CommandId) -> io::Result<Error> {
    let server = connection.server.clone();
    let session = connection.session.clone();
    let partition = match partition_of(&server.context, &session) {
        Ok(partition) => partition,
        Err(error) => return Ok(error),
    };
    let Ok(_permit) = server.redis_replicas.connections.try_acquire() else {
        return Ok(Error::Raw(format!("ERR this server already has {MAX_REPLICAS} Redis replicas")));
    };
    connection.flush().await?;
    server.redis_replicas.full_syncs.fetch_add(1, Relaxed);
    session.is_replica.store(true, Relaxed);
    session.suspend_idle_timer();
    let options = connection.replica_options.take().map(|options| *options).unwrap_or_default();
    let addr = SocketAddr::new(options.ip.unwrap_or(session.addr.ip().to_canonical()), options.port);
    tracing::info!(client = %session.addr, "a Redis replica has requested a full sync");

    let (reading, writing) = tokio::io::split(connection.stream());
    let (acknowledged, acknowledgements) = watch::channel(None);
    let is_psync = id == CommandId::Psync;
    let mut sync = Sync { server: &server, session: &session, partition, options, is_psync, writing };
    let killed = poll_fn(|cx| if session.poll_killed(cx) { Poll::Ready(()) } else { Poll::Pending });
    let mut applied = server.context.engine.replicas.watch_metadata_index();
    let reason = tokio::select! {
        biased;
        true = async { applied.wait_for(|_| server.is_resyncing()).await.is_ok() } => {
            "the keys are being replaced by the snapshot of a Redis".to_owned()
        }
        () = killed => "it was killed".to_owned(),
        () = session.wait_for_stop() => "this node stops serving".to_owned(),
        Err(reason) = read_acknowledgements(reading, acknowledged) => reason,
        Err(reason) = sync.run(addr, acknowledgements) => reason,
    };
    tracing::info!(client = %session.addr, "the connection of a Redis replica has ended: {reason}");
    Err(io::ErrorKind::ConnectionAborted.into())
}

/// Returns the partition with all of the session's keys, if this node has an up-to-date replica of it.
fn partition_of(context: &NodeContext, session: &Session) -> Result<PartitionId, Error> {
    let partition =
        session.colocated_partition().filter(|_| context.is_standalone()).ok_or(Error::Message(
            "only a standalone server can have Redis replicas: use `predis ctl export` to write an RDB file",
        ))?;
    if !is_in_sync(context, partition) {
        let error = "NOMASTERLINK this node has no up-to-date replica of the keys: try again, or connect to the primary";
        return Err(Error::Raw(error.to_owned()));
    }
    Ok(partition)
}

fn is_in_sync(context: &NodeContext, partition: PartitionId) -> bool {
    let state = context.meta.published().state;
    state.partition(partition).is_some_and(|partition| partition.in_sync.contains(&context.identity))
}

/// Returns how far a replica may be behind.
fn limit_bytes(context: &NodeContext) -> u64 {
    let configured =
        Some(lock(&context.tunables.output_limits).replica.hard_bytes).filter(|bytes| *bytes > 0);
    let affordable = context.tunables.memory_bytes().map(|budget| (budget / 8).max(MIN_LIMIT_BYTES));
    configured.into_iter().chain(affordable).min().unwrap_or(u64::MAX)
}

/// Returns 40 random hexadecimal digits.
fn random_id(context: &NodeContext) -> String {
    format!("{:016x}{:016x}{:08x}", context.random(), context.random(), context.random() as u32)
}

/// Publishes each offset that the replica acknowledges. Other input only shows that the replica is alive.
async fn read_acknowledgements(
    mut reading: ReadHalf<&mut BoxedStream>,
    acknowledged: watch::Sender<Option<u64>>,
) -> Result<!, String> {
    let mut decoder = RequestDecoder::new(Limits::before_authentication());
    let mut input = BytesMut::new();
    while reading.read_buf(&mut input).await.is_ok_and(|size_bytes| size_bytes > 0) {
        let mut offset = *acknowledged.borrow();
        while let Some(args) = decoder.decode(&mut input).map_err(|_| "it sent invalid RESP")? {
            if let [name, option, number, ..] = &args[..]
                && name.eq_ignore_ascii_case(b"REPLCONF")
                && option.eq_ignore_ascii_case(b"ACK")
            {
                offset = parse_integer(number).map(|number| number.max(0).unsigned_abs());
            }
        }
        acknowledged.send_replace(offset);
    }
    Err("it has disconnected".to_owned())
}

/// The sending side of a replica's connection.
struct Sync<'a> {
    server: &'a Server,
    session: &'a Session,
    partition: PartitionId,
    options: ReplicaOptions,
    is_psync: bool,
    writing: WriteHalf<&'a mut BoxedStream>,
}

impl Sync<'_> {
    /// Returns only with the reason why the connection ends.
    async fn run(
        &mut self,
        addr: SocketAddr,
        acknowledgements: watch::Receiver<Option<u64>>,
    ) -> Result<!, String> {
        let server = self.server;
        let context = &server.context;
        let tenant = self.session.tenant();
        let permit = self.keep_alive(server.redis_replicas.snapshots.acquire()).await?;
        let dialect = self
            .options
            .dialect
            .or(context.standalone.as_ref().map(|standalone| standalone.saving.rdb_dialect()));
        let dialect = dialect.unwrap_or_default();
        let exports = &context.engine.exports;

        if self.options.is_rdb_only {
            let libraries = || context.meta.published().state.libraries(tenant).map(|all| all.texts.clone());
            let begin = exports.begin(self.partition, tenant, dialect, ExportReader::Client, libraries);
            let (export, libraries) = self.keep_alive(begin).await?.map_err(|error| error.to_string())?;
            self.send_snapshot(export, &random_id(context), 0, &libraries.unwrap_or_default()).await?;
            drop(permit);
            // The client closes the connection when it has read everything.
            sleep(TIMEOUT).await;
            return Err("it has its snapshot".to_owned());
        }

        let now_us = context.clock.mono_us();
        // The offset that INFO reports must not fall when a feed begins.
        let offset = context.engine.replication.progress().offset;
        let feed =
            server.redis_replicas.feed_or_insert(tenant, || Feed::new(random_id(context), offset, now_us));
        feed.tick(limit_bytes(context), now_us);
        update_definitions(context, tenant, &feed);
        let reader = ExportReader::Replica(Arc::downgrade(&feed) as Weak<dyn CommandSink>);
        let subscribe = || feed.subscribe(self.session.id, addr, now_us);
        let begin = exports.begin(self.partition, tenant, dialect, reader, subscribe);
        let (export, subscription) = self.keep_alive(begin).await?.map_err(|error| error.to_string())?;
        let supervise = supervise(context, tenant, self.partition, &subscription);
        let send = async {
            self.send_snapshot(export, &feed.id, subscription.offset, &subscription.libraries).await?;
            drop(permit);
            self.send_commands(&subscription, acknowledgements).await
        };
        tokio::select! {
            biased;
            ended = supervise => ended,
            ended = send => ended,
        }
    }

    /// Waits for `work`, and meanwhile sends the empty lines that keep a replica from timing out.
    async fn keep_alive<T>(&mut self, work: impl Future<Output = T>) -> Result<T, String> {
        let mut work = pin!(work);
        loop {
            match timeout(TICK, &mut work).await {
                Ok(result) => return Ok(result),
                Err(_) => self.write(b"\n").await?,
            }
        }
    }

    async fn write(&mut self, mut bytes: &[u8]) -> Result<(), String> {
        let timed_out = |_| format!("it has read nothing for {TIMEOUT:?}");
        while !bytes.is_empty() {
            match timeout(TIMEOUT, self.writing.write(bytes)).await.map_err(timed_out)? {
                Ok(size_bytes @ 1..) => bytes = &bytes[size_bytes..],
                _ => return Err("it has disconnected".to_owned()),
            }
        }
        timeout(TIMEOUT, self.writing.flush()).await.map_err(timed_out)?.map_err(|error| error.to_string())
    }

    async fn send_snapshot(
        &mut self,
        export: Export,
        id: &str,
        offset: u64,
        libraries: &BTreeMap<String, String>,
    ) -> Result<(), String> {
        let context = &self.server.context;
        if self.is_psync {
            self.write(format!("+FULLRESYNC {id} {offset}\r\n").as_bytes()).await?;
        }
        let mut file = RdbFile::new(
            &self.server.storage,
            self.session.tenant(),
            export,
            ExportReader::Client,
            libraries,
        );
        if self.options.skips_keys {
            file.skip_keys();
        }
        if self.options.accepts_eof {
            let mark = random_id(context);
            self.write(format!("$EOF:{mark}\r\n").as_bytes()).await?;
            while let Some(chunks) = file.next_chunks().await.map_err(|error| error.to_string())? {
                for chunk in chunks {
                    self.write(&chunk).await?;
                }
            }
            return self.write(mark.as_bytes()).await;
        }

        // The size has to be announced, so the file is written to the disk first.
        let directory = context.standalone.as_ref().ok_or("this node is not standalone")?.scratch.clone();
        let spool = Spool { directory, name: format!("temp-sync-{}.rdb", self.session.id) };
        let used_bytes = context.engine.memory.budget(self.session.tenant());
        let used_bytes = used_bytes.map_or(0, |budget| budget.used_bytes + budget.replica_bytes);
        let size_bytes = self.keep_alive(spool.fill(file, used_bytes)).await??;
        self.write(format!("${size_bytes}\r\n").as_bytes()).await?;
        for offset in (0..size_bytes).step_by(SPOOL_READ_BYTES as usize) {
            let chunk = spool.directory.read(&spool.name, offset, SPOOL_READ_BYTES).await;
            self.write(&chunk.map_err(|error| error.to_string())?).await?;
        }
        Ok(())
    }

    async fn send_commands(
        &mut self,
        subscription: &Subscription,
        mut acknowledgements: watch::Receiver<Option<u64>>,
    ) -> Result<!, String> {
        let clock = &self.server.context.clock;
        subscription.update(|replica| replica.is_online = true);
        let is_psync = self.is_psync;
        let mut first = acknowledgements.clone();
        let send = async {
            // A replica looks for the end mark only at the end of what it has received.
            if self.options.accepts_eof {
                first.wait_for(Option::is_some).await.map_err(|_| "it has disconnected")?;
            }
            loop {
                let commands = subscription.next().await?;
                self.write(&commands).await?;
                if commands.len() < SMALL_WRITE_BYTES {
                    sleep(COLLECT_TIME).await;
                }
            }
        };
        let receive = async {
            // Replicas that use SYNC are too old to acknowledge anything.
            while timeout(TIMEOUT, acknowledgements.changed())
                .await
                .map_or(!is_psync, |changed| changed.is_ok())
            {
                let offset = *acknowledgements.borrow_and_update();
                subscription.update(|replica| {
                    replica.offset = offset.unwrap_or(0);
                    replica.acknowledged_us = clock.mono_us();
                });
            }
            Err(format!("it has acknowledged nothing for {TIMEOUT:?}"))
        };
        tokio::select! {
            biased;
            ended = receive => ended,
            ended = send => ended,
        }
    }
}

/// Sends the changes of the tenant's functions and search indexes.
fn update_definitions(context: &NodeContext, tenant: TenantId, feed: &Feed) {
    let published = context.meta.published();
    if let Some(libraries) = published.state.libraries(tenant) {
        feed.set_libraries(libraries.version, &libraries.texts);
    }
    feed.set_indexes(published.index, published.state.indexes().get(&tenant).cloned().unwrap_or_default());
}

/// Feeds in what does not come from the shard. Returns when the replica cannot be kept up to date any more.
async fn supervise(
    context: &NodeContext,
    tenant: TenantId,
    partition: PartitionId,
    subscription: &Subscription,
) -> Result<!, String> {
    let mut metadata = context.meta.watch();
    loop {
        metadata.mark_unchanged();
        update_definitions(context, tenant, &subscription.feed);
        subscription.feed.tick(limit_bytes(context), context.clock.mono_us());
        if let Some(reason) = subscription.end() {
            return Err(reason.to_owned());
        }
        if !is_in_sync(context, partition) {
            return Err("this node's own replica is no longer up to date".to_owned());
        }
        if let Ok(Err(_)) = timeout(TICK, metadata.changed()).await {
            return Err("this node stops serving".to_owned());
        }
    }
}

/// A snapshot on the disk. Dropping it removes the file.
struct Spool {
    directory: Arc<dyn Directory>,
    name: String,
}

impl Spool {
    /// Writes the file, which takes about `expected_bytes`, and returns its size.
    async fn fill(&self, mut file: RdbFile, expected_bytes: u64) -> Result<u64, String> {
        // The node's own snapshots must still fit.
        if self.directory.space().await.is_ok_and(|space| space.free_bytes / 2 < expected_bytes) {
            return Err(
                "the disk has no space for its snapshot; with `REPLCONF capa eof` it would need none"
                    .to_owned(),
            );
        }
        self.directory.replace(&self.name, Vec::new()).await.map_err(|error| error.to_string())?;
        let mut size_bytes = 0;
        while let Some(chunks) = file.next_chunks().await.map_err(|error| error.to_string())? {
            let offset = size_bytes;
            size_bytes += chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
            self.directory
                .write(&self.name, offset, chunks, false)
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(size_bytes)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // A file that remains is removed at the next start.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(self.directory.remove(&self.name));
        }
    }
}
