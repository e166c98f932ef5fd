//! Derives a node's memory limit, disk size and stop timeout from its cache memory.

use crate::spec::Release;
use serde::Serialize;

/// The memory that a process needs besides its keys and the buffers that grow with them.
const PROCESS_MIB: u64 = 512;

/// The allowance of host memory for the CUDA driver and the pinned staging buffers, which take about 100 MiB of it.
const GPU_PROCESS_MIB: u64 = 1024;

/// The disk space for the cluster metadata and the Raft log.
const METADATA_GIB: u64 = 1;

/// The disk space for saved keys, as a multiple of the memory. The previous save stays until the new one is complete.
const SAVE_FACTOR: u64 = 2;

/// The additional disk space for the append-only log, as a multiple of the memory. Compaction starts at twice the data's
/// size and writes a third copy. The rest is for the writes that arrive meanwhile.
const LOG_FACTOR: u64 = 4;

/// The time that a stopping node may wait for other nodes before it begins to save its keys.
const SWITCHOVER_S: u64 = 120;

/// The assumed write rate. It is well below the 125 MB/s that the default volumes of AWS guarantee.
const DISK_MIB_PER_S: u64 = 50;

/// The resources of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Sizes {
    /// The container's memory limit.
    pub(crate) limit_mib: u64,
    /// The size of the volume for the data directory.
    pub(crate) volume_gib: u64,
    /// How long the node may take to stop before it is killed.
    pub(crate) stop_timeout_s: u64,
}

impl Sizes {
    /// Returns the sizes of a node without the append-only log.
    pub(crate) fn of(release: &Release) -> Sizes {
        Sizes::new(release, SAVE_FACTOR)
    }

    /// Returns the sizes of a node that has the append-only log beside its saved keys.
    pub(crate) fn with_log(release: &Release) -> Sizes {
        Sizes::new(release, SAVE_FACTOR + LOG_FACTOR)
    }

    fn new(release: &Release, disk_factor: u64) -> Sizes {
        let memory_mib = release.memory_budget_mib();
        let saved_mib = memory_mib + release.device_memory_mib();
        // All rings may be in host memory, because each consumer chooses where its ring is.
        let gpu_overhead_mib =
            if release.gpu_options.is_some() { GPU_PROCESS_MIB + release.ring_memory_mib() } else { 0 };
        Sizes {
            limit_mib: memory_mib * 5 / 4 + PROCESS_MIB + gpu_overhead_mib,
            volume_gib: (disk_factor * saved_mib).div_ceil(1024) + METADATA_GIB,
            stop_timeout_s: SWITCHOVER_S + saved_mib.div_ceil(DISK_MIB_PER_S),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GpuOptions, Kind, Spec};

    fn release(memory_mib: u64) -> Release {
        Release { memory_mib, ..Spec::new("acme".parse().unwrap(), Kind::Docker).blue }
    }

    #[test]
    fn sizes_grow_with_the_cache() {
        assert_eq!(Sizes::of(&release(16)), Sizes { limit_mib: 532, volume_gib: 2, stop_timeout_s: 121 });
        assert_eq!(
            Sizes::of(&release(100 << 10)),
            Sizes { limit_mib: 128_512, volume_gib: 201, stop_timeout_s: 2168 }
        );
    }

    #[test]
    fn values_on_a_gpu_are_saved_too() {
        let sizes = Sizes::of(&Release { gpu: true, ..release(10 << 10) });
        assert_eq!(sizes, Sizes { limit_mib: 13_312, volume_gib: 41, stop_timeout_s: 530 });
    }

    #[test]
    fn device_memory_raises_the_disk_size_but_not_the_memory_limit() {
        let sizes = |device_mib| {
            let options = GpuOptions { memory_mib: Some(device_mib), ids: Vec::new() };
            Sizes::of(&Release { gpu: true, gpu_options: Some(options), ..release(10 << 10) })
        };
        assert_eq!(sizes(10 << 10), Sizes { limit_mib: 15_360, volume_gib: 41, stop_timeout_s: 530 });
        assert_eq!(sizes(40 << 10), Sizes { limit_mib: 15_360, volume_gib: 101, stop_timeout_s: 1144 });
    }

    #[test]
    fn a_larger_memory_setting_counts() {
        let settings = [("memory".parse().unwrap(), "8gb".parse().unwrap())].into();
        assert_eq!(Sizes::of(&Release { settings, ..release(16) }), Sizes::of(&release(8 << 10)));
    }
}
