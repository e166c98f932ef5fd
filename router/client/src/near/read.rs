//! A read of a whole value through the near cache.

use super::{
    Near,
    store::{Copy, Fetched, Lookup},
};
use crate::{
    call::{Call, Place},
    core::{Core, note},
    error::CallError,
    upstream::Mode,
};
use bytes::{Bytes, BytesMut};
use predis_resp::{CommandId, FOR_EVER, Protocol, Reply, ReplyDecoder};
use predis_types::{Epoch, PartitionId};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Returns the value of a key from the cache, or else from its primary. Concurrent misses share one request. If that request
/// fails, each reader makes an ordinary call, which follows redirects and retries.
pub(crate) async fn read(
    core: &Core,
    near: &Near,
    partition: PartitionId,
    place: Place,
    call: &Call<'_>,
    limit: Duration,
) -> Result<Reply, CallError> {
    let began = Instant::now();
    let deadline = began + limit;
    let late = |_| CallError::Deadline { limit, last: None };
    loop {
        let epoch =
            core.routing().view.topology.owner(partition).map(|owner| owner.epoch).unwrap_or_default();
        let fetched = match near.store.lookup(call.spec.id, call.args[1], epoch, began) {
            Lookup::Hit(value) => return decode(call, value),
            Lookup::Join(mut joined) => {
                let fetched =
                    async { joined.wait_for(Option::is_some).await.ok().and_then(|fetched| fetched.clone()) };
                Box::pin(timeout_at(deadline, fetched)).await.map_err(late)?
            }
            Lookup::Miss(ticket) => {
                let asked_at = Instant::now();
                let asked = Box::pin(timeout_at(deadline, ask(core, near, partition, epoch, call))).await;
                let Some((reply, copy)) = asked.map_err(late)? else {
                    ticket.share(Fetched::Failed);
                    break;
                };
                let trusted_until = asked_at + near.settings.trust;
                let expires_at = copy.as_ref().and_then(|copy| copy.expires_at);
                let fresh_until = expires_at.map_or(trusted_until, |at| at.min(trusted_until));
                if let Some(copy) = copy {
                    ticket.keep(copy);
                }
                ticket.share(Fetched::Reply { reply: reply.clone(), fresh_until });
                return Ok(reply);
            }
        };
        match fetched {
            Some(Fetched::Reply { reply, fresh_until }) if began < fresh_until => return Ok(reply),
            Some(Fetched::Reply { .. } | Fetched::Failed) => break,
            // The task that made the request was cancelled.
            None => {}
        }
    }
    Box::pin(core.call(place, call, deadline.saturating_duration_since(Instant::now()))).await
}

/// Converts a cached value to the reply of the call.
fn decode(call: &Call<'_>, value: Bytes) -> Result<Reply, CallError> {
    if call.spec.id == CommandId::Get {
        return Ok(Reply::Bulk(value));
    }
    let reply = ReplyDecoder::default().decode(&mut value.into());
    reply.ok().flatten().ok_or(CallError::Unexpected(call.spec.name))
}

/// Asks the primary for the value and for how long it lasts; `None` when that is no answer.
async fn ask(
    core: &Core,
    near: &Near,
    partition: PartitionId,
    epoch: Epoch,
    call: &Call<'_>,
) -> Option<(Reply, Option<Copy>)> {
    let upstream = core.routing().primary(partition)?;
    let connection = upstream.connection(Mode::Tracked, usize::from(partition.0)).await.ok()?;
    let asked_at = Instant::now();
    let commands: [Vec<&[u8]>; 2] = [call.args.to_vec(), vec![b"PTTL", call.args[1]]];
    let due = asked_at + core.reach.silence_limit.get();
    let mut answers = connection.send_run(&commands, due).await.ok()?.into_iter();
    let value = answers.next()?.await.ok()?.ok()?;
    let left = answers.next()?.await.ok()?.ok()?;
    note(&upstream, &connection, &value);
    if value.is_error() {
        return None;
    }
    let source = connection.source()?;
    source.proved(partition.0, asked_at, near.settings.trust);
    let expires_at = match left {
        Reply::Integer(-1) => None,
        // As if it had been asked right away: too early rather than too late.
        Reply::Integer(ms @ 0..) => Some(asked_at + Duration::from_millis(ms.unsigned_abs()).min(FOR_EVER)),
        _ => return Some((value, None)),
    };
    let copy = match &value {
        // What was read shares its memory with everything that was read with it.
        Reply::Bulk(bytes) => Some(Bytes::copy_from_slice(bytes)),
        Reply::Map(_) | Reply::Set(_) => {
            let mut encoded = BytesMut::new();
            value.encode(Protocol::Resp3, &mut encoded);
            Some(Bytes::copy_from_slice(&encoded))
        }
        _ => None,
    };
    Some((
        value,
        copy.map(|value| Copy { value, command: call.spec.id, epoch, expires_at, source: source.clone() }),
    ))
}
