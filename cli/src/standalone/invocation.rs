//! Recognises the command lines that were written for `redis-server` or for Redis's container image, and inserts the subcommand.

use super::settings;
use crate::config::{FILE_VARIABLE, File, Variables, fields};
use crate::server::has_identity;
use std::{ffi::OsString, path::Path};

/// The program names under which `predis` is `predis standalone`.
const PROGRAM_NAMES: [&str; 2] = ["redis-server", "valkey-server"];

/// The container image's default command. It stands for `server` or `standalone`, depending on the environment.
const IMAGE_DEFAULT: &str = "image-default";

/// The settings that do not show whether a container is meant to be a node of a sharded cluster.
const NEUTRAL_SETTINGS: [&str; 4] = ["append_log_dir", "data_dir", "log", "log_format"];

/// Returns the command line to parse. `args` begins with the program's name.
pub(crate) fn normalize(mut args: Vec<OsString>, variables: &Variables) -> Vec<OsString> {
    let program = args.first().and_then(|program| Path::new(program).file_name());
    let is_renamed = program.is_some_and(|name| PROGRAM_NAMES.iter().any(|known| name == *known));
    let first = args.get(1).map(|first| first.to_string_lossy());
    if is_renamed || first.as_deref().is_some_and(is_redis_argument) {
        args.insert(1, "standalone".into());
    } else if first.as_deref() == Some(IMAGE_DEFAULT) {
        args[1] = if is_cluster_node(variables) { "server" } else { "standalone" }.into();
    }
    args
}

/// Returns true for what Redis's image passes to `redis-server`: a flag or a `.conf` file in place of a command.
fn is_redis_argument(first: &str) -> bool {
    let flag = first.strip_prefix("--").and_then(|flag| flag.split([' ', '=']).next());
    flag.is_some_and(|name| settings::is_known(&name.to_ascii_lowercase())) || first.ends_with(".conf")
}

/// Returns true if the environment configures `predis server`, or if its data directory already has a node.
fn is_cluster_node(variables: &Variables) -> bool {
    let cluster_settings = fields().iter().filter(|field| !NEUTRAL_SETTINGS.contains(&field.key.as_str()));
    let mut names = cluster_settings.flat_map(|field| field.names());
    let data_dir = variables.0.get("PREDIS_DATA_DIR").map_or_else(|| File::default().data_dir, Into::into);
    variables.0.contains_key(FILE_VARIABLE)
        || names.any(|name| variables.0.contains_key(&name.variable))
        || has_identity(&data_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalized(line: &str, variables: &[(&str, &str)]) -> String {
        let variables =
            Variables(variables.iter().map(|(name, value)| ((*name).into(), value.into())).collect());
        let args = normalize(line.split(' ').map(Into::into).collect(), &variables);
        args[1..].iter().map(|arg| arg.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn command_lines_for_redis_start_standalone_mode() {
        for (line, expected) in [
            ("/usr/bin/redis-server", "standalone"),
            ("redis-server --version", "standalone --version"),
            ("valkey-server server", "standalone server"),
            ("predis --requirepass x", "standalone --requirepass x"),
            ("predis --appendonly yes", "standalone --appendonly yes"),
            ("predis --dir=/data", "standalone --dir=/data"),
            ("predis /etc/redis.conf", "standalone /etc/redis.conf"),
            ("predis --version", "--version"),
            ("predis --help", "--help"),
            ("predis server --config a.conf", "server --config a.conf"),
            ("predis", ""),
        ] {
            assert_eq!(normalized(line, &[]), expected, "{line}");
        }
    }

    #[test]
    fn the_image_runs_a_cluster_node_only_if_it_is_configured_as_one() {
        let volume = tempfile::tempdir().unwrap();
        let data_dir = ("PREDIS_DATA_DIR", volume.path().to_str().unwrap());
        let command = |variable| normalized("predis image-default", &[data_dir, variable]);
        assert_eq!(command(("PREDIS_LOG", "debug")), "standalone");
        for name in ["PREDIS_JOIN", "PREDIS_FOUNDER", "PREDIS_LISTEN", "PREDIS_CONFIG"] {
            assert_eq!(command((name, "x")), "server", "{name}");
        }
        std::fs::write(volume.path().join(predis_node::IDENTITY_FILE), "").unwrap();
        assert_eq!(command(("PREDIS_LOG", "debug")), "server");
    }
}
