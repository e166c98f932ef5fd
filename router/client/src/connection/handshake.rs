//! The first words on a connection: RESP3, who is calling, and what the connection is for.
//!
//! Knows nothing of how the connection came to be.

use crate::{
    credentials::Login,
    error::code,
    mark::{Mark, Usage},
    net::BoxedStream,
    upstream::Mode,
};
use bytes::BytesMut;
use predis_resp::{Reply, ReplyDecoder, encode_command};
use predis_types::Database;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// What is said first.
pub(crate) struct Greeting {
    /// Who is calling.
    pub(crate) login: Option<Login>,
    /// What the connection is for.
    pub(crate) mode: Mode,
    pub(crate) database: Database,
    /// Whether the connection is marked as a proxy's; see [`Mark`].
    pub(crate) is_proxy: bool,
}

/// A connection on which the first words were said, and what was read behind them.
pub(crate) struct Link {
    pub(crate) stream: BoxedStream,
    pub(crate) decoder: ReplyDecoder,
    pub(crate) input: BytesMut,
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

/// Says the first words and hears the answers. The caller sets the time limit.
pub(crate) async fn shake_hands(
    mut stream: BoxedStream,
    greeting: &Greeting,
) -> Result<Link, HandshakeError> {
    let broken = |error: &dyn std::fmt::Display| HandshakeError::Broken(error.to_string());
    let commands = greeting.commands();
    let mut words = BytesMut::new();
    commands.iter().for_each(|args| encode_command(args, &mut words));
    stream.write_all(&words).await.map_err(|error| broken(&error))?;
    stream.flush().await.map_err(|error| broken(&error))?;
    let (mut decoder, mut input) = (ReplyDecoder::default(), BytesMut::new());
    for number in 1..=commands.len() {
        let reply = loop {
            match decoder.decode(&mut input) {
                Ok(Some(Reply::Push(_))) => {}
                Ok(Some(reply)) => break reply,
                Ok(None) => match stream.read_buf(&mut input).await {
                    Ok(0) => return Err(broken(&"the connection was closed")),
                    Ok(_) => {}
                    Err(error) => return Err(broken(&error)),
                },
                Err(error) => return Err(broken(&error)),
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
    Ok(Link { stream, decoder: ReplyDecoder::default(), input, mode: greeting.mode })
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
