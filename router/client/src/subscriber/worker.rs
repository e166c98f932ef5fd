//! The task that keeps a subscriber connected: it remembers the topics, checks the node, and moves to another one when needed.

use super::{
    Change, Event, Topic,
    inbox::Inbox,
    session::{Failure, Opening, Session},
};
use crate::{
    client::Client,
    error::{CallError, Setback},
    retry::pause,
};
use predis_types::planted::{self, Bug};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, sleep_until, timeout},
};

/// How often the node is checked.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// A change of the subscriptions, with the channel for its result.
pub(super) struct Request {
    pub(super) change: Change,
    pub(super) topics: Vec<Topic>,
    pub(super) reply_to: oneshot::Sender<Result<(), CallError>>,
}

pub(super) struct Worker {
    client: Client,
    topics: BTreeSet<Topic>,
    inbox: Arc<Inbox>,
    /// Selects among the nodes that are equally near.
    turn: usize,
}

impl Worker {
    pub(super) fn new(client: Client, topics: BTreeSet<Topic>, inbox: Arc<Inbox>) -> Worker {
        let turn = client.core().next_turn();
        Worker { client, topics, inbox, turn }
    }

    /// Opens the first session within the client's deadline.
    pub(super) async fn connect_first(&mut self) -> Result<Session, CallError> {
        let limit = self.client.limit();
        let mut last = None;
        let attempts = async {
            let mut attempt = 0;
            loop {
                match self.open(Opening::First, attempt).await {
                    Ok(session) => return Ok(session),
                    Err(Failure::Connection(setback)) => last = Some(setback),
                    Err(Failure::Rejected(error)) => return Err(error),
                }
                attempt += 1;
            }
        };
        let connected = timeout(limit, attempts).await;
        connected.unwrap_or(Err(CallError::Deadline { limit, last }))
    }

    /// Serves the subscriber until the task is aborted.
    pub(super) async fn run(mut self, mut session: Session, mut requests: mpsc::UnboundedReceiver<Request>) {
        let reports_gaps = !planted::active(Bug::GapNotReported);
        loop {
            session.start();
            let (cause, interrupted) = self.serve(&mut session, &mut requests).await;
            tracing::debug!(%cause, "a subscriber has lost its connection");
            drop(session);
            self.inbox.push(Event::Disconnected(cause));
            session = self.reconnect().await;
            if reports_gaps {
                self.inbox.push(Event::Gap);
            }
            // The new session has the topics of the request that the failure interrupted.
            if let Some(request) = interrupted {
                let _ = request.reply_to.send(Ok(()));
            }
        }
    }

    /// Serves one session until it fails. Returns the cause, and the request that was in progress.
    async fn serve(
        &mut self,
        session: &mut Session,
        requests: &mut mpsc::UnboundedReceiver<Request>,
    ) -> (Setback, Option<Request>) {
        let mut check_at = Instant::now() + HEARTBEAT;
        loop {
            tokio::select! {
                biased;
                () = sleep_until(check_at) => {
                    if let Err(cause) = session.check_node().await {
                        return (cause, None);
                    }
                    // Counting from the reply leaves time for requests, however slow the check was.
                    check_at = Instant::now() + HEARTBEAT;
                }
                Some(request) = requests.recv() => {
                    let result = match self.apply(session, &request).await {
                        Ok(()) => Ok(()),
                        Err(Failure::Rejected(error)) => Err(error),
                        Err(Failure::Connection(cause)) => return (cause, Some(request)),
                    };
                    // The caller may have stopped waiting.
                    let _ = request.reply_to.send(result);
                }
                cause = session.receive() => return (cause, None),
            }
        }
    }

    /// Changes the subscriptions. Unless the node rejects the change, later sessions have it too.
    async fn apply(&mut self, session: &mut Session, request: &Request) -> Result<(), Failure> {
        let result = session.change(request.change, &request.topics).await;
        if !matches!(result, Err(Failure::Rejected(_))) {
            for topic in &request.topics {
                match request.change {
                    Change::Subscribe => self.topics.insert(topic.clone()),
                    Change::Unsubscribe => self.topics.remove(topic),
                };
            }
        }
        result
    }

    /// Tries the nodes in turn until one accepts all subscriptions. A rejected token may be replaced, so no error is final.
    async fn reconnect(&mut self) -> Session {
        self.turn = self.turn.wrapping_add(1);
        let mut attempt = 0u32;
        let mut has_warned = false;
        loop {
            match self.open(Opening::Reconnection, attempt).await {
                Ok(session) => return session,
                Err(Failure::Rejected(error)) if !std::mem::replace(&mut has_warned, true) => {
                    tracing::warn!(%error, "a subscriber cannot reconnect, and keeps trying");
                }
                Err(_) => {}
            }
            attempt = attempt.saturating_add(1);
        }
    }

    /// Makes one attempt to open a session, after the backoff for that attempt.
    async fn open(&self, opening: Opening, attempt: u32) -> Result<Session, Failure> {
        let core = self.client.core();
        let settings = &core.reach.settings;
        if let Some(retry) = attempt.checked_sub(1) {
            sleep(core.reach.with_rng(|rng| pause(&settings.retry, retry, rng))).await;
        }
        let upstream = core.routing().any(self.turn, attempt as usize).ok_or(Setback::NoNode)?;
        let topics: Vec<Topic> = self.topics.iter().cloned().collect();
        Session::open(&upstream, opening, &topics, self.inbox.clone(), settings.silence_limit).await
    }
}
