//! Parses a configuration file into entries with line numbers, and finds unknown and duplicate settings.

use super::{
    fields,
    problem::{Origin, Problem, Problems},
};
use serde_json::Value;
use std::path::Path;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

/// A parsed configuration file.
#[derive(Debug, Default)]
pub(crate) struct Document {
    /// The file's name in messages.
    pub(crate) name: String,
    /// The key, value and line number of each entry.
    pub(crate) entries: Vec<(String, Value, usize)>,
}

impl Document {
    /// Reads a file.
    ///
    /// # Errors
    /// When it cannot be read, or is no TOML.
    pub(crate) fn read(path: &Path) -> Result<Document, Problems> {
        let text = std::fs::read_to_string(path).map_err(|error| Problem {
            field: Some("config".to_owned()),
            rule: format!("must be a readable file ({error})"),
            value: Some(path.display().to_string().into()),
            origin: Origin::Default,
        })?;
        Document::parse(&path.display().to_string(), &text)
    }

    /// Reads a text.
    ///
    /// # Errors
    /// When it is no TOML.
    pub(crate) fn parse(name: &str, text: &str) -> Result<Document, Problems> {
        let parsed = DeTable::parse(text).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            Problem {
                field: None,
                rule: format!("TOML parse error: {}", error.message()),
                value: None,
                origin: Origin::File(name.to_owned(), line_of(text, at)),
            }
        })?;
        let mut document = Document { name: name.to_owned(), entries: Vec::new() };
        document.take("", text, parsed.get_ref());
        document.entries.sort_by_key(|(_, _, line)| *line);
        Ok(document)
    }

    fn take(&mut self, prefix: &str, text: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let name = match key.get_ref() {
                // A dot within quotes makes no table.
                dotted if dotted.contains('.') => format!("{prefix}\"{dotted}\""),
                plain => usual(format!("{prefix}{plain}")),
            };
            match value.get_ref() {
                DeValue::Table(inner) if is_table(&name) => {
                    self.take(&format!("{name}."), text, inner);
                }
                _ => self.entries.push((name, json(value), line_of(text, key.span().start))),
            }
        }
    }

    /// Returns the value and line number of the entry with this key.
    pub(crate) fn get(&self, key: &str) -> Option<(&Value, usize)> {
        self.entries.iter().find(|(name, _, _)| name == key).map(|(_, value, line)| (value, *line))
    }

    /// Returns a problem for each setting that appears twice under different spellings or names.
    pub(crate) fn repeated(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (at, (name, value, line)) in self.entries.iter().enumerate() {
            let is_same = |other: &String| {
                other == name
                    || fields::find(name).is_some_and(|field| field.names().any(|n| n.key == *other))
            };
            if let Some((_, _, first)) = self.entries[..at].iter().find(|(other, _, _)| is_same(other)) {
                let rule = format!("is already set on line {first}");
                let origin = Origin::File(self.name.clone(), *line);
                problems.push(Problem {
                    field: Some(name.clone()),
                    rule,
                    value: Some(value.clone()),
                    origin,
                });
            }
        }
        problems
    }

    /// Returns a problem for each entry that is not a setting.
    pub(crate) fn unknown(&self) -> Vec<Problem> {
        let known: Vec<&str> = fields::fields().iter().map(|field| field.name.key.as_str()).collect();
        let unknown = self.entries.iter().filter(|(name, _, _)| fields::find(name).is_none());
        let problem = |(name, value, line): &(String, Value, usize)| {
            let origin = Origin::File(self.name.clone(), *line);
            if is_table(name) {
                let rule = format!("must be a table, [{name}]");
                return Problem { field: Some(name.clone()), rule, value: Some(value.clone()), origin };
            }
            let rule = format!("unknown field `{name}`, expected one of {}", known.join(", "));
            Problem { field: None, rule, value: None, origin }
        };
        unknown.map(problem).collect()
    }
}

/// Replaces hyphens with underscores if the result names a setting; otherwise returns `name` unchanged.
fn usual(name: String) -> String {
    let usual = name.replace('-', "_");
    if fields::find(&usual).is_some() { usual } else { name }
}

/// Whether settings stand in a table of this name.
fn is_table(name: &str) -> bool {
    fields::fields().iter().any(|field| field.key.split_once('.').is_some_and(|(table, _)| table == name))
}

/// The line of a position, from 1.
fn line_of(text: &str, at: usize) -> usize {
    1 + text.bytes().take(at).filter(|byte| *byte == b'\n').count()
}

/// A value as JSON has it; what JSON does not have becomes a text.
fn json(value: &Spanned<DeValue<'_>>) -> Value {
    match value.get_ref() {
        DeValue::String(text) => text.as_ref().into(),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or_else(|_| number.to_string().into(), Value::from),
        DeValue::Float(number) => {
            number.as_str().parse::<f64>().map_or_else(|_| number.to_string().into(), Value::from)
        }
        DeValue::Boolean(yes) => (*yes).into(),
        DeValue::Datetime(time) => time.to_string().into(),
        DeValue::Array(values) => values.iter().map(json).collect(),
        DeValue::Table(table) => {
            table.iter().map(|(key, value)| (key.get_ref().to_string(), json(value))).collect()
        }
    }
}
