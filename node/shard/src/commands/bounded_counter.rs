//! INCREX: increments a number within bounds and sets its expiry time, which is all that a rate limiter needs.

use std::cmp::Ordering;

use predis_policy::WriteKind;
use predis_resp::{IntegerText, Reply, parse_integer};

use super::deadline::{Deadline, Unit};
use super::decimal::Number;
use super::{ensure, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

const BOUNDS_CROSS: &str = "ERR LBOUND can't be greater than UBOUND";

#[derive(Default)]
struct Options<'a> {
    increment: Option<&'a [u8]>,
    is_float: bool,
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    /// Whether a result beyond a bound becomes that bound. Otherwise nothing changes.
    saturates: bool,
    deadline: Option<Deadline<'a>>,
    persists: bool,
    /// Whether an existing expiry time stays, from ENX.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(mut args: &[&'a [u8]]) -> Result<Options<'a>, CommandError> {
        let mut options = Options::default();
        while let Ok(option) = next(&mut args) {
            let sets_expiry = options.deadline.is_some() || options.persists;
            match &*word(option) {
                by @ (b"BYINT" | b"BYFLOAT") if options.increment.is_none() => {
                    options.is_float = by == b"BYFLOAT";
                    options.increment = Some(next(&mut args)?);
                }
                b"LBOUND" if options.lower.is_none() => options.lower = Some(next(&mut args)?),
                b"UBOUND" if options.upper.is_none() => options.upper = Some(next(&mut args)?),
                b"SATURATE" if !options.saturates => options.saturates = true,
                b"PERSIST" if !sets_expiry && !options.keeps_expiry => options.persists = true,
                b"ENX" if !options.keeps_expiry && !options.persists => options.keeps_expiry = true,
                _ => {
                    let unit = Unit::named(option).filter(|_| !sets_expiry).ok_or(CommandError::Syntax)?;
                    options.deadline = Some(Deadline { unit, argument: next(&mut args)? });
                }
            }
        }
        Ok(options)
    }
}

/// The increment and the bounds, both inclusive.
struct Step<N> {
    increment: N,
    lower: N,
    upper: N,
}

/// The reply to an increment, and the value to store unless it was rejected.
struct Outcome {
    reply: [Reply; 2],
    stored: Option<Vec<u8>>,
}

impl<N> Step<N> {
    /// `defaults` are the texts of the three numbers, and `expected` says in an error what `parse` accepts.
    fn parse<'a>(
        options: &Options<'a>,
        defaults: Step<&'a str>,
        parse: impl Fn(&'a [u8]) -> Option<N>,
        expected: &str,
    ) -> Result<Step<N>, CommandError> {
        let number = |text: Option<&'a [u8]>, default: &'a str, name: &str| {
            parse(text.unwrap_or(default.as_bytes()))
                .ok_or_else(|| CommandError::Worded(format!("ERR {name} is not {expected}")))
        };
        Ok(Step {
            increment: number(options.increment, defaults.increment, "Increment")?,
            lower: number(options.lower, defaults.lower, "LBOUND")?,
            upper: number(options.upper, defaults.upper, "UBOUND")?,
        })
    }
}

impl Step<i64> {
    fn of(options: &Options<'_>) -> Result<Step<i64>, CommandError> {
        let defaults = Step { increment: "1", lower: "-9223372036854775808", upper: "9223372036854775807" };
        let step = Step::parse(options, defaults, parse_integer, "an integer or out of range")?;
        ensure(step.lower <= step.upper, BOUNDS_CROSS)?;
        Ok(step)
    }

    fn apply(&self, value: &[u8], saturates: bool) -> Result<Outcome, CommandError> {
        let old = parse_integer(value).ok_or(CommandError::NotAnInteger)?;
        let new = old.saturating_add(self.increment).clamp(self.lower, self.upper);
        if !saturates && old.checked_add(self.increment) != Some(new) {
            return Ok(Outcome { reply: [old.into(), 0.into()], stored: None });
        }
        let applied =
            new.checked_sub(old).ok_or(CommandError::Other("ERR applied increment would overflow"))?;
        Ok(Outcome {
            reply: [new.into(), applied.into()],
            stored: Some(IntegerText::new(new).as_bytes().to_vec()),
        })
    }
}

impl Step<Number> {
    fn of(options: &Options<'_>) -> Result<Step<Number>, CommandError> {
        let defaults = Step { increment: "1", lower: "-inf", upper: "inf" };
        let parse = |text| Number::parse(text).ok();
        let is_finite = options.increment.and_then(parse).is_none_or(Number::is_finite);
        ensure(is_finite, "ERR BYFLOAT increment cannot be Infinity")?;
        let step = Step::parse(options, defaults, parse, "a valid float")?;
        ensure(step.lower.compare(step.upper).is_le(), BOUNDS_CROSS)?;
        Ok(step)
    }

    fn apply(&self, value: &[u8], saturates: bool) -> Result<Outcome, CommandError> {
        let old = Number::parse(value)?;
        ensure(old.is_finite(), "ERR value cannot be Infinity")?;
        let sum = old + self.increment;
        let bound = match (sum.compare(self.lower), sum.compare(self.upper)) {
            (Ordering::Less, _) => Some(self.lower),
            (_, Ordering::Greater) => Some(self.upper),
            _ => None,
        };
        if !saturates && bound.is_some() {
            return Ok(Outcome { reply: [old.reply()?, Reply::Double(0.0)], stored: None });
        }
        let new = bound.unwrap_or(sum);
        Ok(Outcome { reply: [new.reply()?, (new - old).reply()?], stored: Some(new.text()?.into()) })
    }
}

/// Returns true if an INCREX has the option BYFLOAT.
pub(crate) fn is_float(request: &Request<'_>) -> bool {
    Options::parse(&request.args[2..]).is_ok_and(|options| options.is_float)
}

/// `INCREX key [BYINT n | BYFLOAT n] [SATURATE] [LBOUND n] [UBOUND n] [expiry [ENX] | PERSIST]`
///
/// Replies with the new value and the increment that was applied.
pub(crate) fn increx(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let options = Options::parse(&request.args[2..])?;
    if options.is_float {
        let step = Step::<Number>::of(&options)?;
        increment(store, request, &options, |value| step.apply(value, options.saturates))
    } else {
        let step = Step::<i64>::of(&options)?;
        increment(store, request, &options, |value| step.apply(value, options.saturates))
    }
}

fn increment(
    store: &mut Store<'_>,
    request: &Request<'_>,
    options: &Options<'_>,
    apply: impl FnOnce(&[u8]) -> Result<Outcome, CommandError>,
) -> Result<Reply, CommandError> {
    ensure(!options.keeps_expiry || options.deadline.is_some(), "ERR ENX flag requires an expiration")?;
    let deadline_ms =
        options.deadline.as_ref().map(|deadline| deadline.at_ms(&store.cx, "increx")).transpose()?;
    let key = request.key();
    let found = store.lookup(key).map(|at| store.entry(at));
    let exists = found.is_some();
    let old_expiry = found.and_then(|entry| entry.expire_at_ms());
    let outcome = apply(found.map_or(Ok(&b"0"[..]), |entry| entry.string())?)?;
    let Some(value) = outcome.stored else { return Ok(Reply::Array(outcome.reply.into())) };

    let new_expiry = if options.persists {
        None
    } else if options.keeps_expiry {
        old_expiry.or(deadline_ms)
    } else {
        deadline_ms.or(old_expiry)
    };
    if new_expiry.is_some_and(|at| at <= store.now_ms()) {
        if exists {
            store.delete(key);
        }
    } else {
        // The expiry time is an effect of its own, because it has a keyspace event of its own.
        store.declare(WriteKind::Count);
        store.set(key, &value[..], old_expiry);
        if new_expiry != old_expiry {
            store.expire(key, new_expiry);
        }
    }
    Ok(Reply::Array(outcome.reply.into()))
}
