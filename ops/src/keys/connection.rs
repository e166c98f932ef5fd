//! A RESP connection to one node, authenticated as the viewer.

use super::{
    error::{Error, error_code},
    reply::{Limits, Reader, Reply},
};
use bytes::{Bytes, BytesMut};
use predis_client::{AddressMap, BoxedStream, Connector, Tls};
use predis_resp::encode_command;
use predis_types::{Database, Secret};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncWriteExt, BufReader},
    time::timeout,
};

/// How long connecting may take, including TLS and authentication.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the replies to a pipeline may take.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The name of the console's connections in CLIENT LIST and in the slow log.
const CLIENT_NAME: &str = "predis-console";

/// A command's name and arguments.
pub(super) type Args = Vec<Bytes>;

/// Builds [`Args`] from strings and bytes.
macro_rules! args {
    ($($arg:expr),* $(,)?) => {
        vec![$(bytes::Bytes::copy_from_slice(AsRef::<[u8]>::as_ref(&$arg))),*]
    };
}
pub(super) use args;

/// How the viewer authenticates.
pub(super) enum Credentials {
    Anonymous,
    Token(Secret),
    /// The `requirepass` of a standalone server.
    Password(Secret),
    /// The user name and the password with which the viewer has logged in to a standalone server's own console.
    User(String, Secret),
}

/// Whether reads count as accesses for eviction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Touch {
    Yes,
    No,
}

/// What all connections of a request have in common.
pub(super) struct Settings {
    pub(super) tls: Option<Tls>,
    pub(super) address_map: AddressMap,
    pub(super) credentials: Credentials,
    pub(super) database: Database,
    pub(super) touch: Touch,
}

pub(super) struct Connection {
    addr: String,
    stream: BufReader<BoxedStream>,
    is_reusable: bool,
}

impl Connection {
    /// Connects to the cluster port at `addr`.
    pub(super) async fn open(addr: &str, settings: &Settings) -> Result<Connection, Error> {
        let unreachable = |error: io::Error| Error::Unreachable(format!("{addr} cannot be reached: {error}"));
        let open = async {
            let mut stream = settings.address_map.connect(addr).await.map_err(unreachable)?;
            if let Some(tls) = &settings.tls {
                stream = tls.resp(addr, stream).await.map_err(unreachable)?;
            }
            let mut connection =
                Connection { addr: addr.to_owned(), stream: BufReader::new(stream), is_reusable: true };
            // No command may be pipelined behind the handshake: after a failed AUTH, it would run as the default user.
            let replies =
                connection.exchange(&handshake(settings), Limits::DEFAULT).await.map_err(unreachable)?;
            check_handshake(&replies, &settings.credentials)?;
            Ok(connection)
        };
        timeout(CONNECT_TIMEOUT, open).await.map_err(|_| unreachable(io::ErrorKind::TimedOut.into()))?
    }

    /// Sends commands as one pipeline, and returns a reply for each.
    pub(super) async fn call(&mut self, commands: &[Args], limits: Limits) -> Result<Vec<Reply>, Error> {
        let outcome = timeout(REPLY_TIMEOUT, self.exchange(commands, limits)).await;
        let addr = &self.addr;
        match outcome {
            Ok(replies) => replies.map_err(|error| Error::NoReply(format!("No reply from {addr}: {error}."))),
            Err(_) => {
                Err(Error::NoReply(format!("No reply from {addr} within {} s.", REPLY_TIMEOUT.as_secs())))
            }
        }
    }

    /// Returns false if replies are left unread.
    pub(super) fn is_reusable(&self) -> bool {
        self.is_reusable
    }

    async fn exchange(&mut self, commands: &[Args], limits: Limits) -> io::Result<Vec<Reply>> {
        self.is_reusable = false;
        let mut request = BytesMut::new();
        for command in commands {
            encode_command(command, &mut request);
        }
        self.stream.write_all(&request).await?;
        self.stream.flush().await?;

        let mut reader = Reader::new(&mut self.stream, limits);
        let mut replies = Vec::with_capacity(commands.len());
        for _ in commands {
            replies.push(reader.next().await?);
        }
        self.is_reusable = !reader.has_stopped();
        Ok(replies)
    }
}

/// Returns the commands that prepare a connection.
fn handshake(settings: &Settings) -> Vec<Args> {
    let mut commands = Vec::new();
    match &settings.credentials {
        Credentials::Anonymous => {}
        Credentials::Token(secret) | Credentials::Password(secret) => {
            commands.push(args!["AUTH", secret.expose()])
        }
        Credentials::User(name, password) => commands.push(args!["AUTH", name, password.expose()]),
    }
    commands.push(args!["CLIENT", "SETNAME", CLIENT_NAME]);
    if settings.database != Database::FIRST {
        commands.push(args!["SELECT", settings.database.number().to_string()]);
    }
    if settings.touch == Touch::No {
        commands.push(args!["CLIENT", "NO-TOUCH", "ON"]);
    }
    commands
}

/// Returns the first error among the replies to the [`handshake`].
fn check_handshake(replies: &[Reply], credentials: &Credentials) -> Result<(), Error> {
    for reply in replies {
        let Reply::Error(line) = reply else { continue };
        return Err(match (error_code(line), credentials) {
            // An older node may not know CLIENT NO-TOUCH.
            _ if line.starts_with("ERR unknown subcommand") => continue,
            // An ACL user may lack the permission for CLIENT, without which all else still works.
            ("NOPERM", Credentials::User(..)) if line.contains("'client|") => continue,
            // The admin API has accepted the viewer without a token, so only `requirepass` can be in the way.
            ("NOAUTH", Credentials::Anonymous) => {
                Error::SecretRequired("This server requires its password (requirepass).".to_owned())
            }
            ("WRONGPASS", Credentials::Password(_)) => {
                Error::SecretRequired("The password is wrong.".to_owned())
            }
            _ => Error::from_reply(line),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_handshake_authenticates_first() {
        let settings = Settings {
            address_map: AddressMap::default(),
            tls: None,
            credentials: Credentials::Token(Secret::new("token")),
            database: Database::new(3).unwrap(),
            touch: Touch::No,
        };
        let expected = [
            args!["AUTH", "token"],
            args!["CLIENT", "SETNAME", CLIENT_NAME],
            args!["SELECT", "3"],
            args!["CLIENT", "NO-TOUCH", "ON"],
        ];
        assert_eq!(handshake(&settings), expected);
    }

    #[test]
    fn a_rejected_password_is_not_a_rejected_token() {
        let check = |line: &str, credentials| check_handshake(&[Reply::Error(line.to_owned())], &credentials);
        let secret = || Secret::new("secret");
        assert!(matches!(check("NOAUTH x", Credentials::Anonymous), Err(Error::SecretRequired(_))));
        assert!(matches!(
            check("WRONGPASS x", Credentials::Password(secret())),
            Err(Error::SecretRequired(_))
        ));
        assert_eq!(
            check("WRONGPASS x", Credentials::Token(secret())),
            Err(Error::Unauthenticated("WRONGPASS x".into()))
        );
        assert_eq!(check("BUSY x", Credentials::Token(secret())), Err(Error::Failed("BUSY x".into())));
        assert_eq!(check("ERR unknown subcommand 'NO-TOUCH'", Credentials::Anonymous), Ok(()));
    }
}
