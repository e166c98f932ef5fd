//! A node's persistent identity: the file `node.json` in its data directory.
//!
//! The file is synced before the node acts under that identity. Its boot counter numbers the node's runs, or *incarnations*. Each
//! number is on disk before it is proposed to Raft, so two runs never share one.

use crate::config::{Ack, BootstrapConfig, TenantPlacement};
use predis_io::Disk;
use predis_types::{
    ClusterId, Incarnation, NodeId, PartitionCount,
    planted::{self, Bug},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, io};

/// The name of the identity file in the data directory.
pub const FILE: &str = "node.json";

const VERSION: u32 = 1;

/// The contents of the identity file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    version: u32,
    /// The node's cluster, which never changes.
    pub cluster: ClusterId,
    /// The node's id in its cluster.
    pub node: NodeId,
    /// How many times the node has started or rejoined, which is the number of its latest incarnation.
    pub boots: u64,
    /// The bootstrap parameters, if this node created the cluster.
    pub founded: Option<Founded>,
    /// The gRPC address of each member at the time when this node joined, by node id.
    pub peers: BTreeMap<u64, String>,
    /// The highest `round-trip-ms` that this node has seen. Its timeouts use the value from when the process started. The file
    /// omits 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub round_trip_ms: u32,
    /// Whether the node has left the cluster, which is permanent.
    pub left: bool,
}

/// The stored bootstrap parameters, with which an interrupted bootstrap can be completed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Founded {
    /// The number of partitions.
    pub partitions: PartitionCount,
    /// The replication factor.
    pub copies: u8,
    /// The default tenant's eviction policy.
    pub policy: String,
    /// The default tenant's acknowledgement mode.
    #[serde(default = "asynchronous", skip_serializing_if = "is_asynchronous")]
    pub ack: Ack,
    /// Whether the default tenant's keys are spread over all partitions or colocated in one. It is omitted if spread, so that
    /// older releases can read the file.
    #[serde(default = "spread", skip_serializing_if = "is_spread")]
    pub placement: TenantPlacement,
    /// The secret seed of the hash that orders the keys within a partition. It is the same on all nodes.
    pub hash_key: [u64; 2],
    /// The token digest of the user `admin`, if the cluster was bootstrapped with authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<String>,
}

/// Returns the acknowledgement mode for an identity file that omits it.
fn asynchronous() -> Ack {
    Ack::Async
}

fn is_asynchronous(ack: &Ack) -> bool {
    *ack == Ack::Async
}

fn spread() -> TenantPlacement {
    TenantPlacement::Spread
}

fn is_spread(placement: &TenantPlacement) -> bool {
    *placement == TenantPlacement::Spread
}

fn is_zero(ms: &u32) -> bool {
    *ms == 0
}

impl Identity {
    /// Creates the identity of the node that bootstraps a cluster, before its first boot.
    pub fn bootstrapped(cluster: ClusterId, config: &BootstrapConfig, hash_key: [u64; 2]) -> Identity {
        let founded = Founded {
            partitions: config.partitions,
            copies: config.copies,
            policy: config.policy.clone(),
            ack: config.ack,
            placement: config.placement,
            hash_key,
            admin: config.admin.clone(),
        };
        let peers = BTreeMap::new();
        Identity::new(cluster, NodeId(1), Some(founded), peers, config.round_trip_ms)
    }

    /// Creates the identity of a node that has joined a cluster, before its first boot.
    pub fn joined(
        cluster: ClusterId,
        node: NodeId,
        peers: BTreeMap<u64, String>,
        round_trip_ms: u32,
    ) -> Identity {
        Identity::new(cluster, node, None, peers, round_trip_ms)
    }

    fn new(
        cluster: ClusterId,
        node: NodeId,
        founded: Option<Founded>,
        peers: BTreeMap<u64, String>,
        round_trip_ms: u32,
    ) -> Identity {
        Identity { version: VERSION, cluster, node, boots: 0, founded, peers, round_trip_ms, left: false }
    }

    /// Reads the identity file. Returns `None` if the node belongs to no cluster yet.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is malformed, or has an unsupported version.
    pub fn load(disk: &dyn Disk) -> io::Result<Option<Identity>> {
        let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidData, format!("{FILE}: {text}"));
        let Some(content) = disk.get_file(FILE)? else { return Ok(None) };
        let identity: Identity =
            serde_json::from_slice(&content).map_err(|error| invalid(error.to_string()))?;
        if identity.version != VERSION {
            return Err(invalid(format!("unsupported version {}, expected {VERSION}", identity.version)));
        }
        Ok(Some(identity))
    }

    /// Increments and persists the boot counter, and returns the new incarnation.
    ///
    /// # Errors
    /// Fails if the file cannot be persisted. The node must then stop.
    pub(crate) async fn boot(&mut self, disk: &dyn Disk) -> io::Result<Incarnation> {
        if !(planted::active(Bug::IncarnationReused) && self.boots > 0) {
            self.boots += 1;
        }
        self.save(disk).await?;
        Ok(Incarnation(self.boots))
    }

    /// Persists a higher `round-trip-ms` for the next start.
    ///
    /// # Errors
    /// Fails if the file cannot be persisted.
    pub(crate) async fn raise_round_trip(&mut self, round_trip_ms: u32, disk: &dyn Disk) -> io::Result<()> {
        self.round_trip_ms = self.round_trip_ms.max(round_trip_ms);
        self.save(disk).await
    }

    /// Records that the node has left the cluster.
    ///
    /// # Errors
    /// Fails if the file cannot be persisted.
    pub(crate) async fn leave(&mut self, disk: &dyn Disk) -> io::Result<()> {
        self.left = true;
        self.save(disk).await
    }

    async fn save(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.put_file(FILE, serde_json::to_vec_pretty(self)?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_io::MemoryDisk;

    #[tokio::test]
    async fn every_boot_has_an_incarnation_of_its_own() {
        let disk = MemoryDisk::new();
        assert_eq!(Identity::load(&disk).unwrap(), None);
        let mut identity = Identity::bootstrapped(ClusterId(9), &BootstrapConfig::default(), [1, 2]);
        for boot in 1..=3 {
            assert_eq!(identity.boot(&disk).await.unwrap(), Incarnation(boot));
            disk.crash(0);
            let loaded = Identity::load(&disk).unwrap().unwrap();
            assert_eq!(loaded, identity);
            identity = loaded;
        }
    }

    #[tokio::test]
    async fn the_digest_of_the_first_token_is_kept() {
        let disk = MemoryDisk::new();
        let config = BootstrapConfig { admin: Some("0a".repeat(32)), ..BootstrapConfig::default() };
        let mut identity = Identity::bootstrapped(ClusterId(9), &config, [1, 2]);
        identity.boot(&disk).await.unwrap();
        assert_eq!(Identity::load(&disk).unwrap().unwrap().founded.unwrap().admin, config.admin);
    }

    #[tokio::test]
    async fn leaving_the_cluster_survives_a_crash() {
        let disk = MemoryDisk::new();
        let mut identity = Identity::joined(ClusterId(9), NodeId(3), BTreeMap::new(), 200);
        identity.boot(&disk).await.unwrap();
        assert!(!Identity::load(&disk).unwrap().unwrap().left);
        identity.leave(&disk).await.unwrap();
        disk.crash(0);
        assert!(Identity::load(&disk).unwrap().unwrap().left);
    }

    /// Fields that were added later are omitted while they have their default values.
    #[tokio::test]
    async fn a_file_of_the_first_release_is_read_and_written_the_same_again() {
        let content = r#"{
  "version": 1,
  "cluster": "2360452a2409ab7e1266d9cdae7e6a29",
  "node": 1,
  "boots": 1,
  "founded": {
    "partitions": 4,
    "copies": 2,
    "policy": "s3fifo",
    "hash_key": [
      11754753618557424718,
      17483601199340942548
    ]
  },
  "peers": {},
  "left": false
}"#;
        let disk = MemoryDisk::new();
        disk.put_file(FILE, content.into()).await.unwrap();
        let mut identity = Identity::load(&disk).unwrap().unwrap();
        let founded = identity.founded.clone().unwrap();
        assert_eq!((identity.round_trip_ms, founded.ack, founded.admin), (0, Ack::Async, None));
        identity.boot(&disk).await.unwrap();
        let written = String::from_utf8(disk.get_file(FILE).unwrap().unwrap()).unwrap();
        assert_eq!(written, content.replace("\"boots\": 1", "\"boots\": 2"));
    }

    #[tokio::test]
    async fn non_default_values_are_stored() {
        let disk = MemoryDisk::new();
        let config = BootstrapConfig {
            round_trip_ms: 200,
            ack: Ack::Quorum,
            placement: TenantPlacement::Colocated,
            ..BootstrapConfig::default()
        };
        Identity::bootstrapped(ClusterId(9), &config, [1, 2]).boot(&disk).await.unwrap();
        let loaded = Identity::load(&disk).unwrap().unwrap();
        let founded = loaded.founded.unwrap();
        assert_eq!((loaded.round_trip_ms, founded.ack), (200, Ack::Quorum));
        assert_eq!(founded.placement, TenantPlacement::Colocated);
    }

    #[tokio::test]
    async fn a_malformed_file_is_rejected() {
        for content in ["", "{}", r#"{"version":2}"#, "[1,2,3]"] {
            let disk = MemoryDisk::new();
            disk.put_file(FILE, content.into()).await.unwrap();
            assert!(Identity::load(&disk).unwrap_err().to_string().contains(FILE), "{content}");
        }
    }
}
