//! What operators look for first: slow commands, hot and big keys, the commands as they pass, and traces.
//!
//! A turn costs two comparisons and a subtraction while nothing is slow and nobody watches. Each tenant sees its own.

mod keys;
mod slow;
mod spans;

pub(super) use slow::Slow;

use super::{Server, connection::Connection, session::Session};
use bytes::Bytes;
use predis_engine::TransactionEvent;
use predis_resp::{CommandId, CommandSpec, Flag, Reply};
use predis_types::lock;
use std::sync::{
    Mutex, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// A monitor is shown so much of a command's arguments.
const SHOWN_BYTES: usize = 4096;

/// Of one node.
#[derive(Default)]
pub struct Insight {
    pub(super) slow: Mutex<Slow>,
    pub keys: keys::Sampled,
    pub spans: spans::Spans,
    monitors: Mutex<Vec<Weak<Session>>>,
    is_monitored: AtomicBool,
}

/// Arguments as others may see them: no token, and as Redis cuts those of its slow log.
fn shown<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A], most_bytes: usize) -> Vec<Bytes> {
    let kept = if args.len() > 32 { 31 } else { 32 };
    let one = |(index, arg): (usize, &A)| match arg.as_ref() {
        _ if index > 0 && matches!(spec.id, CommandId::Auth | CommandId::Hello) => "(redacted)".into(),
        _ if index > 1 && matches!(spec.id, CommandId::AclSetuser | CommandId::AclDryrun) => {
            "(redacted)".into()
        }
        arg if arg.len() > most_bytes => {
            [&arg[..most_bytes], format!("... ({} more bytes)", arg.len() - most_bytes).as_bytes()]
                .concat()
                .into()
        }
        arg => Bytes::copy_from_slice(arg),
    };
    let more = (args.len() > kept).then(|| format!("... ({} more arguments)", args.len() - kept).into());
    args.iter().enumerate().take(kept).map(one).chain(more).collect()
}

impl Insight {
    pub(super) fn add_monitor(&self, session: Weak<Session>) {
        let mut monitors = lock(&self.monitors);
        monitors.retain(|other| !other.ptr_eq(&session));
        monitors.push(session);
        self.is_monitored.store(true, Relaxed);
    }
}

impl Connection {
    /// Takes note of so many commands that took so long together. `command` gives one that was carried out, with its reply;
    /// a slow turn is laid to its last, since what takes long ends a turn.
    #[inline]
    pub(super) fn observe<'c, A: AsRef<[u8]> + 'c>(
        &self,
        count: usize,
        took_us: u64,
        command: impl Fn(usize) -> Option<(&'static CommandSpec, &'c [A], &'c [u8])>,
    ) {
        if self.server.insight.is_monitored.load(Relaxed) {
            (0..count).filter_map(&command).for_each(|(spec, args, _)| self.show(spec, args));
        }
        self.measure(count, took_us, command);
    }

    /// The same for commands that monitors were shown when they began.
    #[inline]
    pub(super) fn measure<'c, A: AsRef<[u8]> + 'c>(
        &self,
        count: usize,
        took_us: u64,
        command: impl Fn(usize) -> Option<(&'static CommandSpec, &'c [A], &'c [u8])>,
    ) {
        let (insight, context) = (&self.server.insight, &self.server.context);
        insight.keys.pass(count, &self.session, context, &command);
        if took_us >= context.tunables.slow.least_us()
            && let Some((spec, args, _)) = (0..count).rev().find_map(&command)
        {
            lock(&insight.slow).note(context, &self.session, shown(spec, args, 128), took_us);
        }
        if let Some(parent) = self.trace
            && let Some((spec, args, reply)) = command(0)
        {
            self.record_span(parent, (spec, args.get(spec.keys.first).map(AsRef::as_ref)), took_us, reply);
        }
    }

    /// Shows monitors a command of this connection.
    pub(super) fn show<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) {
        self.server.show(&self.session, &self.session.addr, spec, args);
    }
}

impl Server {
    /// Shows and counts what is done in a connection's transaction.
    pub(super) fn witness(&self, session: &Session, deed: TransactionEvent<'_>) {
        let stripe = self.stats.stripe(session.id);
        match deed {
            TransactionEvent::Begun(call) => self.show(session, &session.addr, call.spec, &call.args),
            TransactionEvent::Called { call, has_failed, took_us } => {
                self.show(session, &"lua", call.spec, &call.args);
                stripe.executed(call.spec.id, 1, took_us * 1000);
                if has_failed {
                    stripe.failed(call.spec.id, None);
                }
            }
            TransactionEvent::Refused(id) => stripe.rejected(id, None),
            TransactionEvent::Caught(error) => stripe.error(error),
        }
    }

    fn show<A: AsRef<[u8]>>(
        &self,
        session: &Session,
        from: &dyn std::fmt::Display,
        spec: &CommandSpec,
        args: &[A],
    ) {
        if !self.insight.is_monitored.load(Relaxed) {
            return;
        }
        let (insight, now_us) = (&self.insight, self.context.clock.wall_us());
        let words: String = shown(spec, args, SHOWN_BYTES)
            .iter()
            .map(|arg| format!(" \"{}\"", arg.escape_ascii()).replace("\\'", "'"))
            .collect();
        let line = Reply::Simple(
            format!(
                "{}.{:06} [{} {from}]{words}",
                now_us / 1_000_000,
                now_us % 1_000_000,
                session.database().number()
            )
            .into(),
        );
        let (mut monitors, tenant) =
            (lock(&insight.monitors), session.identity().as_ref().map(|who| who.tenant));
        monitors.retain(|monitor| {
            let Some(monitor) = monitor.upgrade().filter(|monitor| monitor.is_monitor.load(Relaxed)) else {
                return false;
            };
            let may_see = monitor
                .identity()
                .as_ref()
                .is_some_and(|who| Some(who.tenant) == tenant && who.role >= predis_resp::Role::Operator);
            if may_see && !spec.flags.contains(Flag::Admin) {
                monitor.show(&line);
            }
            true
        });
        insight.is_monitored.store(!monitors.is_empty(), Relaxed);
    }
}
