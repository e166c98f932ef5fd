//! A blocking RESP client, for preparing data and for replaying traces. `load.rs` has the clients that generate load.

use crate::stop;
use anyhow::{Context, bail};
use bytes::BytesMut;
use predis_resp::{BlockingClient, Reply, encode_command};
use std::{net::TcpStream, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(30);

/// One connection, which pipelines commands.
pub(crate) struct Client {
    connection: BlockingClient<TcpStream>,
    /// The commands that were queued and not yet sent.
    requests: BytesMut,
    /// The number of commands whose replies have not been read.
    pending: usize,
}

impl Client {
    pub(crate) fn connect(port: u16) -> anyhow::Result<Client> {
        let stream = TcpStream::connect(("127.0.0.1", port)).context("cannot connect")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Client { connection: BlockingClient::new(stream), requests: BytesMut::new(), pending: 0 })
    }

    /// Adds a command to the pipeline.
    pub(crate) fn queue<A: AsRef<[u8]>>(&mut self, args: &[A]) {
        encode_command(args, &mut self.requests);
        self.pending += 1;
    }

    /// Returns the number of commands in the pipeline.
    pub(crate) fn pending(&self) -> usize {
        self.pending
    }

    /// Sends the pipeline, and returns its replies. Fails if one of them is an error.
    pub(crate) fn flush(&mut self) -> anyhow::Result<Vec<Reply>> {
        stop::check()?;
        self.connection.send(&self.requests).context("cannot send")?;
        self.requests.clear();
        let mut replies = Vec::with_capacity(self.pending);
        while replies.len() < self.pending {
            match self.connection.reply().context("cannot receive")? {
                Reply::Error(line) => bail!("the server replied: {line}"),
                reply => replies.push(reply),
            }
        }
        self.pending = 0;
        Ok(replies)
    }

    /// Sends one command, and returns its reply. Fails if that is an error.
    pub(crate) fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> anyhow::Result<Reply> {
        self.queue(args);
        self.flush()?.pop().context("there is no reply")
    }

    /// Returns true if the server knows a command.
    pub(crate) fn has_command(&mut self, name: &str) -> anyhow::Result<bool> {
        let reply = self.call(&["COMMAND", "INFO", name])?;
        Ok(matches!(reply, Reply::Array(found) if matches!(found[..], [Reply::Array(_)])))
    }

    /// Returns a number from the section of INFO.
    pub(crate) fn info(&mut self, section: &str, field: &str) -> anyhow::Result<u64> {
        let Reply::Bulk(text) = self.call(&["INFO", section])? else { bail!("INFO returned no text") };
        let text = String::from_utf8_lossy(&text);
        let number = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok());
        number.with_context(|| format!("INFO {section} has no {field}"))
    }
}
