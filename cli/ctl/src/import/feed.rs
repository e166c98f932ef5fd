//! Being a replica: a snapshot into a temporary file, then the source's commands, kept until they are asked for.
//!
//! Does not know what a command means. A broken connection is the end.

use super::source::{Link, READ_BYTES, SILENCE_LIMIT, encoded};
use crate::bar::Steps;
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

/// How many bytes of commands wait here; more wait at the source.
const BACKLOG_BYTES: usize = 256 << 20;
/// What keeping one piece of them costs beside its bytes, about.
const PIECE_BYTES: usize = 96;

/// How many commands, and about how many bytes, are handed out at a time.
const BATCH_COMMANDS: usize = 4096;
const BATCH_BYTES: u64 = 8 << 20;

/// How long a batch waits for its first command, and the source for an acknowledgement.
const PAUSE: Duration = Duration::from_millis(100);

/// The longest line before a snapshot.
const LINE_BYTES: usize = 1024;
/// The length of the mark that ends a snapshot of unknown size.
const MARK_BYTES: usize = 40;

type Piece = Result<(Vec<u8>, OwnedSemaphorePermit)>;

/// The commands that follow a snapshot.
pub(super) struct Feed {
    pieces: mpsc::UnboundedReceiver<Piece>,
    buffer: BytesMut,
    decoder: ReplyDecoder,
    /// The source's offset at the end of `buffer`.
    buffered: u64,
    /// The same behind the last command that was handed out.
    pub(super) offset: u64,
    applied: watch::Sender<u64>,
    _tasks: JoinSet<()>,
}

impl Feed {
    /// Asks for everything: the snapshot, and what follows it.
    pub(super) async fn begin(mut link: Link, quiet: bool) -> Result<(File, Feed)> {
        // Either may be refused without harm. The version tells Valkey that its newest format is read.
        link.ask(&["REPLCONF", "capa", "eof", "capa", "psync2"]).await?;
        link.ask(&["REPLCONF", "version", "9.0.0"]).await?;
        link.send(&encoded(&["PSYNC", "?", "-1"])).await?;
        let answer = line(&mut link).await?;
        let offset =
            answer.strip_prefix("+FULLRESYNC ").and_then(|rest| rest.split(' ').nth(1)?.parse::<u64>().ok());
        let offset = offset.with_context(|| format!("the source refuses PSYNC: {answer}"))?;
        let file = download(&mut link, quiet).await?;
        let (reading, writing) = link.stream.into_split();
        let (sender, pieces) = mpsc::unbounded_channel();
        // Nothing is acknowledged before the cluster has it: WAIT at the source counts on that.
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

    /// The next commands, none behind the offset `until`; none at all if none comes soon.
    pub(super) async fn batch(&mut self, until: u64) -> Result<Vec<Vec<Bytes>>> {
        let until = until.min(self.offset.saturating_add(BATCH_BYTES));
        let mut commands = Vec::new();
        while self.offset < until && commands.len() < BATCH_COMMANDS {
            if let Some(reply) = self.decoder.decode(&mut self.buffer).context("the source speaks no RESP")? {
                commands.push(strings(reply).context("the source sent something that is no command")?);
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

    /// Tells the source that the cluster has all that was handed out.
    pub(super) fn confirm(&self) {
        self.applied.send_replace(self.offset);
    }
}

/// The strings of a reply that has one or more, and nothing else.
pub(super) fn strings(reply: Reply) -> Option<Vec<Bytes>> {
    match reply {
        Reply::Array(items) if !items.is_empty() => items
            .into_iter()
            .map(|item| if let Reply::Bulk(bytes) = item { Some(bytes) } else { None })
            .collect(),
        _ => None,
    }
}

/// The next line with something in it: a source sends empty ones while it makes its snapshot.
async fn line(link: &mut Link) -> Result<String> {
    loop {
        let Some(end) = link.buffer.iter().take(LINE_BYTES).position(|byte| *byte == b'\n') else {
            ensure!(
                link.buffer.len() < LINE_BYTES,
                "a line of the source must end within {LINE_BYTES} bytes"
            );
            link.fill().await?;
            continue;
        };
        let line = String::from_utf8_lossy(&link.buffer.split_to(end + 1)).trim().to_owned();
        if !line.is_empty() {
            return Ok(line);
        }
    }
}

/// Takes a snapshot as fast as it comes, since the source keeps all changes meanwhile.
async fn download(link: &mut Link, quiet: bool) -> Result<File> {
    let head = line(link).await?;
    let (mark, size) = match (head.strip_prefix("$EOF:"), head.strip_prefix('$').map(str::parse::<usize>)) {
        (Some(mark), _) if mark.len() == MARK_BYTES => (mark, usize::MAX),
        (_, Some(Ok(size))) => ("", size),
        _ => bail!("the source sends no snapshot: {head}"),
    };
    let no_room = || format!("cannot keep the snapshot in {} (TMPDIR)", std::env::temp_dir().display());
    let mut file = tempfile::tempfile().with_context(no_room)?;
    let mut steps = Steps::new(0, "{msg}", quiet);
    let mut written = 0;
    loop {
        // What may be the mark is held back. Nothing follows that before an acknowledgement.
        let count = link.buffer.len().saturating_sub(mark.len()).min(size - written);
        file.write_all(&link.buffer[..count]).with_context(no_room)?;
        link.buffer.advance(count);
        written += count;
        if written == size || (!mark.is_empty() && link.buffer.starts_with(mark.as_bytes())) {
            link.buffer.advance(mark.len());
            steps.end();
            return Ok(file);
        }
        steps.show(0, format!("received {} MiB", written >> 20));
        link.fill().await?;
    }
}

async fn receive(mut stream: OwnedReadHalf, pieces: &mpsc::UnboundedSender<Piece>) -> Result<()> {
    let room = Arc::new(Semaphore::new(BACKLOG_BYTES));
    let mut bytes = vec![0_u8; READ_BYTES];
    loop {
        let read = timeout(SILENCE_LIMIT, stream.read(&mut bytes)).await;
        let count = read.context("the source is silent")?.context("the connection to the source broke")?;
        ensure!(
            count > 0,
            "the source closed the connection; if it runs, see its client-output-buffer-limit"
        );
        let taken = room.clone().acquire_many_owned((count + PIECE_BYTES) as u32).await?;
        if pieces.send(Ok((bytes[..count].to_vec(), taken))).is_err() {
            return Ok(());
        }
    }
}

/// Ends when the connection does, which whoever reads it will say.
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
