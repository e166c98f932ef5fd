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

use bytes::BytesMut;
use predis_client::{BoxedStream, Connector, Tcp, Tls};
use predis_resp::{Reply, ReplyDecoder, encode_command};
use predis_types::Secret;
use std::{
    future::{Future, poll_fn},
    io,
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Instant,
};
use tokio::io::{AsyncReadExt, AsyncWrite};

/// Room made for each read, in bytes.
const READ_BYTES: usize = 16 * 1024;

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
    stream: BoxedStream,
    input: BytesMut,
    decoder: ReplyDecoder,
}

impl Dialer {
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
        let mut wire = Wire { addr, stream, input: BytesMut::new(), decoder: ReplyDecoder::default() };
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

/// How far an exchange got.
enum Step {
    Wrote,
    Read(usize),
}

impl Wire {
    /// The server, `host:port`.
    pub(crate) fn addr(&self) -> &str {
        &self.addr
    }

    async fn authenticate(&mut self, credentials: &Credentials) -> Result<(), WireError> {
        let mut args = vec![&b"AUTH"[..]];
        args.extend(credentials.user.as_ref().map(|user| user.as_bytes()));
        args.push(credentials.token.expose().as_bytes());
        self.demand("AUTH", &args).await.map(|_| ())
    }

    /// Sends one command and returns its reply. An error reply is returned as `Ok(Reply::Error(..))`.
    pub async fn call(&mut self, args: &[&[u8]]) -> Result<Reply, WireError> {
        let mut out = BytesMut::new();
        encode_command(args, &mut out);
        let mut answer = Reply::Null;
        self.exchange(&out, 1, |reply, _| answer = reply).await?;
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
        out: &[u8],
        commands: usize,
        mut each: impl FnMut(Reply, Instant),
    ) -> Result<(), WireError> {
        let (mut written, mut received) = (0, 0);
        while received < commands {
            let step = poll_fn(|cx| self.poll_step(cx, out, &mut written)).await;
            match step {
                Ok(Step::Wrote) => continue,
                Ok(Step::Read(0)) => return Err(WireError::Closed { addr: self.addr.clone() }),
                Ok(Step::Read(_)) => {}
                Err(source) => return Err(WireError::Broken { addr: self.addr.clone(), source }),
            }
            let now = Instant::now();
            while received < commands
                && let Some(reply) = self.decode()?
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

    /// Writes what is left, or else reads.
    fn poll_step(&mut self, cx: &mut Context<'_>, out: &[u8], written: &mut usize) -> Poll<io::Result<Step>> {
        if *written < out.len() {
            match Pin::new(&mut self.stream).poll_write(cx, &out[*written..]) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(bytes)) => {
                    *written += bytes;
                    return Poll::Ready(Ok(Step::Wrote));
                }
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {}
            }
        }
        // TLS keeps what was written until it is flushed.
        if let Poll::Ready(Err(error)) = Pin::new(&mut self.stream).poll_flush(cx) {
            return Poll::Ready(Err(error));
        }
        self.input.reserve(READ_BYTES);
        pin!(self.stream.read_buf(&mut self.input)).poll(cx).map_ok(Step::Read)
    }

    fn decode(&mut self) -> Result<Option<Reply>, WireError> {
        let decoded = self.decoder.decode(&mut self.input);
        decoded.map_err(|source| WireError::Protocol { addr: self.addr.clone(), source })
    }
}
