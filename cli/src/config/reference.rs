//! Renders the reference of all settings as a Markdown table.

use super::fields::{Field, Kind};
use predis_settings::Change;
use serde_json::Value;

/// The table.
pub(super) fn render(fields: &[Field]) -> String {
    let mut lines = vec![
        "| key in the file | flag | variable | default | description | to change it |".to_owned(),
        "|---|---|---|---|---|---|".to_owned(),
    ];
    lines.extend(fields.iter().map(row));
    lines.join("\n")
}

fn row(field: &Field) -> String {
    let default = match &field.default {
        None => "none".to_owned(),
        Some(Value::String(text)) if text.is_empty() => "empty".to_owned(),
        Some(Value::String(text)) => format!("`{text}`"),
        Some(value) => format!("`{value}`"),
    };
    let rule = match &field.kind {
        // A yes or a no needs no rule.
        Kind::Switch => String::new(),
        _ => format!(" Must be {}.", field.rule),
    };
    let change = match field.row.change {
        Change::Reload => "reload",
        Change::Restart => "restart",
        Change::Bootstrap => "read at bootstrap only",
    };
    let alias = field.alias.as_ref().map_or_else(String::new, |alias| {
        format!(" Aliases: `{}`, `--{}`, `{}`.", alias.key, alias.flag, alias.variable)
    });
    format!(
        "| `{}` | `--{}` | `{}` | {default} | {}{rule}{alias} | {change} |",
        field.name.key, field.name.flag, field.name.variable, field.row.summary
    )
}
