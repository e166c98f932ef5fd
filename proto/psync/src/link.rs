//! A plain RESP connection to a Redis server.

use crate::{Error, Tls, printable};
use bytes::Bytes;
use predis_io::{BoxedStream, Connector, RespClient};
use predis_resp::{ClientError, Reply, ReplyDecoder, ReplyLimits, encode_pipeline};
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWriteExt},
    time::timeout,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the server may be silent. This is the default `repl-timeout` of Redis.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// The size of one read from the socket.
const READ_BYTES: usize = 64 << 10;

/// The largest string that is accepted. The DUMP payload of a large collection is longer than any value.
const MAX_DUMP_BYTES: usize = 16 << 30;

/// The address of a server, and how to authenticate to it.
#[derive(Clone, Default)]
pub struct Endpoint {
    /// The address as `host:port`.
    pub addr: String,
    /// The ACL user, if it is not the default one.
    pub user: Option<String>,
    /// The password, if one is needed.
    pub password: Option<Bytes>,
    /// How to secure the connection, if at all.
    pub tls: Option<Tls>,
}

/// A connection to a server.
pub struct Link {
    pub(crate) client: RespClient,
    timeout: Duration,
}

impl Link {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// Fails if the server cannot be reached, or rejects the credentials.
    pub async fn connect(connector: &dyn Connector, endpoint: &Endpoint) -> Result<Link, Error> {
        let Endpoint { addr, user, password, tls } = endpoint;
        let open = async {
            let stream = connector.connect(addr).await.map_err(|error| error.to_string())?;
            match tls {
                Some(tls) => tls.handshake(addr, stream).await,
                None => Ok(stream),
            }
        };
        let opened = timeout(CONNECT_TIMEOUT, open).await.unwrap_or_else(|_| Err("timed out".to_owned()));
        let unreachable =
            |reason| Error::Connection(format!("the source {addr} cannot be reached: {reason}"));
        let mut link = Link::new(opened.map_err(unreachable)?, SILENCE_TIMEOUT);
        if user.is_some() || password.is_some() {
            let mut words = vec![&b"AUTH"[..]];
            words.extend(user.as_ref().map(String::as_bytes));
            words.push(password.as_deref().unwrap_or_default());
            // Report only the error code, because a server that lacks AUTH echoes the arguments, including the password.
            if let Reply::Error(line) = link.ask(&words).await? {
                let code = printable(line.split(' ').next().unwrap_or_default().as_bytes());
                return Err(Error::Rejected { what: "the user or the password", reply: code });
            }
        }
        Ok(link)
    }

    /// Wraps an open connection, on which each read and write may take as long as `timeout`.
    pub fn new(stream: BoxedStream, timeout: Duration) -> Link {
        Link { client: client_on(stream), timeout }
    }

    /// Sends encoded commands.
    ///
    /// # Errors
    /// Fails if the connection breaks or stalls.
    pub async fn send(&mut self, commands: &[u8]) -> Result<(), Error> {
        let timed_out = |_| Error::Connection("timed out writing to the source".to_owned());
        let stream = &mut self.client.stream;
        for chunk in commands.chunks(READ_BYTES) {
            timeout(self.timeout, stream.write_all(chunk)).await.map_err(timed_out)?.map_err(failure)?;
        }
        timeout(self.timeout, stream.flush()).await.map_err(timed_out)?.map_err(failure)
    }

    /// Waits for more bytes.
    pub(crate) async fn fill(&mut self) -> Result<(), Error> {
        read_more(&mut self.client, self.timeout).await
    }

    /// Reads the next reply, which may be an error reply.
    ///
    /// # Errors
    /// Fails if the connection breaks or stalls, or if the server does not speak RESP.
    pub async fn reply(&mut self) -> Result<Reply, Error> {
        loop {
            if let Some(reply) = self.client.buffered_reply().map_err(failure)? {
                return Ok(reply);
            }
            self.fill().await?;
        }
    }

    /// Sends one command and reads its reply.
    ///
    /// # Errors
    /// As [`Link::reply`].
    pub async fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Reply, Error> {
        self.send(&encode_pipeline(&[args])).await?;
        self.reply().await
    }

    /// Returns true if the server is a Predis.
    ///
    /// # Errors
    /// As [`Link::reply`].
    pub async fn is_predis(&mut self) -> Result<bool, Error> {
        let Reply::Bulk(info) = self.ask(&["INFO", "server"]).await? else {
            // A user for replicas may not run INFO.
            return Ok(matches!(self.ask(&["REPLCONF", "GET", "predis-admin-addr"]).await?, Reply::Array(_)));
        };
        Ok(String::from_utf8_lossy(&info).lines().any(|line| line == "server_name:predis"))
    }
}

/// Wraps a connection to a source, or its reading half.
pub(crate) fn client_on<S>(stream: S) -> RespClient<S> {
    let decoder = ReplyDecoder::new(ReplyLimits { max_bulk_bytes: MAX_DUMP_BYTES, ..ReplyLimits::default() });
    RespClient { decoder, read_bytes: READ_BYTES, ..RespClient::new(stream) }
}

/// Waits for more input, for at most `limit`.
pub(crate) async fn read_more(
    client: &mut RespClient<impl AsyncRead + Unpin>,
    limit: Duration,
) -> Result<(), Error> {
    let timed_out = |_| Error::Connection("timed out reading from the source".to_owned());
    timeout(limit, client.fill()).await.map_err(timed_out)?.map_err(failure)
}

/// Describes a failure of the connection to a source.
pub(crate) fn failure(error: impl Into<ClientError>) -> Error {
    match error.into() {
        ClientError::Io(error) => Error::Connection(format!("the connection to the source broke: {error}")),
        ClientError::Closed => Error::Connection("the source closed the connection".to_owned()),
        ClientError::Protocol(error) => Error::Protocol(format!(
            "the source sent invalid RESP: {}",
            printable(error.to_string().as_bytes())
        )),
    }
}
