//! The shards of a node by themselves: no network, no metadata, a lease that does not end.

use bytes::BytesMut;
use predis_node::{
    Lease,
    shards::{Asked, BATCH, Caller, Heard, Outgoing, Request, Shards, ShardsConfig},
    steady::SteadyTime,
    system::SystemClock,
};
use predis_policy::PolicyKind;
use predis_replica::{HandOverConfig, Members, Ownership, StreamConfig};
use predis_resp::{CommandSpec, Protocol};
use predis_types::{
    Clock, Epoch, Incarnation, NodeId, PartitionCount, PartitionId, Replica, SplitMix64, TenantId,
    probe::NoProbe,
};
use std::{collections::BTreeSet, sync::Arc};

/// Who has everything.
pub const PRIMARY: Replica = Replica { node: NodeId(1), incarnation: Incarnation(1) };
/// Who has copies.
pub const REPLICA: Replica = Replica { node: NodeId(2), incarnation: Incarnation(1) };

const TENANT: TenantId = TenantId(0);
const PARTITIONS: u16 = 256;

/// One node's.
pub struct Node {
    /// Its shards.
    pub shards: Arc<Shards>,
    /// How many partitions there are.
    pub count: PartitionCount,
}

impl Node {
    /// The primary of everything, without replicas.
    pub fn alone() -> Node {
        Node::new(PRIMARY, &[PRIMARY], &[PRIMARY])
    }

    /// A node of a cluster in which the primary has everything, and of those who are to have copies some are in sync.
    pub fn new(life: Replica, seated: &[Replica], in_sync: &[Replica]) -> Node {
        let clock = Arc::new(SystemClock);
        let lease = Arc::new(Lease::new(clock.clone()));
        lease.set(u64::MAX);
        let count = PartitionCount::new(PARTITIONS).expect("a power of two");
        let config = ShardsConfig {
            identity: life,
            partitions: count,
            hash_key: [7, 11],
            memory_bytes: None,
            time: Arc::new(SteadyTime::new(clock.clone())),
            probe: Arc::new(NoProbe),
            hand_over: HandOverConfig::default(),
            stream: StreamConfig::default(),
            sink: None,
            device: None,
        };
        let shards = Arc::new(Shards::new(config, clock, lease, Box::new(SplitMix64::new(1))));
        shards.memory.configure_tenant(TENANT, PolicyKind::S3fifo, None, false);
        let [seated, in_sync] = [seated, in_sync].map(|lives| lives.iter().copied().collect::<BTreeSet<_>>());
        let owner = Ownership { primary: Some(PRIMARY), epoch: Epoch(1) };
        let members = Members { version: 1, seated, in_sync, ..Members::default() };
        shards.copies.update(1, count.iter().map(|partition| (partition, owner, members.clone())));
        Node { shards, count }
    }

    /// Takes in what the primary told; its answers, each with the partition and the epoch that it is of.
    pub fn hear(&self, told: Vec<Outgoing>) -> Vec<(PartitionId, Epoch, Heard)> {
        let sent: Vec<_> = told.iter().map(|told| (told.partition, told.part.epoch)).collect();
        let heard = self.shards.copies.receive(PRIMARY, told, None);
        sent.into_iter().zip(heard).map(|((id, epoch), heard)| (id, epoch, heard)).collect()
    }

    /// Carries out a command on each of these keys as a connection has it done, GET or SET to this value.
    pub fn turn<'k>(
        &self,
        protocol: Protocol,
        spec: &'static CommandSpec,
        keys: impl Iterator<Item = (PartitionId, &'k [u8])>,
        value: &[u8],
        out: &mut BytesMut,
    ) {
        let mut turn = self.shards.serving.turn(Caller::new(TENANT, protocol), SystemClock.mono_us());
        let mut long = Vec::new();
        let keys: Vec<_> = keys.map(|(partition, key)| (partition, key, turn.hash(key))).collect();
        for (at, &(partition, key, hash)) in keys.iter().enumerate() {
            if at % BATCH == 0 && keys.len() > 1 {
                let batch = keys[at..].iter().take(BATCH).map(|&(partition, _, hash)| (partition, hash));
                batch.clone().for_each(|(partition, hash)| turn.fetch_index(partition, hash));
                turn.fetch_records(batch);
            }
            let args = [spec.name.as_bytes(), key, value];
            let args = &args[..spec.arity.unsigned_abs() as usize];
            let request = Request { command: spec, args, owned: &[], hash };
            let asked = Asked { partition, request, reader: None, from_copy: false };
            turn.command(&asked, (&mut *out, &mut long, &mut Default::default())).expect("it is served");
        }
    }
}
