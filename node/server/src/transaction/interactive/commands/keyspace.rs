//! DBSIZE, FLUSHALL, FLUSHDB, KEYS, RANDOMKEY and SCAN in a script or a transaction. All but SCAN keep a lock on every
//! key that they may see.

use super::ensure_success;
use crate::{
    commands::are_flush_options,
    error::Error,
    transaction::{interactive::Interactive, locking::Failure},
};
use bytes::Bytes;
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Reply};
use predis_router::random_key_order;
use predis_shard::ScanOptions;
use predis_types::{PartitionId, ScanCursor};

/// The number of partitions that one SCAN visits at most.
const SCAN_PARTITIONS: usize = 64;

fn count_of(reply: &Reply) -> u64 {
    if let Reply::Integer(count) = reply { count.unsigned_abs() } else { 0 }
}

fn elements_of(reply: Reply) -> Vec<Reply> {
    if let Reply::Array(elements) = reply { elements } else { Vec::new() }
}

impl Interactive<'_> {
    /// Executes a command on all of the tenant's keys.
    pub(super) async fn execute_on_all_keys(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        match original.spec.id {
            CommandId::Scan => self.scan(original).await,
            CommandId::Randomkey => self.random_key(original).await,
            CommandId::Dbsize => {
                let counts = self.on_every_partition(original).await?;
                Ok(Reply::Integer(counts.iter().map(count_of).sum::<u64>() as i64))
            }
            CommandId::Keys => {
                let lists = self.on_every_partition(original).await?;
                Ok(Reply::Array(lists.into_iter().flat_map(elements_of).collect()))
            }
            _ if are_flush_options(&original.args[1..]) => {
                self.on_every_partition(original).await.map(|_| Reply::ok())
            }
            _ => Err(Error::Syntax.into()),
        }
    }

    async fn on_every_partition(&mut self, command: &OwnedCommand) -> Result<Vec<Reply>, Failure> {
        let commands = self.partitions().iter().map(|partition| (partition, command.clone())).collect();
        self.on_partitions(commands).await
    }

    async fn on_partitions(
        &mut self,
        commands: Vec<(PartitionId, OwnedCommand)>,
    ) -> Result<Vec<Reply>, Failure> {
        self.call_on(commands, self.options()).await?.into_iter().map(ensure_success).collect()
    }

    /// Draws a partition by its number of keys, and then one of its keys.
    async fn random_key(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let mut counts: Vec<u64> =
            self.on_every_partition(&OwnedCommand::new("DBSIZE", [])).await?.iter().map(count_of).collect();
        while let total @ 1.. = counts.iter().sum::<u64>() {
            let index = random_key_order(&counts, self.server().context.random() % total)[0];
            let key = self.on_partitions(vec![(PartitionId(index as u16), original.clone())]).await?.pop();
            match key {
                // All keys of the partition have expired.
                Some(Reply::Null) | None => counts[index] = 0,
                Some(key) => return Ok(key),
            }
        }
        Ok(Reply::Null)
    }

    /// Scans one partition after another, until one is unfinished or there are COUNT keys.
    async fn scan(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let cursor = ScanCursor::parse(&original.args[1]).ok_or(Error::InvalidCursor)?;
        let count = match ScanOptions::parse(&original.args[2..]) {
            Ok(options) => options.count,
            Err(error) => return Ok(error),
        };
        let mut ahead =
            self.partitions().iter().filter(|partition| *partition >= cursor.partition).collect::<Vec<_>>();
        ahead.truncate(SCAN_PARTITIONS + 1);
        let mut scan = original.clone();

        let mut keys = Vec::new();
        let mut next = Reply::bulk("0");
        for (index, partition) in ahead.iter().enumerate().take(SCAN_PARTITIONS) {
            let page = ensure_success(self.call_and_lock(*partition, &scan).await?)?;
            scan.args[1] = "0".into();
            let [position, found] =
                <[Reply; 2]>::try_from(elements_of(page)).map_err(|_| Failure::Ambiguous)?;
            keys.extend(elements_of(found));
            if position != Reply::Bulk(Bytes::from_static(b"0")) {
                next = position;
                break;
            }
            let following =
                ahead.get(index + 1).map(|partition| ScanCursor { partition: *partition, position: 0 });
            next = Reply::bulk(following.unwrap_or_default().number().to_string());
            if keys.len() >= count {
                break;
            }
        }
        Ok(Reply::Array(vec![next, Reply::Array(keys)]))
    }
}
