//! Renders the files of a deployment on cloud machines: the secret that they read and, for AWS, the stack's template.

use super::{Files, PROMETHEUS, Reader, Texts, sha256};
use crate::{
    error::Error,
    spec::{Kind, Monitoring},
};
use serde_json::json;

const STACK: Texts = embedded!("templates/": "cloudformation.yaml");

pub(super) fn render(files: &mut Files<'_>) -> Result<(), Error> {
    let spec = files.spec;
    let secrets = files.secrets;
    // `cloud/node.sh` starts the trainer and Datadog's agent only if their keys are present.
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
    });
    files.add("secret.json", &format!("{secret:#}"), Reader::Owner);
    if spec.kind == Kind::Aws {
        // An instance reads the secret once, so its user data must change whenever it would start something else.
        let services =
            json!([secret["certs"], secret["signing_key"], secret["datadog_key"], secret["datadog_site"]]);
        files.set("secret_sha256", sha256(&services.to_string()));
        files.set("node_script", include_str!("../../cloud/node.sh"));
        files.set("aws_script", include_str!("../../cloud/auto-scaling.sh"));
        // Any change of the user data replaces the instances, so only a deployment that needs this script gets it.
        let log_script =
            if spec.append_log.is_unused() { "" } else { include_str!("../../cloud/append-log.sh") };
        files.set("log_script", log_script);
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
