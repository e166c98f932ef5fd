//! The demo without the live view. Requests are sent one at a time and the node is killed between two of them, so the
//! same seed gives the same result.

use crate::{
    client::{Client, Served},
    cluster::Cluster,
    journal::{Journal, Severity},
    learning::Driven,
    recovery::{Recovered, observe},
    report::{Killed, LatencyReport, Measured, Outcome},
    score::{SHADOWS, Score, WINDOWS},
    shadows::Shadows,
    workload::{MAX_VALUE_BYTES, Source},
};
use predis_cli_common::failure::Failure;
use predis_load::latencies::Latencies;
use std::{
    sync::{Arc, mpsc::Receiver},
    time::Instant,
};

/// Which node dies when.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kill {
    /// Its place.
    pub(crate) index: usize,
    /// After how many requests.
    pub(crate) after_requests: u64,
}

/// A run on its way.
pub(crate) struct Headless<'a> {
    pub(crate) cluster: &'a mut dyn Cluster,
    pub(crate) source: Source,
    pub(crate) requests: u64,
    pub(crate) shadows: Shadows,
    pub(crate) kill: Kill,
    /// How it learns, if it does.
    pub(crate) learning: Option<Driven>,
    /// A bad model to be tried.
    pub(crate) sabotage: Option<String>,
    pub(crate) journal: &'a Arc<Journal>,
}

impl Headless<'_> {
    /// Sends all requests.
    pub(crate) async fn run(mut self) -> Result<Outcome, Failure> {
        let observer = self.cluster.observer();
        let mut client = Client::new(observer.clone(), MAX_VALUE_BYTES as usize).await;
        let (mut score, mut latencies) = (Score::default(), Latencies::default());
        let (mut retries, mut retries_before) = (0, 0);
        let mut death: Option<(Killed, Receiver<Recovered>)> = None;
        let began = Instant::now();
        while let Some(request) = self.source.next().map_err(Failure::failed)? {
            if score.total().requests == self.kill.after_requests {
                retries_before = retries;
                death = Some(self.kill());
            }
            self.shadows.request(&request);
            self.source.note_change(self.journal);
            let served = client.request(&request).await.map_err(Failure::failed)?;
            let Served { hit, latency, retries: more } = served;
            latencies.record(latency);
            retries += more;
            score.count(hit, self.shadows.hits());
            self.mark(&mut score);
            let requests = score.total().requests;
            if let Some(learning) = &mut self.learning {
                learning.after(requests, request.time_ms).await?;
                if requests == self.requests / 8
                    && let Some(model) = self.sabotage.take()
                {
                    learning.sabotage(model).await?;
                }
            }
        }
        let seconds = began.elapsed().as_secs_f64();
        let mut killed = None;
        if let Some((mut death, recovery)) = death {
            death.recovered = recovery.recv().ok();
            killed = Some(death);
        }
        let measured = Measured {
            boot_seconds: 0.0,
            seconds,
            requests_per_second: score.total().requests as f64 / seconds,
            latency_us: LatencyReport::of(&latencies),
            recovery_seconds: killed.as_ref().and_then(Killed::recovery_seconds),
            unserved: 0,
            retries,
            // While all nodes live, nothing is to be sent twice.
            disturbed: observer.snapshot().disturbed || retries_before > 0,
        };
        let learned = self.learning.map(|learning| learning.learned).unwrap_or_default();
        Ok(Outcome { score, killed, learned, measured })
    }

    fn kill(&mut self) -> (Killed, Receiver<Recovered>) {
        let Kill { index, after_requests } = self.kill;
        let lost = self.cluster.kill(index);
        let observer = self.cluster.observer();
        let node = observer.name(index).to_owned();
        self.journal.note(Severity::Bad, lost.describe(&node));
        let recovery = observe(observer, self.journal.clone());
        (Killed { node, after_requests, lost, recovered: None }, recovery)
    }

    /// Ends windows, and tells how it goes.
    fn mark(&self, score: &mut Score) {
        let total = score.total();
        if total.requests.is_multiple_of(self.requests.div_ceil(WINDOWS).max(1)) {
            score.end_window();
        }
        if total.requests.is_multiple_of(self.requests.div_ceil(10).max(1)) {
            let baselines = SHADOWS.map(|kind| format!("{} {:.3}", kind.name(), total.shadow_ratio(kind)));
            let percent = 100 * total.requests / self.requests.max(1);
            let text = format!(
                "{percent:>3} %  hit ratio {:.3}; baselines: {}",
                total.ratio(),
                baselines.join(", ")
            );
            self.journal.note(Severity::Plain, text);
        }
    }
}
