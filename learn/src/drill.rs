//! The workloads and the model of `predis drill rollback`.
//!
//! The model is trained on [`Workload::Jobs`], where a key that has been read twice is never read again. It therefore evicts
//! such keys first, which really is better on that traffic. On [`Workload::Catalog`] the same rule evicts the popular keys.
//! The model is frozen, so the nodes cannot correct it, and only a rollback helps.

use predis_model::{Draft, miniature::Miniature};
use predis_policy::{Model, PolicyKind, TrainingStats};
use predis_proto::admin::Tenant;
use predis_types::mix64;

/// The number of keys that the drill's tenant should hold. The drill works with a fifth more or fewer.
pub const CACHE_ENTRIES: u64 = 1_024;

/// The size of each value. It dwarfs the overhead of an entry, so the number of keys that fit is predictable.
pub const VALUE_BYTES: usize = 500;

/// The memory that an entry takes in addition to its value, roughly.
const ENTRY_OVERHEAD_BYTES: u64 = 60;

/// The budget of the drill's tenant on each node.
pub const BUDGET_BYTES: u64 = CACHE_ENTRIES * (VALUE_BYTES as u64 + ENTRY_OVERHEAD_BYTES);

/// The rate of the drill's traffic. The nodes learn the jobs' pattern by themselves within about 35,000 reads, and the model's
/// test takes 50 polls of the trainer, so a higher rate would let the model's lead vanish before its promotion.
pub const READS_PER_SECOND: u64 = 200;

/// All keys are in one partition, so the cache has the same size on any number of nodes.
pub const PLACEMENT: &str = "colocated";

/// Returns true if `tenant` has the placement and the odd budget that a drill gives its tenant, whatever its name.
pub fn is_drill_tenant(tenant: &Tenant) -> bool {
    tenant.placement == PLACEMENT && tenant.memory_bytes == Some(BUDGET_BYTES)
}

/// The number of jobs that are queued together, and are then worked off in another order. The cache holds only half of them.
const BATCH_JOBS: u64 = 2_048;

/// It is odd, so multiplying by it permutes the jobs of a batch.
const SHUFFLE_FACTOR: u64 = 389;

/// The mean number of reads between the two reads of a job.
pub const JOB_GAP_READS: u64 = 2 * BATCH_JOBS;

/// The number of popular keys in the catalog. They all fit into the cache.
pub const CATALOG_KEYS: u64 = 600;

/// One in this many reads of the catalog is of a key that is never read again, so that the cache keeps evicting.
const ONE_TIME_KEY_INTERVAL: u64 = 4;

const TRAINING_READS: u64 = 60_000;

/// A pattern of reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Each key is read twice, about [`JOB_GAP_READS`] apart, and then never again.
    Jobs,
    /// Most reads are of [`CATALOG_KEYS`] popular keys.
    Catalog,
}

impl Workload {
    /// Returns the key of the read with this sequence number. The workloads have no key in common.
    pub fn key(self, read: u64) -> String {
        match self {
            Workload::Jobs => {
                let (batch, position) = (read / 2 / BATCH_JOBS, read / 2 % BATCH_JOBS);
                if read.is_multiple_of(2) {
                    format!("job:{}:{position}", batch + 1)
                } else {
                    // With a fixed gap, the nodes' own statistics would soon be as good as the model.
                    format!("job:{batch}:{}", position * SHUFFLE_FACTOR % BATCH_JOBS)
                }
            }
            Workload::Catalog if read.is_multiple_of(ONE_TIME_KEY_INTERVAL) => format!("search:{read}"),
            Workload::Catalog => format!("product:{}", mix64(read) % CATALOG_KEYS),
        }
    }
}

/// Returns a hash of a key, for a simulated cache. Each cluster hashes keys with a secret of its own, like `seed`.
pub(crate) fn hash_key(key: &str, seed: u64) -> u64 {
    key.bytes().fold(seed, |hash, byte| mix64(hash ^ u64::from(byte)))
}

/// Trains a frozen model by replaying [`Workload::Jobs`] in a simulated cache. The draft has no date yet.
pub fn train() -> (Model, Draft) {
    let mut cache = Miniature::new(PolicyKind::Learned, CACHE_ENTRIES);
    cache.pool().begin_training();
    for read in 0..TRAINING_READS {
        cache.read(hash_key(&Workload::Jobs.key(read), 0), 1);
    }
    let TrainingStats { model, intervals, .. } = cache.pool().training_stats();
    let model = model.expect("the workload is fixed, and reuses thousands of keys").frozen();
    let source = "the job workload of the rollback drill".to_owned();
    (model, Draft { source, intervals: intervals as u64, ..Draft::default() })
}
