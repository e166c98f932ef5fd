//! Sends metrics, the events of incidents and of learning, and spans to other monitoring systems.
//!
//! ```text
//! Exporters::offer --> Delivery: durable queue, batches, retries --> Transport: HTTP
//!                          '--> Exporter: the body and headers of a request
//! ```
//! Each vendor has a file with one [`Exporter`] for each of its APIs. Every exporter gets its own queue and task, so a
//! slow or failing API delays no other.

mod api;
mod aws;
mod breaker;
mod cloudwatch;
mod credentials;
mod datadog;
mod delivery;
mod error;
#[cfg(test)]
mod fixtures;
mod item;
mod newrelic;
mod otlp;
mod proxy;
mod reason;
mod transport;
mod webhook;

pub(crate) use delivery::ExportStatus;
pub(crate) use item::Item;

use crate::{
    config::{Config, Destination},
    series::{Signals, UnixSeconds},
    store::Store,
};
use api::{Exporter, Header};
use delivery::{Delivery, Pipeline};
use error::{ExportError, SetupError};
use item::{DataPoint, Record};
use std::{sync::Arc, time::Duration};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout_at},
};
use transport::Http;

/// The number of unsent items that are kept for one API. Beyond it, the oldest are dropped.
pub(crate) const QUEUE_CAPACITY: usize = 100_000;

/// How often `flush` checks whether the queues have drained.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The exporters of all configured destinations.
pub(crate) struct Exporters {
    /// In the order of the configuration file.
    pipelines: Vec<Arc<dyn Pipeline>>,
    takes_spans: bool,
}

impl Exporters {
    /// Creates the exporters, and opens their queues with the items that an earlier process did not send. The queues
    /// of destinations that are no longer configured are deleted.
    ///
    /// # Errors
    /// Fails if a URL is invalid or insecure, or if credentials or CA certificates cannot be read.
    pub(crate) fn new(config: &Config, store: &Store) -> Result<Exporters, SetupError> {
        let exporters = Exporters { pipelines: Vec::new(), takes_spans: false };
        let mut registry = Registry { config, store, exporters, queue_names: Vec::new() };
        for destination in &config.destinations {
            match destination {
                Destination::Otlp(settings) => otlp::register(settings, &mut registry)?,
                Destination::Datadog(settings) => datadog::register(settings, &mut registry)?,
                Destination::NewRelic(settings) => newrelic::register(settings, &mut registry)?,
                Destination::CloudWatch(settings) => cloudwatch::register(settings, &mut registry)?,
                Destination::Webhook(settings) => webhook::register(settings, &mut registry)?,
            }
        }
        store.retain_queues(&registry.queue_names);
        Ok(registry.exporters)
    }

    /// Starts the tasks that send queued items. They run until they are aborted.
    pub(crate) fn spawn(&self, tasks: &mut JoinSet<()>) {
        for pipeline in &self.pipelines {
            tasks.spawn(pipeline.clone().run());
        }
    }

    /// Queues an item for every API that accepts it. Never blocks.
    pub(crate) fn offer(&self, item: Item) {
        if matches!(&item, Item::Point(point) if !point.series.metric.is_exported()) {
            return;
        }
        for pipeline in &self.pipelines {
            pipeline.offer(&item);
        }
    }

    /// Queues the exported metrics of one poll.
    pub(crate) fn offer_signals(&self, at: UnixSeconds, signals: &Signals) {
        for (series, sample) in signals.iter() {
            self.offer(Item::Point(DataPoint { at, series: series.clone(), value: sample.value }));
        }
    }

    /// Returns true if any API accepts spans. A node hands each span out only once, so `ops` must not collect spans
    /// that it would discard.
    pub(crate) fn takes_spans(&self) -> bool {
        self.takes_spans
    }

    pub(crate) fn statuses(&self) -> Vec<ExportStatus> {
        self.pipelines.iter().map(|pipeline| pipeline.status()).collect()
    }

    /// Returns the number of items that all APIs together have dropped since the process started.
    pub(crate) fn dropped(&self) -> u64 {
        self.statuses().iter().map(|status| status.dropped).sum()
    }

    /// Waits until every API has received its items or is failing, and logs what remains queued. The tasks that
    /// `spawn` started must still be running.
    pub(crate) async fn flush(&self, deadline: Instant) {
        let drained = async {
            while self.statuses().iter().any(|status| status.waiting > 0 && status.error.is_none()) {
                sleep(FLUSH_POLL_INTERVAL).await;
            }
        };
        // What misses the deadline stays in the queues.
        let _ = timeout_at(deadline, drained).await;
        for ExportStatus { name, waiting, dropped, .. } in self.statuses() {
            if waiting + dropped > 0 {
                tracing::warn!(name, waiting, dropped, "shutting down with items that were not exported");
            }
        }
    }
}

/// Collects the exporters of each vendor, and gives each its queue and transport.
struct Registry<'a> {
    config: &'a Config,
    store: &'a Store,
    exporters: Exporters,
    queue_names: Vec<String>,
}

impl Registry<'_> {
    fn add<E: Exporter>(&mut self, exporter: E) -> Result<(), SetupError> {
        let api = exporter.api();
        let failed = |cause: ExportError| SetupError { name: api.name, cause };
        let transport =
            Http::new(&api.url, api.has_credentials, self.config.ca_file.as_deref()).map_err(failed)?;
        // Unreadable credentials are reported now instead of with the first request.
        check_headers(&exporter, &transport).map_err(failed)?;
        let queue_name = self.queue_name(api.name);
        let queue = self.store.queue(&queue_name, QUEUE_CAPACITY);
        self.queue_names.push(queue_name);
        let delivery = Delivery::new(Box::new(exporter), queue, Box::new(transport), crate::now);
        self.exporters.pipelines.push(Arc::new(delivery));
        self.exporters.takes_spans |= E::Record::IS_SPAN;
        Ok(())
    }

    /// Names a queue by its API and its position among the destinations of the same vendor. The URL is not part of the
    /// name, so items that are waiting because of a wrong URL are sent once it is corrected.
    fn queue_name(&self, api_name: &str) -> String {
        let earlier = self.exporters.statuses().iter().filter(|status| status.name == api_name).count();
        format!("export {api_name} {}", earlier + 1)
    }
}

fn check_headers(exporter: &impl Exporter, transport: &Http) -> Result<(), ExportError> {
    let headers = exporter.sample_headers()?;
    headers.iter().try_for_each(Header::validate)?;
    let authorizations = headers.iter().filter(|header| header.is_authorization()).count();
    if authorizations + usize::from(transport.has_authorization()) > 1 {
        return Err(ExportError::SeveralAuthorizations);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
