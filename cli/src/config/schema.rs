//! Generates the JSON schema of the configuration file. It accepts every spelling that a node accepts.

use super::fields::{Field, Kind, TABLES, fields, specific_rule};
use predis_cli_common::logging;
use predis_settings::{Change, Id, Type};
use schemars::{Schema, schema_for};
use serde_json::{Value, json};

/// Returns the published schema.
pub(super) fn published() -> Schema {
    let mut root =
        table("The settings of one Predis node. Flags and environment variables override the file.");
    root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    root["title"] = json!("Predis node");
    for (name, description) in TABLES {
        root["properties"][name] = table(description);
    }
    for field in fields() {
        let (parent, name) = match field.key.split_once('.') {
            Some((table, name)) => (&mut root["properties"][table], name),
            None => (&mut root, field.key.as_str()),
        };
        parent["properties"][name] = property(field);
        // A key may also be written with hyphens, or under its preferred name.
        let hyphenated = name.contains('_').then(|| name.replace('_', "-"));
        let preferred = field.row.preferred_key.map(|key| key.replace('_', "[_-]"));
        let path = format!("#/properties/{}", field.key.replace('.', "/properties/"));
        for spelling in hyphenated.into_iter().chain(preferred) {
            parent["patternProperties"][format!("^{spelling}$")] = json!({ "$ref": path });
        }
    }
    Schema::try_from(root).expect("an object is a schema")
}

fn table(description: &str) -> Value {
    json!({ "description": description, "type": "object", "additionalProperties": false })
}

fn property(field: &Field) -> Value {
    let mut property = constraints(field);
    property["description"] = json!(field.row.summary);
    property["default"] = json!(field.default);
    property["x-name"] = json!(field.row.preferred_key);
    property["x-rule"] = json!(specific_rule(field.row));
    property["x-value"] = json!(field.value_name);
    property["x-change"] = Value::from(match field.row.change {
        Change::Reload => "reload",
        Change::Restart => "restart",
        Change::Bootstrap => "founding",
    });
    if let Some(keywords) = property.as_object_mut() {
        keywords.retain(|_, value| !value.is_null());
    }
    property
}

/// Returns the keywords that constrain a value, with null for those that do not apply. Any value may be written as a string.
fn constraints(field: &Field) -> Value {
    let pattern = pattern(field.row.kind);
    match &field.kind {
        Kind::Switch => json!({
            "type": ["boolean", "string"],
            "enum": [true, false, "true", "false", "yes", "no", "on", "off"],
        }),
        Kind::Whole(min, max) => json!({
            "type": ["integer", "string"],
            "format": field.rust_type.replace('u', "uint"),
            "minimum": min,
            "maximum": max,
            "pattern": "^[0-9]+$",
        }),
        Kind::List => json!({
            "type": ["array", "string"],
            "items": { "type": "string", "pattern": pattern },
            "minItems": 1,
            "minLength": 1,
        }),
        // Each log format has a description of its own.
        Kind::Choice(_) if field.row.id == Id::LOG_FORMAT => {
            let formats = schema_for!(logging::Format);
            json!({ "oneOf": formats.get("oneOf") })
        }
        Kind::Choice(choices) => json!({ "type": "string", "enum": choices }),
        Kind::Text => match field.minimum_as_integer() {
            Some(min) => json!({ "type": ["string", "integer"], "minimum": min, "pattern": pattern }),
            None if pattern.is_some() => json!({ "type": "string", "pattern": pattern }),
            None => json!({ "type": "string", "minLength": 1 }),
        },
    }
}

fn pattern(declared: Type) -> Option<&'static str> {
    Some(match declared {
        Type::Size(..) => "^[0-9]+ ?[kmgtKMGT]?[iI]?[bB]?$",
        Type::SizeOrPercent => "^[0-9]+(%| ?[kmgtKMGT]?[iI]?[bB]?)$",
        Type::Name => "^[A-Za-z0-9._-]{1,64}$",
        Type::Location => "^[A-Za-z0-9._-]{0,64}$",
        Type::Address | Type::AnnouncedAddress | Type::Seeds => "^[^ ]+:[0-9]{1,5}$",
        Type::Host => "^[^ ]+$",
        Type::Digest => "^[0-9a-f]{64}$",
        Type::Device => "^(host|auto|cuda(:[0-9]+)?)$",
        _ => return None,
    })
}
