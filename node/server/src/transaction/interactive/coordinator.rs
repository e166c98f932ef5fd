//! The locks of an interactive transaction on all nodes, and the calls that it executes under them.
//!
//! The slots that are known at the start are locked in the global order. A slot that turns up later is out of that order, so
//! waiting for it could deadlock. Before its first write, the transaction therefore starts again with the larger set. After it,
//! the transaction waits longer than any other would, and then fails.

use super::{
    link::{Client, Link},
    participant::CallOptions,
};
use crate::{
    Server, Session,
    error::Error,
    proxy::Upstream,
    routing::Location,
    stats::CrossSlotUsage,
    transaction::{
        Unit,
        locking::{Failure, MAX_LOCK_WAIT, NodeToLock, lock_in_order, unlock_all},
    },
};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_engine::{CallMode, Caller, HeldSlots, KeyspaceCommand, LockRequest, OwnedCommand, WatchVersion};
use predis_resp::{Flag, Reply};
use predis_types::{NodeId, PartitionCount, PartitionId, Slot, key_slot};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// How long a transaction that has written waits for a further slot, at least. It waits up to twice as long, so that of two
/// which wait for each other only one fails.
const LATE_LOCK_WAIT: Duration = Duration::from_secs(1);

/// The pause between requests for such a slot. A partition that is moving rejects them at once, so without it they would spin.
const LATE_LOCK_PAUSE: Duration = Duration::from_millis(10);

/// After this many restarts a transaction locks all keys, because those that it needs keep changing.
const MAX_RESTARTS: u64 = 10;

/// Some slots of a tenant, or all of them.
#[derive(Clone, Default)]
struct SlotSet {
    slots: BTreeSet<Slot>,
    is_all: bool,
}

impl SlotSet {
    fn add(&mut self, other: &SlotSet) {
        self.slots.extend(&other.slots);
        self.is_all |= other.is_all;
    }
}

/// The coordinator of one interactive transaction.
pub(super) struct Coordinator<'a> {
    pub(super) server: &'a Arc<Server>,
    pub(super) session: &'a Arc<Session>,
    upstream: &'a Upstream,
    /// The client, in the database that is selected now.
    pub(super) caller: Caller,
    /// Whether a write may have been executed. Later writes are not rejected for lack of memory.
    pub(super) has_written: bool,
    /// Whether the transaction has had no effect yet, so that it can start again.
    pub(super) may_restart: bool,
    /// Whether the first write is rejected if memory is full. The flags of a script can replace that check.
    pub(super) first_write_needs_memory: bool,
    /// Whether a script was found and has started. Only then is it counted under its name, which a client chooses freely.
    pub(super) has_run_script: bool,
    /// Whether a blocked pop is tried again. As in Redis, it then ignores a key that has got another type.
    pub(super) ignores_wrong_types: bool,
    pub(super) usage: CrossSlotUsage,
    /// The client's id if it caches what it reads, and the keys that it has read.
    pub(super) tracked_reads: Option<(u64, Vec<Bytes>)>,
    /// The slots that any attempt has needed.
    wanted: SlotSet,
    held: SlotSet,
    /// The node on which each partition was locked. It stays the same even if the topology changes.
    placement: BTreeMap<PartitionId, NodeId>,
    links: Vec<Link<'a>>,
}

impl<'a> Coordinator<'a> {
    pub(super) fn new(
        server: &'a Arc<Server>,
        session: &'a Arc<Session>,
        upstream: &'a Upstream,
        caller: Caller,
    ) -> Coordinator<'a> {
        Coordinator {
            server,
            session,
            upstream,
            // The keys of other nodes cannot be tracked, so the client gets an invalidation for all of them instead.
            caller: Caller { tracked_reader: None, ..caller },
            has_written: false,
            may_restart: true,
            first_write_needs_memory: true,
            has_run_script: false,
            ignores_wrong_types: false,
            tracked_reads: caller.tracked_reader.map(|reader| (reader, Vec::new())),
            usage: CrossSlotUsage { calls: 1, ..CrossSlotUsage::default() },
            wanted: SlotSet::default(),
            held: SlotSet::default(),
            placement: BTreeMap::new(),
            links: Vec::new(),
        }
    }

    fn client(&self) -> Client<'a> {
        Client { server: self.server, session: self.session, upstream: self.upstream }
    }

    pub(super) fn partitions(&self) -> PartitionCount {
        self.server.context.engine.partitions.count()
    }

    fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.partitions().partition_of(key_slot(key))
    }

    // Locks

    /// Takes over the locks that this node holds on the slots of an escalated script.
    pub(super) fn adopt(&mut self, slots: BTreeSet<Slot>, locks: HeldSlots) {
        let link = Link::adopt(self.client(), locks);
        let partitions = self.partitions();
        self.placement.extend(slots.iter().map(|slot| (partitions.partition_of(*slot), link.node)));
        self.links.push(link);
        self.held.slots = slots;
        self.wanted.add(&self.held);
    }

    /// Adds the slots of commands and watched keys to those that every attempt locks first.
    pub(super) fn want(&mut self, commands: &[OwnedCommand], watched: &[(Bytes, WatchVersion)]) {
        let keys =
            commands.iter().flat_map(OwnedCommand::keys).chain(watched.iter().map(|(key, _)| &key[..]));
        self.wanted.slots.extend(keys.map(key_slot));
        self.wanted.is_all |= commands.iter().any(|command| KeyspaceCommand::is_on_all_keys(command.spec.id));
    }

    /// Locks the wanted slots in the global order. No lock may be held yet.
    pub(super) async fn lock_wanted(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        self.held = self.wanted.clone();
        let client = self.client();
        let requests = self.place(&self.wanted.clone())?;
        self.links = requests.into_iter().map(|(node, request)| Link::new(client, node, request)).collect();
        let result = lock_in_order(&mut self.links).await;
        self.usage.lock_wait += began.elapsed();
        result
    }

    /// Locks those of the slots that are not locked yet.
    pub(super) async fn lock_slots(&mut self, mut slots: BTreeSet<Slot>) -> Result<(), Failure> {
        slots.retain(|slot| !self.held.is_all && !self.held.slots.contains(slot));
        if slots.is_empty() { Ok(()) } else { self.lock_late(SlotSet { slots, is_all: false }).await }
    }

    /// Locks all of the tenant's keys.
    pub(super) async fn lock_everything(&mut self) -> Result<(), Failure> {
        if self.held.is_all {
            Ok(())
        } else {
            self.lock_late(SlotSet { slots: BTreeSet::new(), is_all: true }).await
        }
    }

    /// Locks slots out of the global order.
    async fn lock_late(&mut self, slots: SlotSet) -> Result<(), Failure> {
        let began = Instant::now();
        self.wanted.add(&slots);
        let result = if self.may_restart {
            self.try_lock(&slots, Duration::ZERO).await
        } else {
            let jitter = LATE_LOCK_WAIT * (self.server.context.random() % 1024) as u32 / 1024;
            self.lock_until(&slots, began + LATE_LOCK_WAIT + jitter).await
        };
        self.usage.lock_wait += began.elapsed();
        match result {
            Ok(()) => self.held.add(&slots),
            Err(Failure::Contended) if self.may_restart => {
                self.usage.restarts += 1;
                self.wanted.is_all |= self.usage.restarts >= MAX_RESTARTS;
            }
            Err(_) => {}
        }
        result
    }

    /// Tries to lock slots until the deadline, whatever is in the way.
    async fn lock_until(&mut self, slots: &SlotSet, deadline: Instant) -> Result<(), Failure> {
        let placement = self.placement.clone();
        loop {
            self.confirm_old_locks().await?;
            let max_wait = deadline.saturating_duration_since(Instant::now()).min(MAX_LOCK_WAIT);
            let Err(failure) = self.try_lock(slots, max_wait).await else { return Ok(()) };
            // A partition in which nothing was locked may have moved.
            self.placement.clone_from(&placement);
            match failure {
                _ if Instant::now() < deadline => tokio::time::sleep(LATE_LOCK_PAUSE).await,
                // The node is busy with a script, or the tenant is over its rate limit.
                Failure::Rejected(_) => return Err(Failure::Contended),
                failure => return Err(failure),
            }
        }
    }

    /// Locks slots on one node after another, and waits for up to `max_wait` on each.
    async fn try_lock(&mut self, slots: &SlotSet, max_wait: Duration) -> Result<(), Failure> {
        for (node, request) in self.place(slots)? {
            let index = self.links.iter().position(|link| link.node == node).unwrap_or(self.links.len());
            match self.links.get_mut(index) {
                Some(link) => link.request = request,
                None => self.links.push(Link::new(self.client(), node, request)),
            }
            self.links[index].lock(max_wait).await?;
        }
        Ok(())
    }

    /// Returns the request for each node that has some of the slots, in ascending order of node.
    fn place(&mut self, slots: &SlotSet) -> Result<Vec<(NodeId, LockRequest)>, Failure> {
        let topology = self.server.context.topology.load();
        let partitions = self.partitions();
        let mut node_of = |partition: PartitionId| {
            let node = self.placement.get(&partition).copied().or_else(|| topology.primary(partition));
            self.placement.extend(node.map(|node| (partition, node)));
            node.ok_or(Error::NotServed)
        };
        if slots.is_all {
            let mut groups: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
            for partition in partitions.iter() {
                groups.entry(node_of(partition)?).or_default().push(partition);
            }
            return Ok(groups
                .into_iter()
                .map(|(node, group)| (node, LockRequest::Partitions(group)))
                .collect());
        }
        let mut groups: BTreeMap<NodeId, Vec<Slot>> = BTreeMap::new();
        for slot in &slots.slots {
            groups.entry(node_of(partitions.partition_of(*slot))?).or_default().push(*slot);
        }
        Ok(groups.into_iter().map(|(node, group)| (node, LockRequest::Slots(group))).collect())
    }

    /// Renews the locks that are past half of their lifetime, and fails if one has been lost.
    pub(super) async fn confirm_old_locks(&self) -> Result<(), Failure> {
        let now = Instant::now();
        let mut renewals = Vec::new();
        for link in &self.links {
            if link.renewal_time() <= now {
                renewals.push(link.renew());
            }
        }
        if renewals.is_empty() {
            return Ok(());
        }
        self.while_renewing(join_all(renewals)).await.into_iter().collect()
    }

    /// Awaits a future, and meanwhile keeps the locks on all nodes from expiring.
    pub(super) async fn while_renewing<T>(&self, work: impl Future<Output = T>) -> T {
        let renew = async {
            let mut renewals = Vec::new();
            for link in &self.links {
                renewals.push(link.keep_renewing());
            }
            // A lock that has been lost stays old, so the next confirmation fails.
            join_all(renewals).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            result = work => result,
            never = renew => never,
        }
    }

    /// Releases all locks.
    pub(super) async fn unlock(&mut self) {
        unlock_all(&mut self.links).await;
        self.links.clear();
        self.placement.clear();
        self.held = SlotSet::default();
    }

    /// Returns true if the tenant's memory is full on any node that holds locks.
    pub(super) fn is_memory_full(&self) -> bool {
        self.links.iter().any(|link| link.is_full)
    }

    // Calls

    /// Returns the options of an ordinary call.
    pub(super) fn options(&self) -> CallOptions {
        CallOptions {
            database: self.caller.database,
            mode: CallMode::Force,
            awaits_replicas: false,
            on_behalf_of: None,
        }
    }

    /// Checks the watched keys, and that there is memory for the commands, each of which has its keys in one slot.
    pub(super) async fn check(
        &mut self,
        commands: Vec<OwnedCommand>,
        watched: &[(Bytes, WatchVersion)],
    ) -> Result<(), Failure> {
        let (mut units, _) = self.divide(self.with_partitions(commands));
        for (key, version) in watched {
            self.unit_of(&mut units, self.partition_of(key)).watched.push((key.clone(), *version));
        }
        let by_node = self.group_by_node(units)?;
        self.send(&by_node, CallOptions { mode: CallMode::Check, ..self.options() }).await.map(drop)
    }

    /// Executes commands, each of which has its keys in one locked slot, and returns their replies. Those of one partition run
    /// in order, and different partitions concurrently.
    pub(super) async fn call(
        &mut self,
        commands: Vec<OwnedCommand>,
        options: CallOptions,
    ) -> Result<Vec<Reply>, Failure> {
        self.call_on(self.with_partitions(commands), options).await
    }

    /// Like [`Coordinator::call`], for one command.
    pub(super) async fn call_one(
        &mut self,
        command: OwnedCommand,
        options: CallOptions,
    ) -> Result<Reply, Failure> {
        self.call(vec![command], options).await?.pop().ok_or(Failure::Ambiguous)
    }

    /// Like [`Coordinator::call`], for commands that are each given with their partition.
    pub(super) async fn call_on(
        &mut self,
        commands: Vec<(PartitionId, OwnedCommand)>,
        mut options: CallOptions,
    ) -> Result<Vec<Reply>, Failure> {
        let needs_memory = commands.iter().any(|(_, command)| command.spec.flags.contains(Flag::Denyoom));
        if let Some((_, keys)) = &mut self.tracked_reads {
            let reads = commands.iter().filter(|(_, command)| command.spec.flags.contains(Flag::Readonly));
            keys.extend(reads.flat_map(|(_, command)| command.keys()).map(Bytes::copy_from_slice));
        }
        let (units, order) = self.divide(commands);
        let written: Vec<PartitionId> =
            units.iter().filter(|(_, unit)| unit.may_write()).map(|(id, _)| *id).collect();
        let by_node = self.group_by_node(units)?;
        if needs_memory && self.first_write_needs_memory && !self.has_written {
            // Later writes are not checked, so the first one is checked against all nodes.
            if self.is_memory_full() {
                return Err(Error::OutOfMemory.into());
            }
            if by_node.len() == 1 && !options.awaits_replicas {
                options.mode = CallMode::Run;
            } else {
                self.send(&by_node, CallOptions { mode: CallMode::Check, awaits_replicas: false, ..options })
                    .await?;
            }
        }
        self.confirm_old_locks().await?;
        written.iter().for_each(|partition| self.server.record_forwarded_write(self.session, *partition));
        let result = self.send(&by_node, options).await;
        let was_rejected = matches!(result, Err(Failure::Rejected(_))) && by_node.len() == 1;
        if !written.is_empty() && !was_rejected {
            self.has_written = true;
            self.may_restart = false;
        }
        let mut by_partition = match result {
            Ok(replies) => replies,
            Err(failure) if was_rejected || self.may_restart => return Err(failure),
            Err(_) => return Err(Failure::Ambiguous),
        };
        let replies = order.iter().map(|partition| by_partition.get_mut(partition)?.next());
        replies.collect::<Option<_>>().ok_or(Failure::Ambiguous)
    }

    fn with_partitions(&self, commands: Vec<OwnedCommand>) -> Vec<(PartitionId, OwnedCommand)> {
        let locate = |command: OwnedCommand| {
            let partition = self.partition_of(command.keys().next().unwrap_or_default());
            (partition, command)
        };
        commands.into_iter().map(locate).collect()
    }

    fn unit_of<'u>(
        &self,
        units: &'u mut BTreeMap<PartitionId, Unit>,
        partition: PartitionId,
    ) -> &'u mut Unit {
        units
            .entry(partition)
            .or_insert_with(|| Unit::empty(Location::of_partition(self.partitions(), partition)))
    }

    /// Returns one unit for each partition, and the partition of each command.
    fn divide(
        &self,
        commands: Vec<(PartitionId, OwnedCommand)>,
    ) -> (BTreeMap<PartitionId, Unit>, Vec<PartitionId>) {
        let order = commands.iter().map(|(partition, _)| *partition).collect();
        let mut units = BTreeMap::new();
        for (partition, command) in commands {
            self.unit_of(&mut units, partition).commands.push(command);
        }
        (units, order)
    }

    /// Groups units by the index of their node's link.
    fn group_by_node(
        &self,
        units: BTreeMap<PartitionId, Unit>,
    ) -> Result<BTreeMap<usize, Vec<Unit>>, Failure> {
        let mut groups: BTreeMap<usize, Vec<Unit>> = BTreeMap::new();
        for (partition, unit) in units {
            let index = self.links.iter().position(|link| Some(&link.node) == self.placement.get(&partition));
            groups.entry(index.ok_or(Failure::Ambiguous)?).or_default().push(unit);
        }
        Ok(groups)
    }

    /// Sends each node its units at once, and returns the replies of each partition.
    async fn send(
        &self,
        by_node: &BTreeMap<usize, Vec<Unit>>,
        options: CallOptions,
    ) -> Result<BTreeMap<PartitionId, std::vec::IntoIter<Reply>>, Failure> {
        let mut calls = Vec::with_capacity(by_node.len());
        for (index, units) in by_node {
            calls.push(self.links[*index].call(self.caller, units, options));
        }
        let results = self.while_renewing(join_all(calls)).await;
        let mut by_partition = BTreeMap::new();
        for (units, result) in by_node.values().zip(results) {
            let mut replies = result?.into_iter();
            for unit in units {
                let own: Vec<Reply> = replies.by_ref().take(unit.commands.len()).collect();
                by_partition.insert(unit.location.partition, own.into_iter());
            }
        }
        Ok(by_partition)
    }
}
