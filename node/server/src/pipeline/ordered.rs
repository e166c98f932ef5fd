//! Ordered connections, on which another node's proxy, or a smart client, sends pipelines.
//!
//! The proxy retries a command that gets MOVED, TRYAGAIN or a similar error. If the commands behind it were executed meanwhile,
//! they would overtake it. So the connection halts at the first such error, and the proxy sends everything after it again on a
//! new connection. See [`predis_client::ORDERED_CONNECTION`].

use crate::{clients::session::Session, connection::Connection, error::Error};
use predis_resp::Reply;
use std::{io, sync::atomic::Ordering::Relaxed};

/// The reply to every request on a connection that has halted.
const SKIPPED: &str = "TRYAGAIN An earlier command on this connection has to be retried first";

/// Halts an ordered connection if the proxy will retry the command that gets `error`.
pub(crate) fn halt_if_retried(session: &Session, error: &Error) {
    if session.is_ordered.load(Relaxed) && error.is_retried_by_proxy() {
        session.is_halted.store(true, Relaxed);
    }
}

/// Returns true if the connection must not execute any further request.
pub(super) fn is_halted(connection: &Connection) -> bool {
    connection.session.is_halted.load(Relaxed)
}

/// Replies to a request on a connection that has halted. The reply is not counted as an error, because no client sees it.
pub(super) async fn skip(connection: &mut Connection) -> io::Result<()> {
    connection.output.push(&Reply::error(SKIPPED), connection.session.protocol());
    connection.flush_if_full().await
}
