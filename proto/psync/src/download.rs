//! Asks a server for its replication stream, and receives the snapshot with which a full sync begins.

use crate::{Error, Link, printable};
use bytes::{Buf, Bytes};
use predis_rdb::framing::MARK_BYTES;
use predis_resp::encode_pipeline;

/// The maximum length of a line that precedes the snapshot.
const LINE_BYTES: usize = 1024;

/// A point in a server's replication stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The replication ID, which names the stream's history.
    pub id: String,
    /// The number of bytes before this point.
    pub offset: u64,
}

/// How the server answers PSYNC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resync {
    /// A snapshot of this position follows, and then the commands after it.
    Full(Position),
    /// The commands after this position follow.
    Partial(Position),
}

impl Link {
    /// Tells the server under which host it should list this replica, in place of the connection's address.
    ///
    /// # Errors
    /// As [`Link::reply`].
    pub async fn announce_host(&mut self, host: &str) -> Result<(), Error> {
        self.ask(&["REPLCONF", "ip-address", host]).await.map(drop)
    }

    /// Sends PSYNC, and asks to continue from `known` if that is given. The server lists the replica with `listening_port`.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the server does not allow replication now.
    pub async fn psync(&mut self, known: Option<&Position>, listening_port: u16) -> Result<Resync, Error> {
        // The server may reject these without harm. The version tells Valkey that its newest RDB format is supported.
        self.ask(&["REPLCONF", "listening-port", &listening_port.to_string()]).await?;
        self.ask(&["REPLCONF", "capa", "eof", "capa", "psync2"]).await?;
        self.ask(&["REPLCONF", "version", "9.0.0"]).await?;
        let next = known.map_or("-1".to_owned(), |known| known.offset.saturating_add(1).to_string());
        self.send(&encode_pipeline(&[["PSYNC", known.map_or("?", |known| &known.id), &next]])).await?;
        let line = self.line().await?;
        let resync = match (&line.split(' ').collect::<Vec<_>>()[..], known) {
            (["+FULLRESYNC", id, offset], _) => {
                // Redis's offsets are signed, and a higher one would leave no range for the commands.
                let offset = offset.parse::<i64>().ok().and_then(|offset| u64::try_from(offset).ok());
                offset.map(|offset| Resync::Full(Position { id: (*id).to_owned(), offset }))
            }
            (["+CONTINUE"], Some(known)) => Some(Resync::Partial(known.clone())),
            (["+CONTINUE", id], Some(known)) => {
                Some(Resync::Partial(Position { id: (*id).to_owned(), ..*known }))
            }
            _ => None,
        };
        resync.ok_or_else(|| match line.strip_prefix('-') {
            Some(error) => Error::Rejected { what: "PSYNC", reply: error.to_owned() },
            None => Error::Protocol(format!("the source sent an unknown reply to PSYNC: {line}")),
        })
    }

    /// Waits for the snapshot of a full sync to begin.
    ///
    /// # Errors
    /// Fails if the server sends something else.
    pub async fn download(&mut self) -> Result<Download<'_>, Error> {
        let head = self.line().await?;
        let end = match (head.strip_prefix("$EOF:"), head.strip_prefix('$').map(str::parse)) {
            (Some(mark), _) if mark.len() == MARK_BYTES => End::Mark(mark.to_owned()),
            (_, Some(Ok(size_bytes))) => End::After(size_bytes),
            _ => return Err(Error::Protocol(format!("the source did not send a snapshot: {head}"))),
        };
        Ok(Download { link: self, end })
    }

    /// Reads the next non-empty line. A server sends empty lines as keepalives while it prepares its snapshot.
    async fn line(&mut self) -> Result<String, Error> {
        loop {
            let Some(end) = self.client.input.iter().take(LINE_BYTES).position(|byte| *byte == b'\n') else {
                if self.client.input.len() >= LINE_BYTES {
                    return Err(Error::Protocol(format!(
                        "the source sent a line longer than {LINE_BYTES} bytes"
                    )));
                }
                self.fill().await?;
                continue;
            };
            let line = printable(self.client.input.split_to(end + 1).trim_ascii());
            if !line.is_empty() {
                return Ok(line);
            }
        }
    }
}

/// Where a snapshot ends.
enum End {
    /// After this many more bytes.
    After(usize),
    /// Before this mark. The server sends nothing after it until it gets an acknowledgement.
    Mark(String),
}

/// A snapshot that is being received. Read it as fast as possible, because the server buffers all writes meanwhile.
pub struct Download<'a> {
    link: &'a mut Link,
    end: End,
}

impl Download<'_> {
    /// Returns the next bytes of the RDB data, or `None` at its end.
    ///
    /// # Errors
    /// Fails if the connection breaks or stalls.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            let buffer = &mut self.link.client.input;
            let count = match &mut self.end {
                End::After(0) => return Ok(None),
                End::After(left) => {
                    let count = buffer.len().min(*left);
                    *left -= count;
                    count
                }
                End::Mark(mark) if buffer == mark.as_bytes() => {
                    buffer.advance(MARK_BYTES);
                    self.end = End::After(0);
                    return Ok(None);
                }
                // The last bytes may be the mark.
                End::Mark(_) => buffer.len().saturating_sub(MARK_BYTES),
            };
            if count > 0 {
                return Ok(Some(buffer.split_to(count).freeze()));
            }
            self.link.fill().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::io::AsyncWriteExt;

    /// Runs a sync against a server that sends `replies` a few bytes at a time. Returns the reply to PSYNC and the snapshot.
    async fn sync(replies: String) -> Result<(Resync, Vec<u8>), Error> {
        let (ours, theirs) = tokio::io::duplex(7);
        let (mut requests, mut theirs) = tokio::io::split(theirs);
        tokio::spawn(async move { tokio::io::copy(&mut requests, &mut tokio::io::sink()).await });
        tokio::spawn(async move {
            theirs.write_all(format!("+OK\r\n+OK\r\n-ERR unknown\r\n{replies}").as_bytes()).await?;
            theirs.shutdown().await
        });
        let mut link = Link::new(Box::new(ours), Duration::from_secs(60));
        let resync = link.psync(Some(&Position { id: "old".to_owned(), offset: 5 }), 0).await?;
        let mut snapshot = Vec::new();
        if let Resync::Full(_) = resync {
            let mut download = link.download().await?;
            while let Some(bytes) = download.next().await? {
                snapshot.extend(bytes);
            }
        }
        Ok((resync, snapshot))
    }

    #[tokio::test]
    async fn a_snapshot_ends_at_its_size_or_at_its_mark() {
        let mark = "m".repeat(MARK_BYTES);
        for transfer in ["$6\r\nREDIS!*1\r\n".to_owned(), format!("$EOF:{mark}\r\nREDIS!{mark}")] {
            let synced = sync(format!("\n\n+FULLRESYNC new 9\r\n\n{transfer}")).await.unwrap();
            assert_eq!(
                synced,
                (Resync::Full(Position { id: "new".to_owned(), offset: 9 }), b"REDIS!".to_vec())
            );
        }
        let continued = sync("+CONTINUE new\r\n".to_owned()).await.unwrap().0;
        assert_eq!(continued, Resync::Partial(Position { id: "new".to_owned(), offset: 5 }));
    }

    #[tokio::test]
    async fn anything_else_is_an_error_that_names_the_cause() {
        for (replies, cause) in [
            ("-NOPERM \x1b[2Jno\r\n", "rejected PSYNC: NOPERM  [2Jno"),
            ("+FULLRESYNC id -1\r\n", "unknown reply"),
            ("+FULLRESYNC id 1\r\n$-1\r\n", "did not send a snapshot"),
            ("+FULLRESYNC id 1\r\n$9\r\nREDIS", "closed the connection"),
            (&"x".repeat(2000), "longer than"),
        ] {
            let error = sync(replies.to_owned()).await.unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
