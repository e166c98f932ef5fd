//! Reads RESP2 replies of any size in bounded memory, by keeping only their beginning.

use super::error::Error;
use bytes::Bytes;
use predis_resp::parse_integer;
use predis_types::limits::{MAX_INLINE_BYTES, MAX_REPLY_DEPTH};
use std::io;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

/// The memory that is charged for each element besides its bytes.
const ELEMENT_BYTES: usize = 64;

/// How much of the replies to a pipeline is kept.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Of a longer string, the rest is read and discarded.
    pub(super) string_bytes: usize,
    /// Reading stops when the replies take this much memory.
    pub(super) total_bytes: usize,
}

impl Limits {
    /// For keys, numbers and short texts. A key of this length still fits into a URL when it is escaped.
    pub(super) const DEFAULT: Limits = Limits { string_bytes: 4 << 10, total_bytes: 2 << 20 };
}

/// A string, or its beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Blob {
    pub(super) bytes: Bytes,
    /// The length of the whole string.
    pub(super) len: usize,
}

impl Blob {
    pub(super) fn whole(bytes: impl Into<Bytes>) -> Blob {
        let bytes = bytes.into();
        Blob { len: bytes.len(), bytes }
    }

    pub(super) fn is_truncated(&self) -> bool {
        self.bytes.len() < self.len
    }

    /// Returns the string as text, for ids, numbers and names that the server generates.
    pub(super) fn to_text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }
}

/// A reply, or its beginning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Status(String),
    Error(String),
    Integer(i64),
    Nil,
    Bulk(Blob),
    /// The first `items` of an array that has `len` elements.
    Array {
        items: Vec<Reply>,
        len: usize,
    },
    /// The reply was not read, because earlier ones had used up the limit.
    Omitted,
}

impl Reply {
    pub(super) fn array(items: Vec<Reply>) -> Reply {
        Reply::Array { len: items.len(), items }
    }

    pub(super) fn bulk(bytes: impl Into<Bytes>) -> Reply {
        Reply::Bulk(Blob::whole(bytes))
    }

    /// Returns true if no element is missing. Strings may still be truncated.
    pub(super) fn has_all_elements(&self) -> bool {
        match self {
            Reply::Array { items, len } => items.len() == *len && items.iter().all(Reply::has_all_elements),
            Reply::Omitted => false,
            _ => true,
        }
    }

    /// Returns the error for a caller that expected another kind of reply.
    pub(super) fn unexpected(&self) -> Error {
        match self {
            Reply::Error(line) => Error::from_reply(line),
            Reply::Omitted => Error::Failed("The node's reply is too large for the console.".to_owned()),
            _ => Error::Failed("The node sent an unexpected reply.".to_owned()),
        }
    }

    pub(super) fn integer(&self) -> Result<i64, Error> {
        if let Reply::Integer(number) = self { Ok(*number) } else { Err(self.unexpected()) }
    }

    /// Returns a count or a duration. Nil and negative numbers mean that there is none.
    pub(super) fn unsigned(&self) -> Result<Option<u64>, Error> {
        if *self == Reply::Nil { Ok(None) } else { Ok(self.integer()?.try_into().ok()) }
    }

    pub(super) fn status(&self) -> Result<&str, Error> {
        if let Reply::Status(status) = self { Ok(status) } else { Err(self.unexpected()) }
    }

    pub(super) fn blob(&self) -> Result<&Blob, Error> {
        if let Reply::Bulk(blob) = self { Ok(blob) } else { Err(self.unexpected()) }
    }

    pub(super) fn items(&self) -> Result<&[Reply], Error> {
        if let Reply::Array { items, .. } = self { Ok(items) } else { Err(self.unexpected()) }
    }

    /// Returns the element of an array at `index`.
    pub(super) fn item(&self, index: usize) -> Result<&Reply, Error> {
        Ok(self.items()?.get(index).unwrap_or(&Reply::Omitted))
    }

    /// Returns the value that follows `name` in an array of names and values, or nil.
    pub(super) fn field(&self, name: &str) -> Result<&Reply, Error> {
        let is_named = |pair: &&[Reply; 2]| pair[0].blob().is_ok_and(|blob| blob.bytes == name);
        Ok(self.items()?.as_chunks::<2>().0.iter().find(is_named).map_or(&Reply::Nil, |pair| &pair[1]))
    }
}

/// Reads the replies to one pipeline.
pub(super) struct Reader<'a, R> {
    input: &'a mut R,
    /// What is left of the limits.
    limits: Limits,
    has_stopped: bool,
}

impl<'a, R: AsyncBufRead + Unpin + Send> Reader<'a, R> {
    pub(super) fn new(input: &'a mut R, limits: Limits) -> Self {
        Reader { input, limits, has_stopped: false }
    }

    /// Returns true if a part of the input was left unread, so that the connection cannot be used again.
    pub(super) fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    /// Reads the next reply.
    pub(super) async fn next(&mut self) -> io::Result<Reply> {
        self.read(0).await
    }

    async fn read(&mut self, depth: usize) -> io::Result<Reply> {
        if self.has_stopped || self.limits.total_bytes < ELEMENT_BYTES {
            self.has_stopped = true;
            return Ok(Reply::Omitted);
        }
        let line = self.read_line().await?;
        self.limits.total_bytes = self.limits.total_bytes.saturating_sub(ELEMENT_BYTES + line.len());
        let (kind, rest) = line.split_first().ok_or_else(not_resp)?;
        let number = || parse_integer(rest).ok_or_else(not_resp);
        let length = || usize::try_from(number()?).map_err(|_| not_resp());
        match kind {
            b'+' => Ok(Reply::Status(String::from_utf8_lossy(rest).into_owned())),
            b'-' => Ok(Reply::Error(String::from_utf8_lossy(rest).into_owned())),
            b':' => Ok(Reply::Integer(number()?)),
            b'$' | b'*' if rest == b"-1" => Ok(Reply::Nil),
            b'$' => Ok(Reply::Bulk(self.read_string(length()?).await?)),
            b'*' if depth < MAX_REPLY_DEPTH => {
                let len = length()?;
                let mut items = Vec::new();
                while items.len() < len {
                    match Box::pin(self.read(depth + 1)).await? {
                        Reply::Omitted => break,
                        item => items.push(item),
                    }
                }
                Ok(Reply::Array { items, len })
            }
            b'*' => Err(io::Error::other(format!("the reply has more than {MAX_REPLY_DEPTH} levels"))),
            _ => Err(not_resp()),
        }
    }

    /// Reads a line, and returns it without its CRLF.
    async fn read_line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        (&mut *self.input).take(MAX_INLINE_BYTES as u64).read_until(b'\n', &mut line).await?;
        if line.ends_with(b"\r\n") {
            line.truncate(line.len() - 2);
        } else if line.len() == MAX_INLINE_BYTES {
            // A script can return a status or an error of any length.
            self.has_stopped = true;
        } else {
            return Err(if line.ends_with(b"\n") { not_resp() } else { closed() });
        }
        Ok(line)
    }

    async fn read_string(&mut self, len: usize) -> io::Result<Blob> {
        let kept = len.min(self.limits.string_bytes).min(self.limits.total_bytes);
        let mut bytes = vec![0; kept];
        self.input.read_exact(&mut bytes).await?;
        self.limits.total_bytes -= kept;
        if kept < len && self.limits.total_bytes == 0 {
            self.has_stopped = true;
        } else {
            let rest = (len - kept) as u64 + b"\r\n".len() as u64;
            let skipped =
                tokio::io::copy_buf(&mut (&mut *self.input).take(rest), &mut tokio::io::sink()).await?;
            if skipped < rest {
                return Err(closed());
            }
        }
        Ok(Blob { bytes: bytes.into(), len })
    }
}

fn not_resp() -> io::Error {
    io::Error::other("the reply is not RESP2")
}

fn closed() -> io::Error {
    io::Error::other("the connection was closed")
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(mut input: &[u8], limits: Limits) -> io::Result<Reply> {
        Reader::new(&mut input, limits).next().await
    }

    #[tokio::test]
    async fn every_kind_is_read() {
        let input = b"*7\r\n+OK\r\n-ERR no\r\n:-5\r\n$-1\r\n*-1\r\n$4\r\na\r\n\xff\r\n*1\r\n$0\r\n\r\n";
        let expected = Reply::array(vec![
            Reply::Status("OK".into()),
            Reply::Error("ERR no".into()),
            Reply::Integer(-5),
            Reply::Nil,
            Reply::Nil,
            Reply::bulk(&b"a\r\n\xff"[..]),
            Reply::array(vec![Reply::bulk("")]),
        ]);
        assert_eq!(read(input, Limits::DEFAULT).await.unwrap(), expected);
        for end in 0..input.len() {
            assert!(read(&input[..end], Limits::DEFAULT).await.is_err(), "only {end} bytes");
        }
    }

    #[tokio::test]
    async fn the_rest_of_a_long_string_is_skipped() {
        let mut input = &b"$10\r\n0123456789\r\n:7\r\n"[..];
        let mut reader = Reader::new(&mut input, Limits { string_bytes: 4, total_bytes: 1000 });
        assert_eq!(reader.next().await.unwrap(), Reply::Bulk(Blob { bytes: "0123".into(), len: 10 }));
        assert_eq!(reader.next().await.unwrap(), Reply::Integer(7));
        assert!(!reader.has_stopped());
    }

    #[tokio::test]
    async fn an_endless_reply_is_abandoned_at_the_limit() {
        let limits = Limits { string_bytes: 1000, total_bytes: 1000 };
        let endless = (&b"$536870912\r\n"[..]).chain(tokio::io::repeat(b'x'));
        let mut input = tokio::io::BufReader::new(endless);
        let mut reader = Reader::new(&mut input, limits);
        let reply = reader.next().await.unwrap();
        assert_eq!(reply.blob().unwrap().len, 512 << 20);
        assert!((900..1000).contains(&reply.blob().unwrap().bytes.len()));
        assert!(reader.has_stopped());
        assert_eq!(reader.next().await.unwrap(), Reply::Omitted);

        let input = format!("*1\r\n*1000000000\r\n{}", ":1\r\n".repeat(100));
        let reply = read(input.as_bytes(), limits).await.unwrap();
        assert!(!reply.has_all_elements());
        assert!(
            matches!(reply.item(0).unwrap(), Reply::Array { items, len: 1_000_000_000 } if items.len() == 13)
        );
    }

    #[tokio::test]
    async fn other_protocols_and_deep_nesting_are_errors() {
        let deep = "*1\r\n".repeat(10_000);
        for input in ["HTTP/1.1 400 Bad Request\r\n", "\r\n", "$-2\r\n", ":x\r\n", "+OK\n", &deep] {
            assert!(read(input.as_bytes(), Limits::DEFAULT).await.is_err(), "{input:.20}");
        }
    }
}
