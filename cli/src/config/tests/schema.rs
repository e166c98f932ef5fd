//! Checks that the published schema accepts what a node accepts and rejects malformed values.
//!
//! The validator implements only the JSON schema keywords that the schema uses, and panics on any other.

use super::{super::schema::published, resolve};
use serde_json::Value;

/// What is wrong with a value.
fn violations(schema: &Value, value: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (keyword, rule) in schema.as_object().unwrap() {
        let holds = match keyword.as_str() {
            "type" => match rule.as_array() {
                Some(types) => types.iter().any(|name| is_of_type(name.as_str().unwrap(), value)),
                None => is_of_type(rule.as_str().unwrap(), value),
            },
            "$ref" => {
                let root = published();
                let place = rule.as_str().unwrap().strip_prefix('#').unwrap();
                found.extend(violations(root.as_value().pointer(place).unwrap(), value, path));
                true
            }
            "enum" => rule.as_array().unwrap().contains(value),
            "oneOf" => {
                let fits = |option: &&Value| violations(option, value, path).is_empty();
                rule.as_array().unwrap().iter().filter(fits).count() == 1
            }
            "const" => rule == value,
            "minimum" => value.as_f64().is_none_or(|number| number >= rule.as_f64().unwrap()),
            "maximum" => value.as_f64().is_none_or(|number| number <= rule.as_f64().unwrap()),
            "minLength" => {
                value.as_str().is_none_or(|text| text.chars().count() as u64 >= rule.as_u64().unwrap())
            }
            "minItems" => value.as_array().is_none_or(|items| items.len() as u64 >= rule.as_u64().unwrap()),
            "pattern" => value.as_str().is_none_or(|text| matches(rule.as_str().unwrap(), text)),
            "items" => {
                let items = value.as_array().into_iter().flatten();
                found.extend(items.flat_map(|item| violations(rule, item, &format!("{path}[]"))));
                true
            }
            "properties" | "patternProperties" => {
                for (key, value) in value.as_object().into_iter().flatten() {
                    let rules = rules_of(schema, keyword, key);
                    found.extend(rules.flat_map(|rule| violations(rule, value, &format!("{path}{key}."))));
                }
                true
            }
            "additionalProperties" => {
                assert_eq!(*rule, false);
                let keywords = ["properties", "patternProperties"];
                let is_known = |key: &String| keywords.iter().any(|of| rules_of(schema, of, key).count() > 0);
                value.as_object().is_none_or(|object| object.keys().all(is_known))
            }
            "$schema" | "title" | "description" | "default" | "format" => true,
            other => {
                assert!(other.starts_with("x-"), "the validator does not know {other}");
                true
            }
        };
        if !holds {
            found.push(format!("{path} {keyword}"));
        }
    }
    found
}

/// What `properties` or `patternProperties` say of a field.
fn rules_of<'a>(schema: &'a Value, keyword: &'a str, key: &'a str) -> impl Iterator<Item = &'a Value> {
    let rules = schema[keyword].as_object().into_iter().flatten();
    let is_meant = move |name: &str| if keyword == "properties" { name == key } else { matches(name, key) };
    rules.filter(move |(name, _)| is_meant(name)).map(|(_, rule)| rule)
}

fn is_of_type(name: &str, value: &Value) -> bool {
    match name {
        "string" => value.is_string(),
        "integer" => value.is_i64() || value.is_u64(),
        "boolean" => value.is_boolean(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("the validator does not know the type {other}"),
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    regex::Regex::new(pattern).unwrap().is_match(text)
}

/// A file as JSON.
fn json(text: &str) -> Value {
    toml::from_str(text).unwrap()
}

#[test]
fn what_a_node_takes_is_valid() {
    let schema = published();
    let example = include_str!("../../../../docs/predis.example.toml");
    for text in [
        example,
        "",
        "memory = '8 GiB'",
        "memory = '100'",
        "memory = 100",
        "max-clients = '100'",
        "client_query_buffer_limit = 1048576",
        "maxmemory-clients = '10%'",
        "maxmemory_clients = 0",
        "require_auth = 'yes'",
        "zone = 4",
        "join = 'a:1,b:2'",
        "policy = 'allkeys-lru'",
        "zone = ''",
        "advertise = '[2001:db8::1]'",
        "join = ['a:1']",
        "log_format = 'json'",
        "tls = { authority = 'a', certificate = 'c', key = 'k', clients = 'required' }",
        "tls = { ca = 'a', certificate = 'c', key = 'k' }",
        "copies = 3\nfounder = 'a'",
        "replication-factor = 3\nbootstrap_node = 'a'",
        "timeout = 2147483647",
        "partitions = 16384",
    ] {
        assert!(resolve(text).is_ok(), "{text}");
        assert_eq!(violations(schema.as_value(), &json(text), ""), Vec::<String>::new(), "{text}");
    }
}

#[test]
fn what_is_wrong_in_form_is_not() {
    let schema = published();
    for text in [
        "memroy = '1gb'",
        "tls.keys = 'k'",
        "name = ''",
        "name = 'a b'",
        "zone = 'a/b'",
        "listen = '6379'",
        "listen = 6379",
        "proxy_listen = 'localhost:port'",
        "join = []",
        "join = ['a']",
        "memory = 'lots'",
        "max_clients = 0",
        "timeout = -1",
        "weight = 10001",
        "weight = 'heavy'",
        "max-clients = 0",
        "max-clinets = 5",
        "client_query_buffer_limit = 1024",
        "maxmemory_clients = 'half'",
        "memory = 0",
        "copies = 6",
        "replication_factor = 6",
        "partitions = 0",
        "policy = 'mru'",
        "insecure = 'perhaps'",
        "log = ''",
        "log_format = 'xml'",
        "data_dir = ''",
        "tls.clients = 'some'",
    ] {
        assert!(resolve(text).is_err(), "{text}");
        assert!(!violations(schema.as_value(), &json(text), "").is_empty(), "{text}");
    }
}
