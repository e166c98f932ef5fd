//! Tests of the engine through its public interface, and the test rig that they share.

mod append_log;
mod backpressure;
mod backup;
mod batch;
mod budget;
mod collections;
pub(crate) mod device;
mod effects;
mod expiry;
mod in_sync;
mod learning;
mod locks;
mod long_commands;
mod moves;
mod oversized;
mod ownership;
mod replica_reads;
mod replication;
mod requests;
mod scripts;
mod stalls;
mod switchover;
mod tenancy;
mod transaction;

use super::{
    Batch, EffectSink, Engine, EngineConfig, KeyCommand, KeyspaceCommand, KeyspaceReply, OwnedCommand,
    Rejection, ReplyBuffer,
};
use crate::Caller;
use crate::{lease::Lease, steady::SteadyTime};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use predis_policy::PolicyKind;
use predis_replica::{Members, Ownership, StreamConfig, SwitchoverConfig};
use predis_resp::{Protocol, Reply, ReplyDecoder, ReplyLimits, lookup};
use predis_shard::{LargeString, Request};
use predis_types::{
    Epoch, Incarnation, ManualClock, NodeId, PartitionCount, PartitionId, Replica, SplitMix64, TenantId,
    key_slot,
    probe::{Event, Probe},
};
use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex},
};

const ME: Replica = Replica { node: NodeId(1), incarnation: Incarnation(5) };
const OTHER: Replica = Replica { node: NodeId(2), incarnation: Incarnation(9) };
const TENANT: TenantId = TenantId(0);
/// When a rig's clock starts, in milliseconds.
const START_MS: u64 = 1_000_000;
/// A lease that does not end.
const FOREVER: u64 = u64::MAX;

/// How long a hand-over may hold requests: longer than a test takes, so that only its event lets them go.
const HOLD_US: u64 = 60_000_000;

/// Remembers what it saw.
#[derive(Default)]
struct Seen(Mutex<Vec<Event>>);

impl Probe for Seen {
    fn event(&self, event: Event) {
        self.0.lock().unwrap().push(event);
    }
}

/// A node's shards with a clock that is moved by hand.
struct Rig {
    engine: Arc<Engine>,
    clock: Arc<ManualClock>,
    lease: Arc<Lease>,
    seen: Arc<Seen>,
    count: PartitionCount,
}

impl Rig {
    /// All partitions are this node's in epoch 1, it has a lease, and there is one tenant.
    fn new(partitions: u16) -> Rig {
        Rig::with_hold(partitions, HOLD_US)
    }

    /// As [`Rig::new`]; a hand-over holds requests for this long.
    fn with_hold(partitions: u16, hold_us: u64) -> Rig {
        Rig::built(partitions, None, hold_us, |_| None)
    }

    fn with_memory(partitions: u16, memory_bytes: u64) -> Rig {
        Rig::built(partitions, Some(memory_bytes), HOLD_US, |_| None)
    }

    fn with_sink(partitions: u16, sink: impl FnOnce(Arc<ManualClock>) -> Box<dyn EffectSink>) -> Rig {
        Rig::built(partitions, None, HOLD_US, |clock| Some(sink(clock)))
    }

    /// Another node, which has nothing yet.
    fn of(identity: Replica) -> Rig {
        Rig::made(identity, 1, None, HOLD_US, |_| None)
    }

    fn built(
        partitions: u16,
        memory_bytes: Option<u64>,
        hold_us: u64,
        sink: impl FnOnce(Arc<ManualClock>) -> Option<Box<dyn EffectSink>>,
    ) -> Rig {
        let rig = Rig::made(ME, partitions, memory_bytes, hold_us, sink);
        rig.own_all(ME, 1);
        rig
    }

    fn made(
        identity: Replica,
        partitions: u16,
        memory_bytes: Option<u64>,
        hold_us: u64,
        sink: impl FnOnce(Arc<ManualClock>) -> Option<Box<dyn EffectSink>>,
    ) -> Rig {
        let clock = Arc::new(ManualClock::new(START_MS));
        let lease = Arc::new(Lease::new(clock.clone()));
        lease.set(FOREVER);
        let seen = Arc::new(Seen::default());
        let count = PartitionCount::new(partitions).unwrap();
        let config = EngineConfig {
            identity,
            partitions: count,
            hash_key: [7, 11],
            memory_bytes,
            time: Arc::new(SteadyTime::new(clock.clone())),
            probe: seen.clone(),
            switchover: SwitchoverConfig { hold_us, ..SwitchoverConfig::default() },
            stream: StreamConfig::default(),
            sink: sink(clock.clone()),
            device: device::chosen(),
        };
        let rng = Box::new(SplitMix64::new(3));
        let engine = Engine::new(config, clock.clone(), lease.clone(), rng);
        engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, false);
        Rig { engine: Arc::new(engine), clock, lease, seen, count }
    }

    fn own_all(&self, primary: Replica, epoch: u64) {
        self.count.iter().for_each(|partition| self.own(partition.0, Some(primary), epoch));
    }

    /// A primary alone, with every epoch begun anew.
    fn own(&self, partition: u16, primary: Option<Replica>, epoch: u64) {
        let members = Members { lost: epoch, ..members(epoch, primary.as_slice()) };
        self.hold(partition, primary, epoch, members);
    }

    fn hold(&self, partition: u16, primary: Option<Replica>, epoch: u64, members: Members) {
        let owner = Ownership { primary, epoch: Epoch(epoch) };
        let assignment = crate::Assignment { partition: PartitionId(partition), owner, members };
        self.engine.replicas.update(epoch, std::iter::once(assignment));
    }

    /// Begins with something; what can be done at once is.
    fn submit(&self, partition: u16, tenant: TenantId, what: impl Into<What>) -> Submitted {
        let (engine, partition, what) = (self.engine.clone(), PartitionId(partition), what.into());
        let mut answers: Answers = Box::pin(async move {
            let executor = &engine.executor;
            match what {
                What::Commands(calls) => {
                    let mut replies = Vec::new();
                    for call in &calls {
                        let caller = Caller::new(tenant, Protocol::Resp3);
                        replies.push(executor.execute(caller, partition, call).await.into());
                    }
                    replies
                }
                What::Work(work) => {
                    vec![
                        executor
                            .execute_on_keyspace(Caller::new(tenant, Protocol::Resp3), partition, work)
                            .await
                            .map_or_else(Came::Refused, Came::Answer),
                    ]
                }
            }
        });
        // Making room gives others their turn now and then, and there is nobody else.
        match (0..1000).find_map(|_| (&mut answers).now_or_never()) {
            Some(answers) => Submitted::Ready(answers),
            None => Submitted::Waiting(answers),
        }
    }

    /// Submits what is served at once.
    fn ask(&self, partition: u16, what: impl Into<What>) -> Vec<Came> {
        ready(self.submit(partition, TENANT, what))
    }

    /// Runs a line of words on the partition of its first key.
    fn call_as(&self, tenant: TenantId, line: &str) -> Came {
        let call = command(line);
        let partition = self.count.partition_of(key_slot(&call.args[1])).0;
        ready(self.submit(partition, tenant, vec![call])).remove(0)
    }

    fn call(&self, line: &str) -> Came {
        self.call_as(TENANT, line)
    }

    fn used(&self) -> u64 {
        self.engine.memory.budget(TENANT).unwrap().used_bytes
    }
}

/// All of these are in sync, and nobody else is seated.
fn members(version: u64, in_sync: &[Replica]) -> Members {
    let set: std::collections::BTreeSet<Replica> = in_sync.iter().copied().collect();
    Members { version, in_sync: set.clone(), assigned: set, ..Members::default() }
}

/// What came of something.
#[derive(Clone, Debug, PartialEq)]
enum Came {
    Reply(Reply),
    Answer(KeyspaceReply),
    Refused(Rejection),
}

impl From<Result<ReplyBuffer, Rejection>> for Came {
    fn from(replied: Result<ReplyBuffer, Rejection>) -> Came {
        let ReplyBuffer { bytes, long, .. } = match replied {
            Ok(replied) => replied,
            Err(refused) => return Came::Refused(refused),
        };
        let (mut whole, mut from) = (BytesMut::new(), 0);
        for LargeString { at, bytes: long } in long {
            whole.extend_from_slice(&bytes[from..at]);
            whole.extend_from_slice(&long);
            from = at;
        }
        whole.extend_from_slice(&bytes[from..]);
        let reply = ReplyDecoder::new(ReplyLimits::default()).decode(&mut whole);
        Came::Reply(reply.unwrap().expect("a whole reply"))
    }
}

/// What may be asked of a partition.
enum What {
    Commands(Vec<OwnedCommand>),
    Work(KeyspaceCommand),
}

impl From<Vec<OwnedCommand>> for What {
    fn from(calls: Vec<OwnedCommand>) -> What {
        What::Commands(calls)
    }
}

impl From<KeyspaceCommand> for What {
    fn from(work: KeyspaceCommand) -> What {
        What::Work(work)
    }
}

type Answers = Pin<Box<dyn Future<Output = Vec<Came>> + Send>>;

/// Something that was begun.
enum Submitted {
    Ready(Vec<Came>),
    Waiting(Answers),
}

impl Submitted {
    async fn answers(self) -> Vec<Came> {
        match self {
            Submitted::Ready(answers) => answers,
            Submitted::Waiting(answers) => answers.await,
        }
    }
}

/// Returns a value without spaces that begins with `name`. Its period is odd, so a piece in the wrong place shows.
fn large_text(name: &str, bytes: usize) -> String {
    let period: String = (0..1000).map(|number| format!("{name}{number}")).chain(["-".to_owned()]).collect();
    let mut text = period.repeat(bytes.div_ceil(period.len()));
    text.truncate(bytes);
    text
}

/// What comes of something that waits for nobody else.
fn finished<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    (0..1000).find_map(|_| (&mut future).now_or_never()).expect("it does not have to wait")
}

/// The answers that are there already.
fn ready(submitted: Submitted) -> Vec<Came> {
    match submitted {
        Submitted::Ready(answers) => answers,
        Submitted::Waiting(_) => panic!("it has to wait"),
    }
}

fn command(line: &str) -> OwnedCommand {
    let args: Vec<Bytes> = line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    OwnedCommand { spec: lookup(&args).unwrap(), args }
}

/// One command of a turn, by its first key.
fn asked<'a>(turn: &Batch<'_>, partition: PartitionId, args: &'a [&'a [u8]]) -> KeyCommand<'a> {
    let request = Request { command: lookup(args).unwrap(), args, owned: &[], hash: turn.hash(args[1]) };
    KeyCommand { partition, request, tracked_reader: None, may_use_replica: false }
}

fn commands(lines: &[&str]) -> Vec<OwnedCommand> {
    lines.iter().map(|line| command(line)).collect()
}

fn ok() -> Came {
    Came::Reply(Reply::ok())
}

fn nil() -> Came {
    Came::Reply(Reply::Null)
}

fn text(text: &'static str) -> Came {
    Came::Reply(Reply::text(text))
}

fn number(number: i64) -> Came {
    Came::Reply(Reply::Integer(number))
}
