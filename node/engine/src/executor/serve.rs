//! Who serves what is asked of a node's partitions, and what it takes to do so.

use crate::{memory::Memory, partitions::Partitions, replication::Replication};
use predis_script::Machine;
use predis_shard::Kind;
use predis_types::TenantId;
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// Less than a proxy waits for a node that says nothing.
const BUSY_MS: u64 = 1_000;

/// Serves what is asked of the partitions whose primary this node is.
pub struct Executor {
    pub(super) partitions: Arc<Partitions>,
    pub(super) replication: Arc<Replication>,
    pub(super) memory: Arc<Memory>,
    /// For how long a hand-over may hold requests, in microseconds.
    pub(super) hold_us: u64,
    /// How old a copy may be that reads are answered from, in microseconds.
    pub(super) max_stale_us: AtomicU64,
    /// The version of the metadata that the oldest member reads.
    pub(super) metadata_version: AtomicU32,
    busy_ms: AtomicU64,
    /// Those that run no script, the last used last.
    pub(super) machines: Mutex<Vec<(TenantId, Machine)>>,
}

impl Executor {
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        replication: Arc<Replication>,
        memory: Arc<Memory>,
        hold_us: u64,
    ) -> Executor {
        Executor {
            partitions,
            replication,
            memory,
            hold_us,
            max_stale_us: AtomicU64::new(u64::MAX),
            metadata_version: AtomicU32::new(Kind::LEVEL),
            busy_ms: AtomicU64::new(BUSY_MS),
            machines: Mutex::default(),
        }
    }

    /// From how many milliseconds of a script on others are answered BUSY.
    pub fn busy_ms(&self) -> u64 {
        self.busy_ms.load(Relaxed)
    }

    /// Changes that.
    pub fn set_busy_ms(&self, ms: u64) {
        self.busy_ms.store(ms, Relaxed);
    }

    /// The database that SELECT names.
    ///
    /// # Errors
    /// Redis's words, without their code.
    pub fn database(&self, number: &[u8]) -> Result<predis_types::Database, &'static str> {
        let number = predis_resp::parse_integer(number).ok_or("value is not an integer or out of range")?;
        let database = predis_types::Database::new(number).ok_or("DB index is out of range")?;
        let is_known = number == 0 || self.metadata_version.load(Relaxed) >= Kind::LEVEL;
        is_known.then_some(database).ok_or("only database 0 can be selected until all nodes are upgraded")
    }

    /// Allows the types that members of this version of the metadata know.
    pub fn set_metadata_version(&self, level: u32) {
        self.metadata_version.store(level, Relaxed);
    }
}
