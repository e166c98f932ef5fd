//! XNACK: a consumer gives pending entries back to its group, so that another can claim them at once.

use std::collections::BTreeMap;

use predis_resp::Reply;

use super::layout::{Consumer, Edit, Id, MAX_DELIVERIES, Pending};
use super::{STREAM, ensure_short_names, find_group, lookup, parse_id, quoted};
use crate::commands::{at_least, integer, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

/// What becomes of an entry's number of deliveries.
#[derive(Clone, Copy)]
enum Deliveries {
    /// The last delivery does not count, from SILENT.
    Undo,
    Keep,
    Set(u64),
}

struct Options {
    deliveries: Deliveries,
    /// Whether an entry that is not pending is released too.
    forces: bool,
    ids: Vec<Id>,
}

impl Options {
    /// Parses `SILENT|FAIL|FATAL IDS count id [id ...] [RETRYCOUNT count] [FORCE]`. The options may come in any order.
    fn parse(mut args: &[&[u8]]) -> Result<Options, CommandError> {
        let mut deliveries = match &*word(next(&mut args)?) {
            b"SILENT" => Deliveries::Undo,
            b"FAIL" => Deliveries::Keep,
            b"FATAL" => Deliveries::Set(MAX_DELIVERIES),
            _ => return Err(CommandError::Other("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let mut forces = false;
        let mut ids = None;
        while let Ok(option) = next(&mut args) {
            match (&*word(option), args.len()) {
                (b"FORCE", _) => forces = true,
                (b"IDS", 1..) => {
                    let count = at_least(1, next(&mut args)?, "ERR numids must be a positive integer")?;
                    let texts = args.split_off(..count);
                    ids = Some(texts.ok_or(CommandError::Other("ERR number of IDs doesn't match numids"))?);
                }
                (b"RETRYCOUNT", 1..) => {
                    let count = u64::try_from(integer(next(&mut args)?)?)
                        .map_err(|_| CommandError::Other("ERR Invalid RETRYCOUNT value, must be >= 0"))?;
                    deliveries = Deliveries::Set(count);
                }
                _ => {
                    return Err(CommandError::Worded(format!(
                        "ERR Unrecognized XNACK option '{}'",
                        quoted(option)
                    )));
                }
            }
        }
        let ids = ids.ok_or(CommandError::Other("ERR syntax error, expected IDS keyword"))?;
        Ok(Options {
            deliveries,
            forces,
            ids: ids.iter().map(|id| parse_id(id, 0)).collect::<Result<_, _>>()?,
        })
    }
}

/// `XNACK key group SILENT|FAIL|FATAL IDS count id [id ...] [RETRYCOUNT count] [FORCE]`
pub(crate) fn xnack(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let stream = lookup(store, request)?;
    let group = request.args[2];
    find_group(stream, request, request.args[1], group)?;
    ensure_short_names(group, b"")?;
    let options = Options::parse(&request.args[3..])?;

    // As in Redis, an id that is given twice is released twice.
    let mut released: BTreeMap<Id, u64> = BTreeMap::new();
    let mut count = 0;
    for id in options.ids {
        let pending = || stream.pending(group, id).map(|pending| pending.deliveries);
        let forced = || stream.entry(id).filter(|_| options.forces).map(|_| 0);
        let Some(before) = released.get(&id).copied().or_else(pending).or_else(forced) else { continue };
        let after = match options.deliveries {
            Deliveries::Undo => before.saturating_sub(1),
            Deliveries::Keep => before,
            Deliveries::Set(deliveries) => deliveries,
        };
        released.insert(id, after);
        count += 1;
    }

    let mut edit = Edit::default();
    if count > 0 && stream.consumer(group, b"").is_none() {
        edit.consumer(group, b"", Some(Consumer::PLACEHOLDER));
    }
    for (id, deliveries) in released {
        edit.pending(group, stream.pending(group, id), Some(Pending::released(id, deliveries)));
    }
    store.edit_packed(request.key(), STREAM, &edit.0)?;
    Ok(Reply::Integer(count))
}
