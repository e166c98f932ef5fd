//! Follows the topology over gRPC, from one node at a time, whichever answers.
//!
//! ```text
//! node --Follow: a view, then changes and heartbeats--> Follower --watch--> the client
//!   ^------ another one when it is silent, ends, or is behind what other nodes say
//! ```
//! A node that is behind never takes a client back to an older view. The client moves to another cluster only if a seed belongs to
//! it, and no node of the known cluster replies.

use crate::{
    admin::{self, ConnectError},
    credentials::Credentials,
    error::{CallError, Setback},
    net::Connector,
    retry::pause,
    settings::{Config, Settings},
    tls::Tls,
    view::{View, dialled},
};
use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use predis_proto::admin::{FollowRequest, TopologyView, topology_client::TopologyClient};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, sleep_until, timeout},
};
use tonic::{Code, Streaming};

/// Nodes send a heartbeat each second: one that is silent for this long is gone.
const SILENCE: Duration = Duration::from_secs(3);

/// How long a node may be behind what another one said before a third is asked.
const BEHIND: Duration = Duration::from_millis(500);

/// How long each candidate for a new stream is given before the next one is tried as well.
const STAGGER: Duration = Duration::from_millis(100);

/// After this many candidates, all others are tried at once.
const MAX_STAGGERED: u32 = 10;

/// Follows the topology.
pub(crate) struct Follower {
    connector: Arc<dyn Connector>,
    tls: Option<Tls>,
    credentials: Credentials,
    settings: Settings,
    seeds: Vec<String>,
    rng: SplitMix64,
    outdated: Arc<Notify>,
}

/// A node's views, and the node.
pub(crate) struct Stream {
    addr: String,
    /// The version that a heartbeat repeats.
    version: u64,
    messages: Streaming<TopologyView>,
}

/// Why a node's views cannot be followed.
enum NoStream {
    /// Nobody will let this client follow.
    Auth(String),
    /// Another node may.
    Other(Setback),
}

impl Follower {
    pub(crate) fn new(
        config: &Config,
        connector: Arc<dyn Connector>,
        rng: SplitMix64,
        outdated: Arc<Notify>,
    ) -> Follower {
        Follower {
            connector,
            tls: config.tls.clone(),
            credentials: config.credentials.clone(),
            settings: config.settings.clone(),
            seeds: config.seeds.clone(),
            rng,
            outdated,
        }
    }

    /// Returns the first view that any seed sends. All seeds are tried at once, so that silent ones delay nothing.
    pub(crate) fn first(&mut self, limit: Duration) -> BoxFuture<'_, Result<(Arc<View>, Stream), CallError>> {
        Box::pin(async move {
            let rngs: Vec<SplitMix64> =
                self.seeds.iter().map(|_| SplitMix64::new(self.rng.next_u64())).collect();
            let last = Mutex::new(self.seeds.is_empty().then_some(Setback::NoNode));
            let mut attempts = FuturesUnordered::new();
            for (addr, rng) in self.seeds.iter().zip(rngs) {
                attempts.push(self.open_with_retries(addr, rng, &last));
            }
            let first = timeout(limit, attempts.next()).await.ok().flatten();
            first.unwrap_or_else(|| Err(CallError::Deadline { limit, last: lock(&last).take() }))
        })
    }

    /// Tries one node until it sends a view or rejects the client. Stores each other failure in `last`.
    async fn open_with_retries(
        &self,
        addr: &str,
        mut rng: SplitMix64,
        last: &Mutex<Option<Setback>>,
    ) -> Result<(Arc<View>, Stream), CallError> {
        let mut round = 0u32;
        loop {
            match self.open(addr).await {
                Ok(opened) => return Ok(opened),
                Err(NoStream::Auth(reason)) => return Err(CallError::Auth(reason)),
                Err(NoStream::Other(setback)) => *lock(last) = Some(setback),
            }
            sleep(pause(&self.settings.retry, round, &mut rng)).await;
            round = round.saturating_add(1);
        }
    }

    /// Follows for good, or until nobody wants the views any more.
    pub(crate) fn run(
        mut self,
        mut stream: Stream,
        views: watch::Sender<Arc<View>>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while !views.is_closed() {
                let reason = self.read(&mut stream, &views).await;
                tracing::debug!(addr = %stream.addr, reason, "switching the topology stream to another node");
                stream = self.reopen(&stream.addr, &views).await;
            }
        })
    }

    /// Publishes what a node sends until it is time for another one; says why.
    async fn read(&mut self, stream: &mut Stream, views: &watch::Sender<Arc<View>>) -> &'static str {
        let mut behind = None;
        loop {
            let suspicion = behind.unwrap_or_else(Instant::now);
            let message = tokio::select! {
                message = timeout(SILENCE, stream.messages.message()) => message,
                () = self.outdated.notified(), if behind.is_none() => {
                    behind = Some(Instant::now() + BEHIND);
                    continue;
                }
                () = sleep_until(suspicion), if behind.is_some() => return "the topology is out of date",
            };
            let message = match message {
                Ok(Ok(Some(message))) => message,
                Ok(Ok(None)) => return "the stream ended",
                Ok(Err(_)) => return "the stream failed",
                Err(_) => return "the stream timed out",
            };
            if message.version == stream.version {
                continue;
            }
            stream.version = message.version;
            match View::try_from(message) {
                Ok(view) if is_newer(&view, &views.borrow()) => {
                    behind = None;
                    views.send_replace(Arc::new(view));
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(addr = %stream.addr, %error, "a node sent an invalid topology");
                    return "the node sent an invalid topology";
                }
            }
        }
    }

    /// Opens a stream from another node, or from the same one if there is no other.
    async fn reopen(&mut self, left: &str, views: &watch::Sender<Arc<View>>) -> Stream {
        let mut round = 0u32;
        loop {
            let known = views.borrow().clone();
            let candidates = self.candidates(left, &known);
            if let Some((view, stream)) = self.open_any(&candidates, &known).await {
                let is_other_cluster = view.topology.cluster != known.topology.cluster;
                if is_other_cluster {
                    tracing::warn!(
                        seed = %stream.addr, old = %known.topology.cluster, new = %view.topology.cluster,
                        "the cluster was created again: following the new one, which has other data"
                    );
                }
                if is_other_cluster || is_newer(&view, &known) {
                    views.send_replace(view);
                }
                return stream;
            }
            sleep(pause(&self.settings.retry, round, &mut self.rng)).await;
            round = round.saturating_add(1);
        }
    }

    /// Returns the first stream from a node of the known cluster or, if there is none, from a seed of another cluster. A member's
    /// address may have been given to anybody since, but the seeds are what the application asked for.
    async fn open_any(&self, candidates: &[String], known: &View) -> Option<(Arc<View>, Stream)> {
        let mut attempts = FuturesUnordered::new();
        for (index, addr) in (0..).zip(candidates) {
            attempts.push(async move {
                sleep(STAGGER * MAX_STAGGERED.min(index)).await;
                self.open(addr).await.ok()
            });
        }
        let mut other_cluster = None;
        while let Some(opened) = attempts.next().await {
            let Some((view, stream)) = opened else { continue };
            if view.topology.cluster == known.topology.cluster {
                return Some((view, stream));
            }
            if self.seeds.contains(&stream.addr) {
                other_cluster = Some((view, stream));
            }
        }
        other_cluster
    }

    /// Whom to ask: members in the client's zone, the other ones, the seeds, and last the one that was left.
    fn candidates(&mut self, left: &str, view: &View) -> Vec<String> {
        let near = |zone: &str, region: &str| zone == self.settings.zone && region == self.settings.region;
        let mut members: Vec<(bool, u64, String)> = Vec::new();
        for info in view.topology.nodes.values().filter(|info| info.up) {
            let far = !near(&info.zone, &info.region);
            members.push((far, self.rng.next_u64(), dialled(&info.grpc)));
        }
        members.sort_unstable();
        let mut all: Vec<String> = members.into_iter().map(|(_, _, addr)| addr).collect();
        let other_seeds: Vec<String> =
            self.seeds.iter().filter(|seed| !all.contains(seed)).cloned().collect();
        all.extend(other_seeds);
        let (mut all, same): (Vec<String>, Vec<String>) = all.into_iter().partition(|addr| addr != left);
        all.extend(same.into_iter().take(1));
        all
    }

    async fn open(&self, addr: &str) -> Result<(Arc<View>, Stream), NoStream> {
        let limit = self.settings.connect_limit;
        let other = |reason: String| NoStream::Other(Setback::Unreachable { addr: addr.into(), reason });
        let login = self.credentials.read().map_err(NoStream::Auth)?;
        let token = login.as_ref().map(|login| &login.token);
        let connecting = admin::connect(self.connector.clone(), addr, self.tls.as_ref(), token, limit);
        let channel = connecting.await.map_err(|error| match error {
            ConnectError::BadToken => NoStream::Auth(error.to_string()),
            ConnectError::BadAddress { .. } => other(error.to_string()),
            ConnectError::Unreachable { reason, .. } => other(reason),
        })?;
        let mut client = TopologyClient::new(channel);
        let opening = async {
            let mut messages = client.follow(FollowRequest {}).await?.into_inner();
            let first = messages.message().await?;
            Ok::<_, tonic::Status>((first, messages))
        };
        let opened = timeout(limit, opening)
            .await
            .map_err(|_| other(format!("no topology received within {limit:?}")))?;
        let (first, messages) = opened.map_err(|status| match status.code() {
            Code::Unauthenticated | Code::PermissionDenied => NoStream::Auth(status.message().to_owned()),
            _ => other(status.message().to_owned()),
        })?;
        let first = first.ok_or_else(|| other("the node has no topology yet".to_owned()))?;
        let version = first.version;
        let view = View::try_from(first).map_err(|error| other(error.to_string()))?;
        Ok((Arc::new(view), Stream { addr: addr.to_owned(), version, messages }))
    }
}

/// Whether a view says more than the one known.
fn is_newer(view: &View, known: &View) -> bool {
    view.topology.version > known.topology.version
}
