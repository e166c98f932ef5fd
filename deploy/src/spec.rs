//! The options of a deployment, as `deployment.json` stores them.
//!
//! Its text values consist of characters that have no meaning between double quotes in YAML, TOML, Compose or a shell. Any other
//! text is rejected, never escaped.

use crate::{
    append_log::LogOptions,
    error::Error,
    gpu::{DEVICE_MEMORY_MIB, GpuOptions},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// The number of nodes that store each partition.
const REPLICATION_FACTOR: u64 = 2;

/// The names of the two groups of nodes. Green exists only during an upgrade.
pub(crate) const GROUPS: [&str; 2] = ["blue", "green"];

/// The image of a deployment without `--image`.
pub const DEFAULT_IMAGE: &str = concat!("predis:", env!("CARGO_PKG_VERSION"));

/// The capacity of a deployment without `--cache-memory`.
pub const DEFAULT_CACHE_BYTES: u64 = 1 << 30;

/// The node settings that `--set` may change.
const SETTINGS: [&str; 7] = [
    "client_query_buffer_limit",
    "log",
    "max_clients",
    "maxmemory_clients",
    "memory",
    "ring_memory",
    "timeout",
];

/// The node's default for `ring_memory`.
const DEFAULT_RING_MEMORY_MIB: u64 = 1024;

fn is_valid_setting(setting: &str, value: &str) -> bool {
    match setting {
        "log" => true,
        "max_clients" | "timeout" => value.parse::<u32>().is_ok(),
        "maxmemory_clients" if value == "0" => true,
        "maxmemory_clients" if value.ends_with('%') => {
            value[..value.len() - 1].parse::<u8>().is_ok_and(|percent| percent <= 100)
        }
        _ => predis_types::parse_size(value).is_ok(),
    }
}

macro_rules! checked_text {
    ($(#[$doc:meta])* $name:ident, $rule:literal, $holds:expr) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(try_from = "String")]
        pub struct $name(String);

        impl TryFrom<String> for $name {
            type Error = &'static str;

            fn try_from(text: String) -> Result<Self, Self::Error> {
                if $holds(text.as_bytes()) { Ok($name(text)) } else { Err($rule) }
            }
        }

        impl FromStr for $name {
            type Err = &'static str;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.to_owned().try_into()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

checked_text!(
    /// Identifies a customer, and names its folder and resources.
    CustomerId,
    "must be 3 to 50 lower-case letters, digits or hyphens, starting with a letter",
    |text: &[u8]| (3..=50).contains(&text.len())
        && text[0].is_ascii_lowercase()
        && text.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
);

checked_text!(
    /// A value that is safe in any template, such as an image, a cloud resource's id or a setting.
    Word,
    "must be 1 to 255 letters, digits or any of . _ : / @ = , + - and start with a letter or digit",
    |text: &[u8]| (1..=255).contains(&text.len())
        && text[0].is_ascii_alphanumeric()
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._:/@=,+-".contains(byte))
);

/// The platform of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// This machine, with Docker Compose.
    Docker,
    /// Kubernetes, with the Helm chart.
    #[serde(alias = "k8s")]
    Kubernetes,
    /// AWS, with CloudFormation.
    Aws,
    /// The Terraform modules. The user applies them, so only the secrets are generated.
    #[serde(alias = "opentofu")]
    Terraform,
}

/// The monitoring system of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Monitoring {
    /// Prometheus, with Grafana.
    Prometheus,
    /// Datadog's agent.
    Datadog,
    /// No monitoring system.
    None,
}

/// Where the default tenant's keys are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Placement {
    /// Sharded over all nodes.
    #[default]
    Spread,
    /// In one partition, so that commands may combine any keys.
    Colocated,
}

/// The image, resources and settings of a group of nodes. A running cluster changes them only by a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Release {
    /// The image.
    pub image: Word,
    /// Each node's host memory for keys, including replicas.
    pub memory_mib: u64,
    /// The number of CPUs of each node.
    pub cpus: f64,
    /// Whether strings are stored on a GPU.
    pub gpu: bool,
    /// How the GPUs are used. A GPU deployment that release 0.1 created has none until the user passes one of them: its
    /// nodes take the first GPU, have no socket, and count GPU memory toward `memory_mib`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_options: Option<GpuOptions>,
    /// The node settings from `--set`.
    pub settings: BTreeMap<Word, Word>,
}

impl Release {
    /// Turns the GPU on or off. A release that already has a GPU keeps its options, so that repeating `--gpu` changes nothing.
    pub fn set_gpu(&mut self, gpu: bool) {
        if gpu != self.gpu {
            self.gpu = gpu;
            self.gpu_options = gpu.then(GpuOptions::default);
        }
    }

    /// Returns the size that `--set` has given to a setting, as at least 1 MiB.
    fn setting_mib(&self, setting: &str) -> Option<u64> {
        let (_, value) = self.settings.iter().find(|(name, _)| name.0 == setting)?;
        predis_types::parse_size(&value.0).ok().map(|bytes| (bytes >> 20).max(1))
    }

    /// Returns a node's host memory for keys, which `--set memory` overrides.
    pub(crate) fn host_memory_mib(&self) -> u64 {
        self.setting_mib("memory").unwrap_or(self.memory_mib)
    }

    /// Returns the host memory for keys that a node's container allows for. `--set memory` can only raise it.
    pub(crate) fn memory_budget_mib(&self) -> u64 {
        self.memory_mib.max(self.host_memory_mib())
    }

    /// Returns a node's GPU memory for keys, which is 0 without a GPU.
    pub(crate) fn device_memory_mib(&self) -> u64 {
        if !self.gpu {
            return 0;
        }
        // The node's own default follows the GPU's free memory, so the two groups of an upgrade would get different sizes.
        let default_mib = self.memory_mib.min(*DEVICE_MEMORY_MIB.end());
        self.gpu_options.as_ref().and_then(|options| options.memory_mib).unwrap_or(default_mib)
    }

    /// Returns the limit on the rings that a node shares with its consumers.
    pub(crate) fn ring_memory_mib(&self) -> u64 {
        self.setting_mib("ring_memory").unwrap_or(DEFAULT_RING_MEMORY_MIB)
    }
}

fn enabled() -> bool {
    true
}

/// The options of a deployment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spec {
    /// The customer that owns it.
    pub customer: CustomerId,
    /// The platform.
    pub kind: Kind,
    /// The monitoring system.
    pub monitoring: Monitoring,
    /// The Datadog site, such as `datadoghq.eu`, if it is not the default.
    pub datadog_site: Option<Word>,
    /// Whether a trainer runs.
    #[serde(default = "enabled")]
    pub trainer: bool,
    /// The number of nodes in a group.
    pub nodes: u32,
    /// The placement of the default tenant. It is fixed when the cluster is bootstrapped.
    #[serde(default)]
    pub placement: Placement,
    /// The settings of the append-only log.
    #[serde(default, skip_serializing_if = "LogOptions::is_unused")]
    pub append_log: LogOptions,
    /// Added to every port that Docker publishes.
    pub port_offset: u32,
    /// Additional names and addresses for the nodes' certificate.
    pub hosts: Vec<Word>,
    /// The AWS region.
    pub region: Option<Word>,
    /// The parameters of the CloudFormation stack.
    pub parameters: BTreeMap<Word, Word>,
    /// The kubectl context in which it was created.
    pub context: Option<Word>,
    /// The release that the nodes run.
    pub blue: Release,
    /// The release that is being rolled out, during an upgrade.
    pub green: Option<Release>,
}

impl Spec {
    /// Returns the defaults: three nodes for 1 GiB of keys, with a trainer and Prometheus.
    pub fn new(customer: CustomerId, kind: Kind) -> Spec {
        let image = Word(DEFAULT_IMAGE.to_owned());
        let blue = Release {
            image,
            memory_mib: 0,
            cpus: 2.0,
            gpu: false,
            gpu_options: None,
            settings: BTreeMap::new(),
        };
        let mut spec = Spec {
            customer,
            kind,
            monitoring: Monitoring::Prometheus,
            datadog_site: None,
            trainer: true,
            nodes: 3,
            placement: Placement::Spread,
            append_log: LogOptions::default(),
            port_offset: 0,
            hosts: Vec::new(),
            region: None,
            parameters: BTreeMap::new(),
            context: None,
            blue,
            green: None,
        };
        spec.set_cache_memory(DEFAULT_CACHE_BYTES);
        spec
    }

    /// Sizes the nodes to hold `cache_bytes` of keys, and their replicas.
    pub fn set_cache_memory(&mut self, cache_bytes: u64) {
        self.blue.memory_mib = match self.placement {
            Placement::Spread => {
                ((cache_bytes >> 20) * REPLICATION_FACTOR).div_ceil(self.nodes.max(1).into())
            }
            // Any node may have to hold the one partition.
            Placement::Colocated => cache_bytes >> 20,
        };
    }

    /// Returns the name of the Compose project, namespace or stack. Unlike the customer id, it always ends with a letter.
    pub fn name(&self) -> String {
        format!("{}-predis", self.customer)
    }

    /// Validates the options, and the change from those of the previous run.
    ///
    /// # Errors
    /// Names the first rule that is broken.
    pub fn check(&self, before: Option<&Spec>) -> Result<(), Error> {
        let before = before.unwrap_or(self);
        let Release { memory_mib, cpus, settings, .. } = &self.blue;
        let rule = if !(3..=49).contains(&self.nodes) {
            format!("--nodes must be 3 to 49, got {}", self.nodes)
        } else if self.nodes < before.nodes && self.kind != Kind::Aws {
            format!(
                "--nodes must be at least the current number of nodes ({}), got {}",
                before.nodes, self.nodes
            )
        } else if !(16..=16 << 20).contains(memory_mib) {
            format!("--cache-memory must result in 16 MiB to 16 TiB per node, got {memory_mib} MiB")
        } else if !(0.01..=1024.0).contains(cpus) {
            format!("--cpus must be 0.01 to 1024, got {cpus}")
        } else if let Some(rule) = self.broken_gpu_rule() {
            rule
        } else if self.port_offset > 50_000 {
            format!("--port-offset must be at most 50000, got {}", self.port_offset)
        } else if let Some(name) = settings.keys().find(|name| !SETTINGS.contains(&&*name.0)) {
            format!("--set must name one of {}, got {name}", SETTINGS.join(", "))
        } else if let Some((name, value)) =
            settings.iter().find(|(name, value)| !is_valid_setting(&name.0, &value.0))
        {
            format!(
                "--set {name} must be a number (or a size such as 1gb for memory and buffer limits), \
                 got {value}"
            )
        } else if self.placement != before.placement {
            format!(
                "the placement of {} cannot be changed: remove the deployment with --remove first",
                self.customer
            )
        } else if self.placement == Placement::Colocated && self.kind == Kind::Terraform {
            "--placement does not apply to terraform: set the variable placement of the cluster module"
                .to_owned()
        } else if !self.append_log.is_unused() && self.kind == Kind::Terraform {
            "--appendonly and --appendfsync do not apply to terraform: set the variables appendonly and \
             appendfsync of the cluster module"
                .to_owned()
        } else if (self.kind, self.port_offset, &self.region)
            != (before.kind, before.port_offset, &before.region)
        {
            format!(
                "the type, ports and region of {} cannot be changed: remove the deployment with \
                 --remove first",
                self.customer
            )
        } else {
            return Ok(());
        };
        Err(Error::Refused(rule))
    }

    /// Returns the first rule that the GPU options break.
    fn broken_gpu_rule(&self) -> Option<String> {
        let options = self.blue.gpu_options.as_ref()?;
        let device_mib = self.blue.device_memory_mib();
        if !self.blue.gpu {
            Some("--device-memory and --gpu-ids require --gpu".to_owned())
        } else if !options.ids.is_empty() && self.kind != Kind::Docker {
            Some("--gpu-ids applies only to --deployment-type docker".to_owned())
        } else if options.memory_mib.is_some() && self.kind == Kind::Terraform {
            Some(
                "--device-memory does not apply to terraform: set the variable device_memory of the cluster module"
                    .to_owned(),
            )
        } else if !DEVICE_MEMORY_MIB.contains(&device_mib) {
            Some(format!("--device-memory must be 16 MiB to 256 GiB, got {device_mib} MiB"))
        } else {
            None
        }
    }

    /// Returns the release of a group, or blue's if the group does not exist.
    pub(crate) fn release_of(&self, group: &str) -> &Release {
        self.green.as_ref().filter(|_| group == "green").unwrap_or(&self.blue)
    }

    /// Returns the name and release of each group that exists.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&'static str, &Release)> {
        GROUPS.into_iter().zip(std::iter::once(&self.blue).chain(&self.green))
    }

    /// Returns the hosts at which clients reach the nodes, and which their certificate must therefore name.
    pub fn certified_hosts(&self) -> Vec<String> {
        let own = match (self.kind, &self.region) {
            // The green names are always there, so that an upgrade needs no new certificate.
            (Kind::Docker, _) => GROUPS
                .iter()
                .flat_map(|group| (1..=self.nodes).map(move |number| format!("{group}-{number}")))
                .collect(),
            (Kind::Kubernetes, _) => {
                let namespace = self.name();
                let domains =
                    [namespace.clone(), format!("{namespace}.svc"), format!("{namespace}.svc.cluster.local")];
                let qualified = ["*.predis-nodes", "predis", "predis-nodes"]
                    .into_iter()
                    .flat_map(|host| domains.iter().map(move |domain| format!("{host}.{domain}")));
                qualified.chain(["predis", "predis-nodes"].map(str::to_owned)).collect()
            }
            (Kind::Aws, Some(region)) => vec![
                format!("*.{region}.compute.internal"),
                "*.ec2.internal".to_owned(),
                format!("*.elb.{region}.amazonaws.com"),
            ],
            _ => Vec::new(),
        };
        own.into_iter().chain(self.hosts.iter().map(Word::to_string)).collect()
    }
}
