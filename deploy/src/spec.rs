//! What a deployment is to be. All text in it is of characters that mean nothing to YAML, TOML, compose or a shell
//! between double quotes; other text is refused, never repaired.

use crate::error::Error;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// Every partition has so many copies.
const COPIES: u64 = 2;

/// The capacity of a deployment without `--cache-memory`.
pub const DEFAULT_CACHE_BYTES: u64 = 1 << 30;

/// The nodes' settings that a deployment leaves to its operator.
const SETTINGS: [&str; 5] = ["client_query_buffer_limit", "log", "max_clients", "memory", "timeout"];

fn fits(setting: &str, value: &str) -> bool {
    match setting {
        "log" => true,
        "max_clients" | "timeout" => value.parse::<u32>().is_ok(),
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
    /// Names a customer, its folder and all that is made for it.
    CustomerId,
    "must be 3 to 50 lower-case letters, digits or hyphens, starting with a letter",
    |text: &[u8]| (3..=50).contains(&text.len())
        && text[0].is_ascii_lowercase()
        && text.iter().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
);

checked_text!(
    /// An image, an id of a cloud, a setting's value.
    Word,
    "must be 1 to 255 letters, digits or any of . _ : / @ = , + - and start with a letter or digit",
    |text: &[u8]| (1..=255).contains(&text.len())
        && text[0].is_ascii_alphanumeric()
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._:/@=,+-".contains(byte))
);

/// Where it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// On this machine, by compose.
    Docker,
    /// By the Helm chart.
    #[serde(alias = "k8s")]
    Kubernetes,
    /// By CloudFormation.
    Aws,
    /// By the modules, which their user applies: only the secrets are made.
    #[serde(alias = "opentofu")]
    Terraform,
}

/// Who watches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Monitoring {
    /// With Grafana.
    Prometheus,
    /// Its agent.
    Datadog,
    /// Nobody.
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

/// What a group of nodes runs. Another one reaches a cluster by a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Release {
    /// The image.
    pub image: Word,
    /// What keys may take on each node, copies included.
    pub memory_mib: u64,
    /// The processors of each node.
    pub cpus: f64,
    /// Whether strings lie on a GPU.
    pub gpu: bool,
    /// Settings of nodes.
    pub settings: BTreeMap<Word, Word>,
}

/// A deployment, as `deployment.json` keeps it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spec {
    /// Whose.
    pub customer: CustomerId,
    /// Where.
    pub kind: Kind,
    /// Who watches it.
    pub monitoring: Monitoring,
    /// How many nodes a group has.
    pub nodes: u32,
    /// The placement of the default tenant. It is fixed when the cluster is bootstrapped.
    #[serde(default)]
    pub placement: Placement,
    /// Added to every port that Docker publishes.
    pub port_offset: u32,
    /// More names and addresses for the nodes' certificate.
    pub hosts: Vec<Word>,
    /// AWS's region.
    pub region: Option<Word>,
    /// Parameters of the stack.
    pub parameters: BTreeMap<Word, Word>,
    /// The context of kubectl that it was made in.
    pub context: Option<Word>,
    /// What the nodes run.
    pub blue: Release,
    /// What is being tried beside them.
    pub green: Option<Release>,
}

impl Spec {
    /// Three nodes for 1 GiB of keys, with Prometheus.
    pub fn new(customer: CustomerId, kind: Kind) -> Spec {
        let image = Word(concat!("predis:", env!("CARGO_PKG_VERSION")).to_owned());
        let blue = Release { image, memory_mib: 0, cpus: 2.0, gpu: false, settings: BTreeMap::new() };
        let mut spec = Spec {
            customer,
            kind,
            monitoring: Monitoring::Prometheus,
            nodes: 3,
            placement: Placement::Spread,
            port_offset: 0,
            hosts: Vec::new(),
            region: None,
            parameters: BTreeMap::new(),
            context: None,
            blue,
            green: None,
        };
        spec.make_room_for(DEFAULT_CACHE_BYTES);
        spec
    }

    /// Sizes the nodes for so many bytes of keys and their copies.
    pub fn make_room_for(&mut self, cache_bytes: u64) {
        self.blue.memory_mib = match self.placement {
            Placement::Spread => ((cache_bytes >> 20) * COPIES).div_ceil(self.nodes.max(1).into()),
            // Any node may have to hold the one partition.
            Placement::Colocated => cache_bytes >> 20,
        };
    }

    /// Of its project, namespace or stack. It ends with a letter, whatever the id does.
    pub fn name(&self) -> String {
        format!("{}-predis", self.customer)
    }

    /// Refuses what cannot be, or cannot become of the one before.
    ///
    /// # Errors
    /// The rule.
    pub fn check(&self, before: Option<&Spec>) -> Result<(), Error> {
        let (before, Release { memory_mib, cpus, settings, .. }) = (before.unwrap_or(self), &self.blue);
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
        } else if self.port_offset > 50_000 {
            format!("--port-offset must be at most 50000, got {}", self.port_offset)
        } else if let Some(name) = settings.keys().find(|name| !SETTINGS.contains(&&*name.0)) {
            format!("--set must name one of {}, got {name}", SETTINGS.join(", "))
        } else if let Some((name, value)) = settings.iter().find(|(name, value)| !fits(&name.0, &value.0)) {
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

    /// By which clients reach its nodes.
    pub fn certified_hosts(&self) -> Vec<String> {
        let own = match (self.kind, &self.region) {
            (Kind::Kubernetes, _) => {
                ["*.predis-nodes", "predis"].map(|host| format!("{host}.{}.svc", self.name())).to_vec()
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
