//! One call, attempt after attempt, until it has its answer or its time is up.
//!
//! ```text
//! where? --> connection --> send --> answer --+--> the caller's
//!   ^                                         |
//!   '-- MOVED: at once, elsewhere ------------|
//!   '-- pause, if a token is left ------------+--> TRYAGAIN, CLUSTERDOWN, LOADING; lost, and may be repeated
//!                                             '--> lost, and may not: Ambiguous
//! ```
//! What was never sent may always be tried again. Knows nothing of what commands mean beyond their row in the table.

use crate::{
    call::{Call, Place, Trail},
    connection::{Answer, Broken, Connection, End},
    deadline::Deadline,
    error::{CallError, Setback},
    near::Near,
    redirect::{Told, told},
    retry::{Budget, pause},
    routing::{Routing, Upstreams},
    upstream::{Mode, NoConnection, Reach, Upstream},
    view::View,
    wait::Written,
};
use arc_swap::ArcSwap;
use predis_resp::{CommandId, CommandSpec, FOR_EVER, Reply, Retry, Travel};
use predis_types::PartitionId;
use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, futures::Notified, watch},
    time::{Instant, timeout, timeout_at},
};

/// How many redirections are followed at once before they are paused between like failures.
const REDIRECTIONS: u32 = 5;

/// How long a partition that nobody serves, or a node that is left alone, is waited for before looking again.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// What all calls share.
pub(crate) struct Core {
    pub(crate) reach: Arc<Reach>,
    pub(crate) upstreams: Upstreams,
    routing: ArcSwap<Routing>,
    pub(crate) budget: Budget,
    turn: AtomicUsize,
    /// Selects the node for all commands that travel to the [same node](Travel::SameNode).
    fixed_turn: usize,
    /// Told when a node knew better than the view.
    pub(crate) outdated: Arc<Notify>,
    /// The writes that WAIT has to cover. The clients of all databases share them.
    pub(crate) written: Arc<Written>,
}

impl Core {
    pub(crate) fn new(reach: Reach, view: Arc<View>, outdated: Arc<Notify>, written: Arc<Written>) -> Core {
        let reach = Arc::new(reach);
        let upstreams = Upstreams::new(reach.clone());
        let turn = reach.with_rng(|rng| rng.below(1 << 16)) as usize;
        Core {
            routing: ArcSwap::from_pointee(Routing::new(view, &upstreams)),
            budget: Budget::new(&reach.settings.retry, Instant::now()),
            turn: AtomicUsize::new(turn),
            fixed_turn: turn,
            upstreams,
            reach,
            outdated,
            written,
        }
    }

    /// Returns a number that spreads consecutive callers over the nodes.
    pub(crate) fn next_turn(&self) -> usize {
        self.turn.fetch_add(1, Relaxed)
    }

    /// Records for WAIT that a call has got its reply. `routing` must be from before it was sent. A proxy's server keeps these
    /// records itself, for each of its clients.
    pub(crate) fn record_write(&self, call: &Call<'_>, partition: PartitionId, routing: &Routing) {
        if !self.reach.is_proxy && call.may_write() {
            self.written.record(partition, &routing.view.topology);
        }
    }

    /// The table as it is now.
    pub(crate) fn routing(&self) -> Arc<Routing> {
        self.routing.load_full()
    }

    /// Takes over every view, for as long as there are any.
    pub(crate) async fn follow(self: Arc<Self>, mut views: watch::Receiver<Arc<View>>) {
        loop {
            let view = views.borrow_and_update().clone();
            let known = self.routing.load().view.clone();
            if view != known {
                let is_other_cluster = view.topology.cluster != known.topology.cluster;
                self.upstreams.report_failures(&known, &view);
                self.upstreams.keep_members(&view);
                self.routing.store(Arc::new(Routing::new(view, &self.upstreams)));
                // Epochs restart in a new cluster, so they do not invalidate the values of the old one.
                if let Some(near) = self.reach.near.as_ref().filter(|_| is_other_cluster) {
                    near.clear();
                }
                self.reach.news.notify_waiters();
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Where copies are kept of what a command reads, if they may be.
    pub(crate) fn near_for(&self, spec: &CommandSpec, view: &View) -> Option<&Arc<Near>> {
        let near = self.reach.near.as_ref()?;
        (matches!(spec.id, CommandId::Get | CommandId::Hgetall | CommandId::Smembers)
            && (!view.quorum || near.settings.under_quorum))
            .then_some(near)
    }

    /// Executes a call within `limit`, in addition to the time for which it may block.
    pub(crate) async fn call(
        &self,
        place: Place,
        call: &Call<'_>,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        self.budget.deposit();
        let began = Instant::now();
        let mut trail = Trail::begin(call, began);
        let deadline = Deadline::new(began, limit + call.timeout().unwrap_or_default(), self.reach.is_proxy);
        if let Some(result) = deadline.bound(pin!(self.attempts(place, call, &deadline, &mut trail))).await {
            return result;
        }
        if trail.sent && !trail.may_repeat(call, &self.routing.load().view) {
            return Err(CallError::Ambiguous { cause: Setback::Unanswered(limit) });
        }
        Err(CallError::Deadline { limit, last: trail.last })
    }

    async fn attempts(
        &self,
        place: Place,
        call: &Call<'_>,
        deadline: &Deadline,
        trail: &mut Trail,
    ) -> Result<Reply, CallError> {
        let turn = match place {
            Place::Any if call.spec.travel() == Travel::SameNode => self.fixed_turn,
            Place::Any => self.next_turn(),
            Place::Partition { .. } => 0,
        };
        let mut redirected = None;
        loop {
            // An application gets nil only from a node, which has then checked that there is nothing to return.
            if self.reach.is_proxy && trail.has_timed_out() {
                return Ok(Reply::Null);
            }
            // Asked for before looking, so that no news is missed.
            let news = self.reach.news.notified();
            let routing = self.routing.load_full();
            let target = match redirected.take() {
                Some(upstream) => Some((upstream, Mode::Primary)),
                None => target(&routing, place, call, turn, trail),
            };
            let Some((upstream, mode)) = target else {
                trail.last = Some(nowhere(place));
                trail.avoids_replica = false;
                wait(news, Instant::now() + LOOK_AGAIN).await;
                continue;
            };
            let outcome = self.attempt(&upstream, mode, place, call, deadline, trail).await.map(told);
            // A read alternates between the replica and the primary until one of them serves it.
            trail.avoids_replica = mode == Mode::Replica;
            match outcome {
                Err(Failed::Unsent(setback) | Failed::Sent(setback, _)) if mode == Mode::Replica => {
                    upstream.suspend_reads();
                    trail.last = Some(setback);
                }
                Err(Failed::LeftAlone(_)) if mode == Mode::Replica => upstream.suspend_reads(),
                Ok(told) => match told {
                    Told::Reply(reply) => return self.accept(reply, place, call, &routing, trail),
                    Told::Moved(addr) => {
                        redirected = self.redirect(&routing, place, (&upstream, mode), &addr, trail).await?;
                    }
                    // The primary may well be healthy, so trying it costs neither a token nor a pause.
                    Told::Later { line, .. } if mode == Mode::Replica => {
                        trail.last = Some(Setback::Refused { addr: upstream.addr.clone(), line });
                    }
                    Told::Later { line, may_have_run } => {
                        let refused = Setback::Refused { addr: upstream.addr.clone(), line };
                        if may_have_run && !trail.may_repeat(call, &routing.view) {
                            return Err(CallError::Ambiguous { cause: refused });
                        }
                        if may_have_run {
                            trail.unknown_outcome = Some(Box::new(refused.clone()));
                        }
                        self.pay(refused, trail)?;
                        // A partition that changes hands is served again when it is known by whom.
                        tokio::select! {
                            () = self.pause(trail) => {}
                            () = news => {}
                        }
                    }
                    // A dedicated connection is not READONLY, so only the primary serves it.
                    Told::WouldBlock if mode == Mode::Replica => {}
                    Told::WouldBlock if !std::mem::replace(&mut trail.runs_long, true) => {}
                    Told::WouldBlock => return Ok(Reply::error(predis_resp::WOULD_BLOCK)),
                    // The next connection presents the token as it is by then.
                    Told::NoAuth(_) if !std::mem::replace(&mut trail.unknown, true) => {}
                    Told::NoAuth(line) => return Err(CallError::Auth(line)),
                },
                Err(Failed::Unsent(setback)) => {
                    trail.last = Some(setback);
                    self.pause(trail).await;
                }
                Err(Failed::LeftAlone(until)) => {
                    trail.last.get_or_insert(Setback::LeftAlone { addr: upstream.addr.clone() });
                    trail.attempts += 1;
                    wait(news, until.min(Instant::now() + LOOK_AGAIN)).await;
                }
                Err(Failed::Sent(setback, end)) => {
                    if !self.may_resend(call, end) || !trail.may_repeat(call, &routing.view) {
                        return Err(CallError::Ambiguous { cause: setback });
                    }
                    trail.unknown_outcome = Some(Box::new(setback.clone()));
                    self.pay_and_pause(setback, trail).await?;
                }
                Err(Failed::Auth(line)) => return Err(CallError::Auth(line)),
            }
        }
    }

    /// Turns the final reply of a call into its result.
    fn accept(
        &self,
        reply: Reply,
        place: Place,
        call: &Call<'_>,
        routing: &Routing,
        trail: &mut Trail,
    ) -> Result<Reply, CallError> {
        if let Place::Partition { partition, .. } = place {
            self.record_write(call, partition, routing);
        }
        match trail.unknown_outcome.take() {
            Some(cause)
                if !self.reach.is_proxy && call.spec.may_hide_first_execution(call.args.len(), &reply) =>
            {
                Err(CallError::Ambiguous { cause: *cause })
            }
            _ => Ok(reply),
        }
    }

    /// Whether the way in which a connection ended allows sending its call again.
    pub(crate) fn may_resend(&self, call: &Call<'_>, end: End) -> bool {
        match end {
            End::Gone => !(self.reach.is_proxy && call.spec.runs_script()),
            // The node may yet read a write from the connection, and execute it after later ones. It may also be silent
            // because of this very read.
            End::GaveUp if self.reach.is_proxy => call.reads() && call.is_fast(),
            End::GaveUp => call.reads() || call.spec.id == CommandId::Xread,
        }
    }

    /// Sends a call once and waits for its answer.
    async fn attempt(
        &self,
        upstream: &Arc<Upstream>,
        mode: Mode,
        place: Place,
        call: &Call<'_>,
        deadline: &Deadline,
        trail: &mut Trail,
    ) -> Result<Reply, Failed> {
        debug_assert!(
            trail.unknown_outcome.is_none() || call.spec.retry_of(call.args) != Retry::Ambiguous,
            "only an idempotent command is sent again after it may have been executed"
        );
        let Reach { silence_limit, is_proxy, .. } = &*self.reach;
        let soon = Instant::now() + silence_limit.get();
        let blocks = call.timeout().is_some() || trail.runs_long;
        let is_dedicated = blocks || call.spec.travel() == Travel::Dedicated;
        // A blocking command can outlast its timeout, because it runs long or queues behind a command that does. The proxy's
        // client is owed that reply, so the proxy waits for as long as the node is alive.
        let is_unbounded = blocks && *is_proxy;
        let (lane, overdue) = match place {
            Place::Partition { lane, .. } if call.is_quick() && !blocks => (lane, soon),
            Place::Partition { lane, .. } => (lane, deadline.earliest()),
            Place::Any => (0, deadline.earliest()),
        };
        let due = if is_unbounded { soon + FOR_EVER } else { soon.max(overdue) };
        let mode = match mode {
            _ if call.runs_script => Mode::Script,
            Mode::Primary if !is_proxy && call.is_bulky() => Mode::Bulk,
            mode => mode,
        };
        // A replica must leave the primary enough time to serve the read instead.
        let replica_timeout = deadline.half().min(silence_limit.short());
        let connection = if is_dedicated {
            upstream.lend().await?
        } else if mode == Mode::Replica {
            let opened = Box::pin(timeout(replica_timeout, upstream.connection(mode, lane))).await;
            opened.map_err(|_| Failed::Unsent(Setback::Unanswered(replica_timeout)))??
        } else {
            upstream.connection(mode, lane).await?
        };
        let lost = || Setback::Lost { addr: upstream.addr.clone() };
        let sent = match trail.remaining_timeout(call) {
            None => connection.send((call.args, call.owned), due).await,
            Some((index, timeout)) => {
                let mut args = call.args.to_vec();
                args[index] = timeout.as_bytes();
                connection.send((&args, &[]), due).await
            }
        };
        let answer = sent.map_err(|_| Failed::Unsent(lost()))?;
        trail.sent = true;
        // Pinned here, so that this future stores it once. A proxy has one for each blocked client.
        let answer = pin!(async {
            tokio::select! {
                biased;
                answer = answer => answer.ok(),
                () = self.deposed(upstream, place), if blocks || mode == Mode::Bulk => None,
                () = self.unreachable(upstream, overdue), if is_unbounded && !trail.runs_long => None,
                () = connection.stalled(replica_timeout), if mode == Mode::Replica => None,
            }
        });
        let answer = if is_unbounded { deadline.suspend(answer).await } else { answer.await };
        let answer = answer.unwrap_or(Err(Broken::ABANDONED));
        trail.sent = false;
        let reply = classify(upstream, &connection, answer)?;
        if is_dedicated {
            upstream.take_back(connection.clone());
        }
        Ok(reply)
    }

    /// Resolves when a node has not served a place for a while. One that is cut off cannot say so to a call that waits there.
    async fn deposed(&self, upstream: &Upstream, place: Place) {
        let Place::Partition { partition, .. } = place else { return std::future::pending().await };
        let mut looks = 0;
        while looks < 3 {
            tokio::time::sleep(self.reach.silence_limit.short() / 4).await;
            let serves =
                self.routing().primary(partition).is_some_and(|primary| primary.addr == upstream.addr);
            looks = if serves { 0 } else { looks + 1 };
        }
    }

    /// Resolves when a node fails to reply to a PING. The first one is sent at `from`.
    pub(crate) async fn unreachable(&self, upstream: &Arc<Upstream>, from: Instant) {
        let silence_limit = &self.reach.silence_limit;
        tokio::time::sleep_until(from).await;
        // Boxed, so that every call's future does not carry the size of this rare one.
        while Box::pin(upstream.ping(Mode::Primary, silence_limit.get())).await.is_some() {
            tokio::time::sleep(silence_limit.short()).await;
        }
    }

    /// Corrects the routing table after the node `asked` has redirected a call to `addr`. Returns the node at that address.
    pub(crate) fn record_redirect(
        &self,
        routing: &Routing,
        place: Place,
        asked: &Arc<Upstream>,
        mode: Mode,
        addr: &str,
    ) -> Arc<Upstream> {
        let right = match addr.strip_prefix(':') {
            // An empty host stands for that of the node which replied.
            Some(port) => {
                let host = asked.addr.rsplit_once(':').map_or("", |(host, _)| host);
                self.upstreams.at(&format!("{host}:{port}"))
            }
            None => self.upstreams.at(addr),
        };
        if let Place::Partition { partition, .. } = place {
            routing.correct(partition, asked, mode, &right);
        }
        if mode == Mode::Primary {
            self.outdated.notify_one();
        }
        right
    }

    /// Follows a redirection; `None` to look the place up again after a pause.
    async fn redirect(
        &self,
        routing: &Routing,
        place: Place,
        (asked, mode): (&Arc<Upstream>, Mode),
        addr: &str,
        trail: &mut Trail,
    ) -> Result<Option<Arc<Upstream>>, CallError> {
        let right = self.record_redirect(routing, place, asked, mode, addr);
        trail.redirections += 1;
        if trail.redirections.is_multiple_of(REDIRECTIONS) {
            // Nodes that disagree need a moment to agree.
            let line = format!("MOVED {addr}");
            self.pay_and_pause(Setback::Refused { addr: asked.addr.clone(), line }, trail).await?;
            return Ok(None);
        }
        // A replica that does not serve readers says so, and the table now names the primary.
        Ok((mode == Mode::Primary).then_some(right))
    }

    async fn pay_and_pause(&self, setback: Setback, trail: &mut Trail) -> Result<(), CallError> {
        self.pay(setback, trail)?;
        self.pause(trail).await;
        Ok(())
    }

    fn pay(&self, setback: Setback, trail: &mut Trail) -> Result<(), CallError> {
        if !self.budget.withdraw(Instant::now()) {
            return Err(CallError::Unavailable { cause: setback });
        }
        trail.last = Some(setback);
        Ok(())
    }

    async fn pause(&self, trail: &mut Trail) {
        let pause = self.reach.with_rng(|rng| pause(&self.reach.settings.retry, trail.attempts, rng));
        trail.attempts += 1;
        tokio::time::sleep(pause).await;
    }
}

/// Why one attempt gave no answer.
enum Failed {
    Unsent(Setback),
    Sent(Setback, End),
    LeftAlone(Instant),
    Auth(String),
}

impl From<NoConnection> for Failed {
    fn from(reason: NoConnection) -> Failed {
        match reason {
            NoConnection::Setback(setback) => Failed::Unsent(setback),
            NoConnection::LeftAlone(until) => Failed::LeftAlone(until),
            NoConnection::Auth(line) => Failed::Auth(line),
        }
    }
}

/// Returns the reply of an attempt or the kind of its failure, and records what a reply says about the node.
fn classify(upstream: &Upstream, connection: &Connection, outcome: Answer) -> Result<Reply, Failed> {
    outcome.inspect(|reply| note(upstream, connection, reply)).map_err(|Broken { sent, end }| {
        let addr = upstream.addr.clone();
        match end {
            _ if !sent => Failed::Unsent(Setback::Lost { addr }),
            End::Gone => Failed::Sent(Setback::Lost { addr }, end),
            End::GaveUp => Failed::Sent(Setback::Silent { addr }, end),
        }
    })
}

fn target(
    routing: &Routing,
    place: Place,
    call: &Call<'_>,
    turn: usize,
    trail: &Trail,
) -> Option<(Arc<Upstream>, Mode)> {
    match place {
        Place::Partition { partition, .. } => {
            let may_use_replica = call.allows_replica() && !trail.avoids_replica && !trail.runs_long;
            match routing.replica(partition).filter(|_| may_use_replica) {
                Some(replica) => Some((replica.clone(), Mode::Replica)),
                None => Some((routing.primary(partition)?, Mode::Primary)),
            }
        }
        Place::Any => Some((routing.any(turn, trail.attempts as usize)?, Mode::Primary)),
    }
}

fn nowhere(place: Place) -> Setback {
    match place {
        Place::Partition { partition, .. } => Setback::Unserved(partition),
        Place::Any => Setback::NoNode,
    }
}

/// What an answer says of the node itself.
pub(crate) fn note(upstream: &Upstream, connection: &Connection, reply: &Reply) {
    match reply {
        Reply::Error(line) if crate::redirect::is_down(line) => upstream.failed(),
        Reply::Error(line) if crate::redirect::is_unknown_caller(line) => {
            connection.retire();
        }
        _ => upstream.succeeded(),
    }
}

/// Waits for news, until then at the latest.
async fn wait(news: Notified<'_>, until: Instant) {
    // Either way, it is time to look again.
    let _ = timeout_at(until, news).await;
}
