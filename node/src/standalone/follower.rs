//! The link of REPLICAOF: the primary of the default tenant follows a Redis as that server's replica.
//!
//! ```text
//! connect -> PSYNC -> full: download, verify, replace the keys -> apply commands -> the link breaks -> connect
//!                  '-> partial ------------------------------------^
//! ```
//! The keys are replaced only by a snapshot that is known to be valid. A command that fails means that the keys differ from the
//! Redis's, so it leads to a full sync. `snapshot_load.rs` keeps every node from serving a part of a snapshot.

use super::{sentinel_watch, snapshot_load};
use predis_cluster::NodeState;
use predis_engine::{Caller, KeyspaceCommand, KeyspaceReply};
use predis_persistence::following;
use predis_persistence::saving::{
    self, Import,
    rdb::{self, RdbPath, Verified},
};
use predis_policy::PolicyKind;
use predis_psync::{Error as LinkError, Feed, Interpreter, Link, Position, Resync, Step, printable};
use predis_rdb::{IndexChange, Libraries};
use predis_server::{
    Server,
    standalone::{
        RedisPrimary, Standalone,
        redis_primary::{self, LinkPhase, LinkStatus},
    },
};
use predis_shard::RdbContents;
use predis_types::{Epoch, IndexDefinitions, PartitionId, TenantId, lock};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::sleep};

/// The pause before reconnecting, as in Redis.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Each full sync costs the Redis a fork, so the pause doubles up to this while they keep being in vain.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// How often a node that waits for its own start checks again.
const START_POLL: Duration = Duration::from_millis(50);

/// The most bytes of commands that are buffered here, mainly while the snapshot is loaded.
const BUFFER_BYTES: usize = 32 << 20;

/// The most commands that are applied under one lock, unless they belong to one transaction.
const CHANGE_COMMANDS: usize = 256;

/// The most announcements of Sentinels that wait to be read. Each Sentinel repeats its own every two seconds.
const MAX_HELLOS: usize = 16;

/// The name of the downloaded snapshot in the data directory.
const SNAPSHOT_FILE: &str = "temp-replicaof.rdb";

/// The author of changes to the cluster metadata in the audit log.
pub(super) const ACTOR: &str = "replicaof";

/// Follows the configured Redis whenever this node is the primary. It never ends.
pub(crate) async fn follow_redis(
    node: Arc<NodeState>,
    server: Arc<Server>,
    standalone: Arc<Standalone>,
) -> String {
    // The previous incarnation may have ended in the middle of a full sync.
    *lock(&standalone.link) = LinkStatus::default();
    standalone.saving.set_importing(Import::Resync, false);
    let mut previous: Option<(Epoch, Stream)> = None;
    loop {
        let Some(task) = Task::wanted(&node) else {
            previous = None;
            wait_until(&node, || Task::wanted(&node).is_some() || abandoned_load(&node).is_some()).await;
            if let Some(primary) = abandoned_load(&node) {
                wait_until_started(&node, &standalone).await;
                tracing::error!("deleting all keys, because they are only a part of a Redis's snapshot");
                if snapshot_load::replace_keys(&node, &server, &standalone, primary, None).await.is_err() {
                    sleep(RETRY_DELAY).await;
                }
            }
            continue;
        };
        wait_until_started(&node, &standalone).await;
        tracing::info!(
            primary = task.primary.addr(),
            "following a Redis: clients cannot write until REPLICAOF NO ONE"
        );
        if following::is_snapshot_partial(&node.meta.published().state) {
            tracing::warn!(
                "the load of a snapshot was cut off: clients get LOADING until the next full sync. REPLICAOF NO ONE would leave \
                 the server empty, so copy dump.rdb first"
            );
        }
        // After a failover of Redis, its new primary can continue the old one's stream.
        let epoch = task.epoch;
        let stream = previous.take().and_then(|(before, stream)| (before == epoch).then_some(stream));
        let followed = task.primary.clone();
        let (hellos, heard) = mpsc::channel(MAX_HELLOS);
        let follower =
            Follower { node: &node, server: &server, standalone: &standalone, task, stream, hellos };
        previous = tokio::select! {
            biased;
            stream = follower.run() => stream.map(|stream| (epoch, stream)),
            never = sentinel_watch::watch(&node, &standalone, &followed, heard) => never,
        };
        *lock(&standalone.link) = LinkStatus::default();
        tracing::info!("stopped following the Redis");
    }
}

/// Waits until the node has loaded its own files, and may write.
async fn wait_until_started(node: &NodeState, standalone: &Standalone) {
    while standalone.saving.is_importing_at_start() || !node.lease.is_valid() {
        sleep(START_POLL).await;
    }
}

/// Returns the default tenant's partition and its epoch, if this node is its primary.
fn own_partition(node: &NodeState) -> Option<(PartitionId, Epoch)> {
    let partition = rdb::default_partition(&node.storage)?;
    let state = node.meta.published().state;
    let placement =
        state.partition(partition).filter(|placement| placement.primary == Some(node.identity))?;
    Some((partition, placement.epoch))
}

/// Returns this primary's partition and epoch if it has a part of a snapshot, and no full sync will replace it.
fn abandoned_load(node: &NodeState) -> Option<(PartitionId, Epoch)> {
    let state = node.meta.published().state;
    own_partition(node)
        .filter(|_| following::is_snapshot_partial(&state) && following::followed(&state).is_none())
}

/// Waits until a condition on the cluster metadata holds.
async fn wait_until(node: &NodeState, holds: impl Fn() -> bool) {
    let mut applied = node.engine.replicas.watch_metadata_index();
    if applied.wait_for(|_| holds()).await.is_err() {
        std::future::pending().await
    }
}

/// Which Redis is followed, and in which epoch. A new epoch may have begun with other keys.
#[derive(Clone, PartialEq, Eq)]
struct Task {
    primary: RedisPrimary,
    partition: PartitionId,
    epoch: Epoch,
}

impl Task {
    fn wanted(node: &NodeState) -> Option<Task> {
        let primary = following::followed(&node.meta.published().state)?;
        let (partition, epoch) = own_partition(node)?;
        let is_applied = node.engine.partitions.tuning.follows_redis(TenantId::default());
        is_applied.then_some(Task { primary, partition, epoch })
    }
}

/// What a partial sync continues from.
struct Stream {
    position: Position,
    interpreter: Interpreter,
    libraries: Libraries,
    indexes: IndexDefinitions,
}

/// Why a connection has ended.
enum Failure {
    /// The keys are as the Redis had them at some moment, so a partial sync may follow.
    Link(String),
    /// The Redis has sent what cannot be applied.
    Data(String),
    /// The node is no longer to follow this Redis.
    Cancelled,
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Failure {
        match error {
            LinkError::Protocol(reason) => Failure::Data(reason),
            LinkError::Rejected { ref reply, .. } if reply.starts_with("NOAUTH") => {
                Failure::Link(format!("{error} Set masterauth"))
            }
            error => Failure::Link(error.to_string()),
        }
    }
}

struct Follower<'a> {
    node: &'a NodeState,
    server: &'a Server,
    standalone: &'a Standalone,
    task: Task,
    /// `None` until a full sync has succeeded.
    stream: Option<Stream>,
    /// Takes the announcements of the Redis's Sentinels.
    hellos: mpsc::Sender<bytes::Bytes>,
}

impl Follower<'_> {
    /// Reconnects until the task is no longer wanted, and returns what a partial sync could continue from.
    async fn run(mut self) -> Option<Stream> {
        let mut data_delay = RETRY_DELAY;
        loop {
            let connected_us = self.node.clock.mono_us();
            let Err(failure) = self.connect_and_follow().await;
            if Duration::from_micros(self.node.clock.mono_us() - connected_us) > 10 * MAX_RETRY_DELAY {
                data_delay = RETRY_DELAY;
            }
            let (reason, delay) = match failure {
                Failure::Cancelled => return self.stream,
                Failure::Link(reason) => (reason, RETRY_DELAY),
                Failure::Data(reason) => {
                    self.stream = None;
                    let longer = MAX_RETRY_DELAY.min(data_delay * 2);
                    (reason, std::mem::replace(&mut data_delay, longer))
                }
            };
            self.update(|status| {
                status.phase = LinkPhase::Down;
                if status.error.replace(reason.clone()).as_ref() != Some(&reason) {
                    tracing::error!(
                        primary = self.task.primary.addr(),
                        "the link to the Redis is down: {reason}"
                    );
                }
            });
            if self.unless_cancelled(sleep(delay)).await.is_err() {
                return self.stream;
            }
        }
    }

    fn update(&self, change: impl FnOnce(&mut LinkStatus)) {
        change(&mut lock(&self.standalone.link));
    }

    /// Runs `work` for as long as the task is wanted.
    async fn unless_cancelled<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        tokio::select! {
            biased;
            () = wait_until(self.node, || Task::wanted(self.node).as_ref() != Some(&self.task)) => Err(Failure::Cancelled),
            result = work => Ok(result),
        }
    }

    async fn connect_and_follow(&mut self) -> Result<!, Failure> {
        let (link, resync) = self.unless_cancelled(self.connect()).await??;
        let mut feed = match resync {
            Resync::Partial(position) => {
                tracing::info!(offset = position.offset, "continuing the Redis's replication stream");
                let feed = Feed::begin(link, position.offset, BUFFER_BYTES);
                self.stream.iter_mut().for_each(|stream| stream.position = position.clone());
                feed
            }
            Resync::Full(position) => {
                let file =
                    RdbPath { directory: self.standalone.scratch.clone(), name: SNAPSHOT_FILE.to_owned() };
                let synced = self.full_sync(link, position, &file).await;
                let _ = file.directory.remove(&file.name).await;
                synced?
            }
        };
        let now_us = self.node.clock.mono_us();
        let offset = feed.offset();
        let id = self.stream.as_ref().map(|stream| stream.position.id.clone());
        self.update(|status| {
            *status = LinkStatus { phase: LinkPhase::Up, id, offset, active_us: Some(now_us), error: None }
        });
        loop {
            feed.confirm();
            let commands = self.unless_cancelled(feed.batch(u64::MAX)).await??;
            if !commands.is_empty() {
                self.apply(commands, feed.offset()).await.map_err(Failure::Data)?;
            }
        }
    }

    async fn connect(&self) -> Result<(Link, Resync), Failure> {
        let settings = self.standalone.settings().clone();
        let endpoint = redis_primary::endpoint(&settings, &self.task.primary, &self.standalone.link_tls)
            .map_err(Failure::Link)?;
        let mut link = Link::connect(&*self.node.external_connector, &endpoint).await?;
        if link.is_predis().await? {
            return Err(Failure::Link(redis_primary::use_join_instead(&self.task.primary)));
        }
        // Sentinel monitors a replica at the address that its primary lists.
        if let Some(host) = &settings.announced_host {
            link.announce_host(host).await?;
        }
        let port = match settings.announced_port {
            0 if settings.tls_port != 0 && (settings.tls_replication || settings.port == 0) => {
                settings.tls_port
            }
            0 => settings.port,
            announced => announced,
        };
        let resync = link.psync(self.stream.as_ref().map(|stream| &stream.position), port).await?;
        Ok((link, resync))
    }

    /// Replaces the keys with the Redis's snapshot, and returns the commands that follow it.
    async fn full_sync(
        &mut self,
        mut link: Link,
        position: Position,
        file: &RdbPath,
    ) -> Result<Feed, Failure> {
        self.update(|status| status.phase = LinkPhase::Syncing);
        tracing::info!("receiving a snapshot from the Redis");
        self.unless_cancelled(download(&mut link, file)).await??;
        // The Redis ends a link that acknowledges nothing, so the feed begins before the long work.
        let feed = Feed::begin(link, position.offset, BUFFER_BYTES);
        let verified = self.unless_cancelled(rdb::verify(file)).await?;
        let unusable = |reason| Failure::Data(format!("its snapshot cannot be loaded: {reason}"));
        verified.and_then(|verified| self.ensure_loadable(&verified)).map_err(unusable)?;

        self.stream = None;
        let primary = (self.task.partition, self.task.epoch);
        let loaded =
            snapshot_load::replace_keys(self.node, self.server, self.standalone, primary, Some(file)).await;
        let RdbContents { keys, libraries, indexes, selected, .. } = loaded.map_err(unusable)?;
        tracing::info!(keys, "loaded the Redis's snapshot");
        if !self.standalone.settings().save.is_empty() {
            saving::schedule(&self.node.storage);
        }
        self.stream = Some(Stream { position, interpreter: Interpreter::new(selected), libraries, indexes });
        Ok(feed)
    }

    /// Checks what can be known before the present keys are given up.
    fn ensure_loadable(&self, Verified { contents, memory_bytes }: &Verified) -> Result<(), String> {
        self.server.parse_each_library(TenantId::default(), &contents.libraries.sources())?;
        let budget = self.node.engine.memory.budget(TenantId::default());
        match budget
            .filter(|budget| budget.policy == PolicyKind::Noeviction)
            .and_then(|budget| budget.total_bytes)
        {
            Some(limit) if *memory_bytes > limit => {
                Err(format!("the keys need at least {memory_bytes} bytes, and maxmemory is {limit}"))
            }
            _ => Ok(()),
        }
    }

    /// Applies commands that end at `offset`. Those of an incomplete transaction are kept for the next call.
    async fn apply(&mut self, commands: Vec<Vec<bytes::Bytes>>, offset: u64) -> Result<(), String> {
        let mut stream = self.stream.take().ok_or("it continues a stream that this node does not have")?;
        let mut steps = Vec::new();
        for args in commands {
            stream.interpreter.push(args, &mut steps)?;
            if steps.len() >= CHANGE_COMMANDS {
                self.execute(&mut stream, std::mem::take(&mut steps)).await?;
            }
        }
        self.execute(&mut stream, steps).await?;
        stream.position.offset = offset;
        self.stream = Some(stream);
        let now_us = self.node.clock.mono_us();
        self.update(|status| {
            status.offset = offset;
            status.active_us = Some(now_us);
        });
        Ok(())
    }

    /// Applies the writes among `steps` as one change, and then the rest.
    async fn execute(
        &self,
        Stream { libraries, indexes, .. }: &mut Stream,
        steps: Vec<Step>,
    ) -> Result<(), String> {
        let tenant = TenantId::default();
        let mut writes = Vec::new();
        let mut messages = Vec::new();
        let mut has_function = false;
        let mut changed_indexes = BTreeSet::new();
        for step in steps {
            match step {
                Step::Keys(database, args) => writes.push((database, args)),
                Step::Publish { is_sharded, channel, message } => {
                    if channel == sentinel_watch::HELLO_CHANNEL {
                        let _ = self.hellos.try_send(message.clone());
                    }
                    messages.push((is_sharded, [channel, message]))
                }
                Step::Index(IndexChange::Omit(what)) => tracing::warn!("not replicated: {what}"),
                Step::Index(change) => changed_indexes.extend(change.apply_to(indexes)),
                Step::Function(args) => {
                    libraries.apply(&args)?;
                    has_function = true;
                }
            }
        }
        if !writes.is_empty() {
            let command = KeyspaceCommand::Replay(writes);
            let executed =
                self.node.engine.executor.execute_on_keyspace(Caller::loader(), self.task.partition, command);
            match executed.await {
                Ok(KeyspaceReply::Failures(failures)) => self.check_failures(failures)?,
                _ => return Err("this node cannot write now".to_owned()),
            }
        }
        if has_function && Task::wanted(self.node).is_some() {
            let parsed = self.server.parse_each_library(tenant, &libraries.sources())?;
            self.server.replace_libraries(tenant, ACTOR, &parsed).await?;
        }
        if !changed_indexes.is_empty() && Task::wanted(self.node).is_some() {
            let changes = changed_indexes
                .into_iter()
                .map(|name| (name.clone(), indexes.get(&name).map(|definition| definition.to_vec())));
            self.server.change_indexes(tenant, ACTOR, changes.collect()).await?;
        }
        for (is_sharded, args) in messages {
            self.node.channels.publish_without_waiting(tenant, is_sharded, args);
        }
        tokio::task::yield_now().await;
        Ok(())
    }

    fn check_failures(&self, failures: Vec<(bytes::Bytes, String)>) -> Result<(), String> {
        // A command on a key that this node has evicted fails although nothing is wrong.
        let budget = self.node.engine.memory.budget(TenantId::default());
        let evicts = budget
            .is_some_and(|budget| budget.policy != PolicyKind::Noeviction && budget.total_bytes.is_some());
        let is_missing_data = |error: &str| {
            [
                "ERR no such key",
                "ERR index out of range",
                "NOGROUP",
                "ERR The XGROUP subcommand requires the key",
            ]
            .iter()
            .any(|start| error.starts_with(start))
        };
        match failures.into_iter().find(|(_, error)| !(evicts && is_missing_data(error))) {
            Some((name, error)) => Err(format!(
                "its command {} has failed here: {}",
                printable(&name),
                printable(error.as_bytes())
            )),
            None => Ok(()),
        }
    }
}

async fn download(link: &mut Link, RdbPath { directory, name }: &RdbPath) -> Result<(), Failure> {
    let unwritable =
        |error: &dyn std::fmt::Display| Failure::Data(format!("cannot store its snapshot: {error}"));
    let mut download = link.download().await?;
    directory.replace(name, Vec::new()).await.map_err(|error| unwritable(&error))?;
    let mut offset = 0;
    while let Some(bytes) = download.next().await? {
        let end = offset + bytes.len() as u64;
        directory.write(name, offset, vec![bytes], false).await.map_err(|error| unwritable(&error))?;
        offset = end;
    }
    Ok(())
}
