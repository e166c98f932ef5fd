//! Gets the historical share of a search's training data. Whatever goes wrong with the access logs is logged, and the search
//! continues without them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use predis_client::AdminChannel;
use predis_model::sample::Summary;
use predis_model::search::{History, HistoryRequest, HistorySource, Recording};
use predis_proto::admin::{ListTenantsRequest, tenants_client::TenantsClient};
use tokio::sync::Semaphore;

use super::on_thread;
use crate::members::reply_to;

/// A search waits this long for the access logs, whose disk may hang.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// The access logs of a trainer.
#[derive(Clone)]
pub(crate) struct AccessLogs {
    source: Arc<dyn HistorySource>,
    /// The reading thread holds the only permit, so that threads do not pile up on a disk that hangs.
    reader: Arc<Semaphore>,
    timeout: Duration,
}

/// Estimates the number of keys in a tenant's cache on all nodes, from the share that one node samples.
fn cache_keys(summaries: &BTreeMap<u64, Summary>, recordings: &BTreeMap<u64, Recording>) -> u64 {
    let of_node =
        |(node, recording): (&u64, &Recording)| summaries[node].entries as f64 / recording.sampled_share();
    let mean = recordings.iter().map(of_node).sum::<f64>() / recordings.len() as f64;
    (mean * summaries.values().filter(|summary| summary.entries > 0).count() as f64) as u64
}

impl AccessLogs {
    pub(crate) fn new(source: Arc<dyn HistorySource>) -> AccessLogs {
        AccessLogs { source, reader: Arc::new(Semaphore::new(1)), timeout: READ_TIMEOUT }
    }

    /// Returns what the logs show of a tenant's traffic before the part of `recordings` on which candidates are scored.
    pub(super) async fn history(
        &self,
        channel: AdminChannel,
        tenant: &str,
        summaries: &BTreeMap<u64, Summary>,
        recordings: &BTreeMap<u64, Recording>,
    ) -> Option<History> {
        let read = async {
            let listed = reply_to(TenantsClient::new(channel).list(ListTenantsRequest {})).await;
            let tenants = listed.map_err(|error| error.to_string())?.tenants;
            let found = tenants.iter().find(|known| known.name == tenant).ok_or("the tenant was removed")?;
            let request = HistoryRequest {
                tenant_id: found.id,
                created_at_ms: found.created_at_ms,
                cache_keys: cache_keys(summaries, recordings),
                held_out_ms: recordings.values().map(Recording::held_out_ms).max().unwrap_or(0),
            };
            self.read(tenant.to_owned(), request).await
        };
        read.await
            .inspect(|History { requests, intervals, .. }| {
                tracing::info!("tenant {tenant}: read {requests} requests ({intervals} reuse intervals) from the access logs");
            })
            .inspect_err(|reason| tracing::warn!("tenant {tenant}: training without the access logs: {reason}"))
            .ok()
    }

    async fn read(&self, tenant: String, request: HistoryRequest) -> Result<History, String> {
        let permit = self.reader.clone().try_acquire_owned().map_err(|_| "an earlier read has not ended")?;
        let source = self.source.clone();
        let reading = on_thread("access-logs", move || {
            let _permit = permit;
            source.read(&request, &mut |problem| tracing::warn!("tenant {tenant}: {problem}"))
        });
        let late = |_| format!("they were not read within {:?}", self.timeout);
        tokio::time::timeout(self.timeout, reading).await.map_err(late)??
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    /// A disk that hangs until the test lets it continue.
    struct Hanging(Barrier);

    impl HistorySource for Hanging {
        fn read(&self, _: &HistoryRequest, _: &mut dyn FnMut(String)) -> Result<History, String> {
            self.0.wait();
            Err("no logs".to_owned())
        }
    }

    #[tokio::test]
    async fn a_disk_that_hangs_holds_up_one_thread_and_no_search() {
        let disk = Arc::new(Hanging(Barrier::new(2)));
        let logs = AccessLogs { timeout: Duration::from_millis(10), ..AccessLogs::new(disk.clone()) };
        let request = HistoryRequest { tenant_id: 0, created_at_ms: 0, cache_keys: 1, held_out_ms: 0 };
        for reason in ["they were not read within 10ms", "an earlier read has not ended"] {
            assert_eq!(logs.read("shop".to_owned(), request).await.unwrap_err(), reason);
        }
        disk.0.wait();
        assert!(logs.reader.acquire().await.is_ok());
    }
}
