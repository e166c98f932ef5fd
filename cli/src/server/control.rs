//! `predis health` and `predis reload`: replacements for `curl` and `kill` in a container image that has neither.

use super::{ServerArgs, has_identity};
use crate::config::Origin;
use anyhow::{Context, anyhow};
use predis_cli_common::addresses::{Addresses, find_data_dir};
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_client::{Tls, http_get};
use predis_node::Node;
use rustix::process::{Pid, Signal, kill_process};
use std::{io, os::unix::fs::MetadataExt, path::Path, time::Duration};

/// The kinds of a node's directories.
const DATA: &str = "data";
const WORKING: &str = "working";

/// Identifies a directory by its inode, which is the same in every container that mounts it. `kind` says how a node uses it.
fn directory_id(kind: &str, path: &Path) -> io::Result<String> {
    let metadata = path.metadata()?;
    Ok(format!("{kind}-{}-{}", metadata.dev(), metadata.ino()))
}

/// Tells a node its directories, so that it recognizes the health checks that are meant for it.
pub(crate) fn publish_directories(node: &Node, data_dir: &Path) {
    let ids = [directory_id(DATA, data_dir), directory_id(WORKING, Path::new("."))];
    node.status().directories.get_or_init(|| ids.into_iter().flatten().collect());
}

/// Finds the node of a directory. Returns its metrics address if it has recorded one, and the ids of which it must have one.
fn find_node(dir: &Path) -> anyhow::Result<(Option<String>, Vec<String>)> {
    let id = |kind, path: &Path| {
        directory_id(kind, path).with_context(|| format!("no server uses {}", path.display()))
    };
    // The data directory of `predis server` may be closed to this user, which is no error.
    let standalone = if dir.read_dir().is_ok() { find_data_dir(dir)? } else { None };
    Ok(match standalone {
        Some(data_dir) => {
            (Addresses::read(&data_dir).ok().map(|addresses| addresses.metrics), vec![id(DATA, &data_dir)?])
        }
        None if has_identity(dir) => (None, vec![id(DATA, dir)?]),
        // A node without a writable directory has nothing in it. Nor has a container's node whose --data-dir is elsewhere.
        None => (None, vec![id(DATA, dir)?, id(WORKING, dir)?]),
    })
}

/// Asks the node of these settings whether it is ready.
pub(crate) fn health(args: ServerArgs) -> Result<(), Failure> {
    let resolved = args.sources().resolve().map_err(Failure::usage)?;
    let addr_origin = resolved.setting("metrics").origin.clone();
    let dir_origin = resolved.setting("data_dir").origin.clone();
    let mut file = resolved.file;
    let is_about_directory = match (&dir_origin, &addr_origin) {
        (Origin::Flag(_), _) => true,
        (_, Origin::Flag(_)) => false,
        // A relative path in a file or variable may be meant for another working directory.
        _ => file.data_dir.exists() || file.data_dir.is_absolute(),
    };
    let mut path = "/readyz".to_owned();
    if is_about_directory {
        let (recorded_addr, ids) = find_node(&file.data_dir).map_err(Failure::failed)?;
        file.metrics = recorded_addr.filter(|_| addr_origin == Origin::Default).unwrap_or(file.metrics);
        path = format!("{path}?directory={}", ids.join(","));
    }
    let tls = super::tls(&file).map(|tls| Tls::read(&tls.authority, Some((&tls.certificate, &tls.key))));
    let tls = tls.transpose().map_err(Failure::usage)?;
    let addr = match file.metrics.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => file.metrics,
    };
    let said =
        predis_cli_common::runtime::block_on(http_get(&addr, tls.as_ref(), &path, Duration::from_secs(3)))?;
    output::print(said.context(addr).map_err(Failure::failed)?.trim())
}

/// Sends SIGHUP.
pub(crate) fn reload(pid: i32) -> Result<(), Failure> {
    let process = Pid::from_raw(pid.max(0))
        .ok_or_else(|| Failure::usage(anyhow!("PID must be greater than 0, got {pid}")))?;
    kill_process(process, Signal::HUP)
        .with_context(|| format!("cannot send SIGHUP to process {pid}"))
        .map_err(Failure::failed)
}
