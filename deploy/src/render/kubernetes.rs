//! Renders the files of a deployment on Kubernetes: the Helm chart, its values and its Secrets.

use super::{Files, Reader, Texts};
use crate::{error::Error, platform::kubernetes::custom_values};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const VALUES: Texts = embedded!("templates/": "values.yaml");
const CHART: Texts = embedded!("chart/":
    "Chart.yaml", "values.yaml", "defaults.yaml", "values.schema.json", "templates/NOTES.txt",
    "templates/_context.tpl", "templates/_helpers.tpl", "templates/_jobs.tpl", "templates/backup.yaml",
    "templates/certificate.yaml", "templates/config.yaml", "templates/console.yaml", "templates/monitor.yaml",
    "templates/network.yaml", "templates/nodes.yaml", "templates/rollout.yaml", "templates/scale-in.yaml",
    "templates/secrets.yaml", "templates/services.yaml", "templates/settings.yaml", "templates/setup.yaml",
    "templates/trainer.yaml");

/// In the source tree, the chart's `alerts.yml` is a symbolic link to this file.
const ALERTS: &str = include_str!("../../../ops/monitoring/alerts.yml");

pub(super) fn render(files: &mut Files<'_>) -> Result<(), Error> {
    let secrets = files.secrets;
    let tls = [
        ("ca.crt", secrets.authority.certificate.as_str()),
        ("tls.crt", &secrets.server.certificate),
        ("tls.key", &secrets.server.key),
    ];
    let console = [("token", secrets.tokens.of("monitor")?.in_use())];
    let mut items = vec![secret("predis-tls", &tls), secret("predis-console", &console)];
    if files.spec.trainer {
        let token = secrets.tokens.of("trainer")?.in_use();
        items.push(secret("predis-trainer", &[("token", token), ("signing.key", &secrets.signing_key)]));
    }
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    files.add("secret.json", &format!("{list:#}"), Reader::Owner);

    for (path, text) in CHART.iter().chain([&("alerts.yml", ALERTS)]) {
        files.add(&format!("chart/{path}"), text, Reader::Any);
    }
    files.add_editable(custom_values::PATH, include_str!("../../templates/custom-values.yaml"), Reader::Any);
    files.add_templates(VALUES)
}

/// Returns the manifest of a Secret with these keys and their texts.
fn secret(name: &str, entries: &[(&str, &str)]) -> Value {
    let data: BTreeMap<_, _> =
        entries.iter().map(|(key, text)| (key, BASE64_STANDARD.encode(text.trim()))).collect();
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, Secrets, Spec, render};

    #[test]
    fn every_template_of_the_chart_is_embedded() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/chart/templates")).unwrap() {
            let path = format!("templates/{}", entry.unwrap().file_name().display());
            assert!(CHART.iter().any(|(embedded, _)| *embedded == path), "{path}");
        }
    }

    #[test]
    fn pods_keep_their_tokens_until_the_cluster_has_the_new_ones() {
        let spec = Spec::new("acme".parse().unwrap(), Kind::Kubernetes);
        let mut secrets = Secrets::masked(&spec).unwrap();
        for (user, entry) in &mut secrets.tokens.0 {
            entry.previous = Some(format!("previous-{user}"));
        }
        let files = render(&spec, &secrets).unwrap();
        let text = &files.iter().find(|file| file.path == "secret.json").unwrap().text;
        let list: Value = serde_json::from_str(text).unwrap();
        assert_eq!(list["items"][1]["data"]["token"], BASE64_STANDARD.encode("previous-monitor"));
        assert_eq!(list["items"][2]["data"]["token"], BASE64_STANDARD.encode("previous-trainer"));
    }
}
