//! `predis health` and `predis reload`: replacements for `curl` and `kill` in a container image that has neither.

use super::ServerArgs;
use crate::config::Origin;
use anyhow::{Context, anyhow};
use predis_cli_common::addresses::Addresses;
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use predis_client::{Tls, http_get};
use rustix::process::{Pid, Signal, kill_process};
use std::time::Duration;

/// Asks the node of these settings whether it is ready.
pub(crate) fn health(args: ServerArgs) -> Result<(), Failure> {
    let resolved = args.sources().resolve().map_err(Failure::usage)?;
    let has_default_addr = resolved.setting("metrics").origin == Origin::Default;
    let mut file = resolved.file;
    // A standalone node records the port that the operating system gave it. The data directory of `predis server` may be
    // closed to this user, which is no error.
    if has_default_addr && let Ok(Some(standalone)) = Addresses::find(&file.data_dir) {
        file.metrics = standalone.metrics;
    }
    let tls = super::tls(&file).map(|tls| Tls::read(&tls.authority, Some((&tls.certificate, &tls.key))));
    let tls = tls.transpose().map_err(Failure::usage)?;
    let addr = match file.metrics.rsplit_once(':') {
        Some(("0.0.0.0", port)) => format!("127.0.0.1:{port}"),
        Some(("[::]", port)) => format!("[::1]:{port}"),
        _ => file.metrics,
    };
    let said = predis_cli_common::runtime::block_on(http_get(
        &addr,
        tls.as_ref(),
        "/readyz",
        Duration::from_secs(3),
    ))?;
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
