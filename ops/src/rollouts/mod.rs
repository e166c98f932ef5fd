//! Follows the cluster's rollouts. The cluster keeps only the latest one, and only its leader has the health gate's figures, so
//! both are copied into the store.

mod gate;
mod record;
mod routes;
#[cfg(test)]
mod tests;

pub(crate) use routes::routes;

use crate::{
    markers::Marker,
    series::{TimeRange, UnixSeconds},
    snapshot::{Snapshot, with_timeout},
    store::{Store, Table},
};
use gate::{Evaluation, Evaluations};
use predis_client::AdminChannel;
use predis_proto::admin::{self, GateReply, GateRequest, StatusReply, rollouts_client::RolloutsClient};
use predis_types::lock;
use record::{Record, StrikeRule};
use std::sync::Mutex;
use tonic::{Code, Status};

/// The number of rollouts that are kept.
const MAX_ROLLOUTS: usize = 20;

/// The current and past rollouts.
pub(crate) struct Rollouts {
    store: Store,
    table: Table<Record>,
    state: Mutex<State>,
}

struct State {
    /// The id of the cluster that was last seen. Rollouts are numbered within a cluster.
    cluster: String,
    /// Oldest first.
    records: Vec<Record>,
}

impl State {
    fn of_cluster(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.iter().filter(|record| record.cluster == self.cluster)
    }

    fn find_mut(&mut self, number: u64) -> Option<&mut Record> {
        self.records.iter_mut().find(|record| record.cluster == self.cluster && record.number == number)
    }
}

impl Rollouts {
    pub(crate) fn open(store: &Store) -> Rollouts {
        let table: Table<Record> = store.table("rollouts");
        let mut records: Vec<Record> = table.load().into_iter().map(|(_, record)| record).collect();
        records.sort_by(|a, b| a.began().total_cmp(&b.began()));
        let cluster = records.last().map(|record| record.cluster.clone()).unwrap_or_default();
        Rollouts { store: store.clone(), table, state: Mutex::new(State { cluster, records }) }
    }

    /// Records the snapshot's rollout, and fetches what the gate has evaluated since the last poll.
    pub(crate) async fn observe(&self, channel: &AdminChannel, snapshot: &Snapshot) {
        self.update(&snapshot.status, snapshot.rollout.as_ref());
        let Some(record) = snapshot.rollout.as_ref().and_then(|rollout| self.get(rollout.number)) else {
            return;
        };
        if !record.has_final_evaluations {
            let request = GateRequest { after_ms: record.evaluated_until_ms };
            let reply = with_timeout(RolloutsClient::new(channel.clone()).gate(request)).await;
            self.add_evaluations(&record, reply);
        }
    }

    /// Returns the markers of the rollouts that overlap `range`.
    pub(crate) fn markers(&self, range: TimeRange, now: UnixSeconds) -> Vec<Marker> {
        let state = lock(&self.state);
        let markers = state.of_cluster().flat_map(|record| record.markers(now));
        markers.filter(|marker| range.overlaps(marker.at, marker.until.unwrap_or(marker.at))).collect()
    }

    /// Records the present state of the cluster's latest rollout.
    fn update(&self, status: &StatusReply, rollout: Option<&admin::Rollout>) {
        let mut state = lock(&self.state);
        state.cluster.clone_from(&status.cluster);
        let Some(rollout) = rollout else { return };
        if state.find_mut(rollout.number).is_none() {
            state.records.push(Record::new(&status.cluster, rollout.number));
        }
        let current = state.records.iter_mut().filter(|record| record.cluster == status.cluster);
        for record in current {
            record.update(rollout, status);
            self.table.put(record.key(), record);
        }
        let excess = state.records.len().saturating_sub(MAX_ROLLOUTS);
        for oldest in state.records.drain(..excess) {
            self.table.remove(oldest.key());
            Evaluations::of(&self.store, &oldest).clear();
        }
    }

    /// Stores the gate's reply to a request that was made when the rollout was as in `asked`.
    fn add_evaluations(&self, asked: &Record, reply: Result<GateReply, Status>) {
        let mut state = lock(&self.state);
        let Some(record) = state.find_mut(asked.number) else { return };
        match reply {
            Ok(reply) => {
                record.gate_error = None;
                record.has_final_evaluations = asked.phase.is_over();
                record.strike_rule =
                    Some(StrikeRule { strikes: reply.strikes_to_fail, windows: reply.windows });
                if reply.number == record.number
                    && let Some(last) = reply.evaluations.last()
                {
                    record.evaluated_until_ms = last.at_ms;
                    Evaluations::of(&self.store, record)
                        .add(reply.evaluations.into_iter().map(Evaluation::from));
                }
            }
            Err(error) if error.code() == Code::Unimplemented => {
                record.gate_error =
                    Some("the node runs an older release, which does not report them".to_owned());
            }
            Err(error) => record.gate_error = Some(error.message().to_owned()),
        }
        self.table.put(record.key(), record);
    }

    /// Returns the cluster's rollouts, newest first.
    fn list(&self) -> Vec<Record> {
        lock(&self.state).of_cluster().rev().cloned().collect()
    }

    fn get(&self, number: u64) -> Option<Record> {
        lock(&self.state).of_cluster().find(|record| record.number == number).cloned()
    }

    /// Returns the stored evaluations of a rollout, oldest first.
    fn evaluations(&self, record: &Record) -> Vec<Evaluation> {
        Evaluations::of(&self.store, record).load()
    }
}
