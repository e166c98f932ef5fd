//! Converts user input to the type of a setting. Strings are parsed the same way in flags, variables and the file.
//!
//! Input that does not parse is returned unchanged, so that validation can quote it.

use super::fields::{Field, Kind};
use predis_policy::PolicyKind;
use predis_settings::Type;
use serde_json::Value;

/// What a text is for a field: a number, a truth value, a list or a choice, where that is wanted and the text is one.
pub(super) fn typed(field: &Field, text: &str) -> Value {
    match &field.kind {
        Kind::Text => text.into(),
        Kind::Choice(choices) => chosen(field, choices, text).into(),
        Kind::List => text.split(',').map(str::trim).collect(),
        Kind::Whole(..) => text.trim().parse::<i64>().map_or_else(|_| text.into(), Value::from),
        Kind::Switch => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "on" | "1" => true.into(),
            "false" | "f" | "no" | "n" | "off" | "0" => false.into(),
            _ => text.into(),
        },
    }
}

/// What a value of the file is for a field. Besides text, a whole number may stand for its digits.
pub(super) fn of_file(field: &Field, value: &Value) -> Value {
    match value {
        Value::String(text) => typed(field, text),
        Value::Number(number) if field.minimum_as_integer().is_some() && !number.is_f64() => {
            number.to_string().into()
        }
        _ => value.clone(),
    }
}

/// The choice that a text means, in whatever case; for a policy that may be Redis's name.
fn chosen<'a>(field: &Field, choices: &'a [String], text: &'a str) -> &'a str {
    if field.row.kind == Type::Policy
        && let Ok(kind) = text.parse::<PolicyKind>()
    {
        return kind.name();
    }
    choices.iter().find(|choice| choice.eq_ignore_ascii_case(text)).map_or(text, String::as_str)
}
