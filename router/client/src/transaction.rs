//! Transactions within one slot. PARTITION WATCH and PARTITION EXEC keep no state on the connection, so they share connections
//! with all other calls, and follow redirects like them.

use crate::{
    call::{Call, Place},
    client::Client,
    command::Command,
    error::CallError,
    plan::{partition_place, place_of},
    view::View,
};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Flag, Reply, Travel, lookup};
use predis_router::route_keys;
use predis_types::{ClusterId, PartitionId, Slot, key_slot};
use std::{collections::BTreeMap, fmt};

/// A transaction: the keys that it watches, until [`Transaction::exec`] executes its commands. Dropping it costs nothing.
///
/// All keys must be in one slot, unless the tenant is colocated. A common `{tag}` in their names ensures that.
///
/// ```no_run
/// # async fn example(client: predis_client::Client) -> Result<(), predis_client::CallError> {
/// use predis_client::Command;
///
/// loop {
///     let transaction = client.watch(["{cart:7}:open"]).await?;
///     if transaction.client().get("{cart:7}:open").await?.is_none() {
///         break;
///     }
///     let add = Command::new("RPUSH").arg("{cart:7}:items").arg("book");
///     let count = Command::new("INCR").arg("{cart:7}:count");
///     // The result is `None` if the watched key has changed in the meantime.
///     if transaction.exec(&[add, count]).await?.is_some() {
///         break;
///     }
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Transaction {
    client: Client,
    /// Each watched key as it is stored, with the version at which it was first watched.
    watched: BTreeMap<Vec<u8>, Bytes>,
    /// The cluster that issued the versions, and the slot of the first watched key.
    origin: Option<(ClusterId, Slot)>,
}

/// When a command of a transaction is executed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// With the others, on the partition.
    Atomic,
    /// After the atomic part, because it needs no partition. A subscriber then finds what the transaction wrote.
    Afterwards,
}

/// A command that may be part of a transaction.
struct Step<'a> {
    spec: &'static CommandSpec,
    args: &'a [&'a [u8]],
    phase: Phase,
}

impl Client {
    /// Begins a transaction that watches no keys.
    pub fn transaction(&self) -> Transaction {
        Transaction { client: self.on_primary(), watched: BTreeMap::new(), origin: None }
    }

    /// Begins a transaction that is executed only if none of `keys` changes in the meantime.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn watch<K: AsRef<[u8]>>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<Transaction, CallError> {
        let mut transaction = self.transaction();
        transaction.watch(keys).await?;
        Ok(transaction)
    }
}

impl Transaction {
    /// Returns the client with which to read watched keys. It bypasses replicas and the near cache, whose values may be older
    /// than the watch.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Watches further keys.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn watch<K: AsRef<[u8]>>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<(), CallError> {
        let keys: Vec<Vec<u8>> = keys.into_iter().map(|key| key.as_ref().to_vec()).collect();
        let view = self.client.view();
        let Some(slot) =
            self.common_slot(keys.iter().map(Vec::as_slice), &view)?.filter(|_| !keys.is_empty())
        else {
            return Ok(());
        };
        let core = self.client.core();
        let (place, partition) = locate(Some(slot), &view);
        let stored: Vec<Vec<u8>> =
            keys.iter().map(|key| core.reach.database.stored(key).into_owned()).collect();
        let mut args = vec![&b"PARTITION"[..], b"WATCH", partition.as_bytes()];
        args.extend(stored.iter().map(Vec::as_slice));
        let reply =
            core.call(place, &Call::of(CommandId::PartitionWatch, &args)?, self.client.limit()).await?;
        let version = match CallError::check(reply)? {
            Reply::Bulk(version) => Bytes::copy_from_slice(&version),
            _ => return Err(CallError::Unexpected("watch")),
        };
        // This protects a caller who reads the keys with the original client.
        if let Some(near) = &core.reach.near {
            keys.iter().for_each(|key| near.forget(key));
        }
        self.origin.get_or_insert((view.topology.cluster, slot));
        for key in stored {
            self.watched.entry(key).or_insert_with(|| version.clone());
        }
        Ok(())
    }

    /// Executes commands atomically, and returns their replies. As in Redis, a command that fails has an error as its reply, and
    /// the others still take effect. Commands without keys, such as PUBLISH, are executed right after the others.
    ///
    /// Returns `None`, and executes nothing, if a watched key has changed or its partition has a new primary.
    ///
    /// # Errors
    /// After [`CallError::Ambiguous`], either all commands on keys were executed or none. After any other error, none was.
    pub async fn exec(self, commands: &[Command]) -> Result<Option<Vec<Reply>>, CallError> {
        let commands: Vec<Vec<&[u8]>> = commands.iter().map(Command::args).collect();
        self.exec_args(&commands).await
    }

    pub(crate) async fn exec_args(&self, commands: &[Vec<&[u8]>]) -> Result<Option<Vec<Reply>>, CallError> {
        let view = self.client.view();
        let abort = |line: String| {
            let reason = line.strip_prefix("ERR ").unwrap_or(&line);
            CallError::Server(format!("EXECABORT Transaction discarded because of: {reason}"))
        };
        let steps: Result<Vec<Step<'_>>, String> =
            commands.iter().map(|args| Step::plan(args, &view)).collect();
        let steps = steps.map_err(abort)?;
        let atomic: Vec<&Step<'_>> = steps.iter().filter(|step| step.phase == Phase::Atomic).collect();
        let keys = atomic.iter().flat_map(|step| step.spec.keys_of(step.args).map(|index| step.args[index]));
        let slot = self.common_slot(keys, &view)?;
        if self.origin.is_some_and(|(cluster, _)| cluster != view.topology.cluster) {
            return Ok(None);
        }
        // An EVALSHA in the atomic part may need the script. SCRIPT LOAD runs again later, and reports any error then.
        for step in steps.iter().filter(|step| step.spec.id == CommandId::ScriptLoad) {
            self.client.execute(step.args).await?;
        }
        let Some(atomic_replies) = self.exec_atomic(&atomic, slot, &view).await? else { return Ok(None) };

        let mut atomic_replies = atomic_replies.into_iter();
        let mut replies = Vec::with_capacity(steps.len());
        for step in &steps {
            replies.push(match step.phase {
                Phase::Atomic => atomic_replies.next().ok_or(CallError::Unexpected("exec"))?,
                Phase::Afterwards if step.spec.id == CommandId::Unwatch => Reply::ok(),
                // The transaction has taken effect, so a failure must not invite the caller to repeat it.
                Phase::Afterwards => {
                    self.client.execute(step.args).await.unwrap_or_else(CallError::into_reply)
                }
            });
        }
        Ok(Some(replies))
    }

    async fn exec_atomic(
        &self,
        steps: &[&Step<'_>],
        slot: Option<Slot>,
        view: &View,
    ) -> Result<Option<Vec<Reply>>, CallError> {
        if steps.is_empty() && self.watched.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let (place, partition) = locate(slot, view);
        let watch_count = self.watched.len().to_string();
        let arg_counts: Vec<String> = steps.iter().map(|step| step.args.len().to_string()).collect();
        let mut args = vec![&b"PARTITION"[..], b"EXEC", partition.as_bytes(), watch_count.as_bytes()];
        args.extend(self.watched.iter().flat_map(|(key, version)| [&key[..], &version[..]]));
        for (step, arg_count) in steps.iter().zip(&arg_counts) {
            args.push(arg_count.as_bytes());
            args.extend(step.args);
        }
        let core = self.client.core();
        let near = core.reach.near.iter();
        let _forgets: Vec<_> =
            near.flat_map(|near| steps.iter().map(|step| near.forget_after(step.spec, step.args))).collect();
        let runs_script = steps.iter().any(|step| step.spec.runs_script());
        let call = Call { runs_script, ..Call::of(CommandId::PartitionExec, &args)? };
        match CallError::check(core.call(place, &call, self.client.limit()).await?)? {
            Reply::Array(replies) => Ok(Some(replies)),
            Reply::Null => Ok(None),
            _ => Err(CallError::Unexpected("exec")),
        }
    }

    /// Returns the slot of the watched keys and of `keys`, or `None` if there are no keys at all.
    fn common_slot<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
        view: &View,
    ) -> Result<Option<Slot>, CallError> {
        let mut slots = self.origin.map(|(_, slot)| slot).into_iter().chain(keys.map(key_slot));
        Ok(if view.colocated_in.is_some() { slots.next() } else { route_keys(slots)? })
    }
}

/// Returns where a transaction on `slot` is executed, and the number of that partition.
fn locate(slot: Option<Slot>, view: &View) -> (Place, String) {
    let partition = view.colocated_in.or(slot.map(|slot| view.topology.partitions.partition_of(slot)));
    let partition = partition.unwrap_or(PartitionId(0));
    let place = match slot {
        Some(slot) if view.colocated_in.is_none() => place_of(slot, view),
        _ => partition_place(partition),
    };
    (place, partition.to_string())
}

impl<'a> Step<'a> {
    /// Decides when a command is executed, or returns the error line with which a node would refuse to queue it.
    fn plan(args: &'a [&'a [u8]], view: &View) -> Result<Step<'a>, String> {
        let spec = lookup(args).map_err(|error| error.to_string())?;
        spec.check_arity(args.len()).map_err(|error| error.to_string())?;
        let is_on_partition = spec.has_keys() && !spec.flags.contains(Flag::Pubsub) || spec.runs_script();
        let is_colocated = view.colocated_in.is_some();
        let is_allowed = !spec.flags.contains(Flag::NoMulti) && !spec.name.starts_with("partition");
        let phase = match spec.travel() {
            Travel::Shared if is_on_partition || is_colocated && spec.id == CommandId::Swapdb => {
                Phase::Atomic
            }
            Travel::AllKeys if is_colocated => Phase::Atomic,
            Travel::Shared | Travel::SameNode | Travel::Dedicated | Travel::EveryNode if is_allowed => {
                Phase::Afterwards
            }
            _ if spec.id == CommandId::Unwatch => Phase::Afterwards,
            _ => return Err("ERR Command not allowed inside a transaction".to_owned()),
        };
        Ok(Step { spec, args, phase })
    }
}

/// Returns the error line with which a node would refuse to queue a command after MULTI.
#[cfg(any(feature = "redis", test))]
pub(crate) fn queueing_error(args: &[&[u8]], view: &View) -> Option<String> {
    Step::plan(args, view).err()
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").field("watched_keys", &self.watched.len()).finish_non_exhaustive()
    }
}
