//! A batch of keys of any partitions, for a consumer on this machine.
//!
//! ```text
//! mark the partitions -> the device's table is asked -> which have changed since? -> what it did not find: by the host
//! ```
//! Each partition is seen as of one of its changes: where one changed while its keys were read from the two tiers, all
//! of them are read again in one step.

use super::{
    Executor,
    barrier::{Observation, ReplyBarrier, Suppressed},
    reply_buffer::ReplyBuffer,
    request::{KeyCommand, OwnedCommand},
};
use crate::partitions::Caller;
use bytes::Bytes;
use predis_device::DeviceQueue;
use predis_kernels::{Keys, MISSING, Query, Rows, lengths};
use predis_replica::Decision;
use predis_resp::{Protocol, find};
use predis_shard::Request;
use predis_types::{Epoch, PartitionId, Sequence, TenantId, key_slot, mix64};
use std::collections::{BTreeMap, BTreeSet};

/// The policy hears of one in so many keys that the device finds, and of all keys of a batch smaller than this: it
/// would take what only look-ups read for unused.
const TOUCHED: usize = 32;

/// After so many keys of a partition others on this thread have their turn.
const MANY: usize = 32;

/// What a look-up found here.
#[derive(Debug, Default)]
pub struct Found {
    /// Of each key's string, or [`MISSING`].
    pub lengths: Vec<i32>,
    /// The rows that the device has not written, or that are to be written again.
    pub rows: Vec<(usize, Bytes)>,
    /// The keys of partitions that this node cannot answer for.
    pub elsewhere: Vec<usize>,
    row_bytes: usize,
}

impl Found {
    /// Notes what a key holds.
    pub fn put(&mut self, index: usize, string: Option<Bytes>) {
        self.lengths[index] = string.as_ref().map_or(MISSING, |string| string.len() as i32);
        // Copied: a part would keep the whole of a long string, or of its batch.
        let string = string.unwrap_or_default();
        self.rows.push((index, Bytes::copy_from_slice(&string[..string.len().min(self.row_bytes)])));
    }
}

/// A served partition at a moment.
#[derive(Clone, Copy)]
struct Mark {
    version: (Epoch, Sequence),
    space: u32,
    time_ms: u64,
}

/// The keys of a look-up, and whose they are.
struct Lookup<'a> {
    executor: &'a Executor,
    tenant: TenantId,
    home: Option<PartitionId>,
    keys: &'a Keys,
}

impl Executor {
    /// Looks for keys of a tenant, who may have all of them in one partition. The device is asked `by_device`, and
    /// writes to the rows if there are any.
    pub async fn look_up(
        &self,
        (tenant, home): (TenantId, Option<PartitionId>),
        keys: &Keys,
        (by_device, rows): (bool, Option<Rows>),
    ) -> Found {
        let lookup = Lookup { executor: self, tenant, home, keys };
        let mut found = Found {
            lengths: vec![MISSING; keys.count()],
            row_bytes: rows.map_or(0, |rows| rows.row_bytes as usize),
            ..Found::default()
        };
        let mut marks = BTreeMap::new();
        if let Some(device) = self.partitions.device().filter(|_| by_device)
            && let Some(answered) = lookup.ask_device(device, rows).await
        {
            (found.lengths, marks) = answered;
            lookup.touch(&found.lengths);
        }
        let mut torn = BTreeSet::new();
        for (partition, indexes) in
            lookup.by_partition((0..keys.count()).filter(|index| found.lengths[*index] == MISSING))
        {
            let strings = lookup.ask_host(partition, &indexes).await;
            match marks.get(&partition) {
                Some(mark) if strings.is_none() || !lookup.is_unchanged(partition, mark) => {
                    _ = torn.insert(partition)
                }
                _ => note(&mut found, indexes, strings),
            }
        }
        for (partition, indexes) in lookup.by_partition(lookup.keys_in(&torn)) {
            let strings = lookup.ask_host(partition, &indexes).await;
            note(&mut found, indexes, strings);
        }
        found
    }
}

fn note(found: &mut Found, indexes: Vec<usize>, strings: Option<Vec<Option<Bytes>>>) {
    match strings {
        Some(strings) => {
            indexes.into_iter().zip(strings).for_each(|(index, string)| found.put(index, string))
        }
        None => found.elsewhere.extend(indexes),
    }
}

impl Lookup<'_> {
    fn partition(&self, index: usize) -> PartitionId {
        self.home
            .unwrap_or_else(|| self.executor.partitions.count().partition_of(key_slot(self.keys.get(index))))
    }

    fn keys_in(&self, partitions: &BTreeSet<PartitionId>) -> impl Iterator<Item = usize> {
        (0..self.keys.count())
            .take_while(|_| !partitions.is_empty())
            .filter(|index| partitions.contains(&self.partition(*index)))
    }

    fn by_partition(&self, indexes: impl Iterator<Item = usize>) -> BTreeMap<PartitionId, Vec<usize>> {
        let mut grouped: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        indexes.for_each(|index| grouped.entry(self.partition(index)).or_default().push(index));
        grouped
    }

    fn mark(&self, id: PartitionId) -> Option<Mark> {
        let guarded = self.executor.partitions.get(id)?.lock();
        let Decision::Serve { epoch } = self.executor.partitions.decide(&guarded) else { return None };
        let (shard, last) = (&guarded.replica.as_ref()?.shard, guarded.primary()?.stream.last());
        Some(Mark { version: (epoch, last), space: shard.space(self.tenant)?, time_ms: shard.time_ms() })
    }

    fn is_unchanged(&self, id: PartitionId, since: &Mark) -> bool {
        self.mark(id).is_some_and(|now| now.version == since.version)
    }

    /// The lengths that the device found, and as of when for each partition; `None` if they may not be told.
    async fn ask_device(
        &self,
        device: &DeviceQueue,
        rows: Option<Rows>,
    ) -> Option<(Vec<i32>, BTreeMap<PartitionId, Mark>)> {
        let Executor { partitions, memory, .. } = self.executor;
        let mut spaces = vec![0; partitions.all().len()];
        // Of a large batch the host reads no key: it reaches nearly every partition.
        let reached: BTreeSet<PartitionId> = match self.home {
            Some(home) => [home].into(),
            None if self.keys.count() < spaces.len() => {
                (0..self.keys.count()).map(|index| self.partition(index)).collect()
            }
            None => partitions.count().iter().collect(),
        };
        let mut marks: BTreeMap<_, Mark> =
            reached.into_iter().filter_map(|id| Some((id, self.mark(id)?))).collect();
        marks.iter().for_each(|(id, mark)| spaces[usize::from(id.0)] = mark.space);
        let now_ms =
            marks.values().map(|mark| mark.time_ms).fold(partitions.now().steady.steady_ms, u64::max);
        let ticket =
            device.look_up(Query { keys: self.keys.clone(), tenant: self.tenant.0, spaces, now_ms }, rows);
        // The device may have been told half of a change that came in between.
        let torn: BTreeSet<PartitionId> =
            marks.iter().filter(|(id, mark)| !self.is_unchanged(**id, mark)).map(|(id, _)| *id).collect();
        marks.retain(|id, _| !torn.contains(id));
        let mut found: Vec<i32> = lengths(&device.redeem(&ticket).await.ok()?).collect();
        self.keys_in(&torn).for_each(|index| found[index] = MISSING);
        let is_quorum = memory.tenants.load().is_quorum(self.tenant);
        let basis = |(&partition, &Mark { version: (epoch, observed), .. })| Observation {
            partition,
            epoch,
            observed,
            wrote: false,
        };
        let barrier = ReplyBarrier::on(marks.iter().filter(|_| is_quorum).map(basis).collect());
        (self.executor.wait_for(barrier).await.suppressed == Suppressed::Nothing).then_some((found, marks))
    }

    /// Reads keys of one partition in one step, as MGET.
    async fn ask_host(&self, partition: PartitionId, indexes: &[usize]) -> Option<Vec<Option<Bytes>>> {
        let keys = indexes.iter().map(|index| self.keys.shared(*index));
        let call =
            OwnedCommand { spec: find(b"mget")?, args: [Bytes::new()].into_iter().chain(keys).collect() };
        let mut replied =
            self.executor.execute_all(Caller::new(self.tenant, Protocol::Resp2), partition, &[call]).await;
        if indexes.len() >= MANY {
            tokio::task::yield_now().await;
        }
        replied.pop()?.ok()?.into_strings()
    }

    /// Tells the policy of some of the keys that were found.
    fn touch(&self, lengths: &[i32]) {
        let (now_us, every) =
            (self.executor.partitions.clock.mono_us(), (lengths.len() / TOUCHED).clamp(1, TOUCHED));
        let (mut batch, mut replies) =
            (self.executor.batch(Caller::new(self.tenant, Protocol::Resp2), now_us), ReplyBuffer::default());
        let Some(command) = find(b"touch") else { return };
        for index in (mix64(now_us) as usize % every..lengths.len())
            .step_by(every)
            .filter(|at| lengths[*at] != MISSING)
        {
            let args = [&[][..], self.keys.get(index)];
            let request = Request { command, args: &args, owned: &[], hash: batch.hash(args[1]) };
            let asked = KeyCommand {
                partition: self.partition(index),
                request,
                tracked_reader: None,
                may_use_replica: false,
            };
            // Nobody hears the answer.
            let _ = batch.execute(&asked, &mut replies);
        }
    }
}
