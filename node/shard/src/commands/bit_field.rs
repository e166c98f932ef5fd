//! BITFIELD and BITFIELD_RO: integers of any width, anywhere in a string.

use std::ops::Range;

use predis_resp::{CommandId, Reply, parse_integer};
use predis_types::limits::MAX_BULK_BYTES;

use super::bits::offset;
use super::{ensure, integer, lookup_string, next, read_string, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

struct Step {
    is_signed: bool,
    width: u32,
    at: usize,
    overflow: Overflow,
    action: Action,
}

impl Step {
    fn bytes(&self) -> Range<usize> {
        self.at / 8..(self.at + self.width as usize).div_ceil(8)
    }

    /// A number as the field can hold it.
    fn fit(&self, number: i128, overflow: Overflow) -> Option<i128> {
        let (count, least) = (1 << self.width, if self.is_signed { -1 << (self.width - 1) } else { 0 });
        match overflow {
            Overflow::Wrap => Some((number - least).rem_euclid(count) + least),
            Overflow::Saturate => Some(number.clamp(least, least + count - 1)),
            Overflow::Fail => (least..least + count).contains(&number).then_some(number),
        }
    }

    /// Of the field's bytes as one number: what is answered, and what they become.
    fn on(&self, bytes: i128) -> Option<(i128, i128)> {
        let shift = self.bytes().end * 8 - self.at - self.width as usize;
        let old = self.fit(bytes >> shift, Overflow::Wrap)?;
        let (said, new) = match self.action {
            Action::Get => (old, old),
            Action::Set(number) if self.is_signed => (old, self.fit(number.into(), self.overflow)?),
            Action::Set(number) => (old, self.fit((number as u64).into(), self.overflow)?),
            Action::Add(number) => self.fit(old + i128::from(number), self.overflow).map(|new| (new, new))?,
        };
        Some((said, bytes ^ ((old ^ new) & ((1 << self.width) - 1)) << shift))
    }
}

fn steps(mut args: &[&[u8]]) -> Result<Vec<Step>, CommandError> {
    let (args, mut steps, mut overflow) = (&mut args, Vec::new(), Overflow::Wrap);
    while let Ok(name) = next(args) {
        let action: Option<fn(i64) -> Action> = match (&*word(name), args.len()) {
            (b"GET", 2..) => None,
            (b"SET", 3..) => Some(Action::Set),
            (b"INCRBY", 3..) => Some(Action::Add),
            (b"OVERFLOW", _) => {
                overflow = match &*word(next(args)?) {
                    b"WRAP" => Overflow::Wrap,
                    b"SAT" => Overflow::Saturate,
                    b"FAIL" => Overflow::Fail,
                    _ => return Err(CommandError::Other("ERR Invalid OVERFLOW type specified")),
                };
                continue;
            }
            _ => return Err(CommandError::Syntax),
        };
        let (is_signed, width) = match next(args)?
            .split_first()
            .map(|(sign, width)| (sign, parse_integer(width)))
        {
            Some((b'i', Some(width @ 1..=64))) => (true, width as u32),
            Some((b'u', Some(width @ 1..=63))) => (false, width as u32),
            _ => {
                return Err(CommandError::Other(
                    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                ));
            }
        };
        let at = match next(args)? {
            [b'#', index @ ..] => offset(index, width)?,
            bit => offset(bit, 1)?,
        };
        let action = action.map_or(Ok(Action::Get), |action| integer(next(args)?).map(action))?;
        steps.push(Step { is_signed, width, at, overflow, action });
    }
    Ok(steps)
}

fn last_written(steps: &[Step]) -> Option<usize> {
    steps.iter().filter(|step| step.action != Action::Get).map(|step| step.bytes().end).max()
}

/// The least length of the string after a BITFIELD with these arguments; 0 if it writes nothing or is invalid.
pub(crate) fn written_len(args: &[&[u8]]) -> usize {
    let end = args.get(2..).and_then(|args| last_written(&steps(args).ok()?));
    end.filter(|end| *end <= MAX_BULK_BYTES).unwrap_or(0)
}

/// `BITFIELD key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW WRAP|SAT|FAIL] ...`
pub(crate) fn bitfield(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let (key, steps) = (request.key(), steps(&request.args[2..])?);
    let end = last_written(&steps);
    ensure(
        end.is_none() || request.command.id == CommandId::Bitfield,
        "ERR BITFIELD_RO only supports the GET subcommand",
    )?;
    match end {
        None => read_string(store, key).map(drop)?,
        Some(end) if end > MAX_BULK_BYTES => return Err(CommandError::StringTooLong),
        Some(end) if lookup_string(store, key)?.len() < end => store.write(key, end as u64 - 1, &[0]),
        Some(_) => {}
    }
    let mut said = Vec::with_capacity(steps.len());
    for step in steps {
        let string = lookup_string(store, key)?;
        let old =
            step.bytes().fold(0, |bytes, at| bytes << 8 | i128::from(string.get(at).copied().unwrap_or(0)));
        let (answer, new) = step.on(old).unzip();
        if let Some(new) = new.filter(|new| *new != old) {
            store.write(key, step.bytes().start as u64, &new.to_be_bytes()[16 - step.bytes().len()..]);
        }
        said.push(answer.map_or(Reply::Null, |answer| Reply::Integer(answer as i64)));
    }
    Ok(Reply::Array(said))
}
