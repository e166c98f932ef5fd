//! PREDIS.PUT and PREDIS.PUTIDS, which store rows of the ring as strings.
//!
//! Where possible, the GPU copies rows from the ring by itself. All others are read into host memory and written with MSET,
//! on this node or on the key's primary. Each key is written atomically, and of two rows with the same key the later wins.

use super::arguments::{Ids, parse_in_range, parse_keys, parse_rows};
use crate::{
    commands::{Request, is_keyword},
    error::Error,
    proxy,
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_device::{DeviceQueue, Ring, Ticket};
use predis_engine::{DevicePut, OwnedCommand};
use predis_kernels::{Keys, Rows};
use predis_resp::{Reply, lookup};
use predis_types::PartitionId;

/// One step reads at most this many rows into host memory and, unless it reads only one, this many bytes.
const MAX_STEP_ROWS: usize = 4096;
const MAX_STEP_BYTES: usize = 4 << 20;

/// The longest time to live. It is far from overflowing when the current time is added.
const MAX_TTL_MS: u64 = 1 << 62;

/// Executes `PREDIS.PUT offset row-bytes key-lengths keys [PX milliseconds]`.
pub(super) async fn keys(request: &Request<'_>, ring: &Ring) -> Result<Reply, Error> {
    let args = request.args;
    let keys = parse_keys(&args[3], &args[4])?;
    let rows = parse_rows(ring, &args[1], &args[2], keys.count())?;
    Put { request, ring, keys: &keys, rows, ttl_ms: parse_ttl(&args[5..])? }.run().await?;
    Ok(Reply::ok())
}

/// Executes `PREDIS.PUTIDS prefix count ids-offset rows-offset row-bytes [PX milliseconds]`.
pub(super) async fn ids(request: &Request<'_>, ring: &Ring) -> Result<Reply, Error> {
    let args = request.args;
    let ids = Ids::parse(ring, args)?;
    let rows = parse_rows(ring, &args[4], &args[5], ids.count)?;
    let ttl_ms = parse_ttl(&args[6..])?;
    for items in ids.steps() {
        let rows = Rows { offset: rows.start(items.start), ..rows };
        Put { request, ring, keys: &ids.keys(items).await?, rows, ttl_ms }.run().await?;
    }
    Ok(Reply::ok())
}

fn parse_ttl(options: &[Bytes]) -> Result<Option<u64>, Error> {
    match options {
        [] => Ok(None),
        [option, ttl_ms] if is_keyword(option, "PX") => {
            parse_in_range(ttl_ms, "the time to live in milliseconds", 1..=MAX_TTL_MS).map(Some)
        }
        _ => Err(Error::Syntax),
    }
}

/// Rows to store, and their keys.
struct Put<'a> {
    request: &'a Request<'a>,
    ring: &'a Ring,
    keys: &'a Keys,
    rows: Rows,
    ttl_ms: Option<u64>,
}

impl Put<'_> {
    async fn run(&self) -> Result<(), Error> {
        let &Request { server, session, .. } = self.request;
        let all = (0..self.keys.count()).collect();
        let mut groups =
            server.context.engine.executor.group_by_partition(session.colocated_partition(), self.keys, all);
        if let Some(device) = self.ring.copying_device() {
            let mut copies = Ticket::default();
            let result = self.store_within_device(device, &mut groups, &mut copies).await;
            // The consumer may overwrite the rows after any reply, including an error.
            device.redeem(copies).await.map_err(super::consumer_error)?;
            result?;
        }
        let remaining: Vec<(PartitionId, usize)> = groups
            .iter()
            .flat_map(|(partition, indexes)| indexes.iter().map(|index| (*partition, *index)))
            .collect();
        let step_rows = (MAX_STEP_BYTES / (self.rows.row_bytes as usize).max(1)).clamp(1, MAX_STEP_ROWS);
        for step in remaining.chunks(step_rows) {
            self.store_through_host(step).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Stores the rows that need not pass through the host, and removes them from `groups`.
    async fn store_within_device(
        &self,
        device: &DeviceQueue,
        groups: &mut [(PartitionId, Vec<usize>)],
        copies: &mut Ticket,
    ) -> Result<(), Error> {
        let &Request { server, session, .. } = self.request;
        let put = DevicePut {
            caller: session.caller(),
            device,
            keys: self.keys,
            rows: self.rows,
            ttl_ms: self.ttl_ms,
        };
        for (partition, indexes) in groups.iter_mut().filter(|(partition, _)| self.is_local(*partition)) {
            session.record_writes([*partition].into_iter());
            let stored =
                server.context.engine.executor.put_from_device(put, *partition, indexes, copies).await;
            indexes.drain(..stored.map_err(|_| Error::Unacknowledged)?);
        }
        Ok(())
    }

    /// Reads rows, each given by its key's partition and its index, and writes them with one command for each partition.
    async fn store_through_host(&self, rows: &[(PartitionId, usize)]) -> Result<(), Error> {
        let mut values =
            self.ring.read(rows.iter().map(|(_, index)| self.rows.row(*index))).await?.into_iter();
        let write = |group: &[(PartitionId, usize)]| {
            let pairs = group
                .iter()
                .zip(&mut values)
                .flat_map(|((_, index), value)| [self.keys.shared(*index), value]);
            let args = match self.ttl_ms {
                None => ["MSET".into()].into_iter().chain(pairs).collect(),
                Some(ttl_ms) => {
                    let head = ["MSETEX".into(), group.len().to_string().into()];
                    head.into_iter().chain(pairs).chain(["PX".into(), ttl_ms.to_string().into()]).collect()
                }
            };
            self.write(group[0].0, args)
        };
        let writes: Vec<_> = rows.chunk_by(|a, b| a.0 == b.0).map(write).collect();
        join_all(writes).await.into_iter().collect()
    }

    /// Executes a write on the primary of its partition.
    async fn write(&self, partition: PartitionId, args: Vec<Bytes>) -> Result<(), Error> {
        let &Request { server, session, .. } = self.request;
        let command = OwnedCommand { spec: lookup(&args)?, args };
        let (reply, _) = proxy::call_primary(server, session, partition, command).await;
        if let Reply::Error(line) = reply { Err(Error::Raw(line.to_string())) } else { Ok(()) }
    }

    fn is_local(&self, partition: PartitionId) -> bool {
        let context = &self.request.server.context;
        context.topology.load().primary(partition) == Some(context.node())
    }
}
