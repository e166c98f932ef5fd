//! The RESP front: client connections in, commands to the shards, replies out.
//!
//! ```text
//! Listener -> Connection: bytes -> RequestDecoder -> dispatch -> a turn on keys ----> shards::Turn
//!                 ^                                      |                                |
//!                 |                                      '-- commands/ (this node's own)  |
//!                 '------------------ replies, once a round ------------------------------'
//! ```
//! Owns what a connection is and every command that is not on keys. Knows nothing of how a shard decides or
//! stores; reads metadata as the published topology and proposes changes through [`NodeContext::propose`]. Time and
//! randomness come from [`NodeContext`], so that it runs in the simulator as it is.

mod alone;
mod buffers;
mod bus_handler;
pub mod cadence;
mod channels;
mod clients;
pub mod cluster_bus;
mod collector;
mod commands;
mod connection;
mod context;
mod dispatch;
mod error;
mod glob;
mod histogram;
mod insight;
mod libraries;
pub mod listener;
mod loading;
mod manners;
mod notifications;
pub mod process;
mod proxy;
mod rates;
mod round;
mod scripts;
mod session;
pub mod snapshots;
pub mod stats;
mod subscribers;
pub mod tiers;
pub mod topology;
mod tracking;
pub mod transaction;
pub mod tunables;
mod wakeups;

pub use channels::Channels;
pub use context::NodeContext;
pub use loading::refuse_all;
pub use proxy::disconnect::PROXY_DISCONNECT;
pub use session::ListenerKind;
pub use subscribers::Subscribers;
pub use tracking::Tracking;
pub use wakeups::expects_company;

use crate::listener::{Incoming, Listener, Peer};
use clients::Clients;
use collector::Collector;
use connection::Connection;
use error::Error;
use predis_access::{OverQuota, Reason, Refusal};
use proxy::Proxy;
use session::Session;
use snapshots::Snapshots;
use stats::Stats;
use std::net::SocketAddr;
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How often rates are sampled, and idle connections looked for.
const TICK: Duration = Duration::from_millis(100);

/// How long connections may take to finish what they are doing when the front stops.
const GRACE: Duration = Duration::from_secs(2);

/// How long a client may take for the next byte in the middle of a request or of its replies, in microseconds: what is half
/// done takes memory here.
const STALL_US: u64 = 60_000_000;

/// How long a connection may be of nobody, in microseconds: who has no token shall not keep others' places.
const NAMELESS_US: u64 = 30_000_000;

/// How long to wait after an accept that failed, as when the process is out of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// How often it is said at most that a web page talks to a RESP port, in microseconds.
const HTTP_WARNING_US: u64 = 60_000_000;

/// Who answers for a key of a look-up.
const LOOKUP_SOURCES: [&str; 3] = ["device", "host", "other_node"];

/// The RESP front of one node.
pub struct Server {
    context: Arc<NodeContext>,
    snapshots: Arc<dyn Snapshots>,
    clients: Arc<Clients>,
    proxy: Proxy,
    stats: Stats,
    scripts: scripts::Scripts,
    pauses: manners::Pauses,
    /// What was set of the parameters that have no effect.
    inert: std::sync::Mutex<std::collections::BTreeMap<&'static str, i64>>,
    pub collector: Collector,
    /// Keys of look-ups, by [`LOOKUP_SOURCES`].
    looked_up: [AtomicU64; 3],
    pub insight: insight::Insight,
    /// Where each door is.
    listening: [OnceLock<SocketAddr>; 2],
    /// When it was last said that a web page talks to a door; 0: never.
    http_warned_us: AtomicU64,
}

impl Server {
    /// A front without connections.
    pub fn new(context: Arc<NodeContext>, snapshots: Arc<dyn Snapshots>) -> Arc<Server> {
        Arc::new(Server {
            proxy: Proxy::new(context.clone()),
            context: context,
            snapshots,
            clients: Arc::default(),
            stats: Stats::default(),
            scripts: Default::default(),
            pauses: Default::default(),
            inert: Default::default(),
            collector: Collector::default(),
            looked_up: Default::default(),
            insight: Default::default(),
            listening: Default::default(),
            http_warned_us: AtomicU64::new(0),
        })
    }

    /// What it counted.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// How many clients are connected.
    pub fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// Returns the sessions of all connected clients.
    pub fn sessions(&self) -> Vec<Arc<Session>> {
        self.clients.all()
    }

    /// The most clients that may be connected.
    pub fn max_clients(&self) -> usize {
        self.context.tunables.max_clients()
    }

    /// Serves every connection that comes in until `shutdown` turns true or its sender is gone; then no
    /// request is begun any more, the replies of those begun are written, and every connection is closed before
    /// this returns. Dropping the future ends everything at once.
    pub async fn serve(
        self: Arc<Self>,
        listener_kind: ListenerKind,
        mut listener: Box<dyn Listener>,
        mut shutdown: watch::Receiver<bool>,
    ) {
        if let Ok(addr) = listener.local_addr() {
            self.listening[listener_kind as usize].get_or_init(|| addr);
        }
        let mut tasks = JoinSet::new();
        // A set of its own, so that it ends with this future even when that is dropped.
        let mut ticking = JoinSet::new();
        match listener_kind {
            ListenerKind::Cluster => ticking.spawn(self.clone().tick()),
            ListenerKind::Proxy => ticking.spawn(self.clone().renew_broadcasts()),
        };
        loop {
            let accepted = tokio::select! {
                biased;
                _ = shutdown.wait_for(|stop| *stop) => break,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok(incoming) => self.begin(&mut tasks, listener_kind, incoming),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
            while let Some(ended) = tasks.try_join_next() {
                if let Err(error) = ended {
                    tracing::error!(%error, "a connection's task failed");
                }
            }
        }
        drop(listener);
        self.clients
            .all()
            .iter()
            .filter(|client| client.listener == listener_kind)
            .for_each(|client| client.stop());
        ticking.shutdown().await;
        // Cutting off a script would leave half of its writes in a replica that is retained or saved. Its own time limit ends it.
        while tokio::time::timeout(GRACE, async { while tasks.join_next().await.is_some() {} }).await.is_err()
        {
            if !self.context.engine.executor.has_unfinished_writes() {
                tasks.shutdown().await;
            }
        }
    }

    fn begin(
        self: &Arc<Self>,
        tasks: &mut JoinSet<()>,
        listener_kind: ListenerKind,
        Incoming { stream, addr, peer }: Incoming,
    ) {
        let local_addr = self.listening[listener_kind as usize].get().copied().unwrap_or(addr);
        let now_us = self.context.clock.mono_us();
        let entered = self.clients.enter(
            listener_kind,
            (addr, local_addr),
            now_us,
            self.context.tunables.max_clients(),
        );
        let known = match (&entered, self.context.access.anonymous()) {
            (None, _) => Err("ERR max number of clients reached".to_owned()),
            (Some(entered), Some(anonymous)) => {
                entered.session.assume(anonymous).map_err(|over| over.to_string())
            }
            (Some(_), None) => Ok(()),
        };
        match (entered, known) {
            (Some(entered), Ok(())) => {
                self.stats.count_connection();
                entered.session.is_local.store(peer == Peer::Local, Relaxed);
                tasks.spawn(Connection::new(self.clone(), entered, stream).run());
            }
            (_, refused) => {
                self.stats.count_refusal();
                tasks.spawn(connection::refuse(stream, refused.err().unwrap_or_default()));
            }
        }
    }

    /// Ends the connection of a client that sends on without reading its replies.
    fn cut_off(&self, session: &Session, most: usize) {
        tracing::warn!(
            client = %session.addr, client_query_buffer_limit = most,
            "a client sent more than it may before it read its replies: its connection is closed"
        );
        self.stats.count_cut_off();
        session.kill();
    }

    /// Says that a web page talks to a door, unless that was said a short while ago.
    fn warn_of_http(&self, session: &Session) {
        let now_us = self.context.clock.mono_us().max(1);
        let last_us = self.http_warned_us.load(Relaxed);
        if last_us > 0 && now_us.saturating_sub(last_us) < HTTP_WARNING_US {
            return;
        }
        self.http_warned_us.store(now_us, Relaxed);
        tracing::warn!(
            client = %session.addr,
            "an HTTP request came to the RESP port, maybe of a web page that tries to run commands: its connection is \
             closed, and nothing of it is carried out"
        );
    }

    /// Notes what a client was refused, if it is something that somebody should know.
    fn audit(&self, session: &Session, error: &Error) {
        let (reason, object) = match error {
            Error::NoPermission { command, .. } => (Reason::Command, *command),
            Error::OtherTenants { command, .. } => (Reason::Tenant, *command),
            Error::OverQuota(OverQuota::Operations(..)) => (Reason::Quota, "operations"),
            // A connection too many is noted where it is known whose it would have been.
            _ => return,
        };
        self.refused(session, reason, object, &session.user());
    }

    fn refused(&self, session: &Session, reason: Reason, object: &str, user: &str) {
        self.context.access.refused(Refusal {
            reason,
            context: session.listener.name(),
            object: object.to_owned(),
            user: user.to_owned(),
            client: session.addr.to_string(),
        });
    }

    /// Samples rates, ends connections that have been idle for too long, and those whose user is gone.
    async fn tick(self: Arc<Self>) {
        let mut version = 0;
        loop {
            crate::cadence::beat(&*self.context.clock, TICK).await;
            let now_us = self.context.clock.mono_us();
            self.stats.sample(now_us);
            self.collector.expire(now_us);
            self.context.tracking.abroad.expire(now_us);
            self.change_pauses(|_| {});
            let clients = self.clients.all();
            self.look_who_is_there(&clients, &mut version);
            let timeout_us = self.context.tunables.timeout_s().saturating_mul(1_000_000);
            let is_over = |client: &&Arc<Session>| {
                // A consumer that is silent may be reading its ring.
                (timeout_us > 0
                    && client.idle_us(now_us) > timeout_us
                    && client.ring.load().is_none()
                    && !client.is_subscriber.load(Relaxed)
                    && !client.is_monitor.load(Relaxed))
                    || client.stalled_for_us(now_us) > STALL_US
            };
            clients.iter().filter(is_over).for_each(|client| client.kill());
        }
    }

    /// Gives connections what has been changed about their users, and ends those whose token or user is no more.
    fn look_who_is_there(&self, clients: &[Arc<Session>], version: &mut u64) {
        let access = &self.context.access;
        let changed = std::mem::replace(version, access.version()) != access.version();
        let now_ms = self.context.clock.wall_ms();
        for client in clients {
            let Some(identity) = client.identity().as_ref().cloned() else {
                if client.nameless_for_us(self.context.clock.mono_us()) > NAMELESS_US {
                    client.kill();
                }
                continue;
            };
            if !changed && identity.until_ms.is_none_or(|end| now_ms < end) {
                continue;
            }
            let stays = access.still(&identity).is_some_and(|now| client.renew(&identity, now).is_ok());
            if !stays && client.is_still(&identity) {
                client.kill();
            }
        }
    }
}
