//! PREDIS.RING and PREDIS.LOOKUP, which deliver batches of string values to programs on the node's machine.
//!
//! A program first creates a *ring*, a buffer in host or GPU memory that it shares with the node. Each lookup then
//! writes one fixed-size *row* per key into the ring.

use super::{Request, is_keyword};
use crate::error::Error;
use bytes::Bytes;
use predis_device::Ring;
use predis_engine::{LookupRequest, LookupResult};
use predis_kernels::Keys;
use predis_resp::{Reply, parse_integer};
use predis_types::key_slot;
use std::{
    ops::RangeInclusive,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// The maximum number of keys in one lookup.
const MAX_KEYS: usize = 1 << 18;
/// The maximum total size of the keys in one lookup, including their padding.
const MAX_TOTAL_KEY_BYTES: usize = 12 << 20;

/// Roughly how many keys are fetched from other nodes with one MGET.
const REMOTE_BATCH_KEYS: usize = 4096;

/// Wraps a message in the error type of PREDIS.RING and PREDIS.LOOKUP.
fn consumer_error(message: impl ToString) -> Error {
    Error::Ring(message.to_string())
}

/// Parses an integer argument that must be within `range`. The error message calls the argument `name`.
fn parse_in_range(arg: &[u8], name: &str, range: RangeInclusive<u64>) -> Result<u64, Error> {
    let number = parse_integer(arg).ok_or(Error::NotAnInteger)?;
    let in_range = u64::try_from(number).ok().filter(|number| range.contains(number));
    in_range.ok_or_else(|| {
        consumer_error(format!("{name} must be between {} and {}, got {number}", range.start(), range.end()))
    })
}

/// Executes `PREDIS.RING bytes [HOST]`, which creates the connection's ring. The reply holds the ring's location
/// (`cuda` or `host`), the handle by which the client maps it, and the GPU's PCI address.
pub(super) async fn ring(&Request { server, session, args, .. }: &Request<'_>) -> Result<Reply, Error> {
    if !session.is_local.load(Relaxed) {
        return Err(consumer_error(
            "PREDIS.RING is only available on the node's machine: connect to the node's unixsocket",
        ));
    }
    if session.ring.load().is_some() {
        return Err(consumer_error("this connection already has a ring"));
    }
    let device = match &args[2..] {
        [] => server.context.engine.partitions.device(),
        [option] if is_keyword(option, "HOST") => None,
        _ => return Err(Error::Syntax),
    };
    let bytes = parse_in_range(&args[1], "the ring size in bytes", 1..=1 << 40)?;
    let (ring, handle) = server.context.rings.open(bytes, device).await.map_err(consumer_error)?;
    session.ring.store(Some(Arc::new(ring)));
    let (location, bus_id) =
        device.map_or(("host", String::new()), |device| ("cuda", device.about().bus_id.clone()));
    Ok(Reply::Array(vec![Reply::text(location), Reply::Bulk(handle), Reply::Bulk(bus_id.into())]))
}

/// Executes `PREDIS.LOOKUP offset row-bytes key-lengths keys`. Writes each key's value to its row in the ring, and then
/// replies with the lengths of the values.
pub(super) async fn lookup(request: &Request<'_>) -> Result<Reply, Error> {
    let &Request { server, session, args, .. } = request;
    if session.database() != predis_types::Database::FIRST {
        return Err(Error::Message("PREDIS.LOOKUP reads database 0 only"));
    }
    let ring = session
        .ring
        .load_full()
        .ok_or_else(|| consumer_error("this connection has no ring: send PREDIS.RING first"))?;
    let offset = parse_in_range(&args[1], "the offset", 0..=ring.bytes())?;
    let row_bytes = parse_in_range(&args[2], "the row size in bytes", 0..=Ring::MAX_ROW_BYTES.into())? as u32;
    // Each key length is a `u16`.
    let count = args[3].len() / 2;
    let bytes = args[4].len();
    if count > MAX_KEYS || bytes > MAX_TOTAL_KEY_BYTES {
        return Err(consumer_error(format!(
            "a lookup is limited to {MAX_KEYS} keys and {MAX_TOTAL_KEY_BYTES} bytes of keys, \
             got {count} keys and {bytes} bytes"
        )));
    }
    let keys = Keys::new(args[3].clone(), args[4].clone()).map_err(consumer_error)?;
    let rows = ring.rows(offset, row_bytes, count).ok_or_else(|| {
        consumer_error(format!(
            "{count} rows of {row_bytes} bytes at offset {offset} do not fit in the ring of {} bytes",
            ring.bytes()
        ))
    })?;
    // With a row size of 0, the client only wants the lengths.
    let rows = Some(rows).filter(|_| row_bytes > 0);
    let lookup = LookupRequest {
        tenant: session.tenant(),
        colocated_partition: session.colocated_partition(),
        keys: &keys,
        use_device: rows.is_none() || ring.is_on_device(),
        rows,
    };
    let mut found = server.context.engine.executor.look_up(lookup).await;
    let from_host = found.rows.len();
    let remote = found.remote_keys.len();
    for (counter, keys) in server.looked_up.iter().zip([count - from_host - remote, from_host, remote]) {
        counter.fetch_add(keys as u64, Relaxed);
    }
    if let Some(error) = fetch_remote_keys(request, &keys, &mut found).await? {
        return Ok(error);
    }
    // Write the rows that the device has not written itself.
    if let Some(rows) = rows {
        found.rows.sort_unstable_by_key(|(row, _)| *row);
        ring.fill(rows, &found.rows).await.map_err(consumer_error)?;
    }
    Ok(Reply::Bulk(found.lengths.into_iter().flat_map(i32::to_le_bytes).collect()))
}

/// Fetches the keys that other nodes serve, as the proxy does, and adds their values to `found`. If a node replies with
/// an error, returns that reply.
async fn fetch_remote_keys(
    request: &Request<'_>,
    keys: &Keys,
    found: &mut LookupResult,
) -> Result<Option<Reply>, Error> {
    let slot =
        |index: &usize| request.session.colocated_partition().is_none().then(|| key_slot(keys.get(*index)));
    let mut indexes = std::mem::take(&mut found.remote_keys);
    indexes.sort_by_cached_key(slot);
    let mut remaining = &indexes[..];
    while let Some(last) = remaining.get(REMOTE_BATCH_KEYS).or(remaining.last()) {
        // Keep the keys of a slot in one batch: they may have been written atomically, so they must be read atomically.
        let (batch, rest) = remaining.split_at(remaining.partition_point(|index| slot(index) <= slot(last)));
        let args: Vec<Bytes> =
            ["MGET".into()].into_iter().chain(batch.iter().map(|index| keys.shared(*index))).collect();
        let values = match request.server.proxy.upstream(request.session)?.call(&args).await {
            Reply::Array(values) => values,
            error => return Ok(Some(error)),
        };
        for (index, value) in batch.iter().zip(values) {
            found.put(*index, if let Reply::Bulk(value) = value { Some(value) } else { None });
        }
        remaining = rest;
    }
    Ok(None)
}
