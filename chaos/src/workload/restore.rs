//! Restores keys again and again through the admin API, by the rules of `predis ctl backup restore`, and looks each key up
//! afterwards. It runs inside a node, because only nodes have gRPC channels here.

use crate::oracle::{Observed, Oracle};
use predis_proto::admin::{
    BackupKey, BeginBackupRequest, CountBackupRequest, FindBackupRequest, StatusReply, StatusRequest,
    WriteBackupRequest, backup_client::BackupClient, cluster_client::ClusterClient,
};
use predis_raft::MetaRaft;
use predis_router::WriteEpochs;
use predis_types::{Epoch, NodeId, PartitionCount, PartitionId, key_slot, lock};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::sleep;

const KEYS: usize = 64;
const PAUSE: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(1);

struct Restore {
    meta: MetaRaft,
    partitions: PartitionCount,
    token: u64,
    keys: Vec<String>,
}

/// Restores new keys until the faults have healed.
pub(super) async fn run(node: u64, meta: MetaRaft, oracle: Arc<Mutex<Oracle>>) {
    let Some(partitions) = meta.published().state.cluster().map(|cluster| cluster.partitions) else { return };
    let mut restore = Restore { meta, partitions, token: 0, keys: Vec::new() };
    for number in 0.. {
        if lock(&oracle).should_stop() {
            return;
        }
        let started = lock(&oracle).now();
        restore.token = retry(|| restore.begin()).await;
        restore.keys = (0..KEYS).map(|key| format!("restored:{number}:{key}")).collect();
        restore.write_all().await;
        let mut missing = Vec::new();
        for key in &restore.keys {
            if !retry(|| restore.exists(key)).await {
                missing.push(key.clone());
            }
        }
        lock(&oracle).observe(node, Observed::Restored { started, missing });
    }
}

async fn retry<T, F: Future<Output = Option<T>>>(attempt: impl Fn() -> F) -> T {
    loop {
        if let Some(result) = attempt().await {
            return result;
        }
        sleep(5 * PAUSE).await;
    }
}

impl Restore {
    async fn write_all(&self) {
        let mut epochs = WriteEpochs::default();
        let mut due: BTreeSet<PartitionId> = self.partitions.iter().collect();
        while !due.is_empty() {
            for key in self.keys.iter().filter(|key| due.contains(&self.partition_of(key))) {
                epochs.record(self.partition_of(key), retry(|| self.write(key)).await);
                sleep(PAUSE).await;
            }
            retry(|| self.wait_for_replicas()).await;
            let status = retry(|| self.status()).await;
            due =
                epochs.take_failed_over(|partition| Epoch(status.partitions[usize::from(partition.0)].epoch));
        }
    }

    fn partition_of(&self, key: &str) -> PartitionId {
        self.partitions.partition_of(key_slot(key.as_bytes()))
    }

    /// Returns the gRPC address of a key's primary and the epoch, as far as this node knows them.
    fn primary_of(&self, key: &str) -> Option<(String, Epoch)> {
        let state = self.meta.published().state;
        let partition = state.partition(self.partition_of(key))?;
        Some((self.meta.address(partition.primary?.node)?, partition.epoch))
    }

    /// Acquires or renews the lease.
    async fn begin(&self) -> Option<u64> {
        let request = BeginBackupRequest { restore: true, token: self.token };
        let begin = |channel| async move { BackupClient::new(channel).begin(request).await };
        Some(
            self.meta
                .channels()
                .call(&self.meta.address(self.meta.node())?, TIMEOUT, begin)
                .await
                .ok()?
                .token,
        )
    }

    async fn status(&self) -> Option<StatusReply> {
        let status =
            |channel| async move { ClusterClient::new(channel).status(StatusRequest::default()).await };
        self.meta.channels().call(&self.meta.address(self.meta.node())?, TIMEOUT, status).await.ok()
    }

    /// Returns the epoch from before the write.
    async fn write(&self, key: &str) -> Option<Epoch> {
        let (addr, epoch) = self.primary_of(key)?;
        let keys =
            vec![BackupKey { key: key.to_owned().into(), value: "restored".into(), ..BackupKey::default() }];
        let partition = self.partition_of(key).0.into();
        let request =
            WriteBackupRequest { partition, token: self.token, keys, ..WriteBackupRequest::default() };
        let write = |channel| async move { BackupClient::new(channel).write(request).await };
        self.meta.channels().call(&addr, TIMEOUT, write).await.ok().map(|_| epoch)
    }

    /// Succeeds if the primaries of all partitions confirm that their replicas have caught up.
    async fn wait_for_replicas(&self) -> Option<()> {
        let status = self.status().await?;
        let mut confirmed = 0;
        for primary in status.partitions.iter().map(|partition| partition.primary).collect::<BTreeSet<_>>() {
            let request = CountBackupRequest { wait_for_replicas: true };
            let count = |channel| async move { BackupClient::new(channel).count(request).await };
            let reply =
                self.meta.channels().call(&self.meta.address(NodeId(primary))?, TIMEOUT, count).await.ok()?;
            confirmed += reply
                .partitions
                .iter()
                .filter(|id| status.partitions[**id as usize].primary == primary)
                .count();
        }
        (confirmed == status.partitions.len()).then_some(())
    }

    async fn exists(&self, key: &str) -> Option<bool> {
        let (addr, _) = self.primary_of(key)?;
        let partition = self.partition_of(key).0.into();
        let request =
            FindBackupRequest { partition, token: self.token, tenant: 0, keys: vec![key.to_owned().into()] };
        let find = |channel| async move { BackupClient::new(channel).find(request).await };
        Some(self.meta.channels().call(&addr, TIMEOUT, find).await.ok()?.size_bytes != [0])
    }
}
