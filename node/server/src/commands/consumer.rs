//! PREDIS.RING and PREDIS.LOOKUP: programs on this machine get batches of strings in memory that they share with the node.

use super::{Request, is};
use crate::error::Error;
use bytes::Bytes;
use predis_device::Ring;
use predis_engine::Found;
use predis_kernels::Keys;
use predis_resp::{Reply, parse_integer};
use predis_types::key_slot;
use std::{
    ops::RangeInclusive,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// How many keys a look-up may have, and how many bytes of them.
const MAX_KEYS: usize = 1 << 18;
const MAX_KEYS_BYTES: usize = 12 << 20;

/// So many keys of other nodes are asked for at a time.
const UPSTREAM_KEYS: usize = 4096;

fn broken(rule: impl ToString) -> Error {
    Error::Consumer(rule.to_string())
}

fn number(arg: &[u8], what: &str, range: RangeInclusive<u64>) -> Result<u64, Error> {
    let number = parse_integer(arg).ok_or(Error::NotAnInteger)?;
    let within = u64::try_from(number).ok().filter(|number| range.contains(number));
    within.ok_or_else(|| broken(format!("{what} must be {} to {}, got {number}", range.start(), range.end())))
}

/// `PREDIS.RING bytes [HOST]`: where it lies, its handle, and the GPU's PCI address.
pub(super) async fn ring(&Request { server, session, args, .. }: &Request<'_>) -> Result<Reply, Error> {
    if !session.is_local.load(Relaxed) {
        return Err(broken("a ring is for programs on the node's machine: connect to its unixsocket"));
    }
    if session.ring.load().is_some() {
        return Err(broken("this connection has a ring already"));
    }
    let device = match &args[2..] {
        [] => server.context.engine.partitions.device(),
        [option] if is(option, "HOST") => None,
        _ => return Err(Error::Syntax),
    };
    let bytes = number(&args[1], "the bytes of a ring", 1..=1 << 40)?;
    let (ring, handle) = server.context.rings.open(bytes, device).await.map_err(broken)?;
    session.ring.store(Some(Arc::new(ring)));
    let (place, bus_id) =
        device.map_or(("host", String::new()), |device| ("cuda", device.about().bus_id.clone()));
    Ok(Reply::Array(vec![Reply::text(place), Reply::Bulk(handle), Reply::Bulk(bus_id.into())]))
}

/// `PREDIS.LOOKUP offset row-bytes key-lengths keys`: the strings' lengths, once their rows are in the ring.
pub(super) async fn look_up(request: &Request<'_>) -> Result<Reply, Error> {
    let &Request { server, session, args, .. } = request;
    if session.database() != predis_types::Database::FIRST {
        return Err(Error::Plain("PREDIS.LOOKUP reads database 0 only"));
    }
    let ring = session
        .ring
        .load_full()
        .ok_or_else(|| broken("this connection has no ring: send PREDIS.RING first"))?;
    let offset = number(&args[1], "the offset", 0..=ring.bytes())?;
    let row_bytes = number(&args[2], "the bytes of a row", 0..=Ring::MAX_ROW_BYTES.into())? as u32;
    let (count, bytes) = (args[3].len() / 2, args[4].len());
    if count > MAX_KEYS || bytes > MAX_KEYS_BYTES {
        return Err(broken(format!(
            "a look-up may have {MAX_KEYS} keys in {MAX_KEYS_BYTES} bytes, got {count} in {bytes}"
        )));
    }
    let keys = Keys::new(args[3].clone(), args[4].clone()).map_err(broken)?;
    let rows = ring.rows(offset, row_bytes, count).ok_or_else(|| {
        broken(format!(
            "{count} rows of {row_bytes} bytes from {offset} on do not fit a ring of {}",
            ring.bytes()
        ))
    })?;
    let rows = Some(rows).filter(|_| row_bytes > 0);
    let by_device = rows.is_none() || ring.is_on_device();
    let mut found = server
        .context
        .engine
        .executor
        .look_up((session.tenant(), session.home()), &keys, (by_device, rows))
        .await;
    let (by_host, elsewhere) = (found.rows.len(), found.elsewhere.len());
    for (sum, keys) in server.looked_up.iter().zip([count - by_host - elsewhere, by_host, elsewhere]) {
        sum.fetch_add(keys as u64, Relaxed);
    }
    if let Some(error) = ask_others(request, &keys, &mut found).await? {
        return Ok(error);
    }
    if let Some(rows) = rows {
        found.rows.sort_unstable_by_key(|(row, _)| *row);
        ring.fill(rows, &found.rows).await.map_err(broken)?;
    }
    Ok(Reply::Bulk(found.lengths.into_iter().flat_map(i32::to_le_bytes).collect()))
}

/// Gets the keys of other nodes as the proxy does; the error that one of them gave.
async fn ask_others(request: &Request<'_>, keys: &Keys, found: &mut Found) -> Result<Option<Reply>, Error> {
    let slot = |index: &usize| request.session.home().is_none().then(|| key_slot(keys.get(*index)));
    let mut indexes = std::mem::take(&mut found.elsewhere);
    indexes.sort_by_cached_key(slot);
    let mut left = &indexes[..];
    while let Some(last) = left.get(UPSTREAM_KEYS).or(left.last()) {
        // The keys of a slot stay together: they may have changed together.
        let (some, later) = left.split_at(left.partition_point(|index| slot(index) <= slot(last)));
        let args: Vec<Bytes> =
            ["MGET".into()].into_iter().chain(some.iter().map(|index| keys.shared(*index))).collect();
        let strings = match request.server.proxy.upstream(request.session)?.call(&args).await {
            Reply::Array(strings) => strings,
            error => return Ok(Some(error)),
        };
        for (index, string) in some.iter().zip(strings) {
            found.put(*index, if let Reply::Bulk(string) = string { Some(string) } else { None });
        }
        left = later;
    }
    Ok(None)
}
