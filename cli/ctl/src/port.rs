//! What answers at an address where nobody speaks gRPC: a node has three ports or four, and the others are easily named.
//!
//! ```text
//! nothing was answered --> connect once more, PING --> RESP or HTTP? --> which port is meant
//! ```
//! No token is sent there. Does not know how gRPC failed.

use super::target::Target;
use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_client::ConnectError;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// How long whoever is there may take to answer.
const LIMIT: Duration = Duration::from_secs(1);

/// The most that is read of an answer's first line.
const LINE_BYTES: u64 = 64;

/// A node that gave no answer in gRPC.
#[derive(Debug, thiserror::Error)]
#[error("{words}")]
pub(super) struct Unanswered {
    /// Who was asked.
    pub(super) addr: String,
    /// What went wrong.
    pub(super) words: String,
}

/// A port of a node that is not for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    /// For clients: the RESP port or the proxy endpoint.
    Resp,
    /// For scrapers.
    Http,
}

/// Says which port was named, and which one is meant, where a command failed because of that.
pub(super) async fn explain(target: &Target, failure: Failure) -> Failure {
    let (Failure::Usage(error) | Failure::Failed(error)) = &failure;
    let asked = match (error.downcast_ref::<Unanswered>(), error.downcast_ref::<ConnectError>()) {
        (Some(Unanswered { addr, .. }), _) | (_, Some(ConnectError::Unreachable { addr, .. })) => addr,
        _ => return failure,
    };
    // Where the others are the cluster has said.
    if *asked != target.addr {
        return failure;
    }
    match tokio::time::timeout(LIMIT, answering(target)).await {
        Ok(Some(port)) => Failure::usage(anyhow!(port.words(&target.addr))),
        _ => failure,
    }
}

/// What answers to a PING at the address of a target.
async fn answering(target: &Target) -> Option<Port> {
    let mut stream = target.dial().await.ok()?;
    stream.write_all(b"PING\r\n\r\n").await.ok()?;
    stream.flush().await.ok()?;
    let mut line = Vec::new();
    BufReader::new(stream.take(LINE_BYTES)).read_until(b'\n', &mut line).await.ok()?;
    Port::of(&line)
}

impl Port {
    /// Whose answer begins with this line.
    fn of(line: &[u8]) -> Option<Port> {
        let is_error = matches!(line, [b'-', code, ..] if code.is_ascii_uppercase());
        if is_error || line == b"+PONG\r\n" {
            Some(Port::Resp)
        } else {
            line.starts_with(b"HTTP/1.").then_some(Port::Http)
        }
    }

    fn words(self, addr: &str) -> String {
        let what = match self {
            Port::Resp => "speaks RESP: it is a port for clients",
            Port::Http => "speaks HTTP: it is a port for metrics and health",
        };
        let meant = match self.usual_grpc(addr) {
            Some(meant) => format!("most likely {meant}"),
            None => "the one that --grpc names there, 7379 unless set".to_owned(),
        };
        format!("{addr} {what}; ctl asks a node's gRPC port, {meant}")
    }

    /// Where gRPC is if the ports are the usual ones, of `predis server` or of `predis up`.
    fn usual_grpc(self, addr: &str) -> Option<String> {
        let (host, port) = addr.rsplit_once(':')?;
        let port = match (self, port.parse::<u16>().ok()?) {
            (Port::Resp, 6379) | (Port::Http, 9090) => 7379,
            (Port::Resp, 7101) => 7201,
            (Port::Resp, port @ 7001..=7050) => port + 200,
            (Port::Http, port @ 7301..=7350) => port - 100,
            _ => return None,
        };
        Some(format!("{host}:{port}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_tells_the_port() {
        for (line, port) in [
            ("+PONG\r\n", Some(Port::Resp)),
            ("-NOAUTH Authentication required.\r\n", Some(Port::Resp)),
            ("-CLUSTERDOWN The cluster is down\r\n", Some(Port::Resp)),
            ("HTTP/1.1 400 Bad Request\r\n", Some(Port::Http)),
            ("\0\0\x18\x04\0\0\0\0\0\0\x04\0\x10\0\0\0", None),
            ("220 mail ESMTP\r\n", None),
            ("- list\r\n", None),
            ("", None),
        ] {
            assert_eq!(Port::of(line.as_bytes()), port, "{line:?}");
        }
    }

    #[test]
    fn the_port_that_is_meant_is_named_where_it_can_be_known() {
        for (port, addr, meant) in [
            (Port::Resp, "db:6379", "most likely db:7379"),
            (Port::Resp, "127.0.0.1:7003", "most likely 127.0.0.1:7203"),
            (Port::Resp, "127.0.0.1:7101", "most likely 127.0.0.1:7201"),
            (Port::Http, "[::1]:9090", "most likely [::1]:7379"),
            (Port::Http, "127.0.0.1:7302", "most likely 127.0.0.1:7202"),
            (Port::Resp, "db:9090", "the one that --grpc names there"),
        ] {
            let words = port.words(addr);
            assert!(words.starts_with(addr) && words.contains(meant), "{words}");
        }
    }
}
