//! PREDIS.LOOKUP, and the lookup of keys across the cluster on which the commands for ids also rely.

use super::arguments::{parse_keys, parse_rows};
use crate::{commands::Request, error::Error, proxy::Upstream};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_device::{Ring, RowWriter};
use predis_engine::{Atomicity, LookupRequest, LookupResult};
use predis_kernels::{Keys, MISSING, Rows};
use predis_resp::Reply;
use predis_shard::StoredString;
use predis_types::{Slot, key_slot};
use std::sync::atomic::Ordering::Relaxed;

/// Roughly how many keys are fetched from other nodes with one MGET, and at most how many bytes of rows.
const REMOTE_BATCH_KEYS: usize = 4096;
const REMOTE_BATCH_BYTES: usize = 64 << 20;

/// Executes `PREDIS.LOOKUP offset row-bytes key-lengths keys`. Writes each key's value to its row in the ring, and then
/// replies with the lengths of the values.
pub(super) async fn run(request: &Request<'_>, ring: &Ring) -> Result<Reply, Error> {
    let args = request.args;
    let keys = parse_keys(&args[3], &args[4])?;
    let rows = parse_rows(ring, &args[1], &args[2], keys.count())?;
    // With a row size of 0, the client only wants the lengths.
    let target = (rows.row_bytes > 0).then_some(Target { ring, rows, selection: None });
    let lengths = look_up(request, &keys, Atomicity::Partition, target).await?;
    Ok(Reply::Bulk(lengths.into_iter().flat_map(i32::to_le_bytes).collect()))
}

/// The rows that receive the values of a lookup; see [`RowWriter::new`].
pub(super) struct Target<'a> {
    pub(super) ring: &'a Ring,
    pub(super) rows: Rows,
    pub(super) selection: Option<&'a [usize]>,
}

/// Looks up keys on this node and on others, writes their rows, and returns the length of each key's string or [`MISSING`].
pub(super) async fn look_up(
    request: &Request<'_>,
    keys: &Keys,
    atomicity: Atomicity,
    target: Option<Target<'_>>,
) -> Result<Vec<i32>, Error> {
    let &Request { server, session, .. } = request;
    let mut writer = target.map(|Target { ring, rows, selection }| RowWriter::new(ring, rows, selection));
    let lookup = LookupRequest {
        tenant: session.tenant(),
        colocated_partition: session.colocated_partition(),
        keys,
        atomicity,
    };
    let LookupResult { lengths, host_keys, remote_keys } =
        server.context.engine.executor.look_up(lookup, writer.as_mut()).await?;
    let device_keys = keys.count() - host_keys - remote_keys.len();
    for (counter, keys) in server.looked_up.iter().zip([device_keys, host_keys, remote_keys.len()]) {
        counter.fetch_add(keys as u64, Relaxed);
    }
    if remote_keys.is_empty() {
        return Ok(lengths);
    }
    let upstream = server.proxy.upstream(session)?;
    let mut remote = RemoteLookup { upstream: &upstream, keys, writer, lengths };
    // The keys of a slot may have been written atomically, so they are read atomically, by one command.
    let slot = |index: usize| session.colocated_partition().is_none().then(|| key_slot(keys.get(index)));
    let mut by_slot: Vec<(Option<Slot>, usize)> =
        remote_keys.into_iter().map(|index| (slot(index), index)).collect();
    by_slot.sort_unstable();
    remote.fetch_all(&by_slot, atomicity).await?;
    Ok(remote.lengths)
}

/// Fetches the keys that other nodes serve, as the proxy does.
struct RemoteLookup<'a> {
    upstream: &'a Upstream,
    keys: &'a Keys,
    writer: Option<RowWriter<'a>>,
    lengths: Vec<i32>,
}

impl RemoteLookup<'_> {
    /// Fetches the keys in batches. `by_slot` has each key's slot and index, in ascending order.
    async fn fetch_all(
        &mut self,
        by_slot: &[(Option<Slot>, usize)],
        atomicity: Atomicity,
    ) -> Result<(), Error> {
        let row_bytes = self.writer.as_ref().map_or(1, RowWriter::row_bytes).max(1);
        let batch_keys = (REMOTE_BATCH_BYTES / row_bytes).clamp(1, REMOTE_BATCH_KEYS);
        let is_same_group =
            |a: &(Option<Slot>, _), b: &(Option<Slot>, _)| atomicity == Atomicity::Partition && a.0 == b.0;
        let mut groups = by_slot.chunk_by(is_same_group).peekable();
        while groups.peek().is_some() {
            let (mut values, mut lengths) = (Vec::new(), Vec::new());
            while let Some(group) = groups.next_if(|_| values.len() + lengths.len() < batch_keys) {
                // A length alone does not need the value to cross the network.
                let batch =
                    if self.writer.is_none() && group.len() == 1 { &mut lengths } else { &mut values };
                batch.extend(group.iter().map(|(_, index)| *index));
            }
            values.extend(self.fetch_lengths(lengths).await?);
            self.fetch_values(&values).await?;
        }
        Ok(())
    }

    /// Fetches the lengths of keys with STRLEN. Returns the keys of length 0, which may be either empty or missing.
    async fn fetch_lengths(&mut self, indexes: Vec<usize>) -> Result<Vec<usize>, Error> {
        let commands: Vec<[Bytes; 2]> =
            indexes.iter().map(|index| ["STRLEN".into(), self.keys.shared(*index)]).collect();
        let replies = join_all(commands.iter().map(|command| self.upstream.call(command))).await;
        let mut undecided = Vec::new();
        for (index, reply) in indexes.into_iter().zip(replies) {
            match reply {
                Reply::Integer(length @ 1..) => self.lengths[index] = length as i32,
                Reply::Error(line) if !line.starts_with("WRONGTYPE") => {
                    return Err(Error::Raw(line.to_string()));
                }
                _ => undecided.push(index),
            }
        }
        Ok(undecided)
    }

    /// Fetches the values of keys with MGET, and writes their rows.
    async fn fetch_values(&mut self, indexes: &[usize]) -> Result<(), Error> {
        if indexes.is_empty() {
            return Ok(());
        }
        let keys = indexes.iter().map(|index| self.keys.shared(*index));
        let values =
            match self.upstream.call(&["MGET".into()].into_iter().chain(keys).collect::<Vec<_>>()).await {
                Reply::Array(values) => values,
                Reply::Error(line) => return Err(Error::Raw(line.to_string())),
                _ => return Err(Error::Message("another node sent an unexpected reply")),
            };
        for (index, value) in indexes.iter().zip(values) {
            let value = if let Reply::Bulk(value) = value { Some(value) } else { None };
            self.lengths[*index] = value.as_ref().map_or(MISSING, |value| value.len() as i32);
            if let Some(writer) = &mut self.writer {
                writer.write(*index, value.map(StoredString::Shared), None);
            }
        }
        if let Some(writer) = &mut self.writer {
            writer.flush().await?;
        }
        Ok(())
    }
}
