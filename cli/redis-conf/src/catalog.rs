//! The directives of Redis and Valkey that Predis does not implement, and what happens to each.
//!
//! A directive is rejected if ignoring it would lose data or weaken security. It gets a warning if its effect is missing in a
//! way that an operator would notice. The others only tune Redis's own implementation.

use crate::directive::{Directive, Error};

/// What to do with a directive that Predis does not implement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It asks for what Predis does anyway.
    Satisfied,
    /// It has no effect, for this reason.
    Warning(&'static str),
    /// The server must not start, for this reason.
    Rejected(&'static str),
}

/// A directive that is harmless only with certain values.
struct Rule {
    names: &'static [&'static str],
    is_satisfied: fn(&Directive) -> Result<bool, Error>,
    otherwise: Verdict,
}

fn never(_: &Directive) -> Result<bool, Error> {
    Ok(false)
}

fn is_no(directive: &Directive) -> Result<bool, Error> {
    Ok(!directive.switch()?)
}

fn is_empty(directive: &Directive) -> Result<bool, Error> {
    Ok(directive.bytes()?.is_empty())
}

fn is_zero(directive: &Directive) -> Result<bool, Error> {
    Ok(directive.text()? == "0")
}

fn allows_tls_1_2(directive: &Directive) -> Result<bool, Error> {
    let protocols = directive.words()?;
    Ok(protocols.is_empty() || protocols.iter().any(|protocol| protocol.eq_ignore_ascii_case("TLSv1.2")))
}

const RULES: &[Rule] = &[
    Rule {
        names: &["loadmodule"],
        is_satisfied: never,
        otherwise: Verdict::Rejected(
            "Predis cannot load Redis modules. Remove the directive if the application does not use the module; \
             otherwise keep the module's data on Redis, or move its logic into a Lua function",
        ),
    },
    Rule {
        names: &["replicaof", "slaveof"],
        is_satisfied: |directive| Ok(directive.words()?.join(" ").eq_ignore_ascii_case("no one")),
        otherwise: Verdict::Rejected(
            "Predis does not use Redis's replication. To add a replica to a Predis node, use --join HOST:PORT; to \
             copy a running Redis, use `predis ctl import redis://HOST:PORT`",
        ),
    },
    Rule {
        names: &["rename-command"],
        is_satisfied: never,
        otherwise: Verdict::Rejected(
            "Predis cannot rename or disable commands, so the command would stay available. Remove the directive, and \
             to restrict clients use --require-auth and give them a role with `predis ctl users create`",
        ),
    },
    Rule {
        names: &["aclfile"],
        is_satisfied: is_empty,
        otherwise: Verdict::Rejected(
            "Predis does not read ACL rules. Use requirepass for one password, or --require-auth and `predis ctl users \
             create` for users with roles",
        ),
    },
    Rule {
        names: &["cluster-enabled"],
        is_satisfied: is_no,
        otherwise: Verdict::Rejected(
            "standalone mode is not sharded. Use `predis server` for a sharded cluster",
        ),
    },
    Rule {
        names: &["sentinel"],
        is_satisfied: never,
        otherwise: Verdict::Rejected(
            "Predis needs no Sentinel. Add two nodes with --join, and they take over by themselves",
        ),
    },
    Rule {
        names: &["min-replicas-to-write", "min-slaves-to-write"],
        is_satisfied: is_zero,
        otherwise: Verdict::Rejected(
            "writes would be accepted without these replicas. Use --ack quorum, which replies only after the replicas \
             have a write",
        ),
    },
    Rule {
        names: &["tls-protocols"],
        is_satisfied: allows_tls_1_2,
        otherwise: Verdict::Rejected(
            "Predis always accepts TLS 1.2 and TLS 1.3, and no other version. Use \"TLSv1.2 TLSv1.3\"",
        ),
    },
    Rule {
        names: &["tls-key-file-pass", "tls-client-key-file-pass"],
        is_satisfied: is_empty,
        otherwise: Verdict::Rejected(
            "Predis cannot read encrypted keys. Decrypt the key with `openssl pkey`, and protect it with file permissions",
        ),
    },
    Rule {
        names: &["tls-ca-cert-dir"],
        is_satisfied: is_empty,
        otherwise: Verdict::Rejected(
            "Predis reads CA certificates from one file. Concatenate them, and use tls-ca-cert-file",
        ),
    },
    Rule {
        names: &["tls-auth-clients-user"],
        is_satisfied: |directive| Ok(directive.text()?.eq_ignore_ascii_case("off")),
        otherwise: Verdict::Rejected("a certificate does not select a user in Predis. Use requirepass"),
    },
    Rule {
        names: &["tls-ciphers", "tls-ciphersuites"],
        is_satisfied: is_empty,
        otherwise: Verdict::Warning(
            "Predis always offers AES-GCM and ChaCha20-Poly1305 with forward secrecy",
        ),
    },
    Rule {
        names: &["tls-replication", "tls-cluster"],
        is_satisfied: is_no,
        otherwise: Verdict::Warning(
            "TLS between nodes is set with --tls-ca, --tls-certificate and --tls-key",
        ),
    },
    Rule {
        names: &["syslog-enabled"],
        is_satisfied: is_no,
        otherwise: Verdict::Warning("Predis logs to standard output or to logfile"),
    },
    Rule {
        names: &["unixsocketgroup"],
        is_satisfied: is_empty,
        otherwise: Verdict::Rejected(
            "Predis does not change the socket's group. Put the socket in a directory that has this group and the \
             setgid bit",
        ),
    },
    Rule {
        names: &["rdma-port"],
        is_satisfied: is_zero,
        otherwise: Verdict::Rejected("Predis does not support RDMA. Use port"),
    },
];

/// Families of directives that tune parts of Redis which Predis does not have. Matching by prefix also covers the members that
/// later releases add.
const TUNING_PREFIXES: &[&str] = &[
    "active-defrag-",
    "aof-",
    "array-",
    "cluster-",
    "commandlog-",
    "crash-",
    "hash-max-",
    "io-threads",
    "latency-tracking",
    "lazyfree-",
    "lfu-",
    "list-",
    "max-new-",
    "oom-score-adj",
    "rdb-",
    "rdma-",
    "repl-",
    "replica-",
    "set-max-",
    "shutdown-",
    "slave-",
    "slowlog-entry-",
    "stream-",
    "tls-session-",
    "vset-",
    "zset-max-",
];

const TUNING: &[&str] = &[
    "acl-pubsub-default",
    "acllog-max-len",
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
    "hll-sparse-max-bytes",
    "hz",
    "ignore-warnings",
    "import-mode",
    "jemalloc-bg-thread",
    "key-memory-histograms",
    "locale-collate",
    "log-timestamp-format",
    "lookahead",
    "lua-replicate-commands",
    "masterauth",
    "masteruser",
    "maxmemory-eviction-tenacity",
    "maxmemory-samples",
    "min-replicas-max-lag",
    "min-slaves-max-lag",
    "mptcp",
    "no-appendfsync-on-rewrite",
    "prefetch-batch-max-size",
    "primaryauth",
    "primaryuser",
    "proc-title-template",
    "propagation-error-behavior",
    "proto-max-bulk-len",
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
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-dh-params-file",
    "tls-prefer-server-ciphers",
];

/// Ignored directives whose values are passwords, and must not be shown by CONFIG GET.
pub(crate) const SECRETS: [&str; 2] = ["masterauth", "primaryauth"];

fn rule(name: &str) -> Option<&'static Rule> {
    RULES.iter().find(|rule| rule.names.contains(&name))
}

/// Returns true if the directive only tunes Redis's own implementation.
pub(crate) fn is_tuning(name: &str) -> bool {
    TUNING.contains(&name) || TUNING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns true if `name` is a directive that Redis or Valkey has and that Predis ignores or rejects.
pub fn is_cataloged(name: &str) -> bool {
    rule(name).is_some() || is_tuning(name)
}

/// Evaluates a directive that is harmless only with certain values. Returns `None` for any other.
pub(crate) fn evaluate(directive: &Directive) -> Result<Option<Verdict>, Error> {
    let Some(rule) = rule(&directive.name) else { return Ok(None) };
    Ok(Some(if (rule.is_satisfied)(directive)? { Verdict::Satisfied } else { rule.otherwise }))
}

/// Returns true if a later directive of the same name adds to this one instead of replacing it.
pub(crate) fn accumulates(name: &str) -> bool {
    matches!(name, "loadmodule" | "rename-command" | "sentinel")
}
