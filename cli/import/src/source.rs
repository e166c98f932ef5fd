//! The Redis or Valkey server to import from: its address, credentials and a plain RESP connection.

use crate::database_of;
use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use predis_resp::{Reply, ReplyDecoder, ReplyLimits, encode_command};
use predis_types::{Database, Secret};
use std::{collections::BTreeMap, path::Path, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// How long the source may be silent. This is the default `repl-timeout` of Redis.
pub(crate) const SILENCE_LIMIT: Duration = Duration::from_secs(60);

/// The size of one read from the socket.
pub(crate) const READ_BYTES: usize = 64 << 10;

/// The largest DUMP payload that is accepted from the source.
const MAX_DUMP_BYTES: usize = 16 << 30;

const FORM: &str = "a source server must be given as redis://[USER@]HOST[:PORT]";

/// The address and credentials of a running source server.
pub struct Source {
    pub(crate) addr: String,
    user: Option<String>,
    password: Option<Secret>,
}

impl Source {
    /// Parses a source URL and reads the password file. Returns `None` if `text` is a file path instead.
    ///
    /// # Errors
    /// Fails if the URL is invalid or the password file is unusable. No error repeats the URL, which may contain a password.
    pub fn parse(text: &str, password_file: Option<&Path>) -> Result<Option<Source>> {
        let Some((scheme, rest)) = text.split_once("://") else {
            ensure!(password_file.is_none(), "--source-password-file does not apply to an RDB file; {FORM}");
            return Ok(None);
        };
        let (user, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        ensure!(!user.contains(':'), "a password must not be in the URL: use --source-password-file");
        ensure!(scheme == "redis", "{FORM}");
        let place = place.trim_end_matches('/');
        ensure!(
            !place.contains(['/', '?', '#']),
            "{FORM}, without a path or query: all databases are copied"
        );
        let (host, port) =
            place.rsplit_once(':').filter(|_| !place.ends_with(']')).unwrap_or((place, "6379"));
        ensure!(!host.is_empty() && port.parse::<u16>().is_ok(), "{FORM}");
        let password = password_file.map(read_password).transpose()?;
        let user = (!user.is_empty()).then(|| user.to_owned());
        Ok(Some(Source { addr: format!("{host}:{port}"), user, password }))
    }

    /// Connects and authenticates.
    pub(crate) async fn connect(&self) -> Result<Link> {
        let unreachable = || format!("the source {} cannot be reached", self.addr);
        let stream = timeout(CONNECT_LIMIT, TcpStream::connect(self.addr.as_str())).await;
        let stream = stream.with_context(unreachable)?.with_context(unreachable)?;
        stream.set_nodelay(true)?;
        // The DUMP payload of a large collection is longer than any string.
        let decoder =
            ReplyDecoder::new(ReplyLimits { max_bulk_bytes: MAX_DUMP_BYTES, ..ReplyLimits::default() });
        let mut link = Link { stream, buffer: BytesMut::new(), decoder };
        if self.user.is_some() || self.password.is_some() {
            let mut words = vec!["AUTH"];
            words.extend(self.user.as_deref());
            words.push(self.password.as_ref().map_or("", Secret::expose));
            // Report only the error code, because a server that lacks AUTH echoes the arguments, including the password.
            if let Reply::Error(line) = link.ask(&words).await? {
                let code = line.split(' ').next().unwrap_or_default();
                bail!("the source rejected the user or the password: {code}");
            }
        }
        Ok(link)
    }
}

fn read_password(path: &Path) -> Result<Secret> {
    let text = std::fs::read_to_string(path).map(Secret::new);
    let text = text.with_context(|| format!("--source-password-file: cannot read {}", path.display()))?;
    let password = text.expose().trim_end_matches(['\r', '\n']);
    ensure!(
        !password.is_empty(),
        "--source-password-file: {} is empty; it must contain a password",
        path.display()
    );
    Ok(Secret::new(password))
}

/// The source's replication offset and key counts at one instant.
pub(crate) struct Moment {
    /// The replication offset.
    pub(crate) offset: u64,
    /// The number of keys in each database.
    pub(crate) keys: BTreeMap<Database, u64>,
}

impl Moment {
    fn of(info: &str) -> Option<Moment> {
        let offset = info.lines().find_map(|line| line.strip_prefix("master_repl_offset:"))?.parse().ok()?;
        let keys = info.lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((database_of(number.as_bytes())?, rest.split(',').next()?.parse::<u64>().ok()?))
        });
        Some(Moment { offset, keys: keys.collect() })
    }
}

/// A connection to a source.
pub(crate) struct Link {
    pub(crate) stream: TcpStream,
    /// Bytes that were received but not consumed yet.
    pub(crate) buffer: BytesMut,
    decoder: ReplyDecoder,
}

impl Link {
    /// Sends encoded commands.
    pub(crate) async fn send(&mut self, commands: &[u8]) -> Result<()> {
        let sent = timeout(SILENCE_LIMIT, self.stream.write_all(commands)).await;
        sent.context("timed out writing to the source")?.context("the connection to the source broke")
    }

    /// Waits for more bytes.
    pub(crate) async fn fill(&mut self) -> Result<()> {
        self.buffer.reserve(READ_BYTES);
        let read = timeout(SILENCE_LIMIT, self.stream.read_buf(&mut self.buffer)).await;
        let count = read
            .context("timed out reading from the source")?
            .context("the connection to the source broke")?;
        ensure!(count > 0, "the source closed the connection");
        Ok(())
    }

    /// Reads the next reply, which may be an error reply.
    pub(crate) async fn reply(&mut self) -> Result<Reply> {
        loop {
            if let Some(reply) =
                self.decoder.decode(&mut self.buffer).context("the source sent invalid RESP")?
            {
                return Ok(reply);
            }
            self.fill().await?;
        }
    }

    /// Sends one command and reads its reply.
    pub(crate) async fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Reply> {
        self.send(&encoded(args)).await?;
        self.reply().await
    }

    /// Reads the offset and the key counts from a single INFO reply, so that they are consistent.
    pub(crate) async fn moment(&mut self) -> Result<Moment> {
        let moment = match self.ask(&["INFO"]).await? {
            Reply::Bulk(info) => Moment::of(&String::from_utf8_lossy(&info)),
            Reply::Error(line) if line.starts_with("NOAUTH") => {
                bail!("the source requires a password: use --source-password-file")
            }
            Reply::Error(line) => bail!("the source rejected INFO: {line}"),
            _ => None,
        };
        moment.context("the source's INFO reply has no master_repl_offset")
    }
}

/// Encodes a command as RESP.
pub(crate) fn encoded<A: AsRef<[u8]>>(args: &[A]) -> BytesMut {
    let mut bytes = BytesMut::new();
    encode_command(args, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_place_and_no_password() {
        let addr = |text: &str| Source::parse(text, None).unwrap().map(|source| source.addr);
        assert_eq!(addr("dump.rdb"), None);
        assert_eq!(addr("redis://ann@old:7000/").unwrap(), "old:7000");
        assert_eq!(addr("redis://[::1]").unwrap(), "[::1]:6379");
        for text in
            ["redis://:hush@old", "rediss://old", "redis://old?password=hush", "redis://old:hush", "redis://"]
        {
            assert!(!Source::parse(text, None).err().unwrap().to_string().contains("hush"));
        }
    }
}
