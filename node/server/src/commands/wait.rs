//! WAIT: until so many replicas have what this connection wrote, wherever that was, or the node stops.

use super::Request;
use crate::{error::Error, session::ListenerKind};
use predis_engine::{Engine, Holders};
use predis_resp::{Reply, parse_integer};
use predis_types::{Epoch, PartitionId, Sequence};
use std::{pin::pin, time::Duration};

/// `WAIT numreplicas timeout`, in milliseconds, 0 for as long as it takes: the number of replicas that have everything.
/// It is the smallest over the partitions written to, but for those of which an earlier WAIT said that every replica has
/// everything; one that is another node's by now has none, and is told of once.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    if request.session.listener == ListenerKind::Proxy {
        // What was written may be on other nodes.
        return Err(Error::NotHere(request.spec.name));
    }
    let number = |at: usize| parse_integer(&request.args[at]);
    let wanted = number(1).ok_or(Error::NotAnInteger)?;
    let timeout_ms = number(2).ok_or(Error::TimeoutNotAnInteger)?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| Error::TimeoutNegative)?;
    let engine = &request.server.context.engine;
    let mut written = request.session.take_written();
    let mut over = pin!(async {
        match timeout_ms {
            0 => std::future::pending::<()>().await,
            limit => tokio::time::sleep(Duration::from_millis(limit)).await,
        }
    });
    let mut late = false;
    loop {
        let mut heard = pin!(engine.replication.heard());
        // Listens before it looks, so that no answer falls in between.
        heard.as_mut().enable();
        let found: Vec<Option<Holders>> =
            written.iter_mut().map(|(id, at)| holders(engine, *id, at)).collect();
        let count = found.iter().map(|found| found.map_or(0, |holders| holders.count)).min();
        // Without a write there is nothing to wait for.
        let count = count.unwrap_or_else(|| engine.replication.replica_count()) as i64;
        if late || count >= wanted || written.is_empty() || found.contains(&None) {
            for ((id, at), found) in written.iter().zip(&found) {
                if let (Some(at), Some(Holders { are_all: false, .. })) = (at, found) {
                    request.session.note_lacking(*id, *at);
                }
            }
            return Ok(Reply::Integer(count));
        }
        engine.replication.hurry();
        tokio::select! {
            () = &mut over => late = true,
            () = request.session.stops() => late = true,
            () = heard => {}
        }
    }
}

/// Who has everything up to a change; up to the last one where none is known, or this node leads in another epoch by now.
fn holders(engine: &Engine, id: PartitionId, at: &mut Option<(Epoch, Sequence)>) -> Option<Holders> {
    let known = at.and_then(|(epoch, at)| engine.replication.holders(id, epoch, at));
    known.or_else(|| {
        *at = engine.replication.last_change(id);
        at.and_then(|(epoch, at)| engine.replication.holders(id, epoch, at))
    })
}
