//! The wait of a blocking command whose keys are in several slots. It holds no locks, and takes no data.
//!
//! ```text
//! try the command under locks -> nothing there -> watch the keys on their primaries -> one has data -> try again
//!
//! PARTITION AWAIT timeoutms {numargs part}      replies OK as soon as one of the parts' commands would find data
//! ```
//! So no element is popped for a client that another node has served. The next request on its connection ends an AWAIT early,
//! which lets the coordinator keep the connection.

use super::commands::reads_of_each_stream;
use crate::{
    Server,
    connection::Connection,
    error::Error,
    pipeline::routing::Location,
    proxy::Upstream,
    transaction::{
        Unit,
        locking::{Failure, number_arg, request},
        partition::{encode_parts, parse_count, parse_parts},
    },
};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use predis_client::ExclusiveConnection;
use predis_engine::{Caller, OwnedCommand};
use predis_resp::{CommandId, Group, Reply};
use predis_types::{NodeId, PartitionId, key_slot};
use std::{
    collections::BTreeMap,
    future::ready,
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;

/// How often a command is tried although no key has new data. That finds a consumer group that was changed, and an element whose
/// notification went to a client that has left.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The pause after a node could not be watched, so that the command does not spin.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// How long a command's first try waits for locks, even if its timeout is shorter. So a brief conflict does not make keys with data
/// look empty.
const MIN_FIRST_LOCK_WAIT: Duration = Duration::from_secs(1);

/// What a try knows about its client. A try may wait long for locks, and an element that it pops for nobody is lost.
pub(crate) struct BlockedClient {
    deadline: Instant,
    /// When the first try began, or `None` once the command has found nothing.
    first_try_since: Option<Instant>,
    has_left: AtomicBool,
}

impl BlockedClient {
    /// Begins the first try of a command that times out at `deadline`.
    pub(crate) fn new(deadline: Instant) -> BlockedClient {
        BlockedClient { deadline, first_try_since: Some(Instant::now()), has_left: AtomicBool::new(false) }
    }

    /// Records that the command has found nothing, and has waited for data.
    pub(crate) fn record_wait(&mut self) {
        self.first_try_since = None;
    }

    /// Records that the client has disconnected or was killed.
    pub(crate) fn record_disconnect(&self) {
        self.has_left.store(true, Relaxed);
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Relaxed)
    }

    pub(super) fn has_waited(&self) -> bool {
        self.first_try_since.is_none()
    }

    /// Returns true if a try that has not got its locks should end. A client gives up soon after its command's timeout, so a later
    /// pop could be lost. But a first try waits for an unavailable partition, as a command on one slot does.
    pub(super) fn has_stopped_waiting(&self, is_conflict: bool) -> bool {
        let may_time_out =
            self.first_try_since.is_none_or(|since| is_conflict && since.elapsed() >= MIN_FIRST_LOCK_WAIT);
        self.has_left() || may_time_out && self.deadline <= Instant::now()
    }

    /// Returns true if a try should end although it has its locks. As in Redis, a command that has waited neither for data nor for
    /// locks is served, because its client may have closed only its sending side.
    pub(super) fn must_take_nothing(&self, was_delayed: bool) -> bool {
        self.has_left() && (was_delayed || self.has_waited())
    }
}

/// Returns the commands, each on one key, whose finding data means that `original` may find some too. For XREAD, it first
/// replaces the ids that mean "from now on" in `original`. Call it before the command is tried, so that no entry is missed.
pub(crate) async fn probes_of(
    server: &Server,
    upstream: &Upstream,
    caller: Caller,
    original: &mut OwnedCommand,
) -> Result<Vec<OwnedCommand>, Error> {
    let mut keys: Vec<Bytes> = original.owned_keys().collect();
    let name = match (original.spec.id, original.spec.group) {
        (CommandId::Xread, _) => return pin_stream_ids(server, upstream, caller, original).await,
        (CommandId::Xreadgroup, _) => {
            let ids = vec![Bytes::from("$"); keys.len()];
            let mut read = OwnedCommand::new("XREAD", [vec!["STREAMS".into()], keys, ids].concat());
            return pin_stream_ids(server, upstream, caller, &mut read).await;
        }
        (CommandId::Blmove | CommandId::Brpoplpush, _) => {
            keys.truncate(1);
            "BLPOP"
        }
        (_, Group::List) => "BLPOP",
        _ => "BZPOPMIN",
    };
    Ok(keys.into_iter().map(|key| OwnedCommand::new(name, [key, "0".into()])).collect())
}

/// Replaces the ids of an XREAD that mean "from now on" with the streams' last ids. Returns the probe of each stream.
async fn pin_stream_ids(
    server: &Server,
    upstream: &Upstream,
    caller: Caller,
    read: &mut OwnedCommand,
) -> Result<Vec<OwnedCommand>, Error> {
    let context = &server.context;
    let caller = Caller { tracked_reader: None, ..caller };
    let mut probes: Vec<OwnedCommand> =
        reads_of_each_stream(read).into_iter().map(limit_to_one_entry).collect();
    let first_id = read.args.len() - probes.len();
    for (probe, id) in probes.iter_mut().zip(&mut read.args[first_id..]) {
        if !matches!(&id[..], b"$" | b"+") {
            continue;
        }
        let slot = key_slot(probe.keys().next().unwrap_or_default());
        let partition = context.engine.partitions.count().partition_of(slot);
        let is_local = context.topology.load().primary(partition) == Some(context.node());
        // The engine resolves the id when the probe blocks, which is cancelled at once.
        if !is_local
            || context.engine.executor.block(caller, partition, probe, ready(())).boxed().await.is_err()
        {
            upstream.pin_stream_ids(&mut probe.args).await?;
        }
        id.clone_from(&probe.args[probe.args.len() - 1]);
    }
    Ok(probes)
}

fn limit_to_one_entry(read: OwnedCommand) -> OwnedCommand {
    let key_and_id = read.args[read.args.len() - 2..].iter().cloned();
    OwnedCommand::new("XREAD", ["COUNT", "1", "STREAMS"].map(Bytes::from).into_iter().chain(key_and_id))
}

/// Waits until the command of these probes should be tried again. It may be cancelled at any time.
pub(crate) async fn wait(server: &Server, upstream: &Upstream, caller: Caller, probes: &[OwnedCommand]) {
    let watch = async {
        if watch_all_nodes(server, upstream, caller, probes).boxed().await.is_err() {
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    };
    let _ = tokio::time::timeout(RETRY_INTERVAL, watch).await;
}

async fn watch_all_nodes(
    server: &Server,
    upstream: &Upstream,
    caller: Caller,
    probes: &[OwnedCommand],
) -> Result<(), Failure> {
    let mut watches = FuturesUnordered::new();
    for (node, units) in group_by_node(server, probes)? {
        watches.push(async move {
            if node == server.context.node() {
                return watch_locally(server, caller, units).await.map_err(Failure::from);
            }
            let mut args = request("AWAIT");
            args.push(number_arg(RETRY_INTERVAL.as_millis()));
            encode_parts(&mut args, units.iter())?;
            RemoteWatch(Some(upstream.exclusive(node).await?)).wait(&args).await
        });
    }
    watches.next().await.unwrap_or(Ok(()))
}

fn group_by_node(server: &Server, probes: &[OwnedCommand]) -> Result<BTreeMap<NodeId, Vec<Unit>>, Error> {
    let topology = server.context.topology.load();
    let mut units: BTreeMap<PartitionId, Unit> = BTreeMap::new();
    for probe in probes {
        let slot = key_slot(probe.keys().next().unwrap_or_default());
        let partition = topology.partitions.partition_of(slot);
        units
            .entry(partition)
            .or_insert_with(|| Unit::empty(Location { slot, partition }))
            .commands
            .push(probe.clone());
    }
    let mut by_node: BTreeMap<NodeId, Vec<Unit>> = BTreeMap::new();
    for (partition, unit) in units {
        by_node.entry(topology.primary(partition).ok_or(Error::NotServed)?).or_default().push(unit);
    }
    Ok(by_node)
}

async fn watch_locally(server: &Server, caller: Caller, units: Vec<Unit>) -> Result<(), Error> {
    let caller = Caller { tracked_reader: None, ..caller };
    let mut watches = FuturesUnordered::new();
    for Unit { location, commands, .. } in units {
        for probe in commands {
            watches.push(server.context.engine.executor.wait_for_data(caller, location.partition, probe));
        }
    }
    watches.next().await.unwrap_or(Ok(())).map_err(|_| Error::TryAgain)
}

/// An AWAIT on another node. Dropping it ends the AWAIT in the background.
struct RemoteWatch(Option<ExclusiveConnection>);

impl RemoteWatch {
    async fn wait(mut self, args: &[Bytes]) -> Result<(), Failure> {
        let Some(connection) = &self.0 else { return Ok(()) };
        let result = connection.call(args).await;
        let connection = self.0.take();
        let reply = result?;
        connection.into_iter().for_each(ExclusiveConnection::recycle);
        if let Reply::Error(line) = reply { Err(Failure::of_error(line.into_owned())) } else { Ok(()) }
    }
}

impl Drop for RemoteWatch {
    fn drop(&mut self) {
        if let (Some(connection), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                if connection.call(&request("UNLOCK")).await == Ok(Reply::ok()) {
                    connection.recycle();
                }
            });
        }
    }
}

/// Executes PARTITION AWAIT, and buffers its reply.
pub(crate) async fn execute_await(connection: &mut Connection, request: &OwnedCommand) -> io::Result<()> {
    let parsed = parse_count(&request.args[2]).and_then(|timeout_ms| {
        let units = parse_parts(connection, &request.args[3..])?;
        let is_probe = |probe: &OwnedCommand| {
            matches!(probe.spec.id, CommandId::Blpop | CommandId::Bzpopmin | CommandId::Xread)
        };
        let is_valid = units.iter().flat_map(|unit| &unit.commands).all(is_probe);
        is_valid
            .then_some((Duration::from_millis(timeout_ms as u64).min(RETRY_INTERVAL), units))
            .ok_or(Error::Syntax)
    });
    let result = match parsed {
        Ok((timeout, units)) => {
            let server = connection.server.clone();
            let watch =
                tokio::time::timeout(timeout, watch_locally(&server, connection.session.caller(), units));
            match connection.wait_until_next_request(watch).await? {
                Some(Ok(result)) => result.map(|()| Reply::ok()),
                Some(Err(_)) | None => Ok(Reply::Null),
            }
        }
        Err(error) => Err(error),
    };
    // Time spent waiting does not count as the command's latency.
    connection.restart_timer();
    connection.complete(request.spec, result).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    const SHORT: Duration = Duration::from_millis(10);

    #[tokio::test(start_paused = true)]
    async fn a_first_try_times_out_only_in_a_lasting_conflict() {
        let [short, long] =
            [SHORT, 2 * MIN_FIRST_LOCK_WAIT].map(|timeout| BlockedClient::new(Instant::now() + timeout));
        advance(SHORT).await;
        assert!(!short.has_stopped_waiting(true));
        advance(MIN_FIRST_LOCK_WAIT).await;
        assert!(short.has_stopped_waiting(true));
        assert!(!short.has_stopped_waiting(false), "a partition is unavailable");
        assert!(!long.has_stopped_waiting(true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_try_ends_at_the_deadline() {
        let mut client = BlockedClient::new(Instant::now() + SHORT);
        client.record_wait();
        assert!(!client.has_stopped_waiting(true));
        advance(SHORT).await;
        assert!(client.has_stopped_waiting(false));
    }
}
