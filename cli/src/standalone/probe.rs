//! Asks an address in `--join` for the gRPC address of its node.
//!
//! The user that Redis recommends for replicas may run only REPLCONF. For other users, and for nodes of earlier releases, the question
//! is put again with CONFIG and INFO. A password is sent only after the other side has replied NOAUTH.

use super::settings::Settings;
use crate::server::bind;
use anyhow::anyhow;
use bytes::{Bytes, BytesMut};
use predis_cli_common::failure::Failure;
use predis_client::{Connector, Tcp, connect_admin};
use predis_proto::admin::{WhoAmIRequest, cluster_client::ClusterClient};
use predis_psync::Tls;
use predis_server::EMPTY_NODE_ERROR;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tonic::Code;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY_BYTES: u64 = 64 << 10;

const PARAMETER: &str = "predis-admin-addr";
const INFO_FIELD: &str = "predis_admin_addr:";

/// How the alert begins with which a TLS port answers plain text.
const TLS_ALERT: &str = "\x15\x03";

/// The result of asking one address.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// The gRPC address.
    Found(String),
    /// The address is itself a gRPC address, as `predis server` takes them.
    Grpc,
    /// The node is loading its data.
    Loading,
    /// The node belongs to no cluster yet.
    Empty,
    /// Another attempt may succeed.
    Unavailable(String),
    /// The configuration of one of the two nodes has to change.
    Rejected(String),
    NeedsPassword,
}

/// Why an address has sent no RESP.
enum NoReply {
    Unavailable(String),
    /// One side has rejected the other's certificate.
    Certificate(String),
    NeedsTls,
    NotResp,
}

/// The credentials with which this node asks others.
pub(super) struct Prober {
    /// For a `tls-port`, if this node has one too, or has `tls-replication`.
    tls: Option<Tls>,
    /// For a gRPC port, if the members use TLS.
    member_tls: Option<predis_client::Tls>,
    /// The AUTH commands to try. `masteruser` and `masterauth` may be meant only for the Redis that the server has followed.
    logins: Vec<Vec<Bytes>>,
}

impl Prober {
    pub(super) fn new(settings: &Settings) -> Result<Prober, Failure> {
        let own = &settings.server.settings;
        let pair = |certificate, key| settings.path(certificate).zip(settings.path(key));
        let identity =
            pair("tls-client-cert-file", "tls-client-key-file").or(pair("tls-cert-file", "tls-key-file"));
        let identity = identity.as_ref().map(|(certificate, key)| (&**certificate, &**key));
        let read = || Tls::read(settings.path("tls-ca-cert-file").as_deref(), identity);
        let tls = (own.tls_port != 0 || own.tls_replication).then(read).transpose();

        let file = &settings.node.file;
        let member = file.tls_certificate.as_deref().zip(file.tls_key.as_deref());
        let member_tls =
            file.tls_authority.as_deref().map(|ca| predis_client::Tls::read(ca, member)).transpose();

        let of_user = own.primary_user.clone().zip(own.primary_password.as_ref());
        let of_user = of_user.map(|(user, password)| vec!["AUTH".into(), user.into(), password.expose()]);
        let passwords = own.password.iter().chain(own.primary_password.iter().filter(|_| of_user.is_none()));
        let of_default: Vec<_> = passwords.map(|password| vec!["AUTH".into(), password.expose()]).collect();
        Ok(Prober {
            tls: tls.map_err(|reason| Failure::usage(anyhow!(reason)))?,
            member_tls: member_tls.map_err(Failure::usage)?,
            logins: of_user.into_iter().chain(of_default).collect(),
        })
    }

    /// Asks one address. TLS is tried first, so that the password is encrypted wherever that is possible.
    pub(super) async fn probe(&self, seed: &str) -> Probe {
        let mut tls = self.tls.as_ref();
        let mut result = ask(seed, tls, None).await;
        if tls.is_some() && matches!(result, Err(NoReply::Unavailable(_) | NoReply::NotResp)) {
            // If the port does use TLS, the first failure is the one to report.
            let plain = ask(seed, None, None).await;
            if !matches!(plain, Err(NoReply::NeedsTls)) {
                (tls, result) = (None, plain);
            }
        }
        if matches!(result, Ok(Probe::NeedsPassword)) {
            for login in &self.logins {
                result = ask(seed, tls, Some(login)).await;
                if !matches!(result, Ok(Probe::Rejected(_))) {
                    break;
                }
            }
        }
        match result {
            Ok(probe) => probe,
            Err(_) if self.is_grpc(seed).await => Probe::Grpc,
            Err(NoReply::Unavailable(reason)) => Probe::Unavailable(reason),
            Err(NoReply::Certificate(reason)) => Probe::Rejected(format!(
                "{reason}. Each node's tls-ca-cert-file must trust the others' tls-cert-file, which must name the host in --join"
            )),
            Err(NoReply::NeedsTls) => Probe::Rejected(
                "it uses TLS: give this node tls-port and tls-ca-cert-file, or for a gRPC port the same --tls-ca".to_owned(),
            ),
            Err(NoReply::NotResp) => Probe::Unavailable("it replies neither as a client port nor as a gRPC port".to_owned()),
        }
    }

    async fn is_grpc(&self, seed: &str) -> bool {
        let Ok(channel) = connect_admin(seed, self.member_tls.as_ref(), None, REQUEST_TIMEOUT).await else {
            return false;
        };
        // A status that the node has sent has no source, unlike a failure of the transport.
        match timeout(REQUEST_TIMEOUT, ClusterClient::new(channel).who_am_i(WhoAmIRequest {})).await {
            Ok(Ok(_)) => true,
            Ok(Err(status)) => std::error::Error::source(&status).is_none() && status.code() != Code::Unknown,
            Err(_) => false,
        }
    }
}

async fn ask(seed: &str, tls: Option<&Tls>, login: Option<&[Bytes]>) -> Result<Probe, NoReply> {
    match ask_with(seed, tls, login, &format!("REPLCONF GET {PARAMETER}")).await {
        Ok(Probe::Rejected(_) | Probe::Unavailable(_)) => {
            ask_with(seed, tls, login, &format!("CONFIG GET {PARAMETER}\r\nINFO server")).await
        }
        result => result,
    }
}

async fn ask_with(
    seed: &str,
    tls: Option<&Tls>,
    login: Option<&[Bytes]>,
    queries: &str,
) -> Result<Probe, NoReply> {
    let mut request = BytesMut::new();
    if let Some(login) = login {
        predis_resp::encode_command(login, &mut request);
    }
    request.extend_from_slice(format!("PING\r\n{queries}\r\nQUIT\r\n").as_bytes());
    let exchanged = timeout(REQUEST_TIMEOUT, exchange(seed, tls, &request)).await;
    match exchanged.unwrap_or_else(|_| Err("timed out".to_owned())) {
        Ok(replies) if replies.starts_with(['+', '-']) => Ok(interpret(&replies)),
        Ok(replies) if replies.starts_with(TLS_ALERT) => Err(NoReply::NeedsTls),
        Ok(replies) if replies.is_empty() => {
            Err(NoReply::Unavailable("the connection was closed".to_owned()))
        }
        Ok(_) => Err(NoReply::NotResp),
        Err(reason) if reason.contains("invalid peer certificate") => {
            Err(NoReply::Certificate(format!("its certificate is not accepted here ({reason})")))
        }
        Err(reason) if reason.contains("received fatal alert") => {
            Err(NoReply::Certificate(format!("it does not accept this node's certificate ({reason})")))
        }
        Err(reason) => Err(NoReply::Unavailable(reason)),
    }
}

/// Sends `request`, and returns all that arrives until the connection ends.
async fn exchange(seed: &str, tls: Option<&Tls>, request: &[u8]) -> Result<String, String> {
    let mut stream = Tcp.connect(seed).await.map_err(|error| error.to_string())?;
    if let Some(tls) = tls {
        stream = tls.handshake(seed, stream).await?;
    }
    // If the other side has rejected the certificate, writing may fail, and reading tells why.
    let _ = async { stream.write_all(request).await.and(stream.flush().await) }.await;
    let mut replies = Vec::new();
    match stream.take(MAX_REPLY_BYTES).read_to_end(&mut replies).await {
        Err(error) if replies.is_empty() => Err(error.to_string()),
        _ => Ok(String::from_utf8_lossy(&replies).into_owned()),
    }
}

fn interpret(replies: &str) -> Probe {
    // The parameter's value follows its name and its own length.
    let in_pair = replies.lines().skip_while(|line| *line != PARAMETER).nth(2);
    let admin = in_pair.or_else(|| replies.lines().find_map(|line| line.strip_prefix(INFO_FIELD)));
    let is_harmless = |error: &&str| {
        admin.is_some() && (error.starts_with("NOPERM") || error.starts_with("ERR unknown command"))
    };
    let mut errors = replies.lines().filter_map(|line| line.strip_prefix('-'));
    let rejected = |reason: &str| Probe::Rejected(reason.to_owned());
    if let Some(error) = errors.find(|error| !is_harmless(error)) {
        return match error.split(' ').next().unwrap_or_default() {
            "LOADING" if error == EMPTY_NODE_ERROR => Probe::Empty,
            "LOADING" => Probe::Loading,
            "NOAUTH" => Probe::NeedsPassword,
            "WRONGPASS" => rejected(
                "its password differs: give every node the same requirepass, or set masteruser and masterauth",
            ),
            "DENIED" => rejected("it is in protected mode: give every node the same requirepass"),
            "NOPERM" => rejected("its ACL rules deny INFO and REPLCONF: set masteruser and masterauth"),
            _ => Probe::Unavailable(error.chars().take(200).flat_map(char::escape_debug).collect()),
        };
    }
    match admin {
        Some(admin) if bind::host(admin).is_some() => Probe::Found(admin.to_owned()),
        _ => rejected(
            "it is not a `predis standalone` node; to copy the keys of a Redis server, start without --join and use \
             `predis ctl import`",
        ),
    }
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
        assert_eq!(interpret(&found.replace("+PONG", "-NOPERM no")), Probe::Found("a:1".to_owned()));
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
}
