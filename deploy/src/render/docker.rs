//! Renders the files of a deployment on Docker, and assigns its ports on the host.

use super::{DEFAULT_OPS_TOML, Files, PROMETHEUS, Reader, Texts};
use crate::{
    error::Error,
    spec::{GROUPS, Monitoring, Spec},
};
use serde::Serialize;
use serde_json::json;

/// The address map for programs on the host, which cannot resolve the containers' names.
pub(crate) const HOST_ADDRESSES: &str = "addresses/host.txt";

/// The address map for the console, which cannot reach the ports on the host's loopback interface.
pub(crate) const CONTAINER_ADDRESSES: &str = "addresses/containers.txt";

/// The subfolder with the customer's own files for the console.
pub(crate) const CONSOLE_FOLDER: &str = "console";

/// The console's configuration file, which the customer may edit.
pub const OPS_TOML: &str = "console/ops.toml";

const COMPOSE: Texts = embedded!("templates/": "predis.toml", "docker-compose.yml");
const CONSUMERS: Texts = embedded!("templates/": "consumers.yml");
const GRAFANA: Texts =
    embedded!("templates/": "grafana/datasources/prometheus.yml", "grafana/dashboards/files.yml");
const DATADOG: Texts = embedded!("templates/": "monitoring/openmetrics.yaml");

const OPS_TOML_HEADER: &str = "\
# This file is yours: `predis deploy` never overwrites it. Run `predis deploy` again to apply a change.
# Put the files that it names, such as API keys, into this folder. The console's token has the operator role,
# which is enough for exporters and webhooks, but not for rules with `dry_run = false`.
#
";

const CONSOLE_ENV: &str = "\
# Environment variables of the console, one NAME=VALUE on each line. `predis deploy` never overwrites this file.
# HTTPS_PROXY=http://proxy.example.com:3128
";

/// A node's container, and the ports that it publishes on the host.
#[derive(Serialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// The cluster port.
    pub(crate) port: u32,
    pub(crate) proxy_port: u32,
    pub(crate) grpc_port: u32,
    pub(crate) metrics_port: u32,
}

impl Node {
    /// Returns the node of a group with this number, counted from 1.
    pub(crate) fn new(spec: &Spec, group: &str, number: u32) -> Node {
        let port = spec.port_offset + if group == "blue" { 7000 } else { 7050 } + number;
        Node {
            name: format!("{group}-{number}"),
            port,
            proxy_port: port + 100,
            grpc_port: port + 200,
            metrics_port: port + 300,
        }
    }
}

/// Returns the nodes of a group.
pub(crate) fn nodes(spec: &Spec, group: &str) -> Vec<Node> {
    (1..=spec.nodes).map(|number| Node::new(spec, group, number)).collect()
}

/// The ports that the other services publish on the host.
#[derive(Serialize)]
pub(crate) struct ServicePorts {
    pub(crate) console: u32,
    pub(crate) prometheus: u32,
    pub(crate) grafana: u32,
}

impl ServicePorts {
    pub(crate) fn of(spec: &Spec) -> ServicePorts {
        let offset = spec.port_offset;
        ServicePorts { console: 8889 + offset, prometheus: 9091 + offset, grafana: 3000 + offset }
    }
}

/// A port on the host, and the service that publishes it.
pub(crate) struct PublishedPort {
    pub(crate) number: u32,
    pub(crate) service: String,
}

/// Returns every port that the compose file publishes.
pub(crate) fn published_ports(spec: &Spec) -> Vec<PublishedPort> {
    let mut ports = Vec::new();
    let mut publish =
        |number, service: &str| ports.push(PublishedPort { number, service: service.to_owned() });
    for node in spec.groups().flat_map(|(group, _)| nodes(spec, group)) {
        for number in [node.port, node.proxy_port, node.grpc_port, node.metrics_port] {
            publish(number, &node.name);
        }
    }
    let services = ServicePorts::of(spec);
    publish(services.console, "console");
    if spec.monitoring == Monitoring::Prometheus {
        publish(services.prometheus, "prometheus");
        publish(services.grafana, "grafana");
    }
    ports
}

pub(super) fn render(files: &mut Files<'_>) -> Result<(), Error> {
    let spec = files.spec;
    // Each service mounts a folder with only its own token. A mounted file would not show its replacement by a rotation.
    for (service, user) in [("console", "monitor"), ("trainer", "trainer")] {
        let token = files.secrets.tokens.of(user)?.in_use();
        files.add(&format!("tokens/{service}/{user}.token"), token, Reader::Container);
    }
    add_address_maps(files);
    files.add_editable(OPS_TOML, &format!("{OPS_TOML_HEADER}{DEFAULT_OPS_TOML}"), Reader::Container);
    files.add_editable("console/console.env", CONSOLE_ENV, Reader::Container);
    files.set("ports", ServicePorts::of(spec));
    files.set("monitored_services", if spec.trainer { &["console", "trainer"][..] } else { &["console"] });
    files.add_templates(COMPOSE)?;
    if spec.blue.gpu_options.is_some() {
        files.add_templates(CONSUMERS)?;
    }
    match spec.monitoring {
        Monitoring::Prometheus => {
            // Unlike discovery by DNS, a list keeps a container that has vanished as a target that is down.
            let running = spec.groups().flat_map(|(group, _)| nodes(spec, group));
            let targets: Vec<String> = running.map(|node| format!("{}:9090", node.name)).collect();
            files.add(
                "monitoring/targets.json",
                &format!("{:#}", json!([{ "targets": targets }])),
                Reader::Any,
            );
            files.add_templates(PROMETHEUS)?;
            files.add_templates(GRAFANA)
        }
        Monitoring::Datadog => files.add_templates(DATADOG),
        Monitoring::None => Ok(()),
    }
}

/// Nodes advertise their gRPC port as the containers see it, and their cluster port as the host sees it. Each side needs a map
/// for the other kind. The green nodes are always listed, so that a program that is already running can follow an upgrade.
fn add_address_maps(files: &mut Files<'_>) {
    let header = "# Generated by `predis deploy`. Each line has an address that a node advertises, and where to connect instead.\n";
    let mut host = header.to_owned();
    let mut containers = header.to_owned();
    for node in GROUPS.into_iter().flat_map(|group| nodes(files.spec, group)) {
        host += &format!("{}:7379 127.0.0.1:{}\n", node.name, node.grpc_port);
        containers += &format!("127.0.0.1:{} {}:6379\n", node.port, node.name);
    }
    files.add(HOST_ADDRESSES, &host, Reader::Any);
    files.add(CONTAINER_ADDRESSES, &containers, Reader::Any);
}
