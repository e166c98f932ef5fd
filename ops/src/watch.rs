//! [`Ops`]: the state that the parts share, and the loop that polls the cluster and passes the result to each of them.

use crate::{
    audit::ConsoleAudit,
    config::Config,
    connection::Connection,
    exporter::{Exporters, Item},
    incident::{self, Incidents, Observation},
    learning::{self, Learning},
    markers::Marker,
    measure,
    metrics::ConsoleMetrics,
    rollouts::Rollouts,
    savings::{self, Savings},
    series::{Metric, Signals, TimeRange, UnixSeconds},
    snapshot::{Cluster, Snapshot},
    store::Store,
    web::{self, access::ConsoleOptions},
};
use futures_util::future::BoxFuture;
use predis_client::AdminChannel;
use predis_proto::admin::Span;
use predis_types::lock;
use std::{
    error::Error,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval},
};

/// How long the exporters may keep sending after a stop was requested. What remains is sent after the next start.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Why `ops` cannot start. The message names the file or the setting.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct OpenError(Box<dyn Error + Send + Sync>);

/// The result of the latest poll.
#[derive(Default)]
pub(crate) struct Poll {
    /// The last snapshot that could be taken, which is an earlier one if this poll failed.
    pub(crate) snapshot: Arc<Snapshot>,
    /// Empty if this poll failed.
    pub(crate) signals: Signals,
    /// Why no node could be queried.
    pub(crate) error: Option<String>,
}

/// Watches one cluster.
pub struct Ops {
    pub(crate) cluster: Cluster,
    pub(crate) config: Config,
    pub(crate) poll_interval: Duration,
    pub(crate) store: Store,
    pub(crate) incidents: Mutex<Incidents>,
    pub(crate) exporters: Exporters,
    pub(crate) learning: Learning,
    pub(crate) rollouts: Rollouts,
    pub(crate) savings: Savings,
    pub(crate) audit: ConsoleAudit,
    pub(crate) metrics: ConsoleMetrics,
    connection: Connection,
    latest: Mutex<Arc<Poll>>,
}

impl Ops {
    /// Opens the store beside `state_file`, and imports that file if an earlier release has written it.
    ///
    /// # Errors
    /// If the store or the file cannot be read, or an exporter is misconfigured.
    pub fn open(
        cluster: Cluster,
        config: Config,
        state_file: &Path,
        poll_interval: Duration,
    ) -> Result<Arc<Ops>, OpenError> {
        let store = Store::open(state_file).map_err(|error| OpenError(error.into()))?;
        Ops::with_store(cluster, config, store, poll_interval)
    }

    /// Like [`Ops::open`], but keeps nothing across a restart.
    ///
    /// # Errors
    /// If an exporter is misconfigured.
    pub fn in_memory(
        cluster: Cluster,
        config: Config,
        poll_interval: Duration,
    ) -> Result<Arc<Ops>, OpenError> {
        Ops::with_store(cluster, config, Store::in_memory(), poll_interval)
    }

    fn with_store(
        cluster: Cluster,
        config: Config,
        store: Store,
        poll_interval: Duration,
    ) -> Result<Arc<Ops>, OpenError> {
        let legacy = store.take_legacy();
        let ops = Ops {
            exporters: Exporters::new(&config, &store).map_err(|error| OpenError(error.into()))?,
            incidents: Mutex::new(Incidents::open(&store, legacy.as_ref())),
            learning: Learning::open(&store),
            rollouts: Rollouts::open(&store),
            savings: Savings::open(&store, legacy.as_ref()),
            audit: ConsoleAudit::open(&store),
            connection: Connection::open(&store, legacy.as_ref()),
            metrics: ConsoleMetrics::new(),
            latest: Mutex::default(),
            cluster,
            config,
            poll_interval,
            store,
        };
        ops.store.finish_import();
        Ok(Arc::new(ops))
    }

    /// Fills the Savings page with prices that it labels as examples, for a demonstration.
    pub fn use_example_prices(&self) {
        self.savings.use_example_prices();
    }

    /// Polls the cluster and serves the console until `stop` completes.
    pub fn run(
        self: Arc<Self>,
        listener: TcpListener,
        console: ConsoleOptions,
        stop: BoxFuture<'_, ()>,
    ) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut tasks = JoinSet::new();
            self.exporters.spawn(&mut tasks);
            self.metrics.set_tls(console.tls.clone());
            tasks.spawn(web::serve(self.clone(), listener, console));
            tokio::select! {
                () = self.poll_forever() => {}
                () = stop => {}
            }
            self.exporters.flush(Instant::now() + FLUSH_TIMEOUT).await;
            tasks.shutdown().await;
            self.store.close().await;
        })
    }

    pub(crate) fn latest(&self) -> Arc<Poll> {
        lock(&self.latest).clone()
    }

    /// Returns the gRPC address of the node that replied last.
    pub(crate) fn admin_addr(&self) -> String {
        self.connection.current().map_or_else(|| self.cluster.addr.clone(), |node| node.addr)
    }

    /// Returns the channel to that node. It carries the token of `ops`, so it must not be used on behalf of a viewer.
    pub(crate) fn admin_channel(&self) -> Option<AdminChannel> {
        self.connection.current().map(|node| node.channel)
    }

    /// Returns the events of all kinds within a range, in no particular order.
    pub(crate) fn markers(&self, range: TimeRange) -> Vec<Marker> {
        let now = crate::now();
        let mut markers = lock(&self.incidents).markers(range, now);
        markers.extend(self.learning.markers(range, now));
        markers.extend(self.rollouts.markers(range, now));
        markers
    }

    async fn poll_forever(&self) {
        let mut ticks = interval(self.poll_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut lease = incident::Lease::default();
        loop {
            ticks.tick().await;
            let poll = self.poll().await;
            self.report_incidents();
            incident::remediate(self, &mut lease).await;
            self.report_incidents();
            if poll.error.is_none() {
                self.follow_changes(&poll.snapshot).await;
            }
        }
    }

    /// Records what a snapshot shows about learning and rollouts, and logs and exports the new events of learning.
    async fn follow_changes(&self, snapshot: &Snapshot) {
        // Further calls need a Raft majority. Without one they would only time out, and delay the next poll.
        if let Some(channel) = self.admin_channel().filter(|_| snapshot.has_lease()) {
            tokio::join!(
                self.learning.observe(&channel, snapshot),
                self.rollouts.observe(&channel, snapshot)
            );
        } else {
            self.learning.observe_without_majority(snapshot);
        }
        for event in self.learning.take_events() {
            tracing::info!(cause = %event.step.name(), tenant = event.tenant, "{}", event.text);
            self.exporters.offer(Item::Event(event.into()));
        }
    }

    /// Takes a snapshot, records and exports its signals, and updates the incidents.
    async fn poll(&self) -> Arc<Poll> {
        let started = Instant::now();
        let previous = self.latest().snapshot.clone();
        let on_span = self
            .exporters
            .takes_spans()
            .then_some(|span: &Span| self.exporters.offer(Item::Span(span.into())));
        let poll = Arc::new(match self.connection.take_snapshot(&self.cluster, &previous, on_span).await {
            Ok(snapshot) => {
                let mut signals = measure::signals(&previous, &snapshot);
                learning::measure(&previous, &snapshot, &mut signals);
                savings::measure(&previous, &snapshot, &mut signals);
                Poll { snapshot: Arc::new(snapshot), signals, error: None }
            }
            Err(error) => {
                Poll { snapshot: previous.clone(), signals: Signals::default(), error: Some(error) }
            }
        });
        self.metrics.count_poll(started.elapsed(), poll.error.is_none());

        let at = crate::now();
        self.store.history().record(at, &poll.signals);
        let snapshot = poll.error.as_deref().map_or(Ok(&*poll.snapshot), Err);
        let observation = Observation { at, snapshot, previous: &previous, signals: &poll.signals };
        lock(&self.incidents).observe(observation, &self.config.rule);
        *lock(&self.latest) = poll.clone();
        self.exporters.offer_signals(at, &poll.signals);
        self.export_own_signals(at);
        poll
    }

    /// Exports the series about `ops` itself, which exist even while the cluster does not reply.
    fn export_own_signals(&self, at: UnixSeconds) {
        let mut signals = Signals::new(self.poll_interval.as_secs_f64());
        signals.set(Metric::OpenIncidents.id(), lock(&self.incidents).open_count() as f64);
        signals.set(Metric::ExportDropped.id(), self.exporters.dropped() as f64);
        self.exporters.offer_signals(at, &signals);
    }

    /// Logs and exports the new entries of the incidents' timelines.
    fn report_incidents(&self) {
        let events = lock(&self.incidents).take_events();
        for event in events {
            tracing::warn!(cause = %event.cause, subject = event.subject, "{}", event.text);
            self.exporters.offer(event.into());
        }
    }
}
