//! What operators use to look into a node's traffic: SLOWLOG, MONITOR, hot and big keys, and trace spans. Each tenant sees only
//! its own commands.
//!
//! While nothing is slow, monitored or traced, all of this costs a batch two comparisons and a subtraction.

mod keys;
mod slow;
mod spans;

pub(crate) use keys::sampling_gap;
pub(crate) use slow::SlowLog;

use crate::{
    Server,
    clients::{pushes::Log, session::Session},
    connection::Connection,
};
use bytes::Bytes;
use predis_engine::TransactionEvent;
use predis_resp::{CommandId, CommandSpec, Flag, Protocol, Reply};
use predis_settings::{Type, find_standalone};
use predis_types::{TenantId, lock};
use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{
        Mutex, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// MONITOR shows at most this many bytes of each argument.
const MONITOR_ARG_BYTES: usize = 4096;

/// The slow log keeps at most this many bytes of each argument, as in Redis.
const SLOWLOG_ARG_BYTES: usize = 128;

/// A node's slow log, key samples, trace spans and monitors.
#[derive(Default)]
pub struct Insight {
    pub(crate) slow: Mutex<SlowLog>,
    /// The samples from which hot and big keys are reported.
    pub keys: keys::KeySampler,
    /// The trace spans that have not been exported yet.
    pub spans: spans::Spans,
    monitors: Mutex<Monitors>,
    /// Whether any client is a monitor. Every batch checks this, so it is readable without the lock.
    is_monitored: AtomicBool,
}

/// The clients that have sent MONITOR, and the lines that they share.
#[derive(Default)]
struct Monitors {
    sessions: Vec<Weak<Session>>,
    logs: BTreeMap<TenantId, Log>,
}

/// A command that has been executed on this node.
pub(crate) struct Executed<'c, A> {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: &'c [A],
    /// Bytes that begin with the encoded reply. They are empty if the reply is not available.
    pub(crate) reply: &'c [u8],
}

impl Insight {
    /// Returns true if any client has sent MONITOR.
    pub fn is_monitored(&self) -> bool {
        self.is_monitored.load(Relaxed)
    }

    /// Starts showing commands to a client that has sent MONITOR.
    pub(crate) fn add_monitor(&self, session: Weak<Session>) {
        let mut monitors = lock(&self.monitors);
        monitors.sessions.retain(|other| !other.ptr_eq(&session));
        monitors.sessions.push(session);
        self.is_monitored.store(true, Relaxed);
    }
}

/// Shows `count` commands to monitors, and [measures](measure) them. `command` returns the command at an index, or `None` if it
/// was not executed here.
#[inline]
pub(crate) fn observe<'c, A: AsRef<[u8]> + 'c>(
    connection: &Connection,
    count: usize,
    took_us: u64,
    command: impl Fn(usize) -> Option<Executed<'c, A>>,
) {
    if connection.server.insight.is_monitored.load(Relaxed) {
        (0..count)
            .filter_map(&command)
            .for_each(|executed| monitor(connection, executed.spec, executed.args));
    }
    measure(connection, count, took_us, command);
}

/// Records `count` commands, which together took `took_us`, in the key samples, the slow log and the client's trace.
#[inline]
pub(crate) fn measure<'c, A: AsRef<[u8]> + 'c>(
    connection: &Connection,
    count: usize,
    took_us: u64,
    command: impl Fn(usize) -> Option<Executed<'c, A>>,
) {
    let Server { insight, context, .. } = &*connection.server;
    insight.keys.sample_commands(count, &connection.session, context, &command);
    // A slow command ends its batch, so a slow batch is attributed to its last command.
    if took_us >= context.tunables.slow_threshold_us()
        && let Some(last) = (0..count).rev().find_map(&command)
    {
        lock(&insight.slow).record(
            context,
            &connection.session,
            redact(last.spec, last.args, SLOWLOG_ARG_BYTES),
            took_us,
        );
    }
    if let Some(parent) = connection.trace
        && let Some(first) = command(0)
    {
        spans::record_command(connection, parent, &first, took_us);
    }
}

/// Shows one of a connection's commands to monitors.
pub(crate) fn monitor<A: AsRef<[u8]>>(connection: &Connection, spec: &CommandSpec, args: &[A]) {
    connection.server.show_to_monitors(&connection.session, &connection.session.addr, spec, args);
}

impl Server {
    /// Updates the statistics and the monitors for something that happened inside a transaction or a script.
    pub(crate) fn record_transaction_event(&self, session: &Session, event: TransactionEvent<'_>) {
        let stats = self.stats.stripe(session.id);
        match event {
            TransactionEvent::CommandStarted(call) => {
                self.show_to_monitors(session, &session.addr, call.spec, &call.args)
            }
            TransactionEvent::CallExecuted { call, has_failed, took_us } => {
                self.show_to_monitors(session, &"lua", call.spec, call.args);
                self.stats.internal_stripe(session.id).record_calls(call.spec.id, 1, took_us * 1000);
                if has_failed {
                    stats.record_failure(call.spec.id, None);
                }
            }
            TransactionEvent::CallRejected(id) => stats.record_rejection(id, None),
            TransactionEvent::CrossSlot(id) => self.record_cross_slot(session, id),
            TransactionEvent::ErrorCaught(error) => stats.record_error(error),
        }
    }

    /// Counts a command that failed because its keys were in different slots. The first failure of each command is logged,
    /// because many libraries hide this error from the application.
    pub(crate) fn record_cross_slot(&self, session: &Session, id: CommandId) {
        if self.stats.count_cross_slot(id) {
            tracing::warn!(
                command = id.name(), client = %session.addr, user = %session.user(),
                "CROSSSLOT: a command was rejected because its keys are in different slots. Give the keys a common {{tag}} \
                 prefix, or use a colocated tenant. Further errors of this command are only counted, in \
                 predis_crossslot_errors_total"
            );
        }
    }

    /// Sends a command to the monitors of the session's tenant, in Redis's format. `origin` is the client's address, or `lua`.
    fn show_to_monitors<A: AsRef<[u8]>>(
        &self,
        session: &Session,
        origin: &dyn Display,
        spec: &CommandSpec,
        args: &[A],
    ) {
        if !self.insight.is_monitored.load(Relaxed) {
            return;
        }
        let now_us = self.context.clock.wall_us();
        let quote = |arg: &Bytes| format!(" \"{}\"", arg.escape_ascii()).replace("\\'", "'");
        let quoted: String = redact(spec, args, MONITOR_ARG_BYTES).iter().map(quote).collect();
        let database = session.database().number();
        let line = format!("{}.{:06} [{database} {origin}]{quoted}", now_us / 1_000_000, now_us % 1_000_000);
        let line = Reply::Simple(line.into());

        let mut monitors = lock(&self.insight.monitors);
        let tenant = session.identity().as_ref().map(|identity| identity.tenant);
        let Monitors { sessions, logs } = &mut *monitors;
        let mut encoded = None;
        sessions.retain(|monitor| {
            let Some(monitor) = monitor.upgrade().filter(|monitor| monitor.is_monitor.load(Relaxed)) else {
                return false;
            };
            // The permission is checked for each command, because the monitor's user may have changed since MONITOR.
            let may_see = monitor.identity().as_ref().is_some_and(|identity| {
                Some(identity.tenant) == tenant && identity.permissions.allows_command(CommandId::Monitor)
            });
            if may_see && !spec.flags.contains(Flag::Admin) {
                monitor.push_monitor_line(encoded.get_or_insert_with(|| {
                    // A simple string is the same in both protocols.
                    let memory = &self.context.channels.message_memory;
                    let log = logs.entry(session.tenant()).or_default();
                    log.append(Some(memory), |out| line.encode(Protocol::Resp2, out))
                }));
            }
            true
        });
        logs.retain(|_, log| log.has_open_chunk());
        self.insight.is_monitored.store(!sessions.is_empty(), Relaxed);
    }
}

/// Returns a command's arguments as other clients may see them: without tokens, and truncated as in Redis's slow log.
fn redact<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A], max_bytes: usize) -> Vec<Bytes> {
    let kept = if args.len() > 32 { 31 } else { 32 };
    let redact_one = |(index, arg): (usize, &A)| match arg.as_ref() {
        _ if index > 0 && matches!(spec.id, CommandId::Auth | CommandId::Hello) => "(redacted)".into(),
        _ if index > 1 && matches!(spec.id, CommandId::AclSetuser | CommandId::AclDryrun) => {
            "(redacted)".into()
        }
        _ if spec.id == CommandId::ConfigSet
            && index > 2
            && find_standalone(args[index - 1].as_ref())
                .is_some_and(|setting| setting.kind == Type::Secret) =>
        {
            "(redacted)".into()
        }
        _ if spec.id == CommandId::Migrate && is_migrate_credential(args, index) => "(redacted)".into(),
        arg if arg.len() > max_bytes => {
            [&arg[..max_bytes], format!("... ({} more bytes)", arg.len() - max_bytes).as_bytes()]
                .concat()
                .into()
        }
        arg => Bytes::copy_from_slice(arg),
    };
    let omitted = (args.len() > kept).then(|| format!("... ({} more arguments)", args.len() - kept).into());
    args.iter().enumerate().take(kept).map(redact_one).chain(omitted).collect()
}

/// Returns true if an argument of MIGRATE follows its option AUTH or AUTH2.
fn is_migrate_credential<A: AsRef<[u8]>>(args: &[A], index: usize) -> bool {
    let follows = |distance, option: &str| {
        index
            .checked_sub(distance)
            .is_some_and(|at| args[at].as_ref().eq_ignore_ascii_case(option.as_bytes()))
    };
    follows(1, "AUTH") || follows(1, "AUTH2") || follows(2, "AUTH2")
}
