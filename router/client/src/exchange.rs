//! One request on a connection of its own, for checks: to a port of RESP, or of metrics and health.

use crate::{Connector, Tcp, Tls};
use std::{io, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The most that is read.
const MAX_BYTES: u64 = 16 << 20;

/// Sends bytes, and reads until the other side closes.
///
/// # Errors
/// When it cannot be reached, or takes too long.
pub async fn exchange(addr: &str, tls: Option<&Tls>, request: &[u8], limit: Duration) -> io::Result<String> {
    let exchanged = async {
        let (mut stream, mut said) = (Tcp.connect(addr).await?, Vec::new());
        if let Some(tls) = tls {
            stream = tls.resp(addr, stream).await?;
        }
        stream.write_all(request).await?;
        stream.flush().await?;
        match stream.take(MAX_BYTES).read_to_end(&mut said).await {
            Err(error) if said.is_empty() => Err(error),
            _ => Ok(String::from_utf8_lossy(&said).into_owned()),
        }
    };
    tokio::time::timeout(limit, exchanged).await?
}

/// A page of a node's metrics port.
///
/// # Errors
/// As [`exchange`]; or the page's words, if its status is not 200.
pub async fn http_get(addr: &str, tls: Option<&Tls>, path: &str, limit: Duration) -> io::Result<String> {
    let said = exchange(addr, tls, format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes(), limit).await?;
    let (head, body) =
        said.split_once("\r\n\r\n").ok_or_else(|| io::Error::other("the response is not HTTP"))?;
    if head.split(' ').nth(1) == Some("200") {
        Ok(body.to_owned())
    } else {
        Err(io::Error::other(body.trim()))
    }
}
