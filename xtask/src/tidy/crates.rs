//! Rule `crates`: which crate may depend on which. Dependencies point down only.
//!
//! Every declared dependency (normal, dev and build) is checked against the table here. The rule `purity` checks the sources of
//! pure crates.

use crate::features::PACKAGE as FEATURES;
use crate::metadata::{Dependency, Package};
use crate::report::Violation;
use crate::tree::File;

/// One row of the crate table.
#[derive(Debug)]
pub(crate) struct Crate {
    /// The package's name.
    pub(crate) package: &'static str,
    /// Its folder, relative to the root.
    pub(crate) folder: &'static str,
    /// Whether it is pure: no sockets, files, threads, time or chance of its own.
    pub(crate) is_pure: bool,
    /// The workspace packages it may depend on. Each stands higher up in the table.
    pub(crate) may_use: &'static [&'static str],
}

/// The crates, lowest first.
pub(crate) const CRATES: &[Crate] = &[
    Crate { package: FEATURES, folder: "xtask/features", is_pure: false, may_use: &[] },
    Crate { package: "predis-types", folder: "proto/types", is_pure: true, may_use: &[] },
    Crate { package: "predis-resp", folder: "proto/resp", is_pure: true, may_use: &["predis-types"] },
    Crate {
        package: "predis-json",
        folder: "proto/json",
        is_pure: true,
        may_use: &["predis-types", "predis-resp"],
    },
    Crate {
        package: "predis-rdb",
        folder: "proto/rdb",
        is_pure: true,
        may_use: &["predis-types", "predis-resp", "predis-json"],
    },
    Crate {
        package: "predis-script",
        folder: "node/script",
        is_pure: true,
        may_use: &["predis-types", "predis-resp"],
    },
    Crate {
        package: "predis-search",
        folder: "node/search",
        is_pure: true,
        may_use: &["predis-types", "predis-resp", "predis-json"],
    },
    Crate { package: "predis-net", folder: "proto/net", is_pure: false, may_use: &["predis-resp"] },
    Crate { package: "predis-proto", folder: "proto", is_pure: false, may_use: &[] },
    Crate { package: "predis-router", folder: "router", is_pure: true, may_use: &["predis-types"] },
    Crate {
        package: "predis-client",
        folder: "router/client",
        is_pure: false,
        may_use: &["predis-net", "predis-types", "predis-resp", "predis-proto", "predis-router"],
    },
    Crate { package: "predis-meta", folder: "raft/meta", is_pure: true, may_use: &["predis-types"] },
    Crate {
        package: "predis-acl",
        folder: "node/acl",
        is_pure: true,
        may_use: &["predis-types", "predis-resp", "predis-meta"],
    },
    Crate {
        package: "predis-io",
        folder: "proto/io",
        is_pure: false,
        may_use: &["predis-net", "predis-types"],
    },
    Crate { package: "predis-metrics", folder: "proto/metrics", is_pure: false, may_use: &["predis-io"] },
    Crate {
        package: "predis-psync",
        folder: "proto/psync",
        is_pure: false,
        may_use: &["predis-net", "predis-types", "predis-resp", "predis-rdb", "predis-io"],
    },
    Crate {
        package: "predis-raft",
        folder: "raft",
        is_pure: false,
        may_use: &["predis-types", "predis-proto", "predis-meta", "predis-io"],
    },
    Crate { package: "predis-policy", folder: "learn/policy", is_pure: true, may_use: &["predis-types"] },
    Crate {
        package: "predis-model",
        folder: "learn/model",
        is_pure: true,
        may_use: &["predis-types", "predis-policy"],
    },
    Crate {
        package: "predis-federation",
        folder: "learn/federation",
        is_pure: true,
        may_use: &["predis-types", "predis-policy"],
    },
    Crate {
        package: "predis-shard",
        folder: "node/shard",
        is_pure: true,
        may_use: &["predis-types", "predis-resp", "predis-json", "predis-rdb", "predis-policy"],
    },
    Crate { package: "predis-emulator", folder: "kernels/emulator", is_pure: false, may_use: &[] },
    Crate {
        package: "predis-kernels",
        folder: "kernels",
        is_pure: false,
        may_use: &["predis-types", "predis-emulator"],
    },
    Crate {
        package: "predis-device",
        folder: "node/device",
        is_pure: false,
        may_use: &["predis-types", "predis-shard", "predis-kernels"],
    },
    Crate {
        package: "predis-rollout",
        folder: "node/rollout",
        is_pure: true,
        may_use: &["predis-types", "predis-meta"],
    },
    Crate { package: "predis-replica", folder: "node/replica", is_pure: true, may_use: &["predis-types"] },
    Crate {
        package: "predis-settings",
        folder: "node/settings",
        is_pure: true,
        may_use: &["predis-types", "predis-resp", "predis-meta", "predis-model"],
    },
    Crate {
        package: "predis-leader",
        folder: "node/leader",
        is_pure: true,
        may_use: &[
            "predis-settings",
            "predis-types",
            "predis-meta",
            "predis-router",
            "predis-replica",
            "predis-rollout",
        ],
    },
    Crate {
        package: "predis-changes",
        folder: "node/changes",
        is_pure: true,
        may_use: &["predis-types", "predis-resp", "predis-shard", "predis-replica"],
    },
    Crate {
        package: "predis-log",
        folder: "node/log",
        is_pure: false,
        may_use: &["predis-types", "predis-shard", "predis-replica", "predis-changes", "predis-io"],
    },
    Crate {
        package: "predis-engine",
        folder: "node/engine",
        is_pure: false,
        may_use: &[
            "predis-log",
            "predis-changes",
            "predis-device",
            "predis-emulator",
            "predis-kernels",
            "predis-meta",
            "predis-model",
            "predis-policy",
            "predis-rdb",
            "predis-replica",
            "predis-resp",
            "predis-script",
            "predis-search",
            "predis-shard",
            "predis-types",
            "predis-io",
        ],
    },
    Crate {
        package: "predis-access",
        folder: "node/access",
        is_pure: false,
        may_use: &[
            "predis-acl",
            "predis-io",
            "predis-meta",
            "predis-raft",
            "predis-resp",
            "predis-rollout",
            "predis-router",
            "predis-settings",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-persistence",
        folder: "node/persistence",
        is_pure: false,
        may_use: &[
            "predis-rdb",
            "predis-shard",
            "predis-types",
            "predis-proto",
            "predis-meta",
            "predis-raft",
            "predis-replica",
            "predis-changes",
            "predis-log",
            "predis-leader",
            "predis-engine",
            "predis-access",
            "predis-script",
            "predis-settings",
            "predis-io",
        ],
    },
    Crate {
        package: "predis-link",
        folder: "node/link",
        is_pure: false,
        may_use: &["predis-types", "predis-io", "predis-raft"],
    },
    Crate {
        package: "predis-server",
        folder: "node/server",
        is_pure: false,
        may_use: &[
            "predis-net",
            "predis-persistence",
            "predis-acl",
            "predis-psync",
            "predis-leader",
            "predis-access",
            "predis-client",
            "predis-device",
            "predis-engine",
            "predis-kernels",
            "predis-meta",
            "predis-model",
            "predis-policy",
            "predis-proto",
            "predis-raft",
            "predis-rdb",
            "predis-resp",
            "predis-rollout",
            "predis-router",
            "predis-script",
            "predis-search",
            "predis-shard",
            "predis-settings",
            "predis-types",
            "predis-link",
            "predis-io",
        ],
    },
    Crate {
        package: "predis-tls",
        folder: "node/tls",
        is_pure: false,
        may_use: &["predis-net", "predis-types", "predis-settings", "predis-access", "predis-io"],
    },
    Crate {
        package: "predis-cluster",
        folder: "node/cluster",
        is_pure: false,
        may_use: &[
            "predis-types",
            "predis-resp",
            "predis-proto",
            "predis-client",
            "predis-meta",
            "predis-raft",
            "predis-policy",
            "predis-model",
            "predis-shard",
            "predis-replica",
            "predis-changes",
            "predis-settings",
            "predis-rollout",
            "predis-leader",
            "predis-engine",
            "predis-server",
            "predis-link",
            "predis-io",
            "predis-persistence",
        ],
    },
    Crate {
        package: "predis-status",
        folder: "node/status",
        is_pure: false,
        may_use: &[
            "predis-types",
            "predis-resp",
            "predis-meta",
            "predis-raft",
            "predis-model",
            "predis-shard",
            "predis-rollout",
            "predis-leader",
            "predis-engine",
            "predis-server",
            "predis-io",
            "predis-metrics",
            "predis-tls",
            "predis-persistence",
            "predis-cluster",
        ],
    },
    Crate {
        package: "predis-transport",
        folder: "node/transport",
        is_pure: false,
        may_use: &[
            "predis-types",
            "predis-proto",
            "predis-raft",
            "predis-access",
            "predis-link",
            "predis-io",
            "predis-tls",
            "predis-persistence",
            "predis-cluster",
            "predis-status",
        ],
    },
    Crate {
        package: "predis-grpc",
        folder: "node/grpc",
        is_pure: false,
        may_use: &[
            "predis-transport",
            "predis-types",
            "predis-resp",
            "predis-script",
            "predis-proto",
            "predis-router",
            "predis-meta",
            "predis-raft",
            "predis-policy",
            "predis-model",
            "predis-search",
            "predis-shard",
            "predis-replica",
            "predis-settings",
            "predis-rollout",
            "predis-leader",
            "predis-engine",
            "predis-access",
            "predis-server",
            "predis-io",
            "predis-persistence",
            "predis-cluster",
            "predis-status",
        ],
    },
    Crate {
        package: "predis-node",
        folder: "node",
        is_pure: false,
        may_use: &[
            "predis-net",
            "predis-policy",
            "predis-psync",
            "predis-rdb",
            "predis-types",
            "predis-proto",
            "predis-meta",
            "predis-raft",
            "predis-device",
            "predis-log",
            "predis-settings",
            "predis-rollout",
            "predis-leader",
            "predis-engine",
            "predis-access",
            "predis-server",
            "predis-io",
            "predis-tls",
            "predis-persistence",
            "predis-cluster",
            "predis-status",
            "predis-grpc",
            "predis-resp",
            "predis-script",
            "predis-router",
            "predis-client",
            "predis-shard",
            "predis-emulator",
            "predis-kernels",
            "predis-replica",
            "predis-changes",
        ],
    },
    Crate {
        package: "predis-learn",
        folder: "learn",
        is_pure: false,
        may_use: &[
            "predis-types",
            "predis-proto",
            "predis-client",
            "predis-policy",
            "predis-model",
            "predis-metrics",
        ],
    },
    Crate {
        package: "predis-deploy",
        folder: "deploy",
        is_pure: false,
        may_use: &["predis-net", "predis-types", "predis-proto", "predis-client"],
    },
    Crate {
        package: "predis-ops",
        folder: "ops",
        is_pure: false,
        may_use: &[
            "predis-net",
            "predis-types",
            "predis-proto",
            "predis-resp",
            "predis-client",
            "predis-model",
            "predis-metrics",
            "predis-learn",
        ],
    },
    Crate { package: "predis-storage", folder: "cli/storage", is_pure: false, may_use: &["predis-net"] },
    Crate {
        package: "predis-backup",
        folder: "cli/backup",
        is_pure: false,
        may_use: &["predis-types", "predis-proto", "predis-storage"],
    },
    Crate {
        package: "predis-cli-common",
        folder: "cli/common",
        is_pure: false,
        may_use: &["predis-model", "predis-policy", "predis-types"],
    },
    Crate {
        package: "predis-trace",
        folder: "cli/trace",
        is_pure: false,
        may_use: &["predis-model", "predis-policy", "predis-resp", "predis-shard"],
    },
    Crate {
        package: "predis-load",
        folder: "cli/load",
        is_pure: false,
        may_use: &[
            "predis-net",
            "predis-cli-common",
            "predis-client",
            "predis-resp",
            "predis-trace",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-replay",
        folder: "cli/replay",
        is_pure: false,
        may_use: &[
            "predis-cli-common",
            "predis-load",
            "predis-model",
            "predis-net",
            "predis-policy",
            "predis-resp",
            "predis-shard",
            "predis-trace",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-convert",
        folder: "cli/convert",
        is_pure: false,
        may_use: &[
            "predis-backup",
            "predis-policy",
            "predis-psync",
            "predis-rdb",
            "predis-shard",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-import",
        folder: "cli/import",
        is_pure: false,
        may_use: &[
            "predis-psync",
            "predis-client",
            "predis-rdb",
            "predis-resp",
            "predis-shard",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-redis-conf",
        folder: "cli/redis-conf",
        is_pure: false,
        may_use: &["predis-acl", "predis-resp", "predis-settings", "predis-types"],
    },
    Crate {
        package: "predis-ctl",
        folder: "cli/ctl",
        is_pure: false,
        may_use: &[
            "predis-backup",
            "predis-cli-common",
            "predis-client",
            "predis-convert",
            "predis-deploy",
            "predis-federation",
            "predis-import",
            "predis-rdb",
            "predis-learn",
            "predis-load",
            "predis-metrics",
            "predis-model",
            "predis-policy",
            "predis-proto",
            "predis-resp",
            "predis-router",
            "predis-settings",
            "predis-shard",
            "predis-storage",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-demo",
        folder: "cli/demo",
        is_pure: false,
        may_use: &[
            "predis-cli-common",
            "predis-client",
            "predis-ctl",
            "predis-learn",
            "predis-load",
            "predis-model",
            "predis-policy",
            "predis-proto",
            "predis-replay",
            "predis-resp",
            "predis-shard",
            "predis-trace",
            "predis-types",
        ],
    },
    Crate {
        package: "predis-runtime",
        folder: "cli/runtime",
        is_pure: false,
        may_use: &["predis-types", "predis-io", "predis-server", "predis-status"],
    },
    Crate {
        package: "predis",
        folder: "cli",
        is_pure: false,
        may_use: &[
            "predis-net",
            "predis-runtime",
            "predis-acl",
            "predis-log",
            "predis-meta",
            "predis-access",
            "predis-server",
            "predis-cli-common",
            "predis-trace",
            "predis-replay",
            "predis-load",
            "predis-convert",
            "predis-persistence",
            "predis-redis-conf",
            "predis-ctl",
            "predis-demo",
            "predis-script",
            "predis-settings",
            "predis-types",
            "predis-resp",
            "predis-proto",
            "predis-router",
            "predis-client",
            "predis-policy",
            "predis-model",
            "predis-shard",
            "predis-federation",
            "predis-learn",
            "predis-metrics",
            "predis-node",
            "predis-psync",
            "predis-rdb",
            "predis-backup",
            "predis-ops",
            "predis-deploy",
            "predis-emulator",
            "predis-kernels",
            "predis-device",
            "predis-io",
        ],
    },
    Crate {
        package: "predis-chaos",
        folder: "chaos",
        is_pure: false,
        may_use: &[
            "predis-leader",
            "predis-link",
            "predis-log",
            "predis-engine",
            "predis-types",
            "predis-resp",
            "predis-proto",
            "predis-router",
            "predis-client",
            "predis-meta",
            "predis-raft",
            "predis-policy",
            "predis-model",
            "predis-shard",
            "predis-replica",
            "predis-node",
            "predis-rollout",
            "predis-kernels",
            "predis-device",
            "predis-io",
            "predis-net",
        ],
    },
    Crate {
        package: "predis-instructions",
        folder: "benches/instructions",
        is_pure: false,
        may_use: &["predis-types", "predis-resp", "predis-policy", "predis-shard"],
    },
    Crate {
        package: "predis-versus",
        folder: "benches/versus",
        is_pure: false,
        may_use: &[
            "predis-types",
            "predis-resp",
            "predis-trace",
            "predis-policy",
            "predis-router",
            "predis-instructions",
        ],
    },
    Crate {
        package: "predis-kernel-bench",
        folder: "benches/kernels",
        is_pure: false,
        may_use: &["predis-types", "predis-kernels"],
    },
    Crate { package: "xtask", folder: "xtask", is_pure: false, may_use: &["predis-resp"] },
];

/// Third-party crates that belong to some crates only.
const OWNED: &[(&str, &[&str])] = &[
    ("openraft", &["predis-raft"]),
    ("openraft-rt-tokio", &["predis-raft"]),
    ("redb", &["predis-raft"]),
    ("sled", &["predis-raft", "predis-ops"]),
    ("turmoil", &["predis-chaos"]),
    ("cudarc", &["predis-kernels"]),
    ("hashring", &["predis-router"]),
    (
        "anyhow",
        &[
            "predis",
            "predis-cli-common",
            "predis-trace",
            "predis-replay",
            "predis-load",
            "predis-convert",
            "predis-import",
            "predis-ctl",
            "predis-demo",
            "predis-runtime",
            "predis-chaos",
            "predis-kernel-bench",
            "predis-instructions",
            "predis-versus",
            "xtask",
        ],
    ),
];

/// Third-party crates, and families of crates by their prefix, through which a pure crate would touch the world.
const WORLDLY: &[&str] = &[
    "async",
    "crossbeam",
    "futures",
    "getrandom",
    "hyper",
    "libc",
    "mio",
    "nix",
    "openraft",
    "rand",
    "rayon",
    "redb",
    "rustix",
    "sled",
    "smol",
    "socket2",
    "tokio",
    "tonic",
    "tower",
    "turmoil",
];

const RULE: &str = "crates";

/// Holds the workspace's packages against the table. `files` lends the manifests' lines, `root` is the
/// absolute path of the workspace.
pub(crate) fn check(packages: &[Package], files: &[File], root: &str) -> Vec<Violation> {
    let mut violations = Vec::new();
    for package in packages {
        let manifest = package.manifest_path.strip_prefix(root).unwrap_or(&package.manifest_path);
        let manifest = manifest.trim_start_matches('/');
        let text = files.iter().find(|file| file.path == manifest).map_or("", |file| &file.text);
        let Some(row) = CRATES.iter().find(|row| row.package == package.name) else {
            let message =
                format!("{} is not in the crate table: add a row in xtask/src/tidy/crates.rs", package.name);
            violations.push(Violation::new(manifest, 0, RULE, message));
            continue;
        };
        if manifest != format!("{}/Cargo.toml", row.folder) {
            let message = format!("{} belongs in {}/: move it or correct its row", package.name, row.folder);
            violations.push(Violation::new(manifest, 0, RULE, message));
        }
        // The feature unification crate has no code. It may list any dependency, and any crate's tests may link it.
        let is_unification = |dependency: &&Dependency| {
            package.name == FEATURES
                || dependency.name == FEATURES && dependency.kind.as_deref() == Some("dev")
        };
        for dependency in package.dependencies.iter().filter(|dependency| !is_unification(dependency)) {
            if let Some(message) = refuse(row, &dependency.name) {
                let kind = dependency.kind.as_deref().unwrap_or("normal");
                let line = line_of(text, &dependency.name);
                violations.push(Violation::new(
                    manifest,
                    line,
                    RULE,
                    format!("{message} ({kind} dependency)"),
                ));
            }
        }
    }
    for row in CRATES.iter().filter(|row| packages.iter().all(|package| package.name != row.package)) {
        let message = format!("{} is in the table and not in the workspace: remove its row", row.package);
        violations.push(Violation::new("xtask/src/tidy/crates.rs", 0, RULE, message));
    }
    violations
}

/// Why a crate may not depend on a package, or `None` when it may.
fn refuse(row: &Crate, dependency: &str) -> Option<String> {
    let package = row.package;
    if CRATES.iter().any(|other| other.package == dependency) {
        let known = row.may_use.contains(&dependency);
        return (!known).then(|| {
            format!(
                "{package} may not depend on {dependency}: pass a value or a trait down instead of looking up"
            )
        });
    }
    if let Some((_, owners)) = OWNED.iter().find(|(owned, _)| *owned == dependency)
        && !owners.contains(&package)
    {
        return Some(format!("{dependency} is for {} alone: go through that crate", owners.join(", ")));
    }
    if row.is_pure && WORLDLY.iter().any(|family| is_of(dependency, family)) {
        return Some(format!(
            "{package} is pure and {dependency} touches the world: take what it gives as a value"
        ));
    }
    None
}

/// Whether a crate is the family's head or named after it.
fn is_of(name: &str, family: &str) -> bool {
    name.strip_prefix(family).is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '_']))
}

/// Line of a dependency in a manifest, or 0 when it is not written there.
fn line_of(manifest: &str, dependency: &str) -> usize {
    let named =
        |line: &str| line.strip_prefix(dependency).is_some_and(|rest| rest.starts_with([' ', '.', '=']));
    manifest.lines().position(named).map_or(0, |index| index + 1)
}

#[cfg(test)]
mod tests;
