//! Generates the JSON schema of the configuration file from [`File`], and widens it to accept every spelling that a
//! node accepts.

use super::file::File;
use schemars::{
    Schema,
    transform::{RecursiveTransform, Transform},
};
use serde_json::{Map, Value, json};

/// The schema with one way to write each value, the usual one.
pub(super) fn plain() -> Schema {
    let mut schema = schemars::schema_for!(File);
    // TOML has no null: a setting without a value is not there. Comments are one line each.
    let plain = |schema: &mut Schema| {
        let Some(object) = schema.as_object_mut() else { return };
        if let Some(Value::String(text)) = object.get_mut("description") {
            *text = text.replace('\n', " ");
        }
        if object.get("default").is_some_and(Value::is_null) {
            object.remove("default");
        }
        if let Some(Value::Array(types)) = object.get_mut("type") {
            types.retain(|name| name != "null");
            if let [only] = types.as_slice() {
                let only = only.clone();
                object.insert("type".to_owned(), only);
            }
        }
    };
    RecursiveTransform(plain).transform(&mut schema);
    // The defaults of a table's fields stand with the fields.
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    for property in properties.into_iter().flat_map(Map::values_mut) {
        if property["type"] == "object"
            && let Some(object) = property.as_object_mut()
        {
            object.remove("default");
        }
    }
    schema
}

/// The published schema, which takes what a node takes.
pub(super) fn published() -> Schema {
    let mut schema = plain();
    if let Some(root) = schema.as_object_mut() {
        widen_table(root, "#");
    }
    schema
}

/// Whether a number may stand for a text: then it is said which is the least.
pub(super) fn takes_digits(property: &Value) -> bool {
    property["type"] == "string" && property["minimum"].is_number()
}

/// Lets a table's settings be written with hyphens or under their preferred names, and their values as strings.
fn widen_table(table: &mut Map<String, Value>, path: &str) {
    let Some(Value::Object(properties)) = table.get_mut("properties") else { return };
    let mut patterns = Map::new();
    for (name, property) in properties {
        let path = format!("{path}/properties/{name}");
        if name.contains('_') {
            patterns.insert(format!("^{}$", name.replace('_', "-")), json!({ "$ref": path }));
        }
        if let Some(preferred) = property.get("x-name").and_then(Value::as_str) {
            patterns.insert(format!("^{}$", preferred.replace('_', "[_-]")), json!({ "$ref": path }));
        }
        let Some(property) = property.as_object_mut() else { continue };
        if property.get("type").is_some_and(|kind| kind == "object") {
            widen_table(property, &path);
        } else {
            widen(property);
        }
    }
    if !patterns.is_empty() {
        table.insert("patternProperties".to_owned(), patterns.into());
    }
}

/// Lets a value that is no text be one, with the number, the word or the list in it, and a text a number where it may be.
fn widen(property: &mut Map<String, Value>) {
    let kind = property.get("type").and_then(Value::as_str).unwrap_or_default().to_owned();
    let (other, more) = match kind.as_str() {
        "integer" => ("string", Some(("pattern", json!("^[0-9]+$")))),
        "boolean" => {
            let words = json!([true, false, "true", "false", "yes", "no", "on", "off"]);
            ("string", Some(("enum", words)))
        }
        "array" => ("string", Some(("minLength", json!(1)))),
        "string" if property.contains_key("minimum") => ("integer", None),
        _ => return,
    };
    property.insert("type".to_owned(), json!([kind, other]));
    property.extend(more.map(|(keyword, rule)| (keyword.to_owned(), rule)));
}
