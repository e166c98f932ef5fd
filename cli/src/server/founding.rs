//! Warns when a bootstrap-only setting differs from the value that the existing cluster has, because the setting is
//! then ignored.

use crate::config::{Change, Origin, Resolved, Setting};
use predis_access::requires_auth;
use predis_node::{BootstrapConfig, Node};
use serde_json::Value;
use std::time::Duration;

/// How long the agreed state is waited for, and how long after that it is asked for again.
const LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_secs(1);

/// Says in one line of the log, once the node knows its cluster, which settings that has otherwise.
pub(crate) fn compare(node: &Node, resolved: &Resolved) -> impl Future<Output = ()> + Send + use<> {
    let (meta, said) = (node.meta().clone(), said(resolved));
    async move {
        while !said.is_empty() {
            if let Ok(published) = meta.read(LIMIT).await
                && let Some(now) = BootstrapConfig::from_metadata(&published.state)
            {
                let others = others(&said, &now, requires_auth(&published.state));
                if !others.is_empty() {
                    tracing::warn!(
                        "ignoring bootstrap-only settings that differ from the existing cluster: {}",
                        others.join("; ")
                    );
                }
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// What somebody said for a founding.
fn said(resolved: &Resolved) -> Vec<Setting> {
    let is_said = |setting: &&Setting| {
        setting.field.row.change == Change::Bootstrap && setting.origin != Origin::Default
    };
    resolved.settings.iter().filter(is_said).cloned().collect()
}

/// Where the cluster differs from it, in words.
fn others(said: &[Setting], now: &BootstrapConfig, requires_auth: bool) -> Vec<String> {
    let other = |setting: &Setting| {
        let now = agreed(&setting.field.key, now, requires_auth)?;
        let words = || format!("{} is {}, not {}", setting.name, shown(&now), setting.shown());
        (Some(&now) != setting.value.as_ref()).then(words)
    };
    said.iter().filter_map(other).collect()
}

/// What the cluster has of a setting; `None` for one that is not for a founding.
fn agreed(key: &str, now: &BootstrapConfig, requires_auth: bool) -> Option<Value> {
    Some(match key {
        "copies" => now.copies.into(),
        "partitions" => now.partitions.get().into(),
        "policy" => now.policy.as_str().into(),
        "ack" => now.ack.to_string().into(),
        "placement" => now.placement.to_string().into(),
        "round_trip_ms" => now.round_trip_ms.into(),
        "require_auth" => requires_auth.into(),
        _ => return None,
    })
}

fn shown(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Document, Sources, fields};

    #[test]
    fn only_what_was_said_and_differs_is_told() {
        let text = "copies = 3\npolicy = 'allkeys-lru'\nack = 'async'\nrequire_auth = true\nmemory = '1gb'";
        let resolved = Sources::default().resolve_with(&Document::parse("test.toml", text).unwrap()).unwrap();
        let told = others(&said(&resolved), &BootstrapConfig::default(), false);
        assert_eq!(
            told,
            ["copies is 2, not 3", "policy is learned, not lru", "require_auth is false, not true"]
        );
        let founded = BootstrapConfig { copies: 3, policy: "lru".to_owned(), ..BootstrapConfig::default() };
        assert!(others(&said(&resolved), &founded, true).is_empty());
    }

    #[test]
    fn the_cluster_has_all_that_is_said_for_a_founding() {
        // The first token is meant to be replaced, so it is not compared.
        for field in fields().iter().filter(|field| field.key != "admin_sha256") {
            let found = agreed(&field.key, &BootstrapConfig::default(), false);
            assert_eq!(found.is_some(), field.row.change == Change::Bootstrap, "{}", field.key);
            assert!(found.is_none() || found == field.default, "{}", field.key);
        }
    }
}
