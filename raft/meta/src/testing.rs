//! A fixture for the tests of other crates.

use crate::{Ack, Action, ClusterInfo, NewMember, NewTenant, TenantPlacement, TenantSettings};
use predis_types::{ClusterId, Incarnation, PartitionCount, TenantId};

impl Action {
    /// Creates a cluster for a test. Its default tenant is spread and unlimited, and `founder` is the primary of all partitions.
    pub fn create_test_cluster(
        id: ClusterId,
        partitions: PartitionCount,
        copies: u8,
        founder: NewMember,
    ) -> Action {
        Action::CreateCluster {
            info: ClusterInfo { id, created_at_ms: 1, partitions, copies, hash_key: [1, 2] },
            placement: vec![vec![founder.id]; usize::from(partitions.get())],
            founder,
            incarnation: Incarnation(1),
            tenant: NewTenant {
                id: TenantId(0),
                name: "default".into(),
                placement: TenantPlacement::Spread,
                settings: TenantSettings::unlimited(Ack::Async, "lru"),
            },
            config: Default::default(),
            users: Vec::new(),
        }
    }
}
