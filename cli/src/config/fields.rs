//! Derives the keys, flags, environment variables and descriptions of a node's settings from the registry.

use predis_policy::PolicyKind;
use predis_settings::{FILE_FIELDS, FileField, Setting, Type};
use predis_types::SLOTS;
use serde_json::Value;
use std::sync::OnceLock;

/// The tables of the file, with their descriptions. The field `tls_key` is the key `key` in the table `tls`.
pub(super) const TABLES: [(&str, &str); 1] =
    [("tls", "TLS for all ports and for connections between nodes. Set all three files or none.")];

/// The form that a setting's value has in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A string.
    Text,
    /// A list of strings.
    List,
    /// An integer in an inclusive range.
    Whole(u64, u64),
    /// A boolean.
    Switch,
    /// One of these keywords.
    Choice(Vec<String>),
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
    /// The row in the registry.
    pub(crate) row: &'static Setting,
    /// The type of the field that stores the value, such as `u16`.
    pub(crate) rust_type: &'static str,
    /// The placeholder for the value in help; `None` for a switch.
    pub(crate) value_name: Option<&'static str>,
    /// The constraint on the value, worded to follow "must be".
    pub(crate) rule: String,
    /// The type of the value.
    pub(crate) kind: Kind,
    /// The default value.
    pub(crate) default: Option<Value>,
}

impl Field {
    /// Returns every accepted name, the preferred one first.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        std::iter::once(&self.name).chain(&self.alias)
    }

    /// Returns the smallest integer that the file may give in place of a string, or `None` if it may give none.
    pub(super) fn minimum_as_integer(&self) -> Option<u64> {
        match self.row.kind {
            Type::Size(min, _) => Some(min),
            Type::Name | Type::Location | Type::SizeOrPercent => Some(0),
            _ => None,
        }
    }
}

/// Returns the setting that has `key` as its preferred name or alias.
pub(crate) fn find(key: &str) -> Option<&'static Field> {
    fields().iter().find(|field| field.names().any(|name| name.key == key))
}

/// Returns all settings, in the order of the registry.
pub(crate) fn fields() -> &'static [Field] {
    static FIELDS: OnceLock<Vec<Field>> = OnceLock::new();
    FIELDS.get_or_init(|| FILE_FIELDS.iter().map(field).collect())
}

fn field(declared: &FileField) -> Field {
    let row = declared.row;
    let (prefix, name) = match declared.name.split_once('_') {
        Some((table, name)) if TABLES.iter().any(|(known, _)| *known == table) => (format!("{table}."), name),
        _ => (String::new(), declared.name),
    };
    let key = format!("{prefix}{name}");
    let kind = kind(row.kind);
    Field {
        alias: row.preferred_key.is_some().then(|| Name::new(key.clone())),
        name: Name::new(format!("{prefix}{}", row.preferred_key.unwrap_or(name))),
        row,
        rust_type: declared.rust_type,
        value_name: row.placeholder.or(placeholder(row.kind)),
        rule: specific_rule(row).map_or_else(|| in_words(&kind), str::to_owned),
        default: declared.default_json(),
        kind,
        key,
    }
}

fn kind(declared: Type) -> Kind {
    match declared {
        Type::Switch => Kind::Switch,
        Type::Integer(min, max) => Kind::Whole(min.max(0) as u64, max as u64),
        Type::Partitions => Kind::Whole(1, SLOTS.into()),
        Type::Choice(keywords) => Kind::Choice(keywords.iter().copied().map(str::to_owned).collect()),
        Type::Policy => Kind::Choice(PolicyKind::known_names().map(str::to_owned).collect()),
        Type::Seeds => Kind::List,
        _ => Kind::Text,
    }
}

fn placeholder(declared: Type) -> Option<&'static str> {
    Some(match declared {
        Type::Integer(..) | Type::Partitions => "N",
        Type::Size(..) | Type::SizeOrPercent => "SIZE",
        Type::Name | Type::Location | Type::Policy => "NAME",
        Type::Address | Type::AnnouncedAddress => "HOST:PORT",
        Type::Seeds => "HOST:PORT,...",
        Type::Host => "HOST",
        Type::Path => "FILE",
        Type::Digest => "HEX",
        Type::Device => "DEVICE",
        Type::LogFilter => "FILTER",
        _ => return None,
    })
}

/// Returns the constraint on a value in words, unless it follows from the value's [`Kind`].
pub(super) fn specific_rule(row: &Setting) -> Option<&'static str> {
    let of_type = match row.kind {
        Type::Partitions => "a power of two from 1 to 16384",
        Type::Size(..) => "a number of bytes, or one with k, kb, m, mb, g, gb, t or tb",
        Type::SizeOrPercent => {
            "0, a percentage up to 100%, a number of bytes, or one with k, kb, m, mb, g, gb, t or tb"
        }
        Type::Name => "1 to 64 letters, digits, dots, underscores or hyphens",
        Type::Location => "empty, or 1 to 64 letters, digits, dots, underscores or hyphens",
        Type::Address | Type::AnnouncedAddress => "host:port",
        Type::Seeds => "at least one node's gRPC address, as host:port",
        Type::Host => "a host without a port; an IPv6 address in brackets",
        Type::Path => "a path",
        Type::Digest => "64 hexadecimal digits in lower case",
        Type::Device => "host, auto, or cuda:N with the number of a GPU",
        Type::LogFilter => "a level or a list of target=level",
        _ => return row.file_rule,
    };
    Some(row.file_rule.unwrap_or(of_type))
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
