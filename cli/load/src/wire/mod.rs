//! Minimal RESP client connections, used by `predis bench`, `predis demo` and `predis doctor`.
//!
//! ```text
//! Dialer --connect, TLS, AUTH--> Wire --exchange(commands)--> replies, each with its time of arrival
//! ```
//!
//! Replies arrive in request order. This module never retries a command or follows a redirect; callers do.

mod args;
mod error;
mod slots;
mod wires;

pub use args::DialArgs;
pub use error::WireError;
pub use slots::SlotMap;
pub use wires::Wires;

use predis_client::Tls;
use predis_net::{Connector, RespClient, Tcp};
use predis_resp::{ClientError, Reply, encode_pipeline};
use predis_types::Secret;
use std::{
    future::{Future, poll_fn},
    io,
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Instant,
};
use tokio::io::AsyncWrite;

/// Who a connection authenticates as.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    /// The user; `None`: the one whose token it is.
    pub(crate) user: Option<String>,
    /// The token.
    pub(crate) token: Secret,
}

/// Opens connections. The default uses neither TLS nor authentication; [`DialArgs::dialer`] configures both.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    /// `None`: without TLS.
    pub(crate) tls: Option<Tls>,
    /// `None`: nobody in particular.
    pub(crate) credentials: Option<Credentials>,
}

/// One RESP connection to a server.
pub struct Wire {
    addr: String,
    client: RespClient,
}

impl Dialer {
    /// Returns true if connections use TLS.
    pub fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Connects to `addr` (`host:port`), then performs the TLS handshake and `AUTH` if they are configured.
    pub async fn connect(&self, addr: &str) -> Result<Wire, WireError> {
        let addr = addr.to_owned();
        let connected = async {
            let stream = Tcp.connect(&addr).await?;
            match &self.tls {
                None => Ok(stream),
                Some(tls) => tls.resp(&addr, stream).await,
            }
        };
        let stream = match connected.await {
            Ok(stream) => stream,
            Err(source) => return Err(WireError::Connect { addr, source }),
        };
        let mut wire = Wire { addr, client: RespClient::new(stream) };
        if let Some(credentials) = &self.credentials {
            wire.authenticate(credentials).await?;
        }
        Ok(wire)
    }
}

/// Returns true if the error reply `message` is transient (`MOVED`, `CLUSTERDOWN` or `TRYAGAIN`), so that a retry on
/// this node or another may succeed.
pub fn is_passing(message: &str) -> bool {
    ["MOVED ", "CLUSTERDOWN ", "TRYAGAIN "].iter().any(|code| message.starts_with(code))
}

impl Wire {
    /// The server, `host:port`.
    pub(crate) fn addr(&self) -> &str {
        &self.addr
    }

    /// Returns the connection, for a command whose output is not a sequence of replies to requests.
    pub fn into_client(self) -> RespClient {
        self.client
    }

    async fn authenticate(&mut self, credentials: &Credentials) -> Result<(), WireError> {
        let mut args = vec![&b"AUTH"[..]];
        args.extend(credentials.user.as_ref().map(|user| user.as_bytes()));
        args.push(credentials.token.expose().as_bytes());
        self.demand("AUTH", &args).await.map(|_| ())
    }

    /// Sends one command and returns its reply. An error reply is returned as `Ok(Reply::Error(..))`.
    pub async fn call(&mut self, args: &[&[u8]]) -> Result<Reply, WireError> {
        let mut answer = Reply::Null;
        self.exchange(&encode_pipeline(&[args]), 1, |reply, _| answer = reply).await?;
        Ok(answer)
    }

    /// Sends one command and returns its reply, treating an error reply as a [`WireError`]. `what` names the command in
    /// that error.
    pub async fn demand(&mut self, what: &'static str, args: &[&[u8]]) -> Result<Reply, WireError> {
        match self.call(args).await? {
            Reply::Error(message) => {
                let (addr, message) = (self.addr.clone(), message.into_owned());
                Err(WireError::Refused { addr, what, message })
            }
            reply => Ok(reply),
        }
    }

    /// Sends `out`, which holds `commands` encoded commands, and calls `each` with every reply in order and the time at
    /// which it was read. Push messages are skipped.
    ///
    /// Reads while it writes, so that a large pipeline cannot deadlock on full socket buffers.
    pub async fn exchange(
        &mut self,
        mut out: &[u8],
        commands: usize,
        mut each: impl FnMut(Reply, Instant),
    ) -> Result<(), WireError> {
        let mut received = 0;
        while received < commands {
            poll_fn(|cx| self.poll_input(cx, &mut out)).await.map_err(|error| self.failure(error))?;
            let now = Instant::now();
            while received < commands
                && let Some(reply) = self.client.buffered_reply().map_err(|error| self.failure(error))?
            {
                // A push answers nothing.
                if !matches!(reply, Reply::Push(_)) {
                    received += 1;
                    each(reply, now);
                }
            }
        }
        Ok(())
    }

    /// Writes as much of `unsent` as the connection takes, and then polls for input.
    fn poll_input(&mut self, cx: &mut Context<'_>, unsent: &mut &[u8]) -> Poll<Result<(), ClientError>> {
        while !unsent.is_empty() {
            match Pin::new(&mut self.client.stream).poll_write(cx, unsent)? {
                Poll::Ready(0) => return Poll::Ready(Err(ClientError::Io(io::ErrorKind::WriteZero.into()))),
                Poll::Ready(bytes) => *unsent = &unsent[bytes..],
                Poll::Pending => break,
            }
        }
        // TLS keeps what was written until it is flushed.
        let _ = Pin::new(&mut self.client.stream).poll_flush(cx)?;
        pin!(self.client.fill()).poll(cx)
    }

    fn failure(&self, error: ClientError) -> WireError {
        let addr = self.addr.clone();
        match error {
            ClientError::Io(source) => WireError::Broken { addr, source },
            ClientError::Closed => WireError::Closed { addr },
            ClientError::Protocol(source) => WireError::Protocol { addr, source },
        }
    }
}
