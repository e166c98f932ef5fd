//! Chooses the addresses of a standalone node's internal ports: the cluster RESP port, gRPC and metrics.
//!
//! No fixed offset from `port` is safe, because another instance may have that number as its own `port`. So the operating
//! system picks free ports, and the node keeps them across restarts.

use crate::config::{File, Origin, Resolved};
use crate::server::bind::{self, Guard};
use predis_cli_common::addresses::Addresses;
use predis_node::config::StandaloneConfig;
use std::net::TcpListener;

const LOOPBACK: &str = "127.0.0.1";

/// Returns true if an internal port can be reached from other machines.
pub(super) fn is_exposed(file: &File) -> bool {
    file.ports().any(|(_, addr)| bind::is_exposed(addr))
}

/// Gives a host and port 0 to each internal port that has no flag, and enforces the safe-bind rule.
pub(super) fn choose_hosts(resolved: &mut Resolved) -> anyhow::Result<()> {
    let has_default =
        ["listen", "grpc", "metrics"].map(|key| resolved.setting(key).origin == Origin::Default);
    let file = &mut resolved.file;
    let host = match file.advertise.as_deref() {
        Some(host) if !bind::is_exposed(&format!("{host}:0")) => host,
        // The advertised address may belong to a router and not to this machine.
        Some(host) if host.starts_with('[') => "[::]",
        Some(_) => "0.0.0.0",
        // Nodes that can reach the gRPC port also need the others.
        None => file.grpc.rsplit_once(':').map_or(LOOPBACK, |(host, _)| host),
    };
    let any_port = format!("{host}:0");
    for (addr, has_default) in
        [&mut file.listen, &mut file.grpc, &mut file.metrics].into_iter().zip(has_default)
    {
        if has_default {
            addr.clone_from(&any_port);
        }
    }
    // A node that joins or restarts checks authentication once it has the cluster metadata.
    let bootstraps = file.join.is_none() && !crate::server::has_identity(&file.data_dir);
    let guard = Guard { tls: file.has_tls(), auth: bootstraps.then_some(file.require_auth) };
    if let Some(rule) = guard.broken_rule().filter(|_| is_exposed(file) && !file.insecure) {
        let flags =
            [("--grpc", &file.grpc), ("--cluster-listen", &file.listen), ("--metrics", &file.metrics)];
        let explicit = flags.into_iter().find(|(_, addr)| bind::is_exposed(addr) && **addr != any_port);
        let (flag, value) = explicit.unwrap_or(("--advertise", file.advertise.as_ref().unwrap_or(&any_port)));
        anyhow::bail!("{flag} {value} {rule}. requirepass protects only the client port");
    }
    Ok(())
}

/// Replaces each port 0 by the port of the previous run if that is free, so that other nodes and scrapers find this node again.
pub(super) fn reuse_previous(file: &mut File, server: &StandaloneConfig) {
    let Ok(previous) = Addresses::read(&file.data_dir) else { return };
    for previous in prefer(previous, file, server) {
        tracing::warn!(previous, "an internal port of the previous run is in use, choosing another");
    }
}

/// Takes the default ports of `predis server` if they are free. A node without a data directory cannot record its ports, and
/// `predis ctl` and `predis health` find these without flags.
pub(super) fn prefer_defaults(file: &mut File, server: &StandaloneConfig) {
    let File { grpc, metrics, .. } = File::default();
    prefer(Addresses { cluster: String::new(), grpc, metrics }, file, server);
}

/// Replaces each port 0 by the port in `preferred`. Returns the addresses that are in use instead.
fn prefer(preferred: Addresses, file: &mut File, server: &StandaloneConfig) -> Vec<String> {
    let mut in_use = Vec::new();
    let client_ports = [server.settings.port, server.settings.tls_port, server.settings.sentinel_port];
    let pairs = [
        (&mut file.listen, preferred.cluster),
        (&mut file.grpc, preferred.grpc),
        (&mut file.metrics, preferred.metrics),
    ];
    for (addr, preferred) in pairs {
        let Some(host) = addr.strip_suffix(":0") else { continue };
        let Some(port) = preferred.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok()) else {
            continue;
        };
        let candidate = format!("{host}:{port}");
        if !client_ports.contains(&port) && TcpListener::bind(&candidate).is_ok() {
            *addr = candidate;
        } else {
            in_use.push(candidate);
        }
    }
    in_use
}
