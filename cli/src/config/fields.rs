//! Lists the settings with their names, flags, environment variables, defaults and rules, all derived from the schema
//! of [`File`].

use super::{
    file::{File, Tls},
    schema,
};
use serde::{Deserialize, de};
use serde_json::{Map, Value};
use std::{fmt, sync::OnceLock};

/// The type of a setting's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A text.
    Text,
    /// A list of texts.
    List,
    /// A whole number from the first to the second.
    Whole(u64, u64),
    /// Yes or no.
    Switch,
    /// One of these.
    Choice(Vec<String>),
}

/// What is required to change a setting of a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// SIGHUP.
    Reload,
    /// A restart.
    Restart,
    /// The setting is only read when the cluster is bootstrapped.
    Founding,
}

/// One name of a setting, as it is spelled in each source.
#[derive(Debug)]
pub(crate) struct Name {
    /// The key in the file, prefixed with its table if it has one: `tls.key`.
    pub(crate) key: String,
    /// The flag, without the leading hyphens: `tls-key`.
    pub(crate) flag: String,
    /// The environment variable: `PREDIS_TLS_KEY`.
    pub(crate) variable: String,
}

impl Name {
    fn new(key: String) -> Name {
        Name {
            flag: key.replace(['.', '_'], "-"),
            variable: format!("PREDIS_{}", key.replace('.', "_").to_uppercase()),
            key,
        }
    }
}

/// One setting.
#[derive(Debug)]
pub(crate) struct Field {
    /// The stable identifier, used in code, in the schema and in JSON output. It is the setting's original name.
    pub(crate) key: String,
    /// The preferred name, which help and the reference show.
    pub(crate) name: Name,
    /// The former name, if the setting was renamed. It is accepted in every source.
    pub(crate) alias: Option<Name>,
    /// The description shown in help and in the reference.
    pub(crate) meaning: String,
    /// The placeholder for the value in help; `None` for a switch.
    pub(crate) value_name: Option<String>,
    /// The constraint on the value, worded to follow "must be".
    pub(crate) rule: String,
    /// The type of the value.
    pub(crate) kind: Kind,
    /// Whether the file may give this string value as an integer.
    pub(crate) takes_digits: bool,
    /// The default value.
    pub(crate) default: Option<Value>,
    /// What is required to change the setting.
    pub(crate) change: Change,
}

impl Field {
    /// Returns every accepted name, the preferred one first.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        std::iter::once(&self.name).chain(&self.alias)
    }
}

/// Returns the setting that has `key` as its preferred name or alias.
pub(crate) fn find(key: &str) -> Option<&'static Field> {
    fields().iter().find(|field| field.names().any(|name| name.key == key))
}

/// Returns all settings, in the order of [`File`].
pub(crate) fn fields() -> &'static [Field] {
    static FIELDS: OnceLock<Vec<Field>> = OnceLock::new();
    FIELDS.get_or_init(|| {
        let schema = schema::plain();
        let root = properties(schema.as_value());
        let mut fields = Vec::new();
        for name in names::<File>() {
            let property = &root[*name];
            if property["type"] == "object" {
                // `tls` is the only table. A second one needs a case here; a test, not the compiler, catches that.
                let inner = names::<Tls>().iter();
                fields.extend(inner.map(|key| field(format!("{name}.{key}"), &properties(property)[*key])));
            } else {
                fields.push(field((*name).to_owned(), property));
            }
        }
        fields
    })
}

fn properties(schema: &Value) -> &Map<String, Value> {
    schema["properties"].as_object().expect("a table's schema has properties")
}

fn field(key: String, property: &Value) -> Field {
    let text = |name: &str| property[name].as_str().map(str::to_owned);
    let kind = kind(property);
    let change = match property["x-change"].as_str() {
        Some("reload") => Change::Reload,
        Some("founding") => Change::Founding,
        _ => Change::Restart,
    };
    let preferred = text("x-name").map(|name| match key.split_once('.') {
        Some((table, _)) => format!("{table}.{name}"),
        None => name,
    });
    Field {
        alias: preferred.is_some().then(|| Name::new(key.clone())),
        name: Name::new(preferred.unwrap_or_else(|| key.clone())),
        meaning: text("description").unwrap_or_default(),
        value_name: text("x-value"),
        rule: text("x-rule").unwrap_or_else(|| in_words(&kind)),
        default: property.get("default").cloned(),
        takes_digits: schema::takes_digits(property),
        kind,
        change,
        key,
    }
}

fn kind(property: &Value) -> Kind {
    let texts = |values: &Value, of: fn(&Value) -> &Value| -> Vec<String> {
        let values = values.as_array().map(Vec::as_slice).unwrap_or_default();
        values.iter().filter_map(|value| of(value).as_str()).map(str::to_owned).collect()
    };
    match property["type"].as_str() {
        _ if property["oneOf"].is_array() => Kind::Choice(texts(&property["oneOf"], |value| &value["const"])),
        _ if property["enum"].is_array() => Kind::Choice(texts(&property["enum"], |value| value)),
        Some("integer") => Kind::Whole(
            property["minimum"].as_u64().unwrap_or(0),
            property["maximum"].as_u64().unwrap_or(u64::MAX),
        ),
        Some("boolean") => Kind::Switch,
        Some("array") => Kind::List,
        _ => Kind::Text,
    }
}

fn in_words(kind: &Kind) -> String {
    match kind {
        Kind::Text => "a string".to_owned(),
        Kind::List => "a list of strings".to_owned(),
        Kind::Whole(from, to) => format!("from {from} to {to}"),
        Kind::Switch => "true or false".to_owned(),
        Kind::Choice(choices) => format!("one of {}", choices.join(", ")),
    }
}

/// The names of a type's fields, in the order in which they are declared.
fn names<'de, T: Deserialize<'de>>() -> &'static [&'static str] {
    let mut names: &'static [&'static str] = &[];
    // Deserialization always fails here. It is only run to capture the field names.
    let _ = T::deserialize(Names(&mut names));
    names
}

/// A deserializer that records a struct's field names and provides no values.
struct Names<'a>(&'a mut &'static [&'static str]);

impl<'de> serde::Deserializer<'de> for Names<'_> {
    type Error = NoValue;

    fn deserialize_any<V: de::Visitor<'de>>(self, _: V) -> Result<V::Value, NoValue> {
        Err(NoValue)
    }

    fn deserialize_struct<V: de::Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, NoValue> {
        *self.0 = fields;
        Err(NoValue)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[derive(Debug)]
struct NoValue;

impl fmt::Display for NoValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("there is no value")
    }
}

impl std::error::Error for NoValue {}

impl de::Error for NoValue {
    fn custom<T: fmt::Display>(_: T) -> NoValue {
        NoValue
    }
}
