//! The memory budget of a node that has a cgroup memory limit and no `memory` setting. Without a budget, the kernel would kill
//! the node once its keys reach the limit.

use indicatif::HumanBytes;
use std::{fs, path::Path};

/// Besides its keys a node needs memory for buffers, the replication backlog and fragmentation: at least this share of the limit.
const HEADROOM_DIVISOR: u64 = 4;

/// What a busy node needs however small its budget is: the executable, metadata, shadow caches and its clients' buffers.
const FIXED_BYTES: u64 = 80 << 20;

/// Version 1 of cgroups writes a number near `i64::MAX` for no limit.
const UNLIMITED: u64 = 1 << 60;

/// The budget that this process's memory limit allows, if it has one. Logs it.
pub(super) fn memory_budget() -> Option<u64> {
    let limit = own_memory_limit()?;
    let budget = budget_within(limit);
    tracing::info!(limit = %HumanBytes(limit), budget = %HumanBytes(budget), "--memory is not set: the memory budget is derived from the container's limit");
    Some(budget)
}

/// Returns this process's memory limit in bytes, if it has one.
pub(crate) fn own_memory_limit() -> Option<u64> {
    memory_limit(Path::new("/sys/fs/cgroup"), &fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// Returns the budget for a limit. Below 640 MiB, the fixed costs make it less than three quarters.
fn budget_within(limit_bytes: u64) -> u64 {
    // During a failover, backlogs and full syncs add up to a sixth of the budget.
    let fitting_bytes = limit_bytes.saturating_sub(FIXED_BYTES) * 6 / 7;
    let headroom_bytes = limit_bytes / HEADROOM_DIVISOR;
    fitting_bytes.clamp(headroom_bytes, limit_bytes - headroom_bytes)
}

/// The lowest limit of the process's cgroup and its ancestors. `membership` is the text of `/proc/self/cgroup`.
fn memory_limit(mount: &Path, membership: &str) -> Option<u64> {
    let limits = membership.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mount.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        // A container may see its own cgroup at the root, whatever the path says.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        groups
            .filter_map(|group| {
                fs::read_to_string(root.join(group).join(file)).ok()?.trim().parse::<u64>().ok()
            })
            .min()
    });
    limits.min().filter(|limit| (1..UNLIMITED).contains(limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(membership: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = mount.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_limit(mount.path(), membership)
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_counts() {
        assert_eq!(limit("0::/\n", &[("memory.max", "1000\n")]), Some(1000));
        let nested =
            [("pod/memory.max", "500\n"), ("pod/app/memory.max", "max\n"), ("other/memory.max", "1\n")];
        assert_eq!(limit("0::/pod/app\n", &nested), Some(500));
        let first_version = "5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\n";
        assert_eq!(limit(first_version, &[("memory/memory.limit_in_bytes", "2000\n")]), Some(2000));
    }

    #[test]
    fn a_small_container_leaves_a_larger_share_free() {
        let budgets_mib = [64, 128, 256, 512, 1024, 8192].map(|mib| budget_within(mib << 20) >> 20);
        assert_eq!(budgets_mib, [16, 41, 150, 370, 768, 6144]);
    }

    #[test]
    fn without_a_limit_there_is_no_budget() {
        assert_eq!(limit("0::/\n", &[("memory.max", "max\n")]), None);
        assert_eq!(limit("4:memory:/\n", &[("memory/memory.limit_in_bytes", "9223372036854771712\n")]), None);
        assert_eq!(limit("0::/\nnonsense\n", &[]), None);
    }
}
