//! Connections that are not served as usual: subscribers, those that want no replies, and those of a tenant that is paused. Their
//! requests are carried out one at a time.

use crate::Server;
use crate::commands::pubsub::subscription;
use crate::connection::Connection;
use crate::error::Error;
use crate::round::Requests;
use crate::session::ListenerKind;
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Reply, lookup};
use predis_types::TenantId;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;

/// CLIENT REPLY.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Replies {
    #[default]
    On,
    Off,
    Skip,
}

/// CLIENT PAUSE.
#[derive(Default)]
pub(crate) struct Pauses {
    /// Until when a tenant's reads are held, and its writes, in microseconds of the monotonic clock.
    until_us: watch::Sender<BTreeMap<TenantId, [u64; 2]>>,
    is_any: AtomicBool,
}

impl Server {
    pub(crate) fn pause(&self, tenant: TenantId, ms: u64, holds_reads: bool) {
        let until_us = self.context.clock.mono_us().saturating_add(ms.saturating_mul(1000));
        self.change_pauses(|all| {
            all.entry(tenant).or_default()[usize::from(!holds_reads)..]
                .iter_mut()
                .for_each(|end| *end = until_us.max(*end))
        });
    }

    fn is_paused(&self, tenant: TenantId) -> bool {
        self.pauses.until_us.borrow().contains_key(&tenant)
    }

    /// Whether one of these is among those that a pause of writes holds. A script is not if it says that it does not write.
    async fn may_change(&self, tenant: TenantId, calls: Vec<&OwnedCommand>) -> bool {
        use CommandId::*;
        for call in calls {
            let may =
                call.spec.may_write() || matches!(call.spec.id, Publish | Spublish | Pfcount | PartitionExec);
            if may
                && !(call.spec.runs_script()
                    && self
                        .program(tenant, call)
                        .await
                        .is_ok_and(|program| program.flags.is_some_and(|flags| !flags.writes())))
            {
                return true;
            }
        }
        false
    }

    pub(crate) fn unpause(&self, tenant: TenantId) {
        self.change_pauses(|all| all.retain(|paused, _| *paused != tenant));
    }

    /// Forgets those that are over, too.
    pub(crate) fn change_pauses(&self, change: impl FnOnce(&mut BTreeMap<TenantId, [u64; 2]>)) {
        self.pauses.until_us.send_modify(|all| {
            change(all);
            all.retain(|_, [_, end]| *end > self.context.clock.mono_us());
            self.context.engine.memory.pause_expiry(all.keys().copied());
            self.pauses.is_any.store(!all.is_empty(), Relaxed);
        });
    }
}

impl Connection {
    /// Executes requests in order and adds their replies to the output; stops behind one that ends the connection.
    pub(crate) async fn execute(&mut self, requests: &Requests<'_>) -> io::Result<()> {
        let mut next = 0;
        while next < requests.len() && !self.session.is_closing() {
            next = if self.is_particular() {
                let next = Box::pin(self.execute_one(requests, next)).await?;
                self.session.is_paused.store(false, Relaxed);
                next
            } else {
                self.execute_some(requests, next..requests.len()).await?
            };
        }
        Ok(())
    }

    /// Whether its requests need a look of their own.
    pub(crate) fn is_particular(&self) -> bool {
        self.replies != Replies::On
            || self.session.is_in_subscriber_mode()
            || self.server.pauses.is_any.load(Relaxed)
    }

    /// Executes these until the connection is closing or particular; which is next.
    async fn execute_some(&mut self, requests: &Requests<'_>, some: Range<usize>) -> io::Result<usize> {
        if self.output.capacity() == 0 {
            self.output = super::buffers::take();
        }
        if self.session.listener == ListenerKind::Proxy && self.begun.is_open() {
            return Box::pin(self.execute_through(requests, some)).await;
        }
        self.execute_round(requests, some).await
    }

    async fn execute_one(&mut self, requests: &Requests<'_>, at: usize) -> io::Result<usize> {
        use CommandId::*;
        let spec = lookup(requests.get(at)).ok();
        let subscribes = spec.is_some_and(|spec| subscription(spec.id).is_some());
        if let Some(spec) = spec {
            if self.session.is_in_subscriber_mode() && !subscribes && !matches!(spec.id, Ping | Quit | Reset)
            {
                return self.refuse(Some(spec), Error::SubscriberMode(spec.name)).await.map(|()| at + 1);
            }
            if spec.id != ClientUnpause
                && spec.check_arity(requests.get(at).len()).is_ok()
                && self.server.is_paused(self.session.tenant())
            {
                let call = OwnedCommand { spec, args: requests.to_owned(at) };
                let calls: Vec<&OwnedCommand> =
                    if spec.id == Exec { self.begun.calls().collect() } else { vec![&call] };
                let writes = self.server.may_change(self.session.tenant(), calls).await;
                self.wait_out_pause(writes).await?;
                self.session.is_paused.store(self.server.is_paused(self.session.tenant()), Relaxed);
            }
        }
        let before = self.replies;
        if before == Replies::Skip {
            self.replies = Replies::On;
        }
        if before == Replies::On
            || subscribes
            || spec.is_some_and(|spec| matches!(spec.id, ClientReply | Reset))
        {
            return self.execute_some(requests, at..at + 1).await;
        }
        self.flush().await?;
        let was_deaf = std::mem::replace(&mut self.deaf, true);
        let next = self.execute_some(requests, at..at + 1).await?;
        self.flush().await?;
        self.deaf = was_deaf;
        Ok(next)
    }

    async fn wait_out_pause(&mut self, writes: bool) -> io::Result<()> {
        let (mut pauses, mut blocked) = (self.server.pauses.until_us.subscribe(), None);
        loop {
            let until_us = pauses
                .borrow_and_update()
                .get(&self.session.tenant())
                .map_or(0, |ends| ends[usize::from(writes)]);
            let Some(left_us @ 1..) = until_us.checked_sub(self.now_us()) else { return Ok(()) };
            blocked.get_or_insert_with(|| self.session.block());
            // Either way it is time to look again.
            let _ = self
                .while_there(true, tokio::time::timeout(Duration::from_micros(left_us), pauses.changed()))
                .await?;
        }
    }

    /// Carries out a command that does not have one reply; `None` for any other.
    pub(crate) fn execute_unanswered(
        &mut self,
        OwnedCommand { spec, args }: &OwnedCommand,
    ) -> Option<Result<Option<Reply>, Error>> {
        if spec.id == CommandId::ClientReply {
            self.replies = match &args[2].to_ascii_uppercase()[..] {
                b"ON" => Replies::On,
                b"SKIP" if self.replies != Replies::Off => Replies::Skip,
                b"OFF" | b"SKIP" => Replies::Off,
                _ => return Some(Err(Error::Syntax)),
            };
            return Some(Ok((self.replies == Replies::On).then(Reply::ok)));
        }
        let (channels, (source, subscribes)) = (&self.server.context.channels, subscription(spec.id)?);
        if !subscribes {
            channels.unsubscribe(&self.session, source, &args[1..], |said| self.session.send(&said));
        } else if let Err(error) = channels.subscribe(&self.session, source, &args[1..]) {
            return Some(Err(error));
        }
        self.session.take_pushes(&mut self.output);
        Some(Ok(None))
    }
}
