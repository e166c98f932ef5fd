//! The configuration of a Raft member.

use crate::disk::MetadataDisk;
use openraft::SnapshotPolicy;
use predis_io::Connector;
use predis_types::{ClusterId, NodeId, probe::Probe};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Raft's timeouts, which determine how fast members detect a failed leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The minimum timeout of an AppendEntries request. It grows for members that reply slowly.
    pub reply_timeout: Duration,
    /// The minimum election timeout. After a heartbeat, a voter first denies votes to other candidates for `election_max`, and
    /// only then does its election timeout start.
    pub election_min: Duration,
    /// The maximum election timeout.
    pub election_max: Duration,
    /// How long opening a connection to another member may take.
    pub connect: Duration,
}

impl Timing {
    /// The timeouts for members with a round trip of about a millisecond.
    pub const LAN: Timing = Timing {
        heartbeat: Duration::from_millis(150),
        reply_timeout: Duration::from_millis(150),
        election_min: Duration::from_millis(450),
        election_max: Duration::from_millis(750),
        connect: Duration::from_millis(300),
    };
}

/// The settings and I/O with which a Raft member starts.
pub struct Options {
    /// The cluster's id. Messages from other clusters are rejected.
    pub cluster: ClusterId,
    /// This member's id.
    pub node: NodeId,
    /// The heartbeat interval and the timeouts.
    pub timing: Timing,
    /// A snapshot is written after this many log entries.
    pub snapshot_every: u64,
    /// The storage for the log, the vote and the snapshot.
    pub disk: Arc<MetadataDisk>,
    /// The source of connections to other members.
    pub connector: Arc<dyn Connector>,
    /// The observer of events, for the simulator and tests.
    pub probe: Arc<dyn Probe>,
    /// The gRPC addresses to use until the metadata is known, by node id.
    pub seeds: BTreeMap<u64, String>,
    /// Further addresses, without node ids, at which to look for members that have moved.
    pub discovery_addrs: Vec<String>,
    /// The gRPC address that this member advertises.
    pub addr: String,
}

impl Options {
    /// Returns the corresponding openraft configuration.
    pub(crate) fn config(&self) -> Result<openraft::Config, openraft::ConfigError> {
        let ms = |duration: Duration| duration.as_millis() as u64;
        openraft::Config {
            cluster_name: self.cluster.to_string(),
            heartbeat_interval: ms(self.timing.heartbeat),
            election_timeout_min: ms(self.timing.election_min),
            election_timeout_max: ms(self.timing.election_max),
            // `MetaRaft::run_elections` starts the elections.
            enable_elect: false,
            // A restarted leader would campaign without Pre-Vote, and could depose its successor.
            enable_leader_restore: Some(false),
            install_snapshot_timeout: 5_000,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            max_in_snapshot_log_to_keep: self.snapshot_every,
            ..openraft::Config::default()
        }
        .validate()
    }
}
