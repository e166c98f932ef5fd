//! A minimal cluster client, which follows MOVED and classifies each result. It also works with proxy endpoints.

use crate::address::{Names, host_name};
use predis_net::RespClient;
use predis_resp::{Reply, UNACKNOWLEDGED};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    io,
    time::Duration,
};
use turmoil::net::TcpStream;

/// The default of [`Session::timeout`].
const TIMEOUT: Duration = Duration::from_millis(600);

/// How many redirections are followed.
const REDIRECTIONS: usize = 4;

/// How a request ended.
pub(super) enum Response {
    /// It was executed.
    Reply(Reply),
    /// It was not executed, and never will be.
    Rejected,
    /// It may have been executed, or may be later.
    Unknown,
}

/// A name and a token.
#[derive(Clone, Copy)]
pub(super) struct Login {
    pub(super) user: &'static str,
    pub(super) token: &'static str,
}

/// One client's connections and routing state.
pub(super) struct Session {
    /// How long a reply is waited for.
    pub(super) timeout: Duration,
    names: Names,
    port: u16,
    login: Option<Login>,
    rng: SplitMix64,
    connections: BTreeMap<u64, TcpStream>,
    // The nodes whose last request failed, and that no redirection has named since.
    silent: BTreeSet<u64>,
    // Where a key was last found.
    owners: BTreeMap<String, u64>,
    // Whether the command under way has been sent.
    sent: bool,
}

impl Session {
    /// A client of the nodes that are listed, at this port of theirs.
    pub(super) fn new(names: Names, port: u16, login: Option<Login>, seed: u64) -> Session {
        let (connections, owners) = (BTreeMap::new(), BTreeMap::new());
        let silent = BTreeSet::new();
        Session {
            timeout: TIMEOUT,
            names,
            port,
            login,
            rng: SplitMix64::new(seed),
            connections,
            silent,
            owners,
            sent: false,
        }
    }

    /// Sends a command on one key.
    pub(super) async fn request(&mut self, key: &str, args: &[&str]) -> Response {
        self.pipeline(key, &[args], true).await
    }

    /// Pipelines commands to the node that owns `key`. Returns the first rejection, or else the first error or the last
    /// reply. After MOVED, it retries only if `follows_moved` is set.
    pub(super) async fn pipeline(
        &mut self,
        key: &str,
        commands: &[&[&str]],
        follows_moved: bool,
    ) -> Response {
        for _ in 0..REDIRECTIONS {
            let node = match self.owners.get(key) {
                Some(node) if self.is_listed(*node) && !self.silent.contains(node) => *node,
                _ => self.any_node(),
            };
            self.sent = false;
            let called = tokio::time::timeout(self.timeout, self.call(node, commands)).await;
            let Ok(Ok(reply)) = called else {
                self.connections.remove(&node);
                self.owners.remove(key);
                self.silent.insert(node);
                return if self.sent { Response::Unknown } else { Response::Rejected };
            };
            self.silent.remove(&node);
            let response = match reply {
                Reply::Error(text) if text.starts_with("MOVED ") => {
                    let moved = text.rsplit(' ').next().and_then(node_at);
                    let Some(moved) = moved else { return Response::Rejected };
                    self.owners.insert(key.to_owned(), moved);
                    self.silent.remove(&moved);
                    if !follows_moved {
                        return Response::Rejected;
                    }
                    continue;
                }
                Reply::Error(text) => error(text),
                reply => Response::Reply(reply),
            };
            match response {
                Response::Reply(_) => self.owners.insert(key.to_owned(), node),
                Response::Rejected | Response::Unknown => self.owners.remove(key),
            };
            return response;
        }
        Response::Rejected
    }

    /// Whether clients can still discover the node.
    fn is_listed(&self, node: u64) -> bool {
        lock(&self.names).contains(&node)
    }

    /// Draws a node, preferring those whose last request did not fail.
    fn any_node(&mut self) -> u64 {
        let nodes = lock(&self.names).clone();
        if nodes.iter().all(|node| self.silent.contains(node)) {
            self.silent.clear();
        }
        let open: Vec<u64> = nodes.into_iter().filter(|node| !self.silent.contains(node)).collect();
        open[self.rng.below(open.len() as u64) as usize]
    }

    async fn call(&mut self, node: u64, commands: &[&[&str]]) -> io::Result<Reply> {
        let stream = match self.connections.entry(node) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(none) => none.insert(open(node, self.port, self.login).await?),
        };
        self.sent = true;
        let mut replies = exchange_all(stream, commands).await?;
        let is_rejection = |reply: &Reply| matches!(reply, Reply::Error(text) if matches!(error(text.clone()), Response::Rejected));
        let rejected = replies.iter().position(|reply| is_rejection(reply) || is_moved(reply));
        // A WATCH that failed in another way watches nothing either.
        let failed = rejected.or_else(|| replies.iter().position(|reply| matches!(reply, Reply::Error(_))));
        Ok(replies.swap_remove(failed.unwrap_or(replies.len() - 1)))
    }
}

/// A connection to a port of a node, authenticated.
pub(super) async fn open(node: u64, port: u16, login: Option<Login>) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(format!("{}:{port}", host_name(node))).await?;
    if let Some(Login { user, token }) = login {
        expect_ok(&mut stream, &["AUTH", user, token]).await?;
    }
    Ok(stream)
}

/// Sends a command that is answered by OK.
pub(super) async fn expect_ok(stream: &mut TcpStream, args: &[&str]) -> io::Result<()> {
    match &exchange_all(stream, &[args]).await?[0] {
        Reply::Simple(_) => Ok(()),
        rejected => Err(io::Error::other(format!("{rejected:?}"))),
    }
}

/// Sends commands together, and gives their replies.
pub(super) async fn exchange_all(stream: &mut TcpStream, commands: &[&[&str]]) -> io::Result<Vec<Reply>> {
    // Most replies are tiny, so the buffer grows only as needed.
    let mut client = RespClient { read_bytes: 0, ..RespClient::new(stream) };
    client.send(commands).await.map_err(io::Error::other)?;
    let mut replies = Vec::with_capacity(commands.len());
    for _ in commands {
        replies.push(client.reply().await.map_err(io::Error::other)?);
    }
    Ok(replies)
}

pub(super) fn is_moved(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("MOVED "))
}

/// Classifies an error by whether the command was executed.
fn error(text: Cow<'static, str>) -> Response {
    const REJECTIONS: [&str; 8] =
        ["EXECABORT", "CLUSTERDOWN", "TRYAGAIN", "LOADING", "NOREPLICAS", "NOAUTH", "NOPERM", "MISCONF"];
    let code = text.split(' ').next().unwrap_or_default();
    match code {
        _ if text == UNACKNOWLEDGED => Response::Unknown,
        // The command was executed, and found a value of the wrong kind.
        _ if text.starts_with("ERR value is not an integer") => Response::Reply(Reply::Error(text)),
        code if REJECTIONS.contains(&code) => Response::Rejected,
        _ => Response::Unknown,
    }
}

/// The node at `node-N:port`.
fn node_at(addr: &str) -> Option<u64> {
    addr.strip_prefix("node-")?.split(':').next()?.parse().ok()
}
