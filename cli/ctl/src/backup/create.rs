//! `predis ctl backup create`: streams each partition from its primary into a file, then writes the index.
//!
//! A partition is retried a few times if its primary changes, or if this command falls too far behind its changes.

use super::{
    CONCURRENCY, bar, incomplete, locate,
    members::{Asked, CallFailure, Members, PAUSE, RETRY_TIMEOUT},
    parents::Parents,
    right::Right,
    workers::{Workers, blocking},
};
use crate::{answer::Answer, session::Session, time::now_ms};
use anyhow::anyhow;
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::{HumanBytes, ProgressBar, ProgressFinish};
use predis_backup::{Create, CreateError, FileEntry, Index, Tenant};
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_proto::admin::{
    BackupPart, GetConfigRequest, ReadBackupRequest, ReadIndexesRequest, ReadLibrariesRequest, StatusReply,
    backup_client::BackupClient, config_client::ConfigClient,
};
use predis_storage::Directory;
use predis_types::{ClusterId, PartitionCount};
use serde_json::json;
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};
use tokio::{sync::mpsc, time::Instant};
use tonic::{Code, Streaming};

/// The maximum number of times that reading one partition is started.
const ATTEMPTS: u32 = 5;

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The backup's directory, or an s3://, gs:// or az:// URL. It must be empty or not exist; missing parent directories are
    /// created.
    #[arg(long, value_name = "DIR|URL")]
    to: PathBuf,
}

/// A finished partition file: its index entry, and the IDs of the tenants that have keys in it.
type Written = (FileEntry, BTreeSet<u32>);

/// Creates a backup, and any missing parent directories.
pub(super) async fn run(session: &Session, args: &CreateArgs) -> Result<Answer, Failure> {
    let directory = locate(&args.to)?;
    let members = Members::find(session).await?;
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let parents = Parents::of(&directory)?;
    let index =
        back_up(session, &directory, members, &mut signals).await.inspect_err(|_| parents.give_up())?;
    let answer = answer(&directory, &index);
    let Some(lack) = incomplete(&index) else { return Ok(answer) };
    // The other partitions may be all that is left of the data, so the backup is kept.
    crate::show(&answer, session.json)?;
    Err(Failure::failed(anyhow!("{lack}; keep your previous backup")))
}

/// Backs the cluster up to `directory`, whose parent must exist. A signal or a failure removes what was written.
pub(crate) async fn back_up(
    session: &Session,
    directory: &Directory,
    members: Members<'_>,
    signals: &mut Signals,
) -> Result<Index, Failure> {
    let (cluster, partitions) = identity(&members.status())?;
    let workers = Workers::default();
    let directory = workers.attach(directory);
    let begin = move || Create::begin(directory, cluster, partitions, now_ms()).map_err(unwritten);
    let create = tokio::select! {
        create = workers.run(begin) => Arc::new(create?),
        signal = signals.next() => {
            workers.stop().await;
            return Err(Failure::failed(anyhow!("{signal}: nothing was written")));
        }
    };
    let right = match Right::take(session, false).await {
        Ok(right) => right,
        Err(failure) => return Err(abandon(create, &workers, failure).await),
    };
    let made = tokio::select! {
        made = write(session, members, &create, &workers, right.token) => made,
        lost = right.keep() => Err(lost),
        signal = signals.next() => Err(Failure::failed(anyhow!(signal))),
    };
    let made = match made {
        Ok(index) => Ok(index),
        Err(failure) => Err(abandon(create, &workers, failure).await),
    };
    right.give_back().await;
    made
}

/// Writes all partitions and then the index. The caller holds the lease, and calls [`abandon`] unless this succeeds.
pub(super) async fn write(
    session: &Session,
    members: Members<'_>,
    create: &Arc<Create>,
    workers: &Workers,
    token: u64,
) -> Result<Index, Failure> {
    let (_, partitions) = identity(&members.status())?;
    let template = "{prefix} {bar:30} {pos}/{len} partitions, {msg}";
    let bar = bar(u64::from(partitions.get()), template, "backup").with_finish(ProgressFinish::AndClear);
    Making { session, members, create, workers, token, bar, bytes: Cell::new(0) }.all(partitions).await
}

/// Stops the writers and removes what they have written. Returns `failure`, with what became of the partial backup.
pub(super) async fn abandon(create: Arc<Create>, workers: &Workers, failure: Failure) -> Failure {
    workers.stop().await;
    let was_begun = create.is_begun();
    match blocking(move || create.give_up().map_err(Failure::failed)).await {
        Ok(()) if was_begun => {
            failure.map_message(|message| format!("{message}: the partial backup was removed"))
        }
        Ok(()) => failure,
        Err(error) => failure
            .map_message(|message| format!("{message}; the partial backup could not be removed: {error}")),
    }
}

/// Returns the cluster's ID and partition count.
pub(super) fn identity(status: &StatusReply) -> Result<(ClusterId, PartitionCount), Failure> {
    let cluster = status.cluster.parse().ok();
    let partitions = u16::try_from(status.partition_count).ok().and_then(PartitionCount::new);
    let invalid = || {
        Failure::failed(anyhow!(
            "the node reported an invalid cluster ID or partition count: it may run an incompatible version"
        ))
    };
    cluster.zip(partitions).ok_or_else(invalid)
}

pub(super) fn unwritten(error: CreateError) -> Failure {
    match error {
        CreateError::NotEmpty { .. } | CreateError::Open { .. } => Failure::usage(anyhow!("--to: {error}")),
        error => Failure::failed(error),
    }
}

struct Making<'a> {
    session: &'a Session,
    members: Members<'a>,
    create: &'a Arc<Create>,
    workers: &'a Workers,
    token: u64,
    bar: ProgressBar,
    bytes: Cell<u64>,
}

impl Making<'_> {
    async fn all(&self, partitions: PartitionCount) -> Result<Index, Failure> {
        // Fetch these first, while the contacted node is known to be up. Copying the partitions may take an hour.
        let first_status = self.members.status();
        let (before, settings) = (tenants(&first_status), self.settings().await?);
        let mut libraries = BTreeMap::new();
        let mut search_indexes = BTreeMap::new();
        for id in before.keys() {
            libraries.insert(*id, self.libraries(*id).await?);
            search_indexes.insert(*id, self.search_indexes(*id).await?);
        }
        let copies = stream::iter(partitions.iter()).map(|partition| self.partition(partition.0));
        let files: Vec<Written> = copies.buffer_unordered(CONCURRENCY).try_collect().await?;
        // Tenants that were created or removed during the backup may have keys in some partitions.
        let mut named = before;
        let last_status = self.members.now().await?;
        named.extend(tenants(&last_status));
        for (id, tenant) in &mut named {
            tenant.libraries = libraries.remove(id).unwrap_or_default();
            tenant.search_indexes = search_indexes.remove(id).unwrap_or_default();
        }
        let lost = lost_partitions(&first_status, &last_status, &files);
        let create = self.create.clone();
        let finish = move || {
            create.finish(files, named.into_values().collect(), settings, lost, now_ms()).map_err(unwritten)
        };
        self.workers.run(finish).await
    }

    async fn libraries(&self, tenant: u32) -> Result<Vec<String>, Failure> {
        let request = ReadLibrariesRequest { token: self.token, tenant };
        match BackupClient::new(self.session.channel.clone()).read_libraries(request).await {
            Ok(reply) => Ok(reply.into_inner().texts),
            Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
            Err(status) => Err(self.session.failure(&status)),
        }
    }

    async fn search_indexes(&self, tenant: u32) -> Result<BTreeMap<String, Vec<String>>, Failure> {
        let request = ReadIndexesRequest { token: self.token, tenant };
        match BackupClient::new(self.session.channel.clone()).read_indexes(request).await {
            Ok(reply) => Ok(reply
                .into_inner()
                .indexes
                .into_iter()
                .map(|index| (index.name, index.definition))
                .collect()),
            Err(status) if status.code() == Code::Unimplemented => Ok(BTreeMap::new()),
            Err(status) => Err(self.session.failure(&status)),
        }
    }

    async fn settings(&self) -> Result<BTreeMap<String, String>, Failure> {
        let got = ConfigClient::new(self.session.channel.clone()).get(GetConfigRequest {}).await;
        let got = got.map_err(|status| self.session.failure(&status))?.into_inner();
        Ok(got.settings.into_iter().map(|setting| (setting.name, setting.value)).collect())
    }

    /// Backs up one partition, and retries after transient errors.
    async fn partition(&self, partition: u16) -> Result<Written, Failure> {
        let (mut begun, mut until) = (0, Instant::now() + RETRY_TIMEOUT);
        loop {
            let words = match self.attempt(partition, &mut begun, &mut until).await {
                Ok(written) => {
                    self.bar.inc(1);
                    return Ok(written);
                }
                Err(CallFailure::Final(failure)) => return Err(failure),
                Err(CallFailure::Retryable(words)) => words,
            };
            if begun >= ATTEMPTS {
                return Err(Failure::failed(anyhow!("{words}; giving up after {begun} attempts")));
            }
            if Instant::now() >= until {
                return Err(Failure::failed(anyhow!(
                    "{words}; giving up after retrying for {RETRY_TIMEOUT:?}"
                )));
            }
            tokio::time::sleep(PAUSE).await;
            // If no node responds, the next attempt reports that.
            let _ = self.members.look().await;
        }
    }

    async fn attempt(
        &self,
        partition: u16,
        begun: &mut u32,
        until: &mut Instant,
    ) -> Result<Written, CallFailure> {
        let id = u32::from(partition);
        let (mut primary, asked) = self.members.primary(id).await?;
        let request = ReadBackupRequest { partition: id, token: self.token, interleave_changes: true };
        let refused = |status| self.members.refused(&asked, &status);
        let parts = primary.read(request).await.map_err(refused)?.into_inner();
        *begun += 1;
        let (sender, queue) = mpsc::channel(1);
        let create = self.create.clone();
        // Both are awaited, so that the writer has let go of the file before another attempt starts it again.
        let (received, written) = tokio::join!(
            self.receive(&asked, parts, sender),
            self.workers.run(move || write_partition(&create, partition, queue).map_err(unwritten)),
        );
        *until = Instant::now() + RETRY_TIMEOUT;
        let written = written.map_err(CallFailure::Final)?;
        received?;
        written.ok_or_else(|| {
            CallFailure::Retryable(asked.words("the stream ended before the snapshot was complete"))
        })
    }

    /// Passes a partition's parts to its writer, until either of them ends.
    async fn receive(
        &self,
        asked: &Asked,
        mut parts: Streaming<BackupPart>,
        writer: mpsc::Sender<BackupPart>,
    ) -> Result<(), CallFailure> {
        // A part can be as large as a value, so the next one is received only when the writer has taken the last.
        while let Ok(slot) = writer.reserve().await
            && let Some(part) =
                parts.message().await.map_err(|status| self.members.refused(asked, &status))?
        {
            self.bytes.set(self.bytes.get() + part.page.len() as u64);
            self.bar.set_message(HumanBytes(self.bytes.get()).to_string());
            let is_last = part.cut.is_some();
            slot.send(part);
            if is_last {
                break;
            }
        }
        Ok(())
    }
}

/// Writes a partition's file. Returns `None` if the parts end before the cut.
fn write_partition(
    create: &Create,
    partition: u16,
    mut parts: mpsc::Receiver<BackupPart>,
) -> Result<Option<Written>, CreateError> {
    let mut file = create.partition(partition)?;
    while let Some(BackupPart { page, changes, cut }) = parts.blocking_recv() {
        if !page.is_empty() {
            file.page(&page)?;
        }
        changes.iter().try_for_each(|change| file.change(change))?;
        if let Some(cut) = cut {
            return file.finish(cut.epoch, cut.sequence).map(Some);
        }
    }
    Ok(None)
}

/// Returns the partitions that lost data between two statuses. One whose file is from its first epoch was read before that.
fn lost_partitions(first: &StatusReply, last: &StatusReply, files: &[Written]) -> Vec<u16> {
    let has_lost = |file: &&FileEntry| {
        let states = first
            .partitions
            .get(usize::from(file.partition))
            .zip(last.partitions.get(usize::from(file.partition)));
        states.is_some_and(|(first, last)| last.lost != first.lost && file.epoch != first.epoch)
    };
    let mut lost: Vec<u16> =
        files.iter().map(|(file, _)| file).filter(has_lost).map(|file| file.partition).collect();
    lost.sort_unstable();
    lost
}

fn tenants(status: &StatusReply) -> BTreeMap<u32, Tenant> {
    let tenant = |of: &predis_proto::admin::Tenant| Tenant {
        id: of.id,
        name: of.name.clone(),
        placement: of.placement.clone(),
        ack: of.ack.clone(),
        policy: of.policy.clone(),
        memory_bytes: of.memory_bytes,
        max_ops_per_second: of.max_ops_per_second,
        max_connections: of.max_connections,
        objective: Some(of.objective.clone()).filter(|objective| objective == "hits"),
        cross_slot: Some(of.cross_slot.clone()).filter(|setting| setting == "off"),
        libraries: Vec::new(),
        search_indexes: BTreeMap::new(),
    };
    status.tenants.iter().map(|of| (of.id, tenant(of))).collect()
}

fn answer(directory: &Directory, index: &Index) -> Answer {
    let sum = |of: fn(&FileEntry) -> u64| index.files.iter().map(of).sum::<u64>();
    let (bytes, keys, changes) = (index.size_bytes(), sum(|f| f.paged_keys), sum(|f| f.changes));
    let Index { cluster, begun_at_ms, finished_at_ms, .. } = index;
    let directory = directory.to_string();
    let text = format!(
        "backed up cluster {cluster} to {directory}: {}, {}, {keys} keys and {changes} concurrent \
         changes\ncheck it with `predis ctl backup verify {directory}`",
        crate::blocked::partitions(index.files.len()),
        HumanBytes(bytes),
    );
    let json = json!({
        "directory": directory, "cluster": cluster, "begun_at_ms": begun_at_ms, "finished_at_ms": finished_at_ms,
        "partitions": index.files.len(), "tenants": index.tenants.len(), "size_bytes": bytes,
        "paged_keys": keys, "changes": changes, "lost_partitions": index.lost_partitions,
    });
    Answer::new(text, json)
}
