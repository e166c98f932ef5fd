//! The commands that change numbers, booleans and strings.

use super::{Matches, Outcome, Target, count};
use crate::number::Number;
use crate::path::Path;
use crate::value::{Type, Value};
use crate::{Error, parse};
use predis_resp::{CommandId, Reply};

const NOT_A_NUMBER: Error = Error::Other("result is not a number");

/// `JSON.NUMINCRBY key path number`, and likewise JSON.NUMMULTBY and JSON.NUMPOWBY.
pub(super) fn compute<'a>(
    id: CommandId,
    document: Target<'_>,
    path: &Path,
    operand: &[u8],
) -> Result<Outcome<'a>, Error> {
    // In RESP3, both syntaxes get a reply for each match.
    let matches = Matches { is_legacy: false, ..Matches::find(document, path)? };
    let operand =
        parse(operand).and_then(|text| Value::root(&text).number().ok_or(Error::Other("bad input number")));
    matches.edit(Type::Number, |value, editor| {
        let result = calculate(id, value.number().ok_or(NOT_A_NUMBER)?, operand.clone()?)?;
        editor.replace(value.range(), result.to_text())?;
        Ok(result.into())
    })
}

fn calculate(id: CommandId, left: Number, right: Number) -> Result<Number, Error> {
    if let (Number::Integer(left), Number::Integer(right)) = (left, right) {
        let result = match id {
            CommandId::JsonNumincrby => left.checked_add(right),
            CommandId::JsonNummultby => left.checked_mul(right),
            _ => u32::try_from(right).ok().and_then(|exponent| left.checked_pow(exponent)),
        };
        return result.map(Number::Integer).ok_or(Error::Other("numeric overflow"));
    }
    let result = match id {
        CommandId::JsonNumincrby => left.to_float() + right.to_float(),
        CommandId::JsonNummultby => left.to_float() * right.to_float(),
        _ => left.to_float().powf(right.to_float()),
    };
    if result.is_finite() { Ok(Number::Float(result)) } else { Err(NOT_A_NUMBER) }
}

/// `JSON.TOGGLE key path`
pub(super) fn toggle<'a>(document: Target<'_>, path: &Path) -> Result<Outcome<'a>, Error> {
    Matches::find(document, path)?.edit(Type::Boolean, |value, editor| {
        let toggled = !value.is_true();
        editor.replace(value.range(), toggled.to_string())?;
        Ok(if path.is_legacy { Reply::bulk(toggled.to_string()) } else { count(toggled.into()) })
    })
}

/// `JSON.STRAPPEND key [path] value`
pub(super) fn append<'a>(document: Target<'_>, path: &Path, suffix: &[u8]) -> Result<Outcome<'a>, Error> {
    let suffix = parse(suffix);
    Matches::find(document, path)?.edit(Type::String, |value, editor| {
        let suffix = Value::root(suffix.as_ref().map_err(Error::clone)?);
        let added_bytes = suffix.string().ok_or(Error::WrongType("string"))?.len();
        let end = value.inner_range().end;
        editor.replace(end..end, &suffix.text[suffix.inner_range()])?;
        Ok(count(value.string().unwrap_or_default().len() + added_bytes))
    })
}
