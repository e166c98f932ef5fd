//! Checks that a Prometheus server selects the ServiceMonitor and the alert rules. Prometheus Operator ignores the
//! objects that it does not select without any message.

use super::{
    Kubernetes,
    objects::{Metadata, Objects, Prometheus, Selector},
};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Values {
    monitoring_namespace: String,
}

/// Returns the description of the passed check.
///
/// # Errors
/// Returns why metrics or alerts may be missing. The cluster works regardless.
pub(super) fn check(kubernetes: &Kubernetes<'_>) -> Result<String, String> {
    let unverified =
        |error: &dyn std::fmt::Display| format!("cannot verify that Prometheus scrapes the nodes: {error}");
    let get = |line: &str| kubernetes.get(line).map_err(|error| unverified(&error));
    let groups = kubernetes.kubectl("api-versions").run().map_err(|error| unverified(&error))?;
    if !groups.lines().any(|group| group == "monitoring.coreos.com/v1") {
        return Err(
            "Prometheus Operator is not installed, so there is no ServiceMonitor: install it and run this \
                    command again, or scrape port 9090 of the pods and load monitoring/alerts.yml yourself"
                .to_owned(),
        );
    }
    let mut objects = get("servicemonitors.monitoring.coreos.com,prometheusrules.monitoring.coreos.com")?;
    objects.namespaces = get(&format!("namespace/{}", kubernetes.namespace))?.namespaces;
    objects.prometheuses = get("prometheuses.monitoring.coreos.com --all-namespaces")?.prometheuses;
    let values =
        kubernetes.helm("get values predis --all --output json").run().map_err(|error| unverified(&error))?;
    let values: Values = serde_json::from_str(&values).map_err(|error| unverified(&error))?;
    evaluate(&objects, &values.monitoring_namespace)
}

/// Succeeds if any server qualifies. Otherwise describes the server that needs the fewest changes.
fn evaluate(objects: &Objects, monitoring_namespace: &str) -> Result<String, String> {
    let candidates =
        objects.prometheuses.iter().map(|server| (server, remedies(objects, server, monitoring_namespace)));
    let Some((server, remedies)) = candidates.min_by_key(|(_, remedies)| remedies.len()) else {
        return Err(
            "Prometheus Operator manages no Prometheus server, so it does not scrape the nodes".to_owned()
        );
    };
    let name = format!("{}/{}", server.metadata.namespace, server.metadata.name);
    if !remedies.is_empty() {
        return Err(format!("Prometheus {name} does not monitor this deployment: {}", remedies.join("; ")));
    }
    let rules = if release_object(&objects.prometheus_rules).is_some() { " and the alert rules" } else { "" };
    Ok(format!("Prometheus: {name} selects the ServiceMonitor{rules}"))
}

fn release_object(objects: &[Metadata]) -> Option<&Metadata> {
    objects.iter().find(|object| object.name == "predis")
}

/// How a server selects one kind of object.
struct Selection<'a> {
    object: Option<&'a Metadata>,
    /// The chart's value that configures the object.
    value: &'static str,
    /// The beginning of the names of the server's two selector fields.
    field: &'static str,
    labels: Option<&'a Selector>,
    namespaces: Option<&'a Selector>,
}

/// Returns what must change for `server` to scrape the nodes and to evaluate the rules.
fn remedies(objects: &Objects, server: &Prometheus, monitoring_namespace: &str) -> Vec<String> {
    let Prometheus { metadata, spec } = server;
    let selections = [
        Selection {
            object: release_object(&objects.service_monitors),
            value: "serviceMonitor",
            field: "serviceMonitor",
            labels: spec.service_monitor_selector.as_ref(),
            namespaces: spec.service_monitor_namespace_selector.as_ref(),
        },
        Selection {
            object: release_object(&objects.prometheus_rules),
            value: "prometheusRule",
            field: "rule",
            labels: spec.rule_selector.as_ref(),
            namespaces: spec.rule_namespace_selector.as_ref(),
        },
    ];
    let mut remedies = Vec::new();
    let mut suggested_labels = None;
    for Selection { object, value, field, labels, namespaces } in selections {
        let Some(object) = object else { continue };
        match labels {
            Some(selector) if selector.matches(&object.labels) => {}
            // The rules inherit the ServiceMonitor's labels.
            Some(selector) if suggested_labels == Some(&selector.match_labels) => {}
            Some(selector) if !selector.match_labels.is_empty() => {
                let labels = serde_json::json!(selector.match_labels);
                remedies.push(format!("set {value}.labels to {labels} in custom-values.yaml"));
                suggested_labels = Some(&selector.match_labels);
            }
            _ => {
                remedies.push(format!("make its {field}Selector match {value}.labels in custom-values.yaml"))
            }
        }
        let is_namespace_selected = match namespaces {
            Some(selector) => objects.namespaces.iter().any(|namespace| selector.matches(&namespace.labels)),
            None => metadata.namespace == object.namespace,
        };
        if !is_namespace_selected {
            remedies
                .push(format!("make its {field}NamespaceSelector match the namespace {}", object.namespace));
        }
    }
    // The NetworkPolicy admits scrapes from one namespace only.
    if metadata.namespace != monitoring_namespace {
        remedies.push(format!("set monitoringNamespace to {} in custom-values.yaml", metadata.namespace));
    }
    remedies
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn evaluate_with(
        labels: &Value,
        server_spec: &Value,
        monitoring_namespace: &str,
    ) -> Result<String, String> {
        let metadata = json!({"name": "predis", "namespace": "acme", "labels": labels});
        let objects = Objects::of(&[
            json!({"kind": "ServiceMonitor", "metadata": metadata}),
            json!({"kind": "PrometheusRule", "metadata": metadata}),
            json!({"kind": "Namespace", "metadata": {"name": "acme"}}),
            json!({"kind": "Prometheus", "metadata": {"name": "idle", "namespace": "other"}}),
            json!({"kind": "Prometheus", "metadata": {"name": "main", "namespace": "watch"}, "spec": server_spec}),
        ]);
        evaluate(&objects, monitoring_namespace)
    }

    #[test]
    fn the_labels_and_the_namespace_that_prometheus_needs_are_named() {
        let labels = json!({"release": "stack"});
        let mut spec = json!({
            "serviceMonitorSelector": {"matchLabels": labels}, "serviceMonitorNamespaceSelector": {},
            "ruleSelector": {"matchLabels": labels}, "ruleNamespaceSelector": {},
        });
        assert_eq!(
            evaluate_with(&json!({}), &spec, "monitoring").unwrap_err(),
            "Prometheus watch/main does not monitor this deployment: set serviceMonitor.labels to \
             {\"release\":\"stack\"} in custom-values.yaml; set monitoringNamespace to watch in custom-values.yaml"
        );
        assert_eq!(
            evaluate_with(&labels, &spec, "watch").unwrap(),
            "Prometheus: watch/main selects the ServiceMonitor and the alert rules"
        );
        spec["ruleNamespaceSelector"] = Value::Null;
        assert!(
            evaluate_with(&labels, &spec, "watch")
                .unwrap_err()
                .ends_with("ruleNamespaceSelector match the namespace acme")
        );
    }
}
