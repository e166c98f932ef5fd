//! A blocking RESP client on the caller's stream, and what it shares with the asynchronous one in `predis-net`.

use crate::{ProtocolError, Reply, ReplyDecoder, encode_command};
use bytes::BytesMut;
use std::io::{self, BufRead, BufReader, Read, Write};

const READ_BYTES: usize = 256 << 10;

/// Why a client's connection cannot be used any more. An error reply is not such a failure.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A read or write failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The server closed the connection.
    #[error("the connection was closed")]
    Closed,
    /// The server sent invalid RESP, or exceeded a limit.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
}

/// Encodes commands for one write.
pub fn encode_pipeline<A: AsRef<[u8]>>(commands: &[impl AsRef<[A]>]) -> BytesMut {
    let mut request = BytesMut::new();
    commands.iter().for_each(|args| encode_command(args.as_ref(), &mut request));
    request
}

/// A client for tools without an asynchronous runtime. Its time limits are those of the stream.
pub struct BlockingClient<S> {
    stream: BufReader<S>,
    input: BytesMut,
    decoder: ReplyDecoder,
}

impl<S: Read + Write> BlockingClient<S> {
    /// Wraps an open connection.
    pub fn new(stream: S) -> Self {
        let stream = BufReader::with_capacity(READ_BYTES, stream);
        BlockingClient { stream, input: BytesMut::new(), decoder: ReplyDecoder::default() }
    }

    /// Sends encoded commands.
    pub fn send(&mut self, request: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(request)?;
        self.stream.get_mut().flush()
    }

    /// Waits for the next reply or push.
    pub fn reply(&mut self) -> Result<Reply, ClientError> {
        loop {
            if let Some(reply) = self.decoder.decode(&mut self.input)? {
                return Ok(reply);
            }
            match self.stream.fill_buf() {
                Ok([]) => return Err(ClientError::Closed),
                Ok(bytes) => self.input.extend_from_slice(bytes),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
            self.stream.consume(self.stream.buffer().len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    #[test]
    fn replies_of_any_size_are_read_until_the_connection_closes() {
        // The queue returns each command as its reply.
        let mut client = BlockingClient::new(VecDeque::new());
        let long = "x".repeat(2 * READ_BYTES);
        client.send(&encode_pipeline(&[[long.as_str()], ["short"]])).unwrap();
        assert_eq!(client.reply().unwrap(), Reply::Array(vec![Reply::bulk(long)]));
        assert_eq!(client.reply().unwrap(), Reply::Array(vec![Reply::bulk("short")]));
        assert!(matches!(client.reply(), Err(ClientError::Closed)));
    }
}
