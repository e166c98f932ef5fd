//! `predis ctl backup restore`: verifies a backup, then sets each key on the primary of its partition.
//!
//! Nothing is written until the whole backup has been verified. Setting a key is idempotent, so an interrupted restore
//! can be run again.

use super::{
    CONCURRENCY, bar,
    create::identity,
    members::{CallFailure, Members, PAUSE, RETRY_TIMEOUT},
    right::Right,
    unusable, verify,
};
use crate::{answer::Answer, session::Session, table};
use anyhow::anyhow;
use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use predis_backup::{Backup, Checked, Index, Key};
use predis_cli_common::failure::Failure;
use predis_cli_common::stop::Signals;
use predis_proto::admin::{
    BackupKey, CreateTenantRequest, Placement, StatusReply, WriteBackupRequest, WriteLibraryRequest,
    backup_client::BackupClient, tenants_client::TenantsClient,
};
use predis_router::colocated_partition;
use predis_shard::{Kind, Tuning};
use predis_types::{PartitionCount, TenantId, key_slot};
use serde_json::json;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The approximate maximum number of keys and bytes in one call.
const CALL_KEYS: usize = 128;
const CALL_BYTES: usize = 64 << 10;

/// The approximate size of the pieces in which a large collection is restored. A node adds each under the partition's lock.
const PIECE_BYTES: usize = 256 << 10;

/// The maximum number of bytes of one file that are buffered in incomplete batches. Its keys may map to many partitions.
const WAITING_BYTES: usize = 4 << 20;

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup's directory.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Allow restoring a backup that was taken from a different cluster.
    #[arg(long)]
    other_cluster: bool,
    /// Restore into tenants that already have keys, replacing keys and function libraries of the same name. Others are kept.
    #[arg(long)]
    overwrite: bool,
}

/// The tenant in the cluster that receives the keys of a tenant in the backup.
struct Home {
    name: String,
    id: u32,
    colocated: bool,
}

/// Restores a backup.
pub(super) async fn run(session: &Session, args: &RestoreArgs) -> Result<Answer, Failure> {
    let backup = Arc::new(Backup::open(&args.from).map_err(unusable)?);
    let members = Members::find(session).await?;
    let (cluster, partitions) = identity(&members.status())?;
    let from = backup.index().cluster;
    if from != cluster && !args.other_cluster {
        return Err(Failure::failed(anyhow!(
            "the backup is from cluster {from}, but this is cluster {cluster}: pass --other-cluster to restore it anyway"
        )));
    }
    if backup.index().has_pieces() && !supports_pieces(&members.status()) {
        return Err(Failure::failed(anyhow!(
            "the backup has a collection that is too large for older nodes: upgrade all nodes first"
        )));
    }
    // Check before the slow verification, and again once the lease excludes other restores.
    look(&members, backup.index(), args.overwrite).await?;
    // Verification can take minutes, and this task must keep replying to the node's keepalive pings.
    let reading = backup.clone();
    let checked = tokio::task::spawn_blocking(move || verify::check(&reading)).await;
    let checked = checked.map_err(Failure::failed)??;
    let mut signals = Signals::install().map_err(Failure::failed)?;
    let right = Right::take(session, true).await?;
    let template = "{prefix} {bar:30} {pos}/{len} files, {msg}";
    let bar = bar(checked.len() as u64, template, "restore");
    let restoring = Restoring {
        session,
        members,
        backup: &backup,
        partitions,
        token: right.token,
        bar,
        sent: Cell::new(0),
        set: RefCell::default(),
        created: RefCell::default(),
    };
    let restored = tokio::select! {
        restored = restoring.all(checked, args.overwrite) => restored,
        lost = right.keep() => Err(lost),
        signal = signals.next() => Err(Failure::failed(anyhow!("{signal}"))),
    };
    restoring.bar.finish_and_clear();
    right.give_back().await;
    let homes =
        restored.map_err(|failure| unfinished(failure, restoring.sent.get(), &restoring.created.borrow()))?;
    let now = restoring.members.counts().await.map_err(|failure| failure.to_string());
    Ok(restoring.answer(args, cluster.to_string(), &homes, &now))
}

/// Sends a file's keys in batches, with large collections in pieces, until nothing receives them any more.
fn read_pieces(
    backup: &Backup,
    checked: Checked,
    piece_bytes: usize,
    sender: &mpsc::Sender<Vec<Key>>,
) -> Result<(), Failure> {
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    for key in backup.keys(checked).map_err(unusable)? {
        let key = key.map_err(unusable)?;
        batch_bytes += key.key.len() + key.value.len();
        batch.extend(key.split(piece_bytes));
        if batch.len() >= CALL_KEYS || batch_bytes >= CALL_BYTES {
            sender.blocking_send(std::mem::take(&mut batch)).map_err(Failure::failed)?;
            batch_bytes = 0;
        }
    }
    sender.blocking_send(batch).map_err(Failure::failed)
}

/// Returns true if every node can add pieces to a collection. An older one would replace the key with each piece.
fn supports_pieces(status: &StatusReply) -> bool {
    status.metadata_version >= Tuning::LARGE_COLLECTIONS_VERSION
}

/// Returns the current status. Fails if a tenant of the backup already has keys, unless `overwrite` is set.
async fn look(members: &Members<'_>, index: &Index, overwrite: bool) -> Result<Arc<StatusReply>, Failure> {
    if overwrite {
        return members.now().await;
    }
    let counts = members.counts().await?;
    let status = members.status();
    refuse_taken(index, &status, &counts)?;
    Ok(status)
}

/// Fails if a tenant of the backup already has keys in the cluster.
fn refuse_taken(index: &Index, status: &StatusReply, counts: &BTreeMap<u32, u64>) -> Result<(), Failure> {
    let of_backup = |name: &str| index.tenants.iter().any(|tenant| tenant.name == name);
    let taken: Vec<String> = status
        .tenants
        .iter()
        .filter(|tenant| of_backup(&tenant.name))
        .filter_map(|tenant| Some(format!("{} has {}", tenant.name, counts.get(&tenant.id)?)))
        .collect();
    if taken.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(anyhow!(
        "tenants in the backup already have keys ({}): pass --overwrite to replace keys of the same name",
        taken.join(", ")
    )))
}

/// A batch of keys for one tenant and one partition.
#[derive(Default)]
struct Waiting {
    keys: Vec<BackupKey>,
    bytes: usize,
}

struct Restoring<'a> {
    session: &'a Session,
    members: Members<'a>,
    backup: &'a Arc<Backup>,
    partitions: PartitionCount,
    token: u64,
    bar: ProgressBar,
    /// The number of keys that were, or may have been, sent to a node.
    sent: Cell<u64>,
    /// How many keys of each tenant were set, by the tenant's id in the cluster.
    set: RefCell<BTreeMap<u32, u64>>,
    /// The names of the tenants that were created.
    created: RefCell<Vec<String>>,
}

impl Restoring<'_> {
    /// Restores everything. Returns the destination of each tenant, by its ID in the backup.
    async fn all(&self, checked: Vec<Checked>, overwrite: bool) -> Result<BTreeMap<u32, Home>, Failure> {
        let status = look(&self.members, self.backup.index(), overwrite).await?;
        let homes = self.homes(&status).await?;
        for tenant in &self.backup.index().tenants {
            let home = &homes[&tenant.id];
            for text in tenant.libraries.iter().cloned() {
                let request =
                    WriteLibraryRequest { token: self.token, tenant: home.id, text, replace: overwrite };
                let written = BackupClient::new(self.session.channel.clone()).write_library(request).await;
                written.map_err(|status| {
                    self.session
                        .failure(&status)
                        .map_message(|words| format!("functions of tenant {}: {words}", home.name))
                })?;
            }
        }
        let files = stream::iter(checked).map(|checked| self.file(checked, &homes));
        files.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        Ok(homes)
    }

    /// Creates the missing tenants with their backed-up settings. In a different cluster the memory budget is omitted,
    /// because on smaller nodes it would evict other tenants' keys. Existing tenants keep their settings, which the
    /// operator may have changed on purpose.
    async fn homes(&self, status: &StatusReply) -> Result<BTreeMap<u32, Home>, Failure> {
        let mut homes = BTreeMap::new();
        let is_same = self.backup.index().cluster.to_string() == status.cluster;
        for tenant in &self.backup.index().tenants {
            let there = status.tenants.iter().find(|there| there.name == tenant.name);
            let (id, placement) = match there {
                Some(there) => (there.id, there.placement()),
                None => {
                    let request = CreateTenantRequest {
                        name: tenant.name.clone(),
                        placement: tenant.placement.clone(),
                        policy: tenant.policy.clone(),
                        ack: tenant.ack.clone(),
                        memory_bytes: tenant.memory_bytes.filter(|_| is_same),
                        max_ops_per_second: tenant.max_ops_per_second,
                        max_connections: tenant.max_connections,
                    };
                    let made = TenantsClient::new(self.session.channel.clone()).create(request).await;
                    let made = made.map_err(|status| self.session.failure(&status))?;
                    self.created.borrow_mut().push(tenant.name.clone());
                    (made.into_inner().id, Placement::from_wire(&tenant.placement))
                }
            };
            let home = Home { name: tenant.name.clone(), id, colocated: placement == Placement::Colocated };
            homes.insert(tenant.id, home);
        }
        Ok(homes)
    }

    async fn file(&self, checked: Checked, homes: &BTreeMap<u32, Home>) -> Result<(), Failure> {
        let mut waiting: BTreeMap<(u32, u32), Waiting> = BTreeMap::new();
        let (mut waiting_bytes, level) = (0, self.members.status().metadata_version);
        let piece_bytes = if supports_pieces(&self.members.status()) { PIECE_BYTES } else { usize::MAX };
        // Reading up to the first key can outlast the backup lease, which this task has to renew meanwhile.
        let (sender, mut batches) = mpsc::channel(1);
        let backup = self.backup.clone();
        let reading =
            tokio::task::spawn_blocking(move || read_pieces(&backup, checked, piece_bytes, &sender));
        let mut pieces = stream::poll_fn(|context| batches.poll_recv(context)).flat_map(stream::iter);
        while let Some(Key { tenant, key, kind, value, expire_at_ms, fields_before }) = pieces.next().await {
            // An older node would store a value of an unknown type as a string.
            let known = Kind::numbered(kind.into()).map_or(Ok(()), |kind| kind.ensure_known(level));
            known.map_err(|rule| Failure::failed(anyhow!(rule)))?;
            // Verification has checked that every tenant is in the index.
            let Some(home) = homes.get(&tenant) else { continue };
            let partition = match home.colocated {
                true => colocated_partition(TenantId(home.id), self.partitions),
                false => self.partitions.partition_of(key_slot(&key)),
            };
            let place = (u32::from(partition.0), home.id);
            let with = waiting.entry(place).or_default();
            if fields_before > 0 {
                // The first piece may still be waiting in the batch.
                let earlier = std::mem::take(with);
                waiting_bytes -= earlier.bytes;
                self.send(place, earlier).await?;
                let (partition, tenant) = place;
                let keys = vec![BackupKey { key, value, expire_at_ms, kind }];
                self.write(&WriteBackupRequest { partition, token: self.token, tenant, keys, fields_before })
                    .await?;
                continue;
            }
            let bytes = key.len() + value.len();
            with.bytes += bytes;
            waiting_bytes += bytes;
            with.keys.push(BackupKey { key, value, expire_at_ms, kind });
            if with.keys.len() >= CALL_KEYS || with.bytes >= CALL_BYTES {
                let full = std::mem::take(with);
                waiting_bytes -= full.bytes;
                self.send(place, full).await?;
            } else if waiting_bytes >= WAITING_BYTES {
                for (place, some) in std::mem::take(&mut waiting) {
                    self.send(place, some).await?;
                }
                waiting_bytes = 0;
            }
        }
        reading.await.map_err(Failure::failed)??;
        for (place, rest) in waiting {
            self.send(place, rest).await?;
        }
        self.bar.inc(1);
        Ok(())
    }

    /// Writes a batch of keys, and counts them.
    async fn send(&self, (partition, tenant): (u32, u32), waiting: Waiting) -> Result<(), Failure> {
        let count = waiting.keys.len() as u64;
        if count == 0 {
            return Ok(());
        }
        let request =
            WriteBackupRequest { partition, token: self.token, tenant, keys: waiting.keys, fields_before: 0 };
        self.sent.set(self.sent.get() + count);
        let set = self.write(&request).await?;
        *self.set.borrow_mut().entry(tenant).or_default() += set;
        self.bar.set_message(format!("{} keys", self.sent.get()));
        Ok(())
    }

    /// Sends a request to the partition's primary, and retries after transient errors. Returns the number of written keys.
    async fn write(&self, request: &WriteBackupRequest) -> Result<u64, Failure> {
        let until = Instant::now() + RETRY_TIMEOUT;
        loop {
            let words = match self.attempt(request).await {
                Ok(set) => return Ok(set),
                Err(CallFailure::Final(failure)) => return Err(failure),
                Err(CallFailure::Retryable(words)) => words,
            };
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

    async fn attempt(&self, request: &WriteBackupRequest) -> Result<u64, CallFailure> {
        let (mut primary, asked) = self.members.primary(request.partition).await?;
        let written = primary.write(request.clone()).await;
        written.map(|reply| reply.into_inner().set).map_err(|status| self.members.refused(&asked, &status))
    }

    /// Summarizes the restore. `now` has the current key counts, or the reason why they are unknown.
    fn answer(
        &self,
        args: &RestoreArgs,
        cluster: String,
        homes: &BTreeMap<u32, Home>,
        now: &Result<BTreeMap<u32, u64>, String>,
    ) -> Answer {
        let set = self.set.borrow();
        let of = |counts: &BTreeMap<u32, u64>, home: &Home| counts.get(&home.id).copied().unwrap_or_default();
        let now_of = |home: &Home| now.as_ref().ok().map(|now| of(now, home));
        let total: u64 = set.values().sum();
        let expired = self.sent.get() - total;
        let tenants: Vec<_> = homes
            .values()
            .map(|home| json!({ "id": home.id, "name": home.name, "set": of(&set, home), "keys_now": now_of(home) }))
            .collect();
        let row = |home: &Home| {
            let keys = now_of(home).map_or("-".to_owned(), |keys| keys.to_string());
            vec![home.name.clone(), of(&set, home).to_string(), keys]
        };
        let rows: Vec<_> = homes.values().map(row).collect();
        let directory = args.from.display().to_string();
        let mut text = format!("{total} keys restored from {directory}, {expired} had expired\n\n");
        text += &table::render(&["TENANT", "RESTORED", "KEYS NOW"], &rows);
        if homes.values().any(|home| now_of(home).is_some_and(|keys| keys < of(&set, home))) {
            text += "\n\nthe cluster has fewer keys than were restored: some have expired, were deleted, or were evicted for lack of memory";
        }
        if let Err(reason) = now {
            text +=
                &format!("\n\nthe restore is complete, but the current number of keys is unknown: {reason}");
        }
        let json = json!({
            "directory": directory, "cluster": cluster, "from_cluster": self.backup.index().cluster, "set": total,
            "expired": expired, "tenants_created": *self.created.borrow(), "tenants": tenants,
            "not_counted": now.as_ref().err(),
        });
        Answer::new(text, json)
    }
}

/// Adds to `failure` what the interrupted restore has already changed, if anything.
fn unfinished(failure: Failure, sent: u64, created: &[String]) -> Failure {
    let made = match created {
        [] => String::new(),
        created => format!("; tenants created: {}", created.join(", ")),
    };
    let part = match sent {
        0 => String::new(),
        _ => format!("; the restore is incomplete ({sent} keys were sent): run it again with --overwrite"),
    };
    failure.map_message(|words| format!("{words}{made}{part}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stopped_says_what_came_of_it() {
        let say = |sent, created: &[&str]| {
            let created: Vec<String> = created.iter().map(|name| (*name).to_owned()).collect();
            unfinished(Failure::usage(anyhow!("no")), sent, &created)
        };
        let said = say(0, &[]);
        assert!(matches!(said, Failure::Usage(_)) && said.to_string() == "no", "{said}");
        assert_eq!(say(0, &["a", "b"]).to_string(), "no; tenants created: a, b");
        let part = "the restore is incomplete (3 keys were sent): run it again with --overwrite";
        assert_eq!(say(3, &[]).to_string(), format!("no; {part}"));
        assert_eq!(say(3, &["a"]).to_string(), format!("no; tenants created: a; {part}"));
    }
}
