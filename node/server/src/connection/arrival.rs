//! Tells the connections of other nodes' proxies from those of clients, before either counts against a limit.
//!
//! A proxy sends its whole handshake at once, and ends it with its [mark](Mark). Any client could send that too, so internal
//! connections have limits of their own, and gain no permissions.

use bytes::BytesMut;
use predis_client::mark::Mark;
use predis_io::Incoming;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// A connection that is silent for this long is a client's.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(1);

/// A proxy's handshake is shorter than this.
const HANDSHAKE_BYTES: usize = 2048;

/// An accepted connection that has not been admitted yet.
pub(crate) struct Arrival {
    pub(crate) incoming: Incoming,
    /// What has been read from it.
    pub(crate) input: BytesMut,
}

impl Arrival {
    /// Wraps a connection that can only be a client's.
    pub(crate) fn unread(incoming: Incoming) -> Arrival {
        Arrival { incoming, input: BytesMut::new() }
    }

    /// Waits for the first bytes of a connection.
    pub(crate) async fn read(mut incoming: Incoming) -> Arrival {
        let mut input = BytesMut::with_capacity(HANDSHAKE_BYTES);
        // A connection that has failed ends at its next read.
        let _ = tokio::time::timeout(HANDSHAKE_WAIT, incoming.stream.read_buf(&mut input)).await;
        Arrival { incoming, input: BytesMut::from(&input[..]) }
    }

    /// Returns true if another node's proxy has opened the connection.
    pub(crate) fn is_internal(&self) -> bool {
        let last_line = self.input.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
        last_line.and_then(Mark::parse).is_some_and(|mark| mark.is_proxy)
    }
}
