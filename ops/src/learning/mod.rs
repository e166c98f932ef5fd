//! What the cluster has learned: shadow policies, drift, models and their experiments.
//!
//! ```text
//!   metrics of each node --> readings --> measure: series
//!                               '-------> events: drift and fallbacks --.
//!   models, the trainer's reports ------> lineage, searches ------------+--> markers, views --> routes
//!                                                                       '--> feed: events for the exporters
//! ```
//! The cluster keeps only a model's present status, and forgets its origin when it is rejected. Events and lineage are
//! therefore kept in the store.

mod estimate;
mod events;
mod feed;
mod lineage;
mod measure;
mod readings;
mod routes;
mod searches;
#[cfg(test)]
mod tests;
mod views;

pub(crate) use feed::{LearningEvent, LearningStep};
pub(crate) use measure::measure;
pub(crate) use routes::routes;

use crate::{
    markers::Marker,
    series::{TimeRange, UnixSeconds},
    snapshot::{Snapshot, with_timeout},
    store::Store,
};
use events::Events;
use feed::Feed;
use lineage::Lineage;
use predis_client::AdminChannel;
use predis_model::drift::Thresholds;
use predis_proto::admin::{
    GetConfigReply, GetConfigRequest, ListExperimentsRequest, ListModelsRequest, ModelStatus,
    config_client::ConfigClient, models_client::ModelsClient,
};
use predis_types::lock;
use searches::Searches;
use serde::Serialize;
use std::sync::Mutex;
use tonic::Code;

/// The cluster setting that holds the thresholds of the drift tests.
const THRESHOLDS_SETTING: &str = "drift-thresholds";

/// Whether a trainer is at work on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Trainer {
    Active,
    Absent,
    /// No node has been asked yet, or the node runs a release that cannot tell.
    Unknown,
}

struct State {
    events: Events,
    lineage: Lineage,
    searches: Searches,
    feed: Feed,
    trainer: Trainer,
    /// `None` until the setting has been read.
    thresholds: Option<Thresholds>,
}

/// Follows a cluster's learning from poll to poll.
pub(crate) struct Learning(Mutex<State>);

impl Learning {
    pub(crate) fn open(store: &Store) -> Learning {
        Learning(Mutex::new(State {
            events: Events::open(store),
            lineage: Lineage::open(store),
            searches: Searches::open(store),
            feed: Feed::open(store),
            trainer: Trainer::Unknown,
            thresholds: None,
        }))
    }

    /// Records what has happened since the previous snapshot. What cannot be fetched now stays as it was.
    pub(crate) async fn observe(&self, channel: &AdminChannel, snapshot: &Snapshot) {
        self.start_feed(channel).await;
        let known = lock(&self.0).lineage.report_versions();
        let mut models = ModelsClient::new(channel.clone());
        let mut config = ConfigClient::new(channel.clone());
        let (reports, settings) = tokio::join!(
            with_timeout(models.experiments(ListExperimentsRequest { known })),
            with_timeout(config.get(GetConfigRequest {}))
        );

        let mut state = lock(&self.0);
        state.thresholds = settings.ok().as_ref().and_then(thresholds_in).or(state.thresholds);
        state.observe(snapshot);
        match reports {
            Ok(reply) => {
                state.trainer = if reply.has_trainer { Trainer::Active } else { Trainer::Absent };
                state.lineage.add_reports(&reply.reports, snapshot.at);
                state.searches.add(reply.searches);
            }
            Err(error) if error.code() == Code::Unimplemented => state.trainer = Trainer::Unknown,
            Err(error) => tracing::debug!("cannot fetch the reports on experiments: {}", error.message()),
        }
    }

    /// Records what a snapshot shows by itself. Nodes detect drift and change their policies without a Raft majority too.
    pub(crate) fn observe_without_majority(&self, snapshot: &Snapshot) {
        lock(&self.0).observe(snapshot);
    }

    /// Returns the events that no call has returned before, in this process or an earlier one, oldest first.
    pub(crate) fn take_events(&self) -> Vec<LearningEvent> {
        lock(&self.0).take_events()
    }

    /// On the first start with a store, tells the feed which models' steps are history. A snapshot's list would not do,
    /// because it is also empty if the call for it failed.
    async fn start_feed(&self, channel: &AdminChannel) {
        if lock(&self.0).feed.has_started() {
            return;
        }
        let mut models = ModelsClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
        match with_timeout(models.list(ListModelsRequest {})).await {
            Ok(reply) => lock(&self.0).feed.start(&reply.models),
            Err(error) => tracing::debug!("cannot list the models: {}", error.message()),
        }
    }

    /// Returns the events of all tenants in a range, oldest first.
    pub(crate) fn markers(&self, range: TimeRange, now: UnixSeconds) -> Vec<Marker> {
        lock(&self.0).markers(None, range, now)
    }
}

impl State {
    fn observe(&mut self, snapshot: &Snapshot) {
        self.events.observe(snapshot.at, &readings::read(snapshot), self.thresholds);
        self.lineage.update(&snapshot.models, snapshot.at);
    }

    fn take_events(&mut self) -> Vec<LearningEvent> {
        let mut events = self.events.take_new_drifts();
        for drift in &mut events {
            let is_in_production = |model: &&lineage::Model| {
                model.tenant == drift.tenant && model.status == ModelStatus::Production
            };
            drift.model =
                self.lineage.listed().into_iter().find(is_in_production).map(|model| model.id.clone());
        }
        events.extend(self.feed.take_new_steps(&self.lineage));
        events.sort_by(|first, second| first.at.total_cmp(&second.at));
        events
    }

    /// Returns the events of one tenant, or of all with their tenants' names, oldest first.
    fn markers(&self, tenant: Option<&str>, range: TimeRange, now: UnixSeconds) -> Vec<Marker> {
        let select = |(owner, mut marker): (&str, Marker)| {
            if tenant.is_some_and(|tenant| tenant != owner)
                || !range.overlaps(marker.at, marker.until.unwrap_or(marker.at))
            {
                return None;
            }
            if tenant.is_none() {
                marker.text = format!("Tenant {owner}: {}", marker.text);
            }
            Some(marker)
        };
        let all = self.events.markers(now).chain(self.lineage.markers()).chain(self.searches.markers());
        let mut markers: Vec<Marker> = all.filter_map(select).collect();
        markers.sort_by(|first, second| first.at.total_cmp(&second.at));
        markers
    }
}

fn thresholds_in(reply: &GetConfigReply) -> Option<Thresholds> {
    reply.settings.iter().find(|setting| setting.name == THRESHOLDS_SETTING)?.value.parse().ok()
}
