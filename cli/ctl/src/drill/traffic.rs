//! The drill's traffic: an application that reads keys at a steady rate, and stores those that it misses.

use anyhow::anyhow;
use futures_util::future::try_join_all;
use predis_cli_common::failure::Failure;
use predis_client::{CallError, Client};
use predis_learn::drill::{READS_PER_SECOND, VALUE_BYTES, Workload};
use std::{
    cell::Cell,
    time::{Duration, Instant},
};
use tokio::time::MissedTickBehavior;

/// The number of reads that are sent at once.
const BATCH_READS: u64 = 40;
const BATCH_INTERVAL: Duration = Duration::from_millis(1_000 * BATCH_READS / READS_PER_SECOND);

/// How long every batch may fail. A failover takes far less.
const MAX_OUTAGE: Duration = Duration::from_secs(20);

/// The reads since the traffic began.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    reads: u64,
    hits: u64,
}

impl Counts {
    pub(super) fn hit_ratio_since(self, earlier: Counts) -> f64 {
        (self.hits - earlier.hits) as f64 / (self.reads - earlier.reads).max(1) as f64
    }
}

pub(super) struct Traffic {
    client: Client,
    workload: Cell<Workload>,
    counts: Cell<Counts>,
}

impl Traffic {
    pub(super) fn new(client: Client) -> Traffic {
        Traffic { client, workload: Cell::new(Workload::Jobs), counts: Cell::default() }
    }

    pub(super) fn switch_to(&self, workload: Workload) {
        self.workload.set(workload);
    }

    pub(super) fn counts(&self) -> Counts {
        self.counts.get()
    }

    /// Waits for the next `reads` reads, and returns their hit ratio.
    pub(super) async fn measure(&self, reads: u64) -> f64 {
        let before = self.counts();
        while self.counts().reads < before.reads + reads {
            tokio::time::sleep(BATCH_INTERVAL / 2).await;
        }
        self.counts().hit_ratio_since(before)
    }

    /// Sends the traffic. It returns only if the cluster keeps failing.
    pub(super) async fn send(&self) -> Failure {
        let mut ticks = tokio::time::interval(BATCH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut succeeded_at = Instant::now();
        loop {
            ticks.tick().await;
            match self.send_batch().await {
                Ok(()) => succeeded_at = Instant::now(),
                Err(error) if succeeded_at.elapsed() >= MAX_OUTAGE => {
                    return Failure::failed(anyhow!("the drill's reads and writes keep failing: {error}"));
                }
                Err(_) => {}
            }
        }
    }

    async fn send_batch(&self) -> Result<(), CallError> {
        let Counts { reads, hits } = self.counts();
        let workload = self.workload.get();
        let keys: Vec<String> = (reads..reads + BATCH_READS).map(|read| workload.key(read)).collect();
        let values = try_join_all(keys.iter().map(|key| self.client.get(key))).await?;
        let missed: Vec<&String> =
            keys.iter().zip(&values).filter(|(_, value)| value.is_none()).map(|(key, _)| key).collect();
        try_join_all(missed.iter().map(|key| self.client.set(key, [b'v'; VALUE_BYTES]))).await?;
        self.counts
            .set(Counts { reads: reads + BATCH_READS, hits: hits + BATCH_READS - missed.len() as u64 });
        Ok(())
    }
}
