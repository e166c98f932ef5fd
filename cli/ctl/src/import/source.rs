//! A running Redis or Valkey: where it is, and a connection to it. Does not know replication.

use super::database_of;
use anyhow::{Context, Result, bail, ensure};
use bytes::BytesMut;
use predis_resp::{Reply, ReplyDecoder, encode_command};
use predis_types::{Database, Secret};
use std::{collections::BTreeMap, path::Path, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// How long a source may be silent: as long as its own replicas wait.
pub(super) const SILENCE_LIMIT: Duration = Duration::from_secs(60);

/// How much is read at a time.
pub(super) const READ_BYTES: usize = 64 << 10;

const FORM: &str = "a running source must be redis://[USER@]HOST[:PORT]";

/// Where a source is, and who asks it.
pub(super) struct Source {
    pub(super) addr: String,
    user: Option<String>,
    password: Option<Secret>,
}

impl Source {
    /// `None` for a file. No refusal repeats the URL: a password may be in it.
    pub(super) fn of(text: &str, password_file: Option<&Path>) -> Result<Option<Source>> {
        let Some((scheme, rest)) = text.split_once("://") else {
            ensure!(password_file.is_none(), "--source-password-file is not for a file; {FORM}");
            return Ok(None);
        };
        let (user, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        ensure!(!user.contains(':'), "a password must not be in the URL: give --source-password-file");
        ensure!(scheme == "redis", "{FORM}");
        let place = place.trim_end_matches('/');
        ensure!(!place.contains(['/', '?', '#']), "{FORM}, with nothing behind it: all databases are copied");
        let (host, port) =
            place.rsplit_once(':').filter(|_| !place.ends_with(']')).unwrap_or((place, "6379"));
        ensure!(!host.is_empty() && port.parse::<u16>().is_ok(), "{FORM}");
        let password = password_file.map(read_password).transpose()?;
        let user = (!user.is_empty()).then(|| user.to_owned());
        Ok(Some(Source { addr: format!("{host}:{port}"), user, password }))
    }

    /// Connects and authenticates.
    pub(super) async fn connect(&self) -> Result<Link> {
        let unreachable = || format!("the source {} cannot be reached", self.addr);
        let stream = timeout(CONNECT_LIMIT, TcpStream::connect(self.addr.as_str())).await;
        let stream = stream.with_context(unreachable)?.with_context(unreachable)?;
        stream.set_nodelay(true)?;
        let mut link = Link { stream, buffer: BytesMut::new(), decoder: ReplyDecoder::default() };
        if self.user.is_some() || self.password.is_some() {
            let mut words = vec!["AUTH"];
            words.extend(self.user.as_deref());
            words.push(self.password.as_ref().map_or("", Secret::expose));
            // Only the code: a server that lacks the command repeats its arguments.
            if let Reply::Error(line) = link.ask(&words).await? {
                let code = line.split(' ').next().unwrap_or_default();
                bail!("the source refuses the user or the password: {code}");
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
        "--source-password-file: {} must hold a password, it is empty",
        path.display()
    );
    Ok(Secret::new(password))
}

/// A source at one moment.
pub(super) struct Moment {
    /// How far its stream of changes was.
    pub(super) offset: u64,
    /// How many keys it had.
    pub(super) keys: BTreeMap<Database, u64>,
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
pub(super) struct Link {
    pub(super) stream: TcpStream,
    /// What has arrived and was not taken.
    pub(super) buffer: BytesMut,
    decoder: ReplyDecoder,
}

impl Link {
    /// Sends encoded commands.
    pub(super) async fn send(&mut self, commands: &[u8]) -> Result<()> {
        let sent = timeout(SILENCE_LIMIT, self.stream.write_all(commands)).await;
        sent.context("the source does not read")?.context("the connection to the source broke")
    }

    /// Waits for more bytes.
    pub(super) async fn fill(&mut self) -> Result<()> {
        self.buffer.reserve(READ_BYTES);
        let read = timeout(SILENCE_LIMIT, self.stream.read_buf(&mut self.buffer)).await;
        let count = read.context("the source is silent")?.context("the connection to the source broke")?;
        ensure!(count > 0, "the source closed the connection");
        Ok(())
    }

    /// The next reply, which may be a refusal.
    pub(super) async fn reply(&mut self) -> Result<Reply> {
        loop {
            if let Some(reply) = self.decoder.decode(&mut self.buffer).context("the source speaks no RESP")? {
                return Ok(reply);
            }
            self.fill().await?;
        }
    }

    /// The reply to one command.
    pub(super) async fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Reply> {
        self.send(&encoded(args)).await?;
        self.reply().await
    }

    /// Offset and counts, from one reply so that they belong together.
    pub(super) async fn moment(&mut self) -> Result<Moment> {
        let moment = match self.ask(&["INFO"]).await? {
            Reply::Bulk(info) => Moment::of(&String::from_utf8_lossy(&info)),
            Reply::Error(line) if line.starts_with("NOAUTH") => {
                bail!("the source wants a password: give --source-password-file")
            }
            Reply::Error(line) => bail!("the source refuses INFO: {line}"),
            _ => None,
        };
        moment.context("the source's INFO must have master_repl_offset")
    }
}

/// A command as it is sent.
pub(super) fn encoded<A: AsRef<[u8]>>(args: &[A]) -> BytesMut {
    let mut bytes = BytesMut::new();
    encode_command(args, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_place_and_no_password() {
        let addr = |text: &str| Source::of(text, None).unwrap().map(|source| source.addr);
        assert_eq!(addr("dump.rdb"), None);
        assert_eq!(addr("redis://ann@old:7000/").unwrap(), "old:7000");
        assert_eq!(addr("redis://[::1]").unwrap(), "[::1]:6379");
        for text in
            ["redis://:hush@old", "rediss://old", "redis://old?password=hush", "redis://old:hush", "redis://"]
        {
            assert!(!Source::of(text, None).err().unwrap().to_string().contains("hush"));
        }
    }
}
