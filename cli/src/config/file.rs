//! The settings of a node: the fields of its configuration file.
//!
//! This type and its doc comments are the single source of the flags, the environment variables, the JSON schema, the
//! reference table and the validation rules for single values (see [`super::fields`]). A doc comment gives the meaning
//! and the unit, and describes the default only if [`File::default`] has no value for it. Fields use these schema
//! extensions:
//!
//! - `x-value`: the placeholder for the value in `--help`.
//! - `x-rule`: the constraint in words, where it cannot be derived from the schema.
//! - `x-change`: what a change requires: `reload`, `restart` or `founding` (only read at bootstrap).
//! - `x-name`: the preferred name. The field's own name stays valid as an alias and is the one used in JSON output.

use predis_cli_common::logging;
use predis_kernels::Layout;
use predis_node::{
    BootstrapConfig,
    config::{DEFAULT_GROUP, MAX_ROUND_TRIP_MS, MAX_WEIGHT, MIN_QUERY_BUFFER_BYTES},
};
use predis_policy::PolicyKind;
use predis_types::{SLOTS, limits::MAX_COPIES};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// A name that is valid in cluster metadata.
const NAME: &str = r"^[A-Za-z0-9._-]{1,64}$";
/// A name or nothing.
const PLACE: &str = r"^[A-Za-z0-9._-]{0,64}$";
/// An address to listen on or to dial.
const ADDRESS: &str = r"^[^ ]+:[0-9]{1,5}$";
/// A size of memory.
const SIZE: &str = r"^[0-9]+ ?[kmgtKMGT]?[iI]?[bB]?$";
const SIZE_OR_PERCENT: &str = r"^[0-9]+(%| ?[kmgtKMGT]?[iI]?[bB]?)$";
/// The storage for string values.
const DEVICE: &str = r"^(host|auto|cuda(:[0-9]+)?)$";
/// A host without a port.
const HOST: &str = r"^[^ ]+$";

/// The settings of one Predis node. Flags and environment variables override the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(title = "Predis node")]
pub(crate) struct File {
    /// Name of the node, unique among the nodes that are up. Defaults to `predis-` followed by the RESP port.
    #[schemars(regex(pattern = NAME), extend("minimum" = 0, "x-value" = "NAME", "x-change" = "restart",
        "x-rule" = "1 to 64 letters, digits, dots, underscores or hyphens"))]
    pub(crate) name: Option<String>,
    /// RESP address for Redis Cluster clients. Port 0 picks a free port.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) listen: String,
    /// RESP address of the proxy endpoint, for clients without cluster support. Disabled by default.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) proxy_listen: Option<String>,
    /// gRPC address for other nodes and for the admin API.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) grpc: String,
    /// HTTP address for /metrics, /healthz and /readyz.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) metrics: String,
    /// Host that clients and other nodes use to reach this node. Defaults to the host of each listen address; required
    /// when listening on `0.0.0.0` or `[::]`.
    #[schemars(regex(pattern = HOST), extend("x-value" = "HOST", "x-change" = "restart",
        "x-rule" = "a host without a port; an IPv6 address in brackets"))]
    pub(crate) advertise: Option<String>,
    /// RESP address announced to clients, for a node behind a port mapping or load balancer. Other nodes still use
    /// `advertise` if it is set. Defaults to `listen` with the `advertise` host.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) advertise_listen: Option<String>,
    /// gRPC address announced to admin tools and other nodes. Defaults to `grpc` with the `advertise` host.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) advertise_grpc: Option<String>,
    /// Metrics address announced to scrapers. Defaults to `metrics` with the `advertise` host.
    #[schemars(regex(pattern = ADDRESS), extend("x-value" = "HOST:PORT", "x-change" = "restart", "x-rule" = "host:port"))]
    pub(crate) advertise_metrics: Option<String>,
    /// Directory for the node's identity, the cluster metadata and saved keys. It has to be empty, missing, or created
    /// by this node.
    #[schemars(length(min = 1), extend("x-value" = "DIR", "x-change" = "restart", "x-rule" = "a path"))]
    pub(crate) data_dir: PathBuf,
    /// Directory for the append-only log, which the cluster setting `appendonly` turns on. Each node needs its own.
    /// Defaults to `append-log` in the data directory.
    #[schemars(length(min = 1), extend("x-value" = "DIR", "x-change" = "restart", "x-rule" = "a path"))]
    pub(crate) append_log_dir: Option<PathBuf>,
    /// gRPC addresses of nodes in the cluster to join, tried in turn for up to 60 seconds. Comma-separated in a flag or
    /// variable. Ignored with --bootstrap. Unset by default.
    #[schemars(length(min = 1), inner(regex(pattern = ADDRESS)), extend("x-value" = "HOST:PORT,...",
        "x-change" = "restart", "x-rule" = "at least one node's gRPC address, as host:port"))]
    pub(crate) join: Option<Vec<String>>,
    /// Name of the node that bootstraps the cluster if no address in `join` belongs to a cluster yet. This lets all
    /// nodes share one configuration. Unset by default.
    #[schemars(regex(pattern = NAME), extend("minimum" = 0, "x-value" = "NAME", "x-change" = "restart",
        "x-rule" = "1 to 64 letters, digits, dots, underscores or hyphens"))]
    #[schemars(extend("x-name" = "bootstrap_node"))]
    pub(crate) founder: Option<String>,
    /// Deployment group of the node, for blue-green rollouts. Partitions stay in the first node's group until a rollout
    /// moves them.
    #[schemars(regex(pattern = NAME), extend("minimum" = 0, "x-value" = "NAME", "x-change" = "restart",
        "x-rule" = "1 to 64 letters, digits, dots, underscores or hyphens"))]
    pub(crate) group: String,
    /// Maximum time in seconds that a stopping node waits for its replicas to be rebuilt on other nodes. With 0 it does
    /// not wait.
    #[schemars(range(min = 0, max = 86_400), extend("x-value" = "SECONDS", "x-change" = "restart"))]
    pub(crate) drain_timeout: u32,
    /// Memory budget for keys on this node, replicas included, as a size such as 512mb or 8gb. Defaults to at most 75% of the
    /// container's memory limit, or to no limit if there is none or `host_memory` is set.
    #[schemars(regex(pattern = SIZE), extend("minimum" = 1, "x-value" = "SIZE", "x-change" = "reload",
        "x-rule" = "a number of bytes, or one with k, kb, m, mb, g, gb, t or tb"))]
    pub(crate) memory: Option<String>,
    /// Maximum host memory for keys, as a size such as 8gb. Values on the GPU do not count, so `device_memory` adds to this
    /// capacity. If it is set, `memory` has no default.
    #[schemars(regex(pattern = SIZE), extend("minimum" = 1, "x-value" = "SIZE", "x-change" = "restart",
        "x-rule" = "a number of bytes, or one with k, kb, m, mb, g, gb, t or tb"))]
    pub(crate) host_memory: Option<String>,
    /// Where string values are stored: `host` for main memory, `cuda:N` for a GPU, or `auto` for `cuda:0` if it is
    /// usable and main memory otherwise.
    #[schemars(regex(pattern = DEVICE), extend("x-value" = "DEVICE", "x-change" = "restart",
        "x-rule" = "host, auto, or cuda:N with the number of a GPU"))]
    pub(crate) device: String,
    /// GPU memory to reserve for keys, as a size such as 4gb. Counts toward `memory`. Defaults to half of the free GPU
    /// memory.
    #[schemars(regex(pattern = SIZE), extend("minimum" = Layout::BYTES.start(), "x-value" = "SIZE", "x-change" = "restart",
        "x-rule" = "1mb to 256gb"))]
    pub(crate) device_memory: Option<String>,
    /// Path of a Unix socket for local programs that run as the node's user. It is a proxy endpoint that also supports
    /// lookups into shared memory. Disabled by default.
    #[schemars(length(min = 1), extend("x-value" = "FILE", "x-change" = "restart", "x-rule" = "a path"))]
    pub(crate) unixsocket: Option<PathBuf>,
    /// Maximum memory shared with clients of `unixsocket` for lookup rings, as a size such as 1gb. Comes on top of
    /// `device_memory`.
    #[schemars(regex(pattern = SIZE), extend("minimum" = 1, "x-value" = "SIZE", "x-change" = "restart",
        "x-rule" = "a number of bytes, or one with k, kb, m, mb, g, gb, t or tb"))]
    pub(crate) ring_memory: String,
    /// Maximum number of client connections. Lowered automatically if the open-file limit is too small.
    #[schemars(range(min = 1, max = 1_000_000), extend("x-value" = "N", "x-change" = "reload"))]
    pub(crate) max_clients: u32,
    /// Disconnect a client after it has been idle for this many seconds. 0 disables the timeout.
    #[schemars(range(min = 0, max = i32::MAX), extend("x-value" = "SECONDS", "x-change" = "reload"))]
    pub(crate) timeout: u32,
    /// Maximum input buffered for a client that is not reading its replies, as a size such as 64mb. A client that
    /// exceeds it is disconnected.
    #[schemars(regex(pattern = SIZE), extend("minimum" = MIN_QUERY_BUFFER_BYTES, "x-value" = "SIZE", "x-change" = "reload",
        "x-rule" = "at least 1mb: a number of bytes, or one with k, kb, m, mb, g, gb, t or tb"))]
    pub(crate) client_query_buffer_limit: String,
    /// Maximum memory for the buffers of all clients together, as a size such as 256mb or a percentage of `memory`. The
    /// largest clients are disconnected first, and 0 disables the limit. Defaults to 25% of `memory`, but at least 1gb.
    #[schemars(regex(pattern = SIZE_OR_PERCENT), extend("minimum" = 0, "x-value" = "SIZE", "x-change" = "reload",
        "x-rule" = "0, a percentage up to 100%, a number of bytes, or one with k, kb, m, mb, g, gb, t or tb"))]
    pub(crate) maxmemory_clients: Option<String>,
    /// Region that the node runs in.
    #[schemars(regex(pattern = PLACE), extend("minimum" = 0, "x-value" = "NAME", "x-change" = "restart",
        "x-rule" = "empty, or 1 to 64 letters, digits, dots, underscores or hyphens"))]
    pub(crate) region: String,
    /// Availability zone that the node runs in. The replicas of a partition are placed in different zones.
    #[schemars(regex(pattern = PLACE), extend("minimum" = 0, "x-value" = "NAME", "x-change" = "restart",
        "x-rule" = "empty, or 1 to 64 letters, digits, dots, underscores or hyphens"))]
    pub(crate) zone: String,
    /// Relative share of the partitions that this node gets. Read only when the node joins.
    #[schemars(range(min = 1, max = MAX_WEIGHT), extend("x-value" = "N", "x-change" = "restart"))]
    pub(crate) weight: u32,
    /// At bootstrap: number of nodes that store each partition, including the primary.
    #[schemars(range(min = 1, max = MAX_COPIES), extend("x-value" = "N", "x-change" = "founding"))]
    #[schemars(extend("x-name" = "replication_factor"))]
    pub(crate) copies: u8,
    /// At bootstrap: number of partitions that the 16384 hash slots are divided into.
    #[schemars(range(min = 1, max = SLOTS), extend("x-value" = "N", "x-change" = "founding",
        "x-rule" = "a power of two from 1 to 16384"))]
    pub(crate) partitions: u16,
    /// At bootstrap: eviction policy of the default tenant.
    #[schemars(extend("enum" = PolicyKind::known_names().collect::<Vec<_>>(), "x-value" = "NAME", "x-change" = "founding"))]
    pub(crate) policy: String,
    /// At bootstrap: acknowledgement mode of the default tenant. `async` replies at once; `quorum` replies when every
    /// in-sync replica has the writes that the reply depends on.
    #[schemars(extend("enum" = ["async", "quorum"], "x-value" = "MODE", "x-change" = "founding"))]
    pub(crate) ack: String,
    /// At bootstrap: placement of the default tenant's keys. `spread` shards them over all nodes; `colocated` keeps them in
    /// one partition, so that commands, transactions and scripts may combine any keys.
    #[schemars(extend("enum" = ["spread", "colocated"], "x-value" = "PLACEMENT", "x-change" = "founding"))]
    pub(crate) placement: String,
    /// At bootstrap: longest expected round-trip time between nodes, in milliseconds. Failure detection allows for it.
    /// Use 0 for nodes on one local network.
    #[schemars(range(min = 0, max = MAX_ROUND_TRIP_MS), extend("x-value" = "N", "x-change" = "founding"))]
    pub(crate) round_trip_ms: u32,
    /// At bootstrap: require every client to authenticate. The token of the user `admin` is written to `admin.token` in
    /// the data directory.
    #[schemars(extend("x-change" = "founding"))]
    pub(crate) require_auth: bool,
    /// At bootstrap, with --require-auth: SHA-256 digest of an existing token for the user `admin`. By default a new
    /// token is generated.
    #[schemars(regex(pattern = r"^[0-9a-f]{64}$"), extend("x-value" = "HEX", "x-change" = "founding",
        "x-rule" = "64 hexadecimal digits in lower case"))]
    pub(crate) admin_sha256: Option<String>,
    /// Allow listening on non-loopback addresses without TLS and authentication. Use it only on a trusted network.
    #[schemars(extend("x-change" = "restart"))]
    pub(crate) insecure: bool,
    /// Log filter, such as `debug` or `warn,predis_node=debug`.
    #[schemars(length(min = 1), extend("x-value" = "FILTER", "x-change" = "reload",
        "x-rule" = "a level or a list of target=level"))]
    pub(crate) log: String,
    /// Format of log lines.
    #[schemars(extend("x-value" = "FORMAT", "x-change" = "restart"))]
    pub(crate) log_format: logging::Format,
    /// TLS for all ports and for connections between nodes. Set all three files or none.
    pub(crate) tls: Tls,
}

/// The TLS files, all in PEM format. SIGHUP rereads their contents; changing a path requires a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(inline)]
pub(crate) struct Tls {
    /// Certificate of the CA that signs node and client certificates, in PEM format. TLS is off by default.
    #[schemars(length(min = 1), extend("x-value" = "FILE", "x-change" = "restart", "x-rule" = "a path"))]
    #[schemars(extend("x-name" = "ca"))]
    pub(crate) authority: Option<PathBuf>,
    /// Certificate of this node, in PEM format. Required for TLS.
    #[schemars(length(min = 1), extend("x-value" = "FILE", "x-change" = "restart", "x-rule" = "a path"))]
    pub(crate) certificate: Option<PathBuf>,
    /// Private key of this node's certificate, in PEM format. Required for TLS.
    #[schemars(length(min = 1), extend("x-value" = "FILE", "x-change" = "restart", "x-rule" = "a path"))]
    pub(crate) key: Option<PathBuf>,
    /// Whether clients must present a certificate signed by the CA (mutual TLS).
    #[schemars(extend("x-value" = "WHEN", "x-change" = "restart"))]
    pub(crate) clients: Clients,
}

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(crate) enum Clients {
    #[default]
    Optional,
    Required,
}

impl File {
    /// Returns each listen address with the name of its setting.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let proxy = self.proxy_listen.as_deref().map(|addr| ("proxy_listen", addr));
        let always = [("listen", &*self.listen), ("grpc", &*self.grpc), ("metrics", &*self.metrics)];
        always.into_iter().chain(proxy)
    }
}

impl Tls {
    /// Returns true if all three files are set.
    pub(crate) fn is_on(&self) -> bool {
        self.authority.is_some() && self.certificate.is_some() && self.key.is_some()
    }
}

impl Default for File {
    fn default() -> File {
        let founding = BootstrapConfig::default();
        File {
            name: None,
            listen: "127.0.0.1:6379".to_owned(),
            proxy_listen: None,
            grpc: "127.0.0.1:7379".to_owned(),
            metrics: "127.0.0.1:9090".to_owned(),
            advertise: None,
            advertise_listen: None,
            advertise_grpc: None,
            advertise_metrics: None,
            founder: None,
            group: DEFAULT_GROUP.to_owned(),
            drain_timeout: 0,
            admin_sha256: None,
            data_dir: PathBuf::from("predis-data"),
            append_log_dir: None,
            join: None,
            memory: None,
            host_memory: None,
            device: "host".to_owned(),
            device_memory: None,
            unixsocket: None,
            ring_memory: "1gb".to_owned(),
            max_clients: 10_000,
            timeout: 0,
            client_query_buffer_limit: "1gb".to_owned(),
            maxmemory_clients: None,
            region: String::new(),
            zone: String::new(),
            weight: 100,
            copies: founding.copies,
            partitions: founding.partitions.get(),
            policy: founding.policy,
            ack: founding.ack.to_string(),
            placement: founding.placement.to_string(),
            round_trip_ms: founding.round_trip_ms,
            require_auth: false,
            insecure: false,
            log: logging::DEFAULT.to_owned(),
            log_format: logging::Format::default(),
            tls: Tls::default(),
        }
    }
}
