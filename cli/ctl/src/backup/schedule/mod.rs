//! `predis ctl backup schedule`: takes a backup whenever the newest one in the store is too old, and removes old ones.
//!
//! ```text
//! connect -> is one due? -> take the lease -> is it still due? -> remove unfinished ones -> write, verify, index -> prune
//! ```
//! The store is the only state, so a restart neither skips nor repeats a backup. Every change to the store is made under the
//! cluster's backup lease, so several instances can run at once.

mod metrics;

use super::{
    create::{self, identity},
    incomplete, locate,
    members::Members,
    parents::Parents,
    right::Right,
    unusable,
    workers::Workers,
};
use crate::{
    AskArgs, Session, Target,
    time::{millis, now_ms, parse_duration},
};
use anyhow::anyhow;
use clap::Args;
use indicatif::HumanBytes;
use metrics::Metrics;
use predis_backup::{Create, OpenError, Series};
use predis_cli_common::{failure::Failure, runtime, stop::Signals};
use predis_metrics::port::{MetricsAddress, MetricsPort};
use predis_storage::Directory;
use predis_types::ClusterId;
use std::{cell::Cell, num::NonZeroUsize, path::PathBuf, sync::Arc, time::Duration};

const DEFAULT_METRICS_PORT: u16 = 9890;

/// The pause after a first failure, which doubles with each further one. It is also the pause while another client has the lease.
const FIRST_RETRY: Duration = Duration::from_secs(2);

/// The longest pause. The store is read this often, so that the metrics show a backup that has been deleted.
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// The longest pause while the cluster cannot be reached and no backup is due.
const RECONNECT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// The directory, or the s3://, gs:// or az:// URL, below which each backup gets a dated directory.
    #[arg(long, value_name = "DIR|URL")]
    to: PathBuf,
    /// The time from the start of one backup to the start of the next, such as 30m, 6h or 7d.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_interval)]
    every: Duration,
    /// The number of complete backups to keep.
    #[arg(long, value_name = "N", default_value = "7")]
    keep: NonZeroUsize,
    /// HTTP address for /metrics and /healthz, or `off`. It needs no token. The default is 127.0.0.1:9890, or a free port if
    /// that one is in use.
    #[arg(long, value_name = "HOST:PORT", env = "PREDIS_BACKUP_METRICS")]
    metrics: Option<MetricsAddress>,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    Some(parse_duration(text)?)
        .filter(|every| !every.is_zero())
        .ok_or_else(|| "must be at least 1s".to_owned())
}

/// Runs until a signal arrives. Only invalid arguments end it sooner.
pub(super) fn run(cluster_args: &AskArgs, args: &ScheduleArgs) -> Result<(), Failure> {
    let directory = locate(&args.to)?;
    read_target(cluster_args)?;
    runtime::block_on(async {
        let mut stop = Stop { signals: Signals::install().map_err(Failure::failed)?, has_arrived: false };
        let metrics = Metrics::new(args.every);
        let port = match &args.metrics {
            Some(address) => MetricsPort::bind(address).await.map_err(Failure::failed)?,
            None => MetricsPort::bind_default(DEFAULT_METRICS_PORT).await,
        };
        if let Some(port) = port {
            let recorder = metrics.recorder.clone();
            port.spawn(move || recorder.render());
        }
        tracing::info!(
            "backing up to {directory} every {} s, and keeping {}",
            args.every.as_secs(),
            args.keep
        );
        Schedule { cluster_args, args, directory, metrics, cluster: Cell::new(None) }.run(&mut stop).await;
        Ok(())
    })?
}

/// Reads the token and the TLS files. Every attempt does so, because they are rotated while this process runs.
fn read_target(args: &AskArgs) -> Result<Target, Failure> {
    Target::read(args.target.settle(args.context.as_deref())?)
}

/// The signal that ends the schedule.
struct Stop {
    signals: Signals,
    has_arrived: bool,
}

impl Stop {
    /// Runs `work`, and cancels it if the signal arrives.
    async fn or<T>(&mut self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::select! {
            result = work => result,
            signal = self.signals.next() => {
                self.has_arrived = true;
                Err(Failure::failed(anyhow!(signal)))
            }
        }
    }
}

struct Schedule<'a> {
    cluster_args: &'a AskArgs,
    args: &'a ScheduleArgs,
    directory: Directory,
    metrics: Metrics,
    /// The cluster that was reached last. Until there is one, the backups of any cluster count.
    cluster: Cell<Option<ClusterId>>,
}

/// The storage operations of one attempt.
struct Attempt {
    workers: Workers,
    series: Series,
    /// The backup that must be removed if the attempt ends now.
    unfinished: Cell<Option<Arc<Create>>>,
}

impl Attempt {
    async fn with_series<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Series) -> Result<T, OpenError> + Send + 'static,
    ) -> Result<T, Failure> {
        let series = self.series.clone();
        self.workers.run(move || work(&series).map_err(unusable)).await
    }
}

impl Schedule<'_> {
    async fn run(&self, stop: &mut Stop) {
        let mut retry = FIRST_RETRY;
        loop {
            let workers = Workers::default();
            let series = Series::new(workers.attach(&self.directory));
            let attempt = Attempt { workers, series, unfinished: Cell::new(None) };
            let result = self.back_up_if_due(&attempt, stop).await;
            attempt.workers.stop().await;
            let pause = match result {
                Ok(pause) => {
                    retry = FIRST_RETRY;
                    pause.min(LONGEST_PAUSE)
                }
                Err(signal) if stop.has_arrived => return tracing::info!("stopped by {signal}"),
                Err(failure) => {
                    let pause = retry.min(self.args.every);
                    retry = LONGEST_PAUSE.min(retry * 2);
                    self.metrics.failures.increment(1);
                    tracing::error!("the backup failed: {failure}; trying again in {} s", pause.as_secs());
                    pause
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                signal = stop.signals.next() => return tracing::info!("stopped by {signal}"),
            }
        }
    }

    /// Returns how long to wait before the next call.
    async fn back_up_if_due(&self, attempt: &Attempt, stop: &mut Stop) -> Result<Duration, Failure> {
        // The store is read even if the cluster is down, so that the metrics show the age of the newest backup.
        let (session, remaining) =
            stop.or(async { Ok((self.connect().await, self.time_until_due(attempt).await?)) }).await?;
        if !remaining.is_zero() {
            let Err(failure) = session else { return Ok(remaining) };
            tracing::warn!("no backup is due yet, but it would fail: {failure}");
            return Ok(remaining.min(RECONNECT));
        }
        let session = session?;
        let Some(right) = stop.or(Right::take_if_free(&session)).await? else {
            tracing::debug!("waiting for another backup or restore to end");
            return Ok(FIRST_RETRY);
        };
        let leased = async {
            tokio::select! {
                result = self.back_up(attempt, &session, right.token) => result,
                lost = right.keep() => Err(lost),
            }
        };
        let result = match (stop.or(leased).await, attempt.unfinished.take()) {
            (Err(failure), Some(create)) => Err(create::abandon(create, &attempt.workers, failure).await),
            (result, _) => result,
        };
        right.give_back().await;
        result.map(|()| Duration::ZERO)
    }

    async fn connect(&self) -> Result<Session, Failure> {
        let target = read_target(self.cluster_args)?;
        let session = Session { channel: target.connect().await?, target: Arc::new(target), json: false };
        self.cluster.set(Some(identity(&session.status(false).await?)?.0));
        Ok(session)
    }

    /// Finds the newest complete backup in the store, and updates the metrics.
    async fn time_until_due(&self, attempt: &Attempt) -> Result<Duration, Failure> {
        let cluster = self.cluster.get();
        let last = attempt.with_series(move |series| series.last_success(cluster, now_ms())).await?;
        let last = last.as_ref().map(|backup| backup.index());
        self.metrics.set_last(last);
        let due_ms = last.map_or(0, |index| index.begun_at_ms.saturating_add(millis(self.args.every)));
        Ok(Duration::from_millis(due_ms.saturating_sub(now_ms())))
    }

    /// Does the work that needs the lease.
    async fn back_up(&self, attempt: &Attempt, session: &Session, token: u64) -> Result<(), Failure> {
        // Another instance may have finished a backup just before this one got the lease.
        if !self.time_until_due(attempt).await?.is_zero() {
            return Ok(());
        }
        let members = Members::find(session).await?;
        let (cluster, partitions) = identity(&members.status())?;
        // This comes first, because it may free the space that the new backup needs.
        self.report_removal(
            "unfinished",
            attempt.with_series(move |series| series.remove_unfinished(cluster)).await,
        );

        let begun_at_ms = now_ms();
        let name = Series::name(cluster, begun_at_ms);
        let directory = attempt.series.directory().join(&name);
        let location = directory.to_string();
        let begin = move || {
            Parents::of(&directory)?;
            Create::begin(directory, cluster, partitions, begun_at_ms).map_err(create::unwritten)
        };
        let create = Arc::new(attempt.workers.run(begin).await?.verified());
        attempt.unfinished.set(Some(create.clone()));
        let index = create::write(session, members, &create, &attempt.workers, token).await?;
        attempt.unfinished.set(None);
        if let Some(lack) = incomplete(&index) {
            return Err(Failure::failed(anyhow!("{location}: {lack}")));
        }
        self.metrics.set_last(Some(&index));
        tracing::info!("backed up to {location}: {}, verified", HumanBytes(index.size_bytes()));

        let keep = self.args.keep;
        self.report_removal(
            "old",
            attempt.with_series(move |series| series.prune(cluster, &name, keep)).await,
        );
        Ok(())
    }

    /// A failed removal does not fail the backup. It is tried again with the next one.
    fn report_removal(&self, kind: &str, removed: Result<Vec<String>, Failure>) {
        match removed {
            Ok(names) => {
                for name in names {
                    tracing::info!("removed the {kind} backup {name}");
                }
            }
            Err(failure) => {
                self.metrics.prune_failures.increment(1);
                tracing::warn!("{kind} backups were not removed: {failure}");
            }
        }
    }
}
