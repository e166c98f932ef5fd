//! The loop: look, judge, act, tell; and what is kept from one run to the next.

use crate::{
    causes::{self, Cause},
    config::Config,
    console,
    export::{self, Item, Lane},
    history::History,
    incidents::Incidents,
    remediation,
    rules::{self, Acts},
    signals::{self, Signals},
    snapshot::{Cluster, Snapshot},
};
use predis_client::AdminChannel;
use predis_types::lock;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, timeout_at},
};
use tonic::Code;

/// So many lines of an incident's story are kept.
const STORY: usize = 50;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) history: History,
    pub(crate) incidents: Incidents,
    pub(crate) assumptions: BTreeMap<String, f64>,
    acts: Acts,
    /// Some nodes beside the one that is asked.
    others: Vec<String>,
    #[serde(skip)]
    pub(crate) snapshot: Arc<Snapshot>,
    #[serde(skip)]
    pub(crate) signals: Signals,
    /// The node that is asked.
    #[serde(skip)]
    pub(crate) asked: Option<(String, AdminChannel)>,
}

/// Watches one cluster.
pub struct Ops {
    pub(crate) cluster: Cluster,
    pub(crate) lanes: Vec<Arc<Lane>>,
    pub(crate) state: Mutex<State>,
    config: Config,
    file: PathBuf,
}

impl Ops {
    /// Goes on from what this file has kept, if it is there.
    ///
    /// # Errors
    /// What cannot be read or written.
    pub fn new(cluster: Cluster, config: Config, file: PathBuf) -> Result<Arc<Ops>, String> {
        let state = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(State::default()),
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        let state = Mutex::new(state.map_err(|error| {
            format!(
                "cannot load the state file {}: {error}; move it away to start with empty state",
                file.display()
            )
        })?);
        let ops = Ops { cluster, lanes: export::lanes(&config)?, state, config, file };
        ops.save().map(|()| Arc::new(ops))
    }

    pub(crate) fn save(&self) -> Result<(), String> {
        let (state, new) = (lock(&self.state), self.file.with_extension("new"));
        let written = fs::write(&new, serde_json::to_vec(&*state).unwrap_or_default())
            .and_then(|()| fs::File::open(&new)?.sync_all());
        written
            .and_then(|()| fs::rename(&new, &self.file))
            .map_err(|error| format!("cannot write the state file {}: {error}", self.file.display()))
    }

    /// Looks so often, and serves the console, until `stop`.
    pub async fn run(self: Arc<Self>, listener: TcpListener, every: Duration, stop: impl Future) {
        let mut tasks: JoinSet<()> = self.lanes.iter().map(|lane| lane.clone().run()).collect();
        tasks.spawn(console::serve(self.clone(), listener));
        let keep = || {
            self.save().unwrap_or_else(|error| tracing::warn!(error, "cannot save the history and incidents"))
        };
        let watch = async {
            let (mut ticks, mut token, mut kept) = (interval(every), 0, crate::now());
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                let before = lock(&self.state).snapshot.clone();
                self.judge(&before, self.look(&before).await);
                self.remediate(&mut token).await;
                if self.tell() || crate::now() - kept > 60.0 {
                    kept = crate::now();
                    keep();
                }
            }
        };
        tokio::select! { () = watch => {} _ = stop => {} }
        keep();
        let deadline = Instant::now() + Duration::from_secs(3);
        for lane in &self.lanes {
            let _ = timeout_at(deadline, lane.flushed()).await;
            lane.give_up();
        }
    }

    /// Asks the node that answered last, else the others, until one has its lease.
    async fn look(&self, before: &Snapshot) -> Result<Snapshot, String> {
        let (asked, mut last) = (lock(&self.state).asked.clone(), Err(String::new()));
        let others = lock(&self.state).others.clone().into_iter().chain([self.cluster.addr.clone()]);
        let asked = asked.map(|(addr, channel)| (addr, Some(channel)));
        let mut nodes: Vec<_> = asked.into_iter().chain(others.map(|addr| (addr, None))).collect();
        nodes.rotate_left(before.was_slow.into());
        for (addr, channel) in nodes {
            let taken = async {
                let channel =
                    if let Some(channel) = channel { channel } else { self.cluster.connect(&addr).await? };
                let now = Snapshot::take(&channel, self.lanes.iter().any(|lane| lane.takes_spans()), before)
                    .await?;
                now.insights.spans.iter().for_each(|span| self.send(&Item::Span(span.clone())));
                lock(&self.state).asked = Some((addr, channel));
                Ok::<_, tonic::Status>(now)
            };
            match taken.await {
                Ok(now) if now.has_lease() => return Ok(now),
                Ok(now) => last = Ok(now),
                Err(status) => last = last.map_err(|_| status.message().to_owned()),
            }
        }
        last
    }

    fn judge(&self, before: &Snapshot, now: Result<Snapshot, String>) {
        let (State { history, incidents, snapshot, signals, others, .. }, at) =
            (&mut *lock(&self.state), crate::now());
        let facts;
        (facts, *signals) = match now {
            Ok(now) => {
                let up = now.status.up_nodes().filter(|node| node.id != now.status.answered_by);
                *others = up.take(4).map(|node| node.grpc_addr.clone()).collect();
                *snapshot = Arc::new(now);
                (causes::facts(snapshot, before), signals::between(before, snapshot))
            }
            Err(why) => (vec![((Cause::Unreachable, String::new()), why)], Signals::new()),
        };
        history.add(
            at,
            if before.at > 0.0 { snapshot.at - before.at } else { 0.0 }.clamp(0.001, 300.0),
            signals,
        );
        incidents.look(at, facts, signals, (snapshot, history));
        incidents.open().for_each(|incident| rules::escalate(&self.config.rule, incident, at));
        let dropped: u64 = self.lanes.iter().map(|lane| lane.counts().dropped).sum();
        let own = [
            ("open_incidents".to_owned(), incidents.open().count() as f64),
            ("export_dropped".to_owned(), dropped as f64),
        ];
        signals
            .clone()
            .into_iter()
            .chain(own)
            .for_each(|(series, value)| self.send(&Item::Point { at, series, value }));
    }

    async fn remediate(&self, token: &mut u64) {
        let (at, is_real) = (crate::now(), |rule: &rules::Rule| rule.dry_run == Some(false));
        let Some((_, channel)) = lock(&self.state).asked.clone() else { return };
        let needs_lease = |cause| self.config.rule.iter().any(|rule| is_real(rule) && rule.when == cause);
        let is_needed = lock(&self.state).incidents.open().any(|one| needs_lease(one.cause));
        // Held for as long as an incident lasts, so that a second process does not act on it again.
        let held = if is_needed { remediation::hold(&channel, token).await } else { Ok(()) };
        // A rule keeps its turn while another process has the lease, or there is an election.
        if held
            .as_ref()
            .is_err_and(|status| !matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated))
        {
            return;
        }
        let due: Vec<_> = {
            let State { incidents, acts, snapshot, history, .. } = &mut *lock(&self.state);
            let [calls, hits, misses] =
                ["calls", "hits", "misses"].map(|series| history.mean(series, at).unwrap_or_default().0);
            let cluster = (&**snapshot, (calls / (hits + misses).max(1.0)).max(1.0));
            let acute = incidents
                .all
                .iter()
                .enumerate()
                .filter(|(_, one)| one.ended.is_none() && incidents.is_acute(one));
            let due = acute.filter_map(|(index, one)| {
                acts.due(&self.config.rule, one, at).map(|rule| {
                    (index, is_real(rule), remediation::plan(rule, one, cluster, channel.clone()))
                })
            });
            due.collect()
        };
        for (index, is_real, planned) in due {
            let line = match planned {
                Err(why) => format!("cannot remediate: {why}"),
                Ok((words, _)) if !is_real => format!("dry run: would {words}"),
                Ok((words, call)) => match if held.is_ok() { call.await } else { held.clone() } {
                    Ok(()) => format!("remediation: {words}"),
                    Err(status) => format!("could not {words}: {}", status.message()),
                },
            };
            lock(&self.state).incidents.all[index].story.push((at, line));
        }
    }

    /// Logs and exports what is new in the stories; whether anything is.
    fn tell(&self) -> bool {
        let mut has_news = false;
        for one in &mut lock(&self.state).incidents.all {
            for (at, words) in one.story.iter().skip(one.told).cloned() {
                tracing::warn!(cause = %one.cause, subject = one.subject, "{words}");
                let state = if one.ended.is_some() {
                    "resolved"
                } else if words.starts_with(rules::ESCALATED) {
                    "escalated"
                } else {
                    "open"
                };
                self.send(&Item::Event {
                    at,
                    cause: one.cause.to_string(),
                    subject: one.subject.clone(),
                    state,
                    words,
                });
                has_news = true;
            }
            if one.story.len() > STORY {
                one.story.remove(STORY / 2);
            }
            one.told = one.story.len();
        }
        has_news
    }

    fn send(&self, item: &Item) {
        self.lanes.iter().for_each(|lane| lane.offer(item));
    }
}
