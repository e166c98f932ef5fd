//! OBJECT ENCODING, REFCOUNT, IDLETIME, FREQ; MEMORY USAGE; PREDIS.HINT and PREDIS.COST.
//!
//! Looking at a key this way is not a use of it.

use predis_policy::{Hint, HintError, MissCost, TICKS_PER_SECOND};
use predis_resp::{Reply, parse_integer};

use super::integer;
use crate::cost::Cost;
use crate::entry::Entry;
use crate::error::CommandError;
use crate::record::Form;
use crate::request::Request;
use crate::store::Store;

/// Up to this length Redis keeps a string in one allocation with its header.
const EMBEDDED_BYTES: usize = 44;

/// For how many seconds a hint holds when nothing is said, and at most.
const HINT_SECONDS: i64 = 300;
const MAX_HINT_SECONDS: i64 = 86_400;

/// The highest miss cost that an application may state: one hour.
const MAX_COST_MS: f64 = 3_600_000.0;

/// What Redis would call the representation of this entry's value.
fn encoding_of(entry: &Entry<'_>) -> &'static str {
    let bytes = entry.value();
    if let Some(kind) = entry.form().kind() {
        kind.encoding(entry.table().is_some())
    } else if entry.form() == Form::CHANGED {
        "raw"
    } else if parse_integer(bytes).is_some() {
        "int"
    } else if bytes.len() <= EMBEDDED_BYTES {
        "embstr"
    } else {
        "raw"
    }
}

/// `OBJECT ENCODING key`
pub(crate) fn encoding(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let found = store.lookup(request.key());
    Ok(found.map_or(Reply::Null, |at| Reply::text(encoding_of(&store.entry(at)))))
}

/// `OBJECT REFCOUNT key`: always 1, for values are not shared between keys.
pub(crate) fn refcount(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    Ok(store.lookup(request.key()).map_or(Reply::Null, |_| Reply::Integer(1)))
}

/// `OBJECT IDLETIME key`: whole seconds since it was last used, where the policy keeps that.
pub(crate) fn idletime(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let Some(at) = store.lookup(request.key()) else { return Ok(Reply::Null) };
    let clock = store.cx.pool.clock(store.cx.tick);
    let idle_s = clock.idle_s(store.entry(at).rank()).ok_or(CommandError::NoIdleTime(clock.kind().name()))?;
    Ok(Reply::Integer(idle_s as i64))
}

/// `OBJECT FREQ key`: how often it was used, where the policy keeps that.
pub(crate) fn freq(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let Some(at) = store.lookup(request.key()) else { return Ok(Reply::Null) };
    let uses = store
        .cx
        .pool
        .clock(store.cx.tick)
        .frequency(store.entry(at).rank())
        .ok_or(CommandError::NoFrequency)?;
    Ok(Reply::Integer(uses as i64))
}

/// `MEMORY USAGE key [SAMPLES count]`: key, value and overhead, in bytes. Nothing is sampled.
pub(crate) fn memory_usage(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    for option in request.args[3..].chunks(2) {
        match option {
            [name, count] if name.eq_ignore_ascii_case(b"SAMPLES") && integer(count)? >= 0 => {}
            _ => return Err(CommandError::Syntax),
        }
    }
    let Some(at) = store.lookup(request.key()) else { return Ok(Reply::Null) };
    let bytes = Cost::Memory.of_entry(&store.entry(at));
    Ok(Reply::Integer(i64::try_from(bytes).unwrap_or(i64::MAX)))
}

/// `PREDIS.COST key`: replies with the key's miss cost in milliseconds, or with nil if it has none.
pub(crate) fn miss_cost(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let cost = store.lookup(request.key()).map(|at| store.entry(at).miss_cost());
    let known = cost.filter(|cost| cost.is_known());
    Ok(known.map_or(Reply::Null, |cost| Reply::Double(cost.micros() as f64 / 1e3)))
}

/// `PREDIS.HINT key COST milliseconds`
fn state_cost(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let [milliseconds] = request.args[3..] else { return Err(CommandError::Syntax) };
    let milliseconds = str::from_utf8(milliseconds).ok().and_then(|text| text.parse::<f64>().ok());
    let Some(milliseconds) = milliseconds.filter(|number| (0.0..=MAX_COST_MS).contains(number)) else {
        return Ok(Reply::error(format!(
            "ERR the cost must be a number of milliseconds from 0 to {MAX_COST_MS}"
        )));
    };
    let key = request.key();
    let Some(at) = store.lookup(key) else { return Ok(Reply::text("missing")) };
    store.set_miss_cost(key, at, MissCost::from_micros((milliseconds * 1e3) as u64));
    Ok(Reply::text("stored"))
}

/// `PREDIS.HINT key KEEP|DROP|SOON [seconds]`, or with a cost. The reply says what became of the hint.
pub(crate) fn hint(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    if request.args[2].eq_ignore_ascii_case(b"COST") {
        return state_cost(store, request);
    }
    let known =
        [("keep", Hint::Keep, "kept"), ("soon", Hint::Soon, "expected"), ("drop", Hint::Drop, "demoted")];
    let named = known.into_iter().find(|(name, ..)| name.as_bytes().eq_ignore_ascii_case(request.args[2]));
    let Some((_, hint, heeded)) = named else {
        return Ok(Reply::error("ERR the hint must be KEEP, DROP, SOON or COST"));
    };
    let seconds = match request.args[3..] {
        [] => HINT_SECONDS,
        [seconds] => integer(seconds)?,
        _ => return Err(CommandError::Syntax),
    };
    if !(1..=MAX_HINT_SECONDS).contains(&seconds) {
        return Ok(Reply::error(format!(
            "ERR the seconds of a hint must be 1 to {MAX_HINT_SECONDS}, got {seconds}"
        )));
    }
    let key = request.key();
    let Some(at) = store.lookup(key) else { return Ok(Reply::text("missing")) };
    Ok(Reply::text(
        match store.keyspace.hint(&store.cx, (key.hash, at), hint, seconds as u64 * TICKS_PER_SECOND) {
            Ok(()) => heeded,
            Err(HintError::Policy) => "ignored",
            Err(HintError::Full) => "full",
        },
    ))
}
