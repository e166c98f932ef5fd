//! The table of all settings. The crate's summary explains how to add a row.
//!
//! A row's doc comment is the text that `--help`, the schema, `ctl config` and the reference pages show. It gives the meaning and
//! the unit, and describes the default only if the row has none.

use crate::file::FileField;
use crate::grammar::Type::*;
use crate::setting::Access::{ReadOnly, Writable};
use crate::setting::Change::{Bootstrap, Reload};
use crate::setting::{
    Conf, Harmless, Setting, cluster, ignored, node, rejected, sockets, tenant, tuning, warning,
};
use crate::standalone::{
    BindAddress, LogLevel, Password, RdbDialect, ReplicaRole, SaveRule, TlsAuthClients, TlsProtocols, Value,
};
use bytes::Bytes;
use predis_meta::limits::MAX_WEIGHT;
use predis_model::drift::Thresholds;
use predis_types::{Database, limits::MAX_COPIES};
use std::path::PathBuf;

/// The minimum of [`QUERY_BUFFER`].
pub const MIN_QUERY_BUFFER_BYTES: usize = 1 << 20;

/// The maximum of [`MAX_CLIENTS`].
pub const MAX_CLIENTS_LIMIT: u32 = 1_000_000;

/// The maximum of [`ROUND_TRIP`].
pub const MAX_ROUND_TRIP_MS: u32 = 500;

/// The maximum of [`REGION_COPIES`].
pub const MAX_REGION_COPIES: u8 = 2;

/// The value of [`HOME_REGION`] for a cluster without a home region.
pub const NO_HOME: &str = "none";

/// The value of [`MODEL_SIGNERS`] that accepts every key.
pub const ANY_SIGNER: &str = "any";

/// The maximum of the parameters that Redis stores in a C `int`.
const INT_MAX: i64 = i32::MAX as i64;

crate::declare::settings! {
    // A node's configuration. `--help` and the reference page list these rows in this order.

    /// Name of the node, unique among the nodes that are up. Defaults to `predis-` followed by the RESP port.
    NAME, File.name: Option<String> = node(Name).standalone_flag();
    /// RESP address for Redis Cluster clients. Port 0 picks a free port.
    LISTEN, File.listen: String = node(Address).default("127.0.0.1:6379");
    /// RESP address of the proxy endpoint, for clients without cluster support. Disabled by default.
    PROXY_LISTEN, File.proxy_listen: Option<String> = node(Address);
    /// gRPC address for other nodes and for the admin API.
    GRPC, File.grpc: String = node(Address).default("127.0.0.1:7379").standalone_flag();
    /// HTTP address for /metrics, /healthz and /readyz.
    METRICS, File.metrics: String = node(Address).default("127.0.0.1:9090").standalone_flag();
    /// Host that clients and other nodes use to reach this node. Defaults to the host of each listen address; required when
    /// listening on `0.0.0.0` or `[::]`.
    ADVERTISE, File.advertise: Option<String> = node(Host).standalone_flag();
    /// RESP address announced to clients, for a node behind a port mapping or load balancer. Other nodes still use `advertise`
    /// if it is set. Defaults to `listen` with the `advertise` host.
    ADVERTISE_LISTEN, File.advertise_listen: Option<String> = node(AnnouncedAddress);
    /// gRPC address announced to admin tools and other nodes. Defaults to `grpc` with the `advertise` host.
    ADVERTISE_GRPC, File.advertise_grpc: Option<String> = node(AnnouncedAddress).standalone_flag();
    /// Metrics address announced to scrapers. Defaults to `metrics` with the `advertise` host.
    ADVERTISE_METRICS, File.advertise_metrics: Option<String> = node(AnnouncedAddress);
    /// Directory for the node's identity, the cluster metadata and saved keys. It has to be empty, missing, or created by this
    /// node.
    DATA_DIR, File.data_dir: PathBuf = node(Path).default("predis-data").placeholder("DIR");
    /// Directory for the append-only log, which the cluster setting `appendonly` turns on. Each node needs its own. Defaults to
    /// `append-log` in the data directory.
    APPEND_LOG_DIR, File.append_log_dir: Option<PathBuf> = node(Path).placeholder("DIR").standalone_flag();
    /// gRPC addresses of nodes in the cluster to join, tried in turn for up to 60 seconds. Comma-separated in a flag or
    /// variable. Unset by default.
    JOIN, File.join: Option<Vec<String>> = node(Seeds).standalone_flag();
    /// Name of the node that bootstraps the cluster once every address in `join` has replied that it belongs to none. This lets
    /// all nodes share one configuration. Unset by default.
    BOOTSTRAP_NODE, File.founder: Option<String> = node(Name).preferred_key("bootstrap_node").standalone_flag();
    /// Deployment group of the node, for blue-green rollouts. Partitions stay in the first node's group until a rollout moves
    /// them.
    GROUP, File.group: String = node(Name).default("blue");
    /// Maximum time in seconds that a stopping node waits for its replicas to be rebuilt on other nodes. With 0 it does not
    /// wait.
    DRAIN_TIMEOUT, File.drain_timeout: u32 = node(Integer(0, 86_400)).default("0").placeholder("SECONDS");
    /// For nodes that an orchestrator adds and removes: the seconds after which a node that has stopped cleanly is forgotten, unless
    /// it votes or may have keys that no other node has. If it starts again, it joins as a new node. With 0, no node is forgotten.
    FORGET_STOPPED_AFTER, File.forget_stopped_after: u32 =
        node(Integer(0, 31_536_000)).default("0").placeholder("SECONDS").standalone_flag();
    /// Memory budget for keys on this node, replicas included, as a size such as 512mb or 8gb. Defaults to at most 75% of the
    /// container's memory limit, or to no limit if there is none or `host_memory` is set.
    MEMORY, File.memory: Option<String> = node(Size(1, u64::MAX)).change(Reload);
    /// Maximum host memory for keys, as a size such as 8gb. Values on the GPU do not count, so `device_memory` adds to this
    /// capacity. If it is set, `memory` has no default.
    HOST_MEMORY, File.host_memory: Option<String> = node(Size(1, u64::MAX));
    /// Where string values are stored: `host` for main memory, `cuda:N` for a GPU, or `auto` for `cuda:0` if it is usable and
    /// main memory otherwise.
    DEVICE, File.device: String = node(Device).default("host").standalone_flag();
    /// GPU memory to reserve for keys, as a size such as 4gb. Counts toward `memory`. Defaults to half of the free GPU memory.
    DEVICE_MEMORY, File.device_memory: Option<String> =
        node(Size(1 << 20, 256 << 30)).file_rule("1mb to 256gb").standalone_flag();
    /// Path of a Unix socket for local programs that run as the node's user. It is a proxy endpoint that also supports lookups
    /// into shared memory. Disabled by default.
    UNIXSOCKET, File.unixsocket: Option<PathBuf> = node(Path).named("unixsocket").conf(Conf::Process);
    /// Maximum memory shared with clients of `unixsocket` for lookup rings, as a size such as 1gb. Comes on top of
    /// `device_memory`.
    RING_MEMORY, File.ring_memory: String = node(Size(1, u64::MAX)).default("1gb");
    /// Maximum number of client connections. Lowered automatically if the open-file limit is too small.
    MAX_CLIENTS, File.max_clients: u32 =
        node(Integer(1, MAX_CLIENTS_LIMIT as i64)).named("maxclients").default("10000").change(Reload).config(Writable);
    /// Disconnect a client after it has been idle for this many seconds. 0 disables the timeout.
    TIMEOUT, File.timeout: u32 =
        node(Integer(0, INT_MAX)).named("timeout").default("0").placeholder("SECONDS").change(Reload).config(Writable);
    /// Maximum input buffered for a client that is not reading its replies, as a size such as 64mb. A client that exceeds it is
    /// disconnected.
    QUERY_BUFFER, File.client_query_buffer_limit: String = node(Size(MIN_QUERY_BUFFER_BYTES as u64, u64::MAX))
        .named("client-query-buffer-limit")
        .default("1gb")
        .file_rule("at least 1mb: a number of bytes, or one with k, kb, m, mb, g, gb, t or tb")
        .change(Reload)
        .config(Writable);
    /// Maximum memory for the buffers of all clients together, as a size such as 256mb or a percentage of `memory`. The largest
    /// clients are disconnected first, and 0 disables the limit. Defaults to 25% of `memory`, but at least 1gb.
    MAXMEMORY_CLIENTS, File.maxmemory_clients: Option<String> =
        node(SizeOrPercent).named("maxmemory-clients").change(Reload).config(Writable);
    /// Region that the node runs in.
    REGION, File.region: String = node(Location).default("").standalone_flag();
    /// Availability zone that the node runs in. The replicas of a partition are placed in different zones.
    ZONE, File.zone: String = node(Location).default("").standalone_flag();
    /// Relative share of the partitions that this node gets. Read only when the node joins.
    WEIGHT, File.weight: u32 = node(Integer(1, MAX_WEIGHT as i64)).default("100");
    /// At bootstrap: number of nodes that store each partition, including the primary.
    REPLICATION_FACTOR, File.copies: u8 = cluster(Integer(1, MAX_COPIES as i64))
        .preferred_key("replication_factor")
        .default("2")
        .change(Bootstrap)
        .standalone_flag();
    /// At bootstrap: number of partitions that the 16384 hash slots are divided into.
    PARTITIONS, File.partitions: u16 = cluster(Partitions).default("256").change(Bootstrap);
    /// At bootstrap: eviction policy of the default tenant.
    POLICY, File.policy: String =
        tenant(Policy).named("maxmemory-policy").default("learned").change(Bootstrap).config(Writable);
    /// At bootstrap: acknowledgement mode of the default tenant. `async` replies at once; `quorum` replies when every in-sync
    /// replica has the writes that the reply depends on.
    ACK, File.ack: String =
        tenant(Choice(&["async", "quorum"])).default("async").placeholder("MODE").change(Bootstrap).standalone_flag();
    /// At bootstrap: placement of the default tenant's keys. `spread` shards them over all nodes; `colocated` keeps them in one
    /// partition, so that commands, transactions and scripts may combine any keys.
    PLACEMENT, File.placement: String =
        tenant(Choice(&["spread", "colocated"])).default("spread").placeholder("PLACEMENT").change(Bootstrap);
    /// At bootstrap: longest expected round-trip time between nodes, in milliseconds. Failure detection allows for it. Use 0
    /// for nodes on one local network.
    ROUND_TRIP, File.round_trip_ms: u32 = cluster(Integer(0, MAX_ROUND_TRIP_MS as i64))
        .named("round-trip-ms")
        .default("0")
        .change(Bootstrap)
        .ctl("0 to 500, and not less than the current value")
        .ctl_summary(
            "The longest expected round trip between members, in milliseconds; each node scales its timeouts to it at \
             its next start.",
        )
        .standalone_flag();
    /// At bootstrap: require every client to authenticate. The token of the user `admin` is written to `admin.token` in the
    /// data directory.
    REQUIRE_AUTH, File.require_auth: bool = cluster(Switch)
        .named("require-auth")
        .default("no")
        .change(Bootstrap)
        .ctl("yes or no")
        .ctl_summary("Whether clients and operators must authenticate; with no, every caller is an admin.")
        .standalone_flag();
    /// At bootstrap, with --require-auth: SHA-256 digest of an existing token for the user `admin`. By default a new token is
    /// generated.
    ADMIN_SHA256, File.admin_sha256: Option<String> = cluster(Digest).change(Bootstrap).standalone_flag();
    /// File with users and their ACL rules, in Redis's format. It is read at the start and by ACL LOAD, and written by ACL SAVE.
    ACLFILE, File.aclfile: Option<PathBuf> = node(Path).named("aclfile").config(ReadOnly).conf(Conf::Process);
    /// Allow listening on non-loopback addresses without TLS and authentication. Use it only on a trusted network.
    INSECURE, File.insecure: bool = node(Switch).default("no").standalone_flag();
    /// Log filter, such as `debug` or `warn,predis_node=debug`.
    LOG, File.log: String = node(LogFilter).default("info,openraft=off").change(Reload).standalone_flag();
    /// Format of log lines.
    LOG_FORMAT, File.log_format: String = node(Choice(&["text", "json"]))
        .named("log-format")
        .default("text")
        .placeholder("FORMAT")
        .conf(Conf::Process)
        .standalone_flag();
    /// Certificate of the CA that signs node and client certificates, in PEM format. TLS is off by default.
    TLS_CA, File.tls_authority: Option<PathBuf> = node(Path).preferred_key("ca").standalone_flag();
    /// Certificate of this node, in PEM format. Required for TLS.
    TLS_CERTIFICATE, File.tls_certificate: Option<PathBuf> = node(Path).standalone_flag();
    /// Private key of this node's certificate, in PEM format. Required for TLS.
    TLS_KEY, File.tls_key: Option<PathBuf> = node(Path).standalone_flag();
    /// Whether clients must present a certificate signed by the CA (mutual TLS).
    TLS_CLIENTS, File.tls_clients: String =
        node(Choice(&["optional", "required"])).default("optional").placeholder("WHEN").standalone_flag();

    // Persistence. Several changes are committed in this order, so that a new log starts under the other new settings.

    /// When the append-only log is synced to disk: before each write's reply (always), every second (everysec), or every 30
    /// seconds (no).
    APPENDFSYNC = cluster(Choice(&["everysec", "always", "no"]))
        .named("appendfsync")
        .default("everysec")
        .ctl("always, everysec or no")
        .config(Writable);
    /// The size below which a node's append-only log is not compacted automatically.
    REWRITE_MIN_SIZE = cluster(SizeInAnyUnit)
        .named("auto-aof-rewrite-min-size")
        .default("64mb")
        .ctl("a size, such as 64mb")
        .config(Writable);
    /// The percentage by which a node's append-only log may outgrow its compacted size before it is compacted again; 0 turns
    /// automatic compaction off.
    REWRITE_PERCENTAGE = cluster(StrictInteger(0, INT_MAX))
        .named("auto-aof-rewrite-percentage")
        .default("100")
        .ctl("0 to 2147483647")
        .config(Writable);
    /// Whether every node records writes in an append-only log, from which it recovers after a crash.
    APPENDONLY = cluster(Switch).named("appendonly").default("no").ctl("yes or no").config(Writable);
    /// When nodes save snapshots: never (no), at a clean stop (stop), or also at this interval in seconds; it does not affect
    /// the append-only log.
    SAVE, Settings.save: Vec<SaveRule> = cluster(SaveRules)
        .named("save")
        .default("stop")
        .ctl("no, stop or a number of seconds")
        .config(Writable)
        .standalone(Writable)
        .standalone_default("3600 1 300 100 60 10000");
    /// Whether a node with `save` rules rejects writes after a snapshot has failed.
    STOP_WRITES_ON_BGSAVE_ERROR, Settings.stop_writes_on_bgsave_error: bool =
        node(Switch).named("stop-writes-on-bgsave-error").default("yes").standalone(Writable);

    // Replication and failover.

    /// How long one command may block a partition before the partition fails over.
    BUSY_TIMEOUT = cluster(Duration { min_s: 1 })
        .named("busy-timeout")
        .default("60s")
        .ctl("a duration of at least 1s, such as 60s or 5m");
    /// The maximum number of bytes per second that each node sends for full syncs.
    COPY_RATE = cluster(Or("none", &Size(64 << 10, u64::MAX)))
        .named("copy-rate")
        .default("none")
        .ctl("none or a size of at least 64kb, such as 50mb");
    /// Whether keys are evicted to make room for a new replica; auto evicts only in a full cache, and for a leave but never for a drain.
    EVICT_FOR_MOVES =
        cluster(Choice(&["auto", "yes", "no"])).named("evict-for-moves").default("auto").ctl("auto, yes or no");
    /// The region that holds the primaries and the in-sync replicas; none allows any region.
    HOME_REGION = cluster(Name).named("home-region").default(NO_HOME).ctl("none or the name of a region");
    /// How long a partition of async tenants waits for a node that may still have its data before it restarts without that
    /// node.
    LOST_AFTER =
        cluster(Duration { min_s: 0 }).named("lost-after").default("10s").ctl("a duration, such as 0, 10s or 5m");
    /// How far, in milliseconds, a replica may lag behind its primary and still serve READONLY reads.
    MAX_STALENESS = cluster(Or("none", &Integer(1, 86_400_000)))
        .named("max-staleness-ms")
        .default("none")
        .ctl("none or 1 to 86400000");
    /// How many replicas, including the primary, must be in sync for quorum writes; auto is a majority.
    MIN_IN_SYNC = cluster(Or("auto", &Integer(1, 5))).named("min-in-sync").default("auto").ctl("auto or 1 to 5");
    /// How long a node may be silent before its partitions fail over. A node whose process has ended fails over sooner.
    NODE_TIMEOUT = cluster(Milliseconds(1_000, 600_000))
        .named("node-timeout")
        .redis_name("cluster-node-timeout")
        .default("5s")
        .ctl("a duration from 1s to 10m; a plain number is in milliseconds")
        .config(Writable);
    /// Whether the proxy endpoint closes the connection instead of returning an error caused by a failover. A new cluster sets it
    /// to yes, which is also the default in standalone mode.
    PROXY_DISCONNECT =
        cluster(Switch).named("proxy-disconnect").default("no").ctl("yes or no").standalone_default("yes");
    /// Whether connections to the proxy endpoint read from their region's replicas without sending READONLY; remote does so
    /// only outside the home region.
    PROXY_REPLICA_READS =
        cluster(Choice(&["no", "remote", "yes"])).named("proxy-replica-reads").default("no").ctl("no, remote or yes");
    /// The number of asynchronous replicas of each partition in every region other than the home region.
    REGION_COPIES = cluster(Integer(0, MAX_REGION_COPIES as i64)).named("region-copies").default("0").ctl("0 to 2");
    /// How many replicas, not counting the primary, must be connected and keep up for writes to be accepted.
    MIN_REPLICAS_TO_WRITE, Settings.min_replicas_to_write: u32 = node(StrictInteger(0, INT_MAX))
        .named("min-replicas-to-write")
        .other_names(&["min-slaves-to-write"])
        .default("0")
        .standalone(Writable);
    /// For how many seconds a replica may fail to acknowledge writes and still count for that; 0 turns the check off.
    MIN_REPLICAS_MAX_LAG, Settings.min_replicas_max_lag_s: u32 = node(StrictInteger(0, INT_MAX))
        .named("min-replicas-max-lag")
        .other_names(&["min-slaves-max-lag"])
        .default("10")
        .standalone(Writable);

    // Memory and eviction.

    /// The tenant's memory limit on each node, or 0 for none. In standalone mode, it sets [`MEMORY`] instead.
    MAXMEMORY = tenant(Size(0, u64::MAX)).named("maxmemory").default("0").config(Writable);
    /// The threshold at which each drift test votes that the traffic has changed, and the number of votes needed.
    DRIFT_THRESHOLDS =
        cluster(DriftThresholds).named("drift-thresholds").default(Thresholds::DEFAULT).ctl(Thresholds::RULE);
    /// The Ed25519 public keys whose signatures nodes accept on eviction models.
    MODEL_SIGNERS = cluster(Or(ANY_SIGNER, &PublicKeys))
        .named("model-signers")
        .default(ANY_SIGNER)
        .ctl("any or a comma-separated list of keys of 64 hexadecimal digits");
    /// Whether the primary trains, tests, promotes and rolls back models while `maxmemory-policy` is learned.
    BUILT_IN_TRAINER, Settings.built_in_trainer: bool =
        node(Switch).named("built-in-trainer").default("yes").standalone(Writable);

    // The built-in console.

    /// The port of the web console, such as 8889, or 0 for none.
    CONSOLE_PORT, Settings.console_port: u16 =
        node(StrictInteger(0, 65_535)).named("console-port").default("0").standalone(ReadOnly);
    /// The address on which `console-port` listens.
    CONSOLE_BIND, Settings.console_bind: BindAddress =
        node(Host).named("console-bind").default("127.0.0.1").standalone(ReadOnly);
    /// The host names at which the console may be opened, besides localhost and IP addresses.
    CONSOLE_HOSTS, Settings.console_hosts: Vec<String> = node(Words).named("console-hosts").standalone(ReadOnly);

    // The client port.

    /// The addresses on which `port` and `tls-port` listen.
    BIND, Settings.bind: Vec<BindAddress> =
        sockets(BindAddresses).named("bind").default("* -::*").config(ReadOnly).standalone(Writable);
    /// The port without TLS, or 0 for none.
    PORT, Settings.port: u16 =
        sockets(StrictInteger(0, 65_535)).named("port").default("6379").config(ReadOnly).standalone(Writable);
    /// The port with TLS, or 0 for none.
    TLS_PORT, Settings.tls_port: u16 =
        sockets(StrictInteger(0, 65_535)).named("tls-port").default("0").standalone(Writable);
    /// The server's certificate, followed by any intermediate ones.
    TLS_CERT_FILE, Settings.tls_cert_file: Option<PathBuf> = sockets(Path).named("tls-cert-file").standalone(Writable);
    /// The private key of the server's certificate.
    TLS_KEY_FILE, Settings.tls_key_file: Option<PathBuf> = sockets(Path).named("tls-key-file").standalone(Writable);
    /// The CAs that issue the certificates of clients.
    TLS_CA_CERT_FILE, Settings.tls_ca_cert_file: Option<PathBuf> =
        sockets(Path).named("tls-ca-cert-file").standalone(Writable);
    /// Whether clients of the TLS port need a certificate.
    TLS_AUTH_CLIENTS, Settings.tls_auth_clients: TlsAuthClients =
        sockets(Choice(TlsAuthClients::NAMES)).named("tls-auth-clients").default("yes").standalone(Writable);
    /// The TLS versions that the TLS port accepts. If it is empty, they are TLSv1.2 and TLSv1.3.
    TLS_PROTOCOLS, Settings.tls_protocols: TlsProtocols = sockets(Words).named("tls-protocols").standalone(Writable);
    /// After how many seconds of silence a client is probed, or 0 for never.
    TCP_KEEPALIVE, Settings.tcp_keepalive_s: u32 =
        sockets(StrictInteger(0, INT_MAX)).named("tcp-keepalive").default("300").standalone(Writable);
    /// The password of the default user.
    REQUIREPASS, Settings.password: Option<Password> = node(Secret).named("requirepass").standalone(Writable);
    /// Whether remote clients are rejected while they would need no password.
    PROTECTED_MODE, Settings.protected_mode: bool =
        node(Switch).named("protected-mode").default("yes").standalone(Writable);

    // Sentinel clients.

    /// A further port that answers only Sentinel's queries, such as 26379, or 0 for none. It uses TLS if `port` is 0.
    SENTINEL_PORT, Settings.sentinel_port: u16 =
        sockets(StrictInteger(0, 65_535)).named("sentinel-port").default("0").standalone(Writable);
    /// The password for that port.
    SENTINEL_REQUIREPASS, Settings.sentinel_password: Option<Password> =
        node(Secret).named("sentinel-requirepass").standalone(Writable);
    /// The names under which SENTINEL MASTERS lists the primary. The other queries accept any name.
    SENTINEL_MASTER_NAME, Settings.sentinel_names: Vec<String> =
        node(Words).named("sentinel-master-name").default("mymaster").standalone(Writable);
    /// The host at which Sentinel clients reach this node, if it is not the one at which other nodes do.
    REPLICA_ANNOUNCE_IP, Settings.announced_host: Option<String> =
        sockets(Host).named("replica-announce-ip").other_names(&["slave-announce-ip"]).standalone(Writable);
    /// The port at which Sentinel clients reach this node, or 0 for the one that it listens on.
    REPLICA_ANNOUNCE_PORT, Settings.announced_port: u16 = sockets(StrictInteger(0, 65_535))
        .named("replica-announce-port")
        .other_names(&["slave-announce-port"])
        .default("0")
        .standalone(Writable);
    /// What a replica calls itself in ROLE and INFO. With `auto`, it is a replica only to clients that are known to look for the one
    /// primary, and a master to the others. It accepts writes in any case.
    REPLICA_ROLE, Settings.replica_role: ReplicaRole =
        node(Choice(ReplicaRole::NAMES)).named("replica-role").default("auto").standalone(Writable);

    // Redis's files and replication.

    /// Whose encoding RDB files use for hashes with expiring fields. With `auto`, it is that of the server which the keys came
    /// from, and otherwise Redis's.
    RDB_DIALECT, Settings.rdb_dialect: RdbDialect =
        node(Choice(RdbDialect::NAMES)).named("rdb-dialect").default("auto").standalone(Writable);
    /// The Redis that the server follows. The command REPLICAOF changes it.
    REPLICAOF = cluster(Text).named("replicaof").other_names(&["slaveof"]).config(ReadOnly).conf(Conf::Process);
    /// Whether the Sentinels of that Redis offer this node to their clients as a replica.
    REPLICA_ANNOUNCED, Settings.is_announced: bool =
        node(Switch).named("replica-announced").default("yes").standalone(Writable);
    /// The password for that Redis.
    MASTERAUTH, Settings.primary_password: Option<Password> =
        node(Secret).named("masterauth").other_names(&["primaryauth"]).standalone(Writable);
    /// The ACL user for that Redis, if it is not the default user.
    MASTERUSER, Settings.primary_user: Option<String> =
        node(Text).named("masteruser").other_names(&["primaryuser"]).standalone(Writable);
    /// Whether the connection to that Redis uses TLS.
    TLS_REPLICATION, Settings.tls_replication: bool =
        node(Switch).named("tls-replication").default("no").standalone(Writable);
    /// The certificate that is presented to that Redis, instead of `tls-cert-file`.
    TLS_CLIENT_CERT_FILE, Settings.tls_client_cert_file: Option<PathBuf> =
        node(Path).named("tls-client-cert-file").standalone(Writable);
    /// The private key of that certificate.
    TLS_CLIENT_KEY_FILE, Settings.tls_client_key_file: Option<PathBuf> =
        node(Path).named("tls-client-key-file").standalone(Writable);

    // Clients and their commands.

    /// How many databases clients may use.
    DATABASES, Settings.databases: u8 = node(StrictInteger(1, Database::COUNT as i64))
        .named("databases")
        .default("16")
        .config(ReadOnly)
        .standalone(ReadOnly);
    /// The limits on a client's unsent replies. Only standalone mode has Redis's soft limit for subscribers.
    OUTPUT_BUFFER = node(OutputLimits)
        .named("client-output-buffer-limit")
        .default("normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 0 0")
        .standalone_default("pubsub 32mb 8mb 60")
        .config(Writable);
    /// The classes of keyspace notifications that the tenant receives.
    NOTIFY_KEYSPACE_EVENTS = tenant(Text).named("notify-keyspace-events").default("").config(Writable);
    /// The maximum number of keys in the CLIENT TRACKING table. Keys beyond it are evicted and invalidated.
    TRACKED_KEYS = node(Count("keys")).named("tracking-table-max-keys").default("1000000").config(Writable);
    /// How long a script may run before the commands that wait for it get BUSY. The engine defines the default.
    BUSY_REPLY_THRESHOLD =
        node(Count("milliseconds")).named("busy-reply-threshold").other_names(&["lua-time-limit"]).config(Writable);
    /// The maximum size of a sparse HyperLogLog. The shard defines the default.
    HLL_SPARSE_MAX_BYTES = node(Integer(0, i64::MAX)).named("hll-sparse-max-bytes").config(Writable);
    /// The number of entries in one node of a stream. The shard defines the default.
    STREAM_NODE_MAX_ENTRIES = node(Integer(0, i64::MAX)).named("stream-node-max-entries").config(Writable);
    /// How slowly the counter of Redis's LFU policies rises.
    LFU_LOG_FACTOR = node(Integer(0, i32::MAX as i64)).named("lfu-log-factor").default("10").config(Writable);
    /// The idle minutes after which that counter falls by one.
    LFU_DECAY_TIME = node(Integer(0, i32::MAX as i64)).named("lfu-decay-time").default("1").config(Writable);
    /// The number of keys that Redis's LFU policies sample for each eviction.
    MAXMEMORY_SAMPLES = node(Integer(1, 64)).named("maxmemory-samples").default("5").config(Writable);
    /// The maximum size of an argument.
    PROTO_MAX_BULK_LEN =
        node(Text).named("proto-max-bulk-len").default("536870912").config(ReadOnly).conf(Conf::Tuning);
    /// Whether an unavailable slot stops the whole cluster.
    FULL_COVERAGE =
        cluster(Switch).named("cluster-require-full-coverage").default("no").config(ReadOnly).conf(Conf::Tuning);

    /// The channels that a new ACL user or selector may use.
    ACL_PUBSUB_DEFAULT = node(Choice(&["resetchannels", "allchannels"]))
        .named("acl-pubsub-default")
        .default("resetchannels")
        .config(Writable);

    // Diagnostics.

    /// The number of entries that ACL LOG keeps.
    ACLLOG_MAX_LEN = node(Integer(0, 10_000)).named("acllog-max-len").default("128").config(Writable);
    /// The level of logging. The program that runs the node applies it.
    LOG_LEVEL, Settings.log_level: LogLevel =
        node(Choice(LogLevel::NAMES)).named("loglevel").default("notice").standalone(Writable);
    /// The duration at which a command enters the slow log. A negative value disables the slow log.
    SLOWLOG_THRESHOLD_US =
        node(Integer(-1, i64::MAX)).named("slowlog-log-slower-than").default("10000").config(Writable);
    /// The number of entries that the slow log keeps.
    SLOWLOG_MAX_LEN = node(Integer(0, 10_000)).named("slowlog-max-len").default("128").config(Writable);
    /// The duration at which a command is a latency spike. 0 disables the latency monitor.
    LATENCY_THRESHOLD_MS = node(Integer(0, 1 << 40)).named("latency-monitor-threshold").default("0").config(Writable);
    /// The address of the node's admin API.
    ADMIN_ADDR = node(Address).named("predis-admin-addr").config(ReadOnly);

    // The process of a standalone node.

    /// Whether the process runs in the background.
    DAEMONIZE = node(Switch).named("daemonize").default("no").config(ReadOnly).conf(Conf::Process);
    /// Where the server writes files. As in Redis, clients must not change that.
    PROTECTED_PATHS = node(Path).other_names(&["dbfilename", "dir"]).conf(Conf::Process);
    /// The other directives that are executed before the server starts.
    PROCESS_DIRECTIVES = node(Text)
        .other_names(&["include", "logfile", "pidfile", "rename-command", "supervised", "unixsocketperm", "user"])
        .conf(Conf::Process);

    // Features of Redis and Valkey that Predis does not have.

    /// Modules.
    LOADMODULE = rejected(
        &["loadmodule"],
        Harmless::File(&["rejson.", "librejson.", "redisjson.", "libjson.", "redisearch.", "libsearch."]),
        "Predis has JSON and search built in, and cannot load other modules. Remove the directive if the application does \
         not use the module; otherwise keep the module's data on Redis, or move its logic into a Lua function",
    );
    /// Sharding. CONFIG GET shows whether the client is connected to a cluster endpoint.
    CLUSTER_ENABLED = rejected(
        &["cluster-enabled"],
        Harmless::No,
        "standalone mode is not sharded. Use `predis server` for a sharded cluster",
    )
    .config(ReadOnly);
    /// Redis Sentinel.
    SENTINEL = rejected(
        &["sentinel"],
        Harmless::Never,
        "Predis needs no Sentinel process. Add two nodes with --join, and they take over by themselves. Every node answers \
         Sentinel clients on its port, and on sentinel-port if that is set",
    );
    /// Encrypted private keys.
    TLS_KEY_FILE_PASS = rejected(
        &["tls-key-file-pass", "tls-client-key-file-pass"],
        Harmless::Empty,
        "Predis cannot read encrypted keys. Decrypt the key with `openssl pkey`, and protect it with file permissions",
    );
    /// A directory of CA certificates.
    TLS_CA_CERT_DIR = rejected(
        &["tls-ca-cert-dir"],
        Harmless::Empty,
        "Predis reads CA certificates from one file. Concatenate them, and use tls-ca-cert-file",
    );
    /// Users that are selected by certificates.
    TLS_AUTH_CLIENTS_USER = rejected(
        &["tls-auth-clients-user"],
        Harmless::Keyword("off"),
        "a certificate does not select a user in Predis. Use requirepass",
    );
    /// A choice of TLS ciphers.
    TLS_CIPHERS = warning(
        &["tls-ciphers", "tls-ciphersuites"],
        Harmless::Empty,
        "Predis always offers AES-GCM and ChaCha20-Poly1305 with forward secrecy",
    );
    /// TLS on the links between the nodes of a Redis Cluster.
    TLS_CLUSTER = warning(
        &["tls-cluster"],
        Harmless::No,
        "TLS between nodes is set with --tls-ca, --tls-certificate and --tls-key",
    );
    /// Logging to syslog.
    SYSLOG_ENABLED = warning(
        &["syslog-enabled"],
        Harmless::No,
        "Predis logs to standard output or to logfile",
    );
    /// The group of the Unix socket.
    UNIXSOCKETGROUP = rejected(
        &["unixsocketgroup"],
        Harmless::Empty,
        "Predis does not change the socket's group. Put the socket in a directory that has this group and the setgid \
         bit",
    );
    /// RDMA.
    RDMA_PORT = rejected(
        &["rdma-port"],
        Harmless::Keyword("0"),
        "Predis does not support RDMA. Use port",
    );

    // Tuning of Redis's own implementation, which has no effect in Predis.

    HASH_MAX_LISTPACK_ENTRIES = ignored("hash-max-listpack-entries", "128");
    HASH_MAX_LISTPACK_VALUE = ignored("hash-max-listpack-value", "64");
    HASH_MAX_ZIPLIST_ENTRIES = ignored("hash-max-ziplist-entries", "128");
    HASH_MAX_ZIPLIST_VALUE = ignored("hash-max-ziplist-value", "64");
    HZ = ignored("hz", "10");
    LIST_COMPRESS_DEPTH = ignored("list-compress-depth", "0");
    LIST_MAX_LISTPACK_SIZE = ignored("list-max-listpack-size", "-2");
    LIST_MAX_ZIPLIST_SIZE = ignored("list-max-ziplist-size", "-2");
    SET_MAX_INTSET_ENTRIES = ignored("set-max-intset-entries", "512");
    SET_MAX_LISTPACK_ENTRIES = ignored("set-max-listpack-entries", "128");
    SET_MAX_LISTPACK_VALUE = ignored("set-max-listpack-value", "64");
    STREAM_NODE_MAX_BYTES = ignored("stream-node-max-bytes", "4096");
    ZSET_MAX_LISTPACK_ENTRIES = ignored("zset-max-listpack-entries", "128");
    ZSET_MAX_LISTPACK_VALUE = ignored("zset-max-listpack-value", "64");
    ZSET_MAX_ZIPLIST_ENTRIES = ignored("zset-max-ziplist-entries", "128");
    ZSET_MAX_ZIPLIST_VALUE = ignored("zset-max-ziplist-value", "64");
    /// Families of directives. Matching by prefix also covers the members that later releases add.
    TUNING_FAMILIES = tuning(&[
        "active-defrag-*",
        "aof-*",
        "array-*",
        "cluster-*",
        "commandlog-*",
        "crash-*",
        "hash-max-*",
        "io-threads*",
        "latency-tracking*",
        "lazyfree-*",
        "list-*",
        "max-new-*",
        "oom-score-adj*",
        "rdb-*",
        "rdma-*",
        "repl-*",
        "replica-*",
        "set-max-*",
        "shutdown-*",
        "slave-*",
        "slowlog-entry-*",
        "stream-*",
        "tls-session-*",
        "vset-*",
        "zset-max-*",
    ]);
    /// Directives that belong to no family.
    TUNING = tuning(&[
        "active-expire-effort",
        "activedefrag",
        "activerehashing",
        "always-show-logo",
        "aof_rewrite_cpulist",
        "appenddirname",
        "appendfilename",
        "availability-zone",
        "bgsave-cpulist",
        "bgsave_cpulist",
        "bind-source-addr",
        "bio-cpulist",
        "bio_cpulist",
        "disable-thp",
        "dual-channel-replication-enabled",
        "dynamic-hz",
        "enable-debug-command",
        "enable-module-command",
        "enable-protected-configs",
        "events-per-io-thread",
        "extended-redis-compatibility",
        "gopher-enabled",
        "hash-seed",
        "hide-user-data-from-log",
        "ignore-warnings",
        "import-mode",
        "jemalloc-bg-thread",
        "key-memory-histograms",
        "locale-collate",
        "log-timestamp-format",
        "lookahead",
        "lua-replicate-commands",
        "maxmemory-eviction-tenacity",
        "mptcp",
        "no-appendfsync-on-rewrite",
        "prefetch-batch-max-size",
        "proc-title-template",
        "propagation-error-behavior",
        "rdbchecksum",
        "rdbcompression",
        "sanitize-dump-payload",
        "server-cpulist",
        "server_cpulist",
        "set-proc-title",
        "slot-migration-max-failover-repl-bytes",
        "socket-mark-id",
        "syslog-facility",
        "syslog-ident",
        "tcp-backlog",
        "tls-auto-reload-interval",
        "tls-dh-params-file",
        "tls-prefer-server-ciphers",
    ]);
}
