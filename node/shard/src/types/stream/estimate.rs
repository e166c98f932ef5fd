//! How many entries a stream command will visit. Ranges of ids are counted by rank, without walking them.

use predis_resp::{CommandId, parse_integer};

use super::layout::Stream;
use super::{entries, parse_range, read};
use crate::collection::Fields;
use crate::estimate::LONG_WORK;
use crate::request::Request;

/// XAUTOCLAIM scans this many pending entries for each one that it may claim.
const SCANNED_PER_CLAIM: usize = 10;

/// The entries that a command visits in its key number `position`. An invalid command visits none.
pub(crate) fn visited_entries(fields: Fields<'_>, request: &Request<'_>, position: usize) -> usize {
    visited(Stream(fields), request, position).unwrap_or(0)
}

fn visited(stream: Stream<'_>, request: &Request<'_>, position: usize) -> Option<usize> {
    let args = request.args;
    let number = |at: usize| usize::try_from(parse_integer(args.get(at)?)?).ok();
    let count = || number(1 + (3..args.len()).rfind(|at| args[*at].eq_ignore_ascii_case(b"COUNT"))?);
    let between = |start: usize, end: usize| {
        let ids = parse_range(args.get(start)?, args.get(end)?).ok()?;
        Some(stream.entries(ids).len().min(count().unwrap_or(usize::MAX)))
    };
    match request.command.id {
        CommandId::Xread | CommandId::Xreadgroup => read::readable(stream, request, position),
        // Most streams that are trimmed are too short to be worth parsing the options twice.
        CommandId::Xadd | CommandId::Xtrim if stream.0.len() < LONG_WORK => None,
        CommandId::Xadd | CommandId::Xtrim => entries::trimmed(stream, request),
        CommandId::Xrange => between(2, 3),
        CommandId::Xrevrange => between(3, 2),
        CommandId::XgroupDestroy | CommandId::XgroupDelconsumer => {
            Some(stream.pending_count(args.get(3)?, args.get(4).copied()))
        }
        CommandId::Xautoclaim => {
            Some(stream.pending_count(args.get(2)?, None).min(count()?.saturating_mul(SCANNED_PER_CLAIM)))
        }
        CommandId::Xpending => {
            // The IDLE filter may skip any number of entries, whatever the count.
            let limit = if args.get(3)?.eq_ignore_ascii_case(b"IDLE") { usize::MAX } else { number(5)? };
            Some(stream.pending_count(args[2], None).min(limit))
        }
        CommandId::XinfoStream => count().map(|count| match count {
            0 => stream.0.len(),
            _ => count.min(stream.0.len()),
        }),
        _ => None,
    }
}
