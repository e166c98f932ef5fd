//! One node as the client reaches it: a few connections, opened when needed, and a breaker.
//!
//! ```text
//! Upstream --lanes--> Connection, Connection ...       each key has its lane, so its calls share a connection
//!          |-replica lanes--> Connection (READONLY)
//!          '-tracked lanes--> Connection (CLIENT TRACKING ON)
//! ```
//! However many calls wait for a connection, it is opened once. Knows nothing of slots or of what may be repeated.

use crate::{
    breaker::Breaker,
    connection::{Connection, Greeting, HandshakeError, Link, Queue, drive, shake_hands},
    credentials::Credentials,
    error::Setback,
    near::{Near, Source, watch_over},
    net::Connector,
    settings::Settings,
    silence::{SilenceLimit, Watchdog},
    tls::Tls,
};
use arc_swap::ArcSwapOption;
use predis_resp::Reply;
use predis_types::{Database, Rng, lock};
use std::{
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

/// So many connections to a node are kept for blocking calls to come.
const SPARE: usize = 32;

/// A script counts as long once its reply is this much later than a handshake's. New scripts then get another connection.
const LONG_SCRIPT: Duration = Duration::from_millis(100);

/// How often a replica that has failed is checked, while the primaries serve its reads.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// What all nodes are reached with.
pub(crate) struct Reach {
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) tls: Option<Tls>,
    pub(crate) credentials: Credentials,
    pub(crate) settings: Settings,
    pub(crate) silence_limit: SilenceLimit,
    pub(crate) database: Database,
    /// See [`crate::Client::for_proxy`].
    pub(crate) is_proxy: bool,
    pub(crate) rng: Mutex<Box<dyn Rng>>,
    /// Copies of values, if any are kept.
    pub(crate) near: Option<Arc<Near>>,
    /// Told when something may go better than before: a new view, a node that answers again.
    pub(crate) news: Notify,
}

impl Reach {
    /// A number between 0 and 1.
    pub(crate) fn share(&self) -> f64 {
        self.with_rng(|rng| rng.below(1 << 32) as f64 / f64::from(u32::MAX)).min(1.0)
    }

    /// Draws something.
    pub(crate) fn with_rng<T>(&self, draw: impl FnOnce(&mut dyn Rng) -> T) -> T {
        draw(lock(&self.rng).as_mut())
    }
}

/// Who may answer on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The primary only.
    Primary,
    /// Replicas too.
    Replica,
    /// The primary, which tells when what was read changes.
    Tracked,
    /// The primary, for scripts: other calls do not wait behind one that runs long.
    Script,
    /// The primary, for large requests and replies: other calls do not wait behind their transfer.
    Bulk,
    /// The primary, for one call at a time.
    Exclusive,
    /// The primary, for pipelines; see [`crate::mark::Usage::Ordered`].
    Pipeline,
    /// The same for pipelines with scripts, so that other pipelines do not wait behind one that runs long.
    ScriptPipeline,
}

/// Why there is no connection.
#[derive(Clone, Debug)]
pub(crate) enum NoConnection {
    /// It may go better later.
    Setback(Setback),
    /// The node does not accept who is calling.
    Auth(String),
    /// The node is left alone until then, or until there is news.
    LeftAlone(Instant),
}

type Opened = Result<Arc<Connection>, NoConnection>;

/// An attempt to open a connection. Whoever waits for it goes on in the order in which they came.
#[derive(Default)]
struct Opening {
    result: OnceLock<Opened>,
    done: Notify,
}

impl Opening {
    fn finish(&self, result: Opened) {
        if self.result.set(result).is_ok() {
            self.done.notify_waiters();
        }
    }

    async fn finished(&self) -> Opened {
        loop {
            // Asked for before looking, so that the end is not missed.
            let done = self.done.notified();
            if let Some(result) = self.result.get() {
                return result.clone();
            }
            done.await;
        }
    }
}

#[derive(Default)]
struct Lane {
    open: ArcSwapOption<Connection>,
    opening: Mutex<Option<Arc<Opening>>>,
}

/// One node.
pub(crate) struct Upstream {
    pub(crate) addr: Arc<str>,
    pub(crate) breaker: Breaker,
    reach: Arc<Reach>,
    lanes: Box<[Lane]>,
    replica_lanes: Box<[Lane]>,
    tracked_lanes: Box<[Lane]>,
    script_lanes: Box<[Lane]>,
    bulk_lanes: Box<[Lane]>,
    pipeline_lanes: Box<[Lane]>,
    script_pipeline_lanes: Box<[Lane]>,
    /// Connections that blocking calls have had for themselves.
    spare: Mutex<Vec<Arc<Connection>>>,
    /// Whether the node has failed as a replica, and has not replied to a probe since.
    are_reads_suspended: AtomicBool,
    /// Tells the open connections that the cluster has declared the node dead.
    pub(crate) declared_dead: tokio::sync::watch::Sender<()>,
}

impl Upstream {
    /// The node whose RESP port is at `addr`, `host:port`; nothing is opened yet.
    pub(crate) fn new(addr: &str, reach: Arc<Reach>) -> Upstream {
        let lanes = || (0..reach.settings.connections.max(1)).map(|_| Lane::default()).collect();
        Upstream {
            addr: addr.into(),
            breaker: Breaker::new(reach.settings.breaker),
            lanes: lanes(),
            replica_lanes: lanes(),
            tracked_lanes: lanes(),
            script_lanes: lanes(),
            bulk_lanes: lanes(),
            pipeline_lanes: lanes(),
            script_pipeline_lanes: lanes(),
            spare: Mutex::default(),
            are_reads_suspended: AtomicBool::new(false),
            declared_dead: Default::default(),
            reach,
        }
    }

    /// The connection for calls with this number, opened if need be.
    pub(crate) async fn connection(
        self: &Arc<Self>,
        mode: Mode,
        number: usize,
    ) -> Result<Arc<Connection>, NoConnection> {
        self.breaker.admit(Instant::now()).map_err(NoConnection::LeftAlone)?;
        let lane = self.lane(mode, number);
        if let Some(connection) = lane.open.load_full().filter(|connection| connection.is_open()) {
            let is_held_up = mode == Mode::Script
                && !self.reach.is_proxy
                && connection.is_stalled(LONG_SCRIPT + connection.handshake_time);
            if !is_held_up {
                return Ok(connection);
            }
            connection.retire();
        }
        self.opening(mode, number).finished().await
    }

    /// A connection for one call alone. Dropping it closes it, which ends the call's waiting at the node.
    pub(crate) async fn lend(self: &Arc<Self>) -> Result<Arc<Connection>, NoConnection> {
        self.breaker.admit(Instant::now()).map_err(NoConnection::LeftAlone)?;
        let spare = std::iter::from_fn(|| lock(&self.spare).pop()).find(|spare| spare.is_open());
        if let Some(spare) = spare { Ok(spare) } else { Box::pin(self.open(Mode::Exclusive)).await }
    }

    /// Takes such a connection back, once its call is answered.
    pub(crate) fn take_back(&self, connection: Arc<Connection>) {
        let mut spare = lock(&self.spare);
        spare.push(connection);
        spare.truncate(SPARE);
    }

    /// Returns false while reads that this node could serve as a replica go to the primaries instead.
    pub(crate) fn serves_reads(&self) -> bool {
        !self.are_reads_suspended.load(Relaxed)
    }

    /// Stops using the node as a replica until it replies to a probe, so that no further read has to wait for it.
    pub(crate) fn suspend_reads(self: &Arc<Self>) {
        if self.are_reads_suspended.swap(true, Relaxed) {
            return;
        }
        let upstream = Arc::downgrade(self);
        tokio::spawn(async move {
            loop {
                sleep(PROBE_INTERVAL).await;
                let Some(upstream) = upstream.upgrade() else { return };
                if upstream.ping(Mode::Replica, upstream.reach.silence_limit.short()).await.is_some() {
                    upstream.are_reads_suspended.store(false, Relaxed);
                    upstream.succeeded();
                    return;
                }
            }
        });
    }

    /// Sends PING on a shared connection, which is abandoned if the reply takes longer than `limit`.
    pub(crate) async fn ping(self: &Arc<Self>, mode: Mode, limit: Duration) -> Option<Reply> {
        let connection = self.connection(mode, 0).await.ok()?;
        let reply = connection.send((&[b"PING"], &[]), Instant::now() + limit).await.ok()?;
        reply.await.ok()?.ok()
    }

    /// The node answered.
    pub(crate) fn succeeded(&self) {
        if self.breaker.success() {
            self.reach.news.notify_waiters();
        }
    }

    /// The node failed.
    pub(crate) fn failed(&self) {
        self.breaker.failure(Instant::now(), self.reach.share());
    }

    fn lane(&self, mode: Mode, number: usize) -> &Lane {
        let lanes = match mode {
            Mode::Primary | Mode::Exclusive => &self.lanes,
            Mode::Replica => &self.replica_lanes,
            Mode::Tracked => &self.tracked_lanes,
            Mode::Script => &self.script_lanes,
            Mode::Bulk => &self.bulk_lanes,
            Mode::Pipeline => &self.pipeline_lanes,
            Mode::ScriptPipeline => &self.script_pipeline_lanes,
        };
        &lanes[number % lanes.len()]
    }

    /// The attempt to open a connection that is under way, or a new one.
    fn opening(self: &Arc<Self>, mode: Mode, number: usize) -> Arc<Opening> {
        let lane = self.lane(mode, number);
        let mut opening = lock(&lane.opening);
        if let Some(under_way) = opening.as_ref() {
            return under_way.clone();
        }
        // Another one may have been opened since the caller looked: putting a second in its place would end it.
        if let Some(connection) = lane.open.load_full().filter(|connection| connection.is_open()) {
            let opened = Opening::default();
            opened.finish(Ok(connection));
            return Arc::new(opened);
        }
        let begun = Arc::new(Opening::default());
        *opening = Some(begun.clone());
        drop(opening);
        let (upstream, finished) = (self.clone(), begun.clone());
        // A task of its own: whoever asked first may give up before the others do.
        tokio::spawn(async move {
            let result = upstream.open(mode).await;
            let lane = upstream.lane(mode, number);
            match &result {
                Ok(connection) => lane.open.store(Some(connection.clone())),
                // That the caller is nobody says nothing against the node.
                Err(NoConnection::Auth(_)) => {}
                // A quota may reject the handshake of a pipeline, which then falls back to the ordinary connection.
                Err(NoConnection::Setback(Setback::Refused { .. }))
                    if matches!(mode, Mode::Pipeline | Mode::ScriptPipeline) => {}
                Err(_) => upstream.failed(),
            }
            *lock(&lane.opening) = None;
            finished.finish(result);
        });
        begun
    }

    async fn open(self: &Arc<Self>, mode: Mode) -> Result<Arc<Connection>, NoConnection> {
        let dialled_at = Instant::now();
        let mut link = self.dial(mode).await?;
        let queue = Arc::new(Queue::new(self.reach.settings.max_in_flight));
        let driven = queue.clone();
        let watchdog = Watchdog {
            limit: self.reach.silence_limit.clone(),
            declared_dead: self.declared_dead.subscribe(),
        };
        // The node outlives its connections unless the client is dropped: then nobody counts failures.
        let upstream: Weak<Upstream> = Arc::downgrade(self);
        let near = self.reach.near.clone().filter(|_| mode == Mode::Tracked);
        let source = near.as_ref().map(|_| Arc::new(Source::new(Instant::now())));
        let (heard, origin) = (near.clone(), source.clone());
        let is_proxy = self.reach.is_proxy;
        let driver = tokio::spawn(async move {
            let unanswered = drive(&mut link, &driven, watchdog, heard.as_deref(), is_proxy).await;
            drop(link);
            if let Some(source) = origin {
                source.end();
            }
            if let Some(upstream) = upstream.upgrade().filter(|_| unanswered) {
                tracing::debug!(addr = %upstream.addr, "lost a connection with requests in flight");
                upstream.failed();
            }
        });
        let connection =
            Arc::new(Connection::new(queue, driver.abort_handle(), source.clone(), dialled_at.elapsed()));
        if let (Some(near), Some(source)) = (near, source) {
            tokio::spawn(watch_over(Arc::downgrade(&connection), source, near));
        }
        Ok(connection)
    }

    /// Connects and completes the handshake within the connect timeout.
    pub(crate) async fn dial(&self, mode: Mode) -> Result<Link, NoConnection> {
        let limit = self.reach.settings.connect_limit;
        timeout(limit, self.connect(mode)).await.unwrap_or_else(|_| {
            let reason = format!("not connected within {limit:?}");
            Err(NoConnection::Setback(Setback::Unreachable { addr: self.addr.clone(), reason }))
        })
    }

    async fn connect(&self, mode: Mode) -> Result<Link, NoConnection> {
        let unreachable =
            |reason| NoConnection::Setback(Setback::Unreachable { addr: self.addr.clone(), reason });
        let login = self.reach.credentials.read().map_err(NoConnection::Auth)?;
        let mut stream =
            self.reach.connector.connect(&self.addr).await.map_err(|error| unreachable(error.to_string()))?;
        if let Some(tls) = &self.reach.tls {
            let shaken = tls.resp(&self.addr, stream).await;
            stream = shaken.map_err(|error| unreachable(format!("TLS: {error}")))?;
        }
        let greeting = Greeting { login, mode, database: self.reach.database, is_proxy: self.reach.is_proxy };
        shake_hands(stream, &greeting).await.map_err(|error| match error {
            HandshakeError::Auth(line) => NoConnection::Auth(line),
            HandshakeError::Refused(line) => {
                NoConnection::Setback(Setback::Refused { addr: self.addr.clone(), line })
            }
            HandshakeError::Broken(reason) => unreachable(reason),
        })
    }
}
