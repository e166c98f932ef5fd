//! A RESP client for one connection. Time limits, authentication, retries and redirects are left to its callers.

use crate::BoxedStream;
use bytes::BytesMut;
use predis_resp::{ClientError, Reply, ReplyDecoder, encode_pipeline};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Sends commands and reads replies on a stream, or on one half of it.
///
/// The fields are public for callers that continue with another protocol, as a replica does after PSYNC.
pub struct RespClient<S = BoxedStream> {
    /// The connection.
    pub stream: S,
    /// The bytes that were received but not decoded yet.
    pub input: BytesMut,
    /// The decoder, which limits the size of a reply.
    pub decoder: ReplyDecoder,
    /// The free space that is reserved for each read.
    pub read_bytes: usize,
}

impl<S> RespClient<S> {
    /// Wraps an open connection, with the default limits.
    pub fn new(stream: S) -> Self {
        RespClient { stream, input: BytesMut::new(), decoder: ReplyDecoder::default(), read_bytes: 16 << 10 }
    }

    /// Returns the next reply or push if all of it has been received.
    pub fn buffered_reply(&mut self) -> Result<Option<Reply>, ClientError> {
        Ok(self.decoder.decode(&mut self.input)?)
    }
}

impl<S: AsyncRead + Unpin> RespClient<S> {
    /// Waits for more input. It is safe to cancel.
    pub async fn fill(&mut self) -> Result<(), ClientError> {
        self.input.reserve(self.read_bytes);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(ClientError::Closed),
            _ => Ok(()),
        }
    }

    /// Waits for the next reply or push. It is safe to cancel.
    pub async fn reply(&mut self) -> Result<Reply, ClientError> {
        loop {
            if let Some(reply) = self.buffered_reply()? {
                return Ok(reply);
            }
            self.fill().await?;
        }
    }
}

impl<S: AsyncWrite + Unpin> RespClient<S> {
    /// Sends commands in one write. Nothing is read meanwhile, so the server must be able to buffer their replies.
    pub async fn send<A: AsRef<[u8]>>(&mut self, commands: &[impl AsRef<[A]>]) -> Result<(), ClientError> {
        self.stream.write_all(&encode_pipeline(commands)).await?;
        Ok(self.stream.flush().await?)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> RespClient<S> {
    /// Sends one command, and waits for the next reply.
    pub async fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Reply, ClientError> {
        self.send(&[args]).await?;
        self.reply().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::join;

    #[tokio::test]
    async fn a_reply_may_span_reads_and_a_read_may_span_replies() {
        let input = b"$2\r\nh".chain(&b"i\r\n+OK\r\n$2\r\nh"[..]);
        let mut client = RespClient::new(join(input, Vec::new()));
        assert_eq!(client.call(&["GET", "k"]).await.unwrap(), Reply::bulk("hi"));
        assert_eq!(client.stream.writer(), b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n");
        assert_eq!(client.buffered_reply().unwrap(), Some(Reply::ok()));
        assert!(matches!(client.reply().await, Err(ClientError::Closed)));
    }

    #[tokio::test]
    async fn another_protocol_is_an_error() {
        let mut client = RespClient::new(&b"HTTP/1.1 400 Bad Request\r\n"[..]);
        assert!(matches!(client.reply().await, Err(ClientError::Protocol(_))));
    }
}
