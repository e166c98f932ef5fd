//! Detects that `--addr` names a node's RESP or HTTP port instead of its gRPC port, which is an easy mistake.
//!
//! ```text
//! no gRPC reply --> connect again, send PING --> RESP or HTTP reply? --> suggest the gRPC port
//! ```
//! The probe sends no token.

use super::target::Target;
use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_client::ConnectError;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// The timeout of the probe.
const LIMIT: Duration = Duration::from_secs(1);

/// The maximum number of bytes to read from the first line of the reply.
const LINE_BYTES: u64 = 64;

/// The error for a node that sent no gRPC reply.
#[derive(Debug, thiserror::Error)]
#[error("{words}")]
pub(crate) struct Unanswered {
    /// The address that was contacted.
    pub(crate) addr: String,
    /// What went wrong.
    pub(crate) words: String,
}

/// A port of a node other than its gRPC port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    /// The RESP port or the proxy endpoint.
    Resp,
    /// The port for metrics and health checks.
    Http,
}

/// Replaces `failure` with a hint if it was caused by connecting to the wrong port.
pub(crate) async fn explain(target: &Target, failure: Failure) -> Failure {
    let (Failure::Usage(error) | Failure::Failed(error)) = &failure;
    let asked = match (error.downcast_ref::<Unanswered>(), error.downcast_ref::<ConnectError>()) {
        (Some(Unanswered { addr, .. }), _) | (_, Some(ConnectError::Unreachable { addr, .. })) => addr,
        _ => return failure,
    };
    // Any other address came from the cluster, so it is not the user's mistake.
    if *asked != target.addr {
        return failure;
    }
    match tokio::time::timeout(LIMIT, answering(target)).await {
        Ok(Some(port)) => Failure::usage(anyhow!(port.words(&target.addr))),
        _ => failure,
    }
}

/// Sends PING to the target and identifies the port from the reply.
async fn answering(target: &Target) -> Option<Port> {
    let mut stream = target.dial().await.ok()?;
    stream.write_all(b"PING\r\n\r\n").await.ok()?;
    stream.flush().await.ok()?;
    let mut line = Vec::new();
    BufReader::new(stream.take(LINE_BYTES)).read_until(b'\n', &mut line).await.ok()?;
    Port::of(&line)
}

impl Port {
    /// Identifies a port from the first line of its reply.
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
            Port::Resp => "speaks RESP: it is a client port",
            Port::Http => "speaks HTTP: it is the metrics and health port",
        };
        let meant = match self.usual_grpc(addr) {
            Some(meant) => format!("most likely {meant}"),
            None => "which is set by the node's --grpc flag (default 7379)".to_owned(),
        };
        format!(
            "{addr} {what}; ctl needs the node's gRPC port, {meant}; for `predis standalone`, use --dir DIR"
        )
    }

    /// Returns the gRPC address if `addr` has a default port of `predis server` or `predis up`.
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
            (Port::Resp, "db:9090", "which is set by the node's --grpc flag"),
        ] {
            let words = port.words(addr);
            assert!(words.starts_with(addr) && words.contains(meant), "{words}");
        }
    }
}
