//! Transactions: commands since MULTI are kept, and EXEC has them carried out as one, on the partition where all their keys
//! are.
//!
//! ```text
//! WATCH -> a version of the keys      MULTI -> commands, each checked at once -> EXEC -> Serving::transact
//!                                             at the proxy endpoint: PARTITION WATCH, PARTITION EXEC, to whoever has the keys
//! ```
//! A node remembers nothing of who watches what: the versions are here. Commands that need no partition are carried out
//! right after the others: who gets a transaction's message finds what it wrote.

mod carried_out;
mod partition;

use crate::commands::pubsub::subscription;
use crate::connection::Connection;
use crate::dispatch::{Plan, plan};
use crate::error::Error;
use crate::round::{elapsed_ns, over_quota};
use crate::session::ListenerKind;
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, OwnedCommand, WatchVersion};
use predis_resp::{CommandId, CommandSpec, Flag, Reply, Role};
use predis_router::CrossSlot;
use predis_shard::Shard;
use predis_types::{
    PartitionId, Slot, TenantId,
    limits::{MAX_ARGS, MAX_BULK_BYTES},
};
use std::collections::BTreeMap;
use std::io;

/// How many arguments a transaction may have, those that say how many there are included: a shard is locked for as long as it
/// takes, and at the proxy endpoint it is one request.
pub const QUEUED_ARGS: usize = MAX_ARGS / 2;

/// How many keys a connection may watch: a partition remembers as many at least.
pub const WATCHED_KEYS: usize = 16_384;

/// What an argument takes besides its bytes, about.
const ARG_BYTES: usize = 64;

/// What a connection has begun.
#[derive(Default)]
pub(crate) struct Begun {
    /// By key, as it is stored.
    watched: BTreeMap<Bytes, Watched>,
    /// The commands since MULTI.
    queue: Option<Queue>,
}

/// Where and when a key was first watched.
#[derive(Clone, Copy)]
struct Watched {
    tenant: TenantId,
    place: Place,
    version: WatchVersion,
}

/// Where keys are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    slot: Slot,
    pub(crate) partition: PartitionId,
}

#[derive(Default)]
struct Queue {
    calls: Vec<Queued>,
    args: usize,
    size_bytes: usize,
    /// Whether one of them was refused: then none is carried out.
    is_spoiled: bool,
}

struct Queued {
    call: OwnedCommand,
    /// Where its keys are; `None`: it has none.
    place: Option<Place>,
}

/// A transaction that is to be carried out, or one command that is carried out as one.
pub(crate) struct Whole {
    pub(crate) place: Place,
    pub(crate) watched: Vec<(Bytes, WatchVersion)>,
    /// The commands of the step.
    pub(crate) calls: Vec<OwnedCommand>,
    /// Those of this node, each answered before the one of the step that has this index.
    pub(crate) others: Vec<(usize, OwnedCommand)>,
}

/// Whether a command of this node may be in a transaction: not one on keys, nor one that changes how the others are answered.
fn may_be_queued(spec: &CommandSpec, arg_count: usize) -> bool {
    use CommandId::*;
    !(matches!(spec.id, Auth | ClientCaching | ClientKill | ClientReply | ClientTracking | Hello | Wait)
        || spec.flags.contains(Flag::NoMulti)
        || spec.name.starts_with("partition")
        || KeyspaceCommand::is_on_all_keys(spec.id)
        || subscription(spec.id).is_some_and(|(_, subscribes)| subscribes || arg_count != 2))
}

impl Begun {
    /// The commands that are kept.
    pub(crate) fn calls(&self) -> impl Iterator<Item = &OwnedCommand> {
        self.queue.iter().flat_map(|queue| &queue.calls).map(|queued| &queued.call)
    }

    /// Whether commands are kept until EXEC.
    pub(crate) fn is_open(&self) -> bool {
        self.queue.is_some()
    }
}

impl Connection {
    /// Forgets what was begun; what it was.
    pub(crate) fn end_transaction(&mut self) -> Begun {
        self.session.note_queued(None);
        std::mem::take(&mut self.begun)
    }

    /// Where the keys of a slot are.
    pub(crate) fn place(&self, slot: Slot) -> Place {
        let partitions = self.server.context.engine.partitions.count();
        let partition = self.session.home().unwrap_or_else(|| partitions.partition_of(slot));
        Place { slot, partition }
    }

    /// Where something is carried out that has no keys: with the tenant's, if they are together, or else here.
    pub(crate) fn any_place(&self) -> Place {
        let (topology, me) = (self.server.context.topology.load(), Some(self.server.context.node()));
        let own = || {
            topology.partitions.iter().find(|id| topology.owner(*id).is_some_and(|owner| owner.primary == me))
        };
        let partition = self.session.home().or_else(own).unwrap_or_default();
        Place {
            slot: Slot::new(topology.partitions.slots_of(partition).start).expect("a partition has slots"),
            partition,
        }
    }

    /// Whether a command without keys is one of a transaction's step on its partition.
    fn is_of_step(&self, spec: &CommandSpec) -> bool {
        spec.runs_script()
            || Shard::executes(spec.id)
            || spec.id == CommandId::Select
            || (KeyspaceCommand::is_on_all_keys(spec.id) || spec.id == CommandId::Swapdb)
                && self.session.home().is_some()
    }

    /// Carries out a command about transactions, while none is open.
    pub(crate) async fn transact(
        &mut self,
        spec: &'static CommandSpec,
        args: Vec<Bytes>,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let done = match spec.id {
            CommandId::Multi => {
                self.begun.queue = Some(Queue::default());
                self.session.note_queued(Some(0));
                Ok(Reply::ok())
            }
            CommandId::Watch => self.watch(&args).await,
            CommandId::Unwatch => {
                self.begun.watched.clear();
                Ok(Reply::ok())
            }
            CommandId::Exec => Err(Error::Plain("EXEC without MULTI")),
            CommandId::Discard => Err(Error::Plain("DISCARD without MULTI")),
            CommandId::PartitionWatch => self.partition_watch(&args).await,
            _ => return self.partition_exec(spec, args, since_us).await,
        };
        self.show(spec, &args);
        self.finish(spec, done, since_us).await
    }

    /// Counts and says what came of a command.
    pub(crate) async fn finish(
        &mut self,
        spec: &'static CommandSpec,
        done: Result<Reply, Error>,
        since_us: &mut u64,
    ) -> io::Result<()> {
        match done {
            Ok(reply) => {
                self.session.note_command(spec.id);
                let nanos = elapsed_ns(since_us, self.now_us());
                self.count(spec.id, 1, nanos);
                self.say(spec, &reply).await
            }
            Err(error) => self.refuse(Some(spec), error).await,
        }
    }

    /// `WATCH key [key ...]`
    async fn watch(&mut self, args: &[Bytes]) -> Result<Reply, Error> {
        let (tenant, place) = (self.session.tenant(), self.place(predis_types::key_slot(&args[1])));
        let keys: Vec<Bytes> = args[1..]
            .iter()
            .map(|key| Bytes::copy_from_slice(&self.session.database().stored(key)))
            .collect();
        if self.begun.watched.len() + keys.len() > WATCHED_KEYS {
            return Err(Error::TooManyWatched);
        }
        let version = match self.session.listener {
            ListenerKind::Cluster => self.watch_here(place, &keys).await?,
            ListenerKind::Proxy => match self.watch_there(place, &keys).await? {
                Ok(version) => version,
                Err(refused) => return Ok(refused),
            },
        };
        for key in keys {
            self.begun.watched.entry(key).or_insert(Watched { tenant, place, version });
        }
        Ok(Reply::ok())
    }

    /// Takes a request while a transaction is open; `false`: it ends it, and is still to be carried out.
    pub(crate) async fn enqueue(&mut self, args: &[&[u8]], since_us: &mut u64) -> io::Result<bool> {
        let identity = self.session.identity().as_ref().cloned();
        let planned = plan(self.session.listener, identity.as_deref(), args);
        let (call, place) = match planned {
            Plan::Http => return Err(self.end_http()),
            Plan::Node(spec) if matches!(spec.id, CommandId::Reset | CommandId::Quit) => {
                self.end_transaction();
                return Ok(false);
            }
            Plan::Transaction(spec) => match spec.id {
                CommandId::Multi => {
                    return self.object(spec, Error::Plain("MULTI calls can not be nested")).await;
                }
                CommandId::Watch => {
                    return self.object(spec, Error::Plain("WATCH inside MULTI is not allowed")).await;
                }
                CommandId::Discard => {
                    self.end_transaction();
                    self.session.clear_caching_override();
                    self.show(spec, args);
                    self.finish(spec, Ok(Reply::ok()), since_us).await?;
                    return Ok(true);
                }
                CommandId::Exec => {
                    self.exec(spec, since_us).await?;
                    self.show(spec, args);
                    return Ok(true);
                }
                CommandId::Unwatch => (spec, None),
                _ => return self.spoil(Some(spec), Error::NotQueued).await,
            },
            Plan::Node(spec) if may_be_queued(spec, args.len()) => (spec, None),
            Plan::Node(spec) | Plan::Gathered(spec) if spec.keys.first == 0 && self.is_of_step(spec) => {
                (spec, None)
            }
            Plan::Alone(spec, None) => (spec, None),
            Plan::Node(spec) => return self.spoil(Some(spec), Error::NotQueued).await,
            Plan::Gathered(spec) => {
                let error = if spec.keys.first > 0 { CrossSlot.into() } else { Error::NotQueued };
                return self.spoil(Some(spec), error).await;
            }
            Plan::Refused { spec, error } => return self.spoil(spec, error).await,
            Plan::Keys(spec, _) if Shard::takes_long(spec.id) => {
                return self.spoil(Some(spec), Error::NotQueued).await;
            }
            Plan::Keys(spec, slot) | Plan::Alone(spec, Some(slot)) => {
                let place = self.place(slot);
                if let Some(error) = self.foreseen(place, spec, args) {
                    return self.spoil(Some(spec), error).await;
                }
                (spec, Some(place))
            }
        };
        // What another node carries out is counted there.
        if (place.is_none() || self.session.listener == ListenerKind::Cluster)
            && let Some(error) = over_quota(call, identity.as_deref(), *since_us)
        {
            return self.spoil(Some(call), error).await;
        }
        self.keep(call, args, place).await
    }

    async fn keep(
        &mut self,
        call: &'static CommandSpec,
        args: &[&[u8]],
        place: Option<Place>,
    ) -> io::Result<bool> {
        let Some(queue) = &mut self.begun.queue else { return Ok(false) };
        queue.args += args.len() + 1;
        queue.size_bytes += args.iter().map(|arg| arg.len() + ARG_BYTES).sum::<usize>();
        if queue.args > QUEUED_ARGS || queue.size_bytes > MAX_BULK_BYTES {
            return self.spoil(Some(call), Error::TooMuchQueued).await;
        }
        if !queue.is_spoiled {
            let args = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
            queue.calls.push(Queued { call: OwnedCommand { spec: call, args }, place });
            self.session.note_queued(Some(queue.calls.len()));
        }
        Reply::simple("QUEUED").encode(self.session.protocol(), &mut self.output);
        self.relieve().await?;
        Ok(true)
    }

    /// Refuses a command; the transaction goes on without it.
    async fn object(&mut self, spec: &'static CommandSpec, error: Error) -> io::Result<bool> {
        self.refuse(Some(spec), error).await?;
        Ok(true)
    }

    /// Refuses a command, and with it the whole transaction once it is to be carried out.
    async fn spoil(&mut self, spec: Option<&'static CommandSpec>, error: Error) -> io::Result<bool> {
        if spec.is_some_and(|spec| spec.id == CommandId::Exec) {
            self.end_transaction();
        }
        if let Some(queue) = &mut self.begun.queue {
            queue.is_spoiled = true;
            queue.calls = Vec::new();
        }
        self.refuse(spec, error).await?;
        Ok(true)
    }

    /// Ends the open transaction: carries it out.
    async fn exec(&mut self, spec: &'static CommandSpec, since_us: &mut u64) -> io::Result<()> {
        let Begun { watched, queue } = self.end_transaction();
        let Queue { calls, is_spoiled, .. } = queue.unwrap_or_default();
        if is_spoiled {
            let error = if self.server.is_busy_for(&self.session) {
                Error::Aborted(Error::Busy.to_string())
            } else {
                Error::ExecAbort
            };
            return self.refuse(Some(spec), error).await;
        }
        // Who it is may have changed since.
        let (tenant, identity) = (self.session.tenant(), self.session.identity().as_ref().cloned());
        let role = identity.as_ref().map_or(Role::Any, |identity| identity.role);
        if let Some(Queued { call, .. }) = calls.iter().find(|queued| queued.call.spec.role > role) {
            let refused = Error::NoPermission { user: self.session.user(), command: call.spec.name };
            return self.refuse(Some(spec), Error::Aborted(refused.to_string())).await;
        }
        if watched.values().any(|watched| watched.tenant != tenant) {
            return self.finish(spec, Ok(Reply::NullArray), since_us).await;
        }
        let mut places = calls.iter().filter_map(|queued| queued.place);
        let mut places = places.by_ref().chain(watched.values().map(|watched| watched.place));
        let place = places.next();
        let is_together = |other: Place| {
            place.is_none_or(|place| place.slot == other.slot) || self.session.home().is_some()
        };
        if !places.all(is_together) {
            return self.refuse(Some(spec), CrossSlot.into()).await;
        }
        let watched = watched.into_iter().map(|(key, watched)| (key, watched.version)).collect();
        let mut whole = Whole {
            place: place.unwrap_or_else(|| self.any_place()),
            watched,
            calls: Vec::new(),
            others: Vec::new(),
        };
        for Queued { call, .. } in calls {
            if call.spec.id == CommandId::ScriptLoad {
                // The step may run it; what is wrong with it is said in its turn.
                let _ = self.server.load_script(tenant, &call.args[2]);
            }
            if self.is_of_step(call.spec) {
                whole.calls.push(call)
            } else {
                whole.others.push((whole.calls.len(), call))
            }
        }
        self.carry_out_whole(spec, whole, since_us).await
    }
}
