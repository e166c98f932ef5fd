//! Parses an RDB file on a thread of its own, and hands over its keys in batches that a shard can load.

use super::RdbPath;
use bytes::{Buf, Bytes};
use predis_rdb::{
    Reader,
    framing::{self, Trailer},
};
use predis_shard::{ExpiredKeys, Loaded, RdbContents, RdbConverter};
use std::io::{self, BufRead, Read};
use tokio::{runtime::Handle, sync::mpsc};

/// The size of one read from the file.
const READ_BYTES: u64 = 256 << 10;

/// A batch ends when it has this many keys, or their size reaches this many bytes.
const BATCH_KEYS: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

/// How many batches the parser may be ahead.
const QUEUED_BATCHES: usize = 4;

enum Part {
    /// Some keys, and the number of bytes of the file up to their end.
    Keys(Vec<Loaded>, u64),
    End(RdbContents),
}

/// A file that is being parsed. Dropping it ends the parsing.
pub(in crate::saving) struct RdbReader {
    parts: mpsc::Receiver<Result<Part, String>>,
    /// The number of bytes of the file that have been returned.
    pub(in crate::saving) position: u64,
    /// It is complete once [`RdbReader::next`] has returned `None`.
    pub(in crate::saving) contents: RdbContents,
}

impl RdbReader {
    pub(in crate::saving) fn open(file: &RdbPath, expired_keys: ExpiredKeys) -> RdbReader {
        let (sender, parts) = mpsc::channel(QUEUED_BATCHES);
        let source =
            Source { file: file.clone(), runtime: Handle::current(), offset: 0, buffer: Bytes::new() };
        tokio::task::spawn_blocking(move || {
            let end = parse(source, expired_keys, |keys| sender.blocking_send(Ok(keys)).is_ok());
            let _ = sender.blocking_send(end.map(Part::End));
        });
        RdbReader { parts, position: 0, contents: RdbContents::default() }
    }

    /// Returns the next keys, or `None` once the whole file has been found valid.
    pub(in crate::saving) async fn next(&mut self) -> Result<Option<Vec<Loaded>>, String> {
        match self.parts.recv().await.ok_or("the file's parser has stopped")?? {
            Part::Keys(keys, position) => {
                self.position = position;
                Ok(Some(keys))
            }
            Part::End(contents) => {
                self.contents = contents;
                Ok(None)
            }
        }
    }
}

/// Reads a file of a [`Directory`](predis_io::Directory) on a thread that may block.
struct Source {
    file: RdbPath,
    runtime: Handle,
    /// The offset at the end of `buffer`.
    offset: u64,
    buffer: Bytes,
}

impl BufRead for Source {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.buffer.is_empty() {
            self.buffer =
                self.runtime.block_on(self.file.directory.read(&self.file.name, self.offset, READ_BYTES))?;
            self.offset += self.buffer.len() as u64;
        }
        Ok(&self.buffer)
    }

    fn consume(&mut self, amount: usize) {
        self.buffer.advance(amount);
    }
}

impl Read for Source {
    #[inline]
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

/// Passes the file's keys to `send` until that returns false.
fn parse(
    mut source: Source,
    expired_keys: ExpiredKeys,
    send: impl Fn(Part) -> bool,
) -> Result<RdbContents, String> {
    let start = framing::skip_header(&mut source).map_err(|error| error.to_string())?;
    let mut records =
        Reader::open(source).map_err(|error| error.to_string())?.in_pieces(RdbContents::PIECE_SIZE);
    let mut contents = RdbContents::new(records.dialect());
    let mut converter = RdbConverter::default();
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    while let Some(record) = records.next() {
        let position = start + records.position();
        let record = record.map_err(|error| format!("at byte {position}: {error}"))?;
        let Some(loaded) = contents.add(record, expired_keys, &mut converter)? else { continue };
        batch_bytes += loaded.effect.size_bytes();
        batch.push(loaded);
        if batch.len() == BATCH_KEYS || batch_bytes >= BATCH_BYTES {
            if !send(Part::Keys(std::mem::replace(&mut batch, Vec::with_capacity(BATCH_KEYS)), position)) {
                return Err("the load was cancelled".to_owned());
            }
            batch_bytes = 0;
        }
    }
    let end = start + records.position();
    send(Part::Keys(batch, end));
    match framing::read_trailer(records.into_source()).map_err(|error| error.to_string())? {
        Trailer::Nothing => {}
        Trailer::Unexplained => contents.omit("the bytes after the end of the RDB data"),
        Trailer::Commands => {
            return Err(format!(
                "commands follow the RDB data at byte {end}, so this is an append-only file: name it appendonly.aof, and \
                 start with appendonly yes"
            ));
        }
    }
    Ok(contents)
}
