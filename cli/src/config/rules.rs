//! Validates settings, first one by one and then in combination.

use super::{
    fields::{Field, Kind},
    problem::{Origin, Problem},
    resolved::{Resolved, Setting},
};
use crate::server::{
    bind::{self, Guard},
    device::Choice,
    parse_size,
};
use predis_cli_common::logging;
use predis_node::config::ClientMemoryLimit;
use predis_settings::Type;
use predis_types::PartitionCount;
use serde_json::Value;

/// Returns a problem if the setting has a value that breaks its own rule.
pub(super) fn broken(setting: &Setting) -> Option<Problem> {
    let value = setting.value.as_ref()?;
    (!holds(setting.field, value)).then(|| setting.problem(format!("must be {}", setting.field.rule)))
}

fn holds(field: &Field, value: &Value) -> bool {
    match (&field.kind, value) {
        (Kind::Switch, Value::Bool(_)) => true,
        (Kind::Whole(from, to), Value::Number(number)) => {
            let in_range =
                |number: u64| (*from..=*to).contains(&number) && whole_fits(field.row.kind, number);
            number.as_u64().is_some_and(in_range)
        }
        (Kind::Choice(choices), Value::String(text)) => choices.contains(text),
        (Kind::List, Value::Array(values)) => {
            let fits = |value: &Value| value.as_str().is_some_and(|text| bind::host(text).is_some());
            !values.is_empty() && values.iter().all(fits)
        }
        (Kind::Text, Value::String(text)) => text_fits(field.row.kind, text),
        _ => false,
    }
}

fn whole_fits(kind: Type, number: u64) -> bool {
    kind != Type::Partitions || u16::try_from(number).is_ok_and(|count| PartitionCount::new(count).is_some())
}

fn text_fits(kind: Type, text: &str) -> bool {
    match kind {
        Type::Address => bind::host(text).is_some(),
        Type::AnnouncedAddress => {
            bind::host(text).is_some() && !bind::is_unspecified(text) && !text.ends_with(":0")
        }
        // A host is valid if adding a port gives a valid address.
        Type::Host => bind::host(&format!("{text}:1")).is_some(),
        Type::Device => Choice::of(text).is_some(),
        Type::SizeOrPercent => parse_client_memory_limit(text).is_some(),
        Type::LogFilter => !text.is_empty() && logging::filter(text).is_ok(),
        _ => kind.accepts(text),
    }
}

/// Parses `maxmemory_clients`, which is a size as in other settings, or anything that Redis accepts for it.
pub(crate) fn parse_client_memory_limit(text: &str) -> Option<ClientMemoryLimit> {
    parse_size(text).ok().map(ClientMemoryLimit::Bytes).or_else(|| text.parse().ok())
}

/// Checks the rules that involve several settings. `founds` is true if the node is about to bootstrap a cluster.
pub(super) fn together(resolved: &Resolved, founds: bool) -> Vec<Problem> {
    let mut problems = tls(resolved);
    if resolved.file.device_memory.is_some() && resolved.setting("device").origin == Origin::Default {
        problems.push(
            resolved.setting("device_memory").problem("requires device to be set, for example to cuda:0"),
        );
    }
    problems.extend(addresses(resolved, founds));
    problems
}

/// All three files of TLS or none.
fn tls(resolved: &Resolved) -> Vec<Problem> {
    let files = ["tls.authority", "tls.certificate", "tls.key"].map(|key| resolved.setting(key));
    let given = files.iter().filter(|file| file.value.is_some()).count();
    if given == files.len() {
        return Vec::new();
    }
    let clients = resolved.setting("tls.clients");
    if given == 0 {
        let alone = clients.origin != Origin::Default;
        let rule = "requires tls.ca, tls.certificate and tls.key";
        return alone.then(|| clients.problem(rule)).into_iter().collect();
    }
    let missing = files.iter().filter(|file| file.value.is_none());
    missing
        .map(|file| file.problem("must be set: TLS needs a CA certificate, a node certificate and a key"))
        .collect()
}

/// Checks that each listen address is safe to expose and that others can be told how to reach it.
fn addresses(resolved: &Resolved, founds: bool) -> Vec<Problem> {
    let file = &resolved.file;
    let guard = Guard { tls: file.has_tls(), auth: founds.then_some(file.require_auth) };
    let mut problems = Vec::new();
    for (key, addr) in file.ports() {
        let setting = resolved.setting(key);
        let is_unsafe = bind::is_exposed(addr) && !file.insecure;
        if let Some(rule) = guard.broken_rule().filter(|_| is_unsafe) {
            problems.push(setting.problem(rule));
        }
        let listener = if key == "proxy_listen" { "listen" } else { key };
        let is_advertised =
            file.advertise.is_some() || resolved.setting(&format!("advertise_{listener}")).value.is_some();
        if !is_advertised && bind::is_unspecified(addr) {
            problems
                .push(setting.problem("is a wildcard address that others cannot connect to: set advertise"));
        }
    }
    problems
}
