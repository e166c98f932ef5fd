//! Rule `rooms`: which crate may know which. Arrows go down only.
//!
//! Owns the table of rooms, lowest first, and holds every declared dependency (normal, dev and build) against
//! it. What the sources of pure rooms may mention is rule `purity`'s business.

use crate::metadata::Package;
use crate::report::Violation;
use crate::tree::File;

/// One crate's place in the house.
#[derive(Debug)]
pub(crate) struct Room {
    /// The package's name.
    pub(crate) package: &'static str,
    /// Its folder, relative to the root.
    pub(crate) folder: &'static str,
    /// Whether it is pure: no sockets, files, threads, time or chance of its own.
    pub(crate) pure_room: bool,
    /// The workspace packages it may depend on. Each stands higher up in the table.
    pub(crate) may_know: &'static [&'static str],
}

/// The rooms, lowest first.
pub(crate) const ROOMS: &[Room] = &[
    Room { package: "predis-types", folder: "proto/types", pure_room: true, may_know: &[] },
    Room { package: "predis-resp", folder: "proto/resp", pure_room: true, may_know: &["predis-types"] },
    Room { package: "predis-rdb", folder: "proto/rdb", pure_room: true, may_know: &["predis-types"] },
    Room {
        package: "predis-script",
        folder: "node/script",
        pure_room: true,
        may_know: &["predis-types", "predis-resp"],
    },
    Room { package: "predis-proto", folder: "proto", pure_room: false, may_know: &[] },
    Room { package: "predis-router", folder: "router", pure_room: true, may_know: &["predis-types"] },
    Room {
        package: "predis-client",
        folder: "router/client",
        pure_room: false,
        may_know: &["predis-types", "predis-resp", "predis-proto", "predis-router"],
    },
    Room { package: "predis-meta", folder: "raft/meta", pure_room: true, may_know: &["predis-types"] },
    Room {
        package: "predis-raft",
        folder: "raft",
        pure_room: false,
        may_know: &["predis-types", "predis-proto", "predis-meta"],
    },
    Room { package: "predis-policy", folder: "node/policy", pure_room: true, may_know: &["predis-types"] },
    Room {
        package: "predis-model",
        folder: "learn/model",
        pure_room: true,
        may_know: &["predis-types", "predis-policy"],
    },
    Room {
        package: "predis-federation",
        folder: "learn/federation",
        pure_room: true,
        may_know: &["predis-types", "predis-policy"],
    },
    Room {
        package: "predis-shard",
        folder: "node/shard",
        pure_room: true,
        may_know: &["predis-types", "predis-resp", "predis-rdb", "predis-policy"],
    },
    Room { package: "predis-emulator", folder: "kernels/emulator", pure_room: false, may_know: &[] },
    Room {
        package: "predis-kernels",
        folder: "kernels",
        pure_room: false,
        may_know: &["predis-types", "predis-emulator"],
    },
    Room {
        package: "predis-device",
        folder: "node/device",
        pure_room: false,
        may_know: &["predis-types", "predis-shard", "predis-kernels"],
    },
    Room {
        package: "predis-rollout",
        folder: "node/rollout",
        pure_room: true,
        may_know: &["predis-types", "predis-meta"],
    },
    Room { package: "predis-replica", folder: "node/replica", pure_room: true, may_know: &["predis-types"] },
    Room {
        package: "predis-changes",
        folder: "node/changes",
        pure_room: true,
        may_know: &["predis-types", "predis-resp", "predis-shard", "predis-replica"],
    },
    Room {
        package: "predis-node",
        folder: "node",
        pure_room: false,
        may_know: &[
            "predis-types",
            "predis-resp",
            "predis-proto",
            "predis-router",
            "predis-client",
            "predis-meta",
            "predis-raft",
            "predis-policy",
            "predis-model",
            "predis-rdb",
            "predis-script",
            "predis-shard",
            "predis-replica",
            "predis-changes",
            "predis-rollout",
            "predis-emulator",
            "predis-kernels",
            "predis-device",
        ],
    },
    Room {
        package: "predis-learn",
        folder: "learn",
        pure_room: false,
        may_know: &["predis-types", "predis-proto", "predis-client", "predis-policy", "predis-model"],
    },
    Room {
        package: "predis-deploy",
        folder: "deploy",
        pure_room: false,
        may_know: &["predis-types", "predis-proto", "predis-client"],
    },
    Room {
        package: "predis-ops",
        folder: "ops",
        pure_room: false,
        may_know: &["predis-types", "predis-proto", "predis-client"],
    },
    Room {
        package: "predis-backup",
        folder: "cli/backup",
        pure_room: false,
        may_know: &["predis-types", "predis-proto"],
    },
    Room {
        package: "predis",
        folder: "cli",
        pure_room: false,
        may_know: &[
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
            "predis-node",
            "predis-rdb",
            "predis-backup",
            "predis-ops",
            "predis-deploy",
            "predis-emulator",
            "predis-kernels",
            "predis-device",
        ],
    },
    Room {
        package: "predis-chaos",
        folder: "chaos",
        pure_room: false,
        may_know: &[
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
        ],
    },
    Room {
        package: "predis-instructions",
        folder: "benches/instructions",
        pure_room: false,
        may_know: &["predis-types", "predis-resp", "predis-policy", "predis-shard"],
    },
    Room {
        package: "predis-benches",
        folder: "benches",
        pure_room: false,
        may_know: &[
            "predis-types",
            "predis-resp",
            "predis-proto",
            "predis-router",
            "predis-client",
            "predis-meta",
            "predis-raft",
            "predis-policy",
            "predis-shard",
            "predis-replica",
            "predis-node",
            "predis-instructions",
            "predis-kernels",
        ],
    },
    Room { package: "xtask", folder: "xtask", pure_room: false, may_know: &[] },
];

/// Third-party crates that belong to some rooms only.
const OWNED: &[(&str, &[&str])] = &[
    ("openraft", &["predis-raft"]),
    ("redb", &["predis-raft"]),
    ("sled", &["predis-raft"]),
    ("turmoil", &["predis-chaos"]),
    ("cudarc", &["predis-kernels"]),
    ("hashring", &["predis-router"]),
    ("anyhow", &["predis", "predis-chaos", "predis-benches", "predis-instructions", "xtask"]),
];

/// Third-party crates, and families of crates by their prefix, through which a pure room would touch the world.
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

const RULE: &str = "rooms";

/// Holds the workspace's packages against the table. `files` lends the manifests' lines, `root` is the
/// absolute path of the workspace.
pub(crate) fn check(packages: &[Package], files: &[File], root: &str) -> Vec<Violation> {
    let mut violations = Vec::new();
    for package in packages {
        let manifest = package.manifest_path.strip_prefix(root).unwrap_or(&package.manifest_path);
        let manifest = manifest.trim_start_matches('/');
        let text = files.iter().find(|file| file.path == manifest).map_or("", |file| &file.text);
        let Some(room) = ROOMS.iter().find(|room| room.package == package.name) else {
            let message = format!("{} has no room: give it a row in xtask/src/tidy/rooms.rs", package.name);
            violations.push(Violation::new(manifest, 0, RULE, message));
            continue;
        };
        if manifest != format!("{}/Cargo.toml", room.folder) {
            let message = format!("{} belongs in {}/: move it or mend its row", package.name, room.folder);
            violations.push(Violation::new(manifest, 0, RULE, message));
        }
        for dependency in &package.dependencies {
            if let Some(message) = refuse(room, &dependency.name) {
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
    for room in ROOMS.iter().filter(|room| packages.iter().all(|package| package.name != room.package)) {
        let message = format!("{} is in the table and not in the workspace: remove its row", room.package);
        violations.push(Violation::new("xtask/src/tidy/rooms.rs", 0, RULE, message));
    }
    violations
}

/// Why a room may not depend on a package, or `None` when it may.
fn refuse(room: &Room, dependency: &str) -> Option<String> {
    let package = room.package;
    if ROOMS.iter().any(|other| other.package == dependency) {
        let known = room.may_know.contains(&dependency);
        return (!known).then(|| {
            format!("{package} may not know {dependency}: pass a value or a trait down instead of looking up")
        });
    }
    if let Some((_, owners)) = OWNED.iter().find(|(owned, _)| *owned == dependency)
        && !owners.contains(&package)
    {
        return Some(format!("{dependency} is for {} alone: go through that crate", owners.join(", ")));
    }
    if room.pure_room && WORLDLY.iter().any(|family| is_of(dependency, family)) {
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
