//! Translates the client ports in `--join` to the gRPC addresses through which a node joins.
//!
//! Users know only the client port, so the node asks there with `CONFIG GET predis-admin-addr`, and with INFO in case
//! CONFIG is renamed or denied. The password is sent only after the other side has replied NOAUTH.

use super::settings::Settings;
use crate::server::{bind, has_identity};
use anyhow::anyhow;
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use predis_cli_common::failure::Failure;
use predis_client::{Tls, exchange};
use predis_node::EmptyPeers;
use predis_server::EMPTY_NODE_ERROR;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a new node tries to reach another. Time in which the other node imports its RDB file does not count.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

const PARAMETER: &str = "predis-admin-addr";
const INFO_FIELD: &str = "predis_admin_addr:";

/// The result of asking one address.
#[derive(Debug, PartialEq, Eq)]
enum Probe {
    /// The gRPC address.
    Found(String),
    /// The node is loading its data.
    Loading,
    /// The node belongs to no cluster yet.
    Empty,
    /// Another attempt may succeed.
    Unavailable(String),
    /// The configuration of one of the two nodes has to change.
    Rejected(String),
    NeedsPassword,
    /// The address accepts connections, but does not speak RESP.
    NotResp,
}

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
    let tls = client_tls(settings)?;
    let login = login(settings);
    let mut deadline = Instant::now() + JOIN_TIMEOUT;
    let mut peers = EmptyPeers::new(seeds.iter().cloned());
    let mut reported = String::new();
    loop {
        let probes = join_all(seeds.iter().map(|seed| probe(seed, tls.as_ref(), login.as_deref()))).await;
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
                // It is taken to be a gRPC address, as for `predis server`.
                Probe::NotResp => found.push(seed.clone()),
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

/// Returns the AUTH command for another node. `masteruser` and `masterauth` are for a default user who is off, or whose
/// password the configuration has only as a digest.
fn login(settings: &Settings) -> Option<Vec<Bytes>> {
    let own = &settings.server.settings;
    let credentials = match (&own.primary_user, &own.primary_password) {
        (Some(user), Some(password)) => vec![user.clone().into(), password.expose()],
        _ => vec![own.password.as_ref().or(own.primary_password.as_ref())?.expose()],
    };
    Some([vec!["AUTH".into()], credentials].concat())
}

/// Returns the TLS configuration for another node's `tls-port`, if this node has one too.
fn client_tls(settings: &Settings) -> Result<Option<Tls>, Failure> {
    let files = ["tls-ca-cert-file", "tls-cert-file", "tls-key-file"].map(|name| settings.path(name));
    match files {
        [Some(ca), Some(certificate), Some(key)] if settings.server.settings.tls_port != 0 => {
            Tls::read(&ca, Some((&certificate, &key))).map(Some).map_err(Failure::usage)
        }
        _ => Ok(None),
    }
}

/// Asks one address. TLS is tried first, so that the password is encrypted wherever that is possible.
async fn probe(seed: &str, tls: Option<&Tls>, login: Option<&[Bytes]>) -> Probe {
    let mut transport = tls;
    let mut result = ask(seed, transport, None).await;
    if transport.is_some() && matches!(result, Probe::Unavailable(_) | Probe::NotResp) {
        transport = None;
        result = ask(seed, transport, None).await;
    }
    // A TLS port that has only now begun to reply would otherwise be taken for a gRPC port.
    if tls.is_some() && result == Probe::NotResp {
        let second = ask(seed, tls, None).await;
        if !matches!(second, Probe::Unavailable(_)) {
            transport = tls;
            result = second;
        }
    }
    match result {
        Probe::NeedsPassword if login.is_some() => ask(seed, transport, login).await,
        result => result,
    }
}

async fn ask(seed: &str, tls: Option<&Tls>, login: Option<&[Bytes]>) -> Probe {
    let mut request = BytesMut::new();
    if let Some(login) = login {
        predis_resp::encode_command(login, &mut request);
    }
    request
        .extend_from_slice(format!("PING\r\nCONFIG GET {PARAMETER}\r\nINFO server\r\nQUIT\r\n").as_bytes());
    match exchange(seed, tls, &request, REQUEST_TIMEOUT).await {
        Ok(replies) => interpret(&replies),
        Err(error) => Probe::Unavailable(error.to_string()),
    }
}

fn interpret(replies: &str) -> Probe {
    if replies.is_empty() {
        return Probe::Unavailable("the connection was closed".to_owned());
    }
    if !replies.starts_with(['+', '-']) {
        return Probe::NotResp;
    }
    // The parameter's value follows its name and its own length.
    let in_config = replies.lines().skip_while(|line| *line != PARAMETER).nth(2);
    let admin = in_config.or_else(|| replies.lines().find_map(|line| line.strip_prefix(INFO_FIELD)));
    let is_harmless = |error: &&str| {
        admin.is_some() && (error.starts_with("NOPERM") || error.starts_with("ERR unknown command"))
    };
    let mut errors = replies.lines().filter_map(|line| line.strip_prefix('-'));
    if let Some(error) = errors.find(|error| !is_harmless(error)) {
        return match error.split(' ').next().unwrap_or_default() {
            "LOADING" if error == EMPTY_NODE_ERROR => Probe::Empty,
            "LOADING" => Probe::Loading,
            "NOAUTH" => Probe::NeedsPassword,
            "WRONGPASS" => {
                Probe::Rejected("its password differs: give every node the same requirepass".to_owned())
            }
            "DENIED" => {
                Probe::Rejected("it is in protected mode: give every node the same requirepass".to_owned())
            }
            "NOPERM" => Probe::Rejected("its ACL rules deny INFO: set masteruser and masterauth".to_owned()),
            _ => Probe::Unavailable(error.chars().take(200).flat_map(char::escape_debug).collect()),
        };
    }
    match admin {
        Some(admin) if bind::host(admin).is_some() => Probe::Found(admin.to_owned()),
        _ => Probe::Rejected(
            "it is not a `predis standalone` node; to copy the keys of a Redis server, start without --join and use \
             `predis ctl import`"
                .to_owned(),
        ),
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

    #[test]
    fn replies_are_interpreted() {
        let found = "+OK\r\n+PONG\r\n*2\r\n$17\r\npredis-admin-addr\r\n$3\r\na:1\r\n+OK\r\n";
        assert_eq!(interpret(found), Probe::Found("a:1".to_owned()));
        assert_eq!(interpret(&found.replace("+PONG", "-LOADING wait")), Probe::Loading);
        assert_eq!(interpret("-NOAUTH Authentication required.\r\n"), Probe::NeedsPassword);
        assert_eq!(interpret("\0\0\x18\x04"), Probe::NotResp);
        assert!(matches!(interpret("-CLUSTERDOWN\r\n"), Probe::Unavailable(_)));
        for (replies, cause) in [
            ("+PONG\r\n*0\r\n+OK\r\n", "predis ctl import"),
            ("-WRONGPASS no\r\n-NOAUTH no\r\n", "password differs"),
            ("-DENIED Redis is running in protected mode\r\n", "protected mode"),
        ] {
            assert!(
                matches!(interpret(replies), Probe::Rejected(reason) if reason.contains(cause)),
                "{replies}"
            );
        }
    }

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
