//! XCLAIM and XAUTOCLAIM: pending entries change their consumer.

use predis_resp::{Reply, parse_integer};

use super::groups::see;
use super::layout::{Edit, Group, Id, Pending, Stream};
use super::{STREAM, find_group, lookup, parse_id, parse_range, quoted, say_entry, say_id};
use crate::commands::{at_least, ensure, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

/// XAUTOCLAIM looks at so many entries for each that it may claim.
const LOOKS: usize = 10;

/// What is asked for, and what has come of it so far.
#[derive(Default)]
struct Claim<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    now_ms: u64,
    least_idle_ms: u64,
    delivered_ms: u64,
    deliveries: Option<u64>,
    forces: bool,
    says_ids: bool,
    claimed: Vec<Reply>,
    deleted: Vec<Reply>,
    edit: Edit,
}

fn number(text: &[u8], what: &str, request: &Request<'_>) -> Result<i64, CommandError> {
    parse_integer(text).ok_or_else(|| {
        CommandError::Worded(format!(
            "ERR Invalid {what} argument for {}",
            request.command.name.to_uppercase()
        ))
    })
}

impl<'a> Claim<'a> {
    /// `key group consumer min-idle-time`
    fn new(request: &Request<'a>, now_ms: u64) -> Result<Claim<'a>, CommandError> {
        super::ensure_short_names(request.args[2], request.args[3])?;
        let least_idle_ms = number(request.args[4], "min-idle-time", request)?.max(0) as u64;
        Ok(Claim {
            group: request.args[2],
            consumer: request.args[3],
            now_ms,
            least_idle_ms,
            delivered_ms: now_ms,
            ..Claim::default()
        })
    }

    fn take(&mut self, stream: Stream<'_>, id: Id) {
        let (old, entry) = (stream.pending(self.group, id), stream.entry(id));
        if entry.is_none() {
            self.edit.pending(self.group, old, None);
            self.deleted.push(say_id(id));
        } else if old.map_or(self.forces, |old| old.is_idle(self.now_ms, self.least_idle_ms)) {
            let deliveries = self.deliveries.unwrap_or(match (old, self.says_ids) {
                (Some(old), true) => old.deliveries,
                (Some(old), false) => old.next_delivery(),
                (None, true) => 1,
                (None, false) => 2,
            });
            self.edit.pending(
                self.group,
                old,
                Some(Pending { id, delivered_ms: self.delivered_ms, deliveries, consumer: self.consumer }),
            );
            self.claimed.push(if self.says_ids { say_id(id) } else { say_entry(stream, id, entry) });
        }
    }

    fn commit(&mut self, store: &mut Store<'_>, request: &Request<'_>) -> Result<(), CommandError> {
        see(
            lookup(store, request)?,
            (self.group, self.consumer),
            self.now_ms,
            !self.claimed.is_empty(),
            &mut self.edit,
        );
        store.edit_packed(request.key(), STREAM, &self.edit.0).map(drop)
    }
}

/// `XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]`
pub(crate) fn claim(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (now_ms, stream) = (store.activity_ms(), lookup(store, request)?);
    let group = find_group(stream, request, request.args[1], request.args[2])?;
    let mut claim = Claim::new(request, now_ms)?;
    let ids: Vec<Id> = request.args[5..].iter().map_while(|id| parse_id(id, 0).ok()).collect();
    let args = &mut &request.args[5 + ids.len()..];
    // A time that cannot be counts as now.
    let time = |at_ms: i64| (at_ms as u64).min(now_ms);
    while let Ok(option) = next(args) {
        match (&*word(option), args.len()) {
            (b"FORCE", _) => claim.forces = true,
            (b"JUSTID", _) => claim.says_ids = true,
            (b"IDLE", 1..) => {
                claim.delivered_ms =
                    time((now_ms as i64).saturating_sub(number(next(args)?, "IDLE option", request)?))
            }
            (b"TIME", 1..) => claim.delivered_ms = time(number(next(args)?, "TIME option", request)?),
            (b"RETRYCOUNT", 1..) => {
                claim.deliveries = number(next(args)?, "RETRYCOUNT option", request)?.try_into().ok()
            }
            (b"LASTID", 1..) => claim
                .edit
                .group(claim.group, Some(Group { last: group.last.max(parse_id(next(args)?, 0)?), ..group })),
            _ => {
                return Err(CommandError::Worded(format!(
                    "ERR Unrecognized XCLAIM option '{}'",
                    quoted(option)
                )));
            }
        }
    }
    let mut seen = std::collections::BTreeSet::new();
    ids.into_iter().filter(|id| seen.insert(*id)).for_each(|id| claim.take(stream, id));
    claim.commit(store, request).map(|()| Reply::Array(claim.claimed))
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`
pub(crate) fn claim_idle(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    const BAD_COUNT: &str = "ERR COUNT must be > 0";
    let mut claim = Claim::new(request, store.activity_ms())?;
    let (ids, args, mut count) = (parse_range(request.args[5], b"+")?, &mut &request.args[6..], 100);
    while let Ok(option) = next(args) {
        match &*word(option) {
            b"COUNT" => count = at_least(1, next(args)?, BAD_COUNT)?,
            b"JUSTID" => claim.says_ids = true,
            _ => return Err(CommandError::Syntax),
        }
    }
    ensure(count < 1 << 59, BAD_COUNT)?;
    // The cursor leads the client to the rest.
    let count = count.min(store.limits().base.fields);
    let stream = lookup(store, request)?;
    find_group(stream, request, request.args[1], claim.group)?;
    let mut cursor = 0;
    for (looks, pending) in stream.all_pending(claim.group, None, ids).enumerate() {
        if looks == LOOKS * count || claim.claimed.len() + claim.deleted.len() == count {
            cursor = pending.id;
            break;
        }
        claim.take(stream, pending.id);
    }
    claim.commit(store, request)?;
    Ok(Reply::Array(vec![say_id(cursor), Reply::Array(claim.claimed), Reply::Array(claim.deleted)]))
}
