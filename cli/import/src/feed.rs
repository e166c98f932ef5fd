//! The replication client: downloads the source's snapshot to a temporary file, then buffers its command stream.
//!
//! Commands are not interpreted here. There is no reconnection: a broken connection fails the import.

use crate::{
    Event, Sink,
    framing::MARK_BYTES,
    source::{Link, READ_BYTES, SILENCE_LIMIT, encoded},
};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use predis_resp::{Reply, ReplyDecoder};
use std::{fs::File, io::Write, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::tcp::{OwnedReadHalf, OwnedWriteHalf},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::timeout,
};

/// The maximum number of bytes of commands to buffer. Beyond that, they accumulate in the source's output buffer.
const BACKLOG_BYTES: usize = 256 << 20;
/// The approximate overhead of buffering one chunk.
const PIECE_BYTES: usize = 96;

/// The maximum number of commands in a batch, and its approximate maximum size.
const BATCH_COMMANDS: usize = 4096;
const BATCH_BYTES: u64 = 8 << 20;

/// How long a batch waits for its first command. Also the longest interval between acknowledgements.
const PAUSE: Duration = Duration::from_millis(100);

/// The maximum length of a line that precedes the snapshot.
const LINE_BYTES: usize = 1024;

type Piece = Result<(Vec<u8>, OwnedSemaphorePermit)>;

/// The replication stream that follows a snapshot.
pub(crate) struct Feed {
    pieces: mpsc::UnboundedReceiver<Piece>,
    buffer: BytesMut,
    decoder: ReplyDecoder,
    /// The source's offset at the end of `buffer`.
    buffered: u64,
    /// The source's offset after the last command that `batch` returned.
    pub(crate) offset: u64,
    applied: watch::Sender<u64>,
    _tasks: JoinSet<()>,
}

impl Feed {
    /// Starts a full sync. Returns the downloaded snapshot and the stream that follows it.
    pub(crate) async fn begin(mut link: Link, sink: &Sink) -> Result<(File, Feed)> {
        // The source may reject either command without harm. The version tells Valkey that its newest RDB format is supported.
        link.ask(&["REPLCONF", "capa", "eof", "capa", "psync2"]).await?;
        link.ask(&["REPLCONF", "version", "9.0.0"]).await?;
        link.send(&encoded(&["PSYNC", "?", "-1"])).await?;
        let answer = line(&mut link).await?;
        let offset =
            answer.strip_prefix("+FULLRESYNC ").and_then(|rest| rest.split(' ').nth(1)?.parse::<u64>().ok());
        let offset = offset.with_context(|| format!("the source rejected PSYNC: {answer}"))?;
        let file = download(&mut link, sink).await?;
        let (reading, writing) = link.stream.into_split();
        let (sender, pieces) = mpsc::unbounded_channel();
        // Acknowledge an offset only after the cluster has applied it, because WAIT on the source relies on that.
        let (applied, told) = watch::channel(0);
        let mut tasks = JoinSet::new();
        tasks.spawn(acknowledge(writing, told));
        tasks.spawn(async move {
            if let Err(error) = receive(reading, &sender).await {
                let _ = sender.send(Err(error));
            }
        });
        let (buffer, decoder) = (link.buffer, ReplyDecoder::default());
        let buffered = offset.saturating_add(buffer.len() as u64);
        Ok((file, Feed { pieces, buffer, decoder, buffered, offset, applied, _tasks: tasks }))
    }

    /// Returns the next commands, up to the offset `until`. The batch is empty if no command arrives soon.
    pub(crate) async fn batch(&mut self, until: u64) -> Result<Vec<Vec<Bytes>>> {
        let until = until.min(self.offset.saturating_add(BATCH_BYTES));
        let mut commands = Vec::new();
        while self.offset < until && commands.len() < BATCH_COMMANDS {
            if let Some(reply) =
                self.decoder.decode(&mut self.buffer).context("the source sent invalid RESP")?
            {
                commands.push(strings(reply).context("the source sent something other than a command")?);
                self.offset = self.buffered - self.buffer.len() as u64;
                continue;
            }
            if !commands.is_empty() && self.pieces.is_empty() {
                break;
            }
            let Ok(piece) = timeout(PAUSE, self.pieces.recv()).await else { break };
            let (bytes, _room) = piece.context("the source closed the connection")??;
            self.buffer.extend_from_slice(&bytes);
            self.buffered = self.buffered.saturating_add(bytes.len() as u64);
        }
        Ok(commands)
    }

    /// Acknowledges to the source that the cluster has applied every command returned so far.
    pub(crate) fn confirm(&self) {
        self.applied.send_replace(self.offset);
    }
}

/// Returns the elements of a reply if it is a non-empty array of bulk strings.
pub(crate) fn strings(reply: Reply) -> Option<Vec<Bytes>> {
    match reply {
        Reply::Array(items) if !items.is_empty() => items
            .into_iter()
            .map(|item| if let Reply::Bulk(bytes) = item { Some(bytes) } else { None })
            .collect(),
        _ => None,
    }
}

/// Reads the next non-empty line. A source sends empty lines as keepalives while it prepares its snapshot.
async fn line(link: &mut Link) -> Result<String> {
    loop {
        let Some(end) = link.buffer.iter().take(LINE_BYTES).position(|byte| *byte == b'\n') else {
            ensure!(link.buffer.len() < LINE_BYTES, "the source sent a line longer than {LINE_BYTES} bytes");
            link.fill().await?;
            continue;
        };
        let line = String::from_utf8_lossy(&link.buffer.split_to(end + 1)).trim().to_owned();
        if !line.is_empty() {
            return Ok(line);
        }
    }
}

/// Downloads the snapshot as fast as possible, because the source must buffer all writes in the meantime.
async fn download(link: &mut Link, sink: &Sink) -> Result<File> {
    let head = line(link).await?;
    let (mark, size) = match (head.strip_prefix("$EOF:"), head.strip_prefix('$').map(str::parse::<usize>)) {
        (Some(mark), _) if mark.len() == MARK_BYTES => (mark, usize::MAX),
        (_, Some(Ok(size))) => ("", size),
        _ => bail!("the source did not send a snapshot: {head}"),
    };
    let no_room = || format!("cannot store the snapshot in {} (TMPDIR)", std::env::temp_dir().display());
    let mut file = tempfile::tempfile().with_context(no_room)?;
    let mut written = 0;
    loop {
        // Hold back bytes that may be the end mark. The source sends nothing after the mark until it gets an acknowledgement.
        let count = link.buffer.len().saturating_sub(mark.len()).min(size - written);
        file.write_all(&link.buffer[..count]).with_context(no_room)?;
        link.buffer.advance(count);
        written += count;
        if written == size || (!mark.is_empty() && link.buffer.starts_with(mark.as_bytes())) {
            link.buffer.advance(mark.len());
            sink.emit(Event::PhaseEnded);
            return Ok(file);
        }
        sink.emit(Event::Downloading { bytes: written as u64 });
        link.fill().await?;
    }
}

async fn receive(mut stream: OwnedReadHalf, pieces: &mpsc::UnboundedSender<Piece>) -> Result<()> {
    let room = Arc::new(Semaphore::new(BACKLOG_BYTES));
    let mut bytes = vec![0_u8; READ_BYTES];
    loop {
        let read = timeout(SILENCE_LIMIT, stream.read(&mut bytes)).await;
        let count = read
            .context("timed out reading from the source")?
            .context("the connection to the source broke")?;
        ensure!(
            count > 0,
            "the source closed the connection; if it is still running, check its client-output-buffer-limit"
        );
        let taken = room.clone().acquire_many_owned((count + PIECE_BYTES) as u32).await?;
        if pieces.send(Ok((bytes[..count].to_vec(), taken))).is_err() {
            return Ok(());
        }
    }
}

/// Sends `REPLCONF ACK` periodically and whenever the offset changes. The reading task reports a broken connection.
async fn acknowledge(mut stream: OwnedWriteHalf, mut applied: watch::Receiver<u64>) {
    loop {
        let offset = applied.borrow_and_update().to_string();
        let command = encoded(&["REPLCONF", "ACK", offset.as_str()]);
        if stream.write_all(&command).await.is_err() {
            return;
        }
        if let Ok(Err(_)) = timeout(PAUSE, applied.changed()).await {
            return;
        }
    }
}
