//! Renders the files of a deployment on cloud machines: the secret that they read and, for AWS, the stack's template.

use super::{DEFAULT_OPS_TOML, Files, PROMETHEUS, Reader, Texts, docker::OPS_TOML, sha256};
use crate::{
    error::Error,
    spec::{Kind, Monitoring},
};
use serde_json::json;
use std::collections::BTreeMap;

const STACK: Texts = embedded!("templates/": "cloudformation.yaml");

/// The limit of AWS Secrets Manager and of Google's Secret Manager.
const MAX_SECRET_BYTES: usize = 64 << 10;

const OPS_TOML_HEADER: &str = "\
# This file is yours: `predis deploy` never overwrites it. The next run puts all files of this folder into secret.json, from
# which the machines take them. On AWS, the console exports to CloudWatch unless this file sets `export`.
";

/// Returns the console's files by name. Its configuration is created if the customer has none yet.
fn console_files(files: &mut Files<'_>) -> BTreeMap<String, String> {
    let tags = format!("tags = {{ cluster = \"{}\" }}", files.spec.name());
    let default = DEFAULT_OPS_TOML.replacen("# tags = { env = \"production\" }", &tags, 1);
    let default = format!("{OPS_TOML_HEADER}{}", default.trim_end());
    files.add_editable(OPS_TOML, &default, Reader::Owner);
    let mut console = files.secrets.console_files.clone();
    console.entry("ops.toml".to_owned()).or_insert(default);
    console
}

/// Removes the comments and the indentation of a script, because EC2 limits the user data to 16 KiB.
fn compact(script: &str) -> String {
    let is_needed = |line: &&str| {
        !line.is_empty() && (!line.starts_with('#') || line.starts_with("# shellcheck disable"))
    };
    script.lines().map(str::trim_start).filter(is_needed).collect::<Vec<_>>().join("\n")
}

pub(super) fn render(files: &mut Files<'_>) -> Result<(), Error> {
    let spec = files.spec;
    let secrets = files.secrets;
    // `cloud/services.sh` starts the trainer and Datadog's agent only if their keys are present.
    let secret = json!({
        "certs": {
            "ca.crt": secrets.authority.certificate.trim(),
            "server.crt": secrets.server.certificate.trim(),
            "server.key": secrets.server.key.trim(),
        },
        "tokens": secrets.tokens,
        "admin_sha256": sha256(&secrets.tokens.of("admin")?.token),
        "signing_key": spec.trainer.then(|| secrets.signing_key.trim()),
        "datadog_key": secrets.datadog_key,
        "datadog_site": spec.datadog_site,
        "console": console_files(files),
    });
    let text = format!("{secret:#}");
    if text.len() > MAX_SECRET_BYTES {
        return Err(Error::Refused(format!(
            "secret.json would have {} bytes, and a secret manager takes at most {MAX_SECRET_BYTES}: remove large files from console/",
            text.len()
        )));
    }
    files.add("secret.json", &text, Reader::Owner);
    if spec.kind == Kind::Aws {
        // A running instance applies new certificates, tokens and console files. Other changes must replace it.
        let services = json!([secret["signing_key"], secret["datadog_key"], secret["datadog_site"]]);
        files.set("secret_sha256", sha256(&services.to_string()));
        files.set("node_script", compact(include_str!("../../cloud/node.sh")));
        files.set("services_script", compact(include_str!("../../cloud/services.sh")));
        files.set("aws_script", compact(include_str!("../../cloud/auto-scaling.sh")));
        // Any change of the user data replaces the instances, so only a deployment that needs this script gets it.
        let log_script =
            if spec.append_log.is_unused() { "" } else { include_str!("../../cloud/append-log.sh") };
        files.set("log_script", compact(log_script));
        files.add_templates(STACK)?;
        if spec.monitoring == Monitoring::Prometheus {
            files.add_templates(PROMETHEUS)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Kind, Secrets, Spec, render};

    fn spec() -> Spec {
        Spec { region: "eu-west-1".parse().ok(), ..Spec::new("acme".parse().unwrap(), Kind::Aws) }
    }

    fn text(spec: &Spec, path: &str) -> String {
        let files = render(spec, &Secrets::masked(spec).unwrap()).unwrap();
        files.into_iter().find(|file| file.path == path).unwrap().text
    }

    #[test]
    fn another_datadog_site_or_no_trainer_replaces_the_instances() {
        let in_europe = Spec { datadog_site: "datadoghq.eu".parse().ok(), ..spec() };
        assert!(text(&in_europe, "secret.json").contains(r#""datadog_site": "datadoghq.eu""#));
        let untrained = Spec { trainer: false, ..spec() };
        assert!(text(&untrained, "secret.json").contains(r#""signing_key": null"#));
        for changed in [in_europe, untrained] {
            assert_ne!(text(&changed, "cloudformation.yaml"), text(&spec(), "cloudformation.yaml"));
        }
    }

    #[test]
    fn a_new_certificate_replaces_no_instance() {
        let mut secrets = Secrets::masked(&spec()).unwrap();
        secrets.server.certificate = "renewed".to_owned();
        let files = render(&spec(), &secrets).unwrap();
        let renewed = |path| &files.iter().find(|file| file.path == path).unwrap().text;
        assert_ne!(*renewed("secret.json"), text(&spec(), "secret.json"));
        assert_eq!(*renewed("cloudformation.yaml"), text(&spec(), "cloudformation.yaml"));
    }

    #[test]
    fn a_secret_that_no_manager_would_take_is_refused() {
        let mut secrets = Secrets::masked(&spec()).unwrap();
        secrets.console_files.insert("bundle.crt".to_owned(), "x".repeat(super::MAX_SECRET_BYTES));
        assert!(render(&spec(), &secrets).err().unwrap().to_string().contains("remove large files"));
    }

    #[test]
    fn the_consoles_metrics_name_the_cluster() {
        assert!(text(&spec(), "console/ops.toml").contains("\ntags = { cluster = \"acme-predis\" }\n"));
    }

    #[test]
    fn the_disk_and_the_timeouts_follow_the_memory() {
        let mut spec = spec();
        spec.blue.memory_mib = 100 << 10;
        let template = text(&spec, "cloudformation.yaml");
        for line in ["VolumeSize: 231}", r#"STOP_SECONDS="2168""#, "HeartbeatTimeout: 5416"] {
            assert!(template.contains(line), "{line}");
        }
        spec.blue.memory_mib = 1 << 20;
        assert!(
            text(&spec, "cloudformation.yaml").contains("HeartbeatTimeout: 7200"),
            "the most that AWS allows"
        );
    }
}
