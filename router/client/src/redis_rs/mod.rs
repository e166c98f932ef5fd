//! Runs the asynchronous API of [redis-rs](redis) on this client. It needs the Cargo feature `redis`.
//!
//! [`Connection`] implements [`ConnectionLike`], so it has all typed commands, pipelines and scripts of redis-rs, and works with
//! the crates that are generic over that trait.
//!
//! ```no_run
//! # async fn example() -> predis_client::redis_rs::redis::RedisResult<()> {
//! use predis_client::{Client, Config, redis_rs::{Connection, redis}};
//! use redis::AsyncCommands;
//!
//! let client = Client::connect(Config::new(["127.0.0.1:7201"])).await?;
//! let mut connection = Connection::new(client);
//!
//! let () = connection.set("greeting", "hello").await?;
//! let (visits, greeting): (i64, String) =
//!     redis::pipe().incr("visits", 1).get("greeting").query_async(&mut connection).await?;
//! # Ok(()) }
//! ```
//!
//! # Errors
//!
//! | [`CallError`] | [`RedisError`](redis::RedisError) |
//! |---|---|
//! | `Server`, `CrossSlot` | the kind and code that redis-rs gives this error line |
//! | `Deadline` | `Io`, with `is_timeout()` |
//! | `Unavailable` | `Io`, with `is_connection_refusal()` |
//! | `Ambiguous` | `Extension`, with the code `AMBIGUOUS`; see [`is_ambiguous`] |
//! | `Auth` | `AuthenticationFailed` |
//! | `Stateful` | `Client` |
//! | `Unexpected` | `UnexpectedReturnType` |

mod convert;
mod session;

pub use convert::is_ambiguous;
pub use redis;

use crate::{client::Client, error::CallError};
use bytes::{Bytes, BytesMut};
use convert::{partial_failure, to_value};
use predis_resp::{Protocol, Reply, ReplyDecoder, lookup};
use redis::{Arg, Cmd, Pipeline, RedisFuture, RedisResult, Value, aio::ConnectionLike};
use session::Session;
use smallvec::SmallVec;

/// A redis-rs connection to a whole cluster. Clones are cheap, and share the client's connections.
///
/// Unlike on a multiplexed connection of redis-rs, WATCH and MULTI do not affect the clones that already exist, so concurrent
/// tasks can each run transactions on their own clone.
#[derive(Clone, Debug)]
pub struct Connection {
    client: Client,
    protocol: Protocol,
    session: Session,
}

impl Connection {
    /// Creates a connection whose values have the shapes of RESP2, the default of redis-rs.
    pub fn new(client: Client) -> Connection {
        Connection { client, protocol: Protocol::Resp2, session: Session::default() }
    }

    /// Returns values in the shapes of RESP3, as redis-rs does with `?protocol=resp3`.
    #[must_use]
    pub fn resp3(self) -> Connection {
        Connection { protocol: Protocol::Resp3, ..self }
    }

    /// Returns the client, for what redis-rs's trait does not cover, such as subscriptions.
    pub fn client(&self) -> &Client {
        &self.client
    }

    async fn execute(&mut self, args: &[&[u8]]) -> RedisResult<Value> {
        let result = if self.session.handles(args) {
            Box::pin(self.session.execute(&self.client, args, self.protocol)).await
        } else {
            self.client.execute(args).await.map(|reply| shape(args, reply, self.protocol))
        };
        to_value(result?, self.protocol)
    }

    async fn execute_pipeline(&mut self, commands: &[Vec<&[u8]>]) -> RedisResult<Vec<Value>> {
        let protocol = self.protocol;
        let mut results = Vec::with_capacity(commands.len());
        if commands.iter().any(|args| self.session.handles(args)) {
            for args in commands {
                let result = self.session.execute(&self.client, args, protocol).await;
                let has_failed = result.as_ref().is_err_and(CallError::is_delivery_failure);
                results.push(result);
                if has_failed {
                    // The rest of the pipeline would have closed a transaction that it opened.
                    self.session = Session::default();
                    break;
                }
            }
        } else {
            let replies = self.client.execute_pipeline(commands).await.into_iter().zip(commands);
            results.extend(replies.map(|(result, args)| result.map(|reply| shape(args, reply, protocol))));
        }
        if let Some(error) = partial_failure(commands, &results) {
            return Err(error);
        }
        results
            .into_iter()
            .map(|result| to_value(result.unwrap_or_else(CallError::into_reply), protocol))
            .collect()
    }
}

impl From<Client> for Connection {
    fn from(client: Client) -> Connection {
        Connection::new(client)
    }
}

impl ConnectionLike for Connection {
    fn req_packed_command<'a>(&'a mut self, cmd: &'a Cmd) -> RedisFuture<'a, Value> {
        Box::pin(async move {
            let cursor = cursor_of(cmd);
            let args: SmallVec<&[u8], 8> = args_of(cmd, &cursor).collect();
            let value = self.execute(&args).await?;
            Ok(if cmd.is_no_response() { Value::Nil } else { value })
        })
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        Box::pin(async move {
            let cursors: Vec<Bytes> = pipeline.cmd_iter().map(cursor_of).collect();
            let commands: Vec<Vec<&[u8]>> = pipeline
                .cmd_iter()
                .zip(&cursors)
                .map(|(cmd, cursor)| args_of(cmd, cursor).collect())
                .collect();
            if pipeline.is_transaction() {
                // redis-rs asks only for the reply of EXEC.
                let reply = self.session.exec(&self.client, &commands, self.protocol).await?;
                return Ok(vec![to_value(reply, self.protocol)?]);
            }
            let values = self.execute_pipeline(&commands).await?;
            Ok(values.into_iter().skip(offset).take(count).collect())
        })
    }

    fn get_db(&self) -> i64 {
        self.client.core().reach.database.number().into()
    }
}

/// Rearranges a reply as a node would for a client that speaks `protocol`.
fn shape(args: &[&[u8]], reply: Reply, protocol: Protocol) -> Reply {
    // Only aggregates are arranged differently, so most calls need no second lookup.
    if !matches!(reply, Reply::Array(_) | Reply::Map(_)) {
        return reply;
    }
    match lookup(args) {
        Ok(spec) => spec.shape_for(args, reply, protocol),
        Err(_) => reply,
    }
}

fn args_of<'a>(cmd: &'a Cmd, cursor: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    cmd.args_iter().map(move |arg| if let Arg::Simple(bytes) = arg { bytes } else { cursor })
}

/// Returns the cursor argument of a command that redis-rs iterates. It is only visible in the encoded command.
fn cursor_of(cmd: &Cmd) -> Bytes {
    if !cmd.in_scan_mode() {
        return Bytes::new();
    }
    let index = cmd.args_iter().position(|arg| !matches!(arg, Arg::Simple(_)));
    let decoded = ReplyDecoder::default().decode(&mut BytesMut::from(&cmd.get_packed_command()[..]));
    match (decoded, index) {
        (Ok(Some(Reply::Array(args))), Some(index)) => match args.get(index) {
            Some(Reply::Bulk(cursor)) => cursor.clone(),
            _ => Bytes::new(),
        },
        _ => Bytes::new(),
    }
}
