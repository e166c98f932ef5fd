//! Tracks the primary of each partition during a backup or restore, and keeps connections to the nodes.
//!
//! Primaries can change during the operation. A caller whose request is rejected refreshes the status here and retries.

use crate::session::Session;
use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_client::AdminChannel;
use predis_proto::admin::{
    CapacityReply, CapacityRequest, CountBackupRequest, KeyCount, Node, StatusReply, StatusRequest,
    backup_client::BackupClient, cluster_client::ClusterClient,
};
use predis_types::{limits::MAX_MESSAGE_BYTES, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;
use tonic::{Code, Status};

/// How long to retry without any success. It is longer than a failover takes.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between retries.
pub(super) const PAUSE: Duration = Duration::from_millis(250);

/// The node and partition that a request was for, used to label errors.
#[derive(Clone)]
pub(super) struct Asked {
    addr: String,
    who: String,
    partition: Option<u32>,
}

impl Asked {
    fn of(node: &Node, partition: Option<u32>) -> Asked {
        let addr = node.grpc_addr.clone();
        Asked { who: format!("node {} at {addr}", node.id), addr, partition }
    }

    /// Prefixes a message with the node and the partition.
    pub(super) fn words(&self, said: &str) -> String {
        let of = self.partition.map(|partition| format!("partition {partition}: "));
        // The node's own message may already name the partition.
        let of = of.filter(|of| !said.starts_with(of)).unwrap_or_default();
        format!("{}: {of}{said}", self.who)
    }
}

/// Why a call to a primary failed.
pub(super) enum CallFailure {
    /// A retry may succeed.
    Retryable(String),
    /// A retry will not help.
    Final(Failure),
}

/// The latest known status of the cluster, with cached connections to its nodes.
pub(crate) struct Members<'a> {
    session: &'a Session,
    status: Mutex<Arc<StatusReply>>,
    channels: Mutex<BTreeMap<String, AdminChannel>>,
}

impl<'a> Members<'a> {
    /// Fetches the initial status.
    pub(crate) async fn find(session: &'a Session) -> Result<Members<'a>, Failure> {
        let status = Mutex::new(Arc::new(session.status(false).await?));
        Ok(Members { session, status, channels: Mutex::default() })
    }

    /// Returns the latest known status.
    pub(crate) fn status(&self) -> Arc<StatusReply> {
        lock(&self.status).clone()
    }

    /// Refreshes the status from the contacted node or, if that node is unreachable, from any other.
    pub(super) async fn look(&self) -> Result<Arc<StatusReply>, CallFailure> {
        let addr = self.session.target.addr.clone();
        let named = Asked { who: format!("the node at {addr}"), addr, partition: None };
        let mut answered = self.ask(&named, self.session.channel.clone()).await;
        for node in &self.status().nodes {
            if !matches!(answered, Err(CallFailure::Retryable(_))) {
                break;
            }
            let asked = Asked::of(node, None);
            if let Ok(channel) = self.channel(&asked).await {
                answered = self.ask(&asked, channel).await;
            }
        }
        let status = Arc::new(answered?);
        *lock(&self.status) = status.clone();
        Ok(status)
    }

    async fn ask(&self, asked: &Asked, channel: AdminChannel) -> Result<StatusReply, CallFailure> {
        let answered = ClusterClient::new(channel).status(StatusRequest::default()).await;
        answered.map(tonic::Response::into_inner).map_err(|status| self.refused(asked, &status))
    }

    async fn channel(&self, asked: &Asked) -> Result<AdminChannel, CallFailure> {
        let addr = &asked.addr;
        let known = lock(&self.channels).get(addr).cloned();
        if let Some(channel) = known {
            return Ok(channel);
        }
        let channel = self.session.target.connect_to(addr).await;
        let channel = channel.map_err(|failure| CallFailure::Retryable(asked.words(&failure.to_string())))?;
        let mut channels = lock(&self.channels);
        channels.insert(addr.clone(), channel.clone());
        Ok(channel)
    }

    /// Returns a client for the partition's last known primary, and a label for errors.
    pub(super) async fn primary(
        &self,
        partition: u32,
    ) -> Result<(BackupClient<AdminChannel>, Asked), CallFailure> {
        let status = self.status();
        let of = status.partitions.iter().find(|of| of.id == partition);
        let node = of.and_then(|of| status.nodes.iter().find(|node| node.id == of.primary));
        let node =
            node.ok_or_else(|| CallFailure::Retryable(format!("partition {partition} has no primary")))?;
        let asked = Asked::of(node, Some(partition));
        Ok((client(self.channel(&asked).await?), asked))
    }

    /// Classifies a gRPC error as retryable or final.
    pub(super) fn refused(&self, asked: &Asked, status: &Status) -> CallFailure {
        let failure = self.session.failure_of(&asked.addr, status).map_message(|said| asked.words(&said));
        match status.code() {
            Code::Aborted
            | Code::Unavailable
            | Code::Unknown
            | Code::ResourceExhausted
            | Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Internal => CallFailure::Retryable(failure.to_string()),
            _ => CallFailure::Final(failure),
        }
    }

    /// Refreshes the status, retrying until a node responds.
    pub(crate) async fn now(&self) -> Result<Arc<StatusReply>, Failure> {
        with_retries("cannot get the cluster's status", || self.look()).await
    }

    /// Counts each tenant's keys in each partition, retrying until every partition is served.
    pub(super) async fn counts(&self) -> Result<Vec<KeyCount>, Failure> {
        with_retries("cannot count keys", || self.count_once(false)).await
    }

    /// Like [`Members::counts`], but also waits until the in-sync replicas have all acknowledged writes.
    pub(super) async fn replicated_counts(&self) -> Result<Vec<KeyCount>, Failure> {
        with_retries("cannot confirm that the keys are replicated", || self.count_once(true)).await
    }

    /// Asks a node what it can accept for `tenants`. Returns `None` if its release does not report that.
    pub(super) async fn capacity(
        &self,
        node: &Node,
        tenants: Vec<u32>,
    ) -> Result<Option<CapacityReply>, Failure> {
        let asked = Asked::of(node, None);
        let ask = async || {
            let request = CapacityRequest { tenants: tenants.clone() };
            let reply = match self.channel(&asked).await {
                Ok(channel) => client(channel).capacity(request).await,
                Err(failure) => return self.unless_down(node, failure).await,
            };
            match reply {
                Ok(reply) => Ok(Some(reply.into_inner())),
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                Err(status) => self.unless_down(node, self.refused(&asked, &status)).await,
            }
        };
        with_retries("cannot get a node's capacity", ask).await
    }

    /// Returns `failure`, unless the node has been declared down meanwhile and so no longer matters.
    async fn unless_down<T>(&self, node: &Node, failure: CallFailure) -> Result<Option<T>, CallFailure> {
        let is_up = self.look().await?.nodes.iter().any(|now| now.id == node.id && now.status == node.status);
        if is_up { Err(failure) } else { Ok(None) }
    }

    async fn count_once(&self, wait_for_replicas: bool) -> Result<Vec<KeyCount>, CallFailure> {
        let status = self.look().await?;
        let primaries: BTreeSet<u64> = status.partitions.iter().map(|of| of.primary).collect();
        let (mut seen, mut counts) = (BTreeSet::new(), Vec::new());
        for node in status.nodes.iter().filter(|node| primaries.contains(&node.id)) {
            let asked = Asked::of(node, None);
            let mut client = client(self.channel(&asked).await?);
            let counted = client.count(CountBackupRequest { wait_for_replicas }).await;
            let counted = counted.map_err(|status| self.refused(&asked, &status))?.into_inner();
            // A partition that has moved since the status was read could otherwise be counted twice.
            let is_own =
                |id: &u32| status.partitions.get(*id as usize).is_some_and(|of| of.primary == node.id);
            seen.extend(counted.partitions.into_iter().filter(is_own));
            counts.extend(counted.counts.into_iter().filter(|count| is_own(&count.partition)));
        }
        match status.partitions.iter().find(|of| !seen.contains(&of.id)) {
            Some(missing) => Err(CallFailure::Retryable(format!("partition {} has no primary", missing.id))),
            None => Ok(counts),
        }
    }
}

/// Retries a call to a primary after transient errors until the retry timeout expires, and looks the primaries up in between.
pub(super) async fn retry<T>(
    members: &Members<'_>,
    call: impl AsyncFn() -> Result<T, CallFailure>,
) -> Result<T, Failure> {
    let describe = |last| format!("{last}; giving up after retrying for {RETRY_TIMEOUT:?}");
    retry_until_timeout(Some(members), call, describe).await
}

/// Retries a call after transient errors until the retry timeout expires.
pub(super) async fn with_retries<T>(
    what: &str,
    call: impl AsyncFn() -> Result<T, CallFailure>,
) -> Result<T, Failure> {
    retry_until_timeout(None, call, |last| format!("{what}: {last}")).await
}

/// Refreshes the status of `members` before each retry. After the timeout, `describe` turns the last error into the failure.
async fn retry_until_timeout<T>(
    members: Option<&Members<'_>>,
    call: impl AsyncFn() -> Result<T, CallFailure>,
    describe: impl FnOnce(String) -> String,
) -> Result<T, Failure> {
    let until = Instant::now() + RETRY_TIMEOUT;
    loop {
        let last = match call().await {
            Ok(reply) => return Ok(reply),
            Err(CallFailure::Final(failure)) => return Err(failure),
            Err(CallFailure::Retryable(message)) => message,
        };
        if Instant::now() >= until {
            return Err(Failure::failed(anyhow!(describe(last))));
        }
        tokio::time::sleep(PAUSE).await;
        if let Some(members) = members {
            // If no node responds, the next attempt reports that.
            let _ = members.look().await;
        }
    }
}

fn client(channel: AdminChannel) -> BackupClient<AdminChannel> {
    BackupClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_name_who_was_asked_and_the_partition_once() {
        let node = Node { id: 2, grpc_addr: "b:7379".to_owned(), ..Node::default() };
        let asked = Asked::of(&node, Some(3));
        assert_eq!(asked.words("it stops"), "node 2 at b:7379: partition 3: it stops");
        assert_eq!(asked.words("partition 3: it moves"), "node 2 at b:7379: partition 3: it moves");
        assert_eq!(Asked::of(&node, None).words("it stops"), "node 2 at b:7379: it stops");
    }
}
