//! The metadata of three blue and three green nodes, in which partitions move as soon as a rollout asks for it.

use predis_meta::{
    Action, Addresses, ClusterState, InSyncChange, MetaCommand, NewMember, PlacementChange, PlacementKind,
    VERSION,
};
use predis_rollout::{Labels, Rollout};
use predis_types::{ClusterId, Incarnation, NodeId, PartitionCount, PartitionId, Replica};

pub const BLUE: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
pub const GREEN: [NodeId; 3] = [NodeId(4), NodeId(5), NodeId(6)];

pub struct Cluster {
    pub state: ClusterState,
}

fn member(id: NodeId) -> NewMember {
    let addrs = Addresses { resp: format!("h{id}:1"), grpc: format!("h{id}:2"), metrics: format!("h{id}:3") };
    let (zone, region) = Default::default();
    NewMember { id, name: format!("node-{id}"), addrs, zone, region, weight: 100, metadata_version: VERSION }
}

fn replica(node: NodeId) -> Replica {
    Replica { node, incarnation: Incarnation(1) }
}

impl Cluster {
    pub fn new(partitions: u16) -> Cluster {
        let mut cluster = Cluster { state: ClusterState::new() };
        let count = PartitionCount::new(partitions).unwrap();
        cluster.apply(Action::create_test_cluster(ClusterId(1), count, 1, member(BLUE[0])));
        for node in BLUE.into_iter().chain(GREEN).skip(1) {
            cluster.apply(Action::IssueNode { member: member(node) });
            let NewMember { addrs, zone, region, metadata_version, .. } = member(node);
            cluster.apply(Action::Boot {
                node,
                incarnation: Incarnation(1),
                addrs,
                zone,
                region,
                metadata_version,
            });
        }
        for node in GREEN {
            let labels = Labels { group: "green".to_owned(), ..Labels::default() };
            cluster.apply(labels.announce(&cluster.state, node).unwrap());
        }
        cluster.place();
        cluster
    }

    pub fn apply(&mut self, action: Action) {
        let index = self.state.applied_index() + 1;
        self.state.apply(index, &MetaCommand { at_ms: index, actor: "test".into(), action }).unwrap();
    }

    pub fn primary(&self, partition: usize) -> NodeId {
        self.state.partitions()[partition].primary.unwrap().node
    }

    /// Moves every partition to where the rollout wants it.
    pub fn place(&mut self) {
        let on_green = Rollout::of(&self.state).map_or(0, |rollout| rollout.on_trial(&self.state));
        for partition in 0..self.state.partitions().len() {
            let target = if partition < on_green { GREEN } else { BLUE }[partition % 3];
            let id = PartitionId(partition as u16);
            match self.state.partitions()[partition].primary {
                None => self.change(id, vec![target], PlacementKind::Restart { to: replica(target) }),
                Some(primary) if primary.node != target => self.switch_over(id, primary.node, target),
                Some(_) => {}
            }
        }
    }

    fn switch_over(&mut self, id: PartitionId, from: NodeId, to: NodeId) {
        self.change(id, vec![from, to], PlacementKind::Seats);
        let partition = self.state.partition(id).unwrap();
        let in_sync = [replica(from), replica(to)].into();
        let change =
            InSyncChange { partition: id, epoch: partition.epoch, version: partition.version, in_sync };
        self.apply(Action::ChangeInSync { changes: vec![change] });
        self.change(id, vec![to, from], PlacementKind::Promote { to: replica(to) });
    }

    fn change(&mut self, id: PartitionId, replicas: Vec<NodeId>, kind: PlacementKind) {
        let partition = self.state.partition(id).unwrap();
        let change = PlacementChange {
            partition: id,
            epoch: partition.epoch,
            version: partition.version,
            replicas,
            kind,
        };
        self.apply(Action::Place { changes: vec![change] });
    }
}
