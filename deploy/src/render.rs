//! A deployment's files, as text. Touches nothing.

use crate::{
    error::Error,
    secrets::Secrets,
    spec::{Kind, Monitoring, Release, Spec},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use minijinja::{AutoEscape, Environment, UndefinedBehavior};
use predis_types::TokenDigest;
use serde_json::{Value, json};
use std::collections::BTreeMap;

macro_rules! embedded {
    ($folder:literal: $($path:literal),*) => { &[$(($path, include_str!(concat!("../", $folder, $path)))),*] };
}

type Texts = &'static [(&'static str, &'static str)];

const COMMON: Texts = embedded!("templates/": "ONBOARDING.md");
const DOCKER: Texts = embedded!("templates/": "predis.toml", "docker-compose.yml");
const PROMETHEUS: Texts = embedded!("templates/": "monitoring/prometheus.yml");
const GRAFANA: Texts =
    embedded!("templates/": "grafana/datasources/prometheus.yml", "grafana/dashboards/files.yml");
const DATADOG: Texts = embedded!("templates/": "monitoring/openmetrics.yaml");
const KUBERNETES: Texts = embedded!("templates/": "values.yaml");
const AWS: Texts = embedded!("templates/": "cloudformation.yaml");
const CHART: Texts = embedded!("": "chart/Chart.yaml", "chart/values.yaml", "chart/values.schema.json",
    "chart/templates/_helpers.tpl", "chart/templates/nodes.yaml", "chart/templates/network.yaml",
    "chart/templates/monitor.yaml", "chart/templates/rollout.yaml");

const WATCHING: Texts = &[
    ("monitoring/alerts.yml", include_str!("../../ops/monitoring/alerts.yml")),
    ("grafana/dashboards/predis.json", include_str!("../../ops/monitoring/dashboard.json")),
];

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Whoever gets into the folder.
    Any,
    Owner,
    /// The user that containers run as.
    Container,
}

/// One file of a deployment.
pub struct File {
    /// Within its folder.
    pub path: String,
    /// What it holds.
    pub text: String,
    pub(crate) reader: Reader,
}

impl File {
    /// Its permissions.
    pub fn mode(&self) -> u32 {
        if self.reader == Reader::Any { 0o644 } else { 0o600 }
    }
}

/// Templates refuse what they do not know, and leave no line for a tag.
pub(crate) fn environment(escape: AutoEscape) -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(move |_| escape);
    environment.set_trim_blocks(true);
    environment.set_lstrip_blocks(true);
    environment
}

/// The first of a node's four ports on Docker's host, a hundred apart: RESP, proxy endpoint, gRPC, metrics.
pub(crate) fn first_port(spec: &Spec, group: &str, number: u32) -> u32 {
    spec.port_offset + if group == "blue" { 7000 } else { 7050 } + number
}

fn group(spec: &Spec, name: &str, release: &Release) -> Value {
    let memory = format!("{}mb", release.memory_mib);
    let mut settings = BTreeMap::from([("memory".to_owned(), memory.clone())]);
    if release.gpu {
        settings.extend([("device".to_owned(), "cuda:0".to_owned()), ("device_memory".to_owned(), memory)]);
    }
    settings.extend(release.settings.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    let memory_mib =
        release.memory_mib.max(predis_types::parse_size(&settings["memory"]).unwrap_or_default() >> 20);
    let node = |number| json!({"name": format!("{name}-{number}"), "port": first_port(spec, name, number)});
    json!({
        "name": name, "image": release.image, "cpus": release.cpus, "gpu": release.gpu, "settings": settings,
        // Buffers, streams and the process itself come on top of the keys.
        "limit_mib": memory_mib * 5 / 4 + 512,
        "nodes": (1..=spec.nodes).map(node).collect::<Vec<_>>(),
    })
}

/// All files, `deployment.json` last: a folder that has it is whole.
///
/// # Errors
/// When the tokens lack the admin's.
pub fn render(spec: &Spec, secrets: &Secrets) -> Result<Vec<File>, Error> {
    let Secrets { authority, server, tokens, grafana_password, datadog_key } = secrets;
    let digest = |text: &str| TokenDigest::of(text.trim().as_bytes()).to_string();
    let admin_sha256 = digest(&tokens.of("admin")?.token);
    let groups = [("blue", Some(&spec.blue)), ("green", spec.green.as_ref())];
    let groups: Vec<Value> =
        groups.into_iter().filter_map(|(name, release)| Some(group(spec, name, release?))).collect();
    // Templates are given no secret.
    let context = json!({
        "spec": spec, "name": spec.name(), "groups": groups, "user": crate::folder::container_user(),
        "admin_sha256": admin_sha256, "certificate_sha256": digest(&server.certificate),
        "node_script": include_str!("../cloud/node.sh"), "aws_script": include_str!("../cloud/auto-scaling.sh"),
    });
    let mut files = Vec::new();
    let mut add = |path: &str, text: &str, reader| {
        files.push(File { path: path.to_owned(), text: format!("{}\n", text.trim_end()), reader })
    };
    add("authority/ca.key", &authority.key, Reader::Owner);
    add("authority/ca.crt", &authority.certificate, Reader::Any);
    add("certs/ca.crt", &authority.certificate, Reader::Any);
    add("certs/server.crt", &server.certificate, Reader::Any);
    add("certs/server.key", &server.key, Reader::Container);
    add("auth_tokens.json", &format!("{:#}", json!(tokens)), Reader::Owner);
    tokens.0.iter().for_each(|(user, one)| {
        add(&format!("tokens/{}.token", user.to_string().replace('/', "_")), &one.token, Reader::Container)
    });
    let datadog = datadog_key
        .iter()
        .filter(|_| spec.monitoring == Monitoring::Datadog)
        .map(|key| format!("DD_API_KEY={key}"));
    let env = format!(
        "COMPOSE_PROJECT_NAME={}\nGRAFANA_PASSWORD={grafana_password}\n{}",
        spec.name(),
        datadog.collect::<String>()
    );
    add(".env", &env, Reader::Owner);
    let pems = [
        ("ca.crt", &authority.certificate),
        ("server.crt", &server.certificate),
        ("server.key", &server.key),
    ];
    match spec.kind {
        // In a folder of its own, which shows the console this token alone, and its successors.
        Kind::Docker => add("tokens/console/monitor.token", &tokens.of("monitor")?.token, Reader::Container),
        Kind::Kubernetes => {
            let data = BTreeMap::from(
                pems.map(|(name, pem)| (name.replace("server", "tls"), BASE64_STANDARD.encode(pem.trim()))),
            );
            let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "predis-tls"}, "data": data});
            add("secret.json", &format!("{secret:#}"), Reader::Owner);
            CHART.iter().for_each(|(path, text)| add(path, text, Reader::Any));
        }
        Kind::Aws | Kind::Terraform => {
            let certs = BTreeMap::from(pems.map(|(name, pem)| (name, pem.trim())));
            let secret = json!({"certs": certs, "tokens": tokens, "admin_sha256": admin_sha256, "datadog_key": datadog_key});
            add("secret.json", &format!("{secret:#}"), Reader::Owner);
        }
    }
    if spec.monitoring == Monitoring::Prometheus {
        WATCHING.iter().for_each(|(path, text)| add(path, text, Reader::Any));
    }
    for (path, template) in templates(spec).iter().copied().flatten().chain(COMMON) {
        add(path, &environment(AutoEscape::None).render_named_str(path, template, &context)?, Reader::Any);
    }
    add("deployment.json", &format!("{:#}", json!(spec)), Reader::Any);
    Ok(files)
}

fn templates(spec: &Spec) -> &'static [Texts] {
    match (spec.kind, spec.monitoring) {
        (Kind::Docker, Monitoring::Prometheus) => &[DOCKER, PROMETHEUS, GRAFANA],
        (Kind::Docker, Monitoring::Datadog) => &[DOCKER, DATADOG],
        (Kind::Docker, Monitoring::None) => &[DOCKER],
        (Kind::Kubernetes, _) => &[KUBERNETES],
        (Kind::Aws, Monitoring::Prometheus) => &[AWS, PROMETHEUS],
        (Kind::Aws, _) => &[AWS],
        (Kind::Terraform, _) => &[],
    }
}
