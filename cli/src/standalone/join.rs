//! Translates the client ports in `--join` to the gRPC addresses through which a node joins.
//!
//! Users know only the client port, so `probe.rs` asks there.

use super::probe::{Probe, Prober};
use super::settings::Settings;
use crate::server::{bind, has_identity};
use anyhow::anyhow;
use futures_util::future::join_all;
use predis_cli_common::failure::Failure;
use predis_node::EmptyPeers;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a new node tries to reach another. Time in which the other node imports its RDB file does not count.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns the gRPC addresses of the nodes in `--join`. A new node waits for one. A member asks only once, and gets `None` if
/// nobody replies, because it already knows the other members. A new node that `may_bootstrap` waits without a limit, and gets
/// `None` once all have replied that they are empty.
pub(super) async fn admin_addresses(
    settings: &Settings,
    may_bootstrap: bool,
) -> Result<Option<Vec<String>>, Failure> {
    let file = &settings.node.file;
    let seeds = file.join.as_deref().unwrap_or_default();
    let is_member = has_identity(&file.data_dir);
    let prober = Prober::new(settings)?;
    let mut deadline = Instant::now() + JOIN_TIMEOUT;
    let mut peers = EmptyPeers::new(seeds.iter().cloned());
    let mut reported = String::new();
    loop {
        let probes = join_all(seeds.iter().map(|seed| prober.probe(seed))).await;
        let mut found = Vec::new();
        let mut reasons = Vec::new();
        let mut is_rejected = false;
        for (seed, probe) in seeds.iter().zip(probes) {
            let probe = match probe {
                Probe::Found(admin) if !is_member => check_reachability(seed, admin, &file.grpc).await,
                probe => probe,
            };
            match probe {
                Probe::Found(admin) => found.push(admin),
                Probe::Grpc => found.push(seed.clone()),
                Probe::Loading => {
                    deadline = Instant::now() + JOIN_TIMEOUT;
                    reasons.push(format!("{seed} is loading its data"));
                }
                Probe::Empty => {
                    peers.record_empty(seed);
                    reasons.push(format!("{seed} belongs to no cluster yet"));
                }
                Probe::Unavailable(reason) => reasons.push(format!("{seed}: {reason}")),
                Probe::Rejected(reason) => {
                    is_rejected = true;
                    reasons.push(format!("{seed}: {reason}"));
                }
                Probe::NeedsPassword => {
                    is_rejected = true;
                    reasons.push(format!("{seed} has a password: give every node the same requirepass, or set masteruser and masterauth"));
                }
            }
        }
        let own = file.name.as_deref().unwrap_or_default();
        if let Some(name) =
            file.founder.as_ref().filter(|name| *name != own && !may_bootstrap && !is_rejected)
        {
            reasons.push(format!("only the node called {name} may bootstrap, and this one is called {own}"));
        }
        let reasons = reasons.join("; ");
        if is_member || !found.is_empty() {
            return Ok((!found.is_empty()).then_some(found));
        }
        if is_rejected {
            return Err(Failure::usage(anyhow!("cannot join {reasons}")));
        }
        if may_bootstrap && peers.allow_bootstrap(&reasons) {
            return Ok(None);
        }
        if !may_bootstrap && Instant::now() >= deadline {
            return Err(Failure::failed(anyhow!("could not join within {JOIN_TIMEOUT:?}: {reasons}")));
        }
        if reasons != reported {
            tracing::info!("waiting to join: {reasons}");
            reported = reasons;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Checks that both nodes will be able to reach each other, before this one becomes a member that nobody can reach.
async fn check_reachability(seed: &str, admin: String, own_grpc: &str) -> Probe {
    let cure = "--advertise HOST, and with --insecure or with TLS and --require-auth";
    if bind::is_exposed(&admin) {
        if !bind::is_exposed(own_grpc) {
            return Probe::Rejected(format!("its cluster spans machines, so start this node with {cure}"));
        }
    } else if bind::is_exposed(own_grpc) || !is_on_this_machine(seed).await {
        return Probe::Rejected(format!(
            "its internal ports are on loopback, so restart that node with {cure}"
        ));
    }
    Probe::Found(admin)
}

/// Returns true if the host of `addr` is this machine: only then can a socket be bound to it.
async fn is_on_this_machine(addr: &str) -> bool {
    let Ok(mut resolved) = tokio::net::lookup_host(addr).await else { return false };
    resolved.any(|addr| std::net::TcpListener::bind((addr.ip(), 0)).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_nodes_must_be_on_loopback_or_neither() {
        for (admin, own, cause) in [
            ("127.0.0.1:2", "127.0.0.1:0", None),
            ("192.0.2.1:2", "0.0.0.0:0", None),
            ("192.0.2.1:2", "127.0.0.1:0", Some("start this node")),
            ("127.0.0.1:2", "0.0.0.0:0", Some("restart that node")),
        ] {
            match (check_reachability("127.0.0.1:1", admin.to_owned(), own).await, cause) {
                (Probe::Found(found), None) => assert_eq!(found, admin),
                (Probe::Rejected(reason), Some(cause)) => assert!(reason.contains(cause), "{reason}"),
                (probe, _) => panic!("{admin} {own}: {probe:?}"),
            }
        }
    }
}
