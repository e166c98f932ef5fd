//! The shards of a node by themselves: no network, no metadata, a lease that does not end.

use bytes::BytesMut;
use predis_engine::{
    Assignment, Caller, Engine, EngineConfig, KeyCommand, Lease, PREFETCH_GROUP, PartitionUpdate,
    ReplicaReply, ReplyBuffer, Request, steady::SteadyTime,
};
use predis_node::system::SystemClock;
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
    pub shards: Arc<Engine>,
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
        let config = EngineConfig {
            identity: life,
            partitions: count,
            hash_key: [7, 11],
            memory_bytes: None,
            time: Arc::new(SteadyTime::new(clock.clone())),
            probe: Arc::new(NoProbe),
            switchover: HandOverConfig::default(),
            stream: StreamConfig::default(),
            sink: None,
            device: None,
        };
        let shards = Arc::new(Engine::new(config, clock, lease, Box::new(SplitMix64::new(1))));
        shards.memory.configure_tenant(TENANT, PolicyKind::S3fifo, None, false);
        let [seated, in_sync] = [seated, in_sync].map(|lives| lives.iter().copied().collect::<BTreeSet<_>>());
        let owner = Ownership { primary: Some(PRIMARY), epoch: Epoch(1) };
        let members = Members { version: 1, seated, in_sync, ..Members::default() };
        let assignment = |partition| Assignment { partition, owner, members: members.clone() };
        shards.replicas.update(1, count.iter().map(assignment));
        Node { shards, count }
    }

    /// Takes in what the primary told; its answers, each with the partition and the epoch that it is of.
    pub fn hear(&self, told: Vec<PartitionUpdate>) -> Vec<(PartitionId, Epoch, ReplicaReply)> {
        let sent: Vec<_> = told.iter().map(|told| (told.partition, told.part.epoch)).collect();
        let heard = self.shards.replicas.receive(PRIMARY, told, None);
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
        let mut turn = self.shards.executor.batch(Caller::new(TENANT, protocol), SystemClock.mono_us());
        let mut replies = ReplyBuffer::default();
        replies.bytes = std::mem::take(out);
        let keys: Vec<_> = keys.map(|(partition, key)| (partition, key, turn.hash(key))).collect();
        for (at, &(partition, key, hash)) in keys.iter().enumerate() {
            if at % PREFETCH_GROUP == 0 && keys.len() > 1 {
                let batch =
                    keys[at..].iter().take(PREFETCH_GROUP).map(|&(partition, _, hash)| (partition, hash));
                turn.prefetch(batch);
            }
            let args = [spec.name.as_bytes(), key, value];
            let args = &args[..spec.arity.unsigned_abs() as usize];
            let request = Request { command: spec, args, owned: &[], hash };
            let asked = KeyCommand { partition, request, tracked_reader: None, may_use_replica: false };
            turn.execute(&asked, &mut replies).expect("it is served");
        }
        *out = replies.bytes;
    }
}
