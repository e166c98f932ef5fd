//! The commands by which programs on the node's machine read and write batches of strings through shared memory.
//!
//! A program first creates a *ring*, a buffer in host or GPU memory that it shares with the node. Each command then names
//! places in the ring: one fixed-size *row* per key, and for keys that are formed from ids, the ids and a mask.

mod arguments;
mod ids;
mod lookup;
mod put;

use super::{Request, is_keyword};
use crate::error::Error;
use arguments::parse_in_range;
use predis_device::{Placement, RingError};
use predis_resp::{CommandId, Reply};
use predis_types::Database;
use std::sync::Arc;

/// Wraps a message in the error type of these commands.
fn consumer_error(message: impl ToString) -> Error {
    Error::Ring(message.to_string())
}

impl From<RingError> for Error {
    fn from(error: RingError) -> Error {
        consumer_error(error)
    }
}

/// Returns true if a command first waits for the consumer's GPU stream, which can take arbitrarily long.
pub(crate) fn waits_for_consumer(command: CommandId) -> bool {
    use CommandId::*;
    matches!(command, PredisLookupids | PredisContainsids | PredisPut | PredisPutids)
}

/// Executes one of the commands.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    use CommandId::*;
    let &Request { session, spec, .. } = request;
    if spec.id == PredisRing {
        return open_ring(request).await;
    }
    if session.database() != Database::FIRST {
        let verb = if spec.may_write() { "writes" } else { "reads" };
        return Err(consumer_error(format!("{} {verb} database 0 only", spec.name.to_uppercase())));
    }
    let ring = session.ring.load_full();
    let ring = &*ring.ok_or_else(|| consumer_error("this connection has no ring: send PREDIS.RING first"))?;
    if waits_for_consumer(spec.id) {
        ring.wait_for_consumer().await?;
    }
    match spec.id {
        PredisEvent => Ok(Reply::Bulk(ring.open_event().await?)),
        PredisLookup => lookup::run(request, ring).await,
        PredisLookupids | PredisContainsids => ids::run(request, ring).await,
        PredisPut => put::keys(request, ring).await,
        PredisPutids => put::ids(request, ring).await,
        _ => Err(Error::Unsupported(spec.name)),
    }
}

/// Executes `PREDIS.RING bytes [HOST] [MEMFD]`, which creates the connection's ring. The reply holds the ring's location
/// (`cuda`, `host` or `memfd`), the handle by which the client maps it, and the GPU's PCI address.
async fn open_ring(&Request { server, session, args, .. }: &Request<'_>) -> Result<Reply, Error> {
    let Some(descriptors) = session.descriptors.get() else {
        return Err(consumer_error(
            "PREDIS.RING is only available on the node's machine: connect to the node's unixsocket",
        ));
    };
    if session.ring.load().is_some() {
        return Err(consumer_error("this connection already has a ring"));
    }
    let [wants_host, takes_memfd] =
        ["HOST", "MEMFD"].map(|word| args[2..].iter().any(|arg| is_keyword(arg, word)));
    if args.len() != 2 + usize::from(wants_host) + usize::from(takes_memfd) {
        return Err(Error::Syntax);
    }
    let bytes = parse_in_range(&args[1], "the ring size in bytes", 1..=1 << 40)?;
    let device = server.context.engine.partitions.device();
    let (placement, location, bus_id) = match device.filter(|_| !wants_host) {
        Some(device) => (Placement::Device(device), "cuda", device.about().bus_id.clone()),
        None if takes_memfd => (Placement::Memfd, "memfd", String::new()),
        None => (Placement::File, "host", String::new()),
    };
    let (mut ring, handle) = server.context.rings.open(bytes, placement).await?;
    if let Some(device) = device
        && let Err(error) = ring.register(device).await
    {
        tracing::warn!(%error, "values are copied between the GPU and this ring through staging, which is slower");
    }
    session.ring.store(Some(Arc::new(ring)));
    if let Some(descriptor) = handle.descriptor {
        descriptors.attach(descriptor);
    }
    Ok(Reply::Array(vec![Reply::text(location), Reply::Bulk(handle.bytes), Reply::Bulk(bus_id.into())]))
}
