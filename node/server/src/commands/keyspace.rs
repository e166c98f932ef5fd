//! DBSIZE, FLUSHALL, FLUSHDB, KEYS and RANDOMKEY.
//!
//! At the cluster port these commands cover only the partitions that this node is the primary of, as in Redis Cluster. At the
//! proxy endpoint they cover all partitions: this node executes its own one at a time, while the other primaries execute theirs.

use super::{Request, are_flush_options, search};
use crate::{clients::session::ListenerKind, error::Error, proxy};
use futures_util::{
    FutureExt, TryFutureExt,
    future::{join, join_all},
};
use predis_engine::{KeyspaceCommand, KeyspaceReply, Rejection};
use predis_resp::{CommandId, Reply};
use predis_router::random_key_order;
use predis_types::PartitionId;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Executes a command on all keys, one partition at a time.
pub(super) struct AllKeys<'a> {
    request: &'a Request<'a>,
    is_proxy: bool,
    /// Whether this node has executed the command on a partition.
    has_executed: AtomicBool,
    /// Whether another node was asked to.
    has_forwarded: AtomicBool,
}

impl<'a> AllKeys<'a> {
    pub(super) fn new(request: &'a Request<'a>) -> AllKeys<'a> {
        let is_proxy = request.session.listener == ListenerKind::Proxy;
        AllKeys { request, is_proxy, has_executed: false.into(), has_forwarded: false.into() }
    }

    /// Returns the partitions that the command covers, in ascending order.
    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        let mut partitions = match self.request.session.colocated_partition() {
            Some(partition) => vec![partition],
            None => self.request.server.context.engine.partitions.count().iter().collect(),
        };
        partitions.retain(|partition| self.is_proxy || self.is_local(*partition));
        partitions
    }

    /// Returns true if this node is a partition's primary, according to the topology that it has last applied.
    fn is_local(&self, partition: PartitionId) -> bool {
        let context = &self.request.server.context;
        context.topology.load().owner(partition).is_some_and(|owner| owner.primary == Some(context.node()))
    }

    /// Executes a command on one partition. Returns `None` at the cluster port if the partition has moved to another node.
    pub(super) async fn execute(
        &self,
        partition: PartitionId,
        command: &KeyspaceCommand,
    ) -> Result<Option<KeyspaceReply>, Error> {
        match self.execute_or_reject(partition, command).await? {
            Ok(reply) => Ok(Some(reply)),
            Err(Rejection::Moved(_)) => Ok(None),
            Err(rejection) => Err(self.request.server.partition_error(rejection, partition)),
        }
    }

    /// Like [`AllKeys::execute`], but returns each rejection of this node's engine that forwarding cannot hide.
    pub(super) async fn execute_or_reject(
        &self,
        partition: PartitionId,
        command: &KeyspaceCommand,
    ) -> Result<Result<KeyspaceReply, Rejection>, Error> {
        let Request { server, session, spec, args } = self.request;
        if !self.is_proxy || self.is_local(partition) {
            let executor = &server.context.engine.executor;
            let result = executor.execute_on_keyspace(session.caller(), partition, command.clone()).await;
            // A flush with an unknown outcome may have taken effect, so a later WAIT must cover it too.
            if result.as_ref().map_or_else(|rejection| rejection.was_executed(), |_| true) {
                self.has_executed.store(true, Relaxed);
                session.record_writes(spec.may_write().then_some(partition).into_iter());
            }
            match result {
                Err(rejection)
                    if self.is_proxy && proxy::may_forward(server, session, spec, args, rejection) => {}
                result => return Ok(result),
            }
        }
        if !self.has_forwarded.swap(true, Relaxed) {
            server.stats.count_forwarded(session.id, 1);
        }
        proxy::forward_to_partition(self.request, partition, command).boxed().await.map(Ok)
    }

    /// Waits until a flush of one partition, or of all, is saved, if this node has executed a part of it.
    pub(super) async fn persist_flush(&self, partition: Option<PartitionId>) {
        let Request { server, session, .. } = self.request;
        if self.has_executed.load(Relaxed) {
            server.context.engine.partitions.flushes.persist(session.tenant(), partition).await;
        }
    }

    /// Executes a command on every partition, and returns the replies in no particular order.
    async fn execute_on_each(
        &self,
        command: &KeyspaceCommand,
    ) -> Result<Vec<(PartitionId, KeyspaceReply)>, Error> {
        let mut local = self.partitions();
        let remote: Vec<_> =
            local.extract_if(.., |partition| self.is_proxy && !self.is_local(*partition)).collect();
        let execute = |partition| {
            self.execute(partition, command).map_ok(move |reply| reply.map(|reply| (partition, reply)))
        };
        let execute_local = async {
            let mut replies = Vec::with_capacity(local.len());
            for (position, partition) in local.iter().enumerate() {
                // Only counting is quick whatever the partition holds.
                if position > 0 && !matches!(command, KeyspaceCommand::Len) {
                    tokio::task::yield_now().await;
                }
                replies.extend(execute(*partition).await?);
            }
            Ok::<_, Error>(replies)
        };
        let (replies, remote_replies) = join(execute_local, join_all(remote.into_iter().map(execute))).await;
        let mut replies = replies?;
        for reply in remote_replies {
            replies.extend(reply?);
        }
        Ok(replies)
    }

    /// Returns the number of keys in each partition.
    async fn counts(&self) -> Result<impl Iterator<Item = (PartitionId, u64)>, Error> {
        let replies = self.execute_on_each(&KeyspaceCommand::Len).await?;
        Ok(replies.into_iter().filter_map(|(partition, reply)| match reply {
            KeyspaceReply::Count(count) => Some((partition, count)),
            _ => None,
        }))
    }

    /// Executes `FLUSHALL [ASYNC|SYNC]` or `FLUSHDB [ASYNC|SYNC]`. The two modes behave alike: the keys are gone before the
    /// reply is sent, and no partition stays locked while their memory is freed.
    async fn flush(&self) -> Result<Reply, Error> {
        let Request { spec, args, .. } = self.request;
        if !are_flush_options(&args[1..]) {
            return Err(Error::Syntax);
        }
        let is_all = spec.id == CommandId::Flushall;
        self.execute_on_each(if is_all { &KeyspaceCommand::Flush } else { &KeyspaceCommand::FlushDatabase })
            .await?;
        if is_all {
            self.persist_flush(None).await;
        }
        search::drop_indexes_after_flush(self.request).await?;
        Ok(Reply::ok())
    }

    /// Executes `KEYS pattern`.
    async fn keys(&self) -> Result<Reply, Error> {
        let command = KeyspaceCommand::Keys { pattern: self.request.args[1].clone() };
        let mut found = Vec::new();
        for (_, reply) in self.execute_on_each(&command).await? {
            if let KeyspaceReply::Keys(keys) = reply {
                found.extend(keys.into_iter().map(Reply::Bulk));
            }
        }
        Ok(Reply::Array(found))
    }

    /// Executes RANDOMKEY.
    async fn random_key(&self) -> Result<Reply, Error> {
        let (partitions, counts): (Vec<PartitionId>, Vec<u64>) = self.counts().await?.unzip();
        let total: u64 = counts.iter().sum();
        let key_index = self.request.server.context.random().checked_rem(total).unwrap_or(0);
        for index in random_key_order(&counts, key_index) {
            if let Some(KeyspaceReply::Key(Some(key))) =
                self.execute(partitions[index], &KeyspaceCommand::RandomKey).await?
            {
                return Ok(Reply::Bulk(key));
            }
        }
        Ok(Reply::Null)
    }
}

/// Executes DBSIZE, FLUSHALL, FLUSHDB, KEYS or RANDOMKEY.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let all = AllKeys::new(request);
    match request.spec.id {
        CommandId::Dbsize => Ok(Reply::Integer(all.counts().await?.map(|(_, count)| count as i64).sum())),
        CommandId::Flushall | CommandId::Flushdb => all.flush().await,
        CommandId::Keys => all.keys().await,
        CommandId::Randomkey => all.random_key().await,
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}
