//! The [`Server`]: accepts connections, holds the state that they share, and closes those that time out or lose their user.

use crate::{
    NodeContext,
    access::auth,
    clients::{
        Clients,
        client_limits::ClientLimits,
        pause::Pauses,
        session::{ListenerKind, Session},
    },
    commands::search::Cursors,
    connection::{self, Connection, arrival::Arrival, handover::Handover},
    proxy::Proxy,
    pubsub::subscriber_input::SubscriberInput,
    scripts::Scripts,
    standalone::redis_replicas::RedisReplicas,
    stats::{
        Counts, Stats,
        collector::Collector,
        inheritance::{BufferCounts, InheritedCounters},
        insight::Insight,
    },
    transaction::ForwardedTransactions,
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use predis_access::ConnectionClass;
use predis_io::{Incoming, Listener, Pending};
use predis_persistence::{NodeStorage, saving};
use predis_types::lock;
use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

/// The period of the housekeeping task, which samples rates and closes idle connections.
const TICK: Duration = Duration::from_millis(100);

/// How long connections get to finish their current commands when the server stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// How long a client may stall in the middle of sending a request or reading its replies, in microseconds. A partial transfer
/// holds memory on the node.
const STALL_TIMEOUT_US: u64 = 60_000_000;

/// How long to wait after accepting a connection has failed, as it does when the process is out of file descriptors.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// A proxy that has sent nothing for this long has learned that a stopping node's partitions have moved.
const PROXY_QUIET_TIME: Duration = Duration::from_millis(100);

/// How long a stopping node waits for that. Requests keep coming if some partitions could not move.
const MAX_PROXY_WAIT: Duration = Duration::from_millis(500);

/// How many new connections may wait for their first bytes. Further ones count as clients' at once.
const MAX_ARRIVING: usize = 1024;

/// The minimum interval between warnings about HTTP requests on a RESP port, in microseconds.
const HTTP_WARNING_INTERVAL_US: u64 = 60_000_000;

/// The places from which a batch lookup can serve a key, as the metrics label them.
pub(crate) const LOOKUP_SOURCES: [&str; 3] = ["device", "host", "other_node"];

/// The RESP server of one incarnation of a node. It serves both the cluster port and the proxy endpoint.
pub struct Server {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) storage: Arc<NodeStorage>,
    pub(crate) clients: Arc<Clients>,
    /// The counts of clients that were disconnected for their use of memory.
    pub client_limits: Arc<ClientLimits>,
    pub(crate) proxy: Proxy,
    pub(crate) redis_replicas: RedisReplicas,
    pub(crate) stats: Arc<Stats>,
    pub(crate) scripts: Scripts,
    pub(crate) cursors: Cursors,
    pub(crate) forwarded_transactions: ForwardedTransactions,
    pub(crate) pauses: Pauses,
    pub(crate) subscriber_input: Arc<SubscriberInput>,
    /// The sample of commands from which the access log is exported.
    pub collector: Collector,
    /// The number of keys that batch lookups have served from each of the [`LOOKUP_SOURCES`].
    pub(crate) looked_up: Arc<[AtomicU64; 3]>,
    /// The counts of the buffers of earlier incarnations.
    pub(crate) earlier_buffers: BufferCounts,
    /// The slow log, key samples, trace spans and monitors.
    pub insight: Insight,
    /// The local address of each kind of listener.
    pub(crate) listening: [OnceLock<SocketAddr>; 2],
    /// The connections that move from one server of this process to the next.
    pub(crate) handover: Arc<Handover>,
    /// Whether [`Server::hand_over_readers_at_stop`] was called.
    pub(crate) hands_over_readers: AtomicBool,
    /// Is held while a command proposes a change of the cluster metadata.
    pub(crate) proposal_lock: tokio::sync::Mutex<()>,
    /// Is held while a command writes the ACL file or the configuration file.
    pub(crate) file_lock: tokio::sync::Mutex<()>,
    /// The version of the users that has been applied to all clients.
    pub(crate) access_version: Mutex<u64>,
    /// When the last warning about an HTTP request was logged, or 0 if there has been none.
    http_warned_us: AtomicU64,
    /// Until when new blocking pops are held, in microseconds of the monotonic clock.
    pub(crate) pops_held_until_us: AtomicU64,
}

impl Server {
    /// Creates a server. It accepts no connections until [`Server::serve`] is called.
    pub fn new(
        context: Arc<NodeContext>,
        storage: Arc<NodeStorage>,
        counters: InheritedCounters,
        handover: Arc<Handover>,
    ) -> Arc<Server> {
        let server = Arc::new(Server {
            proxy: Proxy::new(context.clone()),
            context,
            storage,
            clients: Arc::new(Clients::new(handover.last_client_id.clone())),
            client_limits: counters.client_limits,
            redis_replicas: RedisReplicas::default(),
            stats: counters.stats,
            scripts: Scripts::default(),
            cursors: Cursors::default(),
            forwarded_transactions: ForwardedTransactions::default(),
            pauses: Pauses::default(),
            collector: Collector::default(),
            looked_up: counters.looked_up,
            earlier_buffers: counters.buffers,
            insight: Insight::default(),
            subscriber_input: Arc::default(),
            listening: Default::default(),
            handover,
            hands_over_readers: AtomicBool::new(false),
            proposal_lock: tokio::sync::Mutex::default(),
            file_lock: tokio::sync::Mutex::default(),
            access_version: Mutex::default(),
            http_warned_us: AtomicU64::new(0),
            pops_held_until_us: AtomicU64::new(0),
        });
        server.context.tunables.remembered().into_iter().for_each(|change| change.apply(&server.context));
        if let Some(standalone) = &server.context.standalone {
            standalone.apply_databases(&server);
            server.enforce_min_replicas();
            server.context.failovers.disconnect(server.clients.clone());
        }
        server
    }

    /// Returns true if the user's port of standalone mode replies LOADING: the node is importing an RDB file, or it is loading saved
    /// keys or an append-only log whose keyspace no other node serves.
    pub fn is_loading(&self) -> bool {
        let context = &self.context;
        let is_served = || {
            let partition = saving::rdb::default_partition(&self.storage);
            partition.is_some_and(|partition| context.topology.load().primary(partition).is_some())
        };
        context.standalone.as_ref().is_some_and(|standalone| {
            standalone.saving.is_importing() || saving::status(&self.storage).is_loading && !is_served()
        })
    }

    /// Returns true while the keys are a part of a Redis's snapshot. All RESP ports then reply LOADING, also on open connections.
    #[inline]
    pub(crate) fn is_resyncing(&self) -> bool {
        self.context.standalone.as_ref().is_some_and(|standalone| standalone.saving.is_resyncing())
    }

    /// Returns the counts of commands, errors and connections since the process started.
    pub fn stats(&self) -> Counts<'_> {
        self.stats.cumulative()
    }

    /// Returns what each command and script across slots has cost.
    pub fn cross_slot_usage(&self) -> Vec<crate::stats::CrossSlotRow> {
        self.stats.cross_slot.rows()
    }

    /// Returns the number of connected clients.
    pub fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// Returns the sessions of all connected clients.
    pub fn sessions(&self) -> Vec<Arc<Session>> {
        self.clients.all()
    }

    /// Returns the maximum number of clients that may be connected.
    pub fn max_clients(&self) -> usize {
        self.context.tunables.max_clients()
    }

    /// Leaves the connections of local readers open when this server stops. Call it only if another server will follow.
    pub fn hand_over_readers_at_stop(&self) {
        self.hands_over_readers.store(true, Relaxed);
    }

    /// Serves a listener's connections until `shutdown` becomes true or its sender is dropped.
    ///
    /// After that no new request is started, the replies to those in progress are written, and all of the listener's connections
    /// are closed before this returns. Dropping the future instead closes them at once.
    pub fn serve(
        self: Arc<Self>,
        kind: ListenerKind,
        mut listener: Box<dyn Listener>,
        mut shutdown: watch::Receiver<bool>,
    ) -> Pending<'static, ()> {
        Box::pin(async move {
            if let Ok(addr) = listener.local_addr() {
                self.listening[kind as usize].get_or_init(|| addr);
            }
            let mut connections = JoinSet::new();
            let mut arriving = FuturesUnordered::new();
            // A `JoinSet` aborts its tasks when it is dropped, so the background task cannot outlive this future.
            let mut background = JoinSet::new();
            match kind {
                ListenerKind::Cluster => {
                    background.spawn(self.clone().copy_loaded_scripts());
                    background.spawn(self.clone().run_housekeeping())
                }
                ListenerKind::Proxy => {
                    self.remember_initial_primary();
                    background.spawn(self.clone().renew_broadcast_prefixes())
                }
            };
            loop {
                let accepted = tokio::select! {
                    biased;
                    _ = shutdown.wait_for(|stop| *stop) => break,
                    Some(suspended) = self.handover.next(), if kind == ListenerKind::Proxy => {
                        connections.spawn(suspended.resume(self.clone()).run());
                        continue;
                    }
                    Some(arrival) = arriving.next() => {
                        self.spawn_connection(&mut connections, kind, arrival);
                        continue;
                    }
                    accepted = listener.accept() => accepted,
                };
                match accepted {
                    // Connections that have not been admitted yet need a limit too.
                    Ok(incoming)
                        if kind == ListenerKind::Cluster
                            && self.member_count() > 1
                            && arriving.len() < MAX_ARRIVING =>
                    {
                        arriving.push(Arrival::read(incoming))
                    }
                    Ok(incoming) => self.spawn_connection(&mut connections, kind, Arrival::unread(incoming)),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_BACKOFF).await;
                    }
                }
                while let Some(ended) = connections.try_join_next() {
                    if let Err(error) = ended {
                        tracing::error!(%error, "a connection's task failed");
                    }
                }
            }

            drop((listener, arriving));
            self.clients.request_stop(kind);
            background.shutdown().await;
            while tokio::time::timeout(SHUTDOWN_GRACE, async {
                while connections.join_next().await.is_some() {}
            })
            .await
            .is_err()
            {
                // Cutting off a script would leave half of its writes in a replica that is then retained or saved. The script's own
                // time limit bounds the wait.
                if !self.handover.has_unfinished_writes(Some(&self.context.engine)) {
                    connections.shutdown().await;
                }
            }
        })
    }

    /// Waits until other nodes' proxies have stopped sending requests, and their transactions have ended. If a connection closed under
    /// a request, its proxy could not know that it was never executed, and would fail a client of a healthy node.
    pub fn wait_for_quiet_proxies(&self) -> Pending<'_, ()> {
        let is_active = |client: &Arc<Session>| {
            client.is_from_proxy.load(Relaxed)
                && !client.is_blocked()
                && Duration::from_micros(client.idle_us(self.context.clock.mono_us())) < PROXY_QUIET_TIME
        };
        let quiet = async move {
            while self.clients.all().iter().any(is_active) {
                tokio::time::sleep(PROXY_QUIET_TIME / 4).await;
            }
        };
        Box::pin(async move {
            let _ = tokio::time::timeout(MAX_PROXY_WAIT, quiet).await;
            self.forwarded_transactions.drain().await;
        })
    }

    fn member_count(&self) -> usize {
        self.context.meta.published().state.nodes().len()
    }

    /// Starts the task of a new connection, or rejects the client because of protected mode or a connection limit.
    fn spawn_connection(self: &Arc<Self>, tasks: &mut JoinSet<()>, kind: ListenerKind, arrival: Arrival) {
        let class = if arrival.is_internal() {
            ConnectionClass::Internal { members: self.member_count() as u16 }
        } else {
            ConnectionClass::Client
        };
        let Incoming { stream, addr, local_addr, descriptors, .. } = arrival.incoming;
        if auth::is_denied(&self.context, kind, addr) {
            self.stats.count_rejected_connection();
            tasks.spawn(connection::reject_connection(stream, auth::DENIED.to_owned()));
            return;
        }
        let now_us = self.context.clock.mono_us();
        let standalone = self.context.standalone.as_ref().filter(|_| kind == ListenerKind::Proxy);
        let sentinel = standalone.filter(|standalone| {
            local_addr.is_some_and(|local_addr| local_addr.port() == standalone.settings().sentinel_port)
        });
        // Clients of `sentinel-port` may need no password, so they must not be able to lock the others out.
        let is_crowded =
            sentinel.is_some_and(|standalone| standalone.sentinel.client_count() > self.max_clients() / 2);
        let local_addr = local_addr.or(self.listening[kind as usize].get().copied()).unwrap_or(addr);
        let registration =
            self.clients.register(class, if is_crowded { 0 } else { self.max_clients() }, |id| {
                let mut session = Session::new(id, kind, addr, local_addr, now_us);
                session.class = class;
                session.is_on_sentinel_port = sentinel.is_some();
                session.has_renamed_commands =
                    sentinel.is_none() && !self.context.access_config.renames.is_empty();
                session.expects_replicas = standalone
                    .is_some_and(|standalone| standalone.sentinel.expects_replicas(addr.ip(), now_us));
                session
            });
        let admitted = registration.ok_or_else(|| "ERR max number of clients reached".to_owned()).and_then(
            |registration| {
                // If no authentication is required, a client starts as the default user, within that tenant's limits.
                if let Some(anonymous) = auth::initial_identity(&self.context, &registration.session) {
                    registration
                        .session
                        .authenticate_as(anonymous)
                        .map_err(|over_quota| over_quota.to_string())?;
                    // A change of the default user may have passed this client while it had no identity yet.
                    self.revalidate(&registration.session);
                }
                Ok(registration)
            },
        );
        match admitted {
            Ok(registration) => {
                self.stats.count_connection();
                registration
                    .session
                    .set_pubsub_limit(lock(&self.context.tunables.output_limits).pubsub.hard_bytes);
                if let Some(descriptors) = descriptors {
                    registration.session.descriptors.get_or_init(|| descriptors);
                }
                tasks.spawn(Connection::new(self.clone(), registration, stream, arrival.input).run());
            }
            Err(error) => {
                self.stats.count_rejected_connection();
                tasks.spawn(connection::reject_connection(stream, error));
            }
        }
    }

    /// Kills a client that keeps sending requests, beyond `client-query-buffer-limit`, without reading its replies.
    pub(crate) fn close_over_query_limit(&self, session: &Session, limit: usize) {
        tracing::warn!(
            client = %session.addr, client_query_buffer_limit = limit,
            "closing a client that exceeded the query buffer limit without reading its replies"
        );
        self.stats.count_query_buffer_disconnection();
        session.kill();
    }

    /// Logs that an HTTP request arrived on a RESP port, at most once a minute.
    pub(crate) fn warn_of_http(&self, session: &Session) {
        let now_us = self.context.clock.mono_us().max(1);
        let last_us = self.http_warned_us.load(Relaxed);
        if last_us > 0 && now_us.saturating_sub(last_us) < HTTP_WARNING_INTERVAL_US {
            return;
        }
        self.http_warned_us.store(now_us, Relaxed);
        tracing::warn!(
            client = %session.addr,
            "an HTTP request came to the RESP port, possibly from a web page that tries to run commands: the connection was \
             closed, and nothing was executed"
        );
    }

    /// The periodic housekeeping task: samples rates, expires time-limited state, and closes connections that have timed out.
    async fn run_housekeeping(self: Arc<Self>) {
        let activity = &self.context.engine.activity;
        loop {
            activity.next_tick(TICK).await;
            let now_us = self.context.clock.mono_us();
            self.stats.sample(now_us);
            self.collector.expire(now_us);
            self.context.tracking.remote.expire(now_us);
            if self.pauses.is_any() {
                activity.record_at(now_us);
                self.expire_pauses();
            }
            self.proxy.refresh_settings();
            self.follow_rollout();
            self.enforce_min_replicas();
            self.tend_sentinel_clients(now_us);
            self.cursors.expire(now_us);
            self.stats.memory.sample(&self.context.engine.memory);
            let clients = self.revalidate_users();
            self.clients.take_sample(&clients);
            self.enforce_memory_limits(&clients, now_us);

            let idle_timeout_us = self.context.tunables.timeout_s().saturating_mul(1_000_000);
            let has_timed_out = |client: &&Arc<Session>| {
                // Subscribers, monitors and consumers of a shared-memory ring are active without sending anything. Another node's proxy
                // times its own clients out, and may be about to use the connection, or be in the middle of a script.
                let is_idle = idle_timeout_us > 0
                    && client.idle_us(now_us) > idle_timeout_us
                    && !self.is_on_internal_port(client)
                    && !client.is_from_proxy.load(Relaxed)
                    && client.ring.load().is_none()
                    && !client.is_subscriber.load(Relaxed)
                    && !client.is_monitor.load(Relaxed);
                is_idle || client.stalled_for_us(now_us) > STALL_TIMEOUT_US
            };
            clients.iter().filter(has_timed_out).for_each(|client| client.kill());
        }
    }

    /// Returns true for a connection to the internal port of standalone mode. Other nodes forward the commands of many clients
    /// through it, and apply the limits for clients themselves.
    fn is_on_internal_port(&self, client: &Session) -> bool {
        client.listener == ListenerKind::Cluster && self.context.is_standalone()
    }

    /// Disconnects the clients that exceed `client-output-buffer-limit` or `maxmemory-clients`.
    fn enforce_memory_limits(&self, clients: &[Arc<Session>], now_us: u64) {
        let tunables = &self.context.tunables;
        let output_limits = *lock(&tunables.output_limits);
        let limited: Vec<&Arc<Session>> = clients
            .iter()
            .filter(|client| !self.is_on_internal_port(client) && !client.is_shared_by_proxy())
            .collect();
        limited.iter().for_each(|client| ClientLimits::enforce_output_limit(client, &output_limits, now_us));
        if let Some(limit_bytes) = tunables.client_memory_limit().bytes(tunables.host_limit_bytes()) {
            self.client_limits.evict_largest(&limited, &self.context.channels.message_memory, limit_bytes);
        }
    }
}
