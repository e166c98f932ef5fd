//! The commands that a server sends to its replica. They are received in the background, and acknowledged once applied.

use crate::{
    Error, Link,
    link::{SILENCE_TIMEOUT, client_on, failure, read_more},
};
use bytes::{Bytes, BytesMut};
use predis_io::{BoxedStream, Pending, RespClient};
use predis_resp::{ClientError, Reply, ReplyDecoder};
use std::{sync::Arc, time::Duration};
use tokio::{
    io::{ReadHalf, WriteHalf},
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::timeout,
};

/// The approximate overhead of buffering one chunk.
const CHUNK_OVERHEAD_BYTES: usize = 96;

/// The maximum number of commands in a batch, and its approximate maximum size.
const BATCH_COMMANDS: usize = 4096;
const BATCH_BYTES: u64 = 8 << 20;

/// How long a batch waits for its first command. Also the longest interval between acknowledgements.
const PAUSE: Duration = Duration::from_millis(100);

type Chunk = Result<(Vec<u8>, OwnedSemaphorePermit), Error>;

/// The replication stream that follows a snapshot.
pub struct Feed {
    chunks: mpsc::UnboundedReceiver<Chunk>,
    buffer: BytesMut,
    decoder: ReplyDecoder,
    /// The source's offset at the end of `buffer`.
    buffered: u64,
    offset: u64,
    /// The error that follows the commands which were returned last.
    error: Option<Error>,
    applied: watch::Sender<u64>,
    _tasks: JoinSet<()>,
}

impl Feed {
    /// Begins to receive the commands after `offset`. Up to `buffer_bytes` of them are buffered here, and any more in the source's
    /// output buffer.
    pub fn begin(link: Link, offset: u64, buffer_bytes: usize) -> Feed {
        let RespClient { stream, input: buffer, decoder, .. } = link.client;
        let (reading, writing) = tokio::io::split(stream);
        let (sender, chunks) = mpsc::unbounded_channel();
        // An offset is acknowledged only after it has been applied, because WAIT on the source relies on that.
        let (applied, to_acknowledge) = watch::channel(0);
        let mut tasks = JoinSet::new();
        tasks.spawn(acknowledge(RespClient::new(writing), to_acknowledge));
        tasks.spawn(async move {
            if let Err(error) = receive(reading, &sender, buffer_bytes).await {
                let _ = sender.send(Err(error));
            }
        });
        let buffered = offset.saturating_add(buffer.len() as u64);
        Feed { chunks, buffer, decoder, buffered, offset, error: None, applied, _tasks: tasks }
    }

    /// Returns the source's offset after the last command that [`Feed::batch`] has returned.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns true if something has arrived that [`Feed::batch`] has not returned yet.
    pub fn has_input(&self) -> bool {
        self.offset < self.buffered || !self.chunks.is_empty() || self.error.is_some()
    }

    /// Returns the next commands, up to the offset `until`. The batch is empty if no command arrives soon.
    ///
    /// # Errors
    /// Fails if the connection has broken or the source has sent something else, once all earlier commands are returned.
    pub fn batch(&mut self, until: u64) -> Pending<'_, Result<Vec<Vec<Bytes>>, Error>> {
        Box::pin(async move {
            let mut commands = Vec::new();
            if self.error.is_none() {
                self.error = self.fill_batch(until, &mut commands).await.err();
            }
            self.error.clone().filter(|_| commands.is_empty()).map_or(Ok(commands), Err)
        })
    }

    async fn fill_batch(&mut self, until: u64, commands: &mut Vec<Vec<Bytes>>) -> Result<(), Error> {
        let until = until.min(self.offset.saturating_add(BATCH_BYTES));
        while self.offset < until && commands.len() < BATCH_COMMANDS {
            if let Some(reply) = self.decoder.decode(&mut self.buffer).map_err(failure)? {
                let not_a_command =
                    || Error::Protocol("the source sent something other than a command".to_owned());
                commands.push(strings(reply).ok_or_else(not_a_command)?);
                self.offset = self.buffered.saturating_sub(self.buffer.len() as u64);
                continue;
            }
            if !commands.is_empty() && self.chunks.is_empty() {
                break;
            }
            let Ok(chunk) = timeout(PAUSE, self.chunks.recv()).await else { break };
            let (bytes, _permit) = chunk.unwrap_or_else(|| Err(failure(ClientError::Closed)))?;
            self.buffer.extend_from_slice(&bytes);
            self.buffered = self.buffered.saturating_add(bytes.len() as u64);
        }
        Ok(())
    }

    /// Acknowledges to the source that every command returned so far has been applied.
    pub fn confirm(&self) {
        self.applied.send_if_modified(|applied| std::mem::replace(applied, self.offset) != self.offset);
    }
}

/// Returns the elements of a reply if it is a non-empty array of bulk strings.
pub fn strings(reply: Reply) -> Option<Vec<Bytes>> {
    match reply {
        Reply::Array(items) if !items.is_empty() => items
            .into_iter()
            .map(|item| if let Reply::Bulk(bytes) = item { Some(bytes) } else { None })
            .collect(),
        _ => None,
    }
}

async fn receive(
    stream: ReadHalf<BoxedStream>,
    chunks: &mpsc::UnboundedSender<Chunk>,
    buffer_bytes: usize,
) -> Result<(), Error> {
    let free_bytes = Arc::new(Semaphore::new(buffer_bytes));
    let mut client = client_on(stream);
    loop {
        read_more(&mut client, SILENCE_TIMEOUT).await.map_err(|error| {
            Error::Connection(format!(
                "{error}; if it is still running, check its client-output-buffer-limit"
            ))
        })?;
        let size_bytes = (client.input.len() + CHUNK_OVERHEAD_BYTES).min(buffer_bytes);
        let Ok(permit) = free_bytes.clone().acquire_many_owned(size_bytes as u32).await else {
            return Ok(());
        };
        if chunks.send(Ok((client.input.to_vec(), permit))).is_err() {
            return Ok(());
        }
        client.input.clear();
    }
}

/// Sends `REPLCONF ACK` periodically and whenever the offset changes. The reading task reports a broken connection.
async fn acknowledge(mut client: RespClient<WriteHalf<BoxedStream>>, mut applied: watch::Receiver<u64>) {
    loop {
        let offset = applied.borrow_and_update().to_string();
        if client.send(&[["REPLCONF", "ACK", offset.as_str()]]).await.is_err() {
            return;
        }
        if let Ok(Err(_)) = timeout(PAUSE, applied.changed()).await {
            return;
        }
    }
}
