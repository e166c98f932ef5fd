//! The handshake on a new connection: it selects RESP3, authenticates, and declares what the connection is for.

use crate::{
    credentials::Login,
    error::code,
    mark::{Mark, Usage},
    net::BoxedStream,
    upstream::Mode,
};
use predis_net::RespClient;
use predis_resp::{ClientError, Reply, ReplyDecoder};
use predis_types::Database;

/// The parameters of a handshake.
pub(crate) struct Greeting {
    /// Who is calling.
    pub(crate) login: Option<Login>,
    /// What the connection is for.
    pub(crate) mode: Mode,
    pub(crate) database: Database,
    /// Whether the connection is marked as a proxy's; see [`Mark`].
    pub(crate) is_proxy: bool,
}

/// A connection that has completed its handshake.
pub(crate) struct Link {
    pub(crate) client: RespClient,
    pub(crate) mode: Mode,
}

/// Why a node refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeError {
    /// It does not know, or not accept, who is calling.
    Auth(String),
    /// Something else; its error line.
    Refused(String),
    /// The connection broke, or what came is no answer.
    Broken(String),
}

/// Performs the handshake. The caller sets the time limit.
pub(crate) async fn shake_hands(stream: BoxedStream, greeting: &Greeting) -> Result<Link, HandshakeError> {
    let broken = |error: ClientError| HandshakeError::Broken(error.to_string());
    // The buffer grows only as needed, because the connection may stay idle.
    let mut client = RespClient { read_bytes: 0, ..RespClient::new(stream) };
    let commands = greeting.commands();
    client.send(&commands).await.map_err(broken)?;
    for number in 1..=commands.len() {
        let reply = loop {
            match client.reply().await.map_err(broken)? {
                Reply::Push(_) => {}
                reply => break reply,
            }
        };
        // A connection is usable even if the node rejects the mark, for instance because of a quota. An ordered one is not.
        let is_optional = number == commands.len() && greeting.usage() != Usage::Ordered;
        if let (Reply::Error(line), false) = (reply, is_optional) {
            return Err(match code(&line) {
                "NOAUTH" | "WRONGPASS" | "NOPERM" => HandshakeError::Auth(line.into_owned()),
                _ => HandshakeError::Refused(line.into_owned()),
            });
        }
    }
    // Use a new decoder, so that an idle connection does not keep the memory allocated for HELLO's nested reply.
    client.decoder = ReplyDecoder::default();
    Ok(Link { client, mode: greeting.mode })
}

impl Greeting {
    fn usage(&self) -> Usage {
        match self.mode {
            Mode::Pipeline | Mode::ScriptPipeline => Usage::Ordered,
            Mode::Exclusive => Usage::Exclusive,
            Mode::Primary | Mode::Replica | Mode::Tracked | Mode::Script | Mode::Bulk => Usage::Shared,
        }
    }

    /// Returns the commands of the handshake, in order.
    fn commands(&self) -> Vec<Vec<Vec<u8>>> {
        let mut commands = Vec::new();
        let mut add = |args: &[&str]| commands.push(args.iter().map(|arg| arg.as_bytes().to_vec()).collect());
        match &self.login {
            None => add(&["HELLO", "3"]),
            Some(Login { user: Some(user), token }) => add(&["HELLO", "3", "AUTH", user, token.expose()]),
            Some(Login { user: None, token }) => {
                add(&["AUTH", token.expose()]);
                add(&["HELLO", "3"]);
            }
        }
        if self.database != Database::FIRST {
            add(&["SELECT", &self.database.number().to_string()]);
        }
        match self.mode {
            Mode::Replica => add(&["READONLY"]),
            Mode::Tracked => add(&["CLIENT", "TRACKING", "ON"]),
            _ => {}
        }
        // The mark comes last, so that it does not use up the quota that the other commands need.
        add(&["CLIENT", "SETINFO", "LIB-NAME", Mark { is_proxy: self.is_proxy, usage: self.usage() }.name()]);
        commands
    }
}
