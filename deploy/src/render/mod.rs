//! Renders a deployment's files as text, without any I/O.
//!
//! This module adds the files that all platforms share. Each submodule adds those of one platform.

/// Embeds files of this crate as [`Texts`]. Each path is relative to `$folder` here, and to the deployment's folder there.
macro_rules! embedded {
    ($folder:literal: $($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", $folder, $path)))),*]
    };
}

mod cloud;
pub(crate) mod docker;
mod kubernetes;

use crate::{
    error::Error,
    gpu,
    secrets::Secrets,
    sizes::Sizes,
    spec::{Kind, Monitoring, Release, Spec, Word},
};
use minijinja::{AutoEscape, Environment, UndefinedBehavior, syntax::SyntaxConfig, value::Serde};
use predis_types::TokenDigest;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The trainer's private key. A folder of an earlier release does not have it.
pub(crate) const SIGNING_KEY: &str = "trainer/signing.key";

/// The commented default configuration of `predis ops`.
const DEFAULT_OPS_TOML: &str = include_str!("../../../ops/ops.toml");

/// Embedded files, each as its path in the deployment's folder and its text.
type Texts = &'static [(&'static str, &'static str)];

const ONBOARDING: Texts = embedded!("templates/": "ONBOARDING.md");
const SHOP: Texts = embedded!(
    "../examples/": "shop/__main__.py", "shop/database.py", "shop/pages.py", "shop/service.py", "shop/shoppers.py"
);
const PROMETHEUS: Texts = embedded!("templates/": "monitoring/prometheus.yml");
const DASHBOARD: Texts =
    &[("grafana/dashboards/predis.json", include_str!("../../../ops/monitoring/dashboard.json"))];
const ALERTS: &str = include_str!("../../../ops/monitoring/alerts.yml");

/// The first line of the trainer's group in [`ALERTS`].
const TRAINER_ALERTS: &str = "  - name: predis-trainer\n";

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Anyone who can enter the folder.
    Any,
    /// Only the user who deploys.
    Owner,
    /// Only the user that the containers run as.
    Container,
}

/// One file of a deployment.
pub struct File {
    /// The path within the deployment's folder.
    pub path: String,
    /// The contents.
    pub text: String,
    pub(crate) reader: Reader,
    /// Whether the file belongs to the customer, so that it is created once and never overwritten.
    pub(crate) is_editable: bool,
}

impl File {
    /// Returns the file's permission bits.
    pub fn mode(&self) -> u32 {
        if self.reader == Reader::Any { 0o644 } else { 0o600 }
    }
}

/// A group of nodes, as templates see it.
#[derive(Serialize)]
struct GroupView<'a> {
    name: &'static str,
    image: &'a Word,
    cpus: f64,
    gpu: bool,
    /// Whether the nodes have a Unix socket for consumers.
    has_socket: bool,
    /// The GPU of each node on Docker.
    gpu_ids: Vec<u32>,
    device_memory_mib: u64,
    ring_memory_mib: u64,
    settings: BTreeMap<String, String>,
    #[serde(flatten)]
    sizes: Sizes,
    nodes: Vec<docker::Node>,
}

impl<'a> GroupView<'a> {
    fn new(spec: &Spec, name: &'static str, release: &'a Release) -> GroupView<'a> {
        GroupView {
            name,
            image: &release.image,
            cpus: release.cpus,
            gpu: release.gpu,
            has_socket: release.gpu_options.is_some(),
            gpu_ids: gpu::assign(spec, name, release),
            device_memory_mib: release.device_memory_mib(),
            ring_memory_mib: release.ring_memory_mib(),
            settings: node_settings(release),
            sizes: if spec.append_log.is_space_reserved {
                Sizes::with_log(release)
            } else {
                Sizes::of(release)
            },
            nodes: docker::nodes(spec, name),
        }
    }
}

/// Returns the settings that the nodes of a release get as environment variables.
fn node_settings(release: &Release) -> BTreeMap<String, String> {
    let size = |mib: u64| format!("{mib}mb");
    let mut settings = BTreeMap::from([("memory".to_owned(), size(release.memory_mib))]);
    settings.extend(release.settings.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    if release.gpu {
        // A container sees only its own GPU, which therefore has the number 0.
        settings.insert("device".to_owned(), "cuda:0".to_owned());
        settings.insert("device_memory".to_owned(), size(release.device_memory_mib()));
    }
    if release.gpu_options.is_some() {
        settings.insert("host_memory".to_owned(), size(release.host_memory_mib()));
        settings.insert("memory".to_owned(), size(release.host_memory_mib() + release.device_memory_mib()));
        settings.insert("unixsocket".to_owned(), gpu::SOCKET_PATH.to_owned());
    }
    settings
}

/// The files rendered so far, and the variables of the templates.
struct Files<'a> {
    spec: &'a Spec,
    secrets: &'a Secrets,
    variables: BTreeMap<&'static str, Value>,
    files: Vec<File>,
}

impl<'a> Files<'a> {
    fn new(spec: &'a Spec, secrets: &'a Secrets) -> Result<Files<'a>, Error> {
        let groups: Vec<_> =
            spec.groups().map(|(name, release)| GroupView::new(spec, name, release)).collect();
        let mut files = Files { spec, secrets, variables: BTreeMap::new(), files: Vec::new() };
        files.set("spec", spec);
        files.set("name", spec.name());
        files.set("groups", groups);
        files.set("user", crate::folder::container_user());
        files.set("admin_sha256", sha256(&secrets.tokens.of("admin")?.token));
        files.set("certificate_sha256", sha256(&secrets.server.certificate));
        Ok(files)
    }

    /// Sets a variable for the templates that are added later. Their output is world-readable, so it must not be a secret.
    fn set(&mut self, name: &'static str, value: impl Serialize) {
        self.variables.insert(name, json!(value));
    }

    /// Adds a file that every run rewrites.
    fn add(&mut self, path: &str, text: &str, reader: Reader) {
        self.files.push(file(path, text, reader));
    }

    /// Adds a file that the customer may edit. It is written only if it is missing.
    fn add_editable(&mut self, path: &str, text: &str, reader: Reader) {
        self.files.push(File { is_editable: true, ..file(path, text, reader) });
    }

    /// Adds embedded files unchanged.
    fn add_texts(&mut self, texts: Texts) {
        for (path, text) in texts {
            self.add(path, text, Reader::Any);
        }
    }

    /// Renders embedded templates and adds the results.
    fn add_templates(&mut self, templates: Texts) -> Result<(), Error> {
        for (path, template) in templates {
            let text =
                environment(AutoEscape::None).render_named_str(path, template, Serde(&self.variables))?;
            self.add(path, &text, Reader::Any);
        }
        Ok(())
    }

    fn add_secrets(&mut self) {
        let Secrets { authority, server, tokens, signing_key, grafana_password, datadog_key, .. } =
            self.secrets;
        self.add("authority/ca.key", &authority.key, Reader::Owner);
        self.add("authority/ca.crt", &authority.certificate, Reader::Any);
        self.add("certs/ca.crt", &authority.certificate, Reader::Any);
        self.add("certs/server.crt", &server.certificate, Reader::Any);
        self.add("certs/server.key", &server.key, Reader::Container);
        self.add(SIGNING_KEY, signing_key, Reader::Container);
        self.add("auth_tokens.json", &format!("{:#}", json!(tokens)), Reader::Owner);
        for (user, entry) in &tokens.0 {
            let path = format!("tokens/{}.token", user.to_string().replace('/', "_"));
            self.add(&path, &entry.token, Reader::Container);
        }
        let mut env =
            format!("COMPOSE_PROJECT_NAME={}\nGRAFANA_PASSWORD={grafana_password}\n", self.spec.name());
        if let Some(key) = datadog_key.as_ref().filter(|_| self.spec.monitoring == Monitoring::Datadog) {
            env += &format!("DD_API_KEY={key}");
        }
        self.add(".env", &env, Reader::Owner);
    }
}

fn file(path: &str, text: &str, reader: Reader) -> File {
    File { path: path.to_owned(), text: format!("{}\n", text.trim_end()), reader, is_editable: false }
}

/// Returns the SHA-256 digest of `text` without surrounding whitespace, in hexadecimal.
fn sha256(text: &str) -> String {
    TokenDigest::of(text.trim().as_bytes()).to_string()
}

/// Returns a template environment in which an unknown variable is an error, and a block tag leaves no blank line.
pub(crate) fn environment(escape: AutoEscape) -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(move |_| escape.clone());
    let syntax = SyntaxConfig::builder().trim_blocks(true).lstrip_blocks(true).build();
    environment.set_syntax(syntax.expect("the default delimiters are valid"));
    environment
}

/// Returns the alert rules. Those of the trainer would take its removal for an outage, so they are removed with it.
fn alert_rules(spec: &Spec) -> String {
    let Some((before, rest)) = ALERTS.split_once(TRAINER_ALERTS).filter(|_| !spec.trainer) else {
        return ALERTS.to_owned();
    };
    let after = rest.find("\n  - name: ").map_or("", |end| &rest[end + 1..]);
    format!("{before}{after}")
}

/// Returns all files of a deployment. `deployment.json` comes last, so a folder that has it is complete.
///
/// # Errors
/// Fails if the token of one of the deployment's own users is missing.
pub fn render(spec: &Spec, secrets: &Secrets) -> Result<Vec<File>, Error> {
    let mut files = Files::new(spec, secrets)?;
    files.add_secrets();
    files.add_texts(SHOP);
    if spec.monitoring == Monitoring::Prometheus {
        files.add("monitoring/alerts.yml", &alert_rules(spec), Reader::Any);
        files.add_texts(DASHBOARD);
    }
    match spec.kind {
        Kind::Docker => docker::render(&mut files)?,
        Kind::Kubernetes => kubernetes::render(&mut files)?,
        Kind::Aws | Kind::Terraform => cloud::render(&mut files)?,
    }
    files.add_templates(ONBOARDING)?;
    files.add("deployment.json", &format!("{:#}", json!(spec)), Reader::Any);
    Ok(files.files)
}
