//! What operators look for first: slow commands, hot and big keys, the commands as they pass, and traces.
//!
//! A turn costs two comparisons and a subtraction while nothing is slow and nobody watches. Each tenant sees its own.

mod keys;
mod slow;
mod spans;

pub(super) use slow::Slow;

use super::{connection::Connection, session::Session};
pub(super) use crate::lock::lock;
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Flag, Reply};
use std::sync::{
    Mutex, Weak,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// A monitor is shown so much of a command's arguments.
const SHOWN_BYTES: usize = 4096;

/// Of one node.
#[derive(Default)]
pub(crate) struct Insight {
    pub(super) slow: Mutex<Slow>,
    pub(crate) keys: keys::Sampled,
    pub(crate) spans: spans::Spans,
    monitors: Mutex<Vec<Weak<Session>>>,
    is_monitored: AtomicBool,
}

/// Arguments as others may see them: no token, and as Redis cuts those of its slow log.
fn shown<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A], most_bytes: usize) -> Vec<Bytes> {
    let kept = if args.len() > 32 { 31 } else { 32 };
    let one = |(index, arg): (usize, &A)| match arg.as_ref() {
        _ if index > 0 && matches!(spec.id, CommandId::Auth | CommandId::Hello) => "(redacted)".into(),
        _ if index > 1 && spec.id == CommandId::AclSetuser => "(redacted)".into(),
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
        let (insight, serving) = (&self.front.insight, &self.front.serving);
        insight.keys.pass(count, &self.session, serving, &command);
        if took_us >= serving.tunables.slow.least_us()
            && let Some((spec, args, _)) = (0..count).rev().find_map(&command)
        {
            lock(&insight.slow).note(serving, &self.session, shown(spec, args, 128), took_us);
        }
        if insight.is_monitored.load(Relaxed) {
            (0..count).filter_map(&command).for_each(|(spec, args, _)| self.tell_monitors(spec, args));
        }
        if let Some(parent) = self.trace
            && let Some((spec, args, reply)) = command(0)
        {
            self.record_span(parent, (spec, args.get(spec.keys.first).map(AsRef::as_ref)), took_us, reply);
        }
    }

    #[cold]
    fn tell_monitors<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) {
        let (insight, now_us) = (&self.front.insight, self.front.serving.clock.wall_us());
        let words: String = shown(spec, args, SHOWN_BYTES)
            .iter()
            .map(|arg| format!(" \"{}\"", arg.escape_ascii()).replace("\\'", "'"))
            .collect();
        let line = Reply::Simple(
            format!(
                "{}.{:06} [{} {}]{words}",
                now_us / 1_000_000,
                now_us % 1_000_000,
                self.session.database().number(),
                self.session.addr
            )
            .into(),
        );
        let (mut monitors, tenant) =
            (lock(&insight.monitors), self.session.identity().as_ref().map(|who| who.tenant));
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
